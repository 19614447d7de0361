"""An item's supplier: its attribute `supplier`, or else the supplier of its latest order."""

from contextlib import suppress
from operator import attrgetter
from typing import Any

from attrs import frozen

from distinv.api import paging
from distinv.api.backend import backend_of
from distinv.api.query_builders import PreparedQuery
from distinv.api.stock_copy import StockCopy
from distinv.errors import VersionMismatch
from distinv.inventory.protocol.incoming import IncomingRow
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.inventory.protocol.queries import IncomingQuery
from distinv.model import AttributeValue, Item, Page
from distinv.web.page.visit import Visit

_ATTRIBUTE = "supplier"


def named_supplier(item: Item) -> str:
    supplier = item.attributes.get(_ATTRIBUTE)
    return " ".join(str(supplier).split()) if supplier else ""


def with_supplier(item: Item, supplier: str) -> dict[str, AttributeValue]:
    """Return the item's attributes with another supplier, or with none if it is ""."""
    attributes = {**item.attributes, _ATTRIBUTE: supplier}
    if not supplier:
        del attributes[_ATTRIBUTE]
    return attributes


def is_partition(copy: StockCopy) -> bool:
    """Return whether the inventory is a partition, which has no purchase orders or rules."""
    record = copy.items.get(LAYOUT_SKU)
    return record is not None and not record.discontinued


@frozen
class Suppliers:
    of_latest_order: dict[str, str]
    """By SKU. Orders without a supplier are left out."""

    def of(self, item: Item) -> str:
        return named_supplier(item) or self.of_latest_order.get(item.sku, "")


async def read_suppliers(visit: Visit) -> Suppliers:
    orders: list[IncomingRow] = []
    with suppress(VersionMismatch):  # The servers have not all been upgraded yet.
        orders = [row async for row in paging.rows(backend_of(visit.client), _records_after)]
    latest = {}
    for order in sorted(orders, key=attrgetter("created_seq")):
        if order.supplier:
            latest |= {sku: order.supplier for sku, line in order.lines.items() if line.expected}
    return Suppliers(latest)


def _records_after(after: Any, limit: int) -> PreparedQuery[Page[IncomingRow]]:
    """List the stored rows. The public values take longer to build, and lack `created_seq`."""
    query = IncomingQuery(state=None, after=after, limit=limit)
    return PreparedQuery(query, lambda answer: Page(answer.rows, answer.next, answer.seq))
