"""Plan the part of an order that concerns its backorder: what waits, ships or is released.

Release 1.1 subtracted an order before its goods left. If a file shows that such an *early sale*
still waits, it is *converted*: one command takes the sale back, and reserves its units. A shipment
that was voided is converted in the same way.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.files.booking.counts.moved import span_of
from distinv.files.booking.history.quantities import are_equal, units_of
from distinv.files.booking.orders.books.balance import OrderBalance
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.comparing.changes import OrderComparison
from distinv.files.booking.orders.comparing.order_plan import OrderPlan, Reserving
from distinv.files.booking.orders.comparing.restocking import Restocking
from distinv.files.booking.orders.comparing.shipping import Shipping
from distinv.files.booking.orders.comparing.voided_shipments import VoidedShipments
from distinv.files.booking.orders.reading.days import date_in
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.questions import answer
from distinv.files.reading.rows.import_rows import LEFT, WAITING, ImportRow, key_of
from distinv.files.reading.rows.spans import Span
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import Question

_UNSHIPPED = Message("that have not been shipped")
_WITHDRAWN = Message("of orders whose reservation was cancelled by hand")
_NO_BACKORDERS = Question(
    "unshipped_orders",
    "",
    Message("a partitioned inventory cannot reserve the orders that have not been shipped"),
    (answer(Message("import each line only once it has been shipped"), unshipped_orders="skip"),),
)


class Reserver:
    """Divides the units that an order still needs into those that leave and those that wait."""

    def __init__(
        self,
        table: Table,
        ledger: BookedOrders,
        shipping: Shipping,
        restocking: Restocking,
        is_misnamed: Callable[[ImportRow], bool],
        *,
        is_partitioned: bool,
    ) -> None:
        self._table = table
        self._ledger = ledger
        self._shipping = shipping
        self._restocking = restocking
        self._is_misnamed = is_misnamed
        self.voided = VoidedShipments(table, ledger, shipping)
        self._is_partitioned = is_partitioned
        self._skips_unshipped = table.options.unshipped_orders == "skip"

    def _may_reserve(self, order: FileOrder) -> bool:
        is_withdrawn = self._ledger.reservations.was_released_by_hand(order.reference)
        return not (self._skips_unshipped or self._is_partitioned or is_withdrawn)

    def shortcut(self, order: FileOrder) -> OrderPlan | None:
        """Plan a plain sale that has no ledger entries, and is new or reserved as it is listed."""
        rows = order.of("sold")
        reserved = self._ledger.waiting.get(order.reference)
        if reserved is not None:
            is_same_day = date_in(reserved.memo.day) == date_in(rows[0].day)
            if not is_same_day or not are_equal(reserved.units, units_of(rows)):
                return None
        elif not self._may_reserve(order) and any(row.stage == WAITING for row in rows):
            return None
        return self.simple_plan(order)

    def simple_plan(self, order: FileOrder) -> OrderPlan:
        """Plan an order that `shortcut` has accepted."""
        rows = order.of("sold")
        reserved = self._ledger.waiting.get(order.reference)
        waiting = [row for row in rows if row.stage == WAITING]
        if reserved is None and not waiting:
            return OrderPlan(sale=rows)
        memo = self._shipping.memo_of(order, reserved) if waiting or not reserved else reserved.memo
        return OrderPlan(
            sale=[row for row in rows if row.stage != WAITING],
            reserving=Reserving(order.reference, reserved, units_of(waiting), memo),
        )

    def expect_parcels(self, comparison: OrderComparison) -> None:
        """An order that is not reserved grows with each parcel, which must not look changed."""
        order = comparison.order
        has_stages = any(row.stage for row in order.of("sold"))
        if comparison.sold and has_stages and not self._may_reserve(order):
            comparison.expected |= comparison.kept - comparison.sold

    def divide(self, plan: OrderPlan, comparison: OrderComparison) -> None:
        """Move the waiting units from the plan's sale into its reservation."""
        order = comparison.order
        reserved = self._ledger.waiting.get(order.reference)
        if not comparison.ordered and not order.of("sold"):
            return  # A file of returns says nothing about the rest of the order.
        rows = [row for row in plan.sale if row.stage == WAITING]
        if reserved is None and not rows:
            return
        plan.sale = [row for row in plan.sale if row.stage != WAITING]
        held = reserved.units.copy() if reserved else Counter[LevelKey]()
        if not comparison.booked.has_locations:
            places = held.copy()
            plan.sale = list(_where_reserved(plan.sale, places))
            rows = list(_where_reserved(rows, places))
        waiting = units_of(rows)
        if not self._may_reserve(order):
            self._leave_out(plan, [row for row in rows if not held[key_of(row)]])
            waiting &= held
        if comparison.keeps_unlisted:
            listed = {sku for sku, _ in comparison.ordered}
            waiting.update(
                {level: units for level, units in held.items() if level[0] not in listed}
            )
        plan.reserving = Reserving(
            order.reference, reserved, waiting, self._shipping.memo_of(order, reserved)
        )

    def _leave_out(self, plan: OrderPlan, rows: Sequence[ImportRow]) -> None:
        if rows and self._is_partitioned and not self._skips_unshipped:
            plan.question = _NO_BACKORDERS
        reason = _UNSHIPPED if self._skips_unshipped else _WITHDRAWN
        plan.ignored |= dict.fromkeys([row.line for row in rows], reason)

    def reserve_again(self, plan: OrderPlan, comparison: OrderComparison) -> None:
        """Take back a shipment that has been voided, and reserve or ship its goods again."""
        order = comparison.order
        booked = comparison.booked
        if not booked.sales or plan.conversions or not self._may_reserve(order):
            return
        rows = self._convertible(order)
        is_sent_again = self.voided.is_sent_again(order)
        voided = units_of(rows) if is_sent_again else self.voided.units(plan, comparison, rows)
        units = _taken(booked, voided)
        if not units:
            return
        goods = booked.take_all(units, "unshipped")
        plan.back += goods
        waiting = plan.reserving.units.copy() if plan.reserving else Counter[LevelKey]()
        again: Counter[LevelKey] = Counter()
        for back in goods:
            again[back.sku, back.location] += back.quantity
        if is_sent_again:
            plan.sale = rows if booked.has_locations else list(_where_reserved(rows, again))
        else:
            waiting += again
        reserved = self._ledger.waiting.get(order.reference)
        memo = self._shipping.memo_after_voiding(order, booked.sold_by[-1].time_us)
        if is_sent_again:
            memo = replace(memo, seen_us=booked.sold_by[-1].time_us)
        if reserved is None:  # An undo of the import that has sold the order must still remove it.
            memo = replace(memo, import_id=booked.sold_by[0].import_id)
        plan.reserving = Reserving(order.reference, reserved, waiting, memo)

    # --- early sales ----------------------------------------------------------------------------

    def may_convert(self, order: FileOrder) -> bool:
        """Return whether the order was sold without a sign of shipping, and now has one."""
        if not self._ledger.is_sold_early(order.reference) or not self._may_reserve(order):
            return False
        return any(row.stage == WAITING or row.is_placed for row in order.of("sold"))

    def _convertible(self, order: FileOrder) -> list[ImportRow]:
        """The sale of an item that has been deleted since cannot be taken back, and so stays."""
        return [row for row in order.of("sold") if not self._is_misnamed(row)]

    def early_sales(self, orders: Iterable[FileOrder]) -> list[tuple[ImportRow, Span]]:
        """Return the times of the early sales, which a later stock list may have left out or not.

        `counts/` then asks when such a list was true, which makes it a count.
        """
        sales = []
        for order in filter(self.may_convert, orders):
            if self._restocking.restocks(order):
                continue
            sold_us = self._ledger.last_booked_us(order.reference)
            sales += [(row, Span(sold_us, sold_us)) for row in self._convertible(order)]
        return sales

    def convert(self, plan: OrderPlan, comparison: OrderComparison) -> None:
        """Take back an early sale whose goods wait, or were counted before they may have left."""
        order = comparison.order
        booked = comparison.booked
        if not self.may_convert(order) or booked.back or order.of("return"):
            return
        earlier = plan.reserving.units if plan.reserving else Counter[LevelKey]()
        rows = self._convertible(order)
        waiting = units_of([row for row in rows if row.stage == WAITING]) - earlier
        selling = {row.line for row in plan.sale}
        counted = [row for row in rows if row.line not in selling and self._is_counted(order, row)]
        goods = _taken(booked, waiting + units_of(counted))
        if not goods:
            return
        plan.back += booked.take_all(goods, "unshipped")
        plan.sale = [*plan.sale, *counted]
        memo = self._shipping.memo_of(order, None)
        # An undo of the import that has sold the order must still remove it.
        memo = replace(memo, import_id=booked.sold_by[0].import_id)
        if not waiting + earlier:
            starts_us = [span_of(self._table, row).start_us for row in counted]
            memo = replace(memo, seen_us=min(starts_us))
        plan.reserving = Reserving(order.reference, None, waiting + earlier, memo)

    def _is_counted(self, order: FileOrder, row: ImportRow) -> bool:
        if row.stage != LEFT or not row.is_placed:
            return False
        left_by_us = span_of(self._table, row).end_us
        return self._restocking.may_have_included(order, key_of(row), left_by_us)


def _taken(booked: OrderBalance, units: Counter[LevelKey]) -> Counter[LevelKey]:
    """Return the units if all of them can still be reversed, and otherwise none."""
    reversible = booked.comparable(sum(booked.reversible.values(), Counter[LevelKey]()))
    return units if units <= reversible else Counter()


def _where_reserved(rows: Iterable[ImportRow], places: Counter[LevelKey]) -> Iterator[ImportRow]:
    """Move rows without a location to where their units are reserved, and use those units up."""
    for row in rows:
        rest = row.quantity
        for sku, location in sorted(places):
            if sku == row.sku and (share := min(rest, places[sku, location])):
                places[sku, location] -= share
                rest -= share
                yield replace(row, location=location, quantity=share)
        if rest:
            yield replace(row, quantity=rest)
