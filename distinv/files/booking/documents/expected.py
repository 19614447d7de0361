"""Match the notes of an imported delivery with the purchase orders and shipments that they name.

A *note* is the rows with one reference. The servers would match each of its operations on its own,
but a note belongs to its record as a whole, however many batches it has.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial

from attrs import evolve

from distinv._util.messages import Message, join_messages
from distinv.api import query_builders
from distinv.api.arguments import as_happened
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest, QuantityExceeded, UnknownIncoming, VersionMismatch
from distinv.files.booking.documents.plan import Plan
from distinv.files.booking.history.booked_rows import BookedRow, entries_of, rows_in
from distinv.files.booking.history.marks import UNNUMBERED
from distinv.files.booking.report.tally import Tally
from distinv.files.booking.stock.names import ignoring
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.commands import Metadata, Operation, Receive, ReceiveAgainst
from distinv.inventory.protocol.reasons import TRANSFER, meaning_of
from distinv.model import MAIN, Incoming, Question


class ExpectedGoods:
    """Call `find` with all rows, and later `check` with those that are still to be booked."""

    def __init__(self, backend: Backend, table: Table, tally: Tally, reference: str) -> None:
        """`reference` is that of the rows that state none."""
        self._backend = backend
        self._table = table
        self._tally = tally
        self._reference = reference or UNNUMBERED
        self._answers = table.options.documents or {}
        self.records: dict[str, Incoming] = {}
        self._orders_with_surplus: set[str] = set()

    def _name_of(self, about: Metadata) -> str:
        """Return the name of a row's note, or "" if it is no delivery, such as a return."""
        is_delivery = meaning_of(about.reason) in ("", TRANSFER)
        return (about.reference or self._reference) if is_delivery else ""

    def _notes(self, rows: Iterable[ImportRow]) -> dict[str, list[ImportRow]]:
        notes = defaultdict(list)
        for row in rows:
            if name := self._name_of(row.about):
                notes[name].append(row)
        return notes

    async def find(self, rows: Iterable[ImportRow]) -> None:
        """Find each note's record, which has one of its items. Skip notes as the user has said."""
        if not await _has_records(self._backend):
            return
        notes = await self._backend.run_blocking(partial(self._notes, rows))
        for record in filter(None, await self._backend.run_each(_record_named, list(notes))):
            note = notes[record.reference]
            if {row.sku for row in note}.isdisjoint(line.sku for line in record.lines):
                continue
            self.records[record.reference] = record
            if self._answers.get(record.reference) == "skip":
                for row in note:
                    self._tally.ignore(row.line, Message("whose goods were already entered"))

    def assume_undone(self, replaced: Iterable[BookedRow]) -> None:
        """Take the rows of an import that is about to be undone off their records."""
        units: Counter[tuple[str | None, str]] = Counter()
        for row in replaced:
            units[row.entry.reference, row.entry.sku] += row.units
        for name, record in self.records.items():
            lines = []
            for line in record.lines:
                received = max(0, line.received - units[name, line.sku])
                outstanding = 0 if record.state == "closed" else max(0, line.expected - received)
                lines.append(evolve(line, received=received, outstanding=outstanding))
            self.records[name] = evolve(record, lines=tuple(lines))

    def record_of(self, row: ImportRow) -> Incoming | None:
        return self.records.get(self._name_of(row.about))

    async def check(self, rows: Sequence[ImportRow], plan: Plan, import_id: str) -> None:
        """Reject the rows that a shipment lacks. Raises AnswerNeeded or InvalidRequest."""
        if differences := [row for row in rows if row.is_difference]:
            await self.find(differences)  # The new version may no longer name the record's items.
        notes = await self._backend.run_blocking(partial(self._notes, rows))
        questions = []
        for name, note in notes.items():
            record = self.records.get(name)
            if record is None:
                continue
            if any(row.quantity < 0 for row in note):
                text = Message(
                    "the earlier version of these rows was received against {name!r}, and cannot "
                    "be reduced; let this file replace its import instead",
                    name=name,
                )
                raise InvalidRequest(text)
            is_answered = name in self._answers
            if not is_answered and (doubts := await self._doubts(record, note, import_id)):
                is_new_version = any(plan.mark_of(row).origin for row in note)
                questions.append(self._question(name, doubts, is_new_version=is_new_version))
            elif record.source:
                self._reject_surplus(record, note)
            elif _surplus(record, note):
                self._orders_with_surplus.add(name)
        if questions:
            raise asking(*questions)

    async def _doubts(self, record: Incoming, note: list[ImportRow], import_id: str) -> list[str]:
        """Return the signs that a note has another's number, or goods that are already booked."""
        name = record.reference
        doubts: list[str] = []
        own_locations = {row.location if row.has_location else MAIN for row in note}
        if name.isdigit() and own_locations != {record.location}:
            text = Message(
                "{name!r} is the number of an order or shipment for {location!r}, but may also be "
                "a supplier's own",
                name=name,
                location=record.location,
            )
            doubts.append(text)
        received = {line.sku for line in record.lines if line.received}
        received &= {row.sku for row in note}
        if not received:
            return doubts
        entries = await entries_of(self._backend, [{"reference": name}])
        imported = await rows_in(self._backend, entries)
        last_ids = {row.mark.import_id for row in imported if row.entry.seq == record.last_delivery}
        if import_id in last_ids:  # This run only continues the last delivery.
            return doubts
        if not last_ids or not received <= {row.entry.sku for row in imported}:
            doubts.append(Message("goods for {name!r} were already received by hand", name=name))
        elif _surplus(record, note):
            doubts.append(Message("the file has more than is outstanding on {name!r}", name=name))
        return doubts

    def _question(self, name: str, doubts: list[str], *, is_new_version: bool) -> Question:
        text = join_messages("; ", doubts)
        # For a new version of a booked note, "book" would book its earlier rows again.
        choice = "replace" if is_new_version else "book"
        answers = (
            answer(Message("skip them, because they are already booked"), documents={name: "skip"}),
            answer(Message("book them against {name!r}", name=name), documents={name: choice}),
        )
        effect = Message("book the rows without a number")
        if name.isdigit() and (other := ignoring(self._table, "reference", text, effect)):
            return Question("incoming", name, text, answers + other.answers)
        return Question("incoming", name, text, answers)

    def _reject_surplus(self, shipment: Incoming, note: list[ImportRow]) -> None:
        surplus = _surplus(shipment, note)
        for row in note:
            if row.sku in surplus:
                text = Message(
                    "{name!r} has fewer units of {sku!r} in transit; enter what was sent, and book "
                    "the rest as a transfer",
                    name=shipment.reference,
                    sku=row.sku,
                )
                self._tally.reject(row.line, QuantityExceeded.code, text)

    def matched(self, operation: Operation) -> Operation:
        """Book a delivery against the record of its note."""
        name = self._name_of(operation.about)
        if name not in self.records or not isinstance(operation, Receive):
            return operation
        # A surplus may follow the batch that completes the order.
        about = as_happened(operation.about, name in self._orders_with_surplus)
        return ReceiveAgainst(operation.lines, operation.location, name, about)


async def _has_records(backend: Backend) -> bool:
    if not backend.is_partitioned:
        with suppress(VersionMismatch):  # Older servers have none.
            return bool(await backend.query(query_builders.list_incoming(None, limit=1)))
    return False


async def _record_named(backend: Backend, reference: str) -> Incoming | None:
    with suppress(UnknownIncoming):
        return await backend.query(query_builders.get_incoming(reference))
    return None


def _surplus(record: Incoming, note: Iterable[ImportRow]) -> Counter[str]:
    """Return the units of each item that a note has beyond the outstanding ones."""
    units: Counter[str] = Counter()
    for row in note:
        units[row.sku] += row.quantity
    return units - Counter({line.sku: line.outstanding for line in record.lines})
