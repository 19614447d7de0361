"""`distinv backup`, `restore`, `recover`: copies of the stock, and the ways back from ruin."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from distinv.cli.options import Commands, add_json, run_on
from distinv.cli.output import say, show_lines
from distinv.errors import ConfigError

if TYPE_CHECKING:
    from distinv.runtime.restore import BackupInfo

_WARNING = (
    "Do this only when a majority of the servers is lost for good. {name} goes on alone with what "
    "{data} has: its log ends at {end} (term, leader, entry), its store has come to seq {seq}. Of "
    "several servers that are left take the one whose log ends highest, compared in this order: "
    "what was acknowledged and is not in that log is lost. What is left of the other servers must "
    "never be started again with its data: give each an empty directory, and it joins. To go on: "
    "distinv recover --data {data} --force {name}"
)

_LOG_WARNING = (
    "This begins a new shared log with what {data} has: its log ends at entry {index}. Stop all "
    "servers, and take the one whose log ends highest: what was acknowledged and is not in that "
    "log is lost. Then start all with the new URL and empty directories, and restart the clients. "
    "To go on, add --force {name}"
)


def add_to(commands: Commands) -> None:
    backup = _add(
        commands,
        "backup",
        "copy a server's stock to a file",
        "Copy the store of one server to FILE, on the server's own machine, whether it runs or "
        "not. The file is a backup of the whole cluster, with everything that this server has "
        "applied.",
        data="the server's data directory",
        run=_back_up,
    )
    restore = _add(
        commands,
        "restore",
        "begin a new cluster with a backup",
        "Make DIR the first server of a new cluster of the same name, with all that the backup "
        "holds. Start it with `distinv serve`; further servers join with empty directories. "
        "With --log it begins a new shared log instead, and all servers start empty. FILE may also "
        "be the file of an InventoryStore.",
        data="a directory that is empty, or does not exist",
        run=_restore,
    )
    for parser in (backup, restore):
        parser.add_argument("file", metavar="FILE", type=_path)
    restore.add_argument("--log", metavar="URL", help="instead of --data: a new shared log")
    restore.add_argument("--cluster", metavar="NAME", help="its name (the one in the backup)")
    restore.add_argument(
        "--keep-numbers",
        action="store_true",
        help="continue seqs and ids without a gap; only if nothing happened after the backup",
    )
    recover = _add(
        commands,
        "recover",
        "let one server go on alone when the majority is lost for good",
        "Make a stopped server the first one of a new cluster with all that it has. Commands that "
        "only the lost servers had are lost; without --force it says so and does nothing.",
        data="the server's data directory",
        run=_recover,
    )
    recover.add_argument("--log", metavar="URL", help="make this new shared log of it instead")
    recover.add_argument(
        "--force", metavar="NAME", help="the cluster's name: you know that data may be lost"
    )


def _add(
    commands: Commands,
    name: str,
    text: str,
    description: str,
    *,
    data: str,
    run: Callable[[argparse.Namespace], int],
) -> argparse.ArgumentParser:
    parser = commands.add_parser(name, help=text, description=description)
    parser.add_argument(
        "--data", metavar="DIR", type=_path, required=run is not _restore, help=data
    )
    add_json(parser)
    parser.set_defaults(run=run)
    return parser


def _path(text: str) -> Path:
    try:
        text.encode()
    except UnicodeError:
        raise argparse.ArgumentTypeError("the name is not valid UTF-8") from None
    return Path(text)


def _back_up(options: argparse.Namespace) -> int:
    from distinv.runtime.backup import back_up

    return _tell(options, back_up(options.data, options.file), "backed up")


def _restore(options: argparse.Namespace) -> int:
    from distinv.runtime.backup import restore
    from distinv.runtime.new_log import restore_to_log

    if (options.data is None) == (options.log is None):
        raise ConfigError("say where to restore to: either --data DIR or --log URL")
    how = {"cluster_name": options.cluster, "keep_numbers": options.keep_numbers}
    if options.log is None:
        return _tell(options, restore(options.file, options.data, **how), "restored")
    found = run_on("asyncio", lambda: restore_to_log(options.file, options.log, **how))
    return _tell(options, found, "began a shared log with")


def _recover(options: argparse.Namespace) -> int:
    from distinv.runtime.new_log import recover_to_log
    from distinv.runtime.recovery import inspect, recover

    found = inspect(options.data)
    if options.force is None:
        raise ConfigError(
            (_WARNING if options.log is None else _LOG_WARNING).format(
                index=found.position.index,
                name=found.cluster_name,
                data=options.data,
                end=f"{found.position.ballot}.{found.position.index}",
                seq=found.seq,
            )
        )
    if options.force != found.cluster_name:
        raise ConfigError(
            f"{options.data} belongs to the cluster {found.cluster_name!r}, not to "
            f"{options.force!r}: give that name with --force"
        )
    if options.log is not None:
        found = run_on("asyncio", lambda: recover_to_log(options.data, options.log))
        return _tell(options, found, "began a shared log with")
    return _tell(options, recover(options.data), "recovered")


def _tell(options: argparse.Namespace, found: BackupInfo, done: str) -> int:
    from distinv.model import datetime_of

    found_at = datetime_of(found.time_us)
    if found.warning:
        say(f"distinv: warning: {found.warning}", to=sys.stderr)
    value = {
        "cluster": found.cluster_name,
        "seq": found.seq,
        "time": found_at,
        "digest": found.digest,
        "path": str(found.path),
    }
    return show_lines(
        options,
        value | ({"warning": found.warning} if found.warning else {}),
        f"{done} the cluster {found.cluster_name!r} up to seq {found.seq} of "
        f"{found_at.astimezone():%Y-%m-%d %H:%M:%S}, digest {found.digest}: {found.path}",
    )
