"""The calls of a checkout, which turn their arguments into statements, and the reconciler."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from functools import partial
from typing import TypeAlias
from uuid import UUID

from attrs import frozen

from distinv.api import paging, query_builders
from distinv.api.arguments import duration_us, names_of, seconds_of, time_us_of
from distinv.api.backend import Backend
from distinv.api.memos import WithMemo, list_with_memos
from distinv.checkout.baskets import basket_of, is_matched_by
from distinv.checkout.order_stock import is_open, lines_of, read_reservations
from distinv.checkout.settlement import Settlement, Shop
from distinv.checkout.statements import (
    OrderNumber,
    OrderStatus,
    Shipment,
    Statement,
    statement_of,
)
from distinv.checkout.supply import Supply
from distinv.errors import InvalidRequest, OutcomeUnknown, StaleVersion, Unavailable
from distinv.model import Lines, Reservation, ReservationState

AskShop: TypeAlias = Callable[[str], Awaitable[OrderStatus]]


@frozen
class OpenOrders:
    """The orders of a shop that have reserved goods or wait for goods."""

    read_at: int
    """The seq at which the listing began."""
    orders: dict[str, list[WithMemo]]
    """The committed and waiting reservations of each order, oldest first."""
    backorders: list[Reservation]
    """All waiting reservations, including those of others, oldest first."""


class CheckoutSteps:
    """The implementation of both `Checkout` classes, which document the methods."""

    def __init__(
        self,
        backend: Backend,
        shop: str,
        locations: Sequence[str],
        keep: int,
        since: datetime | None = None,
    ) -> None:
        if backend.is_partitioned:
            raise InvalidRequest(
                "Checkout cannot use a partitioned client, because a reservation cannot span "
                "partitions. Keep the shop's items in one cluster."
            )
        if not isinstance(shop, str) or not shop or ":" in shop:
            raise InvalidRequest(f"The shop must be a name without a colon, not {shop!r:.60}.")
        self._backend = backend
        self._prefix = f"checkout:{shop}:"
        self._supply = Supply(backend, names_of("locations", locations))
        self._shop = Shop(self._supply, keep, None if since is None else time_us_of(since))

    def reference(self, order: OrderNumber) -> str:
        return self._prefix + _text_of(order)

    async def settle(self, order: OrderNumber, statement: Statement) -> bool:
        """Make an order's stock agree with a statement, and return whether that changed it."""
        settlement = Settlement(self._shop, self.reference(order), statement)
        await settlement.run()
        return settlement.has_changed_stock

    async def reserve(self, order: OrderNumber, lines: Lines, preorder: bool = False) -> None:
        status = OrderStatus("placed", basket_of(lines), preorder=preorder)
        await self.settle(order, statement_of(status))

    async def ship(
        self, order: OrderNumber, lines: Lines, occurred_at: datetime | None = None
    ) -> None:
        number = _text_of(order)
        shipment = Shipment.of(lines, occurred_at)
        if shipment.total:
            await self.settle(number, Statement(None, (shipment,)))

    # --- availability -------------------------------------------------------------------------

    async def available(self, order: OrderNumber | None, sku: str) -> int:
        (units,) = (await self.sellable(order, [sku])).values()
        return units

    async def sellable(self, order: OrderNumber | None, skus: Iterable[str]) -> dict[str, int]:
        names = names_of("skus", skus)
        if order is None:
            return await self._sellable_to_anyone(names)
        reference = self.reference(order)
        reservations = await read_reservations(self._backend, reference)
        while True:
            units = await self._sellable_to_anyone(names)
            before = reservations
            reservations = await read_reservations(self._backend, reference)
            if reservations == before:  # Otherwise, units may count twice or never.
                break
        for reservation in filter(is_open, reservations):
            lines = reservation.lines
            if reservation.state == "waiting":
                lines = await self._supply.arrived(reservation)
            for line in lines:
                if line.sku in units:
                    units[line.sku] += line.quantity
        return units

    async def _sellable_to_anyone(self, skus: Sequence[str]) -> dict[str, int]:
        locations = self._supply.locations
        keep = self._shop.keep
        if len(skus) > 1:
            many = query_builders.sellable(skus, locations=locations, keep=keep)
            return await self._backend.query_fully(many)
        units = {}
        for sku in skus:  # Servers before protocol 7 know only this query.
            one = query_builders.available(sku, locations=locations, keep=keep)
            units[sku] = await self._backend.query_fully(one)
        return units

    # --- the reconciler -----------------------------------------------------------------------

    async def open_orders(self) -> OpenOrders:
        # In this order, a backorder that is committed meanwhile cannot be missed.
        read_at, waiting = await self._list("waiting")
        _, committed = await self._list("committed")
        rows = {row.id: row for row in waiting + committed}
        orders: dict[str, list[WithMemo]] = {}
        for _, row in sorted(rows.items()):
            reference = row.reservation.reference or ""
            if reference.startswith(self._prefix):
                orders.setdefault(reference.removeprefix(self._prefix), []).append(row)
        return OpenOrders(read_at, orders, [row.reservation for row in waiting])

    async def _list(self, state: ReservationState) -> tuple[int, list[WithMemo]]:
        """Return the seq of the first page, and the rows of all pages."""
        listing = paging.pages(self._backend, partial(list_with_memos, state))
        pages = [page async for page in listing]
        return pages[0].as_of, [row for page in pages for row in page]

    async def reconcile(
        self, ask: AskShop, grace: float | timedelta, orders: Iterable[OrderNumber] = ()
    ) -> list[str]:
        grace_us = grace_us_of(grace)
        if isinstance(orders, str | bytes) or not isinstance(orders, Iterable):
            raise InvalidRequest(f"orders must be a list of order numbers, not {orders!r:.60}.")
        named = list(map(_text_of, orders))
        listed = await self.open_orders()
        run = _Run()
        for order in dict.fromkeys([*listed.orders, *named]):
            with run.working_on(order):
                statement = await self._ask(ask, order, listed.read_at, grace_us)
                if statement is not None:
                    await self._compare(run, order, statement, listed.orders.get(order, []))
            if run.has_met_outage:
                break
        if run.preorders and not run.has_met_outage:
            await self._serve_preorders(run, listed.backorders)
        if run.errors:
            raise ExceptionGroup(
                "Some orders are left for the next run of the reconciler", run.errors
            )
        return run.corrected

    async def _ask(self, ask: AskShop, order: str, read_at: int, grace_us: int) -> Statement | None:
        grace_from_us = self._backend.clock_us() - grace_us if grace_us else None
        status = await ask(order)
        if not isinstance(status, OrderStatus):
            raise TypeError(f"The shop's function must return an OrderStatus, not {status!r:.60}.")
        if status.state == "pending":
            return None
        return statement_of(status, read_at, grace_from_us)

    async def _compare(
        self, run: _Run, order: str, statement: Statement, rows: list[WithMemo]
    ) -> None:
        """Correct an order, unless the listing already shows that it agrees with the shop."""
        reservations = [row.reservation for row in rows]
        # Only the ledger shows whether a shipment has been undone.
        has_shipments = any(row.memo or row.reservation.fulfilled for row in rows)
        has_same_units = is_matched_by(statement.lines or (), lines_of(reservations))
        if has_shipments or statement.shipments or not has_same_units:
            await self._correct(run, order, statement)
        elif any(reservation.state == "waiting" for reservation in reservations):
            run.preorders[self.reference(order)] = statement

    async def _correct(self, run: _Run, order: str, statement: Statement) -> None:
        settlement = Settlement(self._shop, self.reference(order), statement)
        with suppress(StaleVersion):
            await settlement.run()
        if settlement.has_changed_stock:
            run.corrected.append(order)

    async def _serve_preorders(self, run: _Run, backorders: list[Reservation]) -> None:
        """Reserve the goods that have arrived, or that this run has released."""
        if run.corrected:
            _, rows = await self._list("waiting")
            backorders = [row.reservation for row in rows]
        for backorder in await self._supply.ready(backorders):
            reference = backorder.reference or ""
            if reference in run.preorders and not run.has_met_outage:
                order = reference.removeprefix(self._prefix)
                with run.working_on(order):
                    await self._correct(run, order, run.preorders.pop(reference))


class _Run:
    """The results of one run of the reconciler."""

    def __init__(self) -> None:
        self.corrected: list[str] = []
        self.errors: list[Exception] = []
        self.preorders: dict[str, Statement] = {}
        """The answers for the orders that are right but wait for goods, by reference."""
        self.has_met_outage = False
        """Whether to stop, because every further order would wait for the timeout too."""

    @contextmanager
    def working_on(self, order: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            error.add_note(f"While reconciling order {order}.")
            self.errors.append(error)
            self.has_met_outage = isinstance(error, Unavailable | OutcomeUnknown)


def grace_us_of(grace: float | timedelta) -> int:
    return 0 if seconds_of(grace) == 0 else duration_us("grace", grace)


def _text_of(order: OrderNumber) -> str:
    if isinstance(order, bool) or not isinstance(order, str | int | UUID) or order == "":
        raise InvalidRequest(
            f"An order number must be a nonempty str, an int or a UUID, not {order!r:.60}."
        )
    return f"{order}"
