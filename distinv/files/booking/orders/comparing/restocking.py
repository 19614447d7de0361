"""Keep the stock right when a subtracted order changes after a count that left out its goods.

A correction has the time of its sale, so it adds nothing after a count. The option
`counted_cancellations="restock"` instead books an order's changes as of now. It does so even if
there is no count yet, because a count sheet can be entered later. Without the option, the import
asks if a count has followed the sale.

A count can leave out only what was booked at its time. It includes the goods of an earlier order
that was imported afterwards, so cancelling such an order stays a correction. So does a void.

The option cannot settle an order that was cancelled before the count, according to a column such as
`Cancelled at`, or a line that was removed at an unknown time. Such an order has its own question.

Since orders are reserved, staff count everything. A "restock" that was chosen before then may be
outdated, so it covers the early sale of a web order only together with `unshipped_orders`.
"""

from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Literal

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.api.history.counts import LatestCount, latest_counts
from distinv.errors import InvalidRequest
from distinv.files.booking.counts.back_dated import COUNT_INCLUDED
from distinv.files.booking.counts.moved import listed
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.books.reversals import BookedOperation
from distinv.files.booking.orders.books.take_back import TakeBack
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.reading.days import says_unshipped
from distinv.files.booking.orders.reading.order import FileOrder, earliest_time, undated
from distinv.files.booking.orders.reading.statuses import OrderStatuses
from distinv.files.questions import answer
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.spans import PARTLY, RETURN_OF, answered_span, written_answer
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import Question

COUNTED_CANCELLATIONS = "counted_cancellations"
"""The kind of the question that this option answers."""


