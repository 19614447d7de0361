"""The output of the inventory commands: rows, receipts and reservations."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from distinv._util.times import format_time
from distinv.cli.inventory.amounts import for_output, measured_item, print_quantities
from distinv.cli.output import print_json, say, say_aside
from distinv.cli.problems import DONE

if TYPE_CHECKING:
    from distinv.model import Page, Receipt, Reservation

LEVEL_COLUMNS = (
    "sku",
    "location",
    "on_hand",
    "reserved",
    "committed",
    "waiting",
    "available",
    "version",
    "shortfall",
    "incoming",
    "in_transit",
    "projected",
    "uncovered",
)
_RESERVATION_COLUMNS = (
    "id",
    "state",
    "sku",
    "location",
    "quantity",
    "fulfilled",
    "open",
    "expires_at",
    "reference",
    "actor",
    "version",
)
_OPTIONAL_COLUMNS = frozenset(
    {
        "waiting",
        "shortfall",
        "in_transit",
        "superseded",
        "barcodes",
        "components",
        "occurred_at",
        "uncertain",
        "left_between",
        "arrived_between",
    }
)
"""Columns that `show` prints only if a row has a value for them."""
_INCOMING_COLUMNS = frozenset({"incoming", "projected", "uncovered"})
"""Columns that a table of levels has only if goods are incoming."""
_OPEN_STATES = ("held", "committed", "waiting")


def show(
    options: argparse.Namespace,
    value: object,
    columns: Sequence[str],
    rows: Sequence[object],
    *,
    title: str = "",
    owner: object = None,
) -> int:
    """Print `value` as JSON with `--json`, and otherwise a table of `rows`.

    If the rows are the lines of an `owner`, they have the units of its time.
    """
    if options.json:
        print_json(value)
    else:
        if columns is LEVEL_COLUMNS and not any(getattr(row, "incoming", 0) for row in rows):
            columns = [name for name in columns if name not in _INCOMING_COLUMNS]
        columns = [
            name
            for name in columns
            if name not in _OPTIONAL_COLUMNS or any(getattr(row, name) for row in rows)
        ]
        cells = [[getattr(row, name) for name in columns] for row in rows]
        items = [measured_item(options, getattr(row, "sku", ""), owner or row) for row in rows]
        print_quantities(columns, cells, items, title=title)
        if note := _shortfall_note(rows):
            say_aside(f"note: {note}")
    return DONE


def _shortfall_note(rows: Sequence[object]) -> str | None:
    """Return the explanation for a table that shows a shortfall, or None for any other table."""
    from distinv.model import CountLine, LedgerEntry, Level

    if any(isinstance(row, Level) and row.shortfall for row in rows):
        return (
            "the units of a shortfall are sold, but not in the books. Enter the missing delivery "
            "or count the item."
        )
    if any(isinstance(row, LedgerEntry) and row.kind == "shortfall" for row in rows):
        return "a shortfall entry adds units that are sold, but not in the books, or pays them off."
    if any(isinstance(row, CountLine) and row.expected < 0 for row in rows):
        return "`expected` is negative because of units that were sold, but not in the books."
    return None


def show_page(
    options: argparse.Namespace, page: Page[Any], key: str, columns: Sequence[str]
) -> int:
    """Print a page as a table, or as a JSON object that has the rows under `key`."""
    return show_limited(options, page, key, lambda rows: show(options, {}, columns, rows))


def show_limited(
    options: argparse.Namespace,
    page: Page[Any],
    key: str,
    print_rows: Callable[[Sequence[Any]], object],
) -> int:
    """Print a page's rows up to `--limit`, and a notice on standard error if it has more."""
    rows = page.items[: options.limit or None]
    if not options.json:
        print_rows(rows)
    if len(rows) < len(page.items):
        say_aside(f"distinv: there are more rows than the {len(rows)} shown; use --limit 0 for all")
    if options.json:  # The object must be the last line, even if both streams are read as one.
        print_json({key: rows, "as_of": page.as_of})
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
        print_reservations(options, receipt.reservations)
    print_unapplied(options, receipt, may_undo=may_undo)
    return DONE


def print_unapplied(
    options: argparse.Namespace, receipt: Receipt, *, may_undo: bool = False
) -> None:
    """Explain the movements and the counted lines that did not change the stock."""
    why = "happened before the last count, so on_hand is unchanged"
    if may_undo:  # A reversed count can have such lines, and still change the stock.
        why = "is offset, so that on_hand is the last count or stock list plus the later movements"
    for line in receipt.already_counted:
        sign = "-" if line.quantity < 0 else "+"
        moved = for_output(measured_item(options, line.sku), abs(line.quantity))
        say(f"already counted: {sign}{moved} of {line.sku} at {line.location} {why}")
    for each in receipt.superseded:
        counted = for_output(measured_item(options, each.sku), each.counted)
        say(
            f"superseded: the count of {counted} for {each.sku} was skipped, because its "
            "stock has been counted or set since"
        )


def print_reservations(options: argparse.Namespace, reservations: Sequence[Reservation]) -> None:
    """Print a table with one row per reservation line.

    Once any units have been shipped, the table also shows how many, and how many are still open.
    """
    rows = []
    items = []
    for each in reservations:
        shipped = {(line.sku, line.location): line.quantity for line in each.fulfilled}
        # A reservation that was fulfilled as a whole lists its units in both fields.
        lines = () if each.state == "fulfilled" else each.lines
        rest = {(line.sku, line.location): line.quantity for line in lines}
        for key in rest | shipped:
            done, left = shipped.get(key, 0), rest.get(key, 0)
            units = done + left, done, left if each.state in _OPEN_STATES else 0
            details = each.expires_at, each.reference, each.actor, each.version
            rows.append((each.id, each.state, *key, *units, *details))
            sku, _ = key
            items.append(measured_item(options, sku, each))
    hidden = () if any(each.fulfilled for each in reservations) else ("fulfilled", "open")
    shown = [at for at, name in enumerate(_RESERVATION_COLUMNS) if name not in hidden]
    print_quantities(
        [_RESERVATION_COLUMNS[at] for at in shown],
        [[row[at] for at in shown] for row in rows],
        items,
    )
