"""Decide whether a document of a file is new, is booked, or changes a booked one, or else ask."""

from collections.abc import Collection, Sequence, Set
from typing import Literal, NamedTuple, TypeAlias

from attrs import frozen

from distinv._util.messages import Message
from distinv.config import SECOND
from distinv.files.booking.documents.document import (
    BookedDocument,
    Document,
    Slot,
    Totals,
    contains,
    total_of,
)
from distinv.files.questions import answer
from distinv.import_options import ImportOptions
from distinv.model import Answer, Question

REPEATED_FILE = "repeated_file"
"""The kind of the question."""
RECENT_US = 14 * 24 * 3_600 * SECOND
"""Time for which a document without a key may come again in another form."""
TELLING_ROWS = 5
"""Equal reports of sales with this many rows are taken for a repeat."""
ALREADY_BOOKED = Message("skip them, because they are already booked")
FURTHER_GOODS = Message("book them, because they are further goods")
_IMPORTS_OFFERED = 4


class Decision(NamedTuple):
    action: Literal["book", "skip", "replace", "extend"]
    """"replace" books the difference from `earlier`, and "extend" adds all rows to it."""
    earlier: Sequence[BookedDocument] = ()


Numbers: TypeAlias = Literal["notes", "orders", "unclear"]
"""The kind of the references. A purchase order is no key, because it can arrive in parts."""
BOOK = Decision("book")


def named_source(question: Question, name: str) -> Answer:
    """Return the answer for a till or a supplier whose name a person has typed."""
    label = Message("keep them apart, because they are from {name!r}", name=name)
    offered = [each.options for each in question.answers if "source" in each.options]
    options = offered[0] if offered else {}
    return Answer(label, {**options, "source": name})


def replacing_label(old: BookedDocument) -> Message:
    return Message(
        "book the difference, because they replace import {import_id} of {day}",
        import_id=old.latest.mark.import_id,
        day=f"{old.latest.entry.at.astimezone():%F %R}",
    )


def skip_or_book(kind: str, name: str, text: str, others: Sequence[Answer] = ()) -> Question:
    """Ask whether some rows are already booked, or are further goods."""
    skip = answer(ALREADY_BOOKED, documents={name: "skip"})
    book = answer(FURTHER_GOODS, documents={name: "book"})
    return Question(kind, name, text, (skip, *others, book))


def repeats_half(changes: Set[tuple[Slot, int]], booked: Totals) -> bool:
    """Return whether at least half of the booked totals are among a file's changes."""
    return 2 * len(booked.items() & changes) >= len(booked)


