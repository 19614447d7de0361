"""Warn of the shortfalls that a stock list loses. Its rows cannot create one."""

from __future__ import annotations

from collections.abc import Sequence

from distinv._util.messages import Message
from distinv.files.export.exporting import SHORTFALL_COLUMN, is_added_by_export
from distinv.files.reading.cell_formats import is_blank
from distinv.files.reading.table import Table
from distinv.inventory.protocol.level_key import LevelKey


def shortfall_warnings(table: Table, cleared: Sequence[LevelKey]) -> list[str]:
    """Return warnings about a file's own shortfalls, and about the short levels that it sets."""
    warnings: list[str] = []
    if _lists_shortfall(table):
        warning = Message(
            "the column {label!r} lists goods that are sold, but not in the books; an import "
            "cannot book them, so later deliveries will not be reduced by these units",
            label=SHORTFALL_COLUMN,
        )
        warnings.append(warning)
    if cleared:
        sku, location = cleared[0]
        warning = Message(
            "the file clears the record of goods that are sold, but not in the books: {sku!r} at "
            "{location!r}",
            sku=sku,
            location=location,
        )
        if len(cleared) > 1:
            warning = Message(
                "{example} ({count} levels in all)", example=warning, count=len(cleared)
            )
        warnings.append(warning)
    return warnings


def _lists_shortfall(table: Table) -> bool:
    if SHORTFALL_COLUMN in table.meanings:
        return False
    if not is_added_by_export(SHORTFALL_COLUMN, table.headings):
        return False
    cells = table.column(table.headings.index(SHORTFALL_COLUMN))
    return any(cell not in (0, "0") and not is_blank(cell) for cell in cells)
