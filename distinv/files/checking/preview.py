"""Predict the level changes and shortages of an import, assuming no concurrent changes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from heapq import nlargest
from operator import itemgetter
from typing import TypeAlias

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.files.reading.import_rows import ImportKind, ImportRow
from distinv.inventory.protocol.outcomes import LevelRow
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import LevelChange, Shortage

Key: TypeAlias = tuple[str, str]

LARGEST = 10
"""Number of level changes listed in the report."""


def key_of(row: ImportRow) -> Key:
    return row.sku, row.location


class Preview:
    """Simulates an import against the current levels.

    Shortages are checked if `checks_stock` is true.
    """

    def __init__(self, kind: ImportKind, *, checks_stock: bool) -> None:
        self._kind = kind
        self._sign = -1 if kind == "orders" else 1
        self.needs_levels = kind == "set" or (checks_stock and kind in ("adjust", "orders"))
        self._checks_stock = checks_stock
        self._levels: dict[Key, tuple[int, int]] = {}
        """On-hand and available quantity, by SKU and location.

        A `set` import discards entries that it no longer needs.
        """
        self._moved: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """Net stock change by location and SKU. Empty for a `set` import."""
        self._set: list[tuple[int, str, str, int, int]] = []
        """The largest changes of a `set` import, as (size, SKU, location, before, after)."""
        self._changed = 0
        self.totals: defaultdict[str, int] = defaultdict(int)

    def unknown(self, rows: Iterable[ImportRow]) -> list[Key]:
        """Return the levels that must be loaded before these rows can be simulated."""
        if not self.needs_levels:
            return []
        if self._kind == "set":
            self._levels = {}
        return [key for key in dict.fromkeys(map(key_of, rows)) if key not in self._levels]

    async def load(self, backend: Backend, keys: Sequence[Key]) -> None:
        for at in range(0, len(keys), LIMITS.lines_per_command):
            query = query_builders.level_rows(keys[at : at + LIMITS.lines_per_command])
            for each in await backend.query(query):
                free = each.on_hand - each.reserved - each.committed
                if self._kind == "orders":  # Backorders hinder only sales.
                    free = max(0, free - each.waiting)
                self._levels[each.sku, each.location] = each.on_hand, free

    # --- rows -----------------------------------------------------------------------------------

    def simulate(self, rows: Sequence[ImportRow]) -> list[Shortage]:
        """Simulate the rows of one operation, and return the shortages.

        In an import of orders, a shortage cancels the whole order. In other imports, it cancels
        only the rows that lack stock.
        """
        if self._kind == "set":
            # Only the servers can compare a count with the stock at its time.
            return self._simulate_set([row for row in rows if row.about.occurred is None])
        taken: dict[Key, int] = {}
        for row in rows:
            key = row.sku, row.location
            taken[key] = taken.get(key, 0) + self._sign * row.quantity
        short = []
        if self.needs_levels:
            for key, change in sorted(taken.items()):
                free = self._levels.get(key, (0, 0))[1]
                if change < 0 and -change > free:
                    short.append(Shortage(*key, -change, free))
                    del taken[key]
            if short and self._kind == "orders":
                return short
        for key, change in taken.items():
            sku, location = key
            moved = self._moved[location]
            moved[sku] = moved.get(sku, 0) + change
            self.totals[location] += change
            if self.needs_levels:
                on_hand, free = self._levels.get(key, (0, 0))
                self._levels[key] = on_hand, free + change
        return short

    def _simulate_set(self, rows: Sequence[ImportRow]) -> list[Shortage]:
        short, largest = [], self._set
        least = largest[-1][0] if len(largest) == LARGEST else 0
        for row in rows:
            on_hand, free = self._levels.get((row.sku, row.location), (0, 0))
            change = row.quantity - on_hand
            if self._checks_stock and -change > free:
                short.append(Shortage(row.sku, row.location, -change, free))
                continue
            self.totals[row.location] += row.quantity
            if change:
                self._changed += 1
                if abs(change) > least:
                    largest.append((abs(change), row.sku, row.location, on_hand, row.quantity))
        self._set = nlargest(LARGEST, largest, key=itemgetter(0))
        return short

    # --- results --------------------------------------------------------------------------------

    @property
    def changed(self) -> int:
        """Number of levels that change."""
        return self._changed or sum(
            [change != 0 for moved in self._moved.values() for change in moved.values()]
        )

    def largest(self) -> list[Key]:
        """Return the (SKU, location) pairs whose stock changes the most."""
        keys = ((sku, location) for location, moved in self._moved.items() for sku in moved)
        return nlargest(LARGEST, keys, key=lambda key: abs(self._moved[key[1]][key[0]]))

    def changes(self, levels: Iterable[LevelRow]) -> tuple[LevelChange, ...]:
        """Return the largest stock changes.

        `levels` must hold the current levels of the pairs that `largest` returns.
        """
        if self._kind == "set":
            return tuple([LevelChange(*change[1:]) for change in self._set])
        moved = [(at, self._moved[at.location][at.sku]) for at in levels]
        return tuple(
            LevelChange(at.sku, at.location, at.on_hand, at.on_hand + by) for at, by in moved if by
        )