class Restocking:
    """Compares the changes of booked orders with the latest counts."""

    def __init__(
        self,
        backend: Backend,
        ledger: BookedOrders,
        statuses: OrderStatuses,
        table: Table,
    ) -> None:
        self._backend = backend
        self._ledger = ledger
        self._statuses = statuses
        self._options = table.options
        self._spans = table.dates.spans
        self._is_chosen = table.options.counted_cancellations == "restock"
        self._counts: dict[LevelKey, LatestCount] = {}
        self.assumed: Mapping[LevelKey, LatestCount] = {}
        """The counts that the import is about to make of earlier stock lists."""
        if self._is_chosen and backend.is_partitioned:
            text = Message(
                "an import into a partitioned inventory cannot restock counted cancellations; omit "
                "the option, and answer the question about each order"
            )
            raise InvalidRequest(text)

    async def load(self, orders: Sequence[FileOrder]) -> None:
        """Read the counts that `adapt` needs for these orders."""
        levels: set[LevelKey] = set()
        for order in orders:
            levels.update(self._ledger.levels_of(order.reference), order.units(*order.rows))
        self._counts |= await latest_counts(self._backend, sorted(levels))
        for level, count in self.assumed.items():
            self._counts[level] = max(
                self._counts.get(level, count), count, key=attrgetter("time_us")
            )

    async def refresh(self, orders: Sequence[FileOrder]) -> None:
        """Read the counts again before goods are put back, since a new one may include them."""
        if self._is_chosen:
            await self.load(orders)

    def restocks(self, order: FileOrder) -> bool:
        """Return whether the option says that counts have left out this order's goods."""
        if not self._is_chosen or self._options.unshipped_orders is not None:
            return self._is_chosen
        return not self._was_sold_while_waiting(order)

    def _was_sold_while_waiting(self, order: FileOrder) -> bool:
        if not self._ledger.is_sold_early(order.reference):
            return False
        sales = self._ledger.balance(order.reference).sold_by
        return order.is_placed or any(says_unshipped(sale.day) for sale in sales)

    def is_counted_since(self, level: LevelKey, time_us: int) -> bool:
        count = self._counts.get(level)
        return count is not None and count.time_us > time_us

    def may_have_included(self, order: FileOrder, level: LevelKey, left_by_us: int) -> bool:
        """Return whether a count may have included goods that were sold, but had not yet left."""
        sku, location = level
        treatment = self._treatment_by_count(
            order, TakeBack(None, sku, location, 0, location, "sold")
        )
        if treatment is None or (treatment == "omitted" and self.restocks(order)):
            return False
        return self._counts[level].time_us <= left_by_us

    def adapt(self, order: FileOrder, plan: OrderPlan) -> None:
        """Make a plan's changes take effect now if a count has left out its goods, or ask."""
        for question in self._date_added_units(order, plan), self._date_cancellations(order, plan):
            plan.question = plan.question or question

    def _date_added_units(self, order: FileOrder, plan: OrderPlan) -> Question | None:
        # Added units leave as of now, because a count since the order's date would cancel them out.
        # An order that was once restocked needs this even without the option: if 3 mugs were put
        # back, reopening it must subtract them again.
        rows = self._added_rows(order, plan)
        if self._is_chosen or self._ledger.has_put_back(order.reference):
            added = {row.line for row in rows}
            plan.sale = [undated(row) if row.line in added else row for row in plan.sale]
            plan.leaving_now = added
            return None
        # Partitions reject the option.
        if self._options.counted_cancellations == "ignore" or self._backend.is_partitioned:
            return None
        for row in rows:
            time_us = row.about.occurred_at_us or earliest_time(plan.sale)
            if time_us and self.is_counted_since((row.sku, row.location), time_us):
                return _added_units_question(order, row.sku)
        return None

    def _date_cancellations(self, order: FileOrder, plan: OrderPlan) -> Question | None:
        if self._options.counted_cancellations == "ignore":
            return None
        answered = answered_span(self._spans.answers.get(RETURN_OF + order.reference, PARTLY))
        restocks = self.restocks(order)
        undecided = []
        unanswered = []
        for index, back in enumerate(plan.back):
            # A return has a time of its own, and no count can have left out an unbooked sale.
            if not back.corrects_booked_sale or not back.adds_stock:
                continue
            is_removal = self.is_removal(order, back)
            if back.is_void_in(order) and not is_removal:
                continue
            treatment = self._treatment_by_count(order, back)
            is_put_back = restocks and treatment != "included" and not is_removal
            if treatment == "omitted":
                count = self._counts[back.sku, back.sold_at]
                may_be_earlier = is_removal or order.was_cancelled_by(count.time_us)
                if may_be_earlier or self._backend.is_partitioned:
                    is_put_back = answered.start_us >= count.time_us
                    if answered.contains(count.time_us):
                        unanswered.append(count)
                elif not restocks:
                    undecided.append(back.sku)
            plan.back[index] = back._replace(is_put_back=is_put_back)
        if undecided:
            return self._left_out_question(order, undecided)
        return self._included_question(order, unanswered) if unanswered else None

    def _left_out_question(self, order: FileOrder, skus: Iterable[str]) -> Question:
        """Ask whether counts have left out the goods of orders that were already subtracted."""
        text = Message(
            "order {reference!r} was subtracted before a count of {skus}, which may have left out "
            "its goods",
            reference=order.reference,
            skus=listed(sorted(set(skus))),
        )
        options = {"counted_cancellations": "restock"}
        if self._was_sold_while_waiting(order):
            options["unshipped_orders"] = self._options.unshipped_orders or "reserve"
        restock = Message("put the units back, because counts leave out unpicked orders")
        ignore = Message("add nothing, because counts include these units")
        answers = answer(restock, **options), answer(ignore, counted_cancellations="ignore")
        return Question(COUNTED_CANCELLATIONS, "", text, answers)

    def _included_question(self, order: FileOrder, counts: Sequence[LatestCount]) -> Question:
        name = RETURN_OF + order.reference
        times_us = [count.time_us for count in counts]
        text = Message(
            "goods of order {reference!r} are no longer sold ({skus}), and the count of {time} may "
            "have included them or left them out",
            reference=order.reference,
            skus=listed(sorted({count.sku for count in counts})),
            time=self._spans.shown(min(times_us)),
        )
        after = written_answer(after_us=max(times_us))
        before = written_answer(before_us=min(times_us))
        answers = (
            answer(Message("put them back, because the count left them out"), moved={name: after}),
            answer(Message("add nothing, because the count included them"), moved={name: before}),
        )
        return Question(COUNT_INCLUDED, name, text, answers)

    def _added_rows(self, order: FileOrder, plan: OrderPlan) -> list[ImportRow]:
        """Return the rows that reopen or raise an order, but are dated before its last booking."""
        if self._options.changed_orders != "update":
            return []
        if not plan.is_amendment and not self._ledger.is_cancelled(order.reference):
            return []
        if self._ledger.balance(order.reference).is_undone_but_for_returns(self._ledger.is_undone):
            return []  # The undone units are sold again at their own time.
        booked_us = self._ledger.last_booked_us(order.reference)
        rows = [row for row in plan.sale if not row.is_placed]
        return [row for row in rows if (row.about.occurred_at_us or 0) <= booked_us]

    def is_removal(self, order: FileOrder, back: TakeBack) -> bool:
        """Return whether goods come back because their line was removed from the order."""
        if not back.is_void_in(order):
            return False
        rows = [row for row in order.of("cancelled") if row.sku == back.sku]
        return any(self._statuses.judge(row).is_removed for row in rows)

    def assumption(self, planned: Iterable[tuple[FileOrder, OrderPlan]]) -> Message | None:
        """Return a note if the option adds cancelled units to a count."""
        skus = {
            back.sku
            for order, plan in planned
            for back in plan.back
            if back.is_put_back and back.cause != "unshipped"
            if self._treatment_by_count(order, back) == "omitted"
        }
        if not skus or not self._is_chosen:
            return None
        return Message(
            "cancelled units go back into stock, assuming that the last count left them out "
            "({skus}). If an order was cancelled before that count, the stock is too high: count "
            "its items again",
            skus=listed(sorted(skus)),
        )

    def _treatment_by_count(
        self, order: FileOrder, back: TakeBack
    ) -> Literal["omitted", "included"] | None:
        """Return how the latest count has treated unpicked goods, if it follows their sale."""
        level = back.sku, back.sold_at
        count = self._counts.get(level)
        if count is None:
            return None
        sales = self._ledger.sales_of(order.reference, level)
        # In old ledgers, `seq` can be that of an undo, which stands for the first sale.
        own = [sale for sale in sales if sale.seq == back.seq] or sales[:1]
        if not own or _time_sold(own[0], back) > count.time_us:
            return None
        # A sale may replace one that was undone after the count.
        replaced = [sale for sale in sales if self._ledger.is_undone(sale)]
        movements = self._ledger.with_reversals([*own, *replaced])
        booked = sum([each.deltas[level] for each in movements if _precedes(each, count)])
        # If the books showed the goods as gone when the shelf was counted, the count is assumed to
        # have left them out. If their sale was booked only afterwards, it has included them.
        return "omitted" if booked < 0 else "included"


def _time_sold(sale: BookedOperation, back: TakeBack) -> int:
    """Return when goods were sold. `back.sold_us` may belong to another sale of their order."""
    times_us = -sale.deltas_by_time((back.sku, back.sold_at))
    if back.sold_us is not None and back.sold_us in times_us:
        return back.sold_us
    return max(times_us)


def _precedes(movement: BookedOperation, count: LatestCount) -> bool:
    """Return whether a movement had been booked when the shelf was counted."""
    if count.applied_seq and movement.seq > count.applied_seq:
        return False
    return movement.time_us <= count.time_us


def _added_units_question(order: FileOrder, sku: str) -> Question:
    text = Message(
        "order {reference!r} is reopened or raised, but is dated before a count of {sku!r}, when "
        "the added units may still have been on the shelf",
        reference=order.reference,
        sku=sku,
    )
    restock = Message("subtract added units now, and put cancelled units back")
    ignore = Message("leave the stock as it was counted")
    answers = (
        answer(restock, counted_cancellations="restock"),
        answer(ignore, counted_cancellations="ignore"),
    )
    return Question(COUNTED_CANCELLATIONS, "", text, answers)
