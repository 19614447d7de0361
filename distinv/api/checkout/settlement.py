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
from distinv.api.checkout import shipments
from distinv.api.checkout.baskets import Basket, Demand, includes, is_matched_by, without
from distinv.api.checkout.order_change import Operations, OrderChange
from distinv.api.checkout.order_stock import OrderStock, lines_of, read_order, read_reservations
from distinv.api.checkout.statements import Shipment, Statement
from distinv.api.checkout.supply import Supply
from distinv.api.history.reading import read_command
from distinv.errors import (
    IdempotencyKeyReused,
    InsufficientStock,
    Refused,
    Rejected,
    ReservationClosed,
    StaleVersion,
    UnknownReservation,
    VersionMismatch,
)
from distinv.model import Receipt, Reservation, datetime_of


@frozen
class Shop:
    """The settings that all orders of a shop share."""

    supply: Supply
    keep: int
    since_us: int | None


class _Overtaken(Exception):
    """The order has changed since it was read."""


class Settlement:
    def __init__(self, shop: Shop, reference: str, statement: Statement) -> None:
        self._shop = shop
        self._supply = shop.supply
        self._backend = shop.supply.backend
        self._reference = reference
        self._statement = statement
        self._known_seq = statement.read_at
        self.has_changed_stock = False

    async def run(self) -> None:
        """Settle the order. Raises StaleVersion if an answer to a reconciler is outdated."""
        is_done = False
        while not is_done:
            with suppress(_Overtaken):
                is_done = await self._step()

    async def _step(self) -> bool:
        """Read the order and send the next command. Return whether no other one is needed."""
        booked = await self._read()
        stock = await self._accept_shipments(booked)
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
            await self._reserve(stock, stock.unshipped(lines))
        return True

    # --- reading ------------------------------------------------------------------------------

    async def _read(self) -> OrderStock:
        stock = await read_order(self._backend, self._reference)
        if shipments.suggests_correction(stock, self._statement):
            stock = await read_order(self._backend, self._reference, search=True)
        if self._known_seq is None:
            return stock
        if stock.version > self._known_seq:  # Invariant 3.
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

    async def _accept_shipments(self, stock: OrderStock) -> OrderStock:
        """Check the stated shipments by invariants 7 and 8."""
        try:
            stock = shipments.with_dispute_settled(stock, self._statement)
        except ReservationClosed:
            await self._send(OrderChange(stock))  # The dispute may outlast the ledger's entries.
            raise
        return await shipments.with_earlier_shipments(
            self._backend, stock, self._statement, self._shop.since_us
        )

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
        if missing := stock.missing(shipment.total):
            await self._cover(stock, missing, shipment.time_us)
            return False
        occurred_at = None if shipment.time_us is None else datetime_of(shipment.time_us)
        change = OrderChange(stock)
        parcel = Demand(stock.unshipped(shipment.total))
        for reservation in stock.open:
            change.fulfill(reservation, parcel.take(reservation.lines), occurred_at)
        is_last = not without(self._statement.shipped, shipment.total)
        if is_last and change.ends_order and await self._try_to_grow(stock):
            return False
        try:
            await self._send(change)
        except VersionMismatch:
            if not await self._merge(stock):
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
            await self._send(change, needs_memo=not is_ordinary)
        except InsufficientStock:
            located = await self._supply.shippable(lines, counted)
            if without(lines, located):
                raise
            change = OrderChange(stock)
            change.create(calls.backorder(located, reference=self._reference))
            await self._send(change)

    async def _try_to_grow(self, stock: OrderStock) -> bool:
        """Reserve the rest of an order before a parcel ends its reservation, which saves a memo."""
        missing = stock.missing(self._statement.lines or ())
        if not missing or not self._statement.is_answer:
            return False
        try:
            await self._send(await self._extended(stock, _unchanged(stock), missing, keep=0))
        except Refused:
            return False  # The parcel is booked first, and a later step reports the problem.
        return True

    async def _merge(self, stock: OrderStock) -> bool:
        """Keep invariant 6 for an order of several carts, on servers that have no memos."""
        committed = [each for each in stock.open if each.state == "committed"]
        if len(committed) < 2:
            return False
        first, *others = committed
        change = OrderChange(stock)
        for reservation in others:
            change.keep(reservation, ())
        change.keep(first, lines_of(committed))
        await self._send(change)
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
            await self._send(change, renews=not statement.is_answer)  # Invariant 2.
        except InsufficientStock:
            if not (statement.may_wait and missing):
                raise
            await self._wait_for(stock, shares, missing, keep)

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
                return await self._send(change)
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

    # --- sending ------------------------------------------------------------------------------

    async def _send(
        self, change: OrderChange, *, renews: bool = False, needs_memo: bool = True
    ) -> None:
        """Apply a change, or raise _Overtaken. With `renews`, even an empty one is sent."""
        plain = change.without_memo()
        try:
            await self._send_fenced(change, change.operations(), renews)
        except VersionMismatch:
            # Servers before protocol 7 have no memos, so they can serve only the simple cases.
            if needs_memo and plain and not change.ends_order:
                raise
            await self._send_fenced(change, plain, renews)
        if plain:
            self.has_changed_stock = True

    async def _send_fenced(self, change: OrderChange, operations: Operations, renews: bool) -> None:
        """Send operations that take effect only if the order is as it was read (invariant 1)."""
        stock = change.stock
        if not (operations or (renews and stock.open)):
            return
        try:
            if stock.open:
                receipt = await self._backend.send(calls.execute(change.fence() + operations), None)
            else:
                receipt = await self._send_with_key(stock, operations)
        except (Rejected, UnknownReservation):
            await self._check_unchanged(stock)
            raise
        if self._known_seq is not None:
            self._known_seq = receipt.seq

    async def _send_with_key(self, stock: OrderStock, operations: Operations) -> Receipt:
        key = stock.next_key
        while True:
            with suppress(IdempotencyKeyReused):
                command = calls.execute(operations, idempotency_key=key)
                receipt = await self._backend.send(command, None)
                if not receipt.replayed:
                    return receipt
            await self._check_unchanged(stock)
            key += "+"  # The key has outlived its reservation, as it may after a salvage.

    async def _check_unchanged(self, stock: OrderStock) -> None:
        if await read_reservations(self._backend, self._reference) != stock.reservations:
            raise _Overtaken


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


def _holds_exactly(stock: OrderStock, basket: Basket) -> bool:
    """Return whether the shipped and the open units add up to a basket."""
    return is_matched_by(stock.unshipped(basket), lines_of(stock.open))
