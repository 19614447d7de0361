"""The search for stock signals that reads every reorder point.

Needed by: log entries of protocols 1 to 4.
"""

from collections.abc import Iterator

from distinv.inventory.database.table import Row
from distinv.inventory.state.tables import Tables
from distinv.inventory.state.thresholds import signals_of


def search_all(tables: Tables, after: str) -> Iterator[str]:
    """The search of protocols up to 4, which also finds signals that earlier commands have left."""
    sellable = {cell.name for cell in tables.unsorted_locations() if cell.sellable}
    level: Row | None = ("",)
    for sku, reorder_point, signals in tables.database.thresholds.after((after,)):
        # Both tables are sorted by SKU, and `level` is the next unread level, or None at the end.
        # If it belongs to an item without a reorder point, the scan jumps ahead to this SKU.
        if level is not None and level[0] < sku:
            levels = tables.database.levels.scan((sku,))
            level = next(levels, None)
        available = 0.0  # Earlier releases add floats, and all servers must agree.
        while level is not None and level[0] == sku:
            available += tables.available_in(level) * (level[1] in sellable)
            level = next(levels, None)
        if signals_of(available, reorder_point) != signals:
            yield sku
