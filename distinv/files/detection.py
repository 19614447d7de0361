"""Find out how a file is to be read: its format, its encoding, and what its columns are."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping, Sequence
from itertools import islice
from pathlib import Path

from distinv.errors import InvalidRequest
from distinv.files.cells import COLUMNS_MAX, SEPARATORS, Rows, check_separator, csv_rows, json_rows
from distinv.files.columns import BESIDE_SCANS, Columns, Wanted, heading_of, other_use
from distinv.files.encodings import Content, look_at
from distinv.files.exporting import COLUMNS, FOR_PEOPLE
from distinv.files.table import ReadingOptions, Table
from distinv.files.workbook import sheets

FORMATS = ("csv", "json", "jsonl", "xlsx")
HEADING_ROWS = 20
"""The headings are in one of the first rows."""


def check_options(options: ReadingOptions) -> None:
    """Raises InvalidRequest."""
    if options.format is not None and options.format not in FORMATS:
        raise InvalidRequest(
            f"The format must be {', '.join(FORMATS)}; not {options.format!r:.60}."
        )
    check_separator(options.separator)
    if options.decimal not in (None, ".", ","):
        raise InvalidRequest(f"decimal must be '.' or ',', not {options.decimal!r:.60}.")


def open_table(
    path: Path, wanted: Wanted, purpose: str, options: ReadingOptions, locations: Sequence[str]
) -> Table:
    """Find out how a file is to be read. Raises InvalidRequest when that cannot be seen.

    `purpose` counts for its digest.
    """
    content = look_at(path, purpose, options.encoding)
    format = _format_of(path, content, options.format)
    if format == "json":
        table = Table(wanted, options, locations, json_rows(path, content.encoding))
        table.is_json = table.is_exact = True
    else:
        ways = _ways(path, content, options)
        headed = _with_headings(ways, wanted, options, locations, content.encoding)
        table = headed or _without_headings(ways, wanted, options, locations)
    table.digest = content.digest[:16]
    if table.sheet:
        table.digest = hashlib.sha256(f"{content.digest} {table.sheet}".encode()).hexdigest()[:16]
    if content.note:
        table.notes.append(content.note)
    if table.columns.system is not None:
        table.notes.append(f"read as {table.columns.system.name}")
    if table.has_scans:
        table.notes.append("each line is a scanned code, and counts as one")
    return table


_JSON = re.compile(r"\s*(\[\s*)?\{\s*\"|\s*\[\s*\]")
_MARKUP = re.compile(r"\s*<(!doctype|html|table|\?xml|meta|head)", re.IGNORECASE)


def _format_of(path: Path, content: Content, given: str | None) -> str:
    """`csv`, `json` or `xlsx`, by what the user says, by what it holds, and by its name."""
    if not content.encoding:
        if given not in (None, "xlsx"):
            raise InvalidRequest(f"{str(path)!r} is a spreadsheet, not {given}.")
        return "xlsx"
    if given == "xlsx":
        raise InvalidRequest(f"{str(path)!r} is text, not a spreadsheet.")
    if given is not None:
        return "csv" if given == "csv" else "json"
    start = content.start
    if _MARKUP.match(start):
        raise InvalidRequest(
            f"{str(path)!r} is a web page or XML, whatever its name says: open it in a "
            "spreadsheet, and save it as xlsx or CSV UTF-8."
        )
    if path.suffix.lower() in (".json", ".jsonl", ".ndjson") or _JSON.match(start):
        return "json"
    return "csv"


def _ways(path: Path, content: Content, options: ReadingOptions) -> dict[str, Rows]:
    """All ways in which a file may be a table: by separator, or by sheet."""
    if not content.encoding:
        return sheets(path, options.sheet)
    separators = options.separator or SEPARATORS
    marked = re.match(r'\ufeff?"?sep=([^"\r\n\0])', content.start)  # Excel's convention
    if marked is not None and options.separator is None:
        separators = marked[1]
    return {each: csv_rows(path, content.encoding, each) for each in separators}


def _with_headings(
    ways: Mapping[str, Rows],
    wanted: Wanted,
    options: ReadingOptions,
    locations: Sequence[str],
    encoding: str,
) -> Table | None:
    """The table below the row of headings that says the most; None when no row is one."""
    if isinstance(options.columns, Sequence):
        return None
    # CSV that distinv writes for spreadsheets has a byte-order mark, and its text is not literal.
    marked = encoding not in ("utf-8", "")
    exported = [*COLUMNS.values()] if encoding else [COLUMNS["items"], FOR_PEOPLE]
    best: Table | None = None
    most = 0
    serving: dict[str, None] = {}
    problem: InvalidRequest | None = None
    scans: Table | None = None
    for name, rows in ways.items():
        for row in islice(rows(0, 0), HEADING_ROWS):
            headings = [str(cell) for cell in row.cells]
            if len(headings) > COLUMNS_MAX:
                raise InvalidRequest(
                    f"Line {row.line} has {len(headings)} cells: at most {COLUMNS_MAX} columns "
                    "are read."
                )
            table = Table(wanted, options, locations, rows, headings)
            try:
                table.columns = columns = table.find_columns(headings)
            except InvalidRequest as error:
                problem = problem or InvalidRequest(f"Line {row.line}: {error}")
                continue
            found = len(columns.cells) + len(columns.by_location)
            if not columns.serves(wanted):
                if scans is None and wanted.amount and _are_scans(headings, columns):
                    scans, table.heading_line, table.has_scans = table, row.line, True
                continue
            serving[name] = None
            if found > most:
                best, most = table, found
                table.heading_line = row.line
                table.is_own = row.quoted and tuple(headings) in exported and not marked
                is_literal = table.is_own or set(headings) <= set(wanted.all)
                table.is_exact = row.quoted and is_literal and not marked
                table.sheet = "" if name in SEPARATORS else name
    if len(serving) > 1 and not serving.keys() <= set(SEPARATORS):
        names = ", ".join(map(repr, serving))
        raise InvalidRequest(
            f"The sheets {names:.300} may all be meant: say which, sheet= (--sheet)."
        )
    best = best or scans
    if best is None and problem is not None:
        raise problem
    if best is not None and isinstance(options.columns, Mapping):
        known = {heading_of(each) for each in best.headings}
        for heading in options.columns:
            if heading_of(heading) not in known:
                names = ", ".join(map(repr, filter(None, best.headings)))
                raise InvalidRequest(
                    f"There is no heading {heading!r:.60}: there are {names:.500}."
                )
    return best


def _without_headings(
    ways: Mapping[str, Rows], wanted: Wanted, options: ReadingOptions, locations: Sequence[str]
) -> Table:
    """A table of which the user says the columns, or of scanned codes. Raises InvalidRequest."""
    first = {name: next(rows(0, 0), None) for name, rows in ways.items()}
    filled = {name: row for name, row in first.items() if row is not None}
    if not filled:
        raise InvalidRequest(f"The file is empty: it needs headings, {','.join(wanted.needed)}.")
    widest = max(filled, key=lambda name: len(filled[name].cells))
    cells = [str(cell) for cell in filled[widest].cells]
    listed = options.columns
    if not isinstance(listed, Sequence):
        filled_cells = [cell.strip() for cell in cells if cell.strip()]
        if len(filled_cells) != 1 or not re.fullmatch(r"\d{6,}", filled_cells[0]):
            raise _no_headings(filled[widest].line, cells, wanted)
        listed = ("sku",)
    strange = [name for name in listed if name not in ("", *wanted.all)]
    if strange or "sku" not in listed:
        raise InvalidRequest(
            f"columns are a list of {', '.join(wanted.all)}, in the order of the file, with '' for "
            f"what is not needed; not {list(listed)!r:.100}."
        )
    named = {name: (at,) for at, name in enumerate(listed) if name}
    unused = tuple([at for at, name in enumerate(listed) if not name])
    headings = [name or f"column {number}" for number, name in enumerate(listed, 1)]
    table = Table(wanted, options, locations, ways[widest], headings, Columns(named, {}, unused))
    table.has_scans = wanted.amount != "" and wanted.amount not in listed
    table.is_listed = not table.has_scans
    return table


def _are_scans(headings: Sequence[str], columns: Columns) -> bool:
    """Whether there are codes, and beside them only what says nothing of a quantity."""
    rest = {heading_of(headings[at]) for at in columns.unused}
    return set(columns.cells) == {"sku"} and rest <= BESIDE_SCANS


def _no_headings(line: int, cells: Sequence[str], wanted: Wanted) -> InvalidRequest:
    shown = ", ".join([repr(cell) for cell in cells if cell])
    needed = ", ".join(wanted.needed)
    return InvalidRequest(
        f"Line {line}: no heading says which column is the {needed}; there are {shown:.300}."
        f"{other_use(cells, wanted)} Say what they are, columns={{'HEADING': 'sku'}} (--map "
        "HEADING=sku); or, when there are no headings, what stands in each column, "
        f"columns={list(wanted.needed)!r} (--columns {','.join(wanted.needed)}). When each "
        "location has a column, create the locations first."
    )
