"""The supplier that an item names in its attributes."""

from distinv.files.booking.stock.item_details import SUPPLIER
from distinv.model import AttributeValue, Item


def named_supplier(item: Item) -> str:
    supplier = item.attributes.get(SUPPLIER)
    return " ".join(str(supplier).split()) if supplier else ""


def with_supplier(item: Item, supplier: str) -> dict[str, AttributeValue]:
    """Return the item's attributes with another supplier, or with none if it is ""."""
    attributes = {**item.attributes, SUPPLIER: supplier}
    if not supplier:
        del attributes[SUPPLIER]
    return attributes
