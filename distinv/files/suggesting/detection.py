"""Detect the format, encoding and columns of a file."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import islice, takewhile
from pathlib import Path
from typing import get_args

from attrs import evolve

from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.export.exporting import is_exported
from distinv.files.parsing.cells import (
    COLUMNS_MAX,
    SEPARATORS,
    CellRow,
    Rows,
    check_separator,
    csv_rows,
)
from distinv.files.parsing.encodings import Content, inspect_file
from distinv.files.parsing.json_cells import json_rows
from distinv.files.parsing.workbook import sheets
from distinv.files.questions import answer, asking
from distinv.files.reading.cell_formats import folded
from distinv.files.reading.corrections import direction_of
from distinv.files.reading.table import ReadingOptions, Table
from distinv.files.suggesting.columns import Columns, Wanted, label_of, position_of
from distinv.files.suggesting.headings import SCANNER_HEADINGS, heading_of, matches
from distinv.files.suggesting.missing_columns import is_number, missing_questions
from distinv.files.suggesting.places import (
    labeled_place,
    mentions_place,
    mentions_stock,
    resembles,
    sheet_place,
)
from distinv.files.suggesting.topics import topic_of
from distinv.model import MAIN, Question, StatusMeaning

FORMATS = ("csv", "json", "jsonl", "xlsx")
HEADING_ROWS = 20
"""Number of rows at the top of a file that are searched for the headings."""
_DEFAULT_SHEET = re.compile(r"(Sheet|[^\W\d]+ *1)?")


def check_options(options: ReadingOptions) -> None:
    """Raise InvalidRequest if an option has an invalid value."""
    if options.format is not None and options.format not in FORMATS:
        raise InvalidRequest(
            f"format must be one of {', '.join(FORMATS)}, not {options.format!r:.60}"
        )
    check_separator(options.separator)
    if options.decimal not in (None, ".", ","):
        raise InvalidRequest(f"decimal must be '.' or ',', not {options.decimal!r:.60}")
    meanings = " or ".join(get_args(StatusMeaning))
    if not isinstance(options.statuses, Mapping | None):
        raise InvalidRequest(f"statuses must map each status to {meanings}")
    for status, meaning in (options.statuses or {}).items():
        if not isinstance(status, str) or meaning not in get_args(StatusMeaning):
            raise InvalidRequest(
                f"the status {status!r:.60} must mean {meanings}, not {meaning!r:.60}"
            )


def open_table(
    path: Path, wanted: Wanted, purpose: str, options: ReadingOptions, locations: Sequence[str]
) -> Table:
    """Detect the format and columns of a file, and return it as a `Table`.

    `purpose` is included in the file's digest. Raises InvalidRequest if detection fails.
    """
    content = inspect_file(path, purpose, options.encoding)
    format = _format_of(path, content, options.format)
    if format == "json":

        @lru_cache(COLUMNS_MAX)
        def meaning_of(key: str) -> str:
            return next(iter(table.find_columns([key]).cells), "")

        table = Table(wanted, options, locations, json_rows(path, content.encoding, meaning_of))
        if wanted.amount:
            table.source = _with_nested_stock(table.source, options)
        table.is_json = table.is_literal = True
    else:
        candidates = _candidates(path, content, options)
        headed = _with_headings(candidates, wanted, options, locations, content.encoding)
        table = headed or _without_headings(candidates, wanted, options, locations)
    table.kind = purpose.partition(" ")[0]
    if table.is_json:  # An export of no rows is an empty file with a summary beside it.
        table.may_be_empty = not content.start and os.path.isfile(f"{path}.json")
    else:
        is_own = table.is_export or is_exported(table.headings, is_workbook=True)
        table.may_be_empty = is_own or table.headings[-1] == "problem"
    if not table.is_json and "location" in wanted.all:
        sheet = next(name for name, rows in candidates.items() if rows is table.source)
        _find_location(table, "" if content.encoding else sheet)
    if table.kind == "adjust" and not table.is_json and not table.is_listed:
        _find_direction(table)
    table.digest = content.digest[:16]
    if table.sheet:
        table.digest = hashlib.sha256(f"{content.digest} {table.sheet}".encode()).hexdigest()[:16]
    if content.note:
        table.notes.append(content.note)
    if table.columns.system is not None:
        table.notes.append(f"read as {table.columns.system.name}")
    if table.has_scans:
        table.notes.append("each line was read as a barcode scan with a quantity of 1")
    return table


def _with_nested_stock(source: Rows, options: ReadingOptions) -> Rows:
    """Turn `{"stock": {"north": 1}}` into `{"stock.north": 1}`, and likewise any mapped key."""
    mapped = {label.rpartition(".")[0] for label in options.columns or ()}

    def rows(heading: int, width: int) -> Iterator[CellRow]:
        for row in source(heading, width):
            if row.problem or dict not in map(type, row.cells.values()):
                yield row
                continue
            pairs = []
            for key, value in row.cells.items():
                is_stock = key in mapped or mentions_stock(key) or mentions_place(key)
                if type(value) is dict and is_stock and not matches("location", key):
                    pairs += [(f"{key}.{name}", each) for name, each in value.items()]
                else:
                    pairs.append((key, value))
            cells = dict(pairs)
            yield CellRow(row.line, cells) if len(cells) == len(pairs) else row

    return rows


def _find_direction(table: Table) -> None:
    """Read a column such as `Type` as the direction if all its words are known, for both ways."""
    columns = table.columns
    kinds = [at for at in columns.unused if topic_of(table.headings[at]) == "kind"]
    if "direction" in columns.cells or "subtract" in columns.cells or not kinds:
        return
    found = [at for at in kinds if _has_directions(table, at)]
    if len(found) == 1:
        unused = tuple([at for at in columns.unused if at not in found])
        table.columns = evolve(
            columns, cells={**columns.cells, "direction": (*found,)}, unused=unused
        )


def _has_directions(table: Table, at: int) -> bool:
    directions = {"": "", table.headings[at]: ""}  # The headings may be repeated.
    for row in table.cell_rows():
        word = str(row.cells[at]) if at < len(row.cells) else ""
        if word not in directions:
            if (direction := direction_of(word)) is None:
                return False
            directions[word] = direction
    return {"in", "out"} <= {*directions.values()}


_JSON = re.compile(r"\s*(\[\s*)?\{\s*\"|\s*\[\s*\]")
_MARKUP = re.compile(r"\s*<(!doctype|html|table|\?xml|meta|head)", re.IGNORECASE)


def _format_of(path: Path, content: Content, given: str | None) -> str:
    """Return `csv`, `json` or `xlsx`, based on the `given` format, content and file name."""
    if not content.encoding:
        if given not in (None, "xlsx"):
            raise InvalidRequest(
                f"{str(path)!r} is a spreadsheet, not {given}; omit the format or use xlsx"
            )
        return "xlsx"
    if given == "xlsx":
        raise InvalidRequest(
            f"{str(path)!r} is a text file, not a spreadsheet; omit the format to have it detected"
        )
    if given is not None:
        return "csv" if given == "csv" else "json"
    start = content.start
    if _MARKUP.match(start):
        raise InvalidRequest(
            f"{str(path)!r} contains a web page or XML; open it in a spreadsheet program and "
            "save it as xlsx or CSV UTF-8"
        )
    if path.suffix.lower() in (".json", ".jsonl", ".ndjson") or _JSON.match(start):
        return "json"
    return "csv"


def _candidates(path: Path, content: Content, options: ReadingOptions) -> dict[str, Rows]:
    """Return the candidate row sources for a file: one per separator, or one per sheet."""
    if not content.encoding:
        return sheets(path, options.sheet)
    separators = options.separator or SEPARATORS
    marked = re.match(r'\ufeff?"?sep=([^"\r\n\0])', content.start)  # Excel's convention
    if marked is not None and options.separator is None:
        separators = marked[1]
    return {each: csv_rows(path, content.encoding, each) for each in separators}


def _with_headings(
    candidates: Mapping[str, Rows],
    wanted: Wanted,
    options: ReadingOptions,
    locations: Sequence[str],
    encoding: str,
) -> Table | None:
    """Return the table whose heading row matches the most columns, or None if no row qualifies."""
    if isinstance(options.columns, Sequence):
        return None
    # When distinv writes CSV for spreadsheets, it adds a byte-order mark and escapes some cells, so
    # the values in such a file must not be taken literally.
    marked = encoding not in ("utf-8", "")
    best: Table | None = None
    best_score = 0
    matching: dict[str, None] = {}
    problem: InvalidRequest | None = None
    problem_width = 0
    scans: Table | None = None
    for name, rows in candidates.items():
        for row in islice(rows(0, 0), HEADING_ROWS):
            headings = [str(cell) for cell in row.cells]
            if len(headings) > COLUMNS_MAX:
                raise InvalidRequest(
                    f"line {row.line} has {len(headings)} cells, but a file can have at most "
                    f"{COLUMNS_MAX} columns; remove the columns that you do not need"
                )
            table = Table(wanted, options, locations, rows, headings)
            try:
                table.columns = columns = table.find_columns(headings)
            except InvalidRequest as error:
                if problem is None or _width(row) > problem_width:
                    problem, problem_width = _in_line(row.line, error), _width(row)
                continue
            found = len(columns.cells) + len(columns.by_location)
            if not columns.satisfies(wanted):
                if scans is None and wanted.amount and _are_scans(headings, columns):
                    scans, table.heading_line, table.has_scans = table, row.line, True
                continue
            matching[name] = None
            if found > best_score:
                best, best_score = table, found
                table.heading_line = row.line
                table.is_export = (
                    row.quoted and is_exported(headings, is_workbook=not encoding) and not marked
                )
                has_native_headings = table.is_export or set(headings) <= set(wanted.all)
                table.is_literal = row.quoted and has_native_headings and not marked
                table.sheet = "" if name in SEPARATORS else name
    if len(matching) > 1 and not matching.keys() <= set(SEPARATORS):
        names = ", ".join(map(repr, matching))
        text = f"more than one sheet can be imported ({names:.300})"
        answers = [answer(f"import {name!r:.60}", sheet=name) for name in matching]
        raise asking(Question("sheet", "", text, tuple(answers)))
    best = best or scans
    # A title such as "Items" looks like the heading of a SKU column.
    if problem and best and sum(map(bool, best.headings)) == 1 < problem_width:
        raise problem
    if best is not None and isinstance(options.columns, Mapping):
        for heading in options.columns:
            if position_of(heading, best.headings) is None:
                names = ", ".join(map(repr, filter(None, best.headings)))
                raise InvalidRequest(
                    f"the file has no column {heading!r:.60}; its headings are {names:.500}"
                )
    return best


def _width(row: CellRow) -> int:
    return sum([bool(str(cell).strip()) for cell in row.cells])


def _in_line(line: int, error: InvalidRequest) -> InvalidRequest:
    if not isinstance(error, AnswerNeeded):
        return InvalidRequest(f"line {line}: {error}")
    return asking(*[evolve(each, text=f"line {line}: {each.text}") for each in error.questions])


def _find_location(table: Table, sheet: str) -> None:
    """Use the location after which the sheet is named.

    Raises AnswerNeeded if the sheet's name or a title only mentions a location, or names one that
    does not exist.
    """
    columns, amount = table.columns, table.wanted.amount
    similar = [name for name in table.locations if sheet and folded(name) == folded(sheet)]
    if similar:
        table.location = sheet if sheet in similar else similar[0]
        if "location" not in columns.cells and not columns.by_location:
            table.notes.append(f"the sheet's name was read as the location {table.location!r}")
        return
    is_placed = "location" in columns.cells or table.kind == "count"
    if is_placed or table.is_listed or amount not in columns.cells:
        return
    titles = takewhile(lambda row: row.line < table.heading_line, table.source(0, 0))
    texts = [("the sheet's name", sheet)]
    for row in titles:
        cells = [text for cell in row.cells if (text := str(cell).strip())]
        texts.append((f"line {row.line}", ": ".join(cells)[:500]))
    table.has_title = len(texts) > 1 or not _DEFAULT_SHEET.fullmatch(sheet)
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
            label = label_of(table.headings, columns.cells[amount][0])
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


def _without_headings(
    candidates: Mapping[str, Rows],
    wanted: Wanted,
    options: ReadingOptions,
    locations: Sequence[str],
) -> Table:
    """Return the table for a file without headings.

    The user must have listed the columns, or the file must contain barcode scans. Otherwise this
    raises InvalidRequest.
    """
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
            raise _no_headings(candidates, wanted, options, locations)
        listed = ("sku",)
    unknown = [name for name in listed if name not in ("", *wanted.all)]
    if unknown or "sku" not in listed:
        raise InvalidRequest(
            f"invalid columns {list(listed)!r:.100}: list the columns in file order, including "
            f"sku. Valid names are {', '.join(wanted.all)}, or '' to ignore a column."
        )
    named = {name: (at,) for at, name in enumerate(listed) if name}
    unused = tuple([at for at, name in enumerate(listed) if not name])
    headings = [name or f"column {number}" for number, name in enumerate(listed, 1)]
    table = Table(
        wanted, options, locations, candidates[widest], headings, Columns(named, {}, unused)
    )
    table.has_scans = wanted.amount != "" and wanted.amount not in listed
    table.is_listed = not table.has_scans
    return table


def _are_scans(headings: Sequence[str], columns: Columns) -> bool:
    """Return whether the table has only a SKU column and scanner metadata, but no quantities."""
    rest = {heading_of(headings[at]) for at in columns.unused}
    return set(columns.cells) == {"sku"} and rest <= SCANNER_HEADINGS


def _no_headings(
    candidates: Mapping[str, Rows],
    wanted: Wanted,
    options: ReadingOptions,
    locations: Sequence[str],
) -> InvalidRequest:
    """Find the row that most likely holds the headings, and ask for the columns that it lacks."""
    tops = [[*islice(rows(0, 0), 2 * HEADING_ROWS)] for rows in candidates.values()]
    rows = max(tops, key=lambda top: (sum([_width(row) > 1 for row in top]), sum(map(_width, top))))
    widest = max(map(_width, rows))
    ranked = []
    for at, row in enumerate(rows[:HEADING_ROWS]):
        known = sum(any(matches(name, cell) for cell in row.cells) for name in wanted.needed)
        known += sum(position_of(label, row.cells) is not None for label in options.columns or ())
        # A title is narrower than the table, and unlike a heading is not followed by numbers.
        follow = [any(map(is_number, each.cells)) for each in rows[at + 1 : at + 3]]
        has_text = not any(map(is_number, row.cells))
        is_above_data = has_text and bool(follow) and all(follow)
        ranked.append((2 * _width(row) > widest, known, is_above_data, has_text * _width(row), -at))
    at = -max(ranked)[-1]
    headings = [str(cell) for cell in rows[at].cells]
    try:
        columns = Table(wanted, options, locations, lambda *_: iter(())).find_columns(headings)
    except InvalidRequest as error:
        return _in_line(rows[at].line, error)
    below = [row.cells for row in rows[at + 1 :]]
    return asking(*missing_questions(rows[at].line, headings, columns, wanted, below, locations))
