"""`distinv backup`, `restore` and `recover`: backups and disaster recovery."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from distinv._util.disk.paths import real_path
from distinv._util.times import format_time
from distinv.cli.connection import with_client
from distinv.cli.options import (
    Commands,
    add_client,
    add_json,
    new_database_path,
    reads_file,
    run_on,
    utf8_path,
)
from distinv.cli.output import say, show_lines
from distinv.cli.problems import REJECTED
from distinv.cli.progress import showing_progress
from distinv.cli.times import seq_or_time
from distinv.errors import ConfigError, Unavailable

if TYPE_CHECKING:
    from distinv.runtime.maintenance.stores import BackupInfo

_WARNING = (
    "Recover only if a majority of the servers is permanently lost, or to accept a rolled-back "
    "data directory. Cluster {name} will "
    "continue with this server alone, using the data in {data}. This server's log ends at {end} "
    "(term, leader, entry), and its store is at seq {seq}. If several servers survive, choose "
    "the one with the latest log: compare the term first, then the leader, then the entry. "
    "Commands that are missing from that log will be lost, even if they were acknowledged. "
    "Never restart the other servers with their old data; start them with empty directories, "
    "and they will rejoin. To proceed, run: distinv recover --data {data} --force {name}"
)

_NEXT = (
    "Start this server first. Do not restore or recover on the other machines, because each would "
    "become a separate shop. Move their data directories aside, also on a machine that returns "
    "later, and start them with empty ones. Then restart all clients."
)
_NEXT_ON_LOG = (
    "Do not repeat this on the other machines. Start all servers with the new URL and empty data "
    "directories, and keep any server with the old URL stopped. Then restart all clients."
)
_NEXT_FROM_STORE = (
    "Start this server first. Do not restore or recover on the other machines, because each would "
    "become a separate shop. New servers fetch the data from this one."
)
_NEXT_RENAMED = "This is a separate cluster, so cluster {original!r} is not affected."

_REVOCATIONS_LOST = (
    "Credentials that were revoked after {since} work again. Repeat each `distinv revoke` as soon "
    "as the server runs."
)

_OLD_DIRECTORIES = (
    "This machine still has data of cluster {name!r} in {directories}. Stop any server that uses "
    "it, and move it aside, because it could sell the same goods."
)

_LOG_WARNING = (
    "This creates a new shared log from {data}, whose log ends at entry {index}. Stop all "
    "servers, and recover from the server with the highest entry number. Commands that are "
    "missing from that server's log will be lost, even if they were acknowledged. Afterwards, "
    "start all servers with the new URL and empty directories, and restart the clients. To "
    "proceed, add --force {name}"
)


def add_to(commands: Commands) -> None:
    backup = commands.add_parser(
        "backup",
        help="back up a cluster, a server or an InventoryStore to a file",
        description="Write a backup of the whole cluster to FILE. With --cluster, download it "
        "from any machine; this needs the cluster key or the right `operate`, and the file "
        "contains every acknowledged command. With --data, copy the store of a running or stopped "
        "server on this machine; the file contains every command that this server has applied. "
        "With --store, copy an InventoryStore, even while a program has it open.",
    )
    backup.add_argument(
        "--data",
        metavar="DIR",
        type=utf8_path,
        help="a server's data directory, instead of --cluster",
    )
    backup.add_argument(
        "--store",
        metavar="FILE",
        type=utf8_path,
        help="the database file of an InventoryStore (default: use --cluster or --data)",
    )
    backup.add_argument(
        "--follows",
        metavar="LAST",
        nargs="?",
        type=utf8_path,
        default=argparse.SUPPRESS,
        help="accept the backup only if it has no warning, the cluster id of the backup LAST, and "
        "no lower seq; otherwise name it FILE.doubtful and exit with status 1. Omit LAST for a "
        "first backup (default: no such check)",
    )
    add_client(backup, required=False)
    backup.set_defaults(run=_back_up)
    restore = _add(
        commands,
        "restore",
        "create a new cluster from a backup",
        "Restore a backup into DIR. This creates the first server of a new cluster with the "
        "same name. Start that server with `distinv serve`, and start any other servers with "
        "empty directories. With --log, the backup is restored to a new shared log instead, and "
        "all servers start with empty directories. FILE can also be the database of an "
        "InventoryStore.",
        data="data directory to create; it must be empty if it exists",
        run=_restore,
    )
    backup.add_argument(
        "file", metavar="FILE", type=new_database_path, help="backup file to create"
    )
    restore.add_argument("file", metavar="FILE", type=utf8_path, help="backup file to restore")
    restore.add_argument(
        "--log", metavar="URL", help="restore to a new shared log instead of --data"
    )
    restore.add_argument(
        "--cluster",
        metavar="NAME",
        help="name of the new cluster (default: the name in the backup)",
    )
    restore.add_argument(
        "--keep-numbers",
        action="store_true",
        help="continue numbering commands and ids where the backup ends, without a gap; safe "
        "only if no commands ran after the backup",
    )
    restore.add_argument(
        "--until",
        metavar="SEQ|TIME",
        type=seq_or_time,
        help="restore the state just before this seq, or a time such as 2026-01-31T08:00; the "
        "command with this seq is dropped, along with all later ones (default: drop nothing)",
    )
    recover = _add(
        commands,
        "recover",
        "restart from one server after losing the majority",
        "Turn a stopped server into the first server of a new cluster, keeping all its data. "
        "Commands that never reached this server are lost. This also reopens a server whose data "
        "was rolled back. Without --force, the command only "
        "explains the risk and changes nothing.",
        data="the server's data directory",
        run=_recover,
    )
    recover.add_argument(
        "--log", metavar="URL", help="create a new shared log at this URL from the data"
    )
    recover.add_argument(
        "--force",
        metavar="NAME",
        help="confirm that you accept possible data loss by giving the cluster name",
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
        "--data", metavar="DIR", type=utf8_path, required=run is not _restore, help=data
    )
    add_json(parser)
    parser.set_defaults(run=run)
    return parser


def _back_up(options: argparse.Namespace) -> int:
    if "follows" in options:  # Without LAST, the value is None.
        return _back_up_after_last(options)
    found = _write_backup(options, options.file)
    if found.is_ambiguous:
        source = "--servers or --data"
        if options.servers and options.discovery:
            source = "--servers without --discovery, or --data"
        raise Unavailable(
            f"{found.path} was saved up to seq {found.seq}, but may hold the wrong shop: "
            f"{found.warning}. To choose the source, use {source}."
        )
    return _report(options, found, "backed up")


def _back_up_after_last(options: argparse.Namespace) -> int:
    from distinv.runtime.maintenance.succession import back_up_after

    verdict = back_up_after(options.follows, options.file, partial(_write_backup, options))
    status = _report(options, verdict.backup, "backed up", rejection=verdict.rejection)
    if verdict.rejection:
        say(f"distinv: the new backup is not accepted: {verdict.rejection}", to=sys.stderr)
        return REJECTED
    return status


def _write_backup(options: argparse.Namespace, path: Path) -> BackupInfo:
    from distinv.runtime.maintenance.backup import back_up, back_up_store
    from distinv.runtime.maintenance.doubts import wait_until_up_to_date
    from distinv.runtime.maintenance.download import download_backup

    if options.data is not None and options.store is not None:
        raise ConfigError("--data and --store cannot be combined; omit one of them")
    is_local = reads_file(options, options.data or options.store, "--data DIR (or --store FILE)")
    with showing_progress():
        if not is_local:
            return with_client(options, partial(download_backup, path=path))
        if options.store is not None:
            return back_up_store(options.store, path)
        wait_until_up_to_date(options.data)
        return back_up(options.data, path)


def _restore(options: argparse.Namespace) -> int:
    from distinv.runtime.maintenance.new_log import restore_to_log
    from distinv.runtime.maintenance.restore import restore

    if (options.data is None) == (options.log is None):
        raise ConfigError("exactly one of --data DIR and --log URL is required")
    how = {
        "cluster_name": options.cluster,
        "keep_numbers": options.keep_numbers,
        "until": options.until,
    }
    with showing_progress():
        if options.log is None:
            found = restore(options.file, options.data, **how)
            done = "restored"
        else:
            found = run_on("asyncio", partial(restore_to_log, options.file, options.log, **how))
            done = "created a shared log for"
    caution = ""
    if found.original_name:  # The file of an `InventoryStore` has no credentials.
        caution = _REVOCATIONS_LOST.format(since="the backup")
    advice = _advice_after_restore(options, found)
    old = _old_directories(options, found)
    return _report(options, found, done, advice, caution=caution, old_directories=old)


def _old_directories(options: argparse.Namespace, new: BackupInfo) -> list[str]:
    """Return this machine's directories that have data of the cluster, except for the new one."""
    from distinv.runtime.known_servers import data_directories

    directories = [str(directory) for directory in data_directories(new.cluster_name)]
    if options.log is not None:
        return directories
    # `--data .` no longer resolves, because the working directory has been replaced.
    new_directory = real_path(new.path.parent)
    return [directory for directory in directories if directory != new_directory]


