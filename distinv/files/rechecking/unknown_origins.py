"""Decide whether to ask about a suspicious column that a layout of release 0.4 ignores.

That release saved `ignore` both when a person chose it and when the column was harmless in the
first file, such as a `Damaged` that was all 0. A question stops a job that may be right, so the
import asks only if wrong stock is the likelier case. Any other doubt becomes a note.
"""

from __future__ import annotations

import math
from collections import Counter
from itertools import islice

from distinv.errors import InvalidRequest
from distinv.files.reading.cell_formats import folded
from distinv.files.reading.columns import Columns, positions_of
from distinv.files.reading.corrections import whole_of
from distinv.files.reading.table import Table
from distinv.files.suggesting.columns import find_columns
from distinv.files.suggesting.defect_doubts import defects_are_deducted, marks_defects
from distinv.files.suggesting.headings import direction_of, matches
from distinv.files.suggesting.quantity_doubts import names_balance
from distinv.files.suggesting.status_doubts import holds_line_status
from distinv.files.suggesting.statuses import meaning_of, meaning_of_flag
from distinv.files.suggesting.summaries import ColumnSummary
from distinv.files.suggesting.topics import ARRIVED
from distinv.files.words import flag_of
from distinv.layout import IGNORE
from distinv.model import MAIN

_SIGN_ROLES = frozenset(("direction", "subtract", "status", "cancelled", "returned_quantity"))
"""The roles by which a layout can tell that a line moves stock the other way."""
_SAMPLED_ROWS = 1_000
_TYPICAL_ROWS = 20
"""A file needs this many rows to show what is usual for its source."""
_CONVINCING_ODDS = 12
"""A pattern counts as evidence if at most one file in this many would have it by coincidence."""


def is_likely_accident(column: ColumnSummary, role: str, table: Table) -> bool:
    """Return whether nobody seems to have chosen to ignore a column that may have this `role`."""
    if _guess_would_read(column, table):
        return False
    if role == "pack_size":
        return not _quantities_are_pieces(column, table)
    if role == "location":
        return _may_have_held_one_location(column, table)
    if role == "on_hand":
        return _reads_movement_as_stock(column)
    if column.is_descriptive or table.wanted.subject == "stock":
        return False
    if _reverses_lines(column, table.kind) or _has_voiding_words(column, table.kind):
        return True
    return _is_mark_against_booking(column) and not _varies_routinely(column, table)


def _guess_would_read(column: ColumnSummary, table: Table) -> bool:
    """Return whether the heading alone earns a role, so that only a person can have ignored it."""
    read = {label: role for label, role in table.layout.columns.items() if role != IGNORE}
    chosen = Columns(column.columns.headings, table.wanted).choose(read)
    try:
        guessed = find_columns(chosen, table.locations, create=False)
    except InvalidRequest:
        return False
    return any(column.label in map(guessed.label, found) for found in guessed.cells.values())


def _quantities_are_pieces(sizes: ColumnSummary, table: Table) -> bool:
    """Return whether all quantities fill whole packs, as 24 does for 12, and so need no factor."""
    quantities = map(whole_of, _sample(sizes.heading_for("quantity"), table))
    pack_sizes = map(whole_of, _sample(sizes.label, table))
    divisors = []
    for quantity, size in dict.fromkeys(zip(quantities, pack_sizes, strict=False)):
        if not quantity or not size:
            continue
        if quantity % size:
            return False
        divisors.append(size)
    # A number of packs is divisible by 6 in one of six lines, and the odds of lines multiply.
    return math.prod(divisors) >= _CONVINCING_ODDS


def _may_have_held_one_location(column: ColumnSummary, table: Table) -> bool:
    """Return whether a column of locations may be ignored only because it was once all `main`."""
    if matches("location", column.label):
        return False  # A guess reads such a heading, so a person has ignored it.
    if table.location or column.heading_for("location"):
        return False
    if MAIN in map(folded, column.words):  # Unlike a branch's name, this is no customer's town.
        return has_mostly_locations(column, table)
    return not column.is_descriptive and has_mostly_locations(column, table)


