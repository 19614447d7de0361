"""Find the stock of one location, although the levels are ordered by SKU.

SQLite looks up the location once for each item, which is much faster than reading checked rows. It
can miss a damaged row, but the location knows how many of its levels have stock. No such count
exists for empty levels, so a list that includes them cannot use this search.
"""

from collections.abc import Iterable

from distinv.inventory.database.contents import Database
from distinv.inventory.database.table import Row
from distinv.inventory.state.cells import LocationCell

STEP_ITEMS = 2_000
"""Items per step, whose lookups take 2 to 5 ms."""
_STOCKED = """WHERE sku IN (SELECT sku FROM items WHERE sku >= ? ORDER BY sku LIMIT ?)
    AND location = ? AND on_hand > 0 LIMIT ?"""
_NEXT_SKU = "SELECT sku FROM items WHERE sku >= ? ORDER BY sku LIMIT 1 OFFSET ?"


class StockSearch:
    """A search in steps, each of which must see the same written state."""

    def __init__(self, location: LocationCell) -> None:
        self._location = location.name
        self._expected = location.stocked
        self._start = ""
        self._found: dict[str, Row] = {}

    @property
    def is_complete(self) -> bool:
        return len(self._found) == self._expected

    def levels(self) -> list[Row]:
        return sorted(self._found.values())

    def step(self, database: Database) -> bool:
        """Look up more items, and return whether to continue. Damage can end the search early."""
        missing = self._expected - len(self._found)
        self.add(database.levels.select(_STOCKED, self._start, STEP_ITEMS, self._location, missing))
        if self.is_complete:
            return False
        (start,) = database.execute(_NEXT_SKU, (self._start, STEP_ITEMS)).fetchone() or (None,)
        # The catalog has ended, or a damaged SKU has the wrong type or is out of order. Continuing
        # from such a SKU might never end.
        if not isinstance(start, str) or start <= self._start:
            return False
        self._start = start
        return True

    def add(self, levels: Iterable[Row]) -> None:
        for level in levels:
            sku, location, on_hand = level[:3]
            if on_hand and location == self._location:
                self._found[sku] = level


def stocked_levels(database: Database, location: LocationCell) -> list[Row]:
    """Return the written levels that have stock at a location."""
    search = StockSearch(location)
    while search.step(database):
        pass
    if not search.is_complete:
        search.add(database.levels.scan())  # This finds the rest, or raises StoreDamaged.
    return search.levels()
