"""What the commands about the inventory share: what they take, and what they print."""

from __future__ import annotations

import argparse
import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from distinv.cli.options import Commands, add_client, add_partitions, row_count, with_client
from distinv.cli.output import print_json, print_table, say
from distinv.cli.problems import DONE
from distinv.errors import InvalidQuantity, InvalidRequest

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.model import Line, Page, Receipt, Reservation

T = TypeVar("T")

LEVEL_COLUMNS = ("sku", "location", "on_hand", "reserved", "committed", "available", "version")
_RESERVATION_COLUMNS = (
    *("id", "state", "sku", "location", "quantity", "expires_at", "reference", "actor", "version"),
)
_WHOLE = re.compile(r"[+-]?[0-9]{1,99}")


# --- what they take ---------------------------------------------------------------------------


def add_command(
    commands: Commands, name: str, run: Callable[[argparse.Namespace], int], text: str
) -> argparse.ArgumentParser:
    """A command that asks a cluster; `text` says what it does."""
    parser: argparse.ArgumentParser = commands.add_parser(
        name, help=text, description=text[:1].upper() + text[1:] + "."
    )
    add_client(parser)
    add_partitions(parser)
    parser.set_defaults(run=run)
    return parser


def add_about(parser: argparse.ArgumentParser) -> None:
    """What is said about a change, see `about_of`."""
    parser.add_argument("--reason", help="such as sold, returned, damaged")
    parser.add_argument("--reference", help="your order, invoice or other document")
    parser.add_argument("--note")
    parser.add_argument(
        "--idempotency-key", metavar="KEY", help="the same key takes effect once, however often"
    )


def add_limit(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--limit", metavar="N", type=row_count, default=100, help="so many rows (100); 0: all"
    )


def add_local(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--local", action="store_true", help="ask one server at once; it may lag behind"
    )


def parse_line(text: str) -> Line:
    """Read SKU=QUANTITY. Raises InvalidQuantity for what is no whole number, InvalidRequest."""
    from distinv.model import Line

    sku, equals, quantity = text.rpartition("=")
    if not equals:
        raise InvalidRequest(f"{text!r} is not SKU=QUANTITY, such as 85123A=6")
    if not _WHOLE.fullmatch(quantity):
        raise InvalidQuantity(f"{quantity!r} of {sku} is not a whole number")
    return Line(sku, int(quantity))


def about_of(options: argparse.Namespace) -> dict[str, Any]:
    return {
        "reason": options.reason,
        "reference": options.reference,
        "note": options.note,
        "idempotency_key": options.idempotency_key,
    }


def reading_of(options: argparse.Namespace) -> dict[str, Any]:
    return {"read": "local" if options.local else "linearizable"}


def read_pages(
    options: argparse.Namespace, page: Callable[[InventoryClient, Any, int], Awaitable[Page[T]]]
) -> tuple[list[T], int]:
    """Return `--limit` rows of a paged list, or all for 0; and the seq at which they were read."""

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


# --- what they print --------------------------------------------------------------------------


def show(
    options: argparse.Namespace,
    value: object,
    columns: Sequence[str],
    rows: Iterable[object],
    *,
    title: str = "",
) -> int:
    """`value` for programs, or for people the `columns` of `rows`."""
    if options.json:
        print_json(value)
    else:
        cells = [[getattr(row, name) for name in columns] for row in rows]
        print_table(columns, cells, title=title)
    return DONE


def show_receipt(options: argparse.Namespace, receipt: Receipt) -> int:
    if options.json:
        print_json(receipt)
        return DONE
    again = ", as it was before: the key had been used" if receipt.replayed else ""
    place = f"seq {receipt.seq}" if receipt.seq else "in several partitions"
    say(f"{place} at {receipt.at.astimezone():%Y-%m-%d %H:%M:%S}{again}")
    if receipt.levels:
        show(options, {}, LEVEL_COLUMNS, receipt.levels)
    if receipt.reservations:
        print_reservations(receipt.reservations)
    return DONE


def print_reservations(reservations: Iterable[Reservation]) -> None:
    """A row for each sku, as in the ledger."""
    rows = [
        (
            *(each.id, each.state, line.sku, line.location, line.quantity),
            *(each.expires_at, each.reference, each.actor, each.version),
        )
        for each in reservations
        for line in each.lines
    ]
    print_table(_RESERVATION_COLUMNS, rows)
