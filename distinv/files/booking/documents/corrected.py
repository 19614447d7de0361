"""Ask whether a file is the corrected version of a whole import, if no document's key says so.

A correction changes the number, the day or the rows. Another delivery changes more than one.
"""

from collections import defaultdict
from collections.abc import Sequence, Set
from typing import NamedTuple

from distinv._util.messages import Message
from distinv.config import SECOND
from distinv.files.booking.documents.document import (
    BookedDocument,
    Document,
    total_of,
)
from distinv.files.booking.documents.plan import Plan, Shelf
from distinv.files.booking.documents.rules import (
    REPEATED_FILE,
    Rules,
    repeats_half,
    replacing_label,
    skip_or_book,
)
from distinv.files.questions import answer, asking
from distinv.model import Question

FRESH_US = 20 * 3_600 * SECOND
"""Time for which a similar file may be a correction. A daily job comes later than this."""
_WHOLE_FILE = "file"
"""The name by which the option `documents` answers this question."""


class ComparedFile(NamedTuple):
    name: str
    documents: Sequence[Document]
    emptied: Sequence[Document]
    """The further documents, whose quantities are all 0."""


def ask_if_corrected(
    file: ComparedFile, shelf: Shelf, plan: Plan, rules: Rules, *, may_undo: bool
) -> None:
    """Raise AnswerNeeded if the plan would leave a document booked that the file may correct."""
    given = rules.options.documents or {}
    # Any other answer for all documents was not meant for this guess, and could lose goods.
    if "book" in (rules.options.answer_for_all, given.get(_WHOLE_FILE)):
        return
    lines = [row.line for new in file.documents for _, row in new.rows]
    is_booked = set(lines) <= set(plan.booked_lines())
    has_answered_documents = any(name != _WHOLE_FILE for name in given)
    if (is_booked or has_answered_documents) and not file.emptied:
        return
    by_import: defaultdict[str, list[BookedDocument]] = defaultdict(list)
    for old in shelf.documents:
        if old.totals:
            by_import[old.origin].append(old)
    similar = [
        booked[0]
        for booked in by_import.values()
        if not plan.matched.issuperset(booked) and _may_correct(file, booked, rules)
    ]
    if not similar:
        return
    if given.get(_WHOLE_FILE) != "skip":
        latest_first = sorted(similar, key=lambda old: -old.latest.booked_us)
        raise asking(_question(latest_first, may_undo=may_undo))
    plan.leave_out(lines)


class _Keys(NamedTuple):
    """The numbers, or the days, that the new file and the booked one state."""

    new: Set[str]
    old: Set[str]

    @property
    def are_shared(self) -> bool:
        return not self.new.isdisjoint(self.old)

    @property
    def differ(self) -> bool:
        return bool(self.new and self.old) and not self.are_shared


def _may_correct(file: ComparedFile, booked: Sequence[BookedDocument], rules: Rules) -> bool:
    """Return whether the file differs from one import in at most one of number, day and rows."""
    documents = [*file.documents, *file.emptied]
    numbers = _Keys({new.number for new in documents} - {""}, {old.number for old in booked} - {""})
    days = _Keys({new.day for new in documents} - {""}, {old.day for old in booked} - {""})
    if numbers.differ and days.differ:
        return False
    is_of_order = rules.numbers == "orders" or rules.has_order_dates  # It can arrive in parts.
    shares_number = numbers.are_shared and not is_of_order
    shares_day = days.are_shared and not rules.has_order_dates
    latest = booked[-1].latest
    is_fresh = latest.booked_us >= rules.now_us - FRESH_US
    if not (shares_number or shares_day or is_fresh):
        return False
    totals = total_of(documents)
    booked_totals = total_of(booked)
    slots = {slot for new in documents for slot in new.slots}
    if len(booked) > 1 and not booked_totals.keys() <= slots:
        return False  # The file may be about only one of the import's documents.
    if numbers.differ or days.differ:  # The correction of a key leaves most rows as they were.
        keeps_rows = repeats_half(totals.items(), booked_totals)
        return keeps_rows and repeats_half(booked_totals.items(), totals)
    shares_half = 2 * len(slots & booked_totals.keys()) >= len(slots | booked_totals.keys())
    if shares_half:  # Only quantities or some items may have been corrected.
        return True
    # The items differ, so only their SKUs may have been corrected.
    has_same_quantities = list(totals.values()) == list(booked_totals.values())
    has_same_keys = numbers.new == numbers.old and days.new == days.old
    has_same_name = latest.mark.document.file.name == file.name
    return has_same_quantities and has_same_keys and has_same_name


def _question(similar: Sequence[BookedDocument], *, may_undo: bool) -> Question:
    first = similar[0]
    text = Message(
        "this file may be a correction of {name!r}, which import {import_id} booked on {day}",
        name=first.latest.mark.document.file.name or first.number or first.origin,
        import_id=first.origin,
        day=f"{first.latest.entry.at.astimezone():%F %R}",
    )
    if may_undo:
        replacing = [answer(replacing_label(old), replaces=old.origin) for old in similar]
        return skip_or_book(REPEATED_FILE, _WHOLE_FILE, text, replacing)
    text = Message(
        "{problem}. If so, skip it, and have the difference booked as adjustments", problem=text
    )
    return skip_or_book(REPEATED_FILE, _WHOLE_FILE, text)
