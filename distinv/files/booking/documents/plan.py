"""Split a file into documents, and work out which of its rows remain to be booked."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from msgspec.structs import replace

from distinv.files.booking.documents.document import BookedDocument, Document, Moment, Slot
from distinv.files.booking.documents.rules import BOOK, Decision, Rules
from distinv.files.booking.history.booked_rows import BookedRow
from distinv.files.booking.history.marks import DocumentMark
from distinv.files.questions import asking
from distinv.files.reading.rows.import_rows import ImportRow, key_of
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import Question


def split(rows: Iterable[tuple[str, Moment, ImportRow]]) -> list[Document]:
    """Group rows into documents, given the number and the time of each."""
    documents: dict[tuple[str, str], Document] = {}
    for number, (day, clock), row in rows:
        if (number, day) not in documents:
            documents[number, day] = Document(number, day)
        documents[number, day].rows.append(((key_of(row), clock), row))
    return list(documents.values())


class Shelf:
    """The booked documents of one source."""

    def __init__(self, own_id: str = "") -> None:
        """The import `own_id` is being resumed, and must see the ledger as it did at first."""
        self._own_id = own_id
        self._documents: dict[tuple[str, str], dict[str, BookedDocument]] = {}
        """The documents by number and day, and then by origin."""
        self._by_number: dict[str, list[BookedDocument]] = {}
        self._begun: dict[tuple[str, str], str] = {}
        """The origin that the resumed import has chosen for each key, or "" for a new document."""

    def add(self, import_id: str, number: str, moment: Moment, row: BookedRow) -> None:
        """Add a row, which must not be older than the last one."""
        key = number, moment.day
        mark = row.mark.document
        if import_id == self._own_id and row.units:
            self._begun.setdefault(key, mark.origin)
        if import_id == self._own_id or key in self._begun:
            return
        origin = mark.origin or import_id
        document = self._documents.setdefault(key, {}).get(origin)
        if document is None and mark.origin:  # A correction can have another date or a number.
            others = self._with_number(number)
            document = next((old for old in others if _is_changed_by(old, origin, key)), None)
        if document is None:
            document = self._documents[key][origin] = BookedDocument(origin, *key)
            self._by_number.setdefault(number, []).append(document)
        document.rows.append(((row.level, moment.clock), row))
        document.imports[import_id] = mark.version

    def decide(self, new: Document, rules: Rules) -> Decision | Question:
        booked = self._candidates(new, rules)
        origin = self._begun.get((new.number, new.day))
        if origin is None:
            return rules.decide(new, booked)
        if not origin:
            return BOOK
        decision = rules.decide(new, booked)
        if isinstance(decision, Decision) and decision.action in ("replace", "extend"):
            return decision
        return Decision("replace", [old for old in booked if old.origin == origin])

    @property
    def documents(self) -> list[BookedDocument]:
        return self._with_number("")

    def _candidates(self, new: Document, rules: Rules) -> list[BookedDocument]:
        if rules.is_sales and not rules.part_of:
            return list(self._documents.get(("", new.day), {}).values())
        return self._with_number(new.number)

    def _with_number(self, number: str) -> list[BookedDocument]:
        """Return the documents that may have a number, since either side can lack its own."""
        if not number:
            return list(chain.from_iterable(self._by_number.values()))
        return [*self._by_number.get("", ()), *self._by_number.get(number, ())]


def _is_changed_by(old: BookedDocument, origin: str, key: tuple[str, str]) -> bool:
    """Return whether rows with this origin and key belong to a document with another key."""
    number, day = key
    has_same_number = bool(number) and old.number == number
    return old.origin == origin and (has_same_number or not day or old.day in ("", day))


class Continued(NamedTuple):
    """The booked row from which a line's difference takes its span. See `continued`."""

    booked: BookedRow
    is_later: bool
    """Whether the line adds the sales since that row, rather than correct it."""


