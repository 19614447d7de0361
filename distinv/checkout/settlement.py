"""The one operation of the checkout, which makes an order's stock agree with a statement.

Afterwards, the units that have left are booked once, and those that the order still wants are
reserved or waiting. Otherwise the shop gets an error that names what is missing.

Each step reads the order, and sends one atomic command. The caller may die at any point, and a
command that timed out may arrive at any later time. Invariants:

1. A command takes effect only if the order is as it was read. It checks the version of every open
   reservation. If there is none, racing commands share an idempotency key. Only beside a cart or a
   backorder made by hand can a late one add a reservation, which the next statement releases.
2. Every `reserve` gives the open reservations new versions, even if the basket is the same.
3. A reconciler notes the seq before it asks the shop, and discards the answer if someone else has
   changed the order since. By 1 and 2, an answer cannot release the goods of a later request.
4. Units that an order still wants are never released in between, because a backorder or the safety
   stock could claim them. An order therefore grows by `amend`.
5. The reference names the owner: `checkout:<shop>:<order>`, where the shop has no colon. Unlike a
   note or a key, the reference lasts as long as the reservation. No other reservation is touched.
6. After each command, the open reservations alone give the order's shipped units. Ended ones and
   corrections can be archived, so the same command adds those to a `Memo` on the open ones.
7. No statement lowers the shipped units. Only a correction in the ledger does, and those units are
   booked again only after the shop has taken the order back to `placed`, or gives a later time.
8. An unknown order is shipped only if the stock cannot reflect its shipment yet.
"""

from __future__ import annotations

from contextlib import suppress

from attrs import evolve, frozen

from distinv.api import calls
from distinv.api.history.reading import read_command
from distinv.checkout import shipments
from distinv.checkout.baskets import Basket, Demand, includes, is_matched_by, unlocated, without
from distinv.checkout.order_change import OrderChange
from distinv.checkout.order_stock import OrderStock, lines_of, read_order
from distinv.checkout.order_writer import OrderWriter, Overtaken
from distinv.checkout.statements import Shipment, Statement
from distinv.checkout.supply import Supply
from distinv.errors import (
    InsufficientStock,
    Refused,
    ReservationClosed,
    StaleVersion,
)
from distinv.model import Reservation, datetime_of


@frozen
class Shop:
    """The settings that all orders of a shop share."""

    supply: Supply
    keep: int
    since_us: int | None


