"""Read a list of what is for sale as a stock list, although it lacks the orders that wait.

A web shop subtracts an order when it is placed or paid, and distinv when its goods leave. If the
shop offers 7 mugs and 3 wait, the shelf has 10. A list therefore gets the units of waiting orders.
For orders that are imported after the list, see `orders.sending.ordered_before_list`.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from itertools import batched

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import calls, paging
from distinv.api.backend import Backend
from distinv.api.history.latest import latest_entries
from distinv.api.memos import list_with_memos
from distinv.errors import InvalidRequest, ReservationClosed
from distinv.files.booking.history.backorders import WaitingMemo, WaitingOrder, waiting_orders
from distinv.files.booking.history.booked_rows import rows_in
from distinv.files.booking.stock.rights import has_right
from distinv.files.formats.export_columns import TIME_COLUMN
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import LEFT, ImportRow, key_of
from distinv.files.reading.rows.spans import OPEN
from distinv.files.reading.rows.systems import ForSale, known_for_sale
from distinv.files.words import words_for
from distinv.import_options import ImportOptions
from distinv.inventory.protocol.commands import Metadata, SetMemo
from distinv.inventory.protocol.level_key import LevelKey
from distinv.layout import Layout
from distinv.model import Question

ANY_LIST = ForSale(reference="stock-for-sale", orders=None)
"""The rule of a list that is no known export."""
_MEMOS_PER_COMMAND = 100


def for_sale_of(layout: Layout) -> ForSale | None:
    """Return the rule of a list that may show what is for sale. Pass its `used_layout`."""
    if layout.stock_figures == "shelf" or TIME_COLUMN in layout.columns:
        return None  # distinv's own export shows the shelf, whatever was saved for other lists.
    if layout.stock_figures and layout.kind == "set":
        return known_for_sale(layout) or ANY_LIST
    may_be_for_sale = any(map(words_for("topic_for_sale").occurs_in, layout.stock_headings))
    return ANY_LIST if may_be_for_sale else None


class SubtractedOrders:
    """The waiting orders that a shop has taken off its figures."""

    def __init__(self, options: ImportOptions, for_sale: ForSale | None) -> None:
        self._for_sale = for_sale
        is_named = options.source is not None or options.reference_prefix is not None
        self._shop = options.order_prefix.removesuffix("/") if is_named else None
        """The source whose list this is, or None if the user has not said."""
        self._orders: defaultdict[LevelKey, list[WaitingOrder]] = defaultdict(list)

    async def load(self, backend: Backend) -> None:
        if self._for_sale is None or backend.is_partitioned:  # No order waits on partitions.
            return
        for order in await waiting_orders(backend):
            if self._is_subtracted(order.memo):
                for level in order.units:
                    self._orders[level].append(order)

    def _is_subtracted(self, memo: WaitingMemo) -> bool:
        if self._for_sale is None:
            return False
        return memo.is_missing_from(self._for_sale) and self._shop in (None, memo.shop)

    async def check_none_released(self, backend: Backend, rows: Iterable[ImportRow]) -> None:
        """Raise InvalidRequest if the figures lack an order that has been released since."""
        listed_us = await backend.run_blocking(partial(stated_times, rows))
        if not listed_us or backend.is_partitioned:
            return
        waiting = {order.reference for orders in self._orders.values() for order in orders}
        async for row in paging.rows(backend, partial(list_with_memos, "released")):
            memo = WaitingMemo.decode(row.memo)
            if memo is None or row.stored.reference in waiting or not self._is_subtracted(memo):
                continue
            for sku, location, _ in row.stored.lines:
                if memo.ordered_us <= listed_us.get((sku, location), OPEN) <= memo.seen_us:
                    raise InvalidRequest(
                        Message(
                            "order {order!r} waited at the time of this list, and has been "
                            "canceled or undone since; export the products again",
                            order=row.stored.reference,
                        )
                    )

    def ask_about_figures(self, rows: Iterable[ImportRow]) -> None:
        """Raise AnswerNeeded if orders wait for the items of a list that may lack them."""
        if not self._orders or not any(map(self._missing_from, rows)):
            return
        text = Message("orders wait for some of these items, and the figures may lack their units")
        for_sale = Message("add those units, because the list shows what is for sale")
        shelf = Message("add nothing, because the list shows everything on the shelf")
        answers = answer(for_sale, stock_figures="for-sale"), answer(shelf, stock_figures="shelf")
        raise asking(Question("stock_figures", "", text, answers))

    def ask_about_shop(self, rows: Iterable[ImportRow]) -> None:
        """Raise AnswerNeeded if some of the orders may be those of another shop."""
        has_shops = any(order.memo.shop for orders in self._orders.values() for order in orders)
        if self._shop is not None or not has_shops:
            return
        shops = {order.memo.shop for row in rows for order in self._missing_from(row)}
        named = sorted(shops - {""})
        if not named:
            return
        text = Message(
            "these figures lack the waiting orders of their own shop, so the stock depends on "
            "which shop this list is from"
        )
        answers = [
            answer(Message("add the waiting orders of {source!r}", source=shop), source=shop)
            for shop in named
        ]
        answers.append(answer(Message("add only waiting orders that have no source"), source=""))
        raise asking(Question("source", "", text, tuple(answers)))

    def units_missing_from(self, row: ImportRow) -> int:
        """Return the waiting units that had been ordered by the time of a figure."""
        orders = self._missing_from(row)
        return sum(order.units[key_of(row)] for order in orders) if orders else 0

    def _missing_from(self, row: ImportRow) -> list[WaitingOrder]:
        orders = self._orders.get(key_of(row))
        if not orders:
            return []
        listed_us = row.about.occurred_at_us or OPEN
        return [order for order in orders if order.memo.ordered_us <= listed_us]

    async def record_as_seen(self, backend: Backend, rows: Iterable[ImportRow]) -> None:
        """Record that the booked figures include these orders."""
        if self._orders:
            times = partial(self._times_added, rows, backend.clock_us())
            await record_as_listed(backend, await backend.run_blocking(times))

    def _times_added(self, rows: Iterable[ImportRow], now_us: int) -> dict[str, int]:
        """Return the time of the latest figure that has got an order's units, by reference."""
        times_us: dict[str, int] = {}
        for row in rows:
            if not self._for_sale or row.about.reference != self._for_sale.reference:
                continue  # The figure was counted as 0.
            listed_us = row.about.occurred_at_us or now_us
            for order in self._missing_from(row):
                times_us[order.reference] = max(times_us.get(order.reference, 0), listed_us)
        return times_us


