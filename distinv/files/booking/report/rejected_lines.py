"""Write the rejected lines of an import to a file that can be corrected and imported."""

import json
from collections.abc import Iterator, Mapping
from datetime import datetime
from pathlib import Path
from typing import Any

from distinv._util.messages import Message
from distinv.errors import InvalidRequest, StorageError
from distinv.files.formats.cell_formats import clean, is_blank
from distinv.files.formats.writing import as_text, replacing, write_rows
from distinv.files.reading.rows.columns import PART_OF
from distinv.files.reading.rows.corrections import INHERITED_CHARS, Corrections
from distinv.files.reading.rows.spans import NOW
from distinv.files.reading.rows.table import Table
from distinv.model import datetime_of

_IMPORT = "import "
"""Precedes an id in a cell, which a spreadsheet program could otherwise take for a number."""


def import_completed_by(table: Table) -> str:
    """Return the id of the import whose rejected lines a file has, or ""."""
    if PART_OF not in table.headings:
        return ""
    column = table.headings.index(PART_OF)
    cells = (row.cells[column] for row in table.cell_rows() if column < len(row.cells))
    return next((clean(str(cell)).removeprefix(_IMPORT) for cell in cells if cell), "")


def check_only_rejected(table: Table) -> None:
    """Refuse a line that was added to the rejected ones, because it may correct a booked line."""
    column = table.headings.index(PART_OF)
    for row in table.cell_rows():
        if column >= len(row.cells) or is_blank(row.cells[column]):
            text = Message(
                "line {line} is not one of the rejected lines, which can only complete their "
                "import; delete it, or import the whole corrected file without the column "
                "{label!r}",
                line=row.line,
                label=PART_OF,
            )
            raise InvalidRequest(text)


def write_rejected(
    path: Path,
    table: Table,
    rejected: Mapping[int, str],
    *,
    in_units: bool,
    reference: str = "",
    part_of: str = "",
) -> None:
    """Write the rejected lines as CSV, with an extra column for the error message.

    `rejected` maps line numbers to messages. `in_units` is true if quantities were read in the
    item's unit, such as kg. `reference` is that of the lines that state none, and `part_of` is the
    import that has booked the other lines. Raises StorageError if writing fails.
    """
    headings = [as_text(heading) for heading in table.headings]
    if _needs_location_column(table):
        headings.append("location")
    defaults = _defaults(table, reference, part_of)
    headings += [name for name in defaults if _place_of(table, name) is None]
    rows = _rows(table, rejected, defaults, in_units=in_units)
    try:
        with replacing(path) as part:
            write_rows(part, "csv", [*headings, "problem"], rows, bom=True)
    except OSError as error:
        text = Message("cannot write {path!r}: {cause}", path=str(path), cause=error.strerror)
        raise StorageError(text) from None


def _needs_location_column(table: Table) -> bool:
    """Return whether the location comes from outside the columns, so that a copy would lose it."""
    return bool(table.location) and not table.columns.is_placed


def _defaults(table: Table, reference: str, part_of: str) -> dict[str, str]:
    """Return the facts that the lines had from outside the file, by the name of their column."""
    defaults = {}
    if reference:
        defaults["reference"] = reference
    time = table.options.occurred_at
    if time == NOW:
        time = datetime_of(min(table.dates.spans.now_us, table.dates.spans.open_end_us))
    if isinstance(time, datetime) and table.kind != "items" and table.dates.reading is None:
        defaults["occurred_at"] = time.astimezone().isoformat(" ")
    if part_of:
        defaults[PART_OF] = _IMPORT + part_of
    return defaults


def _place_of(table: Table, name: str) -> int | None:
    """Return the index of the column for one of the `_defaults`, if the file has one."""
    if name == PART_OF and name in table.headings:
        return table.headings.index(name)
    return _column_of(table, name)


def _rows(
    table: Table, rejected: Mapping[int, str], defaults: Mapping[str, str], *, in_units: bool
) -> Iterator[list[Any]]:
    """Yield the rejected rows in a form that can be imported without the rest of the file."""
    reference_column = _column_of(table, "reference")
    previous_reference = ""
    corrections = Corrections(table.wanted, None, lambda word: None)
    for row in table.cell_rows():
        padding = [""] * (len(table.headings) - len(row.cells))
        cells = [*row.cells, *padding]
        if reference_column is not None and table.kind == "orders":
            # A line without a reference belongs to the order above, which may not be written.
            cells[reference_column] = cells[reference_column] or previous_reference
            previous_reference = str(cells[reference_column])[:INHERITED_CHARS]
        if table.kind == "expect":
            _continue_purchase(cells, table, corrections)
        if row.line not in rejected:
            continue
        # The quantities were read in the item's unit, such as kg. Writing 25 as 25.0 makes sure
        # that the new file is read in that unit too.
        if in_units:
            _add_decimal_point(cells, table)
        _fill_in_location(cells, table)
        for name, value in defaults.items():
            column = _place_of(table, name)
            if column is None:
                cells.append(value)
            elif name == PART_OF or is_blank(cells[column]):
                cells[column] = value
        problem = rejected[row.line]
        if problem[:1] in "=+-@":  # A spreadsheet would take the message for a formula.
            problem = as_text(problem)
        shown = [_as_cell(cell, is_literal=table.is_literal) for cell in cells]
        yield [*shown, problem]


def _column_of(table: Table, role: str) -> int | None:
    """Return the index of the first column with this role, if there is one."""
    columns = table.columns.cells.get(role)
    return columns[0] if columns else None


def _continue_purchase(cells: list[Any], table: Table, corrections: Corrections) -> None:
    """Repeat the details in a purchase order's first row, which may not be written."""
    positions = {role: found[0] for role, found in table.columns.cells.items() if role != "status"}
    values = {role: cells[position] for role, position in positions.items()}
    corrections.continue_purchase(values)
    for role, position in positions.items():
        cells[position] = values[role]


def _add_decimal_point(cells: list[Any], table: Table) -> None:
    """Write a quantity of `25` as `25.0`, so that it is still read in the item's unit."""
    column = _column_of(table, table.wanted.amount)
    if column is not None and str(cells[column]).strip().isdigit():
        cells[column] = f"{cells[column]}.0"


def _fill_in_location(cells: list[Any], table: Table) -> None:
    """Write the location of the whole sheet into a row that names none.

    The new file lacks the sheet's name and title, so the row would go to the default location.
    """
    column = _column_of(table, "location")
    if _needs_location_column(table):
        cells.insert(len(table.headings), table.location)
    elif table.location and column is not None and is_blank(cells[column]):
        cells[column] = table.location


def _as_cell(cell: Any, *, is_literal: bool) -> Any:
    """Return a value in a form that survives editing the CSV file in a spreadsheet.

    `is_literal` means that the source's text has no padding or escapes to remove first.
    """
    if isinstance(cell, dict | list):
        return json.dumps(cell)
    if isinstance(cell, int) and abs(cell) >= 10**9:
        return as_text(str(cell))  # A barcode must not turn into scientific notation.
    if isinstance(cell, str):
        return as_text(cell if is_literal else clean(cell))
    return cell
