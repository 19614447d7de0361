"""Send the commands of orders, several at a time.

Each command is planned from the ledger entries of its order, and its idempotency key is derived
from those entries. An import can therefore be repeated, resumed or overlapped by another at any
time: a command whose plan is outdated finds its key used, and the order is planned again.
The record of a cancellation is such a command too, so it cannot overlook a concurrent sale.
"""

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import chain
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from distinv._util.messages import Message, text_of
from distinv.api.backend import Backend
from distinv.api.calls import Call
from distinv.errors import (
    AlreadyExists,
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    QuantityExceeded,
    Rejected,
    ReservationClosed,
    StaleVersion,
    Unavailable,
    VersionMismatch,
)
from distinv.files.booking.history.quantities import units_of
from distinv.files.booking.jobs.importing import (
    ATTEMPTS_MAX,
    IN_FLIGHT_MAX,
    ShowProgress,
    in_parts,
    read_parts,
)
from distinv.files.booking.orders.books.ledger import order_key
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.comparing.planner import Planner
from distinv.files.booking.orders.comparing.restocking import Restocking
from distinv.files.booking.orders.reading.order import ORDERED, FileOrder
from distinv.files.booking.orders.sending.importing import OrderImport
from distinv.files.booking.orders.sending.order_groups import references_of
from distinv.files.booking.stock.preview import sum_by_level
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import Accepted

REJECTIONS = (Rejected, NotFound, InvalidRequest, PermissionDenied, VersionMismatch)
_OUTDATED = (IdempotencyKeyReused, ReservationClosed, StaleVersion)
"""The errors of a command whose order another import or a person has changed meanwhile."""
_KEEPS_CHANGING = Message("this order keeps changing in the ledger; import it again")
_ROWS_IN_FLIGHT_MAX = 1_000
"""Large orders get a smaller window, because other clients' commands wait behind them."""
_ORDERS_AT_ONCE = 25
"""Number of orders that are handed to the backend together. Each still has its own command."""
_ROWS_PLANNED_AHEAD = 100
"""Plans that wait longer survive the young garbage collections, and so cause full ones."""


class _InFlight(Struct, frozen=True):
    """A command that has been sent, with the backend's handle for awaiting its outcome."""

    order: FileOrder
    plan: OrderPlan
    call: Call[Accepted]
    begun: Any
    rows: int
    """The size of the command."""


