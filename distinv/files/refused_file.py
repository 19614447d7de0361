"""The lines that an import has left out, as a file to correct and to import."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from distinv.errors import StorageError
from distinv.files.notation import clean
from distinv.files.table import CARRIED_CHARS, Table
from distinv.files.writing import as_text, replacing, write_rows


def write_refused(path: Path, table: Table, refused: Mapping[int, str], *, in_units: bool) -> None:
    """`refused`: what is wrong, by line. `in_units`: 2 of an item in kg was read as 2 kg.

    Raises StorageError.
    """
    headings = [as_text(heading) for heading in table.headings]
    rows = _rows(table, refused, in_units=in_units)
    try:
        with replacing(path) as part:
            write_rows(part, "csv", [*headings, "problem"], rows, mark=True)
    except OSError as error:
        raise StorageError(f"Cannot write {str(path)!r}: {error.strerror}.") from None


def _rows(table: Table, refused: Mapping[int, str], *, in_units: bool) -> Iterator[list[Any]]:
    """Into each is written what other lines said of it: its order, and that it is in units."""
    (reference, *_) = table.columns.cells.get("reference", (None,))
    (amount, *_) = table.columns.cells.get(table.wanted.amount, (None,))
    order = ""
    for row in table.cell_rows():
        cells = [*row.cells, *[""] * (len(table.headings) - len(row.cells))]
        if reference is not None:
            cells[reference] = cells[reference] or order
            order = str(cells[reference])[:CARRIED_CHARS]
        if row.line not in refused:
            continue
        if in_units and amount is not None and str(cells[amount]).strip().isdigit():
            cells[amount] = f"{cells[amount]}.0"
        problem = refused[row.line]
        shown = [_as_cell(cell, is_exact=table.is_exact) for cell in cells]
        yield [*shown, as_text(problem) if problem[:1] in "=+-@" else problem]


def _as_cell(cell: Any, *, is_exact: bool) -> Any:
    if isinstance(cell, dict | list):
        return json.dumps(cell)
    if isinstance(cell, int) and abs(cell) >= 10**9:
        return as_text(str(cell))
    return as_text(cell if is_exact else clean(cell)) if isinstance(cell, str) else cell
