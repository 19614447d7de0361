"""Rows of cells, and the CSV parser. See `json_cells` and `workbook` for the other formats.

This module does not interpret the cells. A malformed row is reported on its own, and parsing
continues with the next row.
"""

from __future__ import annotations

import csv
import re
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, TextIO, TypeAlias

import msgspec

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
    if separator is not None and (not is_text(separator, 1, 1) or separator in '"\r\n'):
        raise InvalidRequest(
            "the separator must be one character other than a quotation mark or a line break, "
            f"not {separator!r:.60}"
        )


def too_long(line: int) -> InvalidRequest:
    return InvalidRequest(
        f"line {line} is longer than {ROW_CHARS >> 20} MiB; check that the file is a table in "
        "CSV or JSON format"
    )


class _Lines(Iterator[str]):
    """Iterator over the lines of a file that allows lines to be pushed back."""

    def __init__(self, file: TextIO) -> None:
        self._file = file
        self._unread: deque[str] = deque()
        self.taken: list[str] = []
        """The lines read since the caller last cleared this list."""
        self._taken_chars = 0
        self.number = 0
        self._reread_chars = 0

    def __next__(self) -> str:
        text = self._unread.popleft() if self._unread else self._file.readline(ROW_CHARS + 1)
        if not text:
            raise StopIteration
        if len(text) > ROW_CHARS:
            raise too_long(self.number + 1)
        self._taken_chars = len(text) + (self._taken_chars if self.taken else 0)
        # Each stray quotation mark causes lines to be read again, which must not take too long.
        is_wary = len(self.taken) >= CELL_LINES and self._reread_chars > 2 * ROW_CHARS
        if is_wary or self._taken_chars > ROW_CHARS:
            self._unread.appendleft(text)
            raise csv.Error
        self.taken.append(text)
        self.number += 1
        return text

    def push_back(self, lines: Sequence[str]) -> None:
        self._unread.extendleft(reversed(lines))
        self.number -= len(lines)
        self._reread_chars += sum(map(len, lines))


def csv_rows(path: Path, encoding: str, separator: str) -> Rows:
    def rows(heading: int, width: int) -> Iterator[CellRow]:
        with open_text(path, encoding, newline="") as file:
            yield from _csv_rows(_Lines(file), separator, heading, width)

    return rows


def _csv_rows(lines: _Lines, separator: str, heading: int, width: int) -> Iterator[CellRow]:
    reader = csv.reader(lines, delimiter=separator, skipinitialspace=True, strict=True)
    taken = lines.taken
    trusted = not heading
    while True:
        taken.clear()
        at = lines.number + 1
        problem = ""
        try:
            try:
                cells = next(reader)
            except csv.Error as error:
                if "field limit" not in str(error):
                    raise
                cells = _split_long_row(lines, separator)
            several = len(taken) > 1
            if len(taken) > CELL_LINES and not trusted and _are_rows(taken, separator, width):
                raise csv.Error
        except StopIteration:
            return
        except csv.Error:
            lines.push_back(taken[1:])
            several = False
            cells = _split_leniently(taken[0], separator)
            if any(cell[:1] == '"' and cell.count('"') % 2 for cell in cells):
                problem = (
                    "the quotation marks in this line do not match; add the missing one or "
                    "remove the extra one"
                )
        quoted = taken[0][0] == '"'
        if at <= heading:
            trusted = quoted
            continue
        if several and not trusted:
            apart = [_split_ignoring_quotes(text, separator) for text in taken]
            # A two-line cell is probably text with a line break, unless it ends in an inch mark.
            is_odd = len(taken) > 2 or re.search(r'\d"\s*$', taken[-1])
            if is_odd and all(len(each) == width for each in apart):
                last = at + len(taken) - 1
                problem = (
                    f"the quotation marks in lines {at} and {last} turn all the text between "
                    "them into one cell; if these lines are separate rows, write each quotation "
                    'mark as ""'
                )
                yield from [CellRow(at + nth, each, problem) for nth, each in enumerate(apart)]
                continue
        if any(cells):
            marked = "#" in taken[-1] or several
            yield CellRow(at, cells, problem, quoted, marked and not ERRORS.isdisjoint(cells))


def _are_rows(lines: Sequence[str], separator: str, width: int) -> bool:
    """Return whether most of the lines look like rows of the table."""
    return 2 * sum([text.count(separator) == width - 1 for text in lines]) > len(lines)


def _split_long_row(lines: _Lines, separator: str) -> list[str]:
    """Finish reading a row that has a cell above the `csv` module's limit. Raises csv.Error.

    Raising that limit would affect the whole process.
    """
    quotes = sum([text.count('"') for text in lines.taken])
    while quotes % 2 and (text := next(lines, "")):
        quotes += text.count('"')
    end = re.escape(separator)
    cell = re.compile(rf' *+(?:"((?:[^"]++|"")*+)"|([^"{end}\r\n]*+)){end}')
    text, at, cells = "".join(lines.taken).rstrip("\r\n") + separator, 0, []
    while found := cell.match(text, at):
        cells.append(found[2] or (found[1] or "").replace('""', '"'))
        at = found.end()
    if at < len(text):
        raise csv.Error
    return cells


def _split_leniently(text: str, separator: str) -> list[str]:
    """Split a line with malformed quoting into cells."""
    closed = re.sub(rf'"[ \t]+(?={re.escape(separator)}|\r?\n?$)', '"', text)
    try:
        return next(csv.reader([closed], delimiter=separator, skipinitialspace=True, strict=True))
    except csv.Error:  # Treat the quotation marks as part of the text.
        return _split_ignoring_quotes(text, separator)


def _split_ignoring_quotes(text: str, separator: str) -> list[str]:
    return text.rstrip("\r\n").split(separator)
