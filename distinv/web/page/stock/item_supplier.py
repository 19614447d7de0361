"""An item's supplier: its attribute `supplier`, or else the supplier of its latest order."""

from collections.abc import Iterable, Mapping
from functools import partial
from operator import attrgetter
from weakref import WeakKeyDictionary

from distinv.api import paging, query_builders
from distinv.api.backend import backend_of
from distinv.api.stock_copy import StockCopy
from distinv.errors import Unavailable
from distinv.files.booking.stock.item_details import SUPPLIER
from distinv.model import AttributeValue, Item
from distinv.web.page.frame.visit import READ_TIMEOUT_S, Visit

_ORDERED_FROM: WeakKeyDictionary[StockCopy, tuple[int, dict[str, str]]] = WeakKeyDictionary()
"""The last result of `_latest_suppliers`, and the `ordered_at` for which it holds."""
_SUPPLIERS: WeakKeyDictionary[StockCopy, tuple[object, dict[str, str]]] = WeakKeyDictionary()
"""The last result of `suppliers_by_sku`, after the inputs for which it holds."""


async def supplier_names(visit: Visit) -> set[str]:
    suppliers = await suppliers_by_sku(visit)
    return set(suppliers.values())


async def suppliers_by_sku(visit: Visit) -> Mapping[str, str]:
    """Return the items' suppliers. Names that differ only in case get the same spelling."""
    ordered_from = await _latest_suppliers(visit)
    copy = visit.stock.copy
    inputs = ordered_from, copy.item_changes
    known_inputs, suppliers = _SUPPLIERS.get(copy, (None, {}))
    if inputs != known_inputs:
        suppliers = _with_named_suppliers(ordered_from, copy.items.values())
        _SUPPLIERS[copy] = inputs, suppliers
    return suppliers


def _with_named_suppliers(ordered_from: dict[str, str], items: Iterable[Item]) -> dict[str, str]:
    suppliers = dict(ordered_from)
    for item in items:
        if name := named_supplier(item):
            suppliers[item.sku] = name
    spellings = {name.casefold(): name for name in sorted(set(suppliers.values()), reverse=True)}
    return {sku: spellings[name.casefold()] for sku, name in suppliers.items()}


async def _latest_suppliers(visit: Visit) -> dict[str, str]:
    """Return the supplier of each SKU's latest order that has one. An outage gives old ones."""
    copy = visit.stock.copy
    version = copy.ordered_at
    known_version, known = _ORDERED_FROM.get(copy, (None, {}))
    if version == known_version or visit.is_partitioned or not visit.stock.is_current:
        return known
    query = partial(query_builders.incoming_rows, timeout=READ_TIMEOUT_S)
    try:
        records = [row async for row in paging.rows(backend_of(visit.client), query)]
    except Unavailable:
        return known
    latest: dict[str, str] = {}
    for order in sorted(records, key=attrgetter("created_seq")):
        if supplier := order.supplier:
            latest |= {sku: supplier for sku, line in order.lines.items() if line.expected}
    _ORDERED_FROM[copy] = version, latest
    return latest


def named_supplier(item: Item) -> str:
    supplier = item.attributes.get(SUPPLIER)
    return " ".join(str(supplier).split()) if supplier else ""


def with_supplier(item: Item, supplier: str) -> dict[str, AttributeValue]:
    """Return the item's attributes with another supplier, or with none if it is ""."""
    attributes = {**item.attributes, SUPPLIER: supplier}
    if not supplier:
        del attributes[SUPPLIER]
    return attributes
