"""Preview and send an import of orders on top of a `Backend`."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from functools import partial
from itertools import batched, filterfalse, groupby, starmap

from msgspec.structs import replace

from distinv._util.messages import Message, text_of
from distinv.api import query_builders
from distinv.api.backend import WINDOW, Backend
from distinv.api.history.counts import LatestCount
from distinv.errors import (
    InvalidRequest,
    NotFound,
)
from distinv.files.booking.jobs.importing import (
    ShowProgress,
    in_parts,
)
from distinv.files.booking.jobs.spool import Spool
from distinv.files.booking.orders.books.balance import OrderBalance
from distinv.files.booking.orders.books.take_back import TakeBack
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.comparing.planner import Planner
from distinv.files.booking.orders.comparing.reserving import Reserver
from distinv.files.booking.orders.comparing.restocking import Restocking
from distinv.files.booking.orders.comparing.returned_goods import (
    ReturnedGoods,
    ask_about_unbooked_parcels,
)
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.booking.orders.sending.importing import OrderImport
from distinv.files.booking.orders.sending.order_groups import (
    independent_groups,
    references_of,
    scarce_skus,
)
from distinv.files.booking.orders.sending.ordered_before_list import OrdersBeforeList
from distinv.files.booking.orders.sending.sender import REJECTIONS, OrderSender
from distinv.files.booking.orders.sending.waiting_orders import WaitingOrderReview
from distinv.files.reading.rows.departures import Departures
from distinv.files.reading.rows.import_rows import NO_LINE, WAITING, ImportRow, key_of
from distinv.files.reading.rows.spans import Span
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import MAIN

_PLANS_MAX = 100
"""Number of changed orders to preview before yielding to other tasks."""
_GROUP_ORDERS_MAX = 4 * WINDOW
"""Maximum number of changed orders that are planned from one look at the ledger."""
RECORDS_CANCELLATIONS = Message(
    "cancelled orders get a ledger entry of 0 units, so that an older export does not sell them"
)
"""The note of an import that has such entries to write, even if none of its lines is applied."""
RECORDS_UNLISTED = Message(
    "orders of only unlisted items get a ledger entry of 0 units, so that no later import "
    "sells them"
)
_UNLISTED_MAX = 20
"""Maximum number of such orders in one command. Their notes can be long."""
_INCLUDED = Message("of returns that their order also reports")


class OrderBooking:
    """Books the orders of one file. Call `prepare` and then `send`. The caller must close it."""

    def __init__(self, backend: Backend, job: OrderImport, table: Table) -> None:
        self._backend = backend
        self._job = job
        self._ledger = job.ledger
        self._restocking = Restocking(backend, self._ledger, job.statuses, table)
        self._returned_goods = ReturnedGoods(
            backend, table, self._ledger, job.statuses, self._restocking, job.shipping
        )
        self._reserver = Reserver(
            table,
            self._ledger,
            job.shipping,
            self._restocking,
            job.is_misnamed,
            is_partitioned=backend.is_partitioned,
        )
        self._planner = Planner(
            self._ledger,
            table,
            self._restocking,
            self._returned_goods,
            self._reserver,
            job.import_id,
        )
        self.waiting_orders = WaitingOrderReview(backend, job, table)
        self.before_list = OrdersBeforeList(backend, job, table)
        self._sender = OrderSender(backend, job, self._planner, self._restocking)
        self._sales = Spool()
        """The orders that are simply to be sold. They can be many, so they are kept on disk."""
        self._others: list[FileOrder] = []
        """The other orders that need a command. They go first, since they can add to the stock."""
        self._planned: list[tuple[FileOrder, OrderPlan]] = []
        """The other orders with their plans, as the preview has made them."""
        self._early: set[str] = set()
        """The orders that a return names. They are among the others, even if they are spooled."""
        self._cancelled: list[FileOrder] = []
        """The cancelled orders that the ledger lacks. An older export would sell them."""
        self._unlisted: list[str] = []
        """The references of the orders to record as having only unlisted items."""
        self._reserved_lines = 0
        """The growth of the open reservations by the spooled orders."""
        self._has_spooled_sale = False
        """Whether the goods of any spooled order have left, instead of only waiting."""
        self._early_sales: list[tuple[ImportRow, Span]] = []

    def close(self) -> None:
        """Release the temporary storage of the spooled sales."""
        self._sales.close()

    # --- planning -------------------------------------------------------------------------------

    async def prepare(self) -> None:
        """Compare the file with the ledger, and preview the changes. This sends no commands."""
        backend = self._backend
        references = await backend.run_blocking(self._job.references)
        await self._ledger.load(references, may_wait=self._job.shipping.may_show_waiting)
        if move := self._ledger.move:
            undated = await backend.run_blocking(partial(move.undated, self._job.all_rows()))
            await move.load_numbers(backend, filterfalse(self._ledger.has, undated))
        await self._job.unlisted.load(backend)
        await self._job.recognize()
        await backend.run_blocking(self._sort_orders)
        if backend.is_partitioned:  # An order may look changed only because it is half booked.
            await self._sender.refresh(self._others)
        sales = await backend.run_blocking(partial(self._planner.sales_to_reverse, self._others))
        await self._ledger.load_reversals(sales)
        await self._restocking.load(self._others)
        self._early_sales = self._reserver.early_sales(self._others)
        planned = await backend.run_blocking(self._first_plans)
        if self._job.is_attended:  # A job that skips errors must still book its other orders.
            ask_about_unbooked_parcels(plan for _, plan in planned)
        await self._returned_goods.load(planned)
        await self.waiting_orders.plan_absent(references)
        await self._preview()
        await self._check_room()
        if note := self._restocking.assumption(self._accepted()):
            self._job.first_pass.notes[note] = None
        self._prepare_cancellations()
        self._prepare_unlisted()

    def _first_plans(self) -> list[tuple[FileOrder, OrderPlan]]:
        """Plan each order by itself, to learn which goods may come back."""
        return [(order, self._planner.plan(order, {})) for order in self._others]

    async def _preview(self) -> None:
        """Simulate the orders as they will be sent, so that shortages are found beforehand."""
        backend = self._backend
        job = self._job
        candidates = self._others
        self._others = []
        balances: dict[str, OrderBalance] = {}  # Each plan sees the effects of the earlier ones.
        for orders in in_parts(candidates, lambda order: 1, _PLANS_MAX):
            rows = await backend.run_blocking(partial(self._likely_rows, orders))
            await job.preview.load(await job.without_deleted(rows))
            for order in orders:
                await self._preview_other(order, balances)
        if job.reports_outcomes and not job.preview.checks_stock:
            return  # The rest would neither reject an order nor appear in the report.
        parts = in_parts(self._plain_sales(), lambda sale: len(sale[0].rows["sold"]))
        while part := await backend.run_blocking(partial(next, parts, None)):
            await job.preview.load([row for _, plan in part for row in _rows_to_load(plan)])
            await backend.run_blocking(partial(list, starmap(self._simulate_sale, part)))

    async def _check_room(self) -> None:
        """Raise InvalidRequest if the waiting orders would exceed the limit on reservations."""
        added = self._reserved_lines
        for order, plan in self._planned:
            if plan.reserving and order.reference not in self._early:
                added += plan.reserving.growth
        total = self._ledger.reservations.open_lines + added
        if added > 0 and not await self._backend.has_room_for(total):
            text = Message(
                "the waiting orders would bring the open reservations to {count:,} lines, which "
                "exceeds the limit reservations_max; raise it, or import only shipped orders",
                count=total,
            )
            raise InvalidRequest(text)

    def _likely_rows(self, orders: Iterable[FileOrder]) -> list[ImportRow]:
        """Return the rows that orders would book by themselves, to load their levels in bulk."""
        rows: list[ImportRow] = []
        for order in orders:
            plan = self._planner.plan(order, {})
            rows += [*_rows_to_load(plan), *order.of("return")]
        return rows

    async def _preview_other(self, order: FileOrder, balances: dict[str, OrderBalance]) -> None:
        """Settle or reject an order, or else simulate it and put it back into `_others`."""
        job = self._job
        # Later returns must not find the sale of a rejected order, so the plan works on copies.
        references = references_of(order)
        after = {name: _copy_of(balances[name]) for name in references if name in balances}
        plan = self._planner.plan(order, after)
        if plan.is_settled:
            job.settle(order, plan)
            self.waiting_orders.note(plan)
        elif job.accept_or_reject(order, plan):
            self._others.append(order)
            self._planned.append((order, plan))
            self._sender.last_to_read.update(dict.fromkeys(references, order))
            if not plan.sells_or_reserves:
                self.waiting_orders.note(plan)
            await job.preview.load(_rows_to_load(plan))
            if not self._simulate_sale(order, plan):
                return
            goods = self._sender.feasible(order, plan).back
            job.preview.simulate([[await self._row_to_simulate(back) for back in goods]])
        else:
            return
        balances.update(after)

    def _simulate_sale(self, order: FileOrder, plan: OrderPlan) -> bool:
        """Add a sale to the preview. If stock is short, reject its order and return False."""
        preview = self._job.preview
        rows = plan.dated_sale()
        if plan.fulfills:
            preview.fulfill(rows)
        elif shortages := preview.simulate([rows]):
            self._job.reject_shortages(rows, shortages)
            self._job.reject_order(order)
            return False
        if plan.reserving:
            preview.reserve(plan.reserving.units_before, plan.reserving.units)
        return True

    async def _row_to_simulate(self, back: TakeBack) -> ImportRow:
        """Return goods as a negative sale. A correction is in a count exactly if its sale is."""
        row = back.as_negative_sale()
        # Only the correction of a booked sale can be looked up. `seq` is None for a receipt, and 0
        # (`PLANNED_SEQ`) for a sale that has not been sent yet.
        if not back.is_correction or not back.seq or back.sold_us is None:
            return row
        counts = self._job.preview.counts
        is_counted = await counts.contains_booked(key_of(row), back.seq, back.sold_us)
        return ImportRow(NO_LINE, row.sku, row.location, 0 if is_counted else row.quantity)

    def _prepare_cancellations(self) -> None:
        """Keep the cancelled orders that can be recorded, and say in the report what happens."""
        sold = {order.reference for order, plan in self._planned if plan.sale}
        self._cancelled = [
            order
            for order in self._cancelled
            if order.reference not in sold
            and self._job.tally.rejected.keys().isdisjoint(order.lines)
            and is_text(order.reference, LIMITS.reference_chars, 1)
        ]
        if self._cancelled:
            self._job.first_pass.notes[RECORDS_CANCELLATIONS] = None

    def _add_late_cancellations(self) -> None:
        """Add the cancelled orders whose sale another import has turned into a reservation."""
        known = {order.reference for order in self._cancelled}
        others = [order for order in self._others if order.reference not in known]
        self._cancelled += filter(self._planner.is_unrecorded_cancellation, others)
        self._prepare_cancellations()

    def _prepare_unlisted(self) -> None:
        """Keep the orders of only unlisted items that can be recorded."""
        unrecorded = self._job.unlisted.unrecorded
        self._unlisted = [each for each in unrecorded if is_text(each, LIMITS.reference_chars, 1)]
        if self._unlisted:
            self._job.first_pass.notes[RECORDS_UNLISTED] = None

    def _sort_orders(self) -> None:
        """Divide the file's orders into `_sales`, `_others` and `_cancelled`, or settle them.

        Most orders are new sales, which can be sent in bulk. Only the others need a fresh look at
        the ledger before each command.
        """
        totals: dict[str, Counter[str]] = {}
        for order in self._job.orders():
            if order.emptied:
                for line in self._planner.fill_in(order):
                    self._job.tally.ignored.pop(line, None)  # The line has an effect after all.
            if self._planner.is_unrecorded_cancellation(order):
                self._cancelled.append(order)
            if not order.rows:
                continue
            # Only an order with more than sold rows can report units as back.
            # `_drop_included_returns` compares these with the file's separate returns.
            if not order.is_plain_sale:
                totals[order.reference] = order.returned_in_total
            self._settle_or_queue(order)
        self._drop_included_returns(totals)
        self._sequence_others()

    def _settle_or_queue(self, order: FileOrder) -> None:
        """Settle an order that needs no command, and queue any other in `_sales` or `_others`."""
        shortcut = self._planner.shortcut(order)
        plan = shortcut or self._planner.plan(order, {})
        # A return is never settled yet, because its sale may be in a later line, or before a count.
        has_returns = "return" in order.rows or self._returned_goods.unsold_returns(order)
        if plan.is_settled and not has_returns and not self._reserver.may_convert(order):
            self._job.settle(order, plan)
            self.waiting_orders.note(plan)
            return
        self.before_list.note(order)
        # `_sales` are sent without another look at the ledger, which is safe only for an order that
        # has no entries and takes nothing back.
        if shortcut is None:
            self._others.append(order)
        elif self._job.accept_or_reject(order, plan):
            self._reserved_lines += plan.reserving.growth if plan.reserving else 0
            if plan.sale:
                self._has_spooled_sale = True
            for row in order.rows["sold"]:
                self._sales.add(row, 0)

    def _sequence_others(self) -> None:
        """Put each return after its own sale, but before the sales that may need its goods."""
        self._early = {sale for order in self._others for sale in order.sales_named()}
        if self._early:
            self._others += [order for order in self._spooled() if order.reference in self._early]
        # Orders that only take back come first, and then the sales that have a return.
        self._others.sort(
            key=lambda order: ("sold" in order.rows, order.reference not in self._early)
        )
        places = {order.reference: place for place, order in enumerate(self._others)}
        self._others.sort(key=partial(_after_its_sales, places))

    def _drop_included_returns(self, totals: dict[str, Counter[str]]) -> None:
        """Ignore the separate returns that their order also reports, so that they count once.

        `totals` has the units that each order reports as back, by reference and SKU.
        """
        returns: dict[tuple[str, str], list[tuple[FileOrder, ImportRow]]] = {}
        for order in self._others:
            for row in order.of("return"):
                if (sale := order.sale_of(row)) in totals:
                    returns.setdefault((sale, row.sku), []).append((order, row))
        for (sale, sku), rows in returns.items():
            if sum([row.quantity for _, row in rows]) > totals[sale][sku]:
                continue  # The order's total cannot include all of these.
            for order, row in rows:
                order.drop({row})
                # The line stays in effect if it has another row, such as the units that it sells.
                if row.line not in order.lines:
                    self._job.tally.ignore(row.line, _INCLUDED)
        self._others = [order for order in self._others if order.rows]

    def _spooled(self) -> Iterator[FileOrder]:
        """Read the orders that are simply to be sold back from the disk."""
        for reference, rows in groupby(self._sales, lambda row: row.about.reference):
            sold = list(rows)
            yield FileOrder(reference, {"sold": sold}, is_placed=any(row.is_placed for row in sold))

    def _plain_sales(self) -> Iterator[tuple[FileOrder, OrderPlan]]:
        """Yield the spooled orders that are neither booked early nor rejected by the preview."""
        rejected = self._job.tally.rejected
        for order in self._spooled():
            if order.reference not in self._early and order.rows["sold"][0].line not in rejected:
                yield order, self._reserver.simple_plan(order)

    def datable_movements(self) -> Iterator[Sequence[ImportRow]]:
        """Yield the rows of each sale to be booked, and each dated return as a negative sale."""
        for _, plan in self._planned:
            sale = [row for row in plan.sale if row.line not in plan.leaving_now]
            yield self._with_dating_lines(sale)
            for row in _datable_returns(plan):
                yield [replace(row, quantity=-row.quantity)]
        if not self._has_spooled_sale:
            return
        for order in self._spooled():
            if order.reference not in self._early:
                yield self._with_dating_lines(
                    [row for row in order.of("sold") if row.stage != WAITING]
                )

    def departures(self) -> Departures:
        shipping = self._job.shipping
        converted = [order.reference for order, plan in self._planned if plan.conversions]
        converted += [row.about.reference for row, _ in self._early_sales]
        return Departures(
            are_placed=shipping.places_sales,
            lasting_answers=shipping.lasting_answers(),
            reserved={*self._ledger.waiting, *converted},
            absent=self.waiting_orders.unclear,
            previous_file_us=shipping.previous_file_us,
            may_skip=self._job.skips_unclear_orders,
        )

    def assume_counts(self, counts: Mapping[LevelKey, LatestCount]) -> None:
        """Take counts for applied that are about to be."""
        self._restocking.assumed = counts

    def other_spans(self) -> list[tuple[ImportRow, Span]]:
        """Return the goods that have come back since their sale, or whose sale may be too early."""
        goods = [back for _, plan in self._planned for back in plan.back]
        returns = [(back.as_negative_sale(), back.span) for back in goods if back.span]
        return [*returns, *self._early_sales]

    def _with_dating_lines(self, sale: Sequence[ImportRow]) -> Sequence[ImportRow]:
        """Add a row of 0 units for each further line that may have the only date of a sale."""
        if not sale:
            return sale
        lines = self._job.dating_lines.get(sale[0].about.reference, ())
        return [*sale, *[replace(sale[0], line=line, quantity=0) for line in lines]]

    def plans(self) -> Iterator[tuple[FileOrder, OrderPlan]]:
        """Yield each order that is to be booked, with the plan of the preview."""
        yield from self._accepted()
        yield from self._plain_sales()

    def _accepted(self) -> list[tuple[FileOrder, OrderPlan]]:
        """Return the planned orders that are not rejected. An order is rejected as a whole."""
        rejected = self._job.tally.rejected
        return [(order, plan) for order, plan in self._planned if order.lines[0] not in rejected]

    # --- sending --------------------------------------------------------------------------------

    async def send(self, show: ShowProgress, *, skip: bool) -> None:
        """Book the orders. Stop at the first rejected line, unless `skip` is true."""
        job = self._job
        await self.before_list.record()
        await self.waiting_orders.send(self._sender)
        await self._send_orders(show, skip=skip)
        await self.before_list.record_as_seen()
        self._add_late_cancellations()
        # The entries of 0 units move no stock, so their rejection is only a warning. An import that
        # a rejected line has stopped does not send them.
        if self._cancelled and (skip or not job.tally.rejected):
            try:
                await self._record_cancellations()
            except REJECTIONS as error:
                text = Message(
                    "cancelled orders are not recorded, so an older export would sell them: "
                    "{cause}",
                    cause=text_of(error),
                )
                self._replace_note(RECORDS_CANCELLATIONS, text)
        if self._unlisted and (skip or not job.tally.rejected):
            try:
                await self._record_unlisted()
            except REJECTIONS as error:
                text = Message(
                    "orders of only unlisted items are not recorded, so a later import may sell "
                    "them: {cause}",
                    cause=text_of(error),
                )
                self._replace_note(RECORDS_UNLISTED, text)

    def _replace_note(self, note: Message, warning: Message) -> None:
        self._job.first_pass.notes.pop(note, None)
        self._job.first_pass.notes[warning] = None

    async def _send_orders(self, show: ShowProgress, *, skip: bool) -> None:
        job = self._job
        for part in in_parts(self._accepted(), lambda order: 1, _GROUP_ORDERS_MAX):
            scarce = await scarce_skus(self._backend, [plan for _, plan in part])
            for group in independent_groups(part, scarce):
                if job.tally.rejected and not skip:
                    return
                await self._sender.book(group, skip=skip)
                show(job.tally.settled, job.first_pass.lines)
        await self._sender.send_plain_sales(self._plain_sales(), show, skip=skip)

    async def _record_cancellations(self) -> None:
        """Book an entry of 0 units for each cancelled order, so that no older export sells it.

        The entries use levels that exist, because a new one would be listed as sold out.
        """
        backend = self._backend
        spare = await self._any_level()
        for orders in batched(self._cancelled, _GROUP_ORDERS_MAX):
            levels = {order.reference: self._job.level_of(order) or spare for order in orders}
            rows = await backend.query(query_builders.level_rows(sorted(set(levels.values()))))
            # The query also returns a row for a level that was never used, with the version 0.
            existing = {(row.sku, row.location) for row in rows if row.version}
            allowed = self._allowed_locations
            for reference, level in levels.items():
                is_forbidden = bool(allowed) and level[1] not in allowed
                if level not in existing or is_forbidden:
                    levels[reference] = spare
            for part in batched(orders, backend.window()):
                await self._sender.record_cancellations(part, levels)

    async def _record_unlisted(self) -> None:
        """Book an entry of 0 units for each order that has only unlisted items."""
        job = self._job
        level = await self._any_level()
        for references in in_parts(self._unlisted, lambda reference: 1, _UNLISTED_MAX):
            marks = {each: job.unlisted.mark_of(each, job.import_id) for each in references}
            call = job.commands.recording(marks, level)
            await self._sender.record(call)

    async def _any_level(self) -> LevelKey:
        """Return a level that can hold an entry of 0 units, preferably one that exists."""
        locations: Sequence[str | None] = self._allowed_locations
        for location in locations or [None]:
            query = query_builders.list_levels(location=location, limit=1)
            if levels := list(await self._backend.query(query)):
                return levels[0].sku, levels[0].location
        items, _ = await self._backend.query(query_builders.item_rows("", None, 1))
        if not items:
            raise NotFound(Message("the inventory has no items"))
        return items[0].sku, next(iter(self._allowed_locations), MAIN)

    @property
    def _allowed_locations(self) -> Sequence[str]:
        """The locations to which the credential is limited, if it is."""
        claims = self._backend.claims
        return () if claims is None else claims.locations


def _rows_to_load(plan: OrderPlan) -> list[ImportRow]:
    """Return a row for each level that the preview of a plan needs."""
    rows = [*plan.dated_sale(), *plan.moved_back()]
    if plan.reserving:
        rows += [
            ImportRow(NO_LINE, *level)
            for level in plan.reserving.units | plan.reserving.units_before
        ]
    return rows


def _copy_of(balance: OrderBalance) -> OrderBalance:
    """Copy a balance, but share its movements, which a plan does not change."""
    movements = [*balance.sold_by, *balance.returned_by]
    return deepcopy(balance, {id(movement): movement for movement in movements})


def _datable_returns(plan: OrderPlan) -> Iterator[ImportRow]:
    """Yield the returns as they will be booked, since only their dates can change the stock."""
    for back in plan.back:
        # A return that is only a column of its order's line has no date of its own.
        if back.adds_stock and back.row is not None and not back.row.column:
            yield replace(back.row, location=back.location, quantity=back.quantity)


def _after_its_sales(places: dict[str, int], order: FileOrder) -> tuple[int, int]:
    """Return a sort key that keeps an order's place, unless it returns goods of a later sale.

    Such a return moves to right after the last sale that it names.
    """
    own_place = places[order.reference]
    last_sale = max([places.get(sale, -1) for sale in order.sales_named()], default=-1)
    if last_sale >= own_place:
        return last_sale, 1
    return own_place, 0
