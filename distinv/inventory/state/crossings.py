"""The search for the items that need a stock signal after a location's `sellable` flag has changed.

A search writes to the database, so it must not run while a command can still be rolled back.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from heapq import nlargest
from itertools import islice
from operator import attrgetter
from typing import TypeAlias

from distinv.inventory.database.contents import Database
from distinv.inventory.database.table import Row
from distinv.inventory.state.cells import LOW, LocationCell
from distinv.inventory.state.stocked_levels import stocked_levels
from distinv.inventory.state.tables import Tables
from distinv.inventory.state.thresholds import keeps_signals, signals_of

CROSSED_AT_ONCE = 1_000
"""Number of items whose signals fit into one ledger row."""
_READ_AT_ONCE = 500
"""SKUs per batch. Their levels should stay in SQLite's cache from one location to the next."""
_LOCATIONS_SAMPLED = 8
_ITEMS_PER_LEVEL = 1.25
"""Up to this ratio, checking all reorder points is cheaper than reading a location's levels."""
_LEVELS_PER_LOOKUP = 3
"""The number of a location's levels that can be read in the time of a single lookup."""

Search: TypeAlias = Callable[[Tables, str], Iterator[str]]
"""Yields, in order, the SKUs after a given one whose written stock does not match their signals."""


def mark_crossed(tables: Tables, search: Search, after: str = "") -> str:
    """Make `ThresholdTable.take_signals` check up to `CROSSED_AT_ONCE` items after the SKU `after`.

    Return the SKU to continue from, or "" when done.
    """
    tables.write()
    skus = list(islice(search(tables, after), CROSSED_AT_ONCE))
    for sku in skus:
        item = tables.find_item(sku)
        if item is not None and item.threshold is not None:
            tables.thresholds.recheck(item.threshold)
    return skus[-1] if len(skus) == CROSSED_AT_ONCE else ""


class SearchAffected:
    """The search among the items that one command has affected.

    It relies on all signals having been correct before the command. Checking rows is its main cost,
    so it reads only as many as prove that an item's signals still hold.
    """

    def __init__(
        self, tables: Tables, switches: dict[LocationCell, int], touched: Iterable[str]
    ) -> None:
        """`touched` has the SKUs whose levels or reorder points the command has changed.

        For `switches`, see `ThresholdTable.switches`.
        """
        tables.write()
        self._touched = frozenset(touched)
        self._gains: dict[str, int] = {}
        """The change in each item's sellable units. It is incomplete for a touched item."""
        self._closed = _closed_with_most_items(tables, switches)
        """If set, every item is assumed to have lost stock there, and `_gains` stays empty."""
        if self._closed is None:
            self._gains = _gains_of(tables, switches)
        self._skus = sorted(self._touched.union(self._gains))
        sellable = [cell for cell in tables.unsorted_locations() if cell.sellable]
        self._largest = nlargest(_LOCATIONS_SAMPLED, sellable, key=attrgetter("stocked"))

    def __call__(self, tables: Tables, after: str) -> Iterator[str]:
        for rows in self._thresholds(tables, after):
            for sku in self._doubtful(tables, rows.values()):
                if not self._is_affected(tables, sku):
                    continue
                _, reorder_point, signals = rows[sku]
                if signals_of(tables.sellable(sku, reorder_point), reorder_point) != signals:
                    yield sku

    def _thresholds(self, tables: Tables, after: str) -> Iterator[dict[str, Row]]:
        """Yield batches of the thresholds that may have been crossed, by SKU."""
        table = tables.database.thresholds
        if self._closed is None:
            for start in range(bisect_right(self._skus, after), len(self._skus), _READ_AT_ONCE):
                yield table.get_many(self._skus[start : start + _READ_AT_ONCE])
            return
        rows = table.bulk_scan((after,))
        while batch := list(islice(rows, _READ_AT_ONCE)):
            # The scan includes `after` itself, which the previous search has handled.
            yield {row[0]: row for row in batch if row[0] != after}

    def _is_affected(self, tables: Tables, sku: str) -> bool:
        """Check an assumed loss, which is cheaper than adding up the item's stock."""
        if self._closed is None or sku in self._touched:
            return True
        level = tables.database.levels.get(sku, self._closed.name)
        return level is not None and tables.available_in(level) > 0

    def _doubtful(self, tables: Tables, thresholds: Iterable[Row]) -> list[str]:
        """Return, in order, the SKUs for which there is no cheap proof that their signals hold."""
        doubtful = []
        needed = {}  # The units with which an item keeps its signals.
        for sku, reorder_point, signals in thresholds:
            # With `_closed`, `_gains` is empty, and -1 stands for the assumed loss.
            gain = self._gains.get(sku, -1)
            if sku in self._touched:
                doubtful.append(sku)
            elif keeps_signals(signals, gain):
                continue
            elif not signals:
                # The item has lost stock. With a reorder point of 5, finding 6 units proves that it
                # is still not low.
                needed[sku] = reorder_point + 1
            elif signals == LOW and gain < 0:
                needed[sku] = 1  # The item stays low, but may have run out.
            else:
                doubtful.append(sku)
        # Look for the needed units in the cache, and then at the largest locations.
        cached = tables.cached_sellable
        needed = {sku: units for sku, units in needed.items() if cached(sku) < units}
        for location in self._largest:
            if needed:
                needed = _still_needed(tables, needed, location)
        return sorted([*doubtful, *needed])


def _still_needed(tables: Tables, needed: dict[str, int], location: LocationCell) -> dict[str, int]:
    """Subtract a location's available units, and return the needs that remain.

    The rows that SQL finds are checked. A row that it misses only leaves its item in doubt.
    """
    remaining = needed.copy()
    for row in tables.database.levels.bulk_find(list(needed), location.name):
        sku = row[0]
        units = needed[sku] - tables.available_in(row)
        if units > 0:
            remaining[sku] = units
        else:
            del remaining[sku]
    return remaining


def _closed_with_most_items(
    tables: Tables, switches: dict[LocationCell, int]
) -> LocationCell | None:
    """Return the only switched location, if it has closed and its levels would rule out little."""
    if list(switches.values()) != [-1]:
        return None
    (location,) = switches
    if tables.database.items.seems_longer_than(int(location.stocked * _ITEMS_PER_LEVEL)):
        return None
    return location


def _gains_of(tables: Tables, switches: dict[LocationCell, int]) -> dict[str, int]:
    """Return the change in sellable units, at least for the items whose signals it can change."""
    only_opens = -1 not in switches.values()
    read = _levels_of_low_items if only_opens else stocked_levels
    gains: dict[str, int] = {}
    for location, direction in switches.items():
        for row in read(tables.database, location):
            sku = row[0]
            gains[sku] = gains.get(sku, 0) + direction * tables.available_in(row)
    return gains


def _levels_of_low_items(database: Database, location: LocationCell) -> list[Row]:
    """Return a location's levels of the low items, or all its stock if that is cheaper to read."""
    if database.low_items.seems_longer_than(location.stocked // _LEVELS_PER_LOOKUP):
        return stocked_levels(database, location)
    levels = [database.levels.get(sku, location.name) for (sku,) in database.low_items.scan()]
    return [level for level in levels if level is not None]
