"""The question of a stocktake's review: which imported orders had left when you counted?

The answers are booked before the stocktake, whose differences then no longer contain those goods.
"""

from collections import Counter
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from msgspec.structs import replace

from distinv.api import calls
from distinv.api.backend import backend_of
from distinv.api.history.counts import latest_counts
from distinv.errors import ReservationClosed, StaleVersion
from distinv.files.booking.history.backorders import WaitingOrder, changing, waiting_orders
from distinv.inventory.protocol.commands import Metadata, Operation
from distinv.model import Count, datetime_of
from distinv.web.page.frame.visit import Visit

ORDERS_SHOWN = 200
"""The next review lists any further orders."""


class CountedOrder(NamedTuple):
    """An order whose items were counted after it was last known to wait."""

    order: WaitingOrder
    first_count_us: int
    last_count_us: int

    @property
    def field(self) -> str:
        """The name of the form's field. An answer is void once the order or a count has changed."""
        return f"order-{self.order.id}-{self.order.version}-{self.last_count_us}"

    @property
    def counted_at(self) -> datetime:
        return datetime_of(self.first_count_us)


async def unanswered(visit: Visit, count: Count) -> list[CountedOrder]:
    """Return the orders to ask about. If the visitor cannot ship them, the next import asks."""
    if count.state != "open" or not visit.may("sell"):
        return []
    backend = backend_of(visit.client)
    counted = {(line.sku, count.location) for line in count.lines if not line.superseded}
    orders = [
        order
        for order in await waiting_orders(backend, count.location)
        if not counted.isdisjoint(order.units)
        and visit.may("sell", [location for _, location in order.units])
    ]
    counts = await latest_counts(backend, sorted({key for order in orders for key in order.units}))
    found = []
    for order in orders:
        times_us = {level: counts[level].time_us for level in order.units if level in counts}
        later = {level: time for level, time in times_us.items() if time > order.memo.seen_us}
        own_us = [time for level, time in later.items() if level in counted]
        if not own_us:
            continue
        # Another of its items may have been counted days ago. That count needs its own answer.
        first_us = min(later.values())
        last_us = first_us if first_us < min(own_us) else max(own_us)
        found.append(CountedOrder(order, first_us, last_us))
    return found


async def book_answers(visit: Visit, count: Count) -> None:
    """Ship the ticked orders as of before their counts, and note that the others still waited."""
    backend = backend_of(visit.client)
    for asked in await unanswered(visit, count):
        if asked.field not in visit.form:
            continue
        operations = _answering(asked, has_left=f"left-{asked.field}" in visit.form)
        with suppress(StaleVersion, ReservationClosed):  # The review lists it again if it waits.
            await backend.send(calls.together(operations, None), None)


def _answering(asked: CountedOrder, *, has_left: bool) -> list[Operation]:
    order = asked.order
    about = Metadata(reference=order.reference)
    if has_left:
        parcel = order.units, replace(about, occurred=asked.first_count_us - 1)
        return changing(order, Counter(), order.memo, about, [parcel])
    return changing(order, order.units, replace(order.memo, seen_us=asked.last_count_us), about)