class Settlement:
    def __init__(self, shop: Shop, reference: str, statement: Statement) -> None:
        self._shop = shop
        self._supply = shop.supply
        self._backend = shop.supply.backend
        self._reference = reference
        self._statement = statement
        self._writer = OrderWriter(self._backend)

    @property
    def has_changed_stock(self) -> bool:
        return self._writer.has_changed_stock

    async def run(self) -> None:
        """Settle the order. Raises StaleVersion if an answer to a reconciler is outdated."""
        is_done = False
        while not is_done:
            with suppress(Overtaken):
                is_done = await self._step()

    async def _step(self) -> bool:
        """Read the order and send the next command. Return whether no other one is needed."""
        stock = await self._read()
        try:
            stock = shipments.with_dispute_settled(stock, self._statement)  # Invariant 7.
            return await self._advance(stock)
        except Refused:
            # The problem may outlast a correction's entries in the ledger.
            await self._writer.send(OrderChange(stock))
            raise

    async def _advance(self, booked: OrderStock) -> bool:
        shipments.check_locations_agree(booked, self._statement)
        stock = await shipments.with_earlier_shipments(  # Invariant 8.
            self._backend, booked, self._statement, self._shop.since_us
        )
        lines = self._statement.lines
        if lines is None and stock.shipped != booked.shipped:
            lines = booked.shipped + lines_of(stock.open)  # This releases the earlier shipment.
        elif lines and not includes(lines, booked.shipped):
            raise ReservationClosed(
                f"The lines of {self._reference} must include the units that are already shipped. "
                "That includes returned units. Use a new order number for a new order.",
                state="fulfilled",
            )
        if await self._is_in_grace(stock):
            return True
        for shipment in self._statement.shipments:
            if stock.unshipped(shipment.total):
                return await self._ship(stock, shipment)
        if lines is not None:
            wanted = stock.unshipped(lines)
            if await self._try_other_locations(stock, wanted):
                return False
            await self._reserve(stock, wanted)
        return True

    # --- reading ------------------------------------------------------------------------------

    async def _read(self) -> OrderStock:
        stock = await read_order(self._backend, self._reference)
        read_at = self._statement.read_at
        if read_at is None:
            return stock
        if stock.version > (self._writer.last_seq or read_at):  # Invariant 3.
            raise StaleVersion(
                f"{self._reference} has changed since it was read. Read it again, and only then "
                "look up its status.",
                current=stock.version,
            )
        # A reconciler leaves a cart to its customer, unless the order needs its goods.
        usable = [each for each in stock.open if each.state != "held"]
        demand = Demand(stock.unshipped(self._all_units()))
        demand.take(lines_of(usable))
        usable += [each for each in stock.open if each.state == "held" and demand.take(each.lines)]
        return evolve(stock, open=tuple(usable))

    def _all_units(self) -> Basket:
        return self._statement.lines or self._statement.shipped

    async def _is_in_grace(self, stock: OrderStock) -> bool:
        """Return whether the statement would correct a basket that has just been changed."""
        from_us = self._statement.grace_from_us
        if from_us is None or self.has_changed_stock:
            return False
        versions = [each.version for each in stock.open if each.state != "held"]
        if not versions or _holds_exactly(stock, self._all_units()):
            return False
        command = await read_command(self._backend, max(versions))
        return command is not None and command.time_us > from_us

    # --- shipping -----------------------------------------------------------------------------

    async def _ship(self, stock: OrderStock, shipment: Shipment) -> bool:
        """Take the next step for a shipment. Return whether that has settled the order."""
        shipments.check_has_happened(self._backend, self._reference, shipment)
        parcel = _as_ordered(stock, shipment.total, self._statement.lines or ())
        if missing := without(parcel, lines_of(stock.open)):
            await self._cover(stock, missing, shipment.time_us)
            return False
        occurred_at = None if shipment.time_us is None else datetime_of(shipment.time_us)
        change = OrderChange(stock)
        demand = Demand(parcel)
        for reservation in stock.open:
            change.fulfill(reservation, demand.take(reservation.lines), occurred_at)
        is_last = not without(self._statement.shipped, shipment.total)
        if is_last and change.ends_order and await self._try_to_grow(stock):
            return False
        try:
            await self._writer.send(change)
        except InsufficientStock:
            if not await self._try_other_locations(stock, parcel):
                raise
            return False
        if self._statement.lines is None:
            return True
        is_committed = all(each.state == "committed" for each in stock.open)
        return is_last and is_committed and _holds_exactly(stock, self._all_units())

    async def _cover(self, stock: OrderStock, lines: Basket, time_us: int | None) -> None:
        """Give units that have left a reservation, from which the next step ships them."""
        counted = await self._supply.counted_after(lines, time_us)
        lines = await self._supply.with_origins(lines, counted)
        is_ordinary = not stock.reversals_to and time_us is None
        try:
            change = await self._extended(stock, _unchanged(stock), lines, keep=0)
            await self._writer.send(change, needs_memo=not is_ordinary)
        except InsufficientStock:
            located = await self._supply.shippable(lines, counted)
            if without(lines, located):
                raise
            change = OrderChange(stock)
            change.create(calls.backorder(located, reference=self._reference))
            await self._writer.send(change)

    async def _try_to_grow(self, stock: OrderStock) -> bool:
        """Reserve the rest of an order before a parcel ends its reservation, which saves a memo."""
        missing = stock.missing(self._statement.lines or ())
        if not missing or not self._statement.is_answer:
            return False
        try:
            await self._writer.send(await self._extended(stock, _unchanged(stock), missing, keep=0))
        except Refused:
            return False  # The parcel is booked first, and a later step reports the problem.
        return True

    # --- reserving ----------------------------------------------------------------------------

    async def _reserve(self, stock: OrderStock, wanted: Basket) -> None:
        """Make the open units equal to the wanted ones."""
        statement = self._statement
        demand = Demand(wanted)
        shares = [await self._share_of(reservation, demand) for reservation in stock.open]
        missing = demand.rest()
        # Once the shop has accepted an order, the safety stock no longer applies.
        keep = 0 if statement.is_answer else self._shop.keep
        try:
            change = await self._extended(stock, shares, missing, keep)
            await self._writer.send(change, renews=not statement.is_answer)  # Invariant 2.
        except InsufficientStock:
            if not (statement.may_wait and missing):
                raise
            await self._wait_for(stock, shares, missing, keep)

    async def _try_other_locations(self, stock: OrderStock, wanted: Basket) -> bool:
        """Reserve wanted units that wait at one location, but have arrived at another."""
        if len(self._supply.locations) < 2:
            return False
        demand = Demand(wanted)
        shares = _unchanged(stock)
        for index, reservation in enumerate(stock.open):
            if reservation.state != "waiting":
                demand.take(reservation.lines)
                continue
            fixed = tuple(line for line in demand.rest() if line.location)
            movable = without(demand.take(reservation.lines), fixed)
            lacking = without(movable, await self._supply.arrived(reservation))
            if found := await self._supply.available(unlocated(lacking), keep=0):
                moved = Demand(unlocated(found)).take(lacking)
                shares[index] = evolve(shares[index], lines=without(reservation.lines, moved))
                await self._writer.send(await self._extended(stock, shares, found, keep=0))
                return True
        return False

    async def _share_of(self, reservation: Reservation, demand: Demand) -> _Share:
        """Decide what a reservation keeps of an order's demand, and whether it is committed."""
        if reservation.state != "waiting" or not demand.rest():
            return _Share(reservation, demand.take(reservation.lines), is_firm=True)
        arrived = await self._supply.arrived(reservation)
        if not (self._statement.may_wait or self._statement.is_answer):
            # The shop is about to charge for goods that it takes to be there.
            return _Share(reservation, demand.take(arrived), is_firm=True)
        lines = demand.take(reservation.lines)
        return _Share(reservation, lines, is_firm=includes(arrived, lines))

    async def _wait_for(
        self, stock: OrderStock, shares: list[_Share], missing: Basket, keep: int
    ) -> None:
        """Reserve the available part of the missing units, and backorder the others."""
        available = await self._supply.available(missing, keep)
        while True:
            change = await self._extended(stock, shares, available, keep=0)
            if lacking := self._supply.at_first_location(without(missing, available)):
                change.create(calls.backorder(lacking, reference=self._reference))
            try:
                return await self._writer.send(change)
            except InsufficientStock:
                if not available:
                    raise
                available = ()  # Another sale came first, so wait for all of them.

    async def _extended(
        self, stock: OrderStock, shares: list[_Share], missing: Basket, keep: int
    ) -> OrderChange:
        """Return the change that leaves each reservation its share, and adds the missing units."""
        growing = next((each for each in shares if each.can_grow), None)  # Invariant 4.
        added = () if growing is None else await self._locate(missing, keep)
        change = OrderChange(stock)
        for share in shares:
            lines = share.lines + added if share is growing else share.lines
            change.keep(share.reservation, lines)
            if lines and share.is_firm and share.reservation.state != "committed":
                change.commit(share.reservation)
        if missing and not added:  # This is a new order, or the servers will report the shortage.
            locations = self._supply.locations
            change.create(
                calls.reserve(
                    missing, locations=locations, keep=keep, commit=True, reference=self._reference
                )
            )
        return change

    async def _locate(self, lines: Basket, keep: int) -> Basket:
        """Choose locations for `amend`, which cannot do so. Return nothing if units are lacking."""
        has_choice = len(self._supply.locations) != 1 and not all(line.location for line in lines)
        if not (keep or has_choice):
            return self._supply.at_first_location(lines)
        located = await self._supply.available(lines, keep)
        return () if without(lines, located) else located


@frozen
class _Share:
    """The lines that an open reservation keeps."""

    reservation: Reservation
    lines: Basket
    is_firm: bool
    """Whether the reservation is to be committed afterwards."""

    @property
    def can_grow(self) -> bool:
        """Whether `amend` would reserve additional units for the order."""
        return self.is_firm and self.reservation.state != "waiting"


def _unchanged(stock: OrderStock) -> list[_Share]:
    return [_Share(each, each.lines, is_firm=each.state == "committed") for each in stock.open]


def _as_ordered(stock: OrderStock, total: Basket, lines: Basket) -> Basket:
    """Return the unbooked units of a shipment, at the locations that the order's lines name."""
    parcel = Demand(stock.unshipped(total))
    wanted = stock.unshipped(lines)
    flexible = {line.sku for line in wanted if not line.location}
    fixed = Demand(line for line in wanted if line.sku not in flexible)
    reserved = fixed.take(lines_of(stock.open))
    return parcel.take(reserved + fixed.rest()) + parcel.rest()


def _holds_exactly(stock: OrderStock, basket: Basket) -> bool:
    """Return whether the shipped and the open units add up to a basket."""
    return is_matched_by(stock.unshipped(basket), lines_of(stock.open))
