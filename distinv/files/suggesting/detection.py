"""Suggest a layout for a file: its format, its heading row and the roles of its columns."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import islice, pairwise, takewhile
from pathlib import Path

from attrs import evolve

from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.parsing.cells import CellRow, Rows
from distinv.files.parsing.encodings import inspect_file
from distinv.files.questions import answer, asking
from distinv.files.reading import opening
from distinv.files.reading.cell_formats import number_of
from distinv.files.reading.columns import Columns, Wanted, labels_of, positions_of
from distinv.files.reading.opening import HEADING_ROWS
from distinv.files.reading.table import ReadingOptions, RowReader, Table
from distinv.files.suggesting.guessed_table import GuessedTable
from distinv.files.suggesting.headings import SCANNER_HEADINGS, direction_of, matches
from distinv.files.suggesting.missing_columns import is_number, missing_questions
from distinv.files.suggesting.places import labeled_place, resembles, sheet_place
from distinv.files.suggesting.topics import topic_of
from distinv.files.words import heading_of
from distinv.layout import IGNORE, Layout
from distinv.model import MAIN, Question

_NUMBERED = ("shelf", "regal", "user", "device", "scanner", "symbology")
"""Headings in a file of scans whose numbers are names."""
_QUANTITY = re.compile(r"([+-]?[0-9]{1,5})(?:[.,][0-9]+)?(?: ?[^\W\d]+)?")


def open_table(
    path: Path,
    wanted: Wanted,
    purpose: str,
    options: ReadingOptions,
    locations: Sequence[str],
    *,
    is_draft: bool = False,
) -> GuessedTable:
    """Suggest a layout for a file, and return the table that reads by it.

    `purpose` is included in the file's digest. Raises InvalidRequest if no layout is evident. A
    draft may lack columns, and takes the first answer to each question about them.
    """
    content = inspect_file(path, purpose, options.encoding, guess=options.guess)
    format = opening.format_of(path, content, options.format)
    layout = Layout.from_dict({"kind": purpose.partition(" ")[0], "format": format, "columns": {}})
    table = GuessedTable(layout, wanted, options, locations, is_draft=is_draft)
    name = ""
    if not table.is_json:
        candidates = opening.candidates_of(path, content, options)
        table = _with_headings(candidates, table) or _without_headings(candidates, table)
        name = next(name for name, rows in candidates.items() if rows is table.source)
    elif isinstance(options.columns, Mapping):
        table.columns.mapped.update(options.columns.values())
    opening.finish_opening(table, path, content, name)
    if not table.is_json and "location" in wanted.all and not table.location:
        _find_location(table, "" if content.encoding else name)
    if table.kind == "adjust" and not table.is_json and not table.is_listed:
        _find_direction(table)
    if table.kind == "orders":
        table.find_date()
    table.layout = table.suggest(table.columns)
    table.note_headings(RowReader(table.columns, table.layout))
    if table.columns.system is not None:
        table.notes.append(f"read as {table.columns.system.name}")
    return table


def _find_direction(table: Table) -> None:
    """Read a column such as `Type` as the direction if all its words are known, for both ways."""
    columns = table.columns
    kinds = [at for at in columns.unused if topic_of(table.headings[at]) == "kind"]
    ways = {at: {direction_of(cell) for cell in table.column(at) if cell != ""} for at in kinds}
    found = [at for at in kinds if ways[at] == {"in", "out"}]
    if len(found) == 1 and "direction" not in columns.cells and "subtract" not in columns.cells:
        columns.assign("direction", *found)


def _with_headings(candidates: Mapping[str, Rows], blank: GuessedTable) -> GuessedTable | None:
    """Return the table whose heading row matches the most columns, or None if no row qualifies."""
    given = blank.options.columns
    if isinstance(given, Sequence):
        return None
    tables: list[tuple[str, GuessedTable]] = []
    problems: dict[int, InvalidRequest] = {}  # The first error for each width of a row
    for name, rows in candidates.items():
        for row in islice(rows(0, 0), HEADING_ROWS):
            headings = opening.headings_in(row)
            try:
                found = blank.find_columns(headings)
            except InvalidRequest as error:
                problems.setdefault(_width(row), _in_line(row.line, error))
                continue
            tables.append((name, evolve(blank, source=rows, columns=found, heading_line=row.line)))
    if complete := [(name, table) for name, table in tables if not table.columns.missing]:
        if blank.layout.format == "xlsx":
            opening.check_one_sheet([*dict(complete)])
        name, best = max(complete, key=lambda each: _role_count(each[1]))
        _check_no_rows_between(next(table for at, table in complete if at == name), best)
    elif scans := next((table for _, table in tables if _are_scans(table)), None):
        best = evolve(scans, layout=evolve(scans.layout, scans=True))
    else:
        return None
    # A title such as "Items" looks like the heading of a SKU column.
    if problems and sum(map(bool, best.headings)) == 1 < max(problems):
        raise problems[max(problems)]
    for heading in given or ():
        if not positions_of([heading], best.headings):
            names = ", ".join(map(repr, filter(None, best.headings)))
            raise InvalidRequest(
                f"the file has no column {heading!r:.60}; its headings are {names:.500}"
            )
    return best


def _role_count(table: Table) -> int:
    return len(table.columns.cells) + len(table.columns.by_location)


def _check_no_rows_between(first: Table, second: Table) -> None:
    """Raise InvalidRequest if the upper of two heading rows has data of its own."""
    for row in takewhile(lambda row: row.line < second.heading_line, first.cell_rows()):
        has_data = any(map(is_number, row.cells)) or not first.wanted.amount
        if has_data and _width(row) > 1 and _role_count(first) > 1:
            raise opening.above_headings(row.line, second.heading_line)


def _width(row: CellRow) -> int:
    return sum([bool(str(cell).strip()) for cell in row.cells])


def _in_line(line: int, error: InvalidRequest) -> InvalidRequest:
    if not isinstance(error, AnswerNeeded):
        return InvalidRequest(f"line {line}: {error}")
    return asking(*[evolve(each, text=f"line {line}: {each.text}") for each in error.questions])


def _find_location(table: GuessedTable, sheet: str) -> None:
    """Raise AnswerNeeded if the sheet's name or a title mentions a location."""
    columns, amount = table.columns, table.wanted.amount
    is_placed = "location" in columns.cells or table.kind == "count"
    if is_placed or table.is_listed or amount not in columns.cells:
        return
    texts = [("the sheet's name", sheet)]
    for row in table.above:
        cells = [text for cell in row.cells if (text := str(cell).strip())]
        texts.append((f"line {row.line}", ": ".join(cells)[:500]))
    for where, text in texts:
        words = _spaced(text)
        names = [name for name in table.locations if name != MAIN and _spaced(name) in words]
        if not names and text == sheet:
            names = [name for name in table.locations if name != MAIN and resembles(sheet, name)]
        if not names and table.kind != "orders":  # Nothing can be sold at a new location.
            names = [labeled_place(text)]
            # The sheet of a delivery is often named after the supplier, such as "Paper Depot".
            if text == sheet and (table.kind == "set" or {*table.locations} - {MAIN}):
                names = [sheet_place(sheet)]
        if names := [name for name in names if any(map(str.isalpha, name))]:
            if table.is_draft:
                table.layout = evolve(table.layout, location=max(names, key=len))
                return
            label = columns.heading_for(amount)
            answers = [
                answer(f"book every line at {name!r}", columns={label: f"{amount}@{name}"})
                for name in (*sorted(names, key=len, reverse=True), MAIN)
            ]
            cause = f"{where} mentions the location {names[0]!r}, but no column holds locations"
            raise asking(Question("location", names[0], cause, tuple(answers)))


