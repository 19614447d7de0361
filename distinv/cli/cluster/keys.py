"""`distinv keygen` and `distinv key`: generate a cluster key, and rotate it without downtime."""

from __future__ import annotations

import argparse
import os
import stat
import sys
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from distinv._util.disk.durable import sync_descriptor, sync_path
from distinv._util.disk.paths import expand_home
from distinv.cli.cluster.status import describe_key
from distinv.cli.connection import with_client
from distinv.cli.options import Commands, add_client, add_json
from distinv.cli.output import print_json, say, show_lines
from distinv.cli.problems import DONE, UNAVAILABLE
from distinv.errors import ConfigError, PermissionDenied

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "keygen",
        help="generate a cluster key",
        description="Generate a random cluster key, for servers and administrators. "
        "Anyone who has the key has all rights.",
    )
    parser.add_argument(
        "file",
        metavar="FILE",
        type=expand_home,
        nargs="?",
        help="file to create, readable only by you (default: standard output)",
    )
    add_json(parser)
    parser.set_defaults(run=run)
    change = commands.add_parser(
        "key",
        help="rotate the cluster key without downtime",
        description="Rotate the cluster key in three steps: `add` sends the new key to every "
        "server, `use` switches to the new key, and `drop` removes the old key once "
        "no client needs it. No calls fail during the rotation. If no step is "
        "given, list the keys and who uses them.",
    )
    change.add_argument(
        "step",
        nargs="?",
        choices=("add", "use", "drop"),
        help="rotation step (default: list the keys)",
    )
    change.add_argument(
        "file",
        metavar="FILE",
        type=expand_home,
        nargs="?",
        help="key file; `use` and `drop` also accept a fingerprint",
    )
    change.add_argument(
        "--yes",
        action="store_true",
        help="proceed even if clients still use the old key, or an earlier key rotation is "
        "unfinished",
    )
    add_client(change)
    change.set_defaults(run=_run_change)


def run(options: argparse.Namespace) -> int:
    from distinv.wire.key_file import new_key
    from distinv.wire.seal import KeySeal

    key = new_key()
    fingerprint = KeySeal(key).fingerprint.hex()
    if options.file is None:
        make_stdout_private()
        return show_lines(options, {"key": key.hex(), "fingerprint": fingerprint}, key.hex())
    write_secret(options.file, key.hex() + "\n")
    line = f"wrote key {fingerprint} to {options.file}"
    value = {"file": options.file, "fingerprint": fingerprint}
    return show_lines(options, value, line, to=sys.stderr)


def make_stdout_private() -> None:
    """If standard output is redirected to a file, make the file readable only by its owner."""
    try:
        number = sys.stdout.fileno()
        if sys.platform != "win32" and stat.S_ISREG(os.fstat(number).st_mode):
            os.fchmod(number, 0o600)
    except OSError, ValueError:  # The output is not a file, or another user owns it.
        pass


def write_secret(path: str, text: str) -> None:
    """Write to a new file that only its owner can read.

    An existing file is never overwritten, because it may hold a key that is still in use.
    """
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise ConfigError(f"{path} already exists; choose another file name") from None
    except OSError as error:
        raise ConfigError(f"cannot write {path}: {error.strerror}") from None
    with os.fdopen(descriptor, "w") as file:
        file.write(text)
        file.flush()
        sync_descriptor(descriptor)
    with suppress(OSError):  # Write-only directories and some network drives cannot be synced.
        sync_path(Path(path).parent)


def _run_change(options: argparse.Namespace) -> int:
    from distinv.wire.key_file import require_path

    require_path(options.file)
    if options.step and not options.file:
        fingerprint = "" if options.step == "add" else " or fingerprint"
        raise ConfigError(f"`distinv key {options.step}` requires a key file{fingerprint}")
    done = with_client(options, lambda client: _change(client, options))
    if options.json:
        print_json(done)
    return UNAVAILABLE if done.get("lacking") else DONE


async def _change(client: InventoryClient, options: argparse.Namespace) -> dict[str, Any]:
    from distinv.api.backend import backend_of
    from distinv.wire.key_file import fingerprint_of

    step, file = options.step, options.file
    if step is None:
        if backend_of(client).claims is not None:
            raise PermissionDenied("Listing the keys requires the cluster key, not a credential.")
        keys = (await client.cluster()).keys
        if not options.json:
            say(*[describe_key(key) for key in keys] or ["this cluster has no key"])
        return {"keys": keys}
    lacking: tuple[str, ...] = ()
    if step == "add":
        lacking = await client.add_key(file, confirmed=options.yes)
        message = "every server accepts the new key; next, run `distinv key use`"
        if lacking:
            message = (
                f"{', '.join(lacking)} did not receive the key; add the key again once all "
                "servers are reachable"
            )
    elif step == "use":
        await client.use_key(file)
        key = fingerprint_of(file)
        message = (
            f"every server now uses key {key}; give this key to all clients, then drop the old key"
        )
    else:
        await client.drop_key(file, confirmed=options.yes)
        message = f"the servers no longer accept key {fingerprint_of(file)}"
    if not options.json:
        say(message)
    return {"done": step, "lacking": list(lacking)}
