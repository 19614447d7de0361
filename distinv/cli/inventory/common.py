"""Options and output helpers shared by the inventory commands."""

from __future__ import annotations

import argparse
import csv
import re
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from distinv._util.times import (
    format_time,
)
from distinv.cli.options import Commands, add_client, add_partitions, row_count, with_client
from distinv.cli.output import print_json, print_table, say
from distinv.cli.problems import DONE
from distinv.cli.times import exact_time
from distinv.errors import InvalidQuantity, InvalidRequest

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.model import Line, Page, Receipt, Reservation

T = TypeVar("T")

LEVEL_COLUMNS = (
    *("sku", "location", "on_hand", "reserved", "committed", "waiting", "available", "version"),
)
_RESERVATION_COLUMNS = (
    *("id", "state", "sku", "location", "quantity", "fulfilled", "open", "expires_at"),
    *("reference", "actor", "version"),
)
_OPTIONAL_COLUMNS = frozenset({"waiting", "superseded", "barcodes", "occurred_at"})
"""Columns that `show` prints only if a row has a value for them."""
_OPEN_STATES = ("held", "committed", "waiting")
_WHOLE = re.compile(r"[+-]?[0-9]{1,99}")


# --- options ----------------------------------------------------------------------------------


def add_command(
    commands: Commands,
    name: str,
    run: Callable[[argparse.Namespace], int],
    text: str,
    *,
    needs_cluster: bool = True,
) -> argparse.ArgumentParser:
    """Add an inventory command with the client options. `text` is its one-line help."""
    parser: argparse.ArgumentParser = commands.add_parser(
        name, help=text, description=text[:1].upper() + text[1:] + "."
    )
    add_client(parser, required=needs_cluster)
    add_partitions(parser)
    parser.set_defaults(run=run)
    return parser


def add_metadata(parser: argparse.ArgumentParser) -> None:
    """Add the options for a command's metadata, which `metadata_of` reads."""
    parser.add_argument("--reason", help="reason for the change, such as sold, returned or damaged")
    parser.add_argument("--reference", help="related order, invoice or other document")
    parser.add_argument("--note", help="free-text note for the ledger")
    parser.add_argument(
        "--idempotency-key",
        metavar="KEY",
        help="key that makes retries safe: commands with the same key take effect only once",
    )


def add_timing(parser: argparse.ArgumentParser) -> None:
    """Add the options for a movement that is entered late, which `metadata_of` reads."""
    parser.add_argument(
        "--occurred-at",
        metavar="TIME",
        type=exact_time,
        help="time at which the goods moved, such as 2026-01-31T08:00 (default: now)",
    )
    parser.add_argument(
        "--late",
        choices=("auto", "apply"),
        default="auto",
        help="for a movement from before the last count: `auto` leaves the stock unchanged, "
        "because the count contains the movement, and `apply` changes the stock anyway",
    )


def add_lines(parser: argparse.ArgumentParser, text: str, *, required: bool = True) -> None:
    """Add the SKU=QUANTITY arguments, which `lines_of` reads."""
    parser.add_argument(
        "line",
        nargs="+" if required else "*",
        metavar="SKU=QUANTITY",
        # Without a default, argparse would list optional lines among the missing arguments.
        default=None if required else [],
        help=text,
    )


def add_sourcing(parser: argparse.ArgumentParser) -> None:
    """Add the options that choose where an order is taken from, which `sourcing_of` reads."""
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--location", help="location of the stock (default: main)")
    where.add_argument(
        "--locations",
        metavar="NAME,…",
        type=names,
        help="locations in order of preference; the first that has the whole order is used, and "
        "otherwise the order is split (default: only --location)",
    )
    parser.add_argument(
        "--no-split",
        action="store_true",
        help="with --locations, reject the order unless one location has all of it",
    )
    add_keep(parser)


def add_keep(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--keep",
        metavar="N",
        type=row_count,
        default=0,
        help="safety stock: units of each SKU to leave available at each location",
    )


def add_limit(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--limit",
        metavar="N",
        type=row_count,
        default=100,
        help="maximum number of rows, or 0 for all",
    )


def add_local(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--local",
        action="store_true",
        help="read from one server without consulting the leader; the result may be stale",
    )


def names(text: str) -> list[str]:
    """Parse names that are separated by commas. A name in double quotes may contain commas."""
    try:
        found = [name.strip() for name in next(csv.reader([text], skipinitialspace=True))]
    except csv.Error:
        found = []
    if not found or not all(found):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of names, such as berlin,hamburg")
    return found


