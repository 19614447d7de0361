"""The search for the items that need a stock signal after a location's `sellable` flag has changed.

A search writes to the database, so it must not run while a command can still be rolled back.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from heapq import nlargest
from itertools import islice
from operator import attrgetter
from typing import TypeAlias

from distinv.inventory.database.table import Row
from distinv.inventory.state.cells import LOW, LocationCell
from distinv.inventory.state.tables import Tables
from distinv.inventory.state.thresholds import keeps_signals, signals_of

CROSSED_AT_ONCE = 1_000
"""Number of items whose signals fit into one ledger row."""
_READ_AT_ONCE = 500
"""SKUs per statement. Before version 3.32, SQLite allows only 999 values in a statement."""
_LOCATIONS_SAMPLED = 8
_STOCKED_AT = "WHERE sku IN (SELECT sku FROM items) AND location = ? AND on_hand > 0 LIMIT ?"
"""Levels are ordered by SKU, so naming the SKUs lets SQLite skip the other locations."""

Search: TypeAlias = Callable[[Tables, str], Iterator[str]]
"""Yields, in order, the SKUs after a given one whose written stock does not match their signals."""


def mark_crossed(tables: Tables, search: Search, after: str = "") -> str:
    """Make `Thresholds.take_signals` check up to `CROSSED_AT_ONCE` items after the SKU `after`.

    Return the SKU to continue from, or "" when done.
    """
    tables.write()
    skus = list(islice(search(tables, after), CROSSED_AT_ONCE))
    for sku in skus:
        item = tables.find_item(sku)
        if item is not None and item.threshold is not None:
            tables.thresholds.recheck(item.threshold)
    return skus[-1] if len(skus) == CROSSED_AT_ONCE else ""


def search_all(tables: Tables, after: str) -> Iterator[str]:
    """The search of protocols up to 4, which also finds signals that earlier commands have left."""
    sellable = {cell.name for cell in tables.unsorted_locations() if cell.sellable}
    level: Row | None = ("",)
    for sku, reorder_point, signals in tables.database.thresholds.after((after,)):
        if level is not None and level[0] < sku:
            levels = tables.database.levels.scan((sku,))
            level = next(levels, None)
        available = 0.0  # Earlier releases add floats, and all servers must agree.
        while level is not None and level[0] == sku:
            available += tables.available_in(level) * (level[1] in sellable)
            level = next(levels, None)
        if signals_of(available, reorder_point) != signals:
            yield sku


class SearchAffected:
    """The search among the items that one command has affected.

    It relies on all signals having been correct before the command.
    """

    def __init__(
        self, tables: Tables, switches: dict[LocationCell, int], touched: Iterable[str]
    ) -> None:
        """`touched` has the SKUs whose levels or reorder points the command has changed.

        For `switches`, see `Thresholds.switches`.
        """
        tables.write()
        self._touched = frozenset(touched)
        self._gains: dict[str, int] = {}
        """The change in each item's sellable units. It is incomplete for a touched item."""
        for location, direction in switches.items():
            for row in _stocked_levels(tables, location):
                sku = row[0]
                self._gains[sku] = self._gains.get(sku, 0) + direction * tables.available_in(row)
        self._skus = sorted(self._touched.union(self._gains))
        sellable = [cell for cell in tables.unsorted_locations() if cell.sellable]
        self._largest = nlargest(_LOCATIONS_SAMPLED, sellable, key=attrgetter("stocked"))

    def __call__(self, tables: Tables, after: str) -> Iterator[str]:
        for start in range(bisect_right(self._skus, after), len(self._skus), _READ_AT_ONCE):
            rows = tables.database.thresholds.get_many(self._skus[start : start + _READ_AT_ONCE])
            for sku in self._doubtful(tables, rows.values()):
                _, reorder_point, signals = rows[sku]
                if signals_of(tables.sellable(sku, reorder_point), reorder_point) != signals:
                    yield sku

    def _doubtful(self, tables: Tables, thresholds: Iterable[Row]) -> list[str]:
        """Return, in order, the SKUs for which there is no cheap proof that their signals hold."""
        doubtful = []
        needed = {}  # The units with which an item keeps its signals.
        for sku, reorder_point, signals in thresholds:
            if sku in self._touched:
                doubtful.append(sku)
            elif keeps_signals(signals, self._gains[sku]):
                continue
            elif not signals:
                needed[sku] = reorder_point + 1
            elif signals == LOW and self._gains[sku] < 0:
                needed[sku] = 1  # The item stays low, but may have run out.
            else:
                doubtful.append(sku)
        for location in self._largest:
            if needed:
                needed = _still_needed(tables, needed, location)
        return sorted([*doubtful, *needed])


def _still_needed(tables: Tables, needed: dict[str, int], location: LocationCell) -> dict[str, int]:
    """Subtract a location's available units, and return the needs that remain.

    The rows that SQL finds are checked. A row that it misses only leaves its item in doubt.
    """
    remaining = dict(needed)
    where = f"WHERE location = ? AND sku IN ({', '.join('?' * len(needed))})"
    for row in tables.database.levels.select(where, location.name, *needed):
        sku, name = row[:2]
        if name == location.name and sku in needed:
            remaining[sku] = needed[sku] - tables.available_in(row)
    return {sku: units for sku, units in remaining.items() if units > 0}


def _stocked_levels(tables: Tables, location: LocationCell) -> list[Row]:
    """Return the written levels that have stock at a location.

    SQL can miss a damaged row, but the location knows how many there must be. If any is missing, a
    scan either finds it or raises StoreDamaged.
    """
    levels = tables.database.levels
    found = _stocked_among(levels.select(_STOCKED_AT, location.name, location.stocked), location)
    if len(found) == location.stocked:
        return found
    return _stocked_among(levels.scan(), location)


def _stocked_among(rows: Iterable[Row], location: LocationCell) -> list[Row]:
    by_sku = {}
    for row in rows:
        sku, name, on_hand = row[:3]
        if on_hand and name == location.name:
            by_sku[sku] = row
    return list(by_sku.values())
