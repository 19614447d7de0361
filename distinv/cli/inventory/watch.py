"""`distinv watch`: print stock changes as they happen."""

from __future__ import annotations

import argparse
import os
import stat
import sys
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from distinv.api.json_values import plain
from distinv.cli.connection import with_client
from distinv.cli.inventory.amounts import for_output, look_up_units, measured_item
from distinv.cli.inventory.common import add_command
from distinv.cli.options import Commands, background_tasks, row_count
from distinv.cli.output import RunningTable, print_json
from distinv.cli.problems import DONE

if TYPE_CHECKING:
    from anyio import CancelScope

    from distinv.client.client import InventoryClient
    from distinv.model import Change, ChangeLine, Item, Progress

_COLUMNS = {
    "at": "2026-01-31 08:00:00",
    "seq": 100_000,
    "kind": "delete_location",
    "sku": "85123A",
    "location": "main",
    "delta": -100,
    "on_hand": 10_000,
    "available": 10_000,
    "reference": "order-1000",
    "about": "",
}
"""Column names, each with a typical value that sets its width."""


def add_to(commands: Commands) -> None:
    parser = add_command(
        commands, "watch", _watch, "print every change as it happens, until Ctrl-C"
    )
    parser.epilog = (
        "With --json, each change is printed on its own line. Each line includes a token that "
        "you can pass to --after to resume."
    )
    parser.add_argument("--prefix", default="", help="only SKUs that start with this prefix")
    parser.add_argument("--location", help="only changes at this location")
    parser.add_argument(
        "--kind",
        metavar="KIND,…",
        help="show only these kinds of change, such as ship,low_stock,backorder_ready",
    )
    parser.add_argument(
        "--after",
        metavar="TOKEN|SEQ",
        type=_token_or_seq,
        help="show all changes after this token or seq (default: only new changes)",
    )
    parser.add_argument(
        "--progress",
        action="store_true",
        help="print the current position periodically, even if nothing changes",
    )
    parser.add_argument(
        "--limit",
        metavar="N",
        type=row_count,
        default=0,
        help="exit after this many changes, or 0 for no limit",
    )


def _token_or_seq(text: str) -> str | int:
    return int(text) if text.isdecimal() else text


def _watch(options: argparse.Namespace) -> int:
    with_client(options, partial(_follow, options), is_one_shot=bool(options.limit))
    return DONE


async def _follow(options: argparse.Namespace, client: InventoryClient) -> None:
    """Print changes, and stop as soon as the program that reads the output exits.

    The exit is noticed even while there are no changes to print.
    """
    async with background_tasks() as group:
        group.start_soon(_cancel_when_reader_is_gone, group.cancel_scope)
        await _print_changes(options, client)
        return
    raise BrokenPipeError


async def _cancel_when_reader_is_gone(scope: CancelScope) -> None:
    """Cancel `scope` when the reader of standard output (such as `head`) exits."""
    import anyio

    try:
        output = sys.stdout.fileno()
        is_pipe = stat.S_ISFIFO(os.fstat(output).st_mode)
    except OSError, ValueError:  # The output has no file descriptor.
        is_pipe = False
    if is_pipe and sys.platform != "win32":  # Windows can only wait for sockets.
        # The write end of a pipe becomes readable only when the pipe is broken.
        await anyio.wait_readable(output)
        scope.cancel()


async def _print_changes(options: argparse.Namespace, client: InventoryClient) -> None:
    from distinv.api.paging import AsyncStream
    from distinv.model import Change

    kinds = None if options.kind is None else [kind.strip() for kind in options.kind.split(",")]
    watch = client.watch(
        prefix=options.prefix, location=options.location, after=options.after, kinds=kinds
    )
    assert isinstance(watch, AsyncStream)
    print_change: Callable[[Change | Progress], None] | None = None
    printed = 0
    async for first in watch:
        # The watch has started, so no change is missed after the header is printed.
        if print_change is None:
            print_change = (
                _print_object if options.json else partial(_add, options, RunningTable(_COLUMNS))
            )
        changes = [first, *watch.take_ready()]
        if sys.stdout.isatty():
            await look_up_units(options, client, changes)
        for change in changes:
            is_change = isinstance(change, Change)
            if is_change or options.progress:
                print_change(change)
            printed += is_change
            if printed and printed == options.limit:
                return


def _print_object(change: Change | Progress) -> None:
    """Print a change as one line of JSON, including the token for resuming after it."""
    print_json({"kind": "progress"} | plain(change))


def _add(options: argparse.Namespace, table: RunningTable, change: Change | Progress) -> None:
    """Add the rows for one change to the table.

    Add a row for each ledger entry, and for each level that changed without a ledger entry. If no
    level changed, add a row for each affected object, such as an item or a location.
    """
    from distinv.model import Item, LowStock, Progress

    if isinstance(change, Progress):
        table.add(None, change.seq, "progress")
        return
    head = change.at, change.seq, change.kind
    reference = change.reference or getattr(change.subject, "reference", None)
    lines = {(line.sku, line.location): line for line in change.lines}
    last = {(entry.sku, entry.location): entry for entry in change.entries}
    for entry in change.entries:
        key = entry.sku, entry.location
        # `available` is only known for the state after the whole command.
        is_final = entry is last[key] and entry.on_hand_after == lines[key].on_hand
        numbers = entry.delta, entry.on_hand_after, lines[key].available if is_final else None
        item = measured_item(options, entry.sku, entry)
        amounts = [for_output(item, number) for number in numbers]
        about = _about_level(change, lines[key], item)
        table.add(entry.at, entry.seq, entry.kind, *key, *amounts, entry.reference, about)
    for key, line in lines.items():
        if key not in last:
            numbers = line.delta, line.on_hand, line.available
            item = measured_item(options, line.sku, change)
            amounts = [for_output(item, number) for number in numbers]
            table.add(*head, *key, *amounts, reference, _about_level(change, line, item))
    for each in () if change.lines else change.subjects:
        sku = each.sku if isinstance(each, Item | LowStock) else None
        item = measured_item(options, sku or "", change)
        available = for_output(item, each.available) if isinstance(each, LowStock) else None
        table.add(*head, sku, None, None, None, available, reference, _about(each, item))


def _about_level(change: Change, line: ChangeLine, item: Item | None) -> str:
    """Name a change's subjects, and the units of one level that are shipped, wait or are short."""
    from distinv.model import Reservation

    parts = []
    for subject in change.subjects:
        parts.append(_about(subject))
        for each in subject.fulfilled if isinstance(subject, Reservation) else ():
            if (each.sku, each.location) == (line.sku, line.location):
                parts.append(f"{for_output(item, each.quantity)} fulfilled")
    if line.waiting:
        parts.append(f"{for_output(item, line.waiting)} waiting")
    if line.incoming:
        parts.append(f"{for_output(item, line.incoming)} incoming")
    if line.shortfall:
        parts.append(f"{for_output(item, line.shortfall)} sold, but not in the books")
    return ", ".join(parts)


def _about(subject: object, item: Item | None = None) -> str:
    from distinv.model import Count, Incoming, Item, Location, LowStock, Reservation

    match subject:
        case Reservation(id=number):
            return f"reservation {number}"
        case Count(id=number, location=location):
            return f"stocktake {number} at {location}"
        case Incoming(reference=reference, source=source, state=state):
            return f"{'shipment' if source else 'purchase order'} {reference} ({state})"
        case Item(name=name) | Location(name=name):
            return name
        case LowStock(reorder_point=point):
            return (
                "no reorder point" if point is None else f"reorder point {for_output(item, point)}"
            )
    return ""