async def record_as_listed(backend: Backend, times_us: Mapping[str, int]) -> None:
    """Record that a list has got the units of these waiting orders, as if they were counted.

    A later file may show that an order had left before the list. Its shipment must still follow
    the list, or the added units would stay in the stock.
    """
    if not times_us:
        return
    memos = []
    for order in await waiting_orders(backend):
        listed_us = times_us.get(order.reference, 0)
        locations = [location for _, location in order.units]
        if listed_us > order.memo.seen_us and has_right(backend.claims, "sell", locations):
            memo = replace(order.memo, seen_us=listed_us)
            memos.append(SetMemo(order.id, memo.encode(), Metadata(reference=order.reference)))
    for part in batched(memos, _MEMOS_PER_COMMAND):
        try:
            await backend.send(calls.together(part, None), None)
        except ReservationClosed:
            for operation in part:
                with suppress(ReservationClosed):
                    await backend.send(calls.together([operation], None), None)


async def check_nothing_left_since(
    backend: Backend, rows: Iterable[ImportRow], included: Mapping[LevelKey, int]
) -> None:
    """Raise InvalidRequest if imported orders have left since the time of the figures.

    The ledger does not say whether such an order had been placed by then, and so is missing from
    the figures. `included` has the changes that an answer has put before the figures.
    """
    listed_us = await backend.run_blocking(partial(stated_times, rows))
    if not listed_us:
        return
    entries = []
    for cluster in dict.fromkeys([backend.cluster_of(sku) for sku, _ in listed_us]):
        entries += await latest_entries(cluster, min(listed_us.values()))
    changes: Counter[LevelKey] = Counter()
    for row in await rows_in(backend, entries):
        if row.mark.document.stage == LEFT and row.moved_us > listed_us.get(row.level, OPEN):
            changes[row.level] += row.units
    for level, change in changes.items():
        if change < included.get(level, 0):
            raise InvalidRequest(
                Message(
                    "imported orders of {sku!r} have left since the time of this list, and "
                    "the shop may already have subtracted them; export the products again",
                    sku=level[0],
                )
            )


def stated_times(rows: Iterable[ImportRow]) -> dict[LevelKey, int]:
    return {key_of(row): time_us for row in rows if (time_us := row.about.occurred_at_us)}
