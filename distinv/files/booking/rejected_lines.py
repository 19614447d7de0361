"""Write the rejected lines of an import to a file that can be corrected and imported."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from distinv.errors import StorageError
from distinv.files.export.writing import as_text, replacing, write_rows
from distinv.files.reading.cell_formats import clean, is_blank
from distinv.files.reading.corrections import INHERITED_CHARS
from distinv.files.reading.table import Table


def write_rejected(
    path: Path, table: Table, rejected: Mapping[int, str], *, in_units: bool
) -> None:
    """Write the rejected lines as CSV, with an extra column for the error message.

    `rejected` maps line numbers to messages. `in_units` is true if quantities were read in the
    item's unit, such as kg. Raises StorageError if writing fails.
    """
    headings = [as_text(heading) for heading in table.headings]
    headings += ["location"] if table.location and not table.columns.is_placed else []
    rows = _rows(table, rejected, in_units=in_units)
    try:
        with replacing(path) as part:
            write_rows(part, "csv", [*headings, "problem"], rows, bom=True)
    except OSError as error:
        raise StorageError(f"cannot write {str(path)!r}: {error.strerror}") from None


def _rows(table: Table, rejected: Mapping[int, str], *, in_units: bool) -> Iterator[list[Any]]:
    """Yield the rejected rows in a form that can be imported without the rest of the file.

    An inherited order reference and the sheet's location are filled in. With `in_units`, `25` is
    written as `25.0`, so that it is still read in the item's unit.
    """
    (reference, *_) = table.columns.cells.get("reference", (None,))
    (location, *_) = table.columns.cells.get("location", (None,))
    (amount, *_) = table.columns.cells.get(table.wanted.amount, (None,))
    order = ""
    for row in table.cell_rows():
        cells = [*row.cells, *[""] * (len(table.headings) - len(row.cells))]
        if reference is not None and table.kind == "orders":
            cells[reference] = cells[reference] or order
            order = str(cells[reference])[:INHERITED_CHARS]
        if row.line not in rejected:
            continue
        if in_units and amount is not None and str(cells[amount]).strip().isdigit():
            cells[amount] = f"{cells[amount]}.0"
        if table.location and not table.columns.is_placed:
            cells.insert(len(table.headings), table.location)
        elif table.location and location is not None and is_blank(cells[location]):
            cells[location] = table.location
        problem = rejected[row.line]
        shown = [_as_cell(cell, is_literal=table.is_literal) for cell in cells]
        yield [*shown, as_text(problem) if problem[:1] in "=+-@" else problem]


def _as_cell(cell: Any, *, is_literal: bool) -> Any:
    if isinstance(cell, dict | list):
        return json.dumps(cell)
    if isinstance(cell, int) and abs(cell) >= 10**9:
        return as_text(str(cell))
    return as_text(cell if is_literal else clean(cell)) if isinstance(cell, str) else cell
