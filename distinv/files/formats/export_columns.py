"""The columns of distinv's own exports, by which an import recognizes such a file."""

from collections.abc import Sequence

COLUMNS: dict[str, tuple[str, ...]] = {
    "levels": ("sku", "location", "on_hand"),
    "items": ("sku", "name", "unit", "scale", "attributes", "discontinued"),
}
"""Columns of each kind of export. Their values depend only on the inventory's contents, not on
which cluster holds it.
"""
DETAIL_COLUMNS = (
    "barcode",
    "reorder_point",
    "components",
    "reorder_up_to",
    "reorder_multiple",
    "reorder_location",
    "supplier",
)
"""Columns at the end of an export of items. A plain file has each only if an item needs it."""
SPREADSHEET_COLUMNS = ("sku", "name", "location", "on_hand", "unit")
"""Columns of a levels export for spreadsheets, where quantities are given in the item's unit."""
SHORTFALL_COLUMN = "shortfall"
"""The next column of a levels export, if any level is short."""
SELLABLE_COLUMN = "location_sellable"
"""The next column of a levels export, if any level is at an unsellable location."""
TIME_COLUMN = "exported_at"
"""The last column of a levels export: a time at which the inventory had these figures."""
ADDED_COLUMNS = (SHORTFALL_COLUMN, SELLABLE_COLUMN, TIME_COLUMN)


def is_exported(headings: Sequence[str], *, is_workbook: bool) -> bool:
    """Return whether the headings are those of an export, whose cells an import takes literally."""
    level_columns = SPREADSHEET_COLUMNS if is_workbook else COLUMNS["levels"]
    if _without_added(headings) == level_columns:
        return True
    without_details = [heading for heading in headings if heading not in DETAIL_COLUMNS]
    return tuple(without_details) == COLUMNS["items"]


def is_added_by_export(label: str, headings: Sequence[str]) -> bool:
    """Return whether a column follows an export's figures, and so needs no question."""
    if label not in ADDED_COLUMNS or label not in headings:
        return False
    before = _without_added(headings[: headings.index(label)])
    return before in (COLUMNS["levels"], SPREADSHEET_COLUMNS)


def _without_added(headings: Sequence[str]) -> tuple[str, ...]:
    return tuple([each for each in headings if each not in ADDED_COLUMNS])
