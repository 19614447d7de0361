"""One run of the reconciler, which asks the shop about its orders and settles them.

Most orders are right already. The listing shows that for those without shipments, and dry runs show
it for the others, a window at a time. The remaining orders compete for goods, so they are read
again and corrected one after another.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from attrs import frozen

from distinv.api import paging
from distinv.api.backend import WINDOW, Backend
from distinv.api.kits import read_kits
from distinv.api.memos import WithMemo, list_with_memos
from distinv.checkout import doubts, queues
from distinv.checkout.baskets import Basket, is_matched_by, unlocated
from distinv.checkout.context import Shop
from distinv.checkout.kits import in_parts, possible_kits
from distinv.checkout.orders import lines_of
from distinv.checkout.settlement import DryRun, Settlement
from distinv.checkout.statements import OrderStatus, Statement, report_of
from distinv.errors import OutcomeUnknown, StaleVersion, Unavailable
from distinv.model import Reservation, ReservationState

type AskShop = Callable[[str], Awaitable[OrderStatus]]


@frozen
class OpenOrders:
    """The orders of a shop that have reserved goods or wait for goods."""

    read_at: int
    """The seq at which the listing began."""
    orders: dict[str, list[WithMemo]]
    """The committed and waiting reservations of each order, oldest first."""
    backorders: list[Reservation]
    """All waiting reservations, including those of others, oldest first."""

    @property
    def reservations(self) -> list[Reservation]:
        return [row.reservation for rows in self.orders.values() for row in rows]

    def rows_of(self, number: str) -> list[WithMemo]:
        return self.orders.get(number, [])

    def open_lines(self, number: str) -> Basket:
        return lines_of(row.reservation for row in self.rows_of(number))

    def is_waiting(self, number: str) -> bool:
        return any(row.reservation.state == "waiting" for row in self.rows_of(number))


async def list_open_orders(backend: Backend, prefix: str) -> OpenOrders:
    # In this order, a backorder that is committed meanwhile cannot be missed.
    read_at, waiting = await _list(backend, "waiting")
    _, committed = await _list(backend, "committed")
    rows = {row.id: row for row in waiting + committed}
    orders: dict[str, list[WithMemo]] = {}
    for _, row in sorted(rows.items()):
        reference = row.reservation.reference or ""
        if reference.startswith(prefix):
            orders.setdefault(reference.removeprefix(prefix), []).append(row)
    return OpenOrders(read_at, orders, [row.reservation for row in waiting])


async def _list(backend: Backend, state: ReservationState) -> tuple[int, list[WithMemo]]:
    """Return the seq of the first page, and the rows of all pages."""
    pages = [page async for page in paging.pages(backend, partial(list_with_memos, state))]
    return pages[0].as_of, [row for page in pages for row in page]


class _Outage(Exception):
    """Ends a run, because every further order would wait for the timeout too."""


class Reconciliation:
    def __init__(self, shop: Shop, prefix: str, ask: AskShop, grace_us: int) -> None:
        self._shop = shop
        self._prefix = prefix
        self._ask = ask
        self._grace_us = grace_us
        self._settlements: dict[str, Settlement] = {}
        self._unchecked: dict[str, Statement] = {}
        """The reports that wait for the window to fill, by order number."""
        self._to_reserve: list[str] = []
        self._preorders: dict[str, Statement] = {}
        """The reports of the orders that are right but wait for goods, by reference."""
        self._errors: list[Exception] = []

    async def run(self, named: Sequence[str]) -> list[str]:
        """Settle the open and the named orders, and return those whose stock has changed."""
        listed = await list_open_orders(self._shop.backend, self._prefix)
        try:
            await self._ask_and_ship([*listed.orders, *named], listed)
            for number in self._to_reserve:  # Invariant 12.
                with self._working_on(number):
                    await self._settlements[number].run()
            await self._review_levels(listed)
        except _Outage:
            pass
        except Unavailable:
            if not self._errors:  # Otherwise, this would hide the errors of the orders.
                raise
        if self._errors:
            raise ExceptionGroup(
                "Some orders are left for the next run of the reconciler", self._errors
            )
        return self._corrected()

    async def _ask_and_ship(self, numbers: list[str], listed: OpenOrders) -> None:
        try:
            for number in dict.fromkeys(numbers):
                with self._working_on(number):
                    await self._ask_about(number, listed)
                if len(self._unchecked) == WINDOW:
                    await self._check_and_ship(listed)
        except _Outage:
            # Reports are left only if the error came from the shop, which may use another cluster.
            await self._check_and_ship(listed)
            raise
        await self._check_and_ship(listed)

    async def _ask_about(self, number: str, listed: OpenOrders) -> None:
        report = await self._report_of(number, listed.read_at)
        if report is None:
            return
        if _agrees(report, listed.rows_of(number)):
            self._note_if_waiting(number, report, listed)
        else:
            self._settlement_of(number, report)
            self._unchecked[number] = report

    def _note_if_waiting(self, number: str, report: Statement, listed: OpenOrders) -> None:
        if listed.is_waiting(number):
            self._preorders[self._prefix + number] = report

    async def _check_and_ship(self, listed: OpenOrders) -> None:
        reports = self._unchecked
        self._unchecked = {}
        if reports:
            with self._working_on(next(iter(reports))):
                reports = await self._without_agreeing_kits(reports, listed)
        doubtful = [
            number for number in reports if not _differs(reports[number], listed.rows_of(number))
        ]
        outcomes: dict[str, DryRun | None] = {}
        if len(doubtful) > 1:  # A single dry run would save no round trip.
            with self._working_on(doubtful[0]):
                found = await self._shop.backend.run_each(partial(self._dry_run, listed), doubtful)
                outcomes = dict(zip(doubtful, found, strict=True))
        for number, report in reports.items():
            outcome = outcomes.get(number)
            with self._working_on(number):
                if outcome is None:
                    await self._ship(number, report)
                else:
                    self._settlements[number].accept(outcome)
                    self._note_if_waiting(number, outcome.statement, listed)

    async def _without_agreeing_kits(
        self, reports: dict[str, Statement], listed: OpenOrders
    ) -> dict[str, Statement]:
        """Drop the reports that differ from the listing only because it has their kits' parts."""
        skus = []
        for number, report in reports.items():
            if listed.rows_of(number) and not report.parcels:
                skus += possible_kits(report.lines or (), listed.open_lines(number))
        kits = await read_kits(self._shop.backend, skus)
        others = {}
        for number, report in reports.items():
            replaced = in_parts(report, kits)
            if _agrees(replaced, listed.rows_of(number)):
                self._note_if_waiting(number, replaced, listed)
            else:
                others[number] = report
        return others

    async def _dry_run(self, listed: OpenOrders, backend: Backend, number: str) -> DryRun | None:
        """Return the outcome for an order, or None if the order needs a real run."""
        try:
            outcome = await self._settlements[number].dry_run(backend)
        except Unavailable:
            raise
        except Exception:  # Usually NeedsCommand. The real run reports any other error.
            return None
        if outcome.error is not None and listed.is_waiting(number):
            return None  # A refused line must not keep the other items from their goods.
        return outcome

    async def _ship(self, number: str, report: Statement) -> None:
        """Do everything for an order that needs no new goods, and note what is left to do."""
        settlement = self._settlements[number]
        if not report.is_placed:
            await settlement.run()
            return
        if report.parcels:
            await settlement.book_parcels()
        self._to_reserve.append(number)

    async def _report_of(self, number: str, read_at: int) -> Statement | None:
        grace_from_us = self._shop.backend.clock_us() - self._grace_us if self._grace_us else None
        status = await self._ask(number)
        if not isinstance(status, OrderStatus):
            raise TypeError(f"The shop's function must return an OrderStatus, not {status!r:.60}.")
        if status.state == "pending":
            return None
        return report_of(status, read_at, grace_from_us)

    async def _serve_preorders(self, ready: list[Reservation]) -> None:
        """Reserve the goods that have arrived, or that this run has released."""
        for backorder in ready:
            reference = backorder.reference or ""
            report = self._preorders.pop(reference, None)
            if report is not None:
                number = reference.removeprefix(self._prefix)
                with self._working_on(number):
                    await self._settlement_of(number, report).run()

    async def _review_levels(self, listed: OpenOrders) -> None:
        """Read the levels of the open orders once, to find both shortfalls and arrivals."""
        supply = self._shop.supply
        if self._corrected():
            listed = await list_open_orders(supply.backend, self._prefix)
        backorders = listed.backorders if self._preorders else []
        waiting = lines_of(backorders)
        lines = lines_of(listed.reservations) + waiting + unlocated(waiting)
        levels = await supply.levels(supply.candidates(lines))
        doubts.warn_of_short_orders(listed.reservations, levels)
        await self._serve_preorders(queues.ready(supply, backorders, levels, self._preorders))

    def _settlement_of(self, number: str, report: Statement) -> Settlement:
        if number not in self._settlements:
            self._settlements[number] = Settlement(self._shop, self._prefix + number, report)
        return self._settlements[number]

    def _corrected(self) -> list[str]:
        return [
            number
            for number, settlement in self._settlements.items()
            if settlement.has_changed_stock
        ]

    @contextmanager
    def _working_on(self, number: str) -> Iterator[None]:
        try:
            yield
        except StaleVersion:
            pass  # The next run asks again.
        except Exception as error:
            error.add_note(f"While reconciling order {number}.")
            self._errors.append(error)
            if isinstance(error, Unavailable | OutcomeUnknown):
                raise _Outage from error


def _differs(report: Statement, rows: list[WithMemo]) -> bool:
    """Return whether the listing alone suggests a correction, so that a dry run would be wasted."""
    if not rows:
        return report.is_placed and not report.parcels
    if report.is_placed:
        return False
    is_shipped = bool(report.lines)
    return is_shipped or report.grace_from_us is None


def _agrees(report: Statement, rows: list[WithMemo]) -> bool:
    """Return whether the listing alone shows that an order is as the shop reports it."""
    if report.parcels or any(row.memo or row.reservation.fulfilled for row in rows):
        return False  # Only the ledger shows whether a shipment has been undone.
    return is_matched_by(report.lines or (), lines_of(row.reservation for row in rows))