def _spaced(text: str) -> str:
    """Return the normalized words of `text`, with a space on both sides of each."""
    words = re.findall(r"[^\W_]+", text)
    return f" {' '.join(map(heading_of, words))} "


def _without_headings(candidates: Mapping[str, Rows], blank: GuessedTable) -> GuessedTable:
    """Return the table for listed columns or for barcode scans, or else ask for the headings."""
    wanted, options = blank.wanted, blank.options
    first = {name: next(rows(0, 0), None) for name, rows in candidates.items()}
    filled = {name: row for name, row in first.items() if row is not None}
    if not filled:
        raise InvalidRequest(
            f"the file is empty; it must start with the headings {','.join(wanted.needed)}"
        )
    widest = max(filled, key=lambda name: len(filled[name].cells))
    cells = [str(cell) for cell in filled[widest].cells]
    listed = options.columns
    if not isinstance(listed, Sequence):
        filled_cells = [cell.strip() for cell in cells if cell.strip()]
        if len(filled_cells) != 1 or not re.fullmatch(r"\d{6,}", filled_cells[0]):
            return _likeliest(candidates, blank)
        listed = ("sku",)
    listed = ["" if name == IGNORE else name for name in listed]
    unknown = [name for name in listed if name not in ("", *wanted.all)]
    if unknown or "sku" not in listed:
        raise InvalidRequest(
            f"invalid columns {list(listed)!r:.100}: list the columns in file order, including "
            f"sku. Valid names are {', '.join(wanted.all)}, or '' to ignore a column."
        )
    headings = [name or f"column {number}" for number, name in enumerate(listed, 1)]
    columns = Columns(headings, wanted, mapped={*listed})
    for name, at in {name: at for at, name in enumerate(listed) if name}.items():
        columns.assign(name, at)
    layout = evolve(blank.layout, heading_row=0, scans=wanted.amount not in ("", *listed))
    return evolve(blank, layout=layout, source=candidates[widest], columns=columns)


