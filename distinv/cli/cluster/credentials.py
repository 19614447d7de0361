"""`distinv credential`, `whoami` and `revoke`: access control."""

from __future__ import annotations

import argparse
import os
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from distinv._util.disk.paths import expand_home
from distinv.cli.cluster.keys import make_stdout_private, write_secret
from distinv.cli.connection import with_client
from distinv.cli.options import Commands, add_client, add_json
from distinv.cli.output import print_json, print_table, say, show_lines
from distinv.cli.problems import DONE
from distinv.credentials.rights import RIGHTS, SETS
from distinv.errors import ConfigError

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.credentials import Claims, Credential, RevokedName


def add_to(commands: Commands) -> None:
    _add_credential(commands)
    revoke = commands.add_parser(
        "revoke",
        help="revoke a credential, or list revoked ones",
        description="Make every server reject all credentials with this name, for example after "
        "a till is lost. Without NAME, list the revoked names.",
    )
    revoke.add_argument("name", metavar="NAME", nargs="?", help="name in the credential")
    revoke.add_argument("--undo", action="store_true", help="lift the revocation")
    add_client(revoke)
    revoke.set_defaults(run=_run_revoke)
    whoami = commands.add_parser(
        "whoami",
        help="show your name and rights",
        description="Show the name and rights that a server derives from your key or credential.",
    )
    add_client(whoami)
    whoami.set_defaults(run=_run_whoami)


def _add_credential(commands: Commands) -> None:
    rights = ", ".join([f"{name} ({text})" for name, text in RIGHTS.items()])
    sets = ", ".join([f"{name} ({', '.join(parts)})" for name, parts in SETS.items()])
    parser = commands.add_parser(
        "credential",
        help="create a credential with limited rights",
        description="Create a credential, which a client such as a till or a scanner uses in "
        f"place of the cluster key. The rights are: {rights}. The predefined sets of "
        f"rights are: {sets}.",
    )
    parser.add_argument(
        "name", metavar="NAME", nargs="?", help="name of the holder, recorded in the ledger"
    )
    parser.add_argument(
        "--may",
        metavar="RIGHT,…",
        action="append",
        help="rights or sets of rights to grant (can be repeated)",
    )
    parser.add_argument(
        "--location",
        metavar="NAME",
        action="append",
        default=[],
        help="allow stock changes only at this location; can be repeated (default: all locations)",
    )
    parser.add_argument(
        "--expires",
        metavar="WHEN",
        help="when the credential expires: the last valid date, a timestamp, or a number of "
        "days such as 90d (default: never)",
    )
    parser.add_argument(
        "--key",
        metavar="FILE",
        type=expand_home,
        help="cluster key file (default: the DISTINV_KEY environment variable)",
    )
    parser.add_argument(
        "--out",
        metavar="FILE",
        type=expand_home,
        help="write to this file, readable only by you (default: standard output)",
    )
    parser.add_argument(
        "--qr",
        metavar="URL",
        help="print a QR code that signs a phone in to the live page at this address, such as "
        "https://192.168.1.20:8443; the code replaces the text on standard output "
        "(default: no code)",
    )
    parser.add_argument(
        "--show",
        metavar="FILE",
        type=expand_home,
        help="show the rights of an existing credential instead of creating one",
    )
    add_json(parser)
    parser.set_defaults(run=_run_credential)