class _Window:
    """The commands in flight, the oldest first."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._size = backend.window()
        self._commands: deque[_InFlight] = deque()
        self._rows = 0

    def __bool__(self) -> bool:
        return bool(self._commands)

    def add(self, sent: _InFlight) -> None:
        self._commands.append(sent)
        self._rows += sent.rows

    def take_oldest(self) -> _InFlight:
        sent = self._commands.popleft()
        self._rows -= sent.rows
        return sent

    def has_room_for(self, commands: int) -> bool:
        """Return whether more commands may be sent before the oldest has completed."""
        # A few commands are always allowed, however large. Waiting for a buffered command would
        # force its commit, which the following commands could otherwise share.
        count = len(self._commands)
        if not count or count + commands <= IN_FLIGHT_MAX:
            return True
        if self._backend.is_buffered(self._commands[0].begun):
            return True
        return count + commands <= self._size and self._rows < _ROWS_IN_FLIGHT_MAX


class OrderSender:
    """Sends orders that the preview has accepted, and tallies their outcomes."""

    def __init__(
        self, backend: Backend, job: OrderImport, planner: Planner, restocking: Restocking
    ) -> None:
        self._backend = backend
        self._job = job
        self._ledger = job.ledger
        self._planner = planner
        self._restocking = restocking
        self.last_to_read: dict[str, FileOrder] = {}
        """For each reference, the last order whose plan depends on it."""

    async def refresh(self, orders: Sequence[FileOrder]) -> None:
        """Read the latest entries of some orders, and of the sales that they return.

        A till or another import may have booked some since the preview.
        """
        if self._backend.is_partitioned:
            await self._backend.run_each(_complete_across_partitions, orders)
        await self._ledger.refresh(chain.from_iterable(map(references_of, orders)))

    async def send_plain_sales(
        self, planned: Iterable[tuple[FileOrder, OrderPlan]], show: ShowProgress, *, skip: bool
    ) -> None:
        """Sell or reserve the orders without ledger entries. Several are sent at once."""
        job = self._job
        backend = self._backend
        in_flight = _Window(backend)
        # Building a part's commands in a row is faster than building each right before sending it.
        sales = (
            (order, plan, job.commands.sale(plan, self._ledger.next_key(order.reference)))
            for order, plan in planned
        )
        parts = in_parts(sales, lambda sale: len(sale[0].rows["sold"]), _ROWS_PLANNED_AHEAD)
        size = min(_ORDERS_AT_ONCE, backend.window())
        groups = (list(in_parts(part, lambda sale: 1, size)) for part in parts)
        async for group in read_parts(backend, groups):
            while not in_flight.has_room_for(len(group)):
                await self._complete(in_flight.take_oldest())
                show(job.tally.settled, job.first_pass.lines)
            if job.tally.rejected and not skip:
                break
            handles = await backend.begin_each([call for _, _, call in group])
            for (order, plan, call), begun in zip(group, handles, strict=True):
                in_flight.add(_InFlight(order, plan, call, begun, len(order.rows["sold"])))
        while in_flight:
            await self._complete(in_flight.take_oldest())
            show(job.tally.settled, job.first_pass.lines)

    async def record(self, call: Call[Accepted], sold: Sequence[ImportRow] = ()) -> None:
        """Send a command that belongs to no line of the file."""
        await self._outcome(call, await self._backend.begin(call, None), sold)

    async def record_cancellations(
        self, orders: Sequence[FileOrder], levels: Mapping[str, LevelKey]
    ) -> None:
        """Record settled orders as cancelled, each with an entry of 0 units at its level."""
        for _ in range(ATTEMPTS_MAX):
            references = [order.reference for order in orders]
            calls = [
                self._job.commands.cancelling(each, levels[each], self._ledger.next_key(each))
                for each in references
            ]
            handles = await self._backend.begin_each(calls)
            outdated = []
            for order, call, begun in zip(orders, calls, handles, strict=True):
                try:
                    await self._outcome(call, begun, ())
                except IdempotencyKeyReused:
                    outdated.append(order)
            orders = [order for order in outdated if await self._cancel_again(order)]
            if not orders:
                return
        raise InvalidRequest(_KEEPS_CHANGING)

    async def _cancel_again(self, order: FileOrder) -> bool:
        """Take back what another import has booked. Return whether a record is still needed."""
        job = self._job
        self._ledger.reservations.watch(order.reference)
        await self.refresh([order])
        self._planner.fill_in(order)
        job.unsettle(order)
        await self.book([order], skip=True)
        is_accepted = job.tally.rejected.keys().isdisjoint(order.lines)
        return is_accepted and self._planner.is_unrecorded_cancellation(order)

    async def _complete(self, sale: _InFlight) -> None:
        """Wait for the sale of an order that the ledger did not have."""
        order = sale.order
        try:
            outcome = await self._outcome(sale.call, sale.begun, sale.plan.sale)
        except (*_OUTDATED, QuantityExceeded):
            self._ledger.reservations.watch(order.reference)
            await self.book([order], skip=True)
        except REJECTIONS as error:
            self._reject(order, sale.plan, error)
        else:
            if not outcome.replayed:
                is_partial = sale.plan.fulfills and len(sale.plan.sale) < len(order.rows["sold"])
                order.applied.update(
                    _changed_lines(order, sale.plan) if is_partial else order.lines
                )
                self._job.count_reserving(sale.plan)
            self._job.settle(order, sale.plan)

    async def book(self, orders: Sequence[FileOrder], *, skip: bool) -> None:
        """Plan independent orders from their latest entries, until they need no more commands."""
        for _ in range(3 * ATTEMPTS_MAX):  # An order needs up to three commands.
            await self.refresh(orders)
            await self._restocking.refresh(orders)
            orders = await self._send_next_commands(orders, skip=skip)
            if not orders:
                return
            skip = True  # A rejection must not leave other orders half booked.
        for order in orders:
            self._reject(order, OrderPlan(), InvalidRequest(_KEEPS_CHANGING))

    async def _send_next_commands(
        self, orders: Sequence[FileOrder], *, skip: bool
    ) -> list[FileOrder]:
        """Send one command for each order that needs any. Return the orders to plan again."""
        job = self._job
        unfinished = []
        in_flight = _Window(self._backend)

        async def complete_oldest() -> None:
            sent = in_flight.take_oldest()
            # An order can need a further command, such as a return after its sale. It is also
            # planned again if another import has changed it meanwhile.
            if not await self._complete_change(sent):
                unfinished.append(sent.order)

        for order in orders:
            while not in_flight.has_room_for(1):
                await complete_oldest()
            # Without `skip`, the first rejected line stops the import. The commands that are
            # already in flight are still completed below.
            if job.tally.rejected and not skip:
                break
            plan = self._planner.plan(order, {})
            if plan.is_settled:
                job.settle(order, plan)
            elif job.accept_or_reject(order, plan):
                try:
                    in_flight.add(await self._begin_next_command(order, plan))
                except REJECTIONS as error:
                    self._reject(order, plan, error)
        while in_flight:
            await complete_oldest()
        return unfinished

    async def _begin_next_command(self, order: FileOrder, plan: OrderPlan) -> _InFlight:
        key = self._ledger.next_key(order.reference)
        plan = plan.next_step()
        if plan.reserving:
            self._ledger.reservations.watch(order.reference)
        if not plan.back:
            call = self._job.commands.sale(plan, key)
        elif recorded := [back for back in plan.back if not back.adds_stock]:
            # Partitions cannot book these adjustments in one command with receipts.
            plan = OrderPlan(back=recorded)
            call = self._job.commands.taking_back(order, plan, key)
        else:
            call = self._job.commands.taking_back(order, self.feasible(order, plan), key)
        rows = len(plan.sale or plan.back or order.lines)
        return _InFlight(order, plan, call, await self._backend.begin(call, None), rows)

    async def _complete_change(self, sent: _InFlight) -> bool:
        """Wait for an order's command. Return whether the order is now settled or rejected."""
        order = sent.order
        plan = sent.plan
        try:
            outcome = await self._outcome(sent.call, sent.begun, plan.sale or plan.moved_back())
        except _OUTDATED:
            self._ledger.reservations.watch(order.reference)
            return False
        except AlreadyExists, QuantityExceeded:
            # The goods have come back meanwhile, perhaps under another reference.
            await self._ledger.load_reversals(self._planner.sales_to_reverse([order]))
            return False
        except REJECTIONS as error:
            self._reject(order, plan, error)
            return True
        # An earlier run or another import has sent this command, so the plan was outdated.
        if outcome.replayed:
            return False
        order.applied.update(_changed_lines(order, plan))
        self._job.count_reserving(plan)
        # Taking back is an order's last step, so only a later order needs to read its entries.
        is_last = all(self.last_to_read.get(name) is order for name in references_of(order))
        if plan.sells_or_reserves or not plan.back[0].adds_stock or not is_last:
            return False
        self._job.settle(order, plan)
        return True

    def feasible(self, order: FileOrder, plan: OrderPlan) -> OrderPlan:
        """Return the plan, changed to receive the goods whose sale must not be reversed."""
        if self._backend.is_partitioned:  # Partitions cannot reverse.
            return OrderPlan(back=[back._replace(seq=None) for back in plan.back])
        if plan.conversions:
            return plan
        own_sales = set()
        for reference in references_of(order):
            for sale in self._ledger.balance(reference).sold_by:
                if sale.import_id == self._job.import_id:
                    own_sales.add(sale.seq)
        # An undo may skip a command that reverses the import's own sale, as the two cancel out.
        # Such a command must therefore do nothing else, not even move goods to another location.
        if all(back.seq in own_sales and not back.changes_location for back in plan.back):
            return plan
        goods = [back._replace(seq=None) if back.seq in own_sales else back for back in plan.back]
        return OrderPlan(back=goods, exhausted=plan.exhausted)

    async def _outcome(
        self, call: Call[Accepted], begun: Any, sold: Sequence[ImportRow], attempt: int = 1
    ) -> Accepted:
        """Wait for the command that books `sold`, and resend it while its outcome is unknown."""
        try:
            outcome: Accepted = await self._backend.end(begun)
        except (Unavailable, OutcomeUnknown) as error:
            if attempt < ATTEMPTS_MAX:  # The idempotency key makes a retry safe.
                begun = await self._backend.begin(call, None)
                return await self._outcome(call, begun, sold, attempt + 1)
            if isinstance(error, OutcomeUnknown) and isinstance(error.__cause__, VersionMismatch):
                raise error.__cause__ from None  # No retry could settle this key.
            raise
        self._job.tally.seq = max(self._job.tally.seq, outcome.seq)
        # A replay after a retry is taken for this run's own command, whose reply was lost.
        is_earlier = outcome.replayed and attempt == 1
        if sold and not is_earlier:
            self._job.figures.add_booked(sum_by_level(sold, -1), outcome)
        return replace(outcome, replayed=is_earlier)

    def _reject(self, order: FileOrder, plan: OrderPlan, error: DistinvError) -> None:
        """Reject a whole order. A shortage is blamed on its lines, and any other error on all."""
        job = self._job
        if isinstance(error, InsufficientStock):
            job.reject_shortages(plan.sale, error.shortages)
        if job.tally.rejected.keys().isdisjoint(order.lines):
            for line in order.lines:
                job.tally.reject(line, error.code, text_of(error))
        job.reject_order(order)


