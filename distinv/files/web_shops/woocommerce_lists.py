"""Read WooCommerce's stock export as a stock list, although it lacks the orders that wait.

WooCommerce subtracts an order when it is paid, and distinv when its goods leave. If WooCommerce
shows 7 mugs and 3 wait, the shelf has 10. A list therefore gets the units of the waiting orders.
"""

from __future__ import annotations

from collections import Counter

from distinv.api.backend import Backend
from distinv.files.orders.backorders import waiting_orders
from distinv.files.suggesting.systems import systems
from distinv.files.words import heading_of
from distinv.inventory.protocol.level_key import LevelKey
from distinv.layout import Layout

LIST_REFERENCE = "woocommerce-stock"
"""The reference of such a list's figures, by which a later import of orders finds them."""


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

    def __init__(self) -> None:
        self._units: Counter[LevelKey] = Counter()

    async def load(self, backend: Backend) -> None:
        if backend.is_partitioned:
            return  # No order waits there.
        for order in await waiting_orders(backend):
            if order.memo.is_subtracted_in_shop:
                self._units += order.units

    def units_at(self, level: LevelKey) -> int:
        return self._units[level]
