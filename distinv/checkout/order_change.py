"""One atomic change of an order's reservations, and the memo that goes with it. No I/O."""

from __future__ import annotations

from datetime import datetime

import msgspec

from distinv.api import calls
from distinv.api.builders.base import Call
from distinv.api.memos import set_memo
from distinv.checkout.baskets import Basket, negated, summed
from distinv.checkout.order_stock import Memo, OrderStock, is_open
from distinv.model import Reservation

Operations = list[Call[Reservation]]


class OrderChange:
    def __init__(self, stock: OrderStock) -> None:
        self.stock = stock
        self._changes: Operations = []
        self._creations: Operations = []
        self._ending: list[int] = []
        self._last_parcels: Basket = ()
        """The units that the ending reservations ship in this change."""
        self._committing: list[int] = []

    def keep(self, reservation: Reservation, lines: Basket) -> None:
        """Replace the open lines of a reservation, or release it if there are none."""
        if not lines:
            self._changes.append(calls.release(reservation))
            self._ending.append(reservation.id)
        elif lines != reservation.lines:
            self._changes.append(calls.amend(reservation, lines))

    def commit(self, reservation: Reservation) -> None:
        self._changes.append(calls.commit(reservation))
        self._committing.append(reservation.id)

    def fulfill(self, reservation: Reservation, part: Basket, at: datetime | None) -> None:
        if part == reservation.lines:  # Listing them again could exceed a command's limit.
            self._changes.append(calls.fulfill(reservation, occurred_at=at))
            self._ending.append(reservation.id)
            self._last_parcels += part
        elif part:
            self._changes.append(calls.fulfill(reservation, part, occurred_at=at))

    def create(self, operation: Call[Reservation]) -> None:
        self._creations.append(operation)

    @property
    def ends_order(self) -> bool:
        """Whether nothing but carts stays open."""
        return not (self._creations or self._staying())

    def fence(self) -> Operations:
        """Return operations that fail if the order has changed, and give it a new version."""
        return [
            calls.amend(reservation, reservation.lines, if_version=reservation.version)
            for reservation in self.stock.open
        ]

    def without_memo(self) -> Operations:
        return self._changes + self._creations

    def operations(self) -> Operations:
        """Return the operations, and any that bring the memo up to date."""
        if self.ends_order:
            # Reservations that end together are archived together, so they stay out of the memo.
            holders = [each.id for each in self.stock.open if each.state != "held"]
            memo = self._next_memo(holders, ending=[], last_parcels=())
            return [set_memo(holder, memo) for holder in holders if memo] + self._changes
        holders = self._staying()
        memo = self._next_memo(holders, self._ending, self._last_parcels)
        if not memo:
            return self.without_memo()
        operations = self._changes + [set_memo(holder, memo) for holder in holders]
        for creation in self._creations:
            operations += [creation, set_memo(None, memo)]
        return operations

    def _staying(self) -> list[int]:
        """Return the existing reservations that will be committed or waiting."""
        return [
            reservation.id
            for reservation in self.stock.open
            if reservation.id not in self._ending
            if reservation.state != "held" or reservation.id in self._committing
        ]

    def _next_memo(self, holders: list[int], ending: list[int], last_parcels: Basket) -> bytes:
        """Return the encoded memo, or nothing if the holders need no new one."""
        stock = self.stock
        carried = stock.shipped + last_parcels
        open_ids = []
        for reservation in stock.reservations:
            if is_open(reservation) and reservation.id not in ending:
                open_ids.append(reservation.id)
                carried += negated(reservation.fulfilled)
        memo = msgspec.structs.replace(
            stock.memo,
            carried=tuple((line.sku, line.quantity, line.location) for line in summed(carried)),
            reversals_to=stock.reversals_to,
            dispute=stock.dispute,
        )
        if memo == Memo():
            return b""  # The open reservations show everything, as they do for most orders.
        if memo == stock.memo and not self._creations and set(holders) <= set(stock.memo_holders):
            return b""
        memo = msgspec.structs.replace(
            memo, number=memo.number + 1, last_id=stock.last_id, open_ids=tuple(open_ids)
        )
        return memo.encode()
