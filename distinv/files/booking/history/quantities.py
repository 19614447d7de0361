"""Convert between rows, units by level and units by SKU.

Units are `Counter`s throughout this package, and are used as multisets: `a - b` stops at 0, `a & b`
is the minimum, `a | b` the maximum, and `a <= b` holds if it holds for every key.
"""

from collections import Counter
from collections.abc import Iterable, Mapping

from distinv.files.reading.rows.import_rows import ImportRow
from distinv.inventory.protocol.level_key import LevelKey


def units_of(rows: Iterable[ImportRow]) -> Counter[LevelKey]:
    """Add up the quantities of rows by level."""
    units: Counter[LevelKey] = Counter()
    for row in rows:
        level = row.sku, row.location
        units[level] = units.get(level, 0) + row.quantity  # `+=` is slower for a new key.
    return units


def are_equal(units: Mapping[LevelKey, int], others: Mapping[LevelKey, int]) -> bool:
    """Compare units like two `Counter`s, whose own comparison is slow."""
    if units.items() == others.items():
        return True
    has_zeros = 0 in units.values() or 0 in others.values()
    return has_zeros and Counter(units) == Counter(others)


def by_sku(units: Mapping[LevelKey, int]) -> Counter[str]:
    """Add up each item's units over all locations, since goods can come back to any of them."""
    total: Counter[str] = Counter()
    for (sku, _), quantity in units.items():
        total[sku] += quantity
    return total


def minus_skus(units: Counter[LevelKey], skus: Counter[str]) -> Counter[LevelKey]:
    """Subtract units by SKU from units by level. Sorting makes every run choose the same levels."""
    to_subtract = skus.copy()
    rest: Counter[LevelKey] = Counter()
    for (sku, location), quantity in sorted(units.items()):
        share = min(quantity, to_subtract[sku])
        to_subtract[sku] -= share
        if quantity > share:
            rest[sku, location] = quantity - share
    return rest
