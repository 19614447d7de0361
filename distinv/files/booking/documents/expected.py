"""Match the notes of an imported delivery with purchase orders and shipments.

A *note* is the rows with one reference, and one value in the column `against`. The servers would
match each operation on its own, but a note belongs to its record as a whole, however many batches
it has.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from distinv._util.messages import Message, join_messages
from distinv.api import query_builders
from distinv.api.arguments import as_happened, time_us_of
from distinv.api.backend import Backend
from distinv.api.deliveries import refusal_of
from distinv.api.history.latest import entries_at
from distinv.errors import InvalidRequest, QuantityExceeded, UnknownIncoming
from distinv.files.booking.counts.moved import span_of
from distinv.files.booking.documents import records
from distinv.files.booking.documents.attempts import sent_batches
from distinv.files.booking.documents.deliveries import has_order_dates
from distinv.files.booking.documents.mentions import ask_about_mentions
from distinv.files.booking.documents.plan import Plan
from distinv.files.booking.documents.records import Balance, after_receiving, surplus_of, units_of
from distinv.files.booking.documents.rules import ALREADY_BOOKED, FURTHER_GOODS, skip_or_book
from distinv.files.booking.history.booked_rows import BookedRow, entries_of, levels_by_hand, rows_in
from distinv.files.booking.history.marks import UNNUMBERED
from distinv.files.booking.report.tally import Tally
from distinv.files.booking.stock.names import ignoring
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import ImportRow, Op, key_of
from distinv.files.reading.rows.spans import OPEN
from distinv.files.reading.rows.table import Table
from distinv.import_options import ANY_RECORD, RECORD_OF_NOTE
from distinv.inventory.protocol.commands import Operation, Receive, ReceiveAgainst
from distinv.inventory.protocol.reasons import may_settle_record
from distinv.inventory.protocol.rejections import Reason, reason_of
from distinv.model import MAIN, NO_RECORD, Incoming, Question, datetime_of

ENTERED = Message("whose goods were already entered")
_WITHOUT_RECORD = Message("book them without an order or shipment")
INCOMING = "incoming"
"""The kind of the questions about one record."""
RECEIVED = "received:"
"""The start of a note's key in `documents`. Its plain number answers about earlier imports."""


class _Note(NamedTuple):
    number: str
    against: str
    """The value in the column `against`, or the answer about this note."""


class _Delivery(NamedTuple):
    key: str
    operation: ReceiveAgainst
    rows: Sequence[ImportRow]


type _Notes = dict[_Note, list[ImportRow]]


