"""`distinv archive`: move old history into a file."""

import argparse
from functools import partial

from distinv._util.times import format_time
from distinv.cli.connection import with_client
from distinv.cli.options import (
    Commands,
    add_client,
    login_name,
    new_database_path,
    reads_file,
    utf8_path,
)
from distinv.cli.output import show_lines
from distinv.cli.progress import showing_progress
from distinv.cli.times import seq_or_time


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "archive",
        help="move old history into a file",
        description="Save the history to FILE, verify that file, and then remove the old ledger "
        "entries and finished reservations and stocktakes from all servers. The stock does not "
        "change. `distinv ledger --file FILE` reads the archived entries. This needs the cluster "
        "key or the right `operate`. If the command is interrupted, run it again.",
    )
    parser.add_argument(
        "--before",
        metavar="DATE",
        type=seq_or_time,
        required=True,
        help="remove the history before this date, such as 2026-01-01, or before this seq",
    )
    parser.add_argument(
        "--to", metavar="FILE", type=new_database_path, required=True, help="archive file to create"
    )
    parser.add_argument(
        "--store",
        metavar="FILE",
        type=utf8_path,
        help="the database file of an InventoryStore (default: use --cluster)",
    )
    add_client(parser, required=False)
    parser.set_defaults(run=_archive)


def _archive(options: argparse.Namespace) -> int:
    from distinv.model import datetime_of
    from distinv.runtime.maintenance.ledger_archive import archive_cluster, archive_store

    with showing_progress():
        if reads_file(options, options.store, "--store FILE"):
            name = options.actor or login_name() or ""
            found = archive_store(options.store, options.before, options.to, name=name)
        else:
            work = partial(archive_cluster, before=options.before, path=options.to)
            found = with_client(options, work)
    if found is None:
        nothing = {"seq": None, "time": None, "path": None}
        return show_lines(options, nothing, "there is nothing to archive, so no file was written")
    at = datetime_of(found.time_us)
    return show_lines(
        options,
        {"seq": found.seq, "time": at, "path": str(found.path)},
        f"archived the history up to seq {found.seq} ({format_time(at)}): {found.path}",
    )
