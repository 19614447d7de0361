"""The shortfalls of all short levels; see `apply.shortfalls`.

They have a table of their own, because a new column of `levels` would change the hash of every row.
Few levels are short, so the table is kept in memory, and loading a level needs no second read.
"""

from collections import Counter

from distinv.inventory.database.contents import Database
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.state.cells import LevelCell


class Shortfalls:
    def __init__(self, database: Database) -> None:
        self._table = database.shortfalls
        self.units = database.read_shortfalls()
        """The shortfall by (sku, location). Levels without one are omitted."""
        self.skus = Counter(sku for sku, _ in self.units)
        """The number of short levels, for each item that has any."""
        self.locations = Counter(location for _, location in self.units)
        """The same for each location."""
        self.changed: set[LevelKey] = set()
        self.touched: dict[LevelCell, None] = {}
        """The short levels that the current operation has changed, as an ordered set."""

    def put(self, cell: LevelCell, units: int) -> None:
        """Set a level's shortfall to a different number of units, which may be 0."""
        key = cell.key
        if not cell.shortfall:
            self._count_level(key, 1)
        cell.shortfall = units
        if units:
            self.units[key] = units
        else:
            del self.units[key]
            self._count_level(key, -1)
        self.changed.add(key)

    def _count_level(self, key: LevelKey, change: int) -> None:
        sku, location = key
        for counter, name in ((self.skus, sku), (self.locations, location)):
            counter[name] += change
            if not counter[name]:
                del counter[name]

    def write(self) -> None:
        keys = sorted(self.changed)
        self._table.delete_many([key for key in keys if key not in self.units])
        self._table.put([(*key, self.units[key]) for key in keys if key in self.units])
        self.changed = set()
