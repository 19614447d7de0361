"""Preview and send an import of orders on top of a `Backend`.

Each command is planned from the ledger entries of its order, and its idempotency key is derived
from those entries. An import can therefore be repeated, resumed or overlapped by another at any
time: a command whose plan is outdated finds its key used, and the order is planned again.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import groupby, product
from typing import Any

from distinv.api import query_builders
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
    Unavailable,
    VersionMismatch,
)
from distinv.files.booking.importing import ATTEMPTS_MAX, IN_FLIGHT_MAX, in_parts
from distinv.files.orders.balance import Balance
from distinv.files.orders.importing import OrderImport, moved_back
from distinv.files.orders.ledger import OrderLedger, order_key
from distinv.files.orders.plan import Order, Plan, Planner
from distinv.files.reading.import_rows import ImportRow
from distinv.files.reading.spool import Spool
from distinv.files.reading.table import Table
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import MAIN

_REJECTIONS = (Rejected, NotFound, InvalidRequest, PermissionDenied, VersionMismatch)
_CANCELLATIONS_MAX = 100
"""Maximum number of cancelled orders that one command records."""
RECORDS_CANCELLATIONS = (
    "cancelled orders get a ledger entry of 0 units, so that an older export does not sell them"
)
"""The note of an import that has such entries to write, even if none of its lines is applied."""
_UNRECORDED = "cancelled orders are not recorded, so an older export would sell them"


class OrderBooking:
    """The caller must close it."""

    def __init__(self, backend: Backend, job: OrderImport, table: Table) -> None:
        self._backend = backend
        self._job = job
        self._ledger = OrderLedger(backend)
        self._planner = Planner(self._ledger, table, job.first_pass.has_locations)
        self._sales = Spool()
        """The orders that are simply to be sold."""
        self._others: list[Order] = []
        """The other orders that need a command. They go first, since they can add to the stock."""
        self._early: set[str] = set()
        """The orders that a return names. They are among the others, even if they are spooled."""
        self._cancelled: list[Order] = []
        """The cancelled orders that the ledger lacks. An older export would sell them."""

    def close(self) -> None:
        self._sales.close()

    # --- planning -------------------------------------------------------------------------------

    async def prepare(self) -> None:
        """Compare the file with the ledger, and preview the changes. This sends no commands."""
        backend, job = self._backend, self._job
        await self._ledger.load(await backend.run_blocking(job.references))
        await backend.run_blocking(self._sort_orders)
        for order in self._others if backend.is_partitioned else ():
            await self._refresh(order)
        await self._ledger.load_reversals(await backend.run_blocking(self._reversed_sales))
        plans = in_parts(self._plans(), lambda each: len(each[1].sale) + len(each[1].back))
        while part := await backend.run_blocking(partial(next, plans, None)):
            rows = [row for _, plan in part for row in (*plan.sale, *moved_back(plan))]
            await job.preview.load(backend, job.preview.unknown(rows))
            await backend.run_blocking(partial(job.simulate_plans, part))
        self._cancelled = [
            order
            for order in self._cancelled
            if job.tally.rejected.keys().isdisjoint(order.lines)
            and is_text(order.reference, LIMITS.reference_chars, 1)
        ]
        if self._cancelled and backend.claims is not None and not backend.claims.may("count"):
            job.first_pass.notes[f"{_UNRECORDED}: {backend.claims.lacks('count')}"] = None
            self._cancelled = []
        elif self._cancelled:
            job.first_pass.notes[RECORDS_CANCELLATIONS] = None

    def _sort_orders(self) -> None:
        job, planner, ledger = self._job, self._planner, self._ledger
        totals: dict[str, Counter[str]] = {}
        for order in job.orders():
            for line in planner.fill_in(order) if order.emptied else ():
                job.tally.ignored.pop(line, None)
            name = order.reference
            if order.is_cancelled and not (ledger.balance(name).sales or ledger.is_cancelled(name)):
                is_new = planner.table.options.archived_orders == "new" and not ledger.has(name)
                self._cancelled += [order] if is_new or not planner.is_unknown(order) else []
            if not order.rows:
                continue
            if order.rows.keys() != {"sold"}:
                totals[order.reference] = order.returned_in_total
            # The plan of a return may depend on a sale in a later line.
            plan = planner.shortcut(order) or planner.plan(order, {})
            if plan.is_settled and "return" not in order.rows:
                job.settle(order, plan)
            elif ledger.has(name) or order.rows.keys() != {"sold"}:
                self._others.append(order)
            elif job.accepts(order, plan):
                for row in plan.sale:
                    self._sales.add(row, 0)
        self._drop_included_returns(totals)
        # A return follows its sale, and precedes the sales that may need its goods.
        named = self._early = {name for order in self._others for name in order.sales_named()}
        self._others += [at for at in self._spooled() if at.reference in named] if named else []
        self._others.sort(key=lambda at: ("sold" in at.rows, at.reference not in named))
        place = {order.reference: at for at, order in enumerate(self._others)}
        self._others.sort(key=partial(_after_its_sales, place))

    def _drop_included_returns(self, totals: dict[str, Counter[str]]) -> None:
        """Ignore the separate returns whose units their order also reports as back."""
        returns: dict[tuple[str, str], list[tuple[Order, ImportRow]]] = {}
        for order in self._others:
            for row in order.of("return"):
                if (sale := order.sale_of(row)) in totals:
                    returns.setdefault((sale, row.sku), []).append((order, row))
        for (sale, sku), rows in returns.items():
            is_included = sum([row.quantity for _, row in rows]) <= totals[sale][sku]
            for order, row in rows if is_included else ():
                order.drop({row})
                if row.line not in order.lines:
                    self._job.tally.ignore(row.line, "of returns that their order also reports")
        self._others = [order for order in self._others if order.rows]

    def _reversed_sales(self, *orders: Order) -> set[tuple[int, str]]:
        """Return the seq and SKU of the sales that may have come back under other references."""
        found: set[tuple[int, str]] = set()
        for order in orders or self._others:
            states: dict[str, Balance] = {}
            skus = {each.key[0] for each in self._planner.plan(order, states).back}
            found.update(product([seq for each in states.values() for seq in each.sales], skus))
        return found

    async def _refresh(self, order: Order) -> None:
        """Read the latest entries of an order, and of the sales that it returns."""
        if self._backend.is_partitioned:
            # This completes a sale that has reached only some of its partitions.
            with suppress(OutcomeUnknown):
                await self._backend.resolve(order_key(order.reference), None)
        await self._ledger.refresh([order.reference, *order.sales_named()])

    def _spooled(self) -> Iterator[Order]:
        for reference, rows in groupby(self._sales, lambda row: row.about.reference):
            yield Order(reference, {"sold": list(rows)})

    def _plain_sales(self) -> Iterator[Order]:
        rejected = self._job.tally.rejected
        for order in self._spooled():
            if order.reference not in self._early and order.rows["sold"][0].line not in rejected:
                yield order

    def _plans(self) -> Iterator[tuple[Order, Plan]]:
        states: dict[str, Balance] = {}
        orders, self._others = self._others, []
        for order in orders:
            plan = self._planner.plan(order, states)
            if plan.is_settled:
                self._job.settle(order, plan)
            elif self._job.accepts(order, plan):
                self._others.append(order)
                yield order, plan
        for order in self._plain_sales():
            yield order, Plan(order.rows["sold"])

    # --- sending --------------------------------------------------------------------------------

    async def send(self, show: Callable[[int, int], object], *, skip: bool) -> None:
        backend, job = self._backend, self._job
        for order in self._others:
            if job.tally.rejected and not skip:
                return
            if order.lines[0] not in job.tally.rejected:
                await self._book(order)
                show(job.tally.settled, job.first_pass.lines)
        in_flight: deque[tuple[Order, Call[Accepted], Any]] = deque()
        parts = in_parts(self._plain_sales(), lambda order: len(order.rows["sold"]))
        ready: deque[Order] = deque()
        while ready or (ready := deque(await backend.run_blocking(partial(next, parts, ())))):
            if len(in_flight) == IN_FLIGHT_MAX:
                await self._complete(*in_flight.popleft())
                show(job.tally.settled, job.first_pass.lines)
            if job.tally.rejected and not skip:
                break
            order = ready.popleft()
            call = job.sale(order.rows["sold"], order_key(order.reference))
            in_flight.append((order, call, await backend.begin(call, None)))
        while in_flight:
            await self._complete(*in_flight.popleft())
            show(job.tally.settled, job.first_pass.lines)
        if self._cancelled and (skip or not job.tally.rejected):
            try:
                await self._record_cancellations()
            except _REJECTIONS as error:
                del job.first_pass.notes[RECORDS_CANCELLATIONS]
                job.first_pass.notes[f"{_UNRECORDED}: {error}"] = None

    async def _record_cancellations(self) -> None:
        """Use levels that exist, because a new one would show up as sold out in every listing."""
        backend, job = self._backend, self._job
        first = await backend.query(query_builders.list_levels(limit=1))
        items, _ = await backend.query(query_builders.item_rows("", None, 1))
        spare = [(at.sku, at.location) for at in first] or [(at.sku, MAIN) for at in items]
        if not spare:
            raise NotFound("the inventory has no items")
        for start in range(0, len(self._cancelled), _CANCELLATIONS_MAX):
            orders = self._cancelled[start : start + _CANCELLATIONS_MAX]
            keys = {order.reference: job.level_of(order) or spare[0] for order in orders}
            rows = await backend.query(query_builders.level_rows(sorted({*keys.values()})))
            used = {(at.sku, at.location) for at in rows if at.version}
            keys |= {name: spare[0] for name, key in keys.items() if key not in used}
            call = job.cancelling(keys)
            await self._outcome(call, await backend.begin(call, None))

    async def _complete(self, order: Order, call: Call[Accepted], begun: Any) -> None:
        """Wait for the sale of an order that the ledger did not have."""
        try:
            outcome = await self._outcome(call, begun)
        except IdempotencyKeyReused:
            await self._book(order)
        except _REJECTIONS as error:
            self._reject(order, Plan(order.rows["sold"]), error)
        else:
            order.applied.update(() if outcome.replayed else order.lines)
            self._job.settle(order, Plan())

    async def _book(self, order: Order) -> None:
        """Plan an order from its latest entries and send the next command, until none is needed."""
        job, ledger = self._job, self._ledger
        for _ in range(2 * ATTEMPTS_MAX):
            await self._refresh(order)
            plan, key = self._planner.plan(order, {}), ledger.next_key(order.reference)
            if plan.is_settled:
                return job.settle(order, plan)
            if not job.accepts(order, plan):
                return None
            try:
                if plan.sale:
                    call, rows = job.sale(plan.sale, key), order.of("sold")
                else:
                    call = job.taking_back(order, self._feasible(order, plan), key)
                    rows = _causes(order, plan)
                outcome = await self._outcome(call, await self._backend.begin(call, None))
            except IdempotencyKeyReused:
                continue
            except (AlreadyExists, QuantityExceeded):
                await ledger.load_reversals(self._reversed_sales(order))
            except _REJECTIONS as error:
                is_unsupported = type(error) in (InvalidRequest, VersionMismatch) and not error.seq
                if is_unsupported and not plan.sale and not self._backend.is_partitioned:
                    text = "the servers cannot take back a part of a sale before release 0.3"
                    error = type(error)(f"{text}: {error}")
                return self._reject(order, plan, error)
            else:
                order.applied.update([row.line for row in rows if not outcome.replayed])
        changing = InvalidRequest("this order keeps changing in the ledger; import it again")
        return self._reject(order, Plan(), changing)

    def _feasible(self, order: Order, plan: Plan) -> Plan:
        """Return the plan, with the goods received where their sale is not to be reversed.

        Partitions cannot reverse. And an undo never reverses a command that reverses the import's
        own sale, so such a command must do nothing else, not even move goods to another location.
        """
        names = [order.reference, *order.sales_named()]
        sales = [each for name in names for each in self._ledger.balance(name).sold_by]
        own = {each.seq for each in sales if each.import_id == self._job.import_id}
        if all(each.seq in own and each.location == each.key[1] for each in plan.back):
            own = set()
        back = [
            each._replace(seq=None) if self._backend.is_partitioned or each.seq in own else each
            for each in plan.back
        ]
        return Plan(back=back, exhausted=plan.exhausted)

    async def _outcome(self, call: Call[Accepted], begun: Any, attempt: int = 1) -> Accepted:
        """Wait for a command, and send it again while its outcome is unknown."""
        try:
            outcome: Accepted = await self._backend.end(begun)
        except (Unavailable, OutcomeUnknown) as error:
            if attempt < ATTEMPTS_MAX:  # The idempotency key makes a retry safe.
                return await self._outcome(call, await self._backend.begin(call, None), attempt + 1)
            if isinstance(error, OutcomeUnknown) and isinstance(error.__cause__, VersionMismatch):
                raise error.__cause__ from None  # No retry could settle this key.
            raise
        self._job.tally.seq = max(self._job.tally.seq, outcome.seq)
        return outcome

    def _reject(self, order: Order, plan: Plan, error: DistinvError) -> None:
        job = self._job
        if isinstance(error, InsufficientStock):
            job.reject_shortages(plan.sale, error.shortages)
        if job.tally.rejected.keys().isdisjoint(order.lines):
            for line in order.lines:
                job.tally.reject(line, error.code, str(error))
        job.reject_order(order)


def _causes(order: Order, plan: Plan) -> list[ImportRow]:
    """Return the rows because of which a plan takes goods back."""
    if any(each.cause == "amended" for each in plan.back):
        return order.of(*order.rows)
    skus = {each.key[0] for each in plan.back}
    return [row for row in order.of("cancelled", "returned", "return") if row.sku in skus]


def _after_its_sales(place: dict[str, int], order: Order) -> tuple[int, bool]:
    """Sort orders by their places, but each return right after the last sale that it names."""
    sales = [(place.get(name, -1), True) for name in order.sales_named()]
    return max([(place[order.reference], False), *sales])
