"""The steps of opening a file that are the same with a saved layout and without one."""

import hashlib
import re
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import pairwise, takewhile
from pathlib import Path

from attrs import evolve
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import folded, number_of
from distinv.files.formats.cells import (
    COLUMNS_MAX,
    SEPARATORS,
    CellRow,
    Rows,
    csv_rows,
    unquoted_rows,
)
from distinv.files.formats.encodings import Content, is_valid
from distinv.files.formats.export_columns import is_exported
from distinv.files.formats.json_cells import json_rows
from distinv.files.formats.workbook import sheets
from distinv.files.formats.writing import unwrapped_formula
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.columns import RETURNED_AT
from distinv.files.reading.rows.systems import systems
from distinv.files.reading.rows.table import Table
from distinv.files.words import heading_of
from distinv.import_options import ImportOptions
from distinv.model import Question

HEADING_ROWS = 20
"""Number of rows at the top of a file that are searched for the headings."""


def headings_in(row: CellRow) -> list[str]:
    """Return a row's cells as headings. Raises InvalidRequest if there are too many."""
    if len(row.cells) > COLUMNS_MAX:
        raise InvalidRequest(
            Message(
                "line {line} has {cells} cells, but a file can have at most {limit} columns; "
                "remove the columns that you do not need",
                line=row.line,
                cells=len(row.cells),
                limit=COLUMNS_MAX,
            )
        )
    return [str(cell) for cell in row.cells]


def check_one_sheet(names: Sequence[str]) -> None:
    """Ask which sheet to import if several qualify."""
    if len(names) > 1:
        text = Message(
            "more than one sheet can be imported ({names:.300})", names=", ".join(map(repr, names))
        )
        answers = [
            answer(Message("import {sheet!r:.60}", sheet=name), sheet=name) for name in names
        ]
        raise asking(Question("sheet", "", text, tuple(answers)))


def finish_opening(table: Table, path: Path, content: Content, name: str) -> None:
    """Complete a table whose headings are known. `name` is its sheet or its separator."""
    expected_sheet = table.layout.sheet or ""
    _record_format(table, path, content, name)
    if content.is_workbook and "location" in table.wanted.all:
        _locate_sheet(table, name, expected_sheet)
    table.digest = content.digest[:16]
    if table.is_json:
        assert content.encoding is not None
        role_of = lru_cache(COLUMNS_MAX)(table.role_of)
        rows = json_rows(path, content.encoding, role_of, table.inherit)
        table.source = _flattened(rows, table) if table.wanted.amount else rows
        table.is_literal = True
    elif (heading_line := table.heading_line) is not None:
        top_rows = takewhile(lambda row: row.line <= heading_line, table.source.all_rows())
        *table.above, heading_row = top_rows
        _account_for_rows_above(table, heading_line)
        _recognize_export(table, heading_row, content)
        # Each sheet has its own import id. Ids must never change, or a file would be booked again.
        if name not in SEPARATORS and not table.has_scans:
            table.digest = hashlib.sha256(f"{content.digest} {name}".encode()).hexdigest()[:16]
    if content.note:
        table.notes.append(content.note)
    if table.has_scans:
        table.notes.append(Message("each line was read as a barcode scan with a quantity of 1"))


def _record_format(table: Table, path: Path, content: Content, name: str) -> None:
    """Put this file's format in the layout. Settings that the file does not reveal are kept.

    The next file from this source may be ambiguous where this one is not, as in its encoding.
    """
    layout = table.layout
    if table.options.encoding:
        layout = evolve(layout, encoding=table.options.encoding)
    elif _is_worth_saving(content.encoding, path):
        layout = evolve(layout, encoding=content.encoding)
    if name and not content.is_workbook:
        layout = evolve(layout, separator=name)
    elif name:
        layout = evolve(layout, sheet=name)
    table.layout = evolve(layout, heading_row=table.heading_line or layout.heading_row)


def _is_worth_saving(encoding: str | None, path: Path) -> bool:
    """Return whether a file's encoding would help to read the next file from its source."""
    if encoding is None or encoding.startswith(("utf-8-", "utf-16", "utf-32")):
        return False  # A workbook or a byte-order mark speaks for itself.
    return encoding != "utf-8" or not is_valid(path, "ascii")  # ASCII fits most encodings.


def _recognize_export(table: Table, heading_row: CellRow, content: Content) -> None:
    """Take the values literally if a program wrote the file in distinv's own format.

    An export must import unchanged, even if a SKU such as `'007` looks as if it needed cleaning.
    """
    # When distinv writes CSV for spreadsheets, it adds a byte-order mark and escapes some cells, so
    # the values in such a file must not be taken literally.
    has_export_encoding = content.is_workbook or content.encoding == "utf-8"
    if not heading_row.quoted or not has_export_encoding or table.has_scans:
        return
    table.is_export = is_exported(table.headings, is_workbook=content.is_workbook)
    common_elsewhere = {"date", RETURNED_AT} if table.kind == "orders" else {"lot", "status"}
    if table.kind == "set":
        common_elsewhere.add("supplier")
    own_headings = set(table.wanted.all) - common_elsewhere
    table.is_literal = table.is_export or set(table.headings) <= own_headings
    if table.is_literal and not content.is_workbook:
        table.source = _with_formulas_unwrapped(table.source)


def _with_formulas_unwrapped(source: Rows) -> Rows:
    """Restore the texts that a plain CSV export has kept a spreadsheet from running."""

    def rows(width: int | None) -> Iterator[CellRow]:
        for row in source.all_rows(width=width):
            if '="' in "".join(row.cells):  # This test only saves time.
                row = replace(row, cells=list(map(unwrapped_formula, row.cells)))
            yield row

    return Rows(rows)