def has_mostly_locations(column: ColumnSummary, table: Table) -> bool:
    """Return whether most words name existing locations, which a list of towns rarely does."""
    words = set(map(folded, column.words))
    locations = words.intersection(map(folded, table.locations))
    return 2 * len(locations) > len(words)


def _reads_movement_as_stock(column: ColumnSummary) -> bool:
    """Return whether `Received` is read beside `Closing balance`, as 0.4 guessed without asking."""
    used = column.heading_for("on_hand")
    if not matches("quantity", used) or matches("on_hand", column.label):
        return False  # No guess would have preferred that column to this one.
    return bool(ARRIVED.search(used)) and names_balance(column.label)


def _has_voiding_words(column: ColumnSummary, kind: str) -> bool:
    """Return whether a column such as `Type` says `Void` or `Damaged` on lines that are booked."""
    # Release 0.4 always read the status of a movement, unless a person objected.
    is_order_status = kind == "orders" and holds_line_status(column)
    if column.topic not in ("kind", "") and not is_order_status:
        return False
    if marks_defects(column):
        return True
    # A word that also has negative lines marks entries that cancel out when all are booked.
    unsigned = [word for word in column.words if column.signs_by_value[word] - {0} == {1}]
    meanings = set(map(meaning_of, unsigned))
    if kind == "orders" and "returned" in meanings:  # In a delivery, returned goods may come in.
        return True
    return not meanings.isdisjoint(("cancelled", "skip"))


def _is_mark_against_booking(column: ColumnSummary) -> bool:
    """Return whether a column like `Damaged` or `Paid` exists to set units or lines apart."""
    meaning = meaning_of_flag(column.label)
    if meaning in ("refund", "refunded"):
        return False  # Money often goes back without the goods, so ignoring it is plausible.
    if defects_are_deducted(column):
        return False
    if any(-1 in signs and flag_of(word) for word, signs in column.signs_by_value.items()):
        return False  # The marked lines already undo themselves by their signs.
    if column.topic == "reversal":
        return True
    return bool(column.words) and None not in map(flag_of, column.words)


def _varies_routinely(column: ColumnSummary, table: Table) -> bool:
    """Return whether marks are so common that the first file had some, and a person was asked."""
    counts = Counter(_sample(column.label, table))
    if counts.total() < _TYPICAL_ROWS:
        return False
    return 3 * max(counts.values()) <= 2 * counts.total()


def _sample(label: str, table: Table) -> list[str]:
    """Return a column's first cells, one for each row, so that two samples can be paired."""
    position = positions_of([label], table.headings).get(label)
    if position is None:
        return []
    rows = [row.cells for row in islice(table.cell_rows(), _SAMPLED_ROWS)]
    return [str(cells[position]) if position < len(cells) else "" for cells in rows]


def _reverses_lines(column: ColumnSummary, kind: str) -> bool:
    """Return whether a column such as `Type` alone marks some lines as `OUT` or `Return`.

    Ignoring it would book those lines with the wrong sign, which nobody can have meant. Where the
    heading or the other words leave a doubt, the column must also hold the opposite word.
    """
    if column.topic not in ("kind", "") or not _SIGN_ROLES.isdisjoint(column.columns.cells):
        return False
    if any(-1 in signs for signs in column.signs_by_value.values()):
        return False  # The quantities carry their own signs.
    is_type = column.topic == "kind"
    if kind == "orders":
        meanings = set(map(meaning_of, column.words))
        has_returns = not meanings.isdisjoint(("return", "refund"))
        has_sales = "out" in map(direction_of, column.words)
        return has_returns and (is_type or has_sales)
    if kind not in ("adjust", "receive"):
        return False
    directions = set(map(direction_of, column.words))
    if directions >= {"in", "out"}:
        return True
    return kind == "adjust" and is_type and directions == {"out"}
