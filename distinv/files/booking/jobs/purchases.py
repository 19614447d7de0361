"""Import purchase orders, with one `expect` for each number.

These commands need no keys, because a rerun finds each order as the file states it.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import date
from functools import partial
from typing import NamedTuple

from attrs import evolve

from distinv._util.messages import Message
from distinv.api import calls
from distinv.api.calls import Call
from distinv.errors import DistinvError, InvalidRequest, NotFound, Rejected, UnknownItem
from distinv.files.booking.documents.mentions import ask_about_mentions
from distinv.files.booking.documents.records import record_named
from distinv.files.booking.jobs.batches import BatchImport
from distinv.files.booking.jobs.importing import ShowProgress
from distinv.files.booking.report.tally import WITH_A_TOTAL
from distinv.files.booking.stock.names import Problem
from distinv.files.formats.cell_formats import is_total
from distinv.files.formats.date_spellings import read_time
from distinv.files.questions import answer, asking
from distinv.files.reading.layouts.order_signs import number_in_titles
from distinv.files.reading.rows.corrections import RECEIVED
from distinv.files.reading.rows.dating import are_due_month_first
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.model import Incoming, Question, Receipt

_NOTHING_OUTSTANDING = Message("with nothing outstanding")


class _Terms(NamedTuple):
    """The details of an order besides its lines. Each is None if the file does not state it."""

    location: str | None
    supplier: str | None
    due: date | None

    def agree_with(self, order: Incoming) -> bool:
        recorded = _Terms(order.location, order.supplier, order.due)
        return all(not new or new == old for new, old in zip(self, recorded, strict=True))


class PurchaseImport(BatchImport):
    """The import of a file of the kind "expect"."""

    def _reject_names(self, items: Mapping[str, Problem], locations: Mapping[str, Problem]) -> None:
        """Leave out the unknown SKUs that are no goods, or of which nothing is expected."""
        unlisted = self._table.options.unlisted_items or ()
        unknown = {sku for sku, (code, _) in items.items() if code == UnknownItem.code}
        rows = [row for row in self._rows() if row.sku in unknown]
        expected = _expected_units(rows, None)
        # A total cannot be checked if it may include received or cancelled units.
        has_unchecked_totals = any(map(self._table.heading_for, (RECEIVED, "status")))
        for row in rows:
            if row.sku in unlisted:
                self.tally.ignore(row.line, Message("without an item"))
            elif is_total(row.sku) and has_unchecked_totals:
                self.tally.ignore(row.line, WITH_A_TOTAL)
            elif not expected[row.sku]:
                self.tally.ignore(row.line, _NOTHING_OUTSTANDING)
        offers = {sku: _with_offer_to_skip(sku, items[sku], unlisted) for sku in unknown}
        super()._reject_names({**items, **offers}, locations)

    async def prepare(self) -> None:
        """Compare each order with the recorded one. Raises AnswerNeeded or InvalidRequest."""
        orders = await self._backend.run_blocking(self._orders)
        records = await self._backend.run_each(record_named, list(orders))
        if self._table.options.against is None and not self.is_stopped:
            new = [rows for rows, old in zip(orders.values(), records, strict=True) if not old]
            await ask_about_mentions(self._backend, self._table, self.tally, new)
        days = {row.due for rows in orders.values() for row in rows if row.due}
        read_days = partial(are_due_month_first, self._table, days)
        self._is_month_first = await self._backend.run_blocking(read_days)
        self._calls: list[tuple[Call[Receipt], Sequence[ImportRow]]] = []
        self._questions: list[Question] = []
        self._new_and_partly_received: list[str] = []
        for (name, rows), record in zip(orders.items(), records, strict=True):
            try:
                self._plan(name, rows, record)
            except InvalidRequest as error:
                self._reject_order(rows, error)
        if self._new_and_partly_received:
            self._questions.append(_received_question(self._new_and_partly_received))
        if self._questions and not self.is_stopped:
            raise asking(*self._questions)

    def _orders(self) -> dict[str, list[ImportRow]]:
        given = self._table.options.named_record
        default = self._run.upload.reference or number_in_titles(self._table)
        orders = defaultdict(list)
        for row in self.rows_to_book():
            if not self.tally.is_excluded(row.line):
                orders[given or row.about.reference or default].append(row)
        return orders

    def _plan(self, name: str, rows: Sequence[ImportRow], old: Incoming | None) -> None:
        """Add an order's command or question, unless it is recorded. Raises InvalidRequest."""
        units = _expected_units(rows, old)
        if old is None and not units.total():
            for row in rows:
                self.tally.ignore(row.line, _NOTHING_OUTSTANDING)
            return
        if not name:
            raise InvalidRequest(Message("the order has no number; enter one as its reference"))
        if old and old.source:
            text = Message("{name!r} is a shipment; give the order another number", name=name)
            raise InvalidRequest(text)
        terms = self._terms_of(name, rows)
        choice = (self._table.options.documents or {}).get(name)
        # If those units were booked against the order afterwards, they would come off it twice.
        has_unbooked_part = _has_unbooked_part(rows, units)
        if old is None and has_unbooked_part and choice is None:
            self._new_and_partly_received.append(name)
        if old is not None:
            ordered = Counter({line.sku: line.expected for line in old.lines})
            if choice == "book":  # The order keeps the items that the file lacks.
                units = Counter({**ordered, **units})
            is_recorded = units == ordered and terms.agree_with(old)
            has_ended = old.state != "open" and not units.total()
            if is_recorded or has_ended or choice == "skip":
                self.tally.accept({row.line for row in rows}, replayed=True)
                return
            if choice is None:
                self._questions.append(_change_question(name, has_unbooked_part))
        if not units.total():
            if self.tally.rejected:  # The order of an unreadable line is unknown.
                text = Message("{name!r} stays open until no other line is rejected", name=name)
                raise InvalidRequest(text)
            self._calls.append((calls.close_incoming(name), rows))
            note = Message(
                "the purchase order {name!r} is closed, because nothing is outstanding", name=name
            )
            self._table.notes.append(note)
            return
        lines = {sku: quantity for sku, quantity in units.items() if quantity}
        call = calls.expect(lines, reference=name, update=bool(old), **terms._asdict())
        self._calls.append((call, rows))
        note = Message("the lines belong to the purchase order {name!r}", name=name)
        if terms.due:
            note = Message("{order}, which is due on {day}", order=note, day=f"{terms.due:%F}")
        self._table.notes.append(note)

    def _terms_of(self, name: str, rows: Sequence[ImportRow]) -> _Terms:
        locations = {row.location for row in rows if row.has_location}
        suppliers = {row.supplier for row in rows if row.supplier}
        if len(locations) > 1 or len(suppliers) > 1:
            text = Message("the order {name!r} must have one location and one supplier", name=name)
            raise InvalidRequest(text)
        days = [self._day_of(row.due) for row in rows if row.due]
        return _Terms(
            min(locations, default=None), min(suppliers, default=None), min(days, default=None)
        )

    def _day_of(self, written: str) -> date:
        time = read_time(written, month_first=self._is_month_first)
        if time is None:
            text = Message(
                "the due date must be a date such as 2026-03-01, not {text!r:.60}", text=written
            )
            raise InvalidRequest(text)
        return time.day

    async def send(self, show: ShowProgress, *, skip: bool) -> None:
        """Send the orders. Stop at the first rejected one, unless `skip` is true."""
        for call, rows in self._calls:
            if self.tally.rejected and not skip:
                return
            try:
                receipt = await self._backend.send(call, None)
            except (Rejected, NotFound, InvalidRequest) as error:
                self._reject_order(rows, error)
            else:
                self.tally.seq = receipt.seq
                self.tally.accept({row.line for row in rows}, replayed=False)
            show(self.tally.settled, self.first_pass.lines)

    def _reject_order(self, rows: Sequence[ImportRow], error: DistinvError) -> None:
        for row in rows:
            self.tally.reject_for(row.line, error)


