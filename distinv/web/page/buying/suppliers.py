"""An item's supplier: its attribute `supplier`, or else the supplier of its latest order."""

from operator import attrgetter

from distinv.api import paging, query_builders
from distinv.api.backend import backend_of
from distinv.api.stock_copy import StockCopy
from distinv.model import Item
from distinv.web.page.frame.visit import Visit
from distinv.web.page.stock.item_supplier import named_supplier


class Suppliers:
    """Call `update` first. It reads the orders again only if one has changed."""

    def __init__(self) -> None:
        self._of_latest_order: dict[str, str] = {}
        """By SKU. Orders without a supplier are left out."""
        self._version: tuple[StockCopy, int] | None = None

    def of(self, item: Item) -> str:
        return named_supplier(item) or self._of_latest_order.get(item.sku, "")

    async def update(self, visit: Visit) -> None:
        version = visit.stock.copy, visit.stock.copy.ordered_at
        if version == self._version or visit.is_partitioned:
            return
        records = paging.rows(backend_of(visit.client), query_builders.incoming_rows)
        orders = [row async for row in records]
        latest: dict[str, str] = {}
        for order in sorted(orders, key=attrgetter("created_seq")):
            if supplier := order.supplier:
                latest |= {sku: supplier for sku, line in order.lines.items() if line.expected}
        self._of_latest_order = latest
        self._version = version