class Plan:
    """The marks of a file's rows, and the rows that take the place of those that are booked."""

    def __init__(self, source: str) -> None:
        self._source = source
        self._marks: dict[int, DocumentMark] = {}
        """The mark of each line."""
        self._changed: dict[int, list[ImportRow]] = {}
        """The rows that remain of each line that is not simply booked."""
        self.continued: dict[int, Continued] = {}
        self.matched: set[BookedDocument] = set()
        """The booked documents that the file repeats or changes."""
        self.seq = 0
        """The seq of the latest command that has booked one of the skipped lines."""

    def mark_of(self, row: ImportRow) -> DocumentMark:
        return self._marks.get(row.line) or DocumentMark(self._source)

    def rest_of(self, line: int) -> list[ImportRow] | None:
        """Return the rows to book instead of a line's own, or None if it stays as it is."""
        return self._changed.get(line)

    def booked_lines(self) -> list[int]:
        return [line for line, rows in self._changed.items() if not rows]

    def lowers_stock(self) -> bool:
        return any(row.quantity < 0 for rows in self._changed.values() for row in rows)

    def leave_out(self, lines: Iterable[int]) -> list[int]:
        """Count lines as booked, and return those that were not yet."""
        pending = [line for line in lines if self._changed.get(line) != []]
        self._changed |= {line: [] for line in pending}
        return pending

    def applied_to(self, rows: Iterable[ImportRow]) -> Iterator[ImportRow]:
        """Yield the rows that remain to be booked."""
        last_line = 0
        for row in rows:
            if row.line not in self._changed:
                yield row
            elif row.line != last_line:
                yield from self._changed[row.line]
            last_line = row.line

    def add_new(self, documents: Iterable[Document]) -> None:
        for new in documents:
            self._mark(new, DocumentMark(self._source, version=new.version))

    def resume(self, documents: Sequence[Document], own: Iterable[BookedRow]) -> None:
        """Give the rest of an interrupted import the spans with which it has booked its first rows.

        Those spans hold its answers, and end before any count that has been made since.
        """
        is_undated = not any(new.day for new in documents)
        by_day: dict[str, BookedRow] = {}
        versions = {"", *[new.version for new in documents]}  # Release 1.1 has recorded none.
        for booked in own:
            mark = booked.mark.document
            if mark.version not in versions:  # A program has used the id for another file.
                continue
            # An exact time may be a line's own, which says nothing about the other lines.
            has_shared_span = is_undated or mark.since_us is not None
            if has_shared_span and booked.units and not mark.origin:
                by_day[mark.key] = booked
        for new in documents:
            if first := by_day.get(new.day):
                self.keep_span(new, first)

    def keep_span(self, new: Document, booked: BookedRow) -> None:
        """Give the rows of a new document the span of a booked row."""
        for row in [row for _, row in new.rows if row.line not in self._changed]:
            self._changed.setdefault(row.line, []).append(row)
            self.continued[row.line] = Continued(booked, is_later=False)

    def compare(
        self, documents: Sequence[Document], shelf: Shelf, rules: Rules, *, is_whole: bool
    ) -> None:
        """Decide about each document. Raises AnswerNeeded.

        Unless the file `is_whole`, a booked row that it lacks may be among its rejected lines.
        """
        questions = []
        for new in documents:
            decision = shelf.decide(new, rules)
            if isinstance(decision, Question):
                questions.append(decision)
            elif not decision.earlier:
                self.add_new([new])
            else:
                self._change(new, decision, rules, is_whole=is_whole)
        if questions:
            raise asking(*questions)

    def _mark(self, new: Document, mark: DocumentMark) -> None:
        by_clock: dict[str, DocumentMark] = {}
        for (_, clock), row in new.rows:
            if clock not in by_clock:
                by_clock[clock] = mark._replace(key=Moment(new.day, clock).as_key())
            self._marks[row.line] = by_clock[clock]

    def _change(self, new: Document, decision: Decision, rules: Rules, *, is_whole: bool) -> None:
        old = decision.earlier[0]
        self.seq = max(self.seq, old.latest.entry.seq)
        self.matched.update(decision.earlier)
        for _, row in new.rows:
            self._changed[row.line] = []
        if decision.action == "skip":
            return
        booked = {} if decision.action == "extend" else rules.totals_of(decision.earlier, new)
        _, original = old.rows[0]
        is_later = rules.is_sales and decision.action == "replace"
        self._mark(new, DocumentMark(self._source, "", new.version, old.origin))
        for row in _difference(new, booked, is_whole=is_whole):
            self.continued[row.line] = Continued(old.latest if is_later else original, is_later)
            if old.number and not new.number:  # A later file looks for this row by that number.
                row = replace(row, about=replace(row.about, reference=old.number))
            self._changed[row.line].append(row)


def _difference(new: Document, booked: Mapping[Slot, int], *, is_whole: bool) -> list[ImportRow]:
    """Return the rows that turn the booked totals into those of the new document."""
    rows = [row for slot, row in new.rows if slot not in booked]
    last_rows = dict(new.rows)
    _, last_of_all = new.rows[-1]
    for slot, units in booked.items():
        change = new.totals.get(slot, 0) - units
        is_reduction = change * units < 0
        if not change or (is_reduction and not is_whole):
            continue
        level, _ = slot
        row = last_rows.get(slot) or _row_at(level, last_of_all)
        rows.append(replace(row, quantity=change, is_difference=True))
    return rows


def _row_at(level: LevelKey, line: ImportRow) -> ImportRow:
    """Return a row for a level that the file no longer lists, as a part of one of its lines."""
    about = Metadata(reference=line.about.reference, occurred=line.about.occurred)
    return ImportRow(line.line, *level, about=about, day=line.day, status=line.status)
