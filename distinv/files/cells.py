"""Parse CSV and JSON files into rows of cells. See `workbook` for spreadsheets.

This module does not interpret the cells. A malformed row is reported on its own, and parsing
continues with the next row.
"""

from __future__ import annotations

import csv
import json
import re
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, TextIO, TypeAlias

import msgspec

from distinv.errors import InvalidRequest
from distinv.files.encodings import open_text
from distinv.inventory.protocol.rules import is_text

ROW_CHARS = 1 << 20
"""Maximum length of a row. A file with a longer row is not a table."""
CELL_LINES = 200
"""Maximum number of lines in a quoted cell. A quote that stays open longer is treated as stray."""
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


# --- CSV --------------------------------------------------------------------------------------


class _Lines:
    """Iterator over the lines of a file that allows lines to be pushed back."""

    def __init__(self, file: TextIO) -> None:
        self._file = file
        self._pushed_back: deque[str] = deque()
        self.taken: list[str] = []
        """The lines read since the caller last cleared this list."""
        self._taken_chars = 0
        self.number = 0

    def __iter__(self) -> Iterator[str]:
        return self

    def __next__(self) -> str:
        text = (
            self._pushed_back.popleft() if self._pushed_back else self._file.readline(ROW_CHARS + 1)
        )
        if not text:
            raise StopIteration
        if len(text) > ROW_CHARS:
            raise too_long(self.number + 1)
        self._taken_chars = len(text) + (self._taken_chars if self.taken else 0)
        if len(self.taken) == CELL_LINES or self._taken_chars > ROW_CHARS:
            self._pushed_back.appendleft(text)
            raise csv.Error
        self.taken.append(text)
        self.number += 1
        return text

    def push_back(self, lines: Sequence[str]) -> None:
        self._pushed_back.extendleft(reversed(lines))
        self.number -= len(lines)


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
        several = False
        try:
            cells = next(reader)
            several = len(taken) > 1
        except StopIteration:
            return
        except csv.Error:
            lines.push_back(taken[1:])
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
            yield CellRow(at, cells, problem, quoted)


def _split_leniently(text: str, separator: str) -> list[str]:
    """Split a line with malformed quoting into cells."""
    closed = re.sub(rf'"[ \t]+(?={re.escape(separator)}|\r?\n?$)', '"', text)
    try:
        return next(csv.reader([closed], delimiter=separator, skipinitialspace=True, strict=True))
    except csv.Error:  # Treat the quotation marks as part of the text.
        return _split_ignoring_quotes(text, separator)


def _split_ignoring_quotes(text: str, separator: str) -> list[str]:
    return text.rstrip("\r\n").split(separator)


# --- JSON -------------------------------------------------------------------------------------


class _DuplicateKeys(dict[str, Any]):
    """A JSON object with a duplicate key."""


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    values = dict(pairs)
    return values if len(values) == len(pairs) else _DuplicateKeys(values)


_decoder = json.JSONDecoder(object_pairs_hook=_object)
_ARRAY = re.compile(r'[\ufeff\s]*(\{\s*"[^"]*"\s*:\s*)?\[(?=\s*[{\]])')
"""Matches an array at the top level or as the first value of an object, as in `{"products": [`."""
_LIST = re.compile(r"\[(?=\s*\{)")
_WHITE = re.compile(r"[\s,]*")
_NEXT = re.compile(r"\}\s*,\s*(?=\{)|\]")


def json_rows(path: Path, encoding: str) -> Rows:
    """Return a row source for a JSON Lines file or a JSON array of objects."""

    def rows(heading: int, width: int) -> Iterator[CellRow]:
        with open_text(path, encoding) as file:
            is_array = _ARRAY.match(file.read(4_096))
            file.seek(0)
            yield from _array(file) if is_array else _json_lines(file)

    return rows


def _json_row(number: int, value: Any) -> CellRow:
    if not isinstance(value, dict):
        return CellRow(number, {}, "expected a JSON object")
    if isinstance(value, _DuplicateKeys):
        return CellRow(number, value, "this object has a duplicate key; remove one of them")
    return CellRow(number, value)


def _json_lines(file: TextIO) -> Iterator[CellRow]:
    number = 0
    while text := file.readline(ROW_CHARS + 1):
        number += 1
        if len(text) > ROW_CHARS:
            raise too_long(number)
        text = text.strip("\ufeff \t\r\n").removesuffix(",")
        if not text:
            continue
        try:
            value = _decoder.decode(text)
        except (ValueError, RecursionError):
            yield CellRow(number, {}, "invalid JSON")
            continue
        yield _json_row(number, value)


def _array(file: TextIO) -> Iterator[CellRow]:
    """Yield the objects of a JSON array without loading the whole array into memory."""
    text, number, ended = file.read(1 << 16), 0, False
    at = text.index("[") + 1
    reparsed = 0
    while True:
        # Drop parsed text, because every JSONDecodeError rescans it to count lines.
        if at > 1 << 16:
            text, at = text[at:], 0
        match = _WHITE.match(text, at)
        at = match.end() if match else at
        if text[at : at + 1] == "]":
            text += file.read(1 << 16)
            another = _LIST.search(text, at + 1)
            if another is None:
                return
            if number:
                raise InvalidRequest(
                    "the file contains several lists; keep only the list that you want to import"
                )
            at = another.end()
        problem = ""
        try:
            value, end = _decoder.raw_decode(text, at)
        except (ValueError, RecursionError) as error:
            if not ended and _is_truncated(error, len(text)):
                if len(text) - at > ROW_CHARS:
                    raise too_long(number + 1) from None
                more = file.read(max(1 << 16, len(text) - at))
                text, at, ended = text[at:] + more, 0, not more
                continue
            if at == len(text):
                return
            problem = "invalid JSON"
            following = _NEXT.search(text, at)
            end = len(text) if following is None else following.end()
            value = {}
            # Parsing resumes inside the invalid object, so its nested objects are parsed
            # repeatedly.
            reparsed += max(0, getattr(error, "pos", len(text)) - end)
            if reparsed > 2 * ROW_CHARS:
                raise InvalidRequest(
                    f"the file is not valid JSON at object {number + 1}, and the objects after "
                    "it cannot be read; correct that object"
                ) from None
        number += 1
        yield CellRow(number, {}, problem) if problem else _json_row(number, value)
        at = end


def _is_truncated(error: Exception, length: int) -> bool:
    """Return whether the parse error may be caused by a value that continues past the buffer."""
    if not isinstance(error, json.JSONDecodeError):
        return False
    return error.pos > length - 10 or error.msg.startswith("Unterminated")
