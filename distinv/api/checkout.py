"""The checkout, which keeps the stock in step with a shop's orders, on any `Backend`.

Each step reads an order's reservations, and sends the difference as one atomic command. The caller
may die at any point, and a command that timed out may arrive at any later time. Invariants:

1. A command takes effect only if the order is as it was read. It checks the version of every open
   reservation. If there is none, racing commands share an idempotency key. Only beside a cart can
   a late one add a reservation, which the next step or the reconciler releases.
2. Every `reserve` gives the open reservations new versions, even if the basket is the same.
3. The reconciler reads an order before it asks the shop, and releases only what it has read. By 1
   and 2, an answer cannot release the goods of a request that began after it.
4. Units that an order still wants are never released in between, because a backorder or the safety
   stock could claim them. An order therefore grows by `amend`.
5. The reference names the owner: `checkout:<shop>:<order>`, where the shop has no colon. Unlike a
   note or a key, the reference lasts as long as the reservation. No other reservation is touched.
6. While an order waits for a shipment, its shipped units are recorded in open reservations. An
   ended one can be archived, and its units would then be shipped again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Literal, TypeAlias
from uuid import UUID

from attrs import field, frozen

from distinv.api import calls, paging, query_builders
from distinv.api.arguments import duration_us, names_of, seconds_of
from distinv.api.backend import Backend
from distinv.api.history.reading import read_command
from distinv.api.order_stock import Basket, Operations, OrderStock, basket_of
from distinv.errors import (
    IdempotencyKeyReused,
    InvalidRequest,
    OutcomeUnknown,
    Rejected,
    ReservationClosed,
    Unavailable,
    UnknownReservation,
)
from distinv.model import Line, Lines, Reservation, ReservationState

OrderNumber: TypeAlias = str | int | UUID


@frozen
class OrderStatus:
    """A shop's answer to `Checkout.reconcile`, which says what has become of an order."""

    state: Literal["pending", "placed", "shipped", "cancelled"]
    """`pending` leaves the order alone, `placed` keeps `lines` reserved, and `shipped` ships them.
    `cancelled` releases the goods, and is also the answer for an order that was never placed.
    """
    lines: Lines | None = None
    """All stocked lines of the order. Required for `placed` and `shipped`, and otherwise unused."""
    shipped: Lines = field(default=(), kw_only=True)
    """The units that have left so far, if a `placed` or `cancelled` order is partly shipped."""

    def __attrs_post_init__(self) -> None:
        if self.state not in ("pending", "placed", "shipped", "cancelled"):
            raise InvalidRequest(
                f"The state must be pending, placed, shipped or cancelled, not {self.state!r}."
            )
        if self.lines is None and self.state in ("placed", "shipped"):
            raise InvalidRequest(f"The status of a {self.state} order must have its lines.")


AskShop: TypeAlias = Callable[[str], Awaitable[OrderStatus]]