def _locate_sheet(table: Table, sheet: str, expected_sheet: str) -> None:
    """Use the location after which the sheet is named, unless the layout names another.

    One layout thus serves a workbook with a sheet for each branch.
    """
    similar = [name for name in table.locations if folded(name) == folded(sheet)]
    if not similar:
        return
    if table.location and folded(table.location) != folded(expected_sheet):
        return  # The layout's location does not come from the name of an earlier sheet.
    location = sheet if sheet in similar else similar[0]
    table.layout = evolve(table.layout, location=location)
    if not table.columns.is_placed:
        table.notes.append(
            Message("the sheet's name was read as the location {location!r}", location=location)
        )


def _account_for_rows_above(table: Table, heading_line: int) -> None:
    """Report the rows above the headings. Raises InvalidRequest if they are another table."""
    if not table.above:
        return
    sku_heading = heading_of(table.heading_for("sku") or "")
    for upper, lower in pairwise(table.above):
        if _starts_table(upper, lower) and sku_heading in map(heading_of, upper.cells):
            raise above_headings(lower.line, heading_line)
    lines = ", ".join([str(row.line) for row in table.above])
    text = " ".join(map(str, table.above[0].cells)).strip()
    table.notes.append(
        Message(
            "ignored the lines above the headings ({lines}), such as {text!r:.60}",
            lines=lines,
            text=text,
        )
    )


def _starts_table(upper: CellRow, lower: CellRow) -> bool:
    """Return whether two rows look like headings and data: several texts above a number.

    A title above the headings can be ignored, but the stock in another table would be lost.
    """
    filled = [cell for cell in upper.cells if cell != ""]
    return len(filled) > 1 and not _has_number(upper) and _has_number(lower)


def _has_number(row: CellRow) -> bool:
    return any(number_of(str(cell)) is not None for cell in row.cells)


def above_headings(line: int, heading_line: int) -> InvalidRequest:
    """Return the error for data above the headings, which would otherwise be lost silently."""
    return InvalidRequest(
        Message(
            "line {line} holds data, but is above the headings in line {heading_line}; put all "
            "lines below one row of headings, or import each table from a file of its own",
            line=line,
            heading_line=heading_line,
        )
    )


def _flattened(source: Rows, table: Table) -> Rows:
    """Turn `{"stock": {"north": 1}}` into `{"stock.north": 1}`, for the table's nested keys.

    Each nested quantity thus becomes a column, which can be mapped to a location.
    """
    is_nested = lru_cache(COLUMNS_MAX)(table.is_nested)

    def rows(width: int | None) -> Iterator[CellRow]:
        for row in source.all_rows(width=width):
            if row.problem or dict not in map(type, row.cells.values()):
                yield row
                continue
            pairs = []
            for key, value in row.cells.items():
                if type(value) is dict and is_nested(key):
                    pairs += [(f"{key}.{name}", inner) for name, inner in value.items()]
                else:
                    pairs.append((key, value))
            cells = dict(pairs)
            has_clashing_keys = len(cells) < len(pairs)  # Flattening would lose a value.
            yield row if has_clashing_keys else CellRow(row.line, cells)

    return Rows(rows)


JSON_START = re.compile(r"\s*(\[\s*)?\{\s*\"|\s*\[\s*\]")
_MARKUP = re.compile(r"\s*<(!doctype|html|table|\?xml|meta|head)", re.IGNORECASE)


def format_of(path: Path, content: Content, given: str | None) -> str:
    """Return `csv`, `json` or `xlsx`, based on the `given` format, content and file name."""
    if content.is_workbook:
        if given not in (None, "xlsx"):
            raise InvalidRequest(
                Message(
                    "{path!r} is a spreadsheet, not {format}; omit the format or use xlsx",
                    path=str(path),
                    format=given,
                )
            )
        return "xlsx"
    if given == "xlsx":
        raise InvalidRequest(
            Message(
                "{path!r} is a text file, not a spreadsheet; omit the format to have it detected",
                path=str(path),
            )
        )
    if given is not None:
        return "csv" if given == "csv" else "json"
    start = content.start
    if _MARKUP.match(start):
        raise InvalidRequest(
            Message(
                "{path!r} contains a web page or XML; open it in a spreadsheet program and "
                "save it as xlsx or CSV UTF-8",
                path=str(path),
            )
        )
    if path.suffix.lower() in (".json", ".jsonl", ".ndjson") or JSON_START.match(start):
        return "json"
    return "csv"


def candidates_of(path: Path, content: Content, options: ImportOptions) -> dict[str, Rows]:
    """Return the candidate row sources for a file: one per separator, or one per sheet.

    The right one is not known until the caller has looked for the headings in each.
    """
    if content.encoding is None:
        return sheets(path, options.sheet, encoding=options.encoding, guess=options.guess)
    separators = options.separator or SEPARATORS
    marked = re.match(r'\ufeff?"?sep=([^"\r\n\0])', content.start)  # Excel's convention
    if marked is not None and options.separator is None:
        separators = marked[1]
    escapes = bool(options.backslash_escapes)
    sources = {
        separator: csv_rows(path, content.encoding, separator, backslash_escapes=escapes)
        for separator in separators
    }
    if "\t" in sources and not escapes and _is_unquoted(content.start):
        sources["\t"] = unquoted_rows(path, content.encoding)
    return sources


def _is_unquoted(start: str) -> bool:
    """Return whether a text starts with the headings of a system that never quotes its cells."""
    headings = set(map(heading_of, start.partition("\n")[0].split("\t", COLUMNS_MAX)))
    return any(system.is_unquoted and system.wrote(headings) for system in systems())
