"""`distinv watch`: what happens to the stock, as it happens."""

from __future__ import annotations

import argparse
import os
import stat
import sys
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from distinv.api.json_values import plain
from distinv.cli.inventory import add_command
from distinv.cli.options import Commands, background_tasks, row_count, with_client
from distinv.cli.output import RunningTable, print_json
from distinv.cli.problems import DONE

if TYPE_CHECKING:
    from anyio import CancelScope

    from distinv.client.client import InventoryClient
    from distinv.model import Change, Progress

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
"""With what is usual in each."""


def add_to(commands: Commands) -> None:
    parser = add_command(
        commands, "watch", _watch, "print every change as it happens, until Ctrl-C"
    )
    parser.epilog = "With --json each change is an object on a line of its own, with its token."
    parser.add_argument("--prefix", default="", help="only skus that begin with it")
    parser.add_argument("--location", help="only at this location")
    parser.add_argument(
        "--kind", metavar="KIND,…", help="only these, such as ship,expire,low_stock"
    )
    parser.add_argument(
        "--after",
        metavar="TOKEN|SEQ",
        type=_place,
        help="begin behind it, however long ago; else with what happens from now on",
    )
    parser.add_argument(
        "--progress", action="store_true", help="say also how far it is when nothing happens"
    )
    parser.add_argument(
        "--limit", metavar="N", type=row_count, default=0, help="end after so many changes"
    )


def _place(text: str) -> str | int:
    return int(text) if text.isdecimal() else text


def _watch(options: argparse.Namespace) -> int:
    with_client(options, partial(_follow, options))
    return DONE


async def _follow(options: argparse.Namespace, client: InventoryClient) -> None:
    """As long as somebody reads it: the next change, and so the next line, may be hours away."""
    async with background_tasks() as group:
        group.start_soon(_cancel_when_reader_is_gone, group.cancel_scope)
        await _print_changes(options, client)
        return
    raise BrokenPipeError


async def _cancel_when_reader_is_gone(scope: CancelScope) -> None:
    """Cancels when who read from this pipe has ended, such as `head` and `grep -m 1`."""
    import anyio

    try:
        output = sys.stdout.fileno()
        is_pipe = stat.S_ISFIFO(os.fstat(output).st_mode)
    except (OSError, ValueError):  # it is no file
        is_pipe = False
    if is_pipe and sys.platform != "win32":  # which can wait for sockets only
        await anyio.wait_readable(output)  # which its writing end is only when it is broken
        scope.cancel()


async def _print_changes(options: argparse.Namespace, client: InventoryClient) -> None:
    from distinv.model import Change

    kinds = None if options.kind is None else [kind.strip() for kind in options.kind.split(",")]
    watch = client.watch(
        prefix=options.prefix, location=options.location, after=options.after, kinds=kinds
    )
    tell: Callable[[Change | Progress], None] | None = None
    told = 0
    async for change in watch:
        if tell is None:  # it has begun: from here on nothing is missed
            tell = _print_object if options.json else partial(_add, RunningTable(_COLUMNS))
        is_change = isinstance(change, Change)
        if is_change or options.progress:
            tell(change)
        told += is_change
        if told and told == options.limit:
            return


def _print_object(change: Change | Progress) -> None:
    """One a line, each with the token behind which a later watch goes on."""
    print_json({"kind": "progress"} | plain(change))


def _add(table: RunningTable, change: Change | Progress) -> None:
    """A row for each ledger entry and each other level that changed, or for what else happened."""
    from distinv.model import Item, LowStock, Progress

    if isinstance(change, Progress):
        table.add(None, change.seq, "progress")
        return
    head = change.at, change.seq, change.kind
    about = ", ".join(map(_about, change.subjects))
    reference = change.reference or getattr(change.subject, "reference", None)
    lines = {(line.sku, line.location): line for line in change.lines}
    last = {(entry.sku, entry.location): entry for entry in change.entries}
    for entry in change.entries:
        key = entry.sku, entry.location
        # `available` is known only as the whole command left it.
        is_final = entry is last[key] and entry.on_hand_after == lines[key].on_hand
        numbers = entry.delta, entry.on_hand_after, lines[key].available if is_final else None
        table.add(entry.at, entry.seq, entry.kind, *key, *numbers, entry.reference, about)
    for key, line in lines.items():
        if key not in last:
            table.add(*head, *key, line.delta, line.on_hand, line.available, reference, about)
    for each in () if change.lines else change.subjects:
        sku = each.sku if isinstance(each, Item | LowStock) else None
        available = each.available if isinstance(each, LowStock) else None
        table.add(*head, sku, None, None, None, available, reference, _about(each))


def _about(subject: object) -> str:
    from distinv.model import Count, Item, Location, LowStock, Reservation

    match subject:
        case Reservation(id=number):
            return f"reservation {number}"
        case Count(id=number, location=location):
            return f"stocktake {number} at {location}"
        case Item(name=name) | Location(name=name):
            return name
        case LowStock(reorder_point=point):
            return "no reorder point" if point is None else f"reorder point {point}"
    return ""
