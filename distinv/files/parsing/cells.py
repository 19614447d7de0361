"""Rows of cells, and the CSV parser. See `json_cells` and `workbook` for the other formats.

This module does not interpret the cells. A malformed row is reported on its own, and parsing
continues with the next row.
"""

from __future__ import annotations

import csv
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, TextIO, TypeAlias

import msgspec

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.parsing.encodings import open_text
from distinv.files.parsing.marked_cells import ERRORS
from distinv.inventory.protocol.rules import is_text

ROW_CHARS = 1 << 20
"""Maximum length of a row. A file with a longer row is not a table."""
CELL_LINES = 200
"""Number of lines in a row above which its quotation marks are suspected of being stray."""
COLUMNS_MAX = 1_000
SEPARATORS = ",;\t|"
_UNMATCHED_QUOTES = Message(
    "the quotation marks in this line do not match; add the missing one or remove the extra one"
)


class CellRow(msgspec.Struct, frozen=True, gc=False):
    """One row of a file. `line` is its first line or its position in a JSON array, from 1."""

    line: int
    cells: Any
    """The cell values: a list, or a dict for JSON."""
    problem: str = ""
    """Description of the parse error, or empty if the row is well formed."""
    quoted: bool = False
    """Whether the row seems to be machine-generated.

    This is true if the first cell is quoted, or if distinv exported the workbook.
    """
    marked: bool = False
    """Whether the cells must go through `marked_cells.settle`."""
    note: str = ""
    """A remark for the import report."""


Rows: TypeAlias = Callable[[int, int], Iterator[CellRow]]
"""A function `rows(heading, width)` that yields the data rows of a file.

`heading` is the line number of the heading row, and `width` is its number of columns. `rows(0, 0)`
yields every row.
"""


def check_separator(separator: str | None) -> None:
    """Raise InvalidRequest if `separator` cannot be used as a CSV separator."""
    if separator is None:
        return
    if not is_text(separator, 1, 1) or separator in '"\r\n':
        raise InvalidRequest(
            Message(
                "the separator must be one character other than a quotation mark or a line break, "
                "not {separator!r:.60}",
                separator=separator,
            )
        )


def too_long(line: int) -> InvalidRequest:
    """Return the error for a row that exceeds `ROW_CHARS`."""
    return InvalidRequest(
        Message(
            "line {line} is longer than {size} MiB; check that the file is a table in "
            "CSV or JSON format",
            line=line,
            size=ROW_CHARS >> 20,
        )
    )


class _Lines(Iterator[str]):
    """Feeds the lines of a file to `csv.reader`, and remembers those of the current row.

    A stray quotation mark makes the reader swallow the following lines as one cell. Those lines
    are then pushed back, so that only the line with the mark is lost.
    """

    def __init__(self, file: TextIO) -> None:
        self._file = file
        self._unread: deque[str] = deque()
        self.taken: list[str] = []
        """The lines of the current row. The caller clears this list before each row."""
        self._taken_chars = 0
        self.number = 0
        """Number of the last line that was taken, from 1."""
        self._reread_chars = 0

    def __next__(self) -> str:
        """Return the next line. Raises csv.Error to give up a row that never seems to end."""
        text = self._unread.popleft() if self._unread else self._file.readline(ROW_CHARS + 1)
        if not text:
            raise StopIteration
        if len(text) > ROW_CHARS:
            raise too_long(self.number + 1)
        if not self.taken:
            self._taken_chars = 0
        self._taken_chars += len(text)
        # Each stray quotation mark causes lines to be read again. Once that has happened often,
        # long rows are given up early, or the file would take quadratic time.
        is_too_costly = len(self.taken) >= CELL_LINES and self._reread_chars > 2 * ROW_CHARS
        if is_too_costly or self._taken_chars > ROW_CHARS:
            self._unread.appendleft(text)
            raise csv.Error
        self.taken.append(text)
        self.number += 1
        return text

    def keep_only_first(self) -> None:
        """End the current row after its first line. Its other lines will be read again."""
        swallowed = self.taken[1:]
        del self.taken[1:]
        self._unread.extendleft(reversed(swallowed))
        self.number -= len(swallowed)
        self._reread_chars += sum(map(len, swallowed))


def csv_rows(path: Path, encoding: str, separator: str) -> Rows:
    """Return a row source that reopens the file each time, since an import makes several passes."""

    def rows(heading: int, width: int) -> Iterator[CellRow]:
        with open_text(path, encoding, newline="") as file:
            yield from _CsvParser(file, separator, heading, width).rows()

    return rows