def parse_line(text: str) -> Line:
    """Parse SKU=QUANTITY or SKU=QUANTITY@LOCATION.

    Raises InvalidRequest, or InvalidQuantity for a non-integer.
    """
    from distinv.model import Line

    sku, equals, rest = text.rpartition("=")
    quantity, at, location = rest.partition("@")
    if not equals:
        raise InvalidRequest(f"{text!r} is not SKU=QUANTITY, such as 85123A=6")
    if not _WHOLE.fullmatch(quantity):
        scaled = "; for an item with scale 3, write 1.25 as 1250" if "." in quantity else ""
        raise InvalidQuantity(f"quantity {quantity!r} for {sku} is not a whole number{scaled}")
    if at and not location:
        raise InvalidRequest(f"{text!r} has no location after the @, as in 85123A=6@berlin")
    return Line(sku, int(quantity), location or None)


def lines_of(options: argparse.Namespace) -> list[Line]:
    return [parse_line(text) for text in options.line]


def sourcing_of(options: argparse.Namespace) -> dict[str, Any]:
    return {
        "location": "main" if options.location is None else options.location,
        "locations": options.locations,
        "split": not options.no_split,
        "keep": options.keep,
    }


def metadata_of(options: argparse.Namespace) -> dict[str, Any]:
    fields = ("reason", "reference", "note", "idempotency_key", "occurred_at", "late")
    return {name: getattr(options, name) for name in fields if name in options}


def read_options_of(options: argparse.Namespace) -> dict[str, Any]:
    return {"read": "local" if options.local else "linearizable"}


def read_pages(
    options: argparse.Namespace, page: Callable[[InventoryClient, Any, int], Awaitable[Page[T]]]
) -> tuple[list[T], int]:
    """Return up to `--limit` rows of a paged list (all if 0), and the seq they were read at."""

    async def read(client: InventoryClient) -> tuple[list[T], int]:
        rows: list[T] = []
        after, limit, most = None, options.limit, 1_000
        while True:
            found = await page(client, after, min(most, limit - len(rows)) if limit else most)
            rows += found.items
            after = found.next
            if after is None or (limit and len(rows) >= limit):
                return rows, found.as_of

    return with_client(options, read)


# --- output -----------------------------------------------------------------------------------


def show(
    options: argparse.Namespace,
    value: object,
    columns: Sequence[str],
    rows: Sequence[object],
    *,
    title: str = "",
) -> int:
    """Print `value` as JSON with `--json`, and otherwise a table of `rows`."""
    if options.json:
        print_json(value)
    else:
        columns = [
            name
            for name in columns
            if name not in _OPTIONAL_COLUMNS or any(getattr(row, name) for row in rows)
        ]
        cells = [[getattr(row, name) for name in columns] for row in rows]
        print_table(columns, cells, title=title)
    return DONE


def show_receipt(options: argparse.Namespace, receipt: Receipt, *, may_undo: bool = False) -> int:
    if options.json:
        print_json(receipt)
        return DONE
    again = " (replayed: the idempotency key was already used)" if receipt.replayed else ""
    position = f"seq {receipt.seq}" if receipt.seq else "applied in several partitions"
    say(f"{position} at {format_time(receipt.at)}{again}")
    if receipt.levels:
        show(options, {}, LEVEL_COLUMNS, receipt.levels)
    if receipt.reservations:
        print_reservations(receipt.reservations)
    print_unapplied(receipt, may_undo=may_undo)
    return DONE


def print_unapplied(receipt: Receipt, *, may_undo: bool = False) -> None:
    """Explain the movements and the counted lines that did not change the stock."""
    why = "happened before the last count, so on_hand is unchanged"
    if may_undo:  # A reversed count can have such lines, and still change the stock.
        why = "is offset, so that on_hand is the last valid count plus the later movements"
    for line in receipt.already_counted:
        say(f"already counted: {line.quantity:+} of {line.sku} at {line.location} {why}")
    for each in receipt.superseded:
        say(
            f"superseded: the count of {each.counted} for {each.sku} was skipped, because its "
            "stock has been counted or set since"
        )


def print_reservations(reservations: Sequence[Reservation]) -> None:
    """Print a table with one row per reservation line.

    Once any units have been shipped, the table also shows how many, and how many are still open.
    """
    rows = []
    for each in reservations:
        shipped = {(line.sku, line.location): line.quantity for line in each.fulfilled}
        # A reservation that was fulfilled as a whole lists its units in both fields.
        lines = () if each.state == "fulfilled" else each.lines
        rest = {(line.sku, line.location): line.quantity for line in lines}
        for key in rest | shipped:
            done, left = shipped.get(key, 0), rest.get(key, 0)
            rows.append(
                (
                    *(each.id, each.state, *key, done + left),
                    *(done, left if each.state in _OPEN_STATES else 0),
                    *(each.expires_at, each.reference, each.actor, each.version),
                )
            )
    hidden = () if any(each.fulfilled for each in reservations) else ("fulfilled", "open")
    shown = [at for at, name in enumerate(_RESERVATION_COLUMNS) if name not in hidden]
    print_table(
        [_RESERVATION_COLUMNS[at] for at in shown], [[row[at] for at in shown] for row in rows]
    )
