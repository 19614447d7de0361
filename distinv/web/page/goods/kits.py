"""Kits as the views need them. Commands name the kit, and the servers replace it by its parts."""

from collections import Counter
from collections.abc import Mapping

from distinv.api.stock_copy import StockCopy
from distinv.inventory.protocol.kits import parts_of
from distinv.model import Item


def in_parts(copy: StockCopy, lines: Mapping[str, int]) -> Counter[str]:
    """Return the units that some lines move, by the SKUs that the ledger will have."""
    kits = {sku: tuple(copy.kits[sku].components.items()) for sku in lines if sku in copy.kits}
    units = Counter[str]()
    for sku, quantity in lines.items():
        for part, part_units in parts_of(sku, quantity, kits):
            units[part] += part_units
    return units


def kits_with(copy: StockCopy, part: str) -> list[Item]:
    """Return the kits that contain an item, sorted by SKU."""
    return [copy.kits[sku] for sku in sorted(copy.kits) if part in copy.kits[sku].components]