class _CsvParser:
    """One pass over a CSV file. See `Rows` for `heading` and `width`."""

    def __init__(self, file: TextIO, separator: str, heading: int, width: int) -> None:
        self._lines = _Lines(file)
        self._reader = _reader(self._lines, separator)
        self._separator = separator
        self._heading = heading
        self._width = width
        self._trusts_quotes = not heading
        """Whether a cell of several lines is taken as intended. That is so if a program wrote the
        file, or if there are no headings yet with which to compare the lines.
        """

    def rows(self) -> Iterator[CellRow]:
        """Yield the rows below the headings, except empty ones."""
        taken = self._lines.taken
        while True:
            taken.clear()
            line = self._lines.number + 1
            problem = ""
            try:
                cells = self._next_cells()
            except StopIteration:
                return
            except csv.Error:
                self._lines.keep_only_first()
                cells = _split_leniently(taken[0], self._separator)
                if any(map(_has_open_quote, cells)):
                    problem = _UNMATCHED_QUOTES
            is_quoted = taken[0][0] == '"'
            is_multiline = len(taken) > 1
            if line <= self._heading:
                self._trusts_quotes = is_quoted  # People do not quote their headings.
            elif is_multiline and (swallowed := self._swallowed_rows(line)):
                yield from swallowed
            elif any(cells):
                may_have_errors = is_multiline or "#" in taken[0]  # This test only saves time.
                has_errors = may_have_errors and not ERRORS.isdisjoint(cells)
                yield CellRow(line, cells, problem, is_quoted, has_errors)

    def _next_cells(self) -> list[str]:
        """Read one row. Raises csv.Error if its quoting is wrong, and StopIteration at the end."""
        try:
            cells = next(self._reader)
        except csv.Error as error:
            if "field limit" not in str(error):  # The `csv` module has no error codes.
                raise
            cells = _split_long_row(self._lines, self._separator)
        taken = self._lines.taken
        is_suspect = len(taken) > CELL_LINES and not self._trusts_quotes
        if is_suspect and _are_rows(taken, self._separator, self._width):
            raise csv.Error  # Two stray quotation marks that are far apart happened to match.
        return cells

    def _swallowed_rows(self, first_line: int) -> list[CellRow]:
        """Return the lines of a multi-line row as malformed rows, if each looks like a whole row.

        Two stray quotation marks are valid CSV, and would silently hide the rows between them.
        """
        if self._trusts_quotes:
            return []
        taken = self._lines.taken
        # A two-line cell is probably text with a line break, unless it ends in an inch mark.
        if len(taken) == 2 and not re.search(r'\d"\s*$', taken[-1]):
            return []
        rows = [_split_ignoring_quotes(text, self._separator) for text in taken]
        if any(len(cells) != self._width for cells in rows):
            return []
        problem = Message(
            "the quotation marks in lines {first} and {last} turn all the text between them into "
            'one cell; if these lines are separate rows, write each quotation mark as ""',
            first=first_line,
            last=first_line + len(taken) - 1,
        )
        return [CellRow(line, cells, problem) for line, cells in enumerate(rows, first_line)]


def _reader(lines: Iterable[str], separator: str) -> Iterator[list[str]]:
    """Return a CSV reader that raises csv.Error for wrong quoting, instead of guessing."""
    return csv.reader(lines, delimiter=separator, skipinitialspace=True, strict=True)


def _has_open_quote(cell: str) -> bool:
    """Return whether a cell starts a quotation without ending it. An inch mark starts none."""
    return cell.startswith('"') and cell.count('"') % 2 == 1


def _are_rows(lines: Sequence[str], separator: str, width: int) -> bool:
    """Return whether most of the lines have as many cells as the table has columns.

    Such lines are rows that stray quotation marks have swallowed, and not one long description.
    """
    full_rows = sum([text.count(separator) == width - 1 for text in lines])
    return full_rows > len(lines) / 2


def _split_long_row(lines: _Lines, separator: str) -> list[str]:
    """Finish reading a row that has a cell above the `csv` module's limit. Raises csv.Error.

    Raising that limit would affect the whole process.
    """
    # The row continues for as long as a quotation is open.
    quotes = sum([text.count('"') for text in lines.taken])
    while quotes % 2 and (text := next(lines, "")):
        quotes += text.count('"')
    end = re.escape(separator)
    cell = re.compile(rf' *+(?:"(?P<quoted>(?:[^"]++|"")*+)"|(?P<bare>[^"{end}\r\n]*+)){end}')
    row = "".join(lines.taken).rstrip("\r\n") + separator
    cells = []
    position = 0
    while found := cell.match(row, position):
        if found["quoted"] is None:
            cells.append(found["bare"])
        else:
            cells.append(found["quoted"].replace('""', '"'))
        position = found.end()
    if position < len(row):
        raise csv.Error
    return cells


def _split_leniently(text: str, separator: str) -> list[str]:
    """Split a line with malformed quoting into cells.

    Hand-edited lines are often still usable, and even a rejected one needs cells for the report.
    """
    # Often the only fault is padding between a closing quotation mark and the end of the cell.
    unpadded = re.sub(rf'"[ \t]+(?={re.escape(separator)}|\r?\n?$)', '"', text)
    try:
        return next(_reader([unpadded], separator))
    except csv.Error:  # Treat the quotation marks as part of the text.
        return _split_ignoring_quotes(text, separator)


def _split_ignoring_quotes(text: str, separator: str) -> list[str]:
    """Split a line as if its quotation marks were ordinary text, like the inch mark in `3"`."""
    return text.rstrip("\r\n").split(separator)
