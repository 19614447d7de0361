"""Options and output helpers shared by the inventory commands."""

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


def parse_line(text: str) -> Line:
    """Parse SKU=QUANTITY. Raises InvalidRequest, or InvalidQuantity for a non-integer."""
    from distinv.model import Line

    sku, equals, quantity = text.rpartition("=")
    if not equals:
        raise InvalidRequest(f"{text!r} is not SKU=QUANTITY, such as 85123A=6")
    if not _WHOLE.fullmatch(quantity):
        raise InvalidQuantity(f"quantity {quantity!r} for {sku} is not a whole number")
    return Line(sku, int(quantity))


def metadata_of(options: argparse.Namespace) -> dict[str, Any]:
    return {
        "reason": options.reason,
        "reference": options.reference,
        "note": options.note,
        "idempotency_key": options.idempotency_key,
    }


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
    rows: Iterable[object],
    *,
    title: str = "",
) -> int:
    """Print `value` as JSON with `--json`, and otherwise a table of `rows`."""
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
    again = " (replayed: the idempotency key was already used)" if receipt.replayed else ""
    position = f"seq {receipt.seq}" if receipt.seq else "applied in several partitions"
    say(f"{position} at {receipt.at.astimezone():%Y-%m-%d %H:%M:%S}{again}")
    if receipt.levels:
        show(options, {}, LEVEL_COLUMNS, receipt.levels)
    if receipt.reservations:
        print_reservations(receipt.reservations)
    return DONE


def print_reservations(reservations: Iterable[Reservation]) -> None:
    """Print a table with one row per reservation line."""
    rows = [
        (
            *(each.id, each.state, line.sku, line.location, line.quantity),
            *(each.expires_at, each.reference, each.actor, each.version),
        )
        for each in reservations
        for line in each.lines
    ]
    print_table(_RESERVATION_COLUMNS, rows)
