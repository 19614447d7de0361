"""Keep track of the waiting orders that a file lists unchanged, or does not list at all.

An export of only new orders never shows that an earlier one has been shipped. Such an *absent*
order is shipped once a person says that it had left before a count, or after two weeks.
"""

from collections.abc import Container, Mapping
from contextlib import suppress

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.api.history.counts import latest_counts
from distinv.errors import IdempotencyKeyReused, QuantityExceeded, ReservationClosed, StaleVersion
from distinv.files.booking.counts.moved import listed
from distinv.files.booking.history.backorders import WaitingMemo, WaitingOrder
from distinv.files.booking.jobs.importing import in_parts
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.sending.importing import OrderImport
from distinv.files.booking.orders.sending.sender import OrderSender
from distinv.files.booking.stock.rights import has_right
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import NO_LINE, ImportRow
from distinv.files.reading.rows.spans import OPEN, ORDER_OF, USUAL_WAIT_US, Span
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import Question

RECORDS_STILL_WAITING = Message(
    "the orders that still wait are recorded as seen, so that fewer questions follow a count"
)
"""The note of an import that has memos to write, even if none of its lines is applied."""
_MEMOS_MAX = 100
"""Maximum number of memos that one command replaces."""
_CHANGED_MEANWHILE = (IdempotencyKeyReused, QuantityExceeded, ReservationClosed, StaleVersion)


class WaitingOrderReview:
    """Call `note` for each settled order and then `plan_absent`, and `send` before the orders."""

    def __init__(self, backend: Backend, job: OrderImport, table: Table) -> None:
        self._backend = backend
        self._job = job
        self._spans = table.dates.spans
        self._choice = table.options.missing_orders
        self._memos: list[tuple[WaitingOrder, WaitingMemo]] = []
        self._shipments: list[tuple[WaitingOrder, Span]] = []
        self._overdue: list[str] = []
        self.unclear: dict[Span, dict[LevelKey, int]] = {}
        """The spans of the absent orders that may have left on either side of these counts."""

    def note(self, plan: OrderPlan) -> None:
        """Remember that a file has shown an unchanged order as still waiting."""
        reserving = plan.reserving
        if reserving and reserving.before and reserving.memo != reserving.before.memo:
            self._remember(reserving.before, reserving.memo)

    def _remember(self, order: WaitingOrder, memo: WaitingMemo) -> None:
        if not self._may_change(order):
            return
        self._memos.append((order, memo))
        self._job.first_pass.notes[RECORDS_STILL_WAITING] = None

    def _may_change(self, order: WaitingOrder) -> bool:
        """An order at a location that the credential lacks is left to another importer."""
        return has_right(self._backend.claims, "sell", [location for _, location in order.units])

    async def plan_absent(self, references: Container[str]) -> None:
        """Plan the waiting orders of the file's source that are not among its references."""
        job = self._job
        if not job.shipping.places_sales or self._choice == "unchanged":
            return
        orders = [
            order
            for order in job.ledger.waiting.values()
            if order.memo.source == job.shipping.source and order.reference not in references
        ]
        orders = list(filter(self._may_change, orders))
        levels = {level for order in orders for level in order.units}
        counts = await latest_counts(self._backend, sorted(levels))
        for order in orders:
            times_us = {level: counts[level].time_us for level in order.units if level in counts}
            self._plan(order, times_us)
        for part in in_parts(self._shipments, lambda shipment: len(shipment[0].units)):
            rows = [row for order, span in part for row in self._rows_of(order, span)]
            await job.preview.load(rows)
            job.preview.fulfill(rows)
        for order, _ in self._shipments:
            job.preview.reserve(order.units, {})
        if self._shipments:
            shipped = [order.reference for order, _ in self._shipments]
            note = Message(
                "waiting orders that the file does not list are booked as shipped: {orders}",
                orders=listed(shipped),
            )
            job.first_pass.notes[note] = None

    def _plan(self, order: WaitingOrder, counted_us: Mapping[LevelKey, int]) -> None:
        span = Span(order.memo.seen_us, OPEN, ORDER_OF + order.reference)
        inside = {level: time_us for level, time_us in counted_us.items() if span.contains(time_us)}
        if inside:
            span = self._spans.answered(span)
        known_us = max(span.start_us, order.memo.listed_us)
        is_overdue = self._spans.now_us - known_us > USUAL_WAIT_US
        if any(map(span.contains, inside.values())):
            self.unclear[span] = inside
        elif span.end_us != OPEN or (is_overdue and self._choice == "shipped"):
            self._shipments.append((order, span))
        elif is_overdue and self._choice is None:
            self._overdue.append(order.reference)
        elif inside:
            self._remember(order, replace(order.memo, seen_us=span.start_us))

    def _rows_of(self, order: WaitingOrder, span: Span) -> list[ImportRow]:
        time_us = None if span.end_us == OPEN else span.end_us
        about = Metadata(reference=order.reference, occurred=time_us)
        return [
            ImportRow(NO_LINE, sku, location, units, about=about, day=order.memo.day)
            for (sku, location), units in order.units.items()
        ]

    def ask(self) -> None:
        """Raise AnswerNeeded if absent orders have waited for long, and no option says more."""
        if not self._overdue:
            return
        text = Message(
            "no file has listed these waiting orders for 14 days: {orders}",
            orders=listed(self._overdue),
        )
        answers = (
            answer(Message("treat such orders as shipped"), missing_orders="shipped"),
            answer(Message("keep such orders reserved"), missing_orders="waiting"),
        )
        raise asking(Question("missing_orders", "", text, answers))

    async def send(self, sender: OrderSender) -> None:
        """Book the plans. An order that somebody has changed meanwhile is left to the next file."""
        job = self._job
        for order, span in self._shipments:
            rows = self._rows_of(order, span)
            key = job.ledger.next_key(order.reference)
            with suppress(*_CHANGED_MEANWHILE):
                await sender.record(job.commands.shipping(order, rows, span.start_us, key), rows)
                job.figures.add_waiting(order.units, {})
        for memos in in_parts(self._memos, lambda memo: 1, _MEMOS_MAX):
            try:
                await sender.record(job.commands.remembering(memos))
            except _CHANGED_MEANWHILE:
                for memo in memos:
                    with suppress(*_CHANGED_MEANWHILE):
                        await sender.record(job.commands.remembering([memo]))
