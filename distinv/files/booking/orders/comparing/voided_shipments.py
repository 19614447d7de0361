"""Find the goods that one file has shown as shipped, and that another shows as unshipped.

Either the shipment was *voided*, as when a label is cancelled, or this file is the older one. The
dates of its orders usually tell which. Otherwise the import asks, once for the whole file.
"""

from collections import Counter
from collections.abc import Iterable

from distinv._util.messages import Message
from distinv.files.booking.history.quantities import units_of
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.comparing.changes import OrderComparison
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.comparing.shipping import Shipping
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.questions import answer
from distinv.files.reading.rows.import_rows import WAITING, ImportRow
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import Question

_SUBJECT = "voided-shipments"
"""The key of the answer in the option `came_back`."""


class VoidedShipments:
    """Compares the age of a file with that of the shipments which it contradicts."""

    def __init__(self, table: Table, ledger: BookedOrders, shipping: Shipping) -> None:
        self._table = table
        self._ledger = ledger
        self._shipping = shipping
        self._answer = (table.options.came_back or {}).get(_SUBJECT)

    def units(
        self, plan: OrderPlan, comparison: OrderComparison, sold_rows: Iterable[ImportRow]
    ) -> Counter[LevelKey]:
        """Return the rows' shipped units that wait again, or else give the plan a question."""
        order = comparison.order
        booked = comparison.booked
        rows = [row for row in sold_rows if row.stage == WAITING]
        if not rows or booked.back or order.of("return"):
            return Counter()
        # An order that gains a line is unshipped again, although its earlier parcel has left.
        may_have_grown = comparison.has_other_lines or bool(booked.reserved)
        rows = [row for row in rows if self._shipping.denies_shipment(row, by_line=may_have_grown)]
        reserved = plan.reserving.units if plan.reserving else Counter[LevelKey]()
        units = units_of(rows) - booked.comparable(reserved)
        shipments = [
            sale
            for sale in booked.sold_by
            if sale.has_left and booked.comparable(booked.reversible[sale.seq]) & units
        ]
        # Units that were shipped by hand stay shipped, since the shop may not know of that yet.
        if not shipments or not all(sale.is_signed for sale in shipments):
            return Counter()
        booked_us = max(sale.time_us for sale in shipments)
        if self._shipping.last_ordered_us > booked_us or self._answer == "yes":
            return units
        if self._answer is None and not self._is_older_than(booked_us):
            plan.question = plan.question or self._question(order, booked_us)
        return Counter()

    def _is_older_than(self, booked_us: int) -> bool:
        if (
            self._table.options.changed_orders == "skip"
            or booked_us >= self._table.dates.spans.now_us
        ):
            return True
        return self._shipping.lacks_later_orders

    def is_sent_again(self, order: FileOrder) -> bool:
        """Return whether a Shopify order has left after all of it had been booked as shipped.

        Its first shipment was then voided between two files. Other systems may state a date of
        delivery, and a line that has no goods can be fulfilled later.
        """
        if not order.is_plain_sale or order.reference in self._ledger.waiting:
            return False
        left_us = self._shipping.fulfilled_us(order)
        if left_us <= self._ledger.last_booked_us(order.reference):
            return False
        booked = self._ledger.balance(order.reference)
        units = order.units("sold")
        if booked.back or booked.match_sales(units, units) != units:
            return False
        return all(
            sale.is_signed and sale.has_left and not sale.unlisted for sale in booked.sold_by
        )

    def is_outdated(self, comparison: OrderComparison) -> bool:
        """Return whether the file still shows a shipment that a newer file has voided."""
        order = comparison.order
        booked = comparison.booked
        reserved = self._ledger.waiting.get(order.reference)
        seen_us = self._shipping.seen_us
        if reserved is None or seen_us >= reserved.memo.seen_us or not order.is_plain_sale:
            return False
        left = units_of([row for row in order.of("sold") if row.stage != WAITING])
        voided = booked.comparable(booked.amended & booked.reserved) & left
        return bool(voided) and any(
            sale.has_left and seen_us <= sale.time_us for sale in booked.sold_by
        )

    def _question(self, order: FileOrder, booked_us: int) -> Question:
        text = Message(
            "order {reference!r} was booked as shipped at {time}, but this file shows it as "
            "unshipped; either the file is older, or the shipment was cancelled",
            reference=order.reference,
            time=self._table.dates.spans.shown(booked_us),
        )
        older = Message("leave such orders shipped, because this file is older")
        voided = Message("reserve such orders again, because their goods are on the shelf")
        answers = (
            answer(older, came_back={_SUBJECT: "no"}),
            answer(voided, came_back={_SUBJECT: "yes"}),
        )
        return Question("on_shelf", _SUBJECT, text, answers)
