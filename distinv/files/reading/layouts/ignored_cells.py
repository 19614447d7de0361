"""Read the ignored columns that may hold details of the items."""

from distinv.files.formats.cells import CellRow
from distinv.files.reading.rows.columns import ADDED_HEADINGS, positions_of
from distinv.files.reading.rows.table import Table
from distinv.layout import IGNORE


def columns_of(table: Table, role: str) -> dict[str, int]:
    """Return the position of each column with this role, by its label."""
    roles = table.layout.columns
    positions = positions_of(roles, table.labels(table.headings))
    return {label: position for label, position in positions.items() if roles[label] == role}


def ignored_columns(table: Table) -> dict[str, int]:
    """Return the position of each ignored column that has no doubt yet."""
    doubted = {doubt.subject for doubt in table.doubts}
    ignored = columns_of(table, IGNORE)
    return {label: position for label, position in ignored.items() if label not in doubted}


def unchosen_columns(table: Table) -> dict[str, int]:
    """Return the position of each column that has no role, although nobody chose to ignore it."""
    layout = table.used_layout()
    labels = table.labels(table.headings)
    taken = list(ADDED_HEADINGS)
    for label, role in layout.columns.items():
        if role != IGNORE or layout.is_decision(f"columns.{label}"):
            taken.append(label)
    positions = positions_of(taken, labels).values()
    return {label: position for position, label in enumerate(labels) if position not in positions}


def is_settled(label: str, table: Table) -> bool:
    """Return whether a person has chosen to ignore the column."""
    return table.used_layout().is_decision(f"columns.{label}")


def text_at(row: CellRow, position: int) -> str:
    """Return a cell as text, or "" if it is missing or holds neither text nor a number."""
    cell = row.cells[position] if position < len(row.cells) else ""
    return str(cell).strip() if isinstance(cell, str | int | float) else ""