class CheckoutSteps:
    """The implementation of both `Checkout` classes, which document the methods."""

    def __init__(self, backend: Backend, shop: str, locations: Sequence[str], keep: int) -> None:
        if backend.is_partitioned:
            raise InvalidRequest(
                "Checkout cannot use a partitioned client, because a reservation cannot span "
                "partitions. Keep the shop's items in one cluster."
            )
        if not isinstance(shop, str) or not shop or ":" in shop:
            raise InvalidRequest(f"The shop must be a name without a colon, not {shop!r:.60}.")
        self._backend = backend
        self._prefix = f"checkout:{shop}:"
        self._locations = names_of("locations", locations)
        self._keep = keep

    def reference(self, order: OrderNumber) -> str:
        if isinstance(order, bool) or not isinstance(order, str | int | UUID) or order == "":
            raise InvalidRequest(
                f"An order number must be a nonempty str, an int or a UUID, not {order!r:.60}."
            )
        return f"{self._prefix}{order}"

    async def reserve(self, order: OrderNumber, lines: Lines) -> None:
        basket = basket_of(lines)
        while True:
            stock = await self._read(self.reference(order), with_carts=True)
            if basket:
                await self._check_nothing_undone(stock)
            changes = await self._changes(stock, basket, self._keep)
            if await self._apply(stock, changes):
                return

    async def available(self, order: OrderNumber | None, sku: str) -> int:
        query = query_builders.available(sku, locations=self._locations, keep=self._keep)
        if order is None:
            return await self._backend.query_fully(query)
        while True:
            stock = await self._read(self.reference(order), with_carts=True)
            units = await self._backend.query_fully(query)
            if not await self._has_changed(stock):  # Otherwise, units may count twice or never.
                break
        for reservation in stock.open:
            units += sum(line.quantity for line in reservation.lines if line.sku == sku)
        return units

    async def ship(self, order: OrderNumber, lines: Lines) -> None:
        reference = self.reference(order)
        basket = basket_of(lines)
        if not basket:
            return
        while True:
            stock = await self._read(reference, with_carts=True)
            if not stock.reservations:
                raise UnknownReservation(
                    f"Cannot ship {reference}: it was never reserved, or has been archived."
                )
            await self._check_nothing_undone(stock)
            if missing := stock.missing(basket):
                await self._apply(stock, self._reservation(stock, missing, keep=0))
                continue
            if merger := stock.merge_before_parcel(basket):
                await self._apply(stock, merger)  # Invariant 6.
                continue
            shipments = stock.fulfill(basket)
            if not shipments or await self._apply(stock, shipments):
                return

    async def reconcile(self, ask: AskShop, grace: float | timedelta) -> list[str]:
        grace_us = 0 if seconds_of(grace) == 0 else duration_us("grace", grace)
        corrected = []
        errors = []
        for order in await self._open_orders():
            try:
                if await self._reconcile_order(order, ask, grace_us):
                    corrected.append(order)
            except Exception as error:
                error.add_note(f"While reconciling order {order}.")
                errors.append(error)
                if isinstance(error, Unavailable | OutcomeUnknown):
                    break  # In an outage, every further order would wait for the timeout too.
        if errors:
            raise ExceptionGroup("Some orders are left for the next run of the reconciler", errors)
        return corrected

    async def _reconcile_order(self, order: str, ask: AskShop, grace_us: int) -> bool:
        """Make one order's stock agree with the shop, and return whether that changed it."""
        stock = await self._read(self.reference(order), with_carts=False)  # Invariant 3.
        if not stock.open:
            return False
        asked_us = self._backend.clock_us()
        status = await ask(order)
        if not isinstance(status, OrderStatus):
            raise TypeError(f"The shop's function must return an OrderStatus, not {status!r:.60}.")
        if status.state == "pending":
            return False
        wanted, shipped = _wanted_and_shipped(status)
        if wanted:
            await self._check_nothing_undone(stock)
        # The shop has accepted this order, so the safety stock no longer applies.
        changes = await self._changes(stock, wanted, keep=0)
        if changes:
            if grace_us and await self._was_changed_after(stock, asked_us - grace_us):
                return False
            if not await self._apply(stock, changes):
                return False
        elif not stock.fulfill(shipped):
            return False
        await self.ship(order, shipped)
        return True

    async def _changes(self, stock: OrderStock, basket: Basket, keep: int) -> Operations:
        """Return the operations after which the shipped and reserved units equal the basket."""
        stock.check_covers_shipped(basket)
        missing = stock.missing(basket)
        added = await self._locate(missing, keep) if stock.open else ()
        operations = stock.keep_only(basket, added)  # Invariant 4.
        if missing and not added:  # This is a new order, or the servers will report the shortage.
            operations += self._reservation(stock, missing, keep)
        if operations:
            stock.check_keeps_parcels(basket, added)  # Invariant 6.
        return operations

    async def _locate(self, lines: Basket, keep: int) -> Basket:
        """Choose locations for `amend`, which cannot do so. Return nothing if units are lacking."""
        located = []
        for line in lines:
            locations = [line.location] if line.location else self._locations
            rest = line.quantity
            for location in locations:
                share = rest
                if keep or len(locations) > 1:
                    query = query_builders.available(line.sku, locations=[location], keep=keep)
                    share = min(rest, await self._backend.query_fully(query))
                if share:
                    located.append(Line(line.sku, share, location))
                rest -= share
            if rest:
                return ()
        return tuple(located)

    async def _check_nothing_undone(self, stock: OrderStock) -> None:
        """Reject an order whose reservations list units as shipped that are on sale again."""
        if not any(reservation.fulfilled for reservation in stock.reservations):
            return
        entries = paging.rows(
            self._backend,
            lambda after, limit: query_builders.ledger(
                reference=stock.reference, after=after, limit=limit, read="linearizable"
            ),
        )
        undone = [entry.breakdown.get("sold", 0) async for entry in entries if entry.reverses]
        if sum(undone):
            raise ReservationClosed(
                f"A shipment of {stock.reference} was undone. Cancel the order, and reserve its "
                "goods under a new order number.",
                state="fulfilled",
            )

    def _reservation(self, stock: OrderStock, lines: Basket, keep: int) -> Operations:
        operation = calls.reserve(
            lines, locations=self._locations, keep=keep, commit=True, reference=stock.reference
        )
        return [operation]

    async def _apply(self, stock: OrderStock, operations: Operations) -> bool:
        """Apply operations, or return False if the order has changed since it was read."""
        try:
            if stock.open:
                await self._backend.send(calls.execute(stock.fence() + operations), None)
            elif operations:
                return await self._open(stock, operations)
        except Rejected:
            if await self._has_changed(stock):
                return False
            raise
        return True

    async def _open(self, stock: OrderStock, operations: Operations) -> bool:
        """Like `_apply`, for an order that has no open reservation, and thus no version."""
        key = stock.next_key
        while True:
            with suppress(IdempotencyKeyReused):
                command = calls.execute(operations, idempotency_key=key)
                receipt = await self._backend.send(command, None)
                if not receipt.replayed:
                    return True
            if await self._has_changed(stock):
                return False
            key += "+"  # The key has outlived its reservation, as it may after a salvage.

    async def _has_changed(self, stock: OrderStock) -> bool:
        return await self._list(reference=stock.reference) != stock.reservations

    async def _was_changed_after(self, stock: OrderStock, time_us: int) -> bool:
        last_seq = max(reservation.version for reservation in stock.open)
        command = await read_command(self._backend, last_seq)
        return command is not None and command.time_us > time_us

    async def _read(self, reference: str, *, with_carts: bool) -> OrderStock:
        reservations = await self._list(reference=reference)
        states = ("committed", "held") if with_carts else ("committed",)
        changeable = [reservation for reservation in reservations if reservation.state in states]
        changeable.sort(key=lambda reservation: not reservation.fulfilled)
        return OrderStock(reference, reservations, tuple(changeable))

    async def _open_orders(self) -> list[str]:
        orders = []
        for reservation in await self._list("committed"):
            reference = reservation.reference or ""
            if reference.startswith(self._prefix):  # Invariant 5.
                orders.append(reference.removeprefix(self._prefix))
        return list(dict.fromkeys(orders))

    async def _list(
        self, state: ReservationState | None = None, *, reference: str | None = None
    ) -> tuple[Reservation, ...]:
        rows = paging.rows(
            self._backend,
            lambda after, limit: query_builders.list_reservations(
                state, reference=reference, after=after, limit=limit, read="linearizable"
            ),
        )
        return tuple([reservation async for reservation in rows])


def _wanted_and_shipped(status: OrderStatus) -> tuple[Basket, Basket]:
    """Return all units of an order, and those among them that have left."""
    shipped = basket_of(status.shipped)
    if status.state == "cancelled":
        return shipped, shipped
    assert status.lines is not None
    lines = basket_of(status.lines)
    if status.state == "shipped":
        return lines, lines
    return lines, shipped