class ExpectedGoods:
    """Call `find` with all rows, and later the three checks in their order."""

    def __init__(
        self,
        backend: Backend,
        table: Table,
        tally: Tally,
        reference: str,
        replaced: Sequence[BookedRow],
    ) -> None:
        """`reference` is that of the rows that state none. The `replaced` rows will be undone."""
        self._backend = backend
        self._table = table
        self._tally = tally
        self._reference = reference or UNNUMBERED
        self._replaced = replaced
        self._undone: defaultdict[str, Counter[str]] = defaultdict(Counter)
        for row in replaced:
            self._undone[row.mark.document.against][row.entry.sku] -= row.units
        self._against = table.options.against
        self._answers = table.options.documents or {}
        self._has_records = False
        self.records: dict[str, Incoming] = {}
        """The records that have been looked up, as if the replaced rows were undone."""
        self._balances: dict[str, Balance] = {}
        self._history = records.RecordHistory(backend)
        self._matches: dict[_Note, str] = {}
        self._earlier: list[BookedRow] = []
        """The booked rows with the numbers of unmatched notes, or from this very file."""
        self._recalled: set[_Note] = set()
        """The notes that have the record of such rows, so that a repetition has their location."""
        self._without_record: set[_Note] = set()
        """The notes that replace rows which had no record."""
        self._orders_with_surplus: set[str] = set()
        self._further_lines: set[int] = set()
        """The lines that a person has declared to be further goods."""
        self._repeating: set[_Note | None] = set()
        """The notes that may equal an earlier delivery of their record, as has been decided."""
        self._unsent_lines: set[int] = set()
        self._by_record: defaultdict[str, list[ImportRow]] = defaultdict(list)

    def _note_of(self, row: ImportRow) -> _Note | None:
        """Return a row's note, or None if it is no delivery, such as a return."""
        if not may_settle_record(row.about.reason):
            return None
        number = row.about.reference or self._reference
        return _Note(number, row.against or self._answers.get(RECORD_OF_NOTE + number, ""))

    def _notes(self, rows: Iterable[ImportRow]) -> _Notes:
        notes = defaultdict(list)
        for row in rows:
            if note := self._note_of(row):
                notes[note].append(row)
        return notes

    def _unmatched(self, notes: _Notes) -> _Notes:
        """Return the notes that have no record, and about which the caller has not decided."""
        if self._against not in (None, ANY_RECORD):
            return {}
        unmatched = [note for note in notes if note not in self._matches and not note.against]
        return {note: notes[note] for note in unmatched}

    def _has_own_number(self, note: _Note) -> bool:
        return note.number not in (UNNUMBERED, self._matches.get(note))

    def record_of(self, row: ImportRow) -> Incoming | None:
        note = self._note_of(row) if self._matches else None
        return self.records[self._matches[note]] if note in self._matches else None

    async def _load(self, names: Iterable[str]) -> None:
        missing = sorted(set(names) - self.records.keys() - {""})
        self._keep(filter(None, await self._backend.run_each(records.record_named, missing)))

    def _keep(self, found: Iterable[Incoming]) -> None:
        for record in found:
            name = record.reference
            self.records[name] = after_receiving(record, self._undone[name])
            self._balances[name] = Balance(self.records[name])

    def _has_item(self, name: str, rows: Iterable[ImportRow]) -> bool:
        balance = self._balances.get(name)
        return balance is not None and any(row.sku in balance.received for row in rows)

    # --- before the rows are compared with the ledger ---------------------------------------------

    async def find(self, rows: Iterable[ImportRow], import_ids: Collection[str]) -> None:
        """Match the notes that name a record. `import_ids` are those of this very file.

        Raises UnknownIncoming if the option `against` names none.
        """
        if given := self._table.options.named_record:
            self._keep([await self._backend.query(query_builders.get_incoming(given))])
        self._has_records = await records.has_records(self._backend)
        if not self._has_records and not self._table.heading_for("against"):
            return
        notes = await self._backend.run_blocking(partial(self._notes, rows))
        if self._has_records:
            await self._load(name for note in notes for name in note)
        for note, own_rows in notes.items():
            self._match(note, own_rows, is_only=len(notes) == 1)
        if unmatched := self._unmatched(notes):
            await self._recall(unmatched, import_ids)
        self._skip_answered(notes)

    def _match(self, note: _Note, rows: Sequence[ImportRow], *, is_only: bool) -> None:
        given = self._table.options.named_record
        if note.against in self.records:
            self._matches[note] = note.against
            return
        if note.against not in ("", NO_RECORD):
            text = Message(
                "there is no order or shipment {name!r:.60}; correct the number, or enter 'none'",
                name=note.against,
            )
            for row in rows:
                self._tally.reject(row.line, UnknownIncoming.code, text)
            return
        is_named = self._has_item(note.number, rows)
        # Among several notes, the option is only for those that may belong to its record.
        is_elsewhere = is_named and not note.number.isdigit()
        may_be_meant = is_only or (self._has_item(given, rows) and not is_elsewhere)
        if given and not note.against and may_be_meant:
            self._matches[note] = given
        elif is_named:
            self._matches[note] = note.number
        elif given:
            self._report_unmatched(note)

    async def _recall(self, notes: _Notes, import_ids: Collection[str]) -> None:
        """Give each note the record of the rows that it replaces, or that it may repeat."""
        filters: list[dict[str, object]] = [
            {"reference": note.number} for note in notes if note.number != UNNUMBERED
        ]
        for import_id in import_ids:
            for receipt in (await sent_batches(self._backend, import_id, [1])).values():
                if receipt is not None:
                    filters.append({"since": receipt.seq, "until": receipt.seq})
        booked = await rows_in(self._backend, await entries_of(self._backend, filters))
        source = self._table.options.source_name
        self._earlier = [row for row in booked if row.units and row.mark.document.source == source]
        await self._load(row.mark.document.against for row in [*self._replaced, *self._earlier])
        replaced = _records_by_number(self._replaced)
        earlier = _records_by_number(self._earlier)
        for note, rows in notes.items():
            kept = replaced.get(note.number)
            if kept is None and len(notes) == 1:  # The file may correct the number.
                kept = set().union(*replaced.values())
            if name := self._only_record(kept or ()):
                self._matches[note] = name
            elif kept == {""}:
                self._without_record.add(note)
            elif self._has_item(name := self._only_record(earlier.get(note.number, ())), rows):
                self._matches[note] = name
                self._recalled.add(note)

    def _only_record(self, names: Collection[str]) -> str:
        return next(iter(names)) if len(names) == 1 and self.records.keys() >= set(names) else ""

    def _skip_answered(self, notes: _Notes) -> None:
        for note, rows in notes.items():
            if note in self._matches and self._answers.get(self._matches[note]) == "skip":
                self._skip(rows)

    def _skip(self, rows: Iterable[ImportRow]) -> None:
        for row in rows:
            self._tally.ignore(row.line, ENTERED)

    # --- the rows that are still to be booked -----------------------------------------------------

    async def check_numbers(self, rows: Iterable[ImportRow], unsent: Sequence[ImportRow]) -> None:
        """Ask about the rows that were received by hand under their number, or skip them.

        `rows` includes those that an earlier run has sent, because a rerun must skip the same ones.
        """
        notes = await self._backend.run_blocking(partial(self._notes, rows))
        self._unsent_lines = {row.line for row in unsent}
        by_number: defaultdict[str, list[ImportRow]] = defaultdict(list)
        for note, own_rows in notes.items():
            is_unsent = any(row.line in self._unsent_lines for row in own_rows)
            is_answered = RECEIVED + note.number in self._answers
            if self._has_own_number(note) and (is_unsent or is_answered):
                by_number[note.number] += [row for row in own_rows if row.quantity > 0]
        replaced = {(row.entry.reference, row.entry.sku) for row in self._replaced}
        questions = []
        for number, levels in (await levels_by_hand(self._backend, by_number)).items():
            added = [row for row in by_number[number] if (number, row.sku) not in replaced]
            # An entry at none of the note's locations may stand for any row of its item.
            elsewhere = {sku for sku, _ in levels - set(map(key_of, added))}
            entered = [row for row in added if key_of(row) in levels or row.sku in elsewhere]
            given = self._answers.get(RECEIVED + number)
            if given == "skip":
                self._skip(entered)
            elif given == "book":
                self._further_lines.update(row.line for row in entered)
            elif any(row.line in self._unsent_lines for row in entered):
                questions.append(_number_question(number, entered))
        if questions:
            raise asking(*questions)

    async def check(
        self, rows: Sequence[ImportRow], plan: Plan, import_id: str, booked: Sequence[BookedRow]
    ) -> None:
        """Match the other notes, and reject the rows that a shipment lacks.

        `booked` has the rows that `plan` may change. Raises AnswerNeeded or InvalidRequest.
        """
        if not self._has_records:
            return
        rows = [row for row in rows if row.line not in self._tally.ignored]
        notes = await self._backend.run_blocking(partial(self._notes, rows))
        by_note: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
        for row in *self._earlier, *booked:
            number = row.entry.reference or UNNUMBERED
            by_note[row.mark.import_id, number].add(row.mark.document.against)
        for note, own_rows in notes.items():
            import_ids = {import_id, *(plan.mark_of(row).origin for row in own_rows)}
            numbered = {name for each in import_ids for name in by_note[each, note.number]}
            unnumbered = {name for each in import_ids for name in by_note[each, UNNUMBERED]}
            await self._continue(note, own_rows, numbered or unnumbered)
        if unmatched := self._unmatched(notes):
            await ask_about_mentions(self._backend, self._table, self._tally, unmatched.values())
            await self._choose(await self._without_entered(unmatched), notes)
            self._skip_answered(unmatched)
        compared = {row.entry.reference for row in (*booked, *self._replaced)}
        for note, own_rows in notes.items():
            if note in self._matches and not self._tally.is_excluded(own_rows[0].line):
                self._by_record[self._matches[note]] += own_rows
                is_answered = self._matches[note] in self._answers
                is_confirmed = self._answers.get(RECEIVED + note.number) == "book"
                is_decided = is_answered or is_confirmed or note.number in compared
                if is_decided and self._has_own_number(note):
                    self._repeating.add(note)
        questions = []
        for name, delivered in self._by_record.items():
            record = self.records[name]
            doubted = [row for row in delivered if row.line not in self._further_lines]
            is_answered = name in self._answers
            if not is_answered and (doubts := await self._doubts(record, doubted, import_id)):
                is_new_version = any(plan.mark_of(row).origin for row in delivered)
                questions.append(self._question(name, doubts, is_new_version=is_new_version))
            elif record.source:
                self._reject_surplus(record, delivered)
            elif surplus_of(record, delivered):
                self._orders_with_surplus.add(name)
        if questions:
            raise asking(*questions)

    async def check_with_servers(self, ops: Iterable[tuple[str, Op]], *, happened: bool) -> None:
        """Reject or ask about the rows that the servers would refuse. Each of `ops` has its key."""
        if not self._matches:
            return
        deliveries = await self._backend.run_blocking(partial(self._deliveries_in, ops))
        refusals = await self._backend.run_each(
            lambda backend, delivery: refusal_of(backend, delivery.operation, delivery.key),
            deliveries,
        )
        questions = {}
        for delivery, refusal in zip(deliveries, refusals, strict=True):
            if refusal is None:
                continue
            reason, _ = reason_of(refusal)
            number = delivery.operation.about.reference
            if reason is Reason.NOTE_IS_BOOKED and self._answers.get(RECEIVED + number) == "skip":
                self._skip(delivery.rows)
            elif delivery.rows[0].line not in self._unsent_lines:
                continue
            elif reason is Reason.NOTE_IS_BOOKED:
                text = Message("{name!r} was already booked with the same goods", name=number)
                questions[number] = skip_or_book(INCOMING, RECEIVED + number, text)
            elif reason is Reason.COUNTED_SINCE_ARRIVAL:
                continue  # The question about a recent count follows, also without a record.
            elif not (happened and reason is Reason.PROMISED_AT_DESTINATION):
                for row in delivery.rows:
                    self._tally.reject_for(row.line, refusal)
        if questions:
            raise asking(*questions.values())

    def _deliveries_in(self, ops: Iterable[tuple[str, Op]]) -> list[_Delivery]:
        deliveries = []
        for key, (operation, rows) in ops:
            if not isinstance(operation, ReceiveAgainst):
                continue
            if self._note_of(rows[0]) in self._repeating:  # Only the other rules still apply.
                operation = replace(operation, about=replace(operation.about, reference=""))
            deliveries.append(_Delivery(key, operation, rows))
        return deliveries

    def outcomes(self) -> tuple[Incoming, ...]:
        """Return the records as the import leaves them."""
        outcomes = []
        for name, delivered in self._by_record.items():
            valid = [row for row in delivered if not self._tally.is_excluded(row.line)]
            outcomes.append(after_receiving(self.records[name], units_of(valid)))
        return tuple(outcomes)

    async def _continue(self, note: _Note, rows: Sequence[ImportRow], names: set[str]) -> None:
        """Keep the record of the earlier rows that a note completes or corrects. "" is none."""
        if any(names) and any(row.quantity < 0 for row in rows):
            text = Message(
                "the earlier version of these rows was received against {name!r}, and cannot "
                "be reduced; let this file replace its import instead",
                name=max(names),
            )
            raise InvalidRequest(text)
        if note in self._recalled:
            del self._matches[note]  # Further goods may belong to another record.
        await self._load(names)
        if self._unmatched({note: []}) and (name := self._only_record(names)):
            self._matches[note] = name

    async def _without_entered(self, notes: _Notes) -> _Notes:
        """Ask about each note whose goods a record may already have received, or skip it."""
        skus = {rows[0].sku for rows in notes.values()}
        listed = await records.list_records(self._backend, None, skus)
        listed.sort(key=lambda record: -record.version)
        finished = records.by_item(Balance(record) for record in listed if record.state != "open")
        rest = {}
        questions = []
        for note, rows in notes.items():
            if any(row.quantity < 0 for row in rows):
                continue  # This corrects a delivery that had no record.
            question = await self._ask_if_entered(note, rows, finished[rows[0].sku])
            if question is None or self._answers.get(question.subject) == "book":
                rest[note] = rows
            elif self._answers.get(question.subject) == "skip":
                self._skip(rows)
            else:
                questions.append(question)
        if questions:
            raise asking(*questions)
        return rest

    async def _ask_if_entered(
        self, note: _Note, rows: Sequence[ImportRow], finished: Sequence[Balance]
    ) -> Question | None:
        if all(row.line in self._further_lines for row in rows):
            return None
        if record := await self._history.finished_by_hand(finished, rows):
            name = record.reference
            text = Message("the same goods were already received by hand for {name!r}", name=name)
            return skip_or_book(INCOMING, name, text)
        if note.number != UNNUMBERED or any(row.has_location for row in rows):
            return None
        if name := await records.imported_elsewhere(self._backend, rows):
            text = Message("the same goods were already imported for {name!r}", name=name)
            return skip_or_book(INCOMING, name, text)
        return None

    async def _choose(self, unmatched: _Notes, notes: _Notes) -> None:
        """Ask for the record of the notes that name none, or take the only one that fits."""
        skus = {row.sku for rows in unmatched.values() for row in rows}
        self._keep(await records.list_records(self._backend, "open", skus))
        expecting = records.by_item(self._balances.values())
        if self._against != ANY_RECORD:
            if offered := records.candidates(expecting, unmatched.values()):
                raise asking(_record_question(offered))
            return
        questions = []
        for note, rows in notes.items():
            if note in unmatched and (question := self._take_fitting(note, rows, expecting)):
                questions.append(question)
            if balance := self._balances.get(self._matches.get(note, "")):
                balance.receive(rows)  # The next note must fit what this one leaves.
        if questions:
            raise asking(*questions)

    def _take_fitting(
        self, note: _Note, rows: Sequence[ImportRow], expecting: defaultdict[str, list[Balance]]
    ) -> Question | None:
        """Match a note with the only record that fits, or return why a person must choose."""
        is_correction = note in self._without_record or all(row.is_difference for row in rows)
        offered = [] if is_correction else records.candidates(expecting, [rows])
        if not offered:
            self._report_unmatched(note)
            return None
        fitting = [balance.record for balance in expecting[rows[0].sku] if balance.fits(rows)]
        text = Message(
            "items of the delivery {name!r} are on order or in transit, but no single order or "
            "shipment fits it",
            name=note.number,
        )
        if len(fitting) == 1:
            (record,) = fitting
            if not any(self._precedes(row, record) for row in rows):
                self._matches[note] = record.reference
                return None
            text = Message(
                "the delivery {name!r} fits {record!r}, but is dated before that was entered",
                name=note.number,
                record=record.reference,
            )
        subject = RECORD_OF_NOTE + note.number
        answers = [answer(_label(each), documents={subject: each.reference}) for each in offered]
        answers.append(answer(_WITHOUT_RECORD, documents={subject: NO_RECORD}))
        return Question("against", subject, text, tuple(answers))

    def _precedes(self, row: ImportRow, record: Incoming) -> bool:
        """Return whether the day that a row states is before the day on which a record began."""
        zone = self._table.dates.spans.zone
        span = span_of(self._table, row)
        if span.is_of_a_day:
            day = span.name
        elif span.start_us == span.end_us != OPEN:
            day = f"{datetime_of(span.end_us).astimezone(zone):%F}"
        else:
            return False
        # An order is often entered some days after the date that it has at the supplier.
        return day < f"{record.created_at.astimezone(zone):%F}" and not has_order_dates(self._table)

    def _report_unmatched(self, note: _Note) -> None:
        text = Message("the delivery {name!r} has no order or shipment", name=note.number)
        if note.number == UNNUMBERED:
            text = Message("the rows without a number have no order or shipment")
        self._table.notes.append(text)

    async def _doubts(self, record: Incoming, note: list[ImportRow], import_id: str) -> list[str]:
        """Return the signs that a note has another's number, or goods that are already booked."""
        name = record.reference
        doubts: list[str] = []
        by_number = [row for row in note if self._note_of(row) == _Note(name, "")]
        own_locations = {row.location if row.has_location else MAIN for row in by_number}
        if name.isdigit() and name != self._against and own_locations - {record.location}:
            text = Message(
                "{name!r} is the number of an order or shipment for {location!r}, but may also be "
                "a supplier's own",
                name=name,
                location=record.location,
            )
            doubts.append(text)
        received = records.received_before(record, note)
        if not received:
            return doubts
        last = await self._history.last_delivery_of(record)
        if import_id in last.import_ids:
            return doubts  # This run only continues the last delivery.
        is_by_hand = not last.import_ids or await self._never_imported(record, received, last)
        is_one_note = len(set(map(self._note_of, note))) == 1
        is_correction = is_one_note and received <= self._undone[name].keys()
        if is_by_hand and not is_correction:
            doubts.append(Message("goods for {name!r} were already received by hand", name=name))
        elif surplus_of(record, note):
            doubts.append(Message("the file has more than is outstanding on {name!r}", name=name))
        return doubts

    async def _never_imported(
        self, record: Incoming, skus: set[str], last: records.LastDelivery
    ) -> set[str]:
        """Return the items that no import has booked against a record."""
        skus = {sku for sku in skus if sku not in last.units}
        locations = {record.location, *last.locations}
        levels = [(sku, location) for sku in skus for location in locations]
        since_us = dict.fromkeys(levels, time_us_of(record.created_at))
        entries = await entries_at(self._backend, since_us, None)
        rows = await rows_in(self._backend, [entry for entry in entries if entry.delta > 0])
        return skus - {
            row.entry.sku for row in rows if row.mark.document.against == record.reference
        }

    def _question(self, name: str, doubts: list[str], *, is_new_version: bool) -> Question:
        text = join_messages("; ", doubts)
        # For a new version of a booked note, "book" would book its earlier rows again.
        choice = "replace" if is_new_version else "book"
        answers = (
            answer(ALREADY_BOOKED, documents={name: "skip"}),
            answer(Message("book them against {name!r}", name=name), documents={name: choice}),
        )
        effect = Message("book the rows without a number")
        if name.isdigit() and (other := ignoring(self._table, "reference", text, effect)):
            return Question(INCOMING, name, text, answers + other.answers)
        return Question(INCOMING, name, text, answers)

    def _reject_surplus(self, shipment: Incoming, note: list[ImportRow]) -> None:
        surplus = surplus_of(shipment, note)
        for row in note:
            if row.sku in surplus:
                text = Message(
                    "{name!r} has fewer units of {sku!r} in transit; enter what was sent, and book "
                    "the rest as a transfer",
                    name=shipment.reference,
                    sku=row.sku,
                )
                self._tally.reject(row.line, QuantityExceeded.code, text)

    def matched(self, operation: Operation, row: ImportRow) -> Operation:
        """Book a delivery against the record of one of its rows."""
        record = self.record_of(row)
        if not self._has_records or not isinstance(operation, Receive):
            return operation
        if record is None:
            return operation.without_record()
        # A surplus may follow the batch that completes the order.
        has_surplus = record.reference in self._orders_with_surplus
        about = as_happened(operation.about, has_surplus or self._note_of(row) in self._repeating)
        return ReceiveAgainst(operation.lines, operation.location, record.reference, about)


