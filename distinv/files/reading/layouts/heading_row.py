"""Find the sheet or separator of a file, and the row that holds its headings.

A source is one way to read the file: a sheet of a workbook, or the text split at one separator.
The `blank` table has the user's options, but no source or columns yet.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import NamedTuple

from attrs import evolve, frozen

from distinv._util.messages import Message, term, text_of
from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.formats.cell_formats import number_of
from distinv.files.formats.cells import CellRow, Rows
from distinv.files.questions import asking
from distinv.files.reading.layouts.guessed_table import GuessedTable
from distinv.files.reading.layouts.missing_columns import is_number, missing_questions
from distinv.files.reading.layouts.roles_by_values import are_scans, are_stock_figures
from distinv.files.reading.rows import opening
from distinv.files.reading.rows.columns import SEVERAL, Columns, labels_of, positions_of
from distinv.files.reading.rows.known_headings import matches
from distinv.files.reading.rows.opening import HEADING_ROWS
from distinv.files.reading.rows.table import Table
from distinv.layout import IGNORE


@frozen
class _Candidate:
    """The table that results if one row of one source is taken for the headings."""

    source_name: str
    table: GuessedTable


class _Likelihood(NamedTuple):
    """The signs that a row holds the headings, the strongest first."""

    is_wide: bool
    known_headings: int
    is_above_numbers: bool
    text_cells: int


def find_heading_row(sources: Mapping[str, Rows], blank: GuessedTable) -> GuessedTable:
    """Return the table with its source and columns. Raises InvalidRequest if they are unclear."""
    listed = blank.options.columns
    if not isinstance(listed, Sequence) and (table := _by_known_headings(sources, blank)):
        return table
    source, first_row = _widest_first_row(sources)
    if isinstance(listed, Sequence):
        return _by_listed_roles(listed, source, blank)
    if _is_lone_barcode(first_row):  # A scanner writes no headings.
        return _by_listed_roles(["sku"], source, blank)
    return _by_in_stock(sources, blank) or _by_likeliest_headings(sources, blank)


# --- known headings ---------------------------------------------------------------------------


def _by_known_headings(sources: Mapping[str, Rows], blank: GuessedTable) -> GuessedTable | None:
    """Try each of the first rows as the headings. Return the best table, or None if none works.

    Reports often start with a title or a date, so the headings need not be in the first row.
    """
    candidates = []
    errors_by_width: dict[int, InvalidRequest] = {}
    for name, source in sources.items():
        with_rows = evolve(blank, source=source)
        for row in islice(source.all_rows(), HEADING_ROWS):
            headings = opening.headings_in(row)
            try:
                columns = with_rows.find_columns(headings)
            except InvalidRequest as error:
                errors_by_width.setdefault(_width(row), _with_line_number(error, row.line))
                continue
            if columns.missing and "sku" not in columns.cells:
                continue  # Most rows are data, and making a table of each is slow.
            table = evolve(blank, source=source, columns=columns, heading_line=row.line)
            if not is_unsplit(table, sources):
                candidates.append(_Candidate(name, table))
    best = _with_most_roles(candidates) or _as_scans(candidates)
    if best is None:
        return None
    # A title such as "Items" looks like the heading of a SKU column. A wider row with ambiguous
    # headings is then the true heading row.
    widest_error = max(errors_by_width, default=0)
    if widest_error > 1 and sum(map(bool, best.headings)) == 1:
        raise errors_by_width[widest_error]
    _check_mapped_headings_exist(best)
    return best


def _by_in_stock(sources: Mapping[str, Rows], blank: GuessedTable) -> GuessedTable | None:
    """Return the table whose stock is under a heading like `In stock`, unless that is a flag.

    This is the last resort, so that such a column never competes with another column or sheet.
    """
    if blank.wanted.amount != "on_hand":
        return None
    table = _by_known_headings(sources, evolve(blank, reads_in_stock=True))
    if table is None:
        return None
    position = table.columns.cells["on_hand"][0]
    return table if are_stock_figures(table.column(position)) else None


def is_unsplit(table: Table, sources: Mapping[str, Rows]) -> bool:
    """Return whether a lone SKU column is really several columns with another separator.

    Headings are matched without their punctuation, so `Code;` passes for `Code` at any separator,
    and the line `BOLT;30` would become a SKU.
    """
    if table.layout.format != "csv" or len(table.headings) > 1 or "sku" not in table.columns.cells:
        return False
    assert table.heading_line is not None
    for separator, source in sources.items():
        if source is table.source:
            continue
        rows = source.rows_below(table.heading_line, width=1)
        if separator in table.headings[0]:
            if any(len(row.cells) > 1 for row in rows):
                return True
        elif separator in ";\t" and _all_have_quantities(rows):  # SKUs do have commas and bars.
            return True
    return False


def _all_have_quantities(rows: Iterable[CellRow]) -> bool:
    """Return whether the first rows all have a number in a second cell.

    Lines that all look like `BOLT;30` show that the `;` is a separator, and no part of a SKU.
    """
    first_rows = list(islice(rows, HEADING_ROWS))
    for row in first_rows:
        if len(row.cells) < 2 or number_of(row.cells[1]) is None:
            return False
    return bool(first_rows)


def _with_most_roles(candidates: Sequence[_Candidate]) -> GuessedTable | None:
    """Return the table with the most roles among those that have all required columns, or None.

    Raises InvalidRequest if that choice would leave another sheet or an upper table unread.
    """
    complete = [candidate for candidate in candidates if not candidate.table.columns.missing]
    if not complete:
        return None
    topmost_by_source: dict[str, GuessedTable] = {}
    for candidate in complete:
        topmost_by_source.setdefault(candidate.source_name, candidate.table)
    best = max(complete, key=lambda candidate: _role_count(candidate.table))
    if best.table.layout.format == "xlsx":
        opening.check_one_sheet(list(topmost_by_source))
    _check_no_rows_between(topmost_by_source[best.source_name], best.table)
    return best.table


def _as_scans(candidates: Sequence[_Candidate]) -> GuessedTable | None:
    """Return the first table that needs no quantity because each line is one scan, or None."""
    for candidate in candidates:
        table = candidate.table
        if are_scans(table):
            return evolve(table, layout=evolve(table.layout, scans=True))
    return None


def _role_count(table: Table) -> int:
    """Count the recognized columns. A title may match one role, but the headings match more."""
    return len(table.columns.cells) + len(table.columns.by_location)


def _check_no_rows_between(upper: Table, lower: Table) -> None:
    """Raise InvalidRequest if the upper of two heading rows has data, which would be lost."""
    if _role_count(upper) <= 1:  # This is a title such as "Items".
        return
    assert lower.heading_line is not None
    for row in upper.cell_rows():
        if row.line >= lower.heading_line:
            return
        is_data = _has_number(row) or not upper.wanted.amount  # Items need no numbers.
        if is_data and _width(row) > 1:
            raise opening.above_headings(row.line, lower.heading_line)


def _check_mapped_headings_exist(table: Table) -> None:
    """Raise InvalidRequest for a mistyped mapping, which a guess would silently replace."""
    for heading in table.options.columns or ():
        if not positions_of([heading], table.headings):
            text = Message(
                "the file has no column {heading!r:.60}; its headings are {headings:.500}",
                heading=heading,
                headings=", ".join([repr(name) for name in table.headings if name]),
            )
            raise InvalidRequest(text)


def _with_line_number(error: InvalidRequest, line: int) -> InvalidRequest:
    """Return an error about headings that also says which line was taken for them."""

    def located(cause: str) -> Message:
        return Message("line {line}: {cause}", line=line, cause=cause)

    if not isinstance(error, AnswerNeeded):
        return InvalidRequest(located(text_of(error)))
    return asking(*[evolve(question, text=located(question.text)) for question in error.questions])


# --- no headings ------------------------------------------------------------------------------


def _widest_first_row(sources: Mapping[str, Rows]) -> tuple[Rows, CellRow]:
    """Return the source whose first row has the most cells, and that row.

    Without headings, only this shows the right separator.
    """
    first_rows = {}
    for name, source in sources.items():
        if (row := next(source.all_rows(), None)) is not None:
            first_rows[name] = row
    widest = max(first_rows, key=lambda name: len(first_rows[name].cells))
    return sources[widest], first_rows[widest]


def _is_lone_barcode(row: CellRow) -> bool:
    """Return whether a row is one long number, which is a scanned code and cannot be a heading."""
    texts = _filled_cells(row)
    return len(texts) == 1 and bool(re.fullmatch(r"\d{6,}", texts[0]))


def _by_listed_roles(listed: Sequence[str], source: Rows, blank: GuessedTable) -> GuessedTable:
    """Return a table without a heading row. If no quantity is listed, each line is one scan."""
    wanted = blank.wanted
    roles = ["" if role == IGNORE else role for role in listed]
    if "sku" not in roles or any(role not in ("", *wanted.all) for role in roles):
        text = Message(
            "invalid columns {roles!r:.100}: list the columns in file order, including sku. Valid "
            "names are {valid}, or '' to ignore a column.",
            roles=roles,
            valid=", ".join(wanted.all),
        )
        raise InvalidRequest(text)
    headings = [role or f"column {number}" for number, role in enumerate(roles, 1)]
    columns = Columns(headings, wanted, mapped=set(roles))
    for role in dict.fromkeys(filter(None, roles)):
        positions = [position for position, other in enumerate(roles) if other == role]
        if len(positions) > 1 and role not in (*SEVERAL, "variant", "lot"):
            text = Message("{role} is listed more than once; ignore all but one", role=term(role))
            raise InvalidRequest(text)
        columns.assign(role, *positions)
    has_scans = bool(wanted.amount) and wanted.amount not in roles
    layout = evolve(blank.layout, heading_row=0, scans=has_scans)
    return evolve(blank, layout=layout, source=source, columns=columns)


# --- unknown headings -------------------------------------------------------------------------


def _by_likeliest_headings(sources: Mapping[str, Rows], blank: GuessedTable) -> GuessedTable:
    """Find the row that most likely holds the headings, and ask for the columns that it lacks.

    A draft is returned without those columns, for a person to complete.
    """
    tops = {name: list(islice(rows.all_rows(), 2 * HEADING_ROWS)) for name, rows in sources.items()}
    source_name = max(tops, key=lambda name: _likeness_to_table(tops[name]))
    rows = tops[source_name]
    indexes = range(min(len(rows), HEADING_ROWS))
    heading_index = max(indexes, key=lambda index: _likelihood(rows, index, blank))
    line = rows[heading_index].line
    headings = [str(cell) for cell in rows[heading_index].cells]
    try:
        columns = blank.find_columns(headings)
    except InvalidRequest as error:
        raise _with_line_number(error, line) from None
    if not blank.is_draft:
        below = [row.cells for row in rows[heading_index + 1 :]]
        raise asking(*missing_questions(line, columns, below, blank.locations))
    if not columns.cells and any(number_of(heading) is not None for heading in headings):
        line = 0  # Even the likeliest row is data, so the columns go by their numbers.
        columns.headings = labels_of([""] * len(headings))
    layout = evolve(blank.layout, heading_row=line)
    source = sources[source_name]
    return evolve(blank, layout=layout, source=source, columns=columns, heading_line=line or None)


def _likeness_to_table(rows: Sequence[CellRow]) -> tuple[int, int]:
    """Rank a source. The right separator splits the most rows, and then gives the most cells."""
    widths = [_width(row) for row in rows]
    split_rows = sum(width > 1 for width in widths)
    return split_rows, sum(widths)


def _likelihood(rows: Sequence[CellRow], index: int, blank: Table) -> _Likelihood:
    """Rank a row. A title is narrower than the table, and is not directly followed by numbers."""
    row = rows[index]
    known_headings = len(positions_of(blank.options.columns or (), row.cells))
    if not _is_data(row, rows[:index]):  # A value such as `pcs` is also a known heading.
        for role in blank.wanted.needed:
            if any(matches(role, cell) for cell in row.cells):
                known_headings += 1
    is_text = not _has_number(row)
    next_rows = rows[index + 1 : index + 3]
    is_above_numbers = is_text and bool(next_rows) and all(map(_has_number, next_rows))
    # In a row such as `Code;` directly above the data, the empty cells are headings too.
    width = len(row.cells) if known_headings and is_above_numbers else _width(row)
    return _Likelihood(
        is_wide=2 * width > max(map(_width, rows)),
        known_headings=known_headings,
        is_above_numbers=is_above_numbers,
        text_cells=_width(row) if is_text else 0,
    )


def _is_data(row: CellRow, above: Sequence[CellRow]) -> bool:
    """Return whether a row has a number, and is below a row of words that is at least as wide."""
    widths = [_width(upper) for upper in above if not _has_number(upper)]
    return _has_number(row) and _width(row) <= max(widths, default=0)


def _filled_cells(row: CellRow) -> list[str]:
    return [text for cell in row.cells if (text := str(cell).strip())]


def _width(row: CellRow) -> int:
    """Count only filled cells, because spreadsheets pad a title to the width of the table."""
    return len(_filled_cells(row))


def _has_number(row: CellRow) -> bool:
    """Return whether a row has a number, which suggests data rather than headings."""
    return any(map(is_number, row.cells))
