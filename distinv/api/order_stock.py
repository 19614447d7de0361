"""The reservations of one order of a checkout, and the operations that change them. No I/O."""

from __future__ import annotations

from collections import Counter
from hashlib import sha256

from attrs import evolve, frozen

from distinv.api import calls
from distinv.api.arguments import rows_of
from distinv.api.builders.base import Call
from distinv.errors import InvalidRequest, ReservationClosed
from distinv.model import Line, Lines, Reservation

Basket = tuple[Line, ...]
Operations = list[Call[Reservation]]


def basket_of(lines: Lines) -> Basket:
    """Validate the quantities, which the servers see only as differences, and drop the zeros."""
    basket = []
    for row in rows_of(lines):
        if type(row.quantity) is not int or row.quantity < 0:
            raise InvalidRequest(
                f"The quantity of {row.sku!r} must be an integer of at least 0, "
                f"not {row.quantity!r:.60}. Give a weighed item in its smallest unit."
            )
        if row.quantity:
            basket.append(Line(row.sku, row.quantity, row.location))
    return tuple(basket)


class Demand:
    """The units of a basket that have not been matched with a reservation yet."""

    def __init__(self, basket: Basket) -> None:
        self._units: Counter[tuple[str, str | None]] = Counter()
        for line in basket:
            self._units[line.sku, line.location] += line.quantity

    def take(self, lines: Basket) -> Basket:
        """Match as much of a reservation's lines as is still wanted, and return that part."""
        part = []
        for line in lines:
            taken = 0
            for location in (line.location, None):
                share = min(line.quantity - taken, self._units[line.sku, location])
                self._units[line.sku, location] -= share
                taken += share
            if taken:
                part.append(evolve(line, quantity=taken))
        return tuple(part)

    def rest(self) -> Basket:
        return tuple(
            Line(sku, quantity, location)
            for (sku, location), quantity in self._units.items()
            if quantity
        )


@frozen
class OrderStock:
    """An order's reservations as they were read, oldest first, including those that have ended."""

    reference: str
    reservations: tuple[Reservation, ...]
    open: tuple[Reservation, ...]
    """The reservations that the caller may change. One that records parcels comes first."""

    @property
    def next_key(self) -> str:
        """The idempotency key of the next reservation, on which all racing attempts agree."""
        last_id = self.reservations[-1].id if self.reservations else 0
        return f"checkout:{sha256(self.reference.encode()).hexdigest()[:32]}:{last_id}"

    def fence(self) -> Operations:
        """Return operations that fail if the order has changed, and give it a new version."""
        return [
            calls.amend(reservation, reservation.lines, if_version=reservation.version)
            for reservation in self.open
        ]

    def check_covers_shipped(self, basket: Basket) -> None:
        """Reject a basket that lacks shipped units. An empty one only cancels the rest."""
        shipped = self._shipped()
        if basket and Demand(basket).take(shipped) != shipped:
            raise ReservationClosed(
                f"The lines of {self.reference} must include the units that are already shipped. "
                "That includes returned units. Use a new order number for a new order.",
                state="fulfilled",
            )

    def check_keeps_parcels(self, basket: Basket, added: Basket) -> None:
        """Reject a basket whose open units would outlive the record of the shipped ones."""
        demand = self._unshipped(basket)
        if not demand.rest():
            return
        staying = [reservation for reservation in self.open if demand.take(reservation.lines)]
        if added:
            staying += self.open[:1]
        for reservation in self.reservations:
            if reservation.fulfilled and reservation not in staying:
                raise ReservationClosed(
                    f"All earlier goods of {self.reference} would be shipped or cancelled, which "
                    "ends the order. Use a new order number for the other goods.",
                    state="fulfilled",
                )

    def missing(self, basket: Basket) -> Basket:
        """Return the part of a basket that is neither shipped nor reserved."""
        demand = self._unshipped(basket)
        for reservation in self.open:
            demand.take(reservation.lines)
        return demand.rest()

    def keep_only(self, basket: Basket, added: Basket = ()) -> Operations:
        """Return operations that release everything beyond a basket, and commit the rest.

        The first reservation also gets the `added` lines.
        """
        demand = self._unshipped(basket)
        operations = []
        for reservation in self.open:
            kept = demand.take(reservation.lines)
            if reservation is self.open[0]:
                kept += added
            if not kept:
                operations.append(calls.release(reservation))
                continue
            if kept != reservation.lines:
                operations.append(calls.amend(reservation, kept))
            if reservation.state == "held":
                operations.append(calls.commit(reservation))
        return operations

    def fulfill(self, basket: Basket) -> Operations:
        """Return operations that ship the reserved part of a basket."""
        demand = self._unshipped(basket)
        operations = []
        for reservation in self.open:
            part = demand.take(reservation.lines)
            if part == reservation.lines:  # Listing them again could exceed a command's limit.
                operations.append(calls.fulfill(reservation))
            elif part:
                operations.append(calls.fulfill(reservation, part))
        return operations

    def merge_before_parcel(self, basket: Basket) -> Operations:
        """Return operations that merge several reservations, if a parcel leaves units open.

        A reservation that ends before its order could be archived, along with its shipped units.
        The merger is rejected as a whole if a backorder is waiting for the units.
        """
        committed = [reservation for reservation in self.open if reservation.state == "committed"]
        if len(committed) < 2 or not self.keep_only(basket):
            return []
        lines = [line for reservation in committed for line in reservation.lines]
        first, *others = committed
        return [*map(calls.release, others), calls.amend(first, lines)]

    def _shipped(self) -> Basket:
        return tuple(line for reservation in self.reservations for line in reservation.fulfilled)

    def _unshipped(self, basket: Basket) -> Demand:
        demand = Demand(basket)
        demand.take(self._shipped())
        return demand