def _records_by_number(rows: Iterable[BookedRow]) -> dict[str, set[str]]:
    """Return the records against which each note was booked. "" stands for none."""
    names = defaultdict(set)
    for row in rows:
        names[row.entry.reference or UNNUMBERED].add(row.mark.document.against)
    return names


def _number_question(number: str, entered: Sequence[ImportRow]) -> Question:
    text = Message(
        "{name!r} was already received by hand, with {count} of its items, such as {sku!r}. If you "
        "skip these, book any difference in their quantities by hand",
        name=number,
        count=len(units_of(entered)),
        sku=entered[0].sku,
    )
    subject = RECEIVED + number
    skip = answer(Message("skip these items, and book any others"), documents={subject: "skip"})
    book = answer(FURTHER_GOODS, documents={subject: "book"})
    return Question(INCOMING, subject, text, (skip, book))


def _label(record: Incoming) -> Message:
    label = Message("book them against {name!r}", name=record.reference)
    if sender := record.supplier or record.source:
        return Message("{answer}, from {sender}", answer=label, sender=sender)
    return label


def _record_question(offered: Sequence[Incoming]) -> Question:
    answers = [answer(_label(record), against=record.reference) for record in offered]
    always = Message("always take the only order or shipment that fits, or else ask")
    answers.append(answer(always, against=ANY_RECORD))
    answers.append(answer(_WITHOUT_RECORD, against=NO_RECORD))
    text = Message("these items are on order or in transit, but the file names no such number")
    return Question("against", "", text, tuple(answers))
