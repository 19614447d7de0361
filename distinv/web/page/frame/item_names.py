"""Items as a view or a message names them, even if they have been deleted."""

from distinv.client.live import LiveStock
from distinv.model import Item


def item_or_substitute(stock: LiveStock, sku: str) -> Item:
    return stock.copy.items.get(sku) or Item(sku)


def name_of(stock: LiveStock, sku: str) -> str:
    """Return an item's name with its SKU, because variants often share a name."""
    name = item_or_substitute(stock, sku).name
    return f"{name} ({sku})" if name and name != sku else sku
