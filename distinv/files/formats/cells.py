"""Rows of cells, and the CSV parser. See `json_cells` and `workbook` for the other formats.

This module does not interpret the cells. A malformed row is reported on its own, and parsing
continues with the next row.
"""

import csv
import re
from collections.abc import Callable, Container, Iterator, Sequence
from itertools import dropwhile
from pathlib import Path
from typing import Any, TextIO

import msgspec
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.encodings import open_text
from distinv.files.formats.marked_cells import ERRORS
from distinv.inventory.protocol.rules import is_text

ROW_CHARS = 1 << 20
"""Maximum length of a row. A file with a longer row is not a table."""
COLUMNS_MAX = 1_000
SEPARATORS = ",;\t|"
_UNMATCHED_QUOTES = Message(
    "a cell in this line starts with a quotation mark, but does not end at the next one; remove "
    "the marks, or put the whole cell in quotation marks and double those inside it"
)
BACKSLASH_QUOTES = Message(
    "a quotation mark in this line follows a backslash, instead of being doubled"
)
_NUMBER = re.compile(r"\s*[+-]?\d[\d.,]*\s*")
_QUOTED_CELL = re.compile(r'"(?:[^"]|"")*+"')
_INCH_MARK = re.compile(r'\d"\s*$')


class CellRow(msgspec.Struct, frozen=True, gc=False):
    """One row of a file. `line` is its first line or its position in a JSON array, from 1."""

    line: int
    cells: Any
    """The cell values: a list, or a dict for JSON."""
    problem: str | None = None
    """Description of the parse error, or None if the row is well formed."""
    quoted: bool = False
    """Whether the row seems to be machine-generated.

    This is true if the first cell is quoted, or if distinv exported the workbook.
    """
    marked: bool = False
    """Whether the cells must go through `marked_cells.settle`."""
    note: str | None = None
    """A remark for the import report."""
    hidden: bool = False
    """Whether a workbook hides the row, or filters it out."""


class Rows:
    """The rows of a file or a sheet, which can be read repeatedly."""

    def __init__(self, read: Callable[[int | None], Iterator[CellRow]]) -> None:
        self._read = read

    def all_rows(self, *, width: int | None = None) -> Iterator[CellRow]:
        return self._read(width)

    def rows_below(self, heading_line: int, *, width: int) -> Iterator[CellRow]:
        return dropwhile(lambda row: row.line <= heading_line, self._read(width))


NO_ROWS = Rows(lambda width: iter(()))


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
    """Feeds the lines of a file to `csv.reader`, and remembers those of the current row."""

    def __init__(self, file: TextIO) -> None:
        self._file = file
        self.taken: list[str] = []
        """The lines of the current row. The caller clears this list before each row."""
        self._taken_chars = 0
        self.number = 0
        """Number of the last line that was taken, from 1."""

    def __next__(self) -> str:
        """Return the next line. Raises csv.Error to give up a row that never seems to end."""
        if not self.taken:
            self._taken_chars = 0
        if self._taken_chars > ROW_CHARS:
            raise csv.Error
        text = self._file.readline(ROW_CHARS + 1)
        if not text:
            raise StopIteration
        self.number += 1
        if len(text) > ROW_CHARS:
            raise too_long(self.number)
        self._taken_chars += len(text)
        self.taken.append(text)
        return text


def csv_rows(path: Path, encoding: str, separator: str, *, backslash_escapes: bool) -> Rows:
    """Return a row source that reopens the file each time, since an import makes several passes."""

    def rows(width: int | None) -> Iterator[CellRow]:
        with open_text(path, encoding, newline="") as file:
            yield from parse_csv(file, separator, width=width, backslash_escapes=backslash_escapes)

    return Rows(rows)


def unquoted_rows(path: Path, encoding: str) -> Rows:
    """Return a row source for a file whose cells end at every tab and line break."""

    def rows(width: int | None) -> Iterator[CellRow]:
        with open_text(path, encoding, newline="") as file:
            lines = _Lines(file)
            for text in lines:
                lines.taken.clear()
                cells = [_unquoted(cell.lstrip(" ")) for cell in _split(text, "\t")]
                if any(cells):
                    yield CellRow(lines.number, cells, marked=not ERRORS.isdisjoint(cells))

    return Rows(rows)


def _unquoted(cell: str) -> str:
    """Remove the quoting that a spreadsheet adds when it saves such a file again."""
    return cell[1:-1].replace('""', '"') if _QUOTED_CELL.fullmatch(cell) else cell


def parse_csv(
    file: TextIO,
    separator: str,
    *,
    width: int | None,
    keeps_spaces: bool = False,
    backslash_escapes: bool = False,
) -> Iterator[CellRow]:
    """Yield the rows that are not empty. `width` is the number of headings, if it is known.

    The spaces after a separator are dropped, unless `keeps_spaces`.
    """
    # A product's description can exceed the default, and the module has no limit per reader.
    csv.field_size_limit(max(csv.field_size_limit(), ROW_CHARS))
    lines = _Lines(file)
    reader = csv.reader(
        lines,
        delimiter=separator,
        skipinitialspace=not keeps_spaces,
        escapechar="\\" if backslash_escapes else None,
        strict=True,
    )
    taken = lines.taken
    while True:
        taken.clear()
        line = lines.number + 1
        try:
            cells = next(reader)
        except StopIteration:
            return
        except csv.Error:
            may_be_escaped = not backslash_escapes and '\\"' in taken[-1]
            for row in _misquoted(taken, line, separator):
                yield replace(row, problem=BACKSLASH_QUOTES) if may_be_escaped else row
            continue
        is_multiline = len(taken) > 1
        if is_multiline and _are_rows(taken, separator, widths=(width, len(cells))):
            yield from _misquoted(taken, line, separator)
        elif any(cells):
            may_have_errors = is_multiline or "#" in taken[0]  # This test only saves time.
            has_errors = may_have_errors and not ERRORS.isdisjoint(cells)
            yield CellRow(line, cells, quoted=taken[0][0] == '"', marked=has_errors)


def _are_rows(lines: Sequence[str], separator: str, widths: Container[int | None]) -> bool:
    """Return whether the lines of one row look like rows of their own, and not like a description.

    Two stray quotation marks are valid CSV, and would silently hide the rows between them.
    """
    rows = [_split(text, separator) for text in lines if text.strip()]
    whole_rows = [cells for cells in rows if len(cells) in widths]
    with_numbers = [cells for cells in whole_rows if any(map(_NUMBER.fullmatch, cells))]
    if len(with_numbers) > 1:
        return True
    has_other_quotes = "".join(lines).count('"') > 2  # Then a program has written the row.
    if has_other_quotes or len(whole_rows) <= len(rows) / 2:
        return False
    return len(whole_rows) > 2 or bool(_INCH_MARK.search(lines[-1]))


def _misquoted(lines: Sequence[str], first_line: int, separator: str) -> Iterator[CellRow]:
    """Yield each line of a row with wrong quoting as a malformed row, so that none is lost."""
    problem = _UNMATCHED_QUOTES
    if len(lines) > 1:
        problem = Message(
            "the quotation mark in line {first} turns the text up to line {last} into one cell; "
            "remove the mark, or else the line breaks in that cell",
            first=first_line,
            last=first_line + len(lines) - 1,
        )
    for line, text in enumerate(lines, first_line):
        cells = _split(text, separator)
        if any(cells):
            yield CellRow(line, cells, problem)


def _split(text: str, separator: str) -> list[str]:
    """Split a line as if its quotation marks were ordinary text."""
    return text.rstrip("\r\n").split(separator)