def _advice_after_restore(options: argparse.Namespace, found: BackupInfo) -> str:
    """Return the next steps. Only a cluster that is being replaced has directories to empty."""
    if found.original_name not in ("", found.cluster_name):
        return _NEXT_RENAMED.format(original=found.original_name)
    if options.log is not None:
        return _NEXT_ON_LOG
    if not found.original_name:
        return _NEXT_FROM_STORE
    return _NEXT


def _recover(options: argparse.Namespace) -> int:
    from distinv.runtime.maintenance.new_log import recover_to_log
    from distinv.runtime.maintenance.recovery import inspect, recover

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
            f"{options.data} belongs to cluster {found.cluster_name!r}, not {options.force!r}; "
            "--force must match the cluster name"
        )
    with showing_progress():
        if options.log is None:
            recovered = recover(options.data)
            done = "recovered"
            advice = _NEXT
        else:
            recovered = run_on("asyncio", partial(recover_to_log, options.data, options.log))
            done = "created a shared log for"
            advice = _NEXT_ON_LOG
    caution = _REVOCATIONS_LOST.format(since="that time")
    old = _old_directories(options, recovered)
    return _report(options, recovered, done, advice, caution=caution, old_directories=old)


def _report(
    options: argparse.Namespace,
    found: BackupInfo,
    done: str,
    advice: str = "",
    *,
    caution: str = "",
    rejection: str = "",
    old_directories: Sequence[str] = (),
) -> int:
    from distinv.model import datetime_of

    found_at = datetime_of(found.time_us)
    if found.warning:
        say(f"distinv: warning: {found.warning}", to=sys.stderr)
    if found.note:
        say(f"distinv: warning: {found.note}", to=sys.stderr)
    value = {
        "cluster": found.cluster_name,
        "seq": found.seq,
        "time": found_at,
        "digest": found.digest,
        "path": str(found.path),
    }
    source = f"cluster {found.cluster_name!r}" if found.cluster_name else "the store"
    lines = [
        f"{done} {source} up to seq {found.seq} "
        f"({format_time(found_at)}), digest {found.digest}: {found.path}"
    ]
    if found.warning:
        value["warning"] = found.warning
    if rejection:
        value["rejection"] = rejection
    if (dropped := found.dropped) is not None:
        end = datetime_of(dropped.time_us)
        value["dropped"] = {"commands": dropped.commands, "seq": dropped.seq, "time": end}
        lines.append(
            f"dropped {dropped.commands} later command{'s' * (dropped.commands != 1)}; the backup "
            f"ends at seq {dropped.seq} ({format_time(end)})"
        )
    if caution:
        value["caution"] = caution
        lines.append(caution)
    if old_directories:
        value["old_directories"] = old_directories
        directories = ", ".join(old_directories)
        lines.append(_OLD_DIRECTORIES.format(name=found.cluster_name, directories=directories))
    if advice:
        lines.append(advice)
    return show_lines(options, value, *lines)
