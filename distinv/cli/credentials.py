"""`distinv credential`, `whoami`, `revoke`: who may do what."""

from __future__ import annotations

import argparse
import os
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from distinv.cli.keys import keep_to_oneself, write_secret
from distinv.cli.options import Commands, add_client, add_json, with_client
from distinv.cli.output import print_json, print_table, say, show_lines
from distinv.cli.problems import DONE
from distinv.credentials.rights import RIGHTS, SETS
from distinv.errors import ConfigError

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.credentials import Claims, Credential, RevokedName


def add_to(commands: Commands) -> None:
    _add_credential(commands)
    whoami = commands.add_parser(
        "whoami",
        help="ask a server who you are, and what you may do",
        description="Ask a server what it takes you for, by your key or your credential.",
    )
    add_client(whoami)
    whoami.set_defaults(run=_run_whoami)
    revoke = commands.add_parser(
        "revoke",
        help="refuse whoever has a credential of this name, as of a till that was lost",
        description="Refuse whoever has a credential of this name, from now on and on every "
        "server. Without a name: list the revoked ones.",
    )
    revoke.add_argument("name", metavar="NAME", nargs="?", help="as in the credential")
    revoke.add_argument("--undo", action="store_true", help="let it be used again")
    add_client(revoke)
    revoke.set_defaults(run=_run_revoke)


def _add_credential(commands: Commands) -> None:
    rights = "; ".join([f"{name}: {text}" for name, text in RIGHTS.items()])
    sets = "; ".join([f"{name}: {', '.join(parts)}" for name, parts in SETS.items()])
    parser = commands.add_parser(
        "credential",
        help="make a file that lets a till, a scanner or a shop do what it needs, and no more",
        description="Make a credential: it is used where a client takes the cluster key. Rights: "
        f"{rights}. Sets of them: {sets}.",
    )
    parser.add_argument("name", metavar="NAME", nargs="?", help="who it is for, in the ledger")
    parser.add_argument(
        "--may",
        metavar="RIGHT,…",
        action="append",
        help="what it allows: rights, or sets of them (may be repeated)",
    )
    parser.add_argument(
        "--location",
        metavar="NAME",
        action="append",
        default=[],
        help="change stock there only (may be repeated)",
    )
    parser.add_argument(
        "--expires", metavar="WHEN", help="its last day, a moment, or a number of days such as 90d"
    )
    parser.add_argument(
        "--key", metavar="FILE", help="the cluster key (or the environment's DISTINV_KEY)"
    )
    parser.add_argument(
        "--out", metavar="FILE", help="write it there, readable for you alone (else it is printed)"
    )
    parser.add_argument("--show", metavar="FILE", help="say what a credential allows instead")
    add_json(parser)
    parser.set_defaults(run=_run_credential)


def _run_credential(options: argparse.Namespace) -> int:
    from distinv.credentials import make_claims, write_credential
    from distinv.credentials.key_file import KEY_VARIABLE, load_key, load_secret
    from distinv.wire.keyring import make_credential

    if options.show is not None:
        return _show(load_secret(options.show), options)
    if not options.name or not options.may:
        raise ConfigError(
            "say who it is for and what it allows: distinv credential till-7 --may till"
        )
    claims = make_claims(
        options.name, ",".join(options.may), locations=options.location, expires=options.expires
    )
    for place in options.location:
        if "," in place:
            say(f"{place!r} is one place: repeat --location for several", to=sys.stderr)
    key = load_key(os.environ.get(KEY_VARIABLE) if options.key is None else options.key)
    if key is None:
        raise ConfigError("a credential is made with the cluster key: give it with --key")
    text = write_credential(make_credential(key, claims))
    if options.out is None:
        keep_to_oneself()
        return show_lines(options, {"credential": text, **_described(claims)}, *text.splitlines())
    write_secret(options.out, text)
    value = {"file": options.out, **_described(claims)}
    return show_lines(options, value, f"wrote {options.out}: {claims}", to=sys.stderr)


def _show(secret: bytes | Credential | None, options: argparse.Namespace) -> int:
    from distinv.credentials import Credential
    from distinv.credentials.key_file import key_print

    claims = secret.claims if isinstance(secret, Credential) else None
    if options.json:
        print_json(_described(claims))
        return DONE
    say(_ALL if claims is None else str(claims))
    if isinstance(secret, Credential):
        say(f"made with the cluster key {secret.key_print.hex()}")
        end = secret.claims.expires
        if end is not None and end <= datetime.now(UTC):
            say("by this machine's clock it has expired: make another one")
    elif secret is not None:
        say(f"its fingerprint is {key_print(secret)}")
    return DONE


_ALL = "this is the cluster key: who has it may do everything"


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
        options, _described(claims), "you may do everything" if claims is None else claims
    )


def _run_revoke(options: argparse.Namespace) -> int:
    if options.name is None:
        if options.undo:
            raise ConfigError("say whose credentials may be used again")
        revoked = with_client(options, lambda client: client.revoked())
        _list(revoked, options)
        return DONE
    options.name = options.name.strip()  # as in the credential
    seen = with_client(options, lambda client: _revoke(client, options))
    if options.json:
        print_json({"name": options.name, "revoked": not options.undo, "seen": seen})
    elif options.undo:
        say(f"{options.name} {'may be used again' if seen else 'was not revoked'}")
    else:
        say(f"{options.name} is refused from now on, on every server")
        if not seen:
            say(
                "nobody of that name was here lately: is it spelt right? "
                "`distinv revoke --undo` takes it back",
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
        say("no credential is revoked")
