"""Reorder points, and the low-stock, out-of-stock and back-in-stock signals.

A signal is raised once, while a command is applied, when an item's available stock crosses a
threshold. Every server therefore raises the same signals at the same seq. The available stock is
summed over all sellable locations. The sum is updated incrementally, and recomputed only after a
location changes.
"""

from __future__ import annotations

from collections.abc import Callable

from distinv.inventory.database.contents import Database
from distinv.inventory.protocol.history import Kind
from distinv.inventory.protocol.outcomes import ThresholdRow
from distinv.inventory.state.cells import LOW, OUT, ThresholdCell


class Thresholds:
    def __init__(self, database: Database, sellable: Callable[[str], int]) -> None:
        """Create the table.

        `sellable` is a function that returns a SKU's available units at all sellable locations.
        """
        self._database = database
        self._sellable = sellable
        self._generation = 0
        self.crossed: dict[str, ThresholdCell] = {}
        """Thresholds of the items whose stock the current command has touched."""
        self.locations_changed = False
        """Whether the current command changed a location, which may affect any threshold."""
        self.dirty: dict[str, ThresholdCell] = {}
        self._used = bool(database.thresholds.last_key())
        """Whether any threshold has ever been set. While this is False, database lookups are
        skipped.
        """

    def load(self, sku: str) -> ThresholdCell | None:
        """Load the threshold of an uncached item, if it has one."""
        if not self._used:
            return None
        row = self._database.thresholds.get(sku)
        return None if row is None else ThresholdCell(*row)

    def change(self, sku: str, reorder_point: int, before: ThresholdCell | None) -> ThresholdCell:
        """Return a new cell with the given reorder point. The cell replaces `before`.

        Stock signals for the item are checked at the end of the command.
        """
        self._used = True
        cell = ThresholdCell(sku, reorder_point, before.signals if before is not None else 0)
        self.crossed[sku] = cell
        return cell

    def invalidate_sums(self) -> None:
        """Invalidate all cached sums, because a location has changed."""
        self._generation += 1

    def available(self, cell: ThresholdCell) -> int:
        if cell.generation != self._generation:
            cell.available = self._sellable(cell.sku)
            cell.generation = self._generation
        return cell.available

    def shift(self, cell: ThresholdCell, change: int) -> None:
        """Update the cached sum. Call this before changing one of the item's levels."""
        cell.available = self.available(cell) + change
        self.crossed[cell.sku] = cell

    def forget_crossed(self) -> None:
        """Discard the pending checks after a command was rejected and rolled back."""
        self.crossed = {}
        self.locations_changed = False

    def take_signals(self) -> list[tuple[Kind, ThresholdRow]]:
        """Return the signals that the current command has raised, ordered by SKU."""
        raised: list[tuple[Kind, ThresholdRow]] = []
        crossed, self.crossed = self.crossed, {}
        for sku, cell in sorted(crossed.items()):
            self.dirty[sku] = cell
            if cell.reorder_point < 0:
                continue
            free = self.available(cell)
            signals = (LOW if free <= cell.reorder_point else 0) + (OUT if free <= 0 else 0)
            before, cell.signals = cell.signals, signals
            if signals & LOW > before & LOW:
                raised.append((Kind.LOW_STOCK, cell.row()))
            if signals & OUT > before & OUT:
                raised.append((Kind.OUT_OF_STOCK, cell.row()))
            if signals & OUT < before & OUT:
                raised.append((Kind.BACK_IN_STOCK, cell.row()))
        return raised

    def write(self) -> None:
        """Write the changed thresholds in the open transaction."""
        table, low_items = self._database.thresholds, self._database.low_items
        stored = table.get_many(list(self.dirty))
        for sku, cell in self.dirty.items():
            old, row = stored.get(sku), (sku, cell.reorder_point, cell.signals)
            if cell.reorder_point < 0:
                table.delete((sku,))
            elif old != row:
                table.put([row])
            is_low = cell.reorder_point >= 0 and cell.signals > 0
            if self._database.summaries is not None and is_low != bool(old and old[2]):
                if is_low:
                    low_items.put([(sku,)])
                else:
                    low_items.delete((sku,))
        self.dirty = {}