def _expected_units(rows: Iterable[ImportRow], old: Incoming | None) -> Counter[str]:
    """Return the units that a record must expect of each item, including any 0.

    An import books no goods, so the units that only the file has received are taken off the order.
    """
    ordered: Counter[str] = Counter()
    received: Counter[str] = Counter()
    for row in rows:
        units = received if row.column == RECEIVED else ordered
        units[row.sku] += row.quantity
    booked = Counter({line.sku: line.received for line in old.lines} if old else {})
    for sku, quantity in ordered.items():
        unbooked = min(received[sku], quantity) - booked[sku]
        ordered[sku] = quantity - max(0, unbooked)
    return ordered


def _has_unbooked_part(rows: Iterable[ImportRow], expected: Counter[str]) -> bool:
    """Return whether only the file has received a part of a line, whose rest is expected."""
    ordered: Counter[str] = Counter()
    for row in rows:
        if row.column != RECEIVED:
            ordered[row.sku] += row.quantity
    return any(0 < expected[sku] < quantity for sku, quantity in ordered.items())


def _with_offer_to_skip(sku: str, problem: Problem, unlisted: Sequence[str]) -> Problem:
    """Add the answer that an unknown SKU, such as `FREIGHT`, is no item."""
    code, cause = problem
    label = Message("leave out the lines of {sku!r}, which are no goods", sku=sku)
    skip = answer(label, unlisted_items=[*unlisted, sku])
    if isinstance(cause, Question):
        return code, evolve(cause, answers=(*cause.answers, skip))
    return code, Question("unlisted_items", "", cause, (skip,))


def _received_question(names: Sequence[str]) -> Question:
    text = Message(
        "the file shows partly received lines in {names}; if such goods are not in stock yet, "
        "book their delivery first, and then import this file again",
        names=", ".join(names),
    )
    label = Message("all received goods are booked; expect only the rest")
    expect_rest = answer(label, documents=dict.fromkeys(names, "replace"))
    return Question("partly_received", names[0], text, (expect_rest,))


def _change_question(name: str, has_unbooked_part: bool) -> Question:
    text = Message("the purchase order {name!r} exists, and differs from the file", name=name)
    if has_unbooked_part:
        text = Message(
            "the file shows more of {name!r} as received than is booked against it; if that "
            "delivery is not in stock yet, leave the order as it is, and book the delivery first",
            name=name,
        )
    answers = (
        answer(Message("replace the whole order"), documents={name: "replace"}),
        answer(Message("change these items, and keep its others"), documents={name: "book"}),
        answer(Message("leave the order as it is"), documents={name: "skip"}),
    )
    if has_unbooked_part:  # The first answer is the one that is always safe.
        answers = answers[::-1]
    return Question("changed_purchase", name, text, answers)