@frozen(kw_only=True)
class Rules:
    """The rules for the documents of one file."""

    options: ImportOptions
    now_us: int
    is_sales: bool
    numbers: Numbers = "unclear"
    has_order_dates: bool = False
    """Whether the days are those of purchase orders, which the parts of an order share."""
    own_ids: Set[str] = frozenset()
    """The ids of all imports of the very same file."""
    retried: Collection[str] = ()
    """The ids of the imports that have just booked the very same file."""
    part_of: str = ""
    """The id of the import whose rejected lines the file has."""
    may_undo: bool = False
    """Whether the file is one document, which can take the place of a whole import."""
    period: tuple[str, str] = ("", "")
    """The first and last time in the file, which says nothing about other hours."""

    def totals_of(self, earlier: Sequence[BookedDocument], new: Document) -> Totals:
        """Return the booked totals that the new document covers."""
        totals = earlier[0].totals if len(earlier) == 1 else total_of(earlier)
        if not new.is_timed:
            return totals
        first, last = self.period
        return {
            (level, clock): units
            for (level, clock), units in totals.items()
            if not clock or first <= f"{new.day} {clock}" <= last
        }

    def decide(self, new: Document, booked: Sequence[BookedDocument]) -> Decision | Question:
        """Compare a document with the booked ones that may have its key, oldest first."""
        for old in booked:
            is_retry = any(each in old.imports for each in self.retried)
            if is_retry and (decision := self._retry(new, old)):
                return decision
        given = (self.options.documents or {}).get(new.name)
        if (given or self.options.answer_for_all) == "book":
            return BOOK
        outcome = self._compare(new, booked)
        if isinstance(outcome, Decision):
            return outcome
        given = given or self.options.answer_for_all
        if given in ("skip", "replace"):
            return Decision("skip" if given == "skip" else "replace", outcome)
        for old in outcome:
            if given == f"replace {old.origin}":
                return Decision("replace", [old])
        return self._saved_decision(new, outcome) or self._question(new, outcome)

    def _retry(self, new: Document, old: BookedDocument) -> Decision | None:
        """Skip a file that has just been booked, except for the lines that were rejected then."""
        booked = self.totals_of([old], new)
        if old.has_reversals or old.had_version(new.version) or contains(booked, new.totals):
            return Decision("skip", [old])
        if contains(new.totals, booked):
            return Decision("replace", [old])
        return None

    def _compare(
        self, new: Document, booked: Sequence[BookedDocument]
    ) -> Decision | list[BookedDocument]:
        """Return the decision if it is clear, or else the documents to ask about."""
        if incomplete := self._completed_document(new, booked):
            *_, last_import = incomplete.imports
            if last_import == self.part_of:
                return Decision("extend", [incomplete])
            return [incomplete]  # A later file may have completed the document already.
        resembling = [old for old in booked if self._resembles(new, old)]
        near = [old for old in resembling if not self._predates_name(old)]
        if not near:
            return self._compare_with_unnamed(new, resembling)
        same = [old for old in near if (old.number, old.day) == (new.number, new.day)]
        if not same or not self._is_identified(new):
            return near
        return self._compare_with_same_key(new, same, has_others=same != near) or near

    def _completed_document(
        self, new: Document, booked: Sequence[BookedDocument]
    ) -> BookedDocument | None:
        """Return the document from which these lines were rejected, if the file has such lines."""
        for old in booked:
            # Rejected lines state the time that was typed for their file, which is no key.
            has_same_day = old.day in ("", new.day) or not new.day
            if self.part_of in old.imports and old.number == new.number and has_same_day:
                return old
        return None

    def _compare_with_same_key(
        self, new: Document, same: Sequence[BookedDocument], *, has_others: bool
    ) -> Decision | None:
        """Skip an equal document, and book the rows that one has gained. Otherwise, return None.

        `has_others` says that documents with another key resemble the new one too.
        """
        for old in same:
            if old.had_version(new.version) or self.totals_of([old], new) == new.totals:
                return Decision("skip", [old])
        totals = self.totals_of(same, new)
        if totals == new.totals:
            return Decision("skip", same)
        if new.is_timed and contains(new.totals, totals):
            return Decision("replace", same)
        is_numbered_note = new.number and self.numbers == "notes"
        has_only_added_rows = totals.items() <= new.totals.items()
        if is_numbered_note and has_only_added_rows and not has_others:
            return Decision("replace", same)
        return None

    def _predates_name(self, old: BookedDocument) -> bool:
        """Return whether sales were booked without a source, although this file has one."""
        reference = old.latest.entry.reference or ""
        return self.is_sales and bool(self.options.source) and reference.startswith("file ")

    def _compare_with_unnamed(
        self, new: Document, unnamed: Sequence[BookedDocument]
    ) -> Decision | list[BookedDocument]:
        """A till is named once it is mistaken for another, so its earlier reports have no name."""
        is_telling = new.is_timed or len(new.totals) >= TELLING_ROWS
        included = []
        for old in unnamed:
            totals = self.totals_of([old], new)
            is_equal = totals == new.totals or old.had_version(new.version)
            if is_equal and is_telling:
                return Decision("skip", [old])
            if is_equal or contains(new.totals, totals):
                included.append(old)
        return included or BOOK

    def _is_identified(self, new: Document) -> bool:
        """Return whether an equal document with the same key must be the same one."""
        if new.day and not self.has_order_dates:
            return True
        if self.is_sales:
            return len(new.totals) >= TELLING_ROWS
        return bool(new.number) and self.numbers == "notes"

    def _resembles(self, new: Document, old: BookedDocument) -> bool:
        totals = self.totals_of([old], new)
        if not totals:  # The new document may list the same sales, which have all come back.
            return self.is_sales and not new.totals and any(at in new.slots for at, _ in old.rows)
        if new.number and old.number and self.numbers != "orders":
            return True
        if new.day and old.day and new.day != old.day:
            return False
        if totals == new.totals or old.had_version(new.version):
            return True
        if new.number == old.number and not self.own_ids.isdisjoint(old.imports):
            return True  # The same lines now stand for other items or quantities.
        if self.is_sales and new.day:
            has_times = new.is_timed and all(clock for _, clock in totals)
            return not has_times or not totals.keys().isdisjoint(new.slots)
        if old.latest.booked_us < self.now_us - RECENT_US:
            return False
        if self.is_sales:
            return contains(new.totals, totals)
        has_one_item = len(totals) == 1 and totals.keys() == new.totals.keys()
        return has_one_item or repeats_half(new.totals.items(), totals)

    def _saved_decision(self, new: Document, near: Sequence[BookedDocument]) -> Decision | None:
        """Apply the options about all reports of a till, as long as the file fits them."""
        if not self.is_sales or self.part_of or any(map(self._predates_name, near)):
            return None
        booked = [self.totals_of([old], new) for old in near]
        skips_repeats = self.options.changed_orders == "skip-repeats"
        if new.totals in booked:
            return Decision("skip", near) if skips_repeats else None
        if skips_repeats and new.day and all(old.is_listed_in(new) for old in near):
            return Decision("replace", near)
        grown = [totals for totals in booked if contains(new.totals, totals)]
        if self.options.sales_reports == "cumulative" and len(near) == 1 and grown:
            return Decision("replace", near)
        looks_cumulative = any(len(totals) >= TELLING_ROWS for totals in grown) and bool(new.day)
        if self.options.sales_reports == "separate" and not looks_cumulative:
            return BOOK
        return None

    def _question(self, new: Document, near: Sequence[BookedDocument]) -> Question:
        latest = near[-1].latest
        about: dict[str, object] = {
            "import_id": latest.mark.import_id,
            "day": f"{latest.entry.at.astimezone():%F}",
        }
        about["rows"] = [row for _, row in near[-1].rows]  # The page lists them below the text.
        if new.number or new.day:
            text = Message(
                "the rows of {name!r} resemble those that import {import_id} booked on {day}",
                name=new.name,
                **about,
            )
        else:
            text = Message(
                "these rows resemble those that import {import_id} booked on {day}", **about
            )
        return Question(REPEATED_FILE, new.name, text, tuple(self._answers(new, near)))

    def _should_undo(self, new: Document, old: BookedDocument) -> bool:
        """Return whether a correction replaces a whole import, rather than add rows to it."""
        is_whole_import = len(old.imports) == 1 and old.latest.mark.document.file.documents == 1
        keeps_rows = old.day == new.day and old.totals.items() <= new.totals.items()
        return self.may_undo and is_whole_import and not keeps_rows

    def _answers(self, new: Document, near: Sequence[BookedDocument]) -> list[Answer]:
        def choosing(label: str, choice: str, **saved: str) -> Answer:
            return answer(label, documents={new.name: choice}, **saved)

        answers = [choosing(ALREADY_BOOKED, "skip")]
        different = [old for old in near if self.totals_of([old], new) != new.totals]
        if self.part_of:
            different = []  # Rejected lines are only a part, and so cannot replace a document.
        offered = [old for old in near if old in different or self._should_undo(new, old)]
        for old in offered[-_IMPORTS_OFFERED:]:
            label = replacing_label(old)
            if self._should_undo(new, old):
                answers.append(answer(label, replaces=old.latest.mark.import_id))
            else:
                answers.append(choosing(label, f"replace {old.origin}"))
        if len(different) > 1 and (new.number or new.day):
            label = Message("book the difference, because they replace all of these imports")
            answers.append(choosing(label, "replace"))
        answers.append(choosing(FURTHER_GOODS, "book"))
        if not self.is_sales or not different:
            return answers
        if len(near) == 1 and contains(new.totals, self.totals_of(near, new)):
            label = Message("always book the difference, because each report includes the last")
            answers.append(choosing(label, "replace", sales_reports="cumulative"))
        label = Message("always book them, because each report has only new sales")
        answers.append(choosing(label, "book", sales_reports="separate"))
        if not self.options.source_name:
            label = Message("keep them apart, because they are from a second till")
            if len(near) == 1:
                answers.append(choosing(label, "book", source="till 2"))
            else:  # One of the imports may be that till's own.
                answers.append(answer(label, source="till 2"))
        return answers