async def _complete_across_partitions(backend: Backend, order: FileOrder) -> None:
    """Complete a sale that has reached only some of its partitions."""
    with suppress(OutcomeUnknown):
        await backend.resolve(order_key(order.reference), None)


def _changed_lines(order: FileOrder, plan: OrderPlan) -> list[int]:
    """Return the lines to report as applied once a command has been."""
    if plan.back and not plan.conversions:
        return [row.line for row in _causes(order, plan)]
    if plan.reserving is None:
        return [row.line for row in order.of("sold")]
    before = plan.reserving.units_before
    after = plan.reserving.units + units_of(plan.sale)
    changed = {sku for sku, _ in (before - after) + (after - before)}
    rows = [*plan.sale, *[row for row in order.of(*ORDERED) if row.sku in changed]]
    return [row.line for row in rows] or order.lines  # The cause may be a missing line.


def _causes(order: FileOrder, plan: OrderPlan) -> list[ImportRow]:
    """Return the rows to report as applied when a plan has taken goods back."""
    if any(back.cause == "amended" for back in plan.back):
        return order.of(*order.rows)  # The cause may be a missing line, so all rows stand for it.
    skus = {back.sku for back in plan.back}
    return [row for row in order.of("cancelled", "returned", "return") if row.sku in skus]
