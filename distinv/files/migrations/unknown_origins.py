"""Decide whether to ask about a suspicious column that an old layout ignores.

Needed by: the layouts that release 0.4 saved.

That release saved `ignore` both when a person chose it and when the column was harmless in the
first file, such as a `Damaged` that was all 0. A question stops a job that may be right, so the
import asks only if wrong stock is the likelier case. Otherwise, it reports a doubt.
"""

from __future__ import annotations

from collections import Counter
from itertools import islice

from distinv.errors import InvalidRequest
from distinv.files.reading.cell_formats import folded
from distinv.files.reading.columns import Columns, positions_of
from distinv.files.reading.table import Table
from distinv.files.suggesting.columns import find_columns
from distinv.files.suggesting.headings import direction_of, matches
from distinv.files.suggesting.location_doubts import has_mostly_locations
from distinv.files.suggesting.status_doubts import (
    defects_are_deducted,
    holds_line_status,
    marks_defects,
)
from distinv.files.suggesting.statuses import meaning_of, meaning_of_flag
from distinv.files.suggesting.summaries import ColumnSummary
from distinv.files.suggesting.topics import mentions, subject_of
from distinv.files.words import flag_of, words_for
from distinv.layout import IGNORE
from distinv.model import MAIN

_SIGN_ROLES = frozenset(("direction", "subtract", "status", "cancelled", "returned_quantity"))
"""The roles by which a layout can tell that a line moves stock the other way."""
_SAMPLED_ROWS = 1_000
_TYPICAL_ROWS = 20
"""A file needs this many rows to show what is usual for its source."""


def is_likely_accident(column: ColumnSummary, role: str, table: Table) -> bool:
    """Return whether nobody seems to have chosen to ignore a column that may have this `role`."""
    was_unknown = words_for("fixed_unread_by_0_4").matches(column.label)
    would_be_read = matches("location", column.label) or guess_would_read(column.label, table)
    if would_be_read and not was_unknown:
        return False
    if role == "pack_size" or column.subject == "packs":
        return True
    if role == "location":
        return _may_have_held_one_location(column, table)
    if role == table.wanted.amount and not column.marks_reversals:
        return _was_passed_over_silently(column)
    if column.subject == "label" or table.wanted.subject == "stock":
        return False
    if _has_contradicting_words(column, table.kind):
        return True
    return _is_mark_against_booking(column) and not _varies_routinely(column, table)


def guess_would_read(label: str, table: Table) -> bool:
    """Return whether the heading alone earns a role, so that only a person can have ignored it."""
    read = {label: role for label, role in table.layout.columns.items() if role != IGNORE}
    chosen = Columns(table.headings, table.wanted).choose(read)
    try:
        guessed = find_columns(chosen, table.locations, create=False)
    except InvalidRequest:
        return False
    return label not in map(guessed.label, guessed.unused)


def _may_have_held_one_location(column: ColumnSummary, table: Table) -> bool:
    """Return whether a column of locations may be ignored only because it was once all `main`."""
    if table.location or column.heading_for("location"):
        return False
    if column.subject == "town" and MAIN not in map(folded, column.words):
        return False
    return has_mostly_locations(column, table.locations)


def _was_passed_over_silently(column: ColumnSummary) -> bool:
    """Return whether release 0.4 preferred the quantity in use to this one without asking."""
    used = column.quantity_heading
    is_guessable = matches("quantity", used) or matches("on_hand", used)
    if not is_guessable or matches("quantity", column.label) or matches("on_hand", column.label):
        return False
    if column.subject == "recounted":
        return subject_of(used) == "counted"
    if column.subject in ("balance", "closing"):
        return column.reads_arrived_units
    return column.subject in ("shipped", "received")


def _has_contradicting_words(column: ColumnSummary, kind: str) -> bool:
    """Return whether a column such as `Type` says `OUT`, `Void` or `Damaged` on booked lines."""
    if not _may_classify_lines(column, kind):
        return False
    # A word that also has negative lines marks entries that cancel out when all are booked.
    unsigned = [word for word in column.words if column.signs_by_value[word] - {0} == {1}]
    meanings = set(map(meaning_of, unsigned))
    if marks_defects(column) or not meanings.isdisjoint(("cancelled", "skip")):
        return True
    if kind == "orders" and "returned" in meanings:
        return True
    has_signs = any(-1 in signs for signs in column.signs_by_value.values())
    if has_signs or not _SIGN_ROLES.isdisjoint(column.columns.cells):
        return False
    if kind == "orders":
        return not meanings.isdisjoint(("return", "refund"))
    directions = set(map(direction_of, unsigned))
    return directions >= {"in", "out"} or (kind == "adjust" and directions == {"out"})


def _may_classify_lines(column: ColumnSummary, kind: str) -> bool:
    """Return whether an ignored column may say what each line is, and may have been overlooked."""
    if mentions(column.label, "topic_status"):
        # Release 0.4 always read the status of a movement, unless a person objected.
        return kind == "orders" and holds_line_status(column)
    return column.subject in ("kind", "marker")


def _is_mark_against_booking(column: ColumnSummary) -> bool:
    """Return whether a column like `Damaged` or `Paid` exists to set units or lines apart."""
    meaning = meaning_of_flag(column.label)
    if meaning in ("refund", "refunded"):
        return False  # Money often goes back without the goods, so ignoring it is plausible.
    if defects_are_deducted(column):
        return False
    if any(-1 in signs and flag_of(word) for word, signs in column.signs_by_value.items()):
        return False  # The marked lines already undo themselves by their signs.
    if column.marks_reversals:
        return True
    return bool(column.words) and None not in column.flags


def _varies_routinely(column: ColumnSummary, table: Table) -> bool:
    """Return whether marks are so common that the first file had some, and a person was asked."""
    position = positions_of([column.label], table.headings)[column.label]
    counts = Counter(map(str, islice(table.column(position), _SAMPLED_ROWS)))
    return counts.total() >= _TYPICAL_ROWS and 3 * max(counts.values()) <= 2 * counts.total()
