"""`distinv keygen`, `distinv key`: make a cluster key, and change it while everything runs."""

from __future__ import annotations

import argparse
import os
import stat
import sys
from typing import TYPE_CHECKING, Any

from distinv.cli.options import Commands, add_client, add_json, with_client
from distinv.cli.output import print_json, say, show_lines
from distinv.cli.problems import DONE, UNAVAILABLE
from distinv.cli.status import describe_key
from distinv.errors import ConfigError, PermissionDenied

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "keygen",
        help="make a cluster key",
        description="Make a random cluster key. Give the same one to every server and client: "
        "who has it may do everything.",
    )
    parser.add_argument(
        "file", nargs="?", help="where to write it, readable for you alone (else it is printed)"
    )
    add_json(parser)
    parser.set_defaults(run=run)
    change = commands.add_parser(
        "key",
        help="change the cluster key while everything runs: add, use, drop",
        description="Change the cluster key in three steps: add the new key to every server, let "
        "them use it, drop the old one once no client needs it. No call fails meanwhile. Without a "
        "step: say which keys there are, and who uses them.",
    )
    change.add_argument("step", nargs="?", choices=("add", "use", "drop"))
    change.add_argument(
        "file", metavar="FILE", nargs="?", help="the key (use, drop: or its fingerprint)"
    )
    change.add_argument(
        "--yes",
        action="store_true",
        help="drop it although clients still use it; add it although another change is unfinished",
    )
    add_client(change)
    change.set_defaults(run=_run_change)


def run(options: argparse.Namespace) -> int:
    from distinv.credentials.key_file import new_key
    from distinv.wire.seal import KeySeal

    key = new_key()
    fingerprint = KeySeal(key).fingerprint.hex()
    if options.file is None:
        keep_to_oneself()
        return show_lines(options, {"key": key.hex(), "fingerprint": fingerprint}, key.hex())
    write_secret(options.file, key.hex() + "\n")
    line = f"wrote the key {fingerprint} to {options.file}"
    value = {"file": options.file, "fingerprint": fingerprint}
    return show_lines(options, value, line, to=sys.stderr)


def keep_to_oneself() -> None:
    """A file that the shell has just made for the output may be read by everybody."""
    try:
        number = sys.stdout.fileno()
        if sys.platform != "win32" and stat.S_ISREG(os.fstat(number).st_mode):
            os.fchmod(number, 0o600)
    except (OSError, ValueError):  # no file, or somebody else's
        pass


def write_secret(path: str, text: str) -> None:
    """Into a file for its owner alone, and never over another one: who needs that would be lost."""
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise ConfigError(f"{path} exists already: name another file") from None
    except OSError as error:
        raise ConfigError(f"cannot write {path}: {error.strerror}") from None
    with os.fdopen(descriptor, "w") as file:
        file.write(text)


def _run_change(options: argparse.Namespace) -> int:
    if options.step and not options.file:
        fingerprint = "" if options.step == "add" else ", or its fingerprint"
        raise ConfigError(f"say which key to {options.step}: its file{fingerprint}")
    done = with_client(options, lambda client: _change(client, options))
    if options.json:
        print_json(done)
    return UNAVAILABLE if done.get("lacking") else DONE


async def _change(client: InventoryClient, options: argparse.Namespace) -> dict[str, Any]:
    from distinv.api.backend import backend_of
    from distinv.credentials.key_file import fingerprint_of

    step, file = options.step, options.file
    if step is None:
        if backend_of(client).claims is not None:
            raise PermissionDenied("Only who has the cluster key is told who uses it.")
        keys = (await client.cluster()).keys
        if not options.json:
            say(*[describe_key(key) for key in keys] or ["this cluster has no key"])
        return {"keys": keys}
    lacking: tuple[str, ...] = ()
    if step == "add":
        lacking = await client.add_key(file, confirmed=options.yes)
        said = "every server understands it: `distinv key use` is next"
        if lacking:
            said = f"{', '.join(lacking)} did not get it: add it again once they are there"
    elif step == "use":
        await client.use_key(file)
        key = fingerprint_of(file)
        said = f"every server uses the key {key} now: give it to all clients, then drop the other"
    else:
        await client.drop_key(file, confirmed=options.yes)
        said = f"no server understands the key {fingerprint_of(file)} any more"
    if not options.json:
        say(said)
    return {"done": step, "lacking": list(lacking)}
