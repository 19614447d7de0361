"""Predict the level changes and shortages of an import, assuming no concurrent changes."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from decimal import Decimal
from heapq import nlargest
from typing import TypeAlias

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.files.checking.names import Names
from distinv.files.checking.units import Units
from distinv.files.reading.import_rows import ImportKind, ImportRow
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import LevelChange, Shortage

Key: TypeAlias = tuple[str, str]

LARGEST = 10
"""Number of level changes listed in the report."""


def key_of(row: ImportRow) -> Key:
    return row.sku, row.location


class Preview:
    """Simulates an import against the current levels."""

    def __init__(self, kind: ImportKind, names: Names, units: Units, *, checks_stock: bool) -> None:
        self._kind, self._names, self._units = kind, names, units
        self._checks_stock = checks_stock and kind in ("set", "adjust", "orders")
        self._levels: dict[Key, tuple[int, int]] = {}
        """The on-hand quantity before the import, and the available quantity so far."""
        self._moved: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """Net stock change by location and SKU."""
        self._totals: Counter[tuple[str, str, int]] = Counter()
        """Sum of the quantities by location, unit and scale."""
        self.changed = 0
        """Number of levels that change."""

    def unknown(self, rows: Iterable[ImportRow]) -> list[Key]:
        """Return the levels that must be loaded before these rows can be simulated."""
        if self._kind == "set":  # No level occurs again, so only the largest changes are kept.
            largest, self._levels, self._moved = self._largest(), {}, defaultdict(dict)
            for (sku, location), change in largest.items():
                self._moved[location][sku] = change
        return self._missing(map(key_of, rows)) if self._checks_stock or self._kind == "set" else []

    def _missing(self, keys: Iterable[Key]) -> list[Key]:
        is_new, new_locations = self._names.is_new, set(self._names.new_locations)
        keys = [key for key in dict.fromkeys(keys) if key not in self._levels]
        return [(sku, at) for sku, at in keys if not is_new(sku) and at not in new_locations]

    async def load(self, backend: Backend, keys: Sequence[Key]) -> None:
        for at in range(0, len(keys), LIMITS.lines_per_command):
            query = query_builders.level_rows(keys[at : at + LIMITS.lines_per_command])
            for each in await backend.query(query):
                free = each.on_hand - each.reserved - each.committed
                if self._kind == "orders":  # Backorders hinder only sales.
                    free = max(0, free - each.waiting)
                self._levels[each.sku, each.location] = each.on_hand, free

    def simulate(self, rows: Sequence[ImportRow]) -> list[Shortage]:
        """Simulate the rows of one operation, and return the shortages.

        In an import of orders, a shortage cancels the whole order. In other imports, it cancels
        only the rows that lack stock.
        """
        is_set, sign = self._kind == "set", -1 if self._kind == "orders" else 1
        changes: defaultdict[Key, int] = defaultdict(int)
        for row in rows:
            if not is_set:
                changes[key_of(row)] += sign * row.quantity
            elif row.about.occurred is None:  # Only the servers know the stock at an earlier time.
                changes[key_of(row)] = row.quantity - self._levels.get(key_of(row), (0, 0))[0]
        short = []
        for key, change in list(changes.items()) if self._checks_stock else ():
            if change < 0 and -change > (free := self._levels.get(key, (0, 0))[1]):
                short.append(Shortage(*key, -changes.pop(key), free))
        if not short or self._kind != "orders":
            for key, change in changes.items():
                self._move(*key, change)
        return short

    def _move(self, sku: str, location: str, change: int) -> None:
        on_hand, free = self._levels.get((sku, location), (0, 0))
        if self._checks_stock:
            self._levels[sku, location] = on_hand, free + change
        before = self._moved[location].get(sku, 0)
        self._moved[location][sku] = before + change
        self.changed += bool(before + change) - bool(before)
        item = self._names.items.get(sku)
        unit = (item.unit, item.scale) if item else (self._units.of_new_items.get(sku, "each"), 0)
        self._totals[location, *unit] += on_hand + change if self._kind == "set" else change

    def totals(self) -> dict[str, dict[str, Decimal]]:
        """See `ImportReport.totals`."""
        totals: dict[str, dict[str, Decimal]] = {}
        for (location, unit, scale), total in self._totals.items():
            by_unit = totals.setdefault(location, {})
            by_unit[unit] = by_unit.get(unit, 0) + Decimal(total).scaleb(-scale)
        return totals

    def _largest(self) -> dict[Key, int]:
        moved = self._moved.items()
        changes = (((sku, at), by) for at, skus in moved for sku, by in skus.items() if by)
        return dict(nlargest(LARGEST, changes, key=lambda each: abs(each[1])))

    async def largest_changes(self, backend: Backend) -> list[LevelChange]:
        """Return the largest changes. Call this before any of them is booked."""
        largest = await backend.run_blocking(self._largest)
        await self.load(backend, self._missing(largest))
        before = {key: self._levels.get(key, (0, 0))[0] for key in largest}
        return [LevelChange(*key, before[key], before[key] + by) for key, by in largest.items()]