def _run_credential(options: argparse.Namespace) -> int:
    from distinv.credentials import make_claims, write_credential
    from distinv.wire.key_file import KEY_VARIABLE, load_key, load_secret
    from distinv.wire.keyring import make_credential

    if options.qr is not None and (options.json or options.show is not None):
        raise ConfigError("--qr cannot be combined with --json or --show")
    if options.show is not None:
        return _show(load_secret(options.show), options)
    if not options.name or not options.may:
        raise ConfigError(
            "NAME and --may are required, for example: distinv credential till-7 --may till"
        )
    claims = make_claims(
        options.name, ",".join(options.may), locations=options.location, expires=options.expires
    )
    for location in options.location:
        if "," in location:
            say(
                f"{location!r} is treated as a single location; repeat --location to give several",
                to=sys.stderr,
            )
    key = load_key(os.environ.get(KEY_VARIABLE) if options.key is None else options.key)
    if key is None:
        raise ConfigError("creating a credential requires the cluster key; pass it with --key")
    credential = make_credential(key, claims)
    if options.qr is not None:
        return _print_code(credential, options)
    text = write_credential(credential)
    if options.out is None:
        make_stdout_private()
        return show_lines(options, {"credential": text, **_described(claims)}, *text.splitlines())
    write_secret(options.out, text)
    value = {"file": options.out, **_described(claims)}
    return show_lines(options, value, f"wrote {options.out}: {claims}", to=sys.stderr)


def _print_code(credential: Credential, options: argparse.Namespace) -> int:
    from distinv.cli.cluster.qr_code import make_code
    from distinv.credentials import write_credential

    # This comes first, because a file that a failed run leaves behind would block the next run.
    code = make_code(credential, options.qr)
    if options.out is not None:
        write_secret(options.out, write_credential(credential))
        say(f"wrote {options.out}: {credential.claims}", to=sys.stderr)
    make_stdout_private()
    code.show()
    return DONE


def _show(secret: bytes | Credential | None, options: argparse.Namespace) -> int:
    from distinv.credentials import Credential
    from distinv.wire.key_file import key_print

    claims = secret.claims if isinstance(secret, Credential) else None
    if options.json:
        print_json(_described(claims))
        return DONE
    say(_ALL if claims is None else str(claims))
    if isinstance(secret, Credential):
        say(f"created with cluster key {secret.key_print.hex()}")
        end = secret.claims.expires
        if end is not None and end <= datetime.now(UTC):
            say("this credential has expired according to the local clock; create a new one")
    elif secret is not None:
        say(f"fingerprint: {key_print(secret)}")
    return DONE


_ALL = "this is the cluster key, which grants all rights"


def _described(claims: Claims | None) -> dict[str, Any]:
    if claims is None:
        return {"name": None, "may": list(RIGHTS), "locations": None, "expires": None}
    return {
        "name": claims.name,
        "may": list(claims.may_what),
        "locations": list(claims.locations) or None,
        "expires": claims.expires,
    }


def _run_whoami(options: argparse.Namespace) -> int:
    claims = with_client(options, lambda client: client.whoami())
    return show_lines(
        options, _described(claims), "you have all rights" if claims is None else claims
    )


def _run_revoke(options: argparse.Namespace) -> int:
    if options.name is None:
        if options.undo:
            raise ConfigError("--undo requires the name of a revoked credential")
        revoked = with_client(options, lambda client: client.revoked())
        _list(revoked, options)
        return DONE
    options.name = options.name.strip()  # Names in credentials are stripped too.
    seen = with_client(options, lambda client: _revoke(client, options))
    if options.json:
        print_json({"name": options.name, "revoked": not options.undo, "seen": seen})
    elif options.undo:
        say(f"{options.name} {'is no longer revoked' if seen else 'was not revoked'}")
    else:
        say(f"{options.name} is now revoked on every server")
        if not seen:
            say(
                "no client has used this name recently. If you misspelled it, run `distinv "
                "revoke --undo NAME`",
                to=sys.stderr,
            )
    return DONE


async def _revoke(client: InventoryClient, options: argparse.Namespace) -> bool:
    if options.undo:
        was_revoked = options.name in [each.name for each in await client.revoked()]
        await client.allow_credentials(options.name)
        return was_revoked
    return await client.revoke_credentials(options.name)


def _list(revoked: tuple[RevokedName, ...], options: argparse.Namespace) -> None:
    if options.json:
        print_json({"revoked": [each._asdict() for each in revoked]})
    elif revoked:
        print_table(("name", "since", "by"), revoked)
    else:
        say("no credentials are revoked")
