"""`distinv salvage`: save what is intact in the only copy of a damaged store."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from shlex import quote
from typing import TYPE_CHECKING

from distinv._util.times import format_time
from distinv.cli.options import Commands, add_json, new_database_path, utf8_path
from distinv.cli.output import show_lines
from distinv.cli.progress import showing_progress

if TYPE_CHECKING:
    from distinv.runtime.maintenance.salvage import Salvaged


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "salvage",
        help="rebuild a damaged store, and report what was lost",
        description="Write all that can be proved of a damaged store to a new file, and report "
        "what was lost. SOURCE is not changed. A server with peers repairs itself instead. "
        "If a command in the journal crashes the server on every start, the new file has the state "
        "just before that command.",
    )
    source = "a stopped server's data directory, a backup, or the file of an InventoryStore"
    parser.add_argument("source", metavar="SOURCE", type=utf8_path, help=source)
    parser.add_argument(
        "--to", metavar="FILE", type=new_database_path, required=True, help="file to create"
    )
    add_json(parser)
    parser.set_defaults(run=_salvage)


def _salvage(options: argparse.Namespace) -> int:
    import msgspec

    from distinv.runtime.maintenance.salvage import salvage

    with showing_progress():
        found = salvage(options.source, options.to)
    path = quote(str(options.to))
    step = f"open {path} with InventoryStore, instead of the damaged file"
    if found.cluster_name:
        data = quote(f"{options.source.resolve()}-new")
        step = f"distinv restore {path} --data {data}\nthen start the server with --data {data}"
    lines = [
        f"salvaged up to seq {found.seq}: {options.to}",
        f"rebuilt: {', '.join(found.rebuilt) or 'the indexes'}",
        *(list(_losses(found)) or ["lost: nothing"]),
        *f"next: {step}".splitlines(),
    ]
    return show_lines(options, msgspec.to_builtins(found) | {"path": str(options.to)}, *lines)


def _losses(found: Salvaged) -> Iterator[str]:
    from distinv.model import datetime_of

    for gap in found.lost:
        since = format_time(datetime_of(gap.since_us)) if gap.since_us else "the beginning"
        until = format_time(datetime_of(gap.until_us))
        yield f"lost: the ledger from seq {gap.first_seq} to {gap.last_seq} ({since} to {until})"
        if not gap.keys_kept:
            yield "lost: idempotency keys of that period; DO NOT RETRY its orders"
    for table in found.incomplete:
        yield f"lost: some rows of {table}"
    for sku, location, units in found.recount:
        yield f"recount: {sku!r} at {location!r} is off sale (last known: {units} on hand)"
    for command in found.omitted:
        sent = format_time(datetime_of(command.time_us))
        key = f", key {command.key!r}" if command.key else ""
        yield f"omitted: entry {command.entry} ({sent}){key}: {command.content}"
    if found.warning:
        yield f"warning: {found.warning}"
