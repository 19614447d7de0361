"""Suggest a layout for a file: its format, its heading row and the roles of its columns."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from attrs import evolve

from distinv._util.messages import Message, term
from distinv.files.formats.encodings import inspect_file
from distinv.files.reading.layouts.dated_sheets import other_periods
from distinv.files.reading.layouts.guessed_table import GuessedTable
from distinv.files.reading.layouts.heading_row import find_heading_row
from distinv.files.reading.layouts.roles_by_values import roles_by_values
from distinv.files.reading.layouts.titles import (
    accept_mentions,
    check_location,
    find_mentions,
    single_location,
)
from distinv.files.reading.rows import opening
from distinv.files.reading.rows.columns import Wanted
from distinv.files.reading.rows.options import wanted_with
from distinv.files.reading.rows.row_reader import RowReader
from distinv.import_options import ImportOptions
from distinv.layout import Layout


def open_table(
    path: Path,
    wanted: Wanted,
    purpose: str,
    options: ImportOptions,
    locations: Sequence[str],
    *,
    is_draft: bool = False,
) -> GuessedTable:
    """Suggest a layout for a file, and return the table that reads by it.

    `purpose` starts with the kind of import, and is included in the file's digest. Raises
    InvalidRequest if no layout is evident. A draft may lack columns, and takes the first answer to
    each question about them.
    """
    content = inspect_file(path, purpose, options.encoding, guess=options.guess)
    format = opening.format_of(path, content, options.format)
    kind = purpose.partition(" ")[0]
    layout = Layout.from_dict({"kind": kind, "format": format, "columns": {}})
    wanted = wanted_with(wanted, options)
    table = GuessedTable(layout, wanted, options, locations, is_draft=is_draft)
    if table.is_json:  # Each object has keys of its own, which get their roles as it is read.
        if isinstance(options.columns, Mapping):
            table.columns.mapped.update(options.columns.values())
        opening.finish_opening(table, path, content, "")
        if kind == "orders":
            table.find_date_key()
        if wanted.amount == "on_hand":
            table.find_in_stock_key()
    else:
        sources = opening.candidates_of(path, content, options)
        if all(next(rows.all_rows(), None) is None for rows in sources.values()):
            opening.finish_opening(table, path, content, "")
            return table  # The export of a quiet day may lack even the headings.
        table = find_heading_row(sources, table)
        sheet_or_separator = next(name for name, rows in sources.items() if rows is table.source)
        opening.finish_opening(table, path, content, sheet_or_separator)
        sheet = sheet_or_separator if format == "xlsx" else ""
        _check_titles(table, sheet)
        if sheet and options.sheet:
            table.layout = evolve(table.layout, other_sheets=other_periods(path, sheet))
        for role, position in roles_by_values(table, table.columns).items():
            table.columns.assign(role, position)
    table.layout = table.suggest(table.columns)
    table.note_headings(RowReader(table.columns, table.layout))
    if table.columns.system is not None:
        table.notes.append(Message("read as {system}", system=term(table.columns.system.name)))
    return table


def _check_titles(table: GuessedTable, sheet: str) -> None:
    """Raise AnswerNeeded if only the sheet's name or a title says where the stock is.

    The lines would otherwise be booked at the default location. A draft suggests the location.
    """
    has_one_quantity = table.wanted.amount in table.columns.cells  # An answer needs its heading.
    if has_one_quantity and not table.location and single_location(table):
        if not table.is_draft:
            check_location(table, sheet)
            return
        if mention := next(find_mentions(table, sheet), None):
            table.layout = evolve(table.layout, location=mention.names[0])
    accept_mentions(table, sheet)
