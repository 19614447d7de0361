"""Decide whether an order can be booked although old history has been archived or left behind.

The ledger then no longer proves that an order is new, or that a return is not booked yet. Units are
`Counter`s: `a - b` stops at 0, `a | b` is the maximum, and `a <= b` compares every key.

An order that another program shipped without a reservation has no list of its parcels. An earlier
parcel may be archived if the first known one is within 90 days of the oldest ledger entry. The
import then asks, provided that a further parcel would change the quantity to take back.
"""

from collections import Counter

from attrs import frozen

from distinv._util.messages import Message
from distinv.files.booking.history.quantities import by_sku
from distinv.files.booking.orders.books.balance import OrderBalance
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.reading.order import ORDERED, FileOrder
from distinv.files.questions import answer
from distinv.import_options import ImportOptions
from distinv.model import Question

_LEFT_OUT = Message("of orders that may be in the archived history")


@frozen
class ArchiveCheck:
    ledger: BookedOrders
    options: ImportOptions

    def is_unknown(self, order: FileOrder, *, assume_new: bool = False) -> bool:
        """Return whether archived history could change what is to be booked for the order.

        `assume_new` anticipates the answer that whatever the ledger lacks was never booked.
        """
        if self.ledger.is_complete:
            return False
        # A move into partitions leaves the old ledger behind, but that cannot have a later order.
        if self.ledger.move is not None and self.ledger.move.precedes(order):
            return False
        booked = self.ledger.balance(order.reference)
        if booked.history == "whole":
            return False
        assume_new = assume_new or self.options.archived_orders == "new"
        if "sold" in order.rows or order.is_cancelled:
            return self._is_sale_unknown(order, booked, assume_new)
        # The file neither sells nor cancels this order, so only a return could be booked twice.
        return not assume_new and self._is_return_unknown(order, booked)

    def _is_return_unknown(self, order: FileOrder, booked: OrderBalance) -> bool:
        """Return whether a separate return, which the ledger lacks, could be in the archive.

        Booking it would then put the same goods back a second time.
        """
        # The return is safe if it is later than the archive, or if the ledger has all its units.
        if not self.ledger.may_be_archived(order.occurred_us) or order.back <= booked.back:
            return False
        # A return cannot be in the archive unless a part of its sale is.
        balances = [self.ledger.balance(reference) for reference in order.sales_named()]
        for balance in balances or [booked]:
            if balance.sales and balance.history == "cut":
                return True
            # A missing sale may be archived. That is irrelevant if such returns are left out.
            if not balance.sales and self.options.unmatched_returns != "skip":
                return True
        return False

    def _is_sale_unknown(self, order: FileOrder, booked: OrderBalance, assume_new: bool) -> bool:
        """Return whether the archive could matter for a sold or cancelled order.

        An archived sale is invisible, so the import would sell it again, or fail to take it back.
        """
        units = order.units("returned", "cancelled" if order.is_cancelled else "sold")
        listed = by_sku(units)
        in_ledger = by_sku(booked.match_sales(units, units)) + booked.open
        in_ledger += by_sku(booked.reserved)
        if order.is_cancelled and booked.back and (listed | in_ledger) <= booked.back:
            return False  # Everything has already come back.
        if booked.history == "cut":
            return True  # The archive is known to have a part of the order.
        if not self.ledger.may_be_archived(order.occurred_us):
            return False
        if not in_ledger and not booked.back:
            return self._is_absent_order_unknown(order, assume_new)
        if listed - in_ledger:
            return True  # The missing units may have left in an archived parcel.
        may_have_archived_parcel = booked.history == "near" and not assume_new
        return may_have_archived_parcel and self._needs_every_parcel(order, booked, in_ledger)

    def _is_absent_order_unknown(self, order: FileOrder, assume_new: bool) -> bool:
        """Return whether an order without any units in the ledger may have an archived sale."""
        if self.ledger.is_cancelled(order.reference):
            return False  # An import has recorded that it was never sold.
        if order.is_cancelled:
            if "returned" in order.roles:
                return True  # Goods can be returned long after their sale.
            if self.ledger.reservations.has_any(order.reference):
                return False  # The reservation shows that nothing was shipped.
        return not assume_new

    def _needs_every_parcel(
        self, order: FileOrder, booked: OrderBalance, in_ledger: Counter[str]
    ) -> bool:
        """Return whether a further, archived parcel would add to the units to take back."""
        ordered = by_sku(order.units(*ORDERED))
        if self.options.changed_orders == "update" and in_ledger - ordered - booked.back:
            return True  # The order has shrunk, so all that exceeds the file comes back.
        if order.roles.isdisjoint(("cancelled", "returned")):
            return False
        # The file does not state the quantity, or states more than the ledger has.
        return bool(order.emptied or ordered - in_ledger)

    def _doubt_about(self, order: FileOrder) -> Message:
        if self.ledger.move is not None:
            return Message(
                "cannot tell whether order {reference!r} was booked before the stock was imported "
                "into these partitions; if it was, book any change or return by hand",
                reference=order.reference,
            )
        return Message(
            "cannot tell whether order {reference!r} was booked before, because old history has "
            "been archived; if it was, book any change or return by hand",
            reference=order.reference,
        )

    def plan_unknown(self, order: FileOrder) -> OrderPlan:
        """Ask about an order for which `is_unknown` holds, or leave it out if the user said so."""
        if self.options.archived_orders == "skip":
            return OrderPlan.ignoring(order, _LEFT_OUT)
        text = self._doubt_about(order)
        leave_out = Message("leave such orders out")
        # The answer "new" is offered only if it would settle this order.
        if not self.is_unknown(order, assume_new=True):
            answers = (
                answer(leave_out, archived_orders="skip"),
                answer(
                    Message("book the orders that the ledger does not have"), archived_orders="new"
                ),
            )
            return OrderPlan(question=Question("archived_order", "", text, answers))
        # No answer can book this order. Another option leaves it out, so that the file's new orders
        # can still be booked with `archived_orders="new"`.
        option = "changed_orders" if self.ledger.has(order.reference) else "unmatched_returns"
        if getattr(self.options, option) == "skip":
            return OrderPlan.ignoring(order, _LEFT_OUT)
        skip = answer(leave_out, **{option: "skip"})
        return OrderPlan(question=Question("archived_order", option, text, (skip,)))