def _are_scans(table: Table) -> bool:
    """Return whether the table has only a SKU column and scanner metadata, but no quantities."""
    rest = table.columns.rest
    if set(table.columns.cells) != {"sku"} or not {*rest.values()} <= SCANNER_HEADINGS:
        return False
    return not any(_has_quantities(table, at) for at in rest if rest[at] not in _NUMBERED)


def _has_quantities(table: Table, at: int) -> bool:
    """Return whether a column has numbers that are neither timestamps nor line numbers."""
    found = (_QUANTITY.fullmatch(str(cell).strip()) for cell in table.column(at))
    numbers = [int(each[1]) for each in found if each]
    return 0 < len(numbers) < 3 or any(one + 1 != other for one, other in pairwise(numbers))


def _likeliest(candidates: Mapping[str, Rows], blank: GuessedTable) -> GuessedTable:
    """Find the row that most likely holds the headings, and ask for the columns that it lacks."""
    wanted, options = blank.wanted, blank.options
    tops = [(each, [*islice(each(0, 0), 2 * HEADING_ROWS)]) for each in candidates.values()]
    source, rows = max(
        tops, key=lambda top: (sum([_width(row) > 1 for row in top[1]]), sum(map(_width, top[1])))
    )
    widest = max(map(_width, rows))
    ranked = []
    for at, row in enumerate(rows[:HEADING_ROWS]):
        known = sum(any(matches(name, cell) for cell in row.cells) for name in wanted.needed)
        known += len(positions_of(options.columns or (), row.cells))
        # A title is narrower than the table, and unlike a heading is not followed by numbers.
        follow = [any(map(is_number, each.cells)) for each in rows[at + 1 : at + 3]]
        has_text = not any(map(is_number, row.cells))
        is_above_data = has_text and bool(follow) and all(follow)
        ranked.append((2 * _width(row) > widest, known, is_above_data, has_text * _width(row), -at))
    at = -max(ranked)[-1]
    headings = [str(cell) for cell in rows[at].cells]
    try:
        columns = blank.find_columns(headings)
    except InvalidRequest as error:
        raise _in_line(rows[at].line, error) from None
    line, below = rows[at].line, [row.cells for row in rows[at + 1 :]]
    if not blank.is_draft:
        raise asking(*missing_questions(line, columns, below, blank.locations))
    if not columns.cells and any(number_of(each) is not None for each in headings):
        line, columns.headings = 0, labels_of([""] * len(headings))
    layout = evolve(blank.layout, heading_row=line)
    return evolve(blank, layout=layout, source=source, columns=columns, heading_line=line)
