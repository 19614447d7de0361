"""Add up the changes of stock for an import's report, as predicted or as booked."""

from collections import Counter, defaultdict
from collections.abc import Mapping
from decimal import Decimal
from heapq import nlargest

from distinv.files.booking.stock.names import Names
from distinv.files.booking.stock.units import UnitConverter
from distinv.inventory.protocol.outcomes import Accepted, LevelRow
from distinv.model import TRANSIT, Item, LevelChange, Line

LARGEST = 10
"""Number of level changes listed in the report."""


def free_units(level: LevelRow) -> int:
    """Return the units that no order holds. At a short level, the result is negative."""
    return level.on_hand - level.shortfall - level.reserved - level.committed


def shortfall_growth(free_before: int, change: int) -> int:
    """Return the units that a change adds to a level's shortfall, or pays off if negative."""
    return min(0, free_before) - min(0, free_before + change)


class Figures:
    """The net change of each level, and the totals of each location."""

    def __init__(self, names: Names, units: UnitConverter) -> None:
        self._names = names
        self._units = units
        self._moved: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """Net stock change by location and SKU."""
        self._totals: defaultdict[tuple[str, str, int], int] = defaultdict(int)
        """Sum of the quantities by location, unit and scale."""
        self.before: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """The earlier net stock by location and SKU, at least for the `largest` changes."""
        self.changed = 0
        """Number of levels that change."""
        self.shortfalls: Counter[tuple[str, str]] = Counter()
        """The growth of each level's shortfall."""
        self._waiting: defaultdict[tuple[str, str], int] = defaultdict(int)

    def add_waiting(
        self, before: Mapping[tuple[str, str], int], after: Mapping[tuple[str, str], int]
    ) -> None:
        """Record a change of the units that one order waits for."""
        for level, units in after.items():
            self._waiting[level] += units
        for level, units in before.items():
            self._waiting[level] -= units

    def waiting_changes(self) -> tuple[Line, ...]:
        """Return the net changes of the waiting units, the largest first."""
        lines = [Line(sku, units, at) for (sku, at), units in self._waiting.items() if units]
        return tuple(sorted(lines, key=lambda line: (-abs(line.quantity), line.sku, line.location)))

    def add(self, sku: str, location: str, change: int, summand: int) -> None:
        """Record the change of a level, and add `summand` to its location's total."""
        moved_before = self._moved[location].get(sku, 0)
        moved_after = moved_before + change
        self._moved[location][sku] = moved_after
        if moved_after and not moved_before:
            self.changed += 1
        elif moved_before and not moved_after:  # The level's rows have cancelled out.
            self.changed -= 1
        unit, scale = self.unit_of(sku)
        self._totals[location, unit, scale] += summand

    def unit_of(self, sku: str) -> tuple[str, int]:
        """Return the unit and the scale of an item, which the import may yet have to create."""
        item = self._names.items.get(sku) or self._units.new_scaled_items.get(sku)
        if item is None:
            return self._units.of_new_items.get(sku, "each"), 0
        return item.unit, item.scale

    def scaled_items(self) -> dict[str, Item]:
        """Return the items with decimals among the largest changes, shortfalls and orders."""
        items = {}
        for sku, _ in [*self.largest(), *self.shortfalls, *self._waiting]:
            unit, scale = self.unit_of(sku)
            if scale:
                items[sku] = Item(sku, unit=unit, scale=scale)
        return items

    def add_booked(self, sent: Mapping[tuple[str, str], int], outcome: Accepted) -> None:
        """Record the changes that a command has `sent`, except those that counts contained."""
        changes = dict(sent)
        for sku, location, delta in outcome.already_counted:
            changes[sku, location] = changes.get((sku, location), 0) - delta
        for level in outcome.levels:
            sku = level.sku
            location = level.location
            if location == TRANSIT:
                continue
            change = changes.get((sku, location), 0)
            self.add(sku, location, change, change)
            self.before[location].setdefault(sku, level.on_hand - level.shortfall - change)
            if level.shortfall or change > 0:
                self.add_shortfall((sku, location), free_units(level) - change, change)

    def add_shortfall(self, level: tuple[str, str], free_before: int, change: int) -> None:
        """Record the effect of a change on its level's shortfall."""
        if growth := shortfall_growth(free_before, change):
            self.shortfalls[level] += growth

    def totals(self) -> dict[str, dict[str, Decimal]]:
        """Return the sum of a stock list, or else the net change, by location and unit.

        Items with the same unit can differ in scale, so their sums are added as decimals.
        """
        totals: dict[str, dict[str, Decimal]] = {}
        for (location, unit, scale), total in self._totals.items():
            by_unit = totals.setdefault(location, {})
            by_unit[unit] = by_unit.get(unit, 0) + Decimal(total).scaleb(-scale)
        return totals

    def largest(self) -> dict[tuple[str, str], int]:
        """Return the largest net changes in either direction, where a typo is easiest to spot."""
        changes = (
            ((sku, location), change)
            for location, by_sku in self._moved.items()
            for sku, change in by_sku.items()
            if change
        )
        return dict(nlargest(LARGEST, changes, key=lambda key_and_change: abs(key_and_change[1])))

    def keep_only_largest(self) -> None:
        """Save memory, if none of the levels so far will change again."""
        largest = self.largest()
        self._moved = defaultdict(dict)
        for (sku, location), change in largest.items():
            self._moved[location][sku] = change

    def largest_changes(self) -> tuple[LevelChange, ...]:
        changes = []
        for (sku, location), change in self.largest().items():
            before = self.before[location][sku]
            changes.append(LevelChange(sku, location, before, before + change))
        return tuple(changes)
