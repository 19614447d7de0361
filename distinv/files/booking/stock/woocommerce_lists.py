"""Read WooCommerce's stock export as a stock list, although it lacks the orders that wait.

WooCommerce subtracts an order when it is paid, and distinv when its goods leave. If WooCommerce
shows 7 mugs and 3 wait, the shelf has 10. A list therefore gets the units of the waiting orders.
For orders that are imported after the list, see `orders.ordered_before_list`.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from itertools import batched

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import calls
from distinv.api.backend import Backend
from distinv.api.history.latest import latest_entries
from distinv.errors import InvalidRequest, ReservationClosed
from distinv.files.booking.history.backorders import WaitingOrder, waiting_orders
from distinv.files.booking.history.booked_rows import rows_in
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import LEFT, ImportRow, key_of
from distinv.files.reading.rows.spans import OPEN
from distinv.files.reading.rows.systems import systems
from distinv.files.words import heading_of
from distinv.import_options import ImportOptions
from distinv.inventory.protocol.commands import Metadata, SetMemo
from distinv.inventory.protocol.level_key import LevelKey
from distinv.layout import Layout
from distinv.model import Question

LIST_REFERENCE = "woocommerce-stock"
"""The reference of such a list's figures, by which a later import of orders finds them."""
_MEMOS_PER_COMMAND = 100


def is_woocommerce_list(layout: Layout) -> bool:
    """Return whether a stock list is WooCommerce's export, and is read from its own figures."""
    if layout.kind != "set":
        return False
    (system,) = [each for each in systems() if each.web_shop == "WooCommerce"]
    if not system.has_markers_in(set(map(heading_of, layout.columns))):
        return False
    figures = [label for label, role in layout.columns.items() if role == "on_hand"]
    return bool(figures) and heading_of(figures[0]) in system.columns["on_hand"]


class SubtractedOrders:
    """The waiting orders that WooCommerce has taken off its figures."""

    def __init__(self, options: ImportOptions) -> None:
        is_named = options.source is not None or options.reference_prefix is not None
        self._shop = _shop_of(options.order_prefix) if is_named else None
        """The source whose list this is, or None if the user has not said."""
        self._orders: defaultdict[LevelKey, list[WaitingOrder]] = defaultdict(list)

    async def load(self, backend: Backend) -> None:
        if backend.is_partitioned:
            return  # No order waits there.
        for order in await waiting_orders(backend):
            if order.memo.is_subtracted_in_shop and self._shop in (
                None,
                _shop_of(order.memo.source),
            ):
                for level in order.units:
                    self._orders[level].append(order)

    def ask_about_shop(self, rows: Iterable[ImportRow]) -> None:
        """Raise AnswerNeeded if some of the orders may be those of another shop."""
        if self._shop is not None or not self._orders:
            return
        shops = {_shop_of(order.memo.source) for row in rows for order in self._missing_from(row)}
        named = sorted(shops - {""})
        if not named:
            return
        text = Message(
            "WooCommerce's figures lack the waiting orders of its own shop, so the stock depends "
            "on which shop this list is from"
        )
        answers = [
            answer(Message("add the waiting orders of {source!r}", source=shop), source=shop)
            for shop in named
        ]
        answers.append(answer(Message("add only waiting orders that have no source"), source=""))
        raise asking(Question("source", "", text, tuple(answers)))

    def units_missing_from(self, row: ImportRow) -> int:
        """Return the waiting units that had been ordered by the time of a figure."""
        return sum(order.units[key_of(row)] for order in self._missing_from(row))

    def _missing_from(self, row: ImportRow) -> list[WaitingOrder]:
        listed_us = row.about.occurred_at_us or OPEN
        orders = self._orders.get(key_of(row), ())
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
            if row.about.reference != LIST_REFERENCE:
                continue  # The figure was counted as 0.
            listed_us = row.about.occurred_at_us or now_us
            for order in self._missing_from(row):
                times_us[order.reference] = max(times_us.get(order.reference, 0), listed_us)
        return times_us


def _shop_of(order_prefix: str) -> str:
    """Return the name of the source whose order references begin like this."""
    return order_prefix.removesuffix("/")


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
        if listed_us > order.memo.seen_us and _may_change(backend, order):
            memo = replace(order.memo, seen_us=listed_us)
            memos.append(SetMemo(order.id, memo.encode(), Metadata(reference=order.reference)))
    for part in batched(memos, _MEMOS_PER_COMMAND):
        try:
            await backend.send(calls.together(part, None), None)
        except ReservationClosed:
            for operation in part:
                with suppress(ReservationClosed):
                    await backend.send(calls.together([operation], None), None)


def _may_change(backend: Backend, order: WaitingOrder) -> bool:
    claims = backend.claims
    if claims is None:
        return True
    locations = {location for _, location in order.units}
    return claims.may("sell") and (not claims.locations or locations <= set(claims.locations))


async def check_nothing_left_since(
    backend: Backend, rows: Iterable[ImportRow], included: Mapping[LevelKey, int]
) -> None:
    """Raise InvalidRequest if imported orders have left since the time of the figures.

    The ledger does not say whether such an order had been placed by then, and so is missing from
    the figures. `included` has the changes that an answer has put before the figures.
    """
    listed_us = await backend.run_blocking(partial(_times_of, rows))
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
                    "WooCommerce may already have subtracted them; export the products again",
                    sku=level[0],
                )
            )


def _times_of(rows: Iterable[ImportRow]) -> dict[LevelKey, int]:
    return {key_of(row): time_us for row in rows if (time_us := row.about.occurred_at_us)}
