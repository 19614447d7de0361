"""A file as rows of cells: CSV in all its forms, and JSON. Spreadsheets are in `workbook`.

Nothing here knows what a cell means. A row that cannot be read costs that row: those behind it are
read all the same.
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
"""Whoever writes a longer one has written something else than rows."""
CELL_LINES = 200
"""A quotation mark that is not closed within so many lines was not meant to open a cell."""
COLUMNS_MAX = 1_000
SEPARATORS = ",;\t|"


class CellRow(msgspec.Struct, frozen=True, gc=False):
    """One row of a file; `line` is where it begins, from 1. Of a JSON array: which object it is."""

    line: int
    cells: Any
    """A list; of JSON a dict."""
    problem: str = ""
    """Why the cells are not to be trusted."""
    quoted: bool = False
    """A program wrote the row: its first cell is quoted, or its workbook is an export."""


Rows: TypeAlias = Callable[[int, int], Iterator[CellRow]]
"""`rows(heading, width)`: those behind the row of headings that begins in line `heading`, of which
there are `width`. With 0 and 0 from the first one on."""


def check_separator(separator: str | None) -> None:
    """Raises InvalidRequest."""
    if separator is not None and (not is_text(separator, 1, 1) or separator in '"\r\n'):
        raise InvalidRequest(
            "A separator is one character other than a quotation mark or a line break, not "
            f"{separator!r:.60}."
        )


def too_long(line: int) -> InvalidRequest:
    return InvalidRequest(
        f"Line {line} is longer than {ROW_CHARS >> 20} MiB: this is not a file of rows."
    )


# --- CSV --------------------------------------------------------------------------------------


class _Lines:
    """The lines of a file, some of which may be read once more."""

    def __init__(self, file: TextIO) -> None:
        self._file = file
        self._again: deque[str] = deque()
        self.taken: list[str] = []
        """Since it was cleared."""
        self._taken_chars = 0
        self.number = 0

    def __iter__(self) -> Iterator[str]:
        return self

    def __next__(self) -> str:
        text = self._again.popleft() if self._again else self._file.readline(ROW_CHARS + 1)
        if not text:
            raise StopIteration
        if len(text) > ROW_CHARS:
            raise too_long(self.number + 1)
        self._taken_chars = len(text) + (self._taken_chars if self.taken else 0)
        if len(self.taken) == CELL_LINES or self._taken_chars > ROW_CHARS:
            self._again.appendleft(text)
            raise csv.Error
        self.taken.append(text)
        self.number += 1
        return text

    def give_back(self, lines: Sequence[str]) -> None:
        self._again.extendleft(reversed(lines))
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
            lines.give_back(taken[1:])
            cells = _loosely(taken[0], separator)
            if any(cell[:1] == '"' and cell.count('"') % 2 for cell in cells):
                problem = "its quotation marks do not match."
        quoted = taken[0][0] == '"'
        if at <= heading:
            trusted = quoted
            continue
        if several and not trusted:
            apart = [_plainly(text, separator) for text in taken]
            # Two lines are more likely a text with a line break, but for the mark of an inch.
            is_odd = len(taken) > 2 or re.search(r'\d"\s*$', taken[-1])
            if is_odd and all(len(each) == width for each in apart):
                last = at + len(taken) - 1
                problem = (
                    f"a quotation mark in line {at} and one in line {last} make one cell of all "
                    'between them. If these are rows of their own, write "" for each mark.'
                )
                yield from [CellRow(at + nth, each, problem) for nth, each in enumerate(apart)]
                continue
        if any(cells):
            yield CellRow(at, cells, problem, quoted)


def _loosely(text: str, separator: str) -> list[str]:
    """The cells of a line whose quotation marks do not follow the rules."""
    closed = re.sub(rf'"[ \t]+(?={re.escape(separator)}|\r?\n?$)', '"', text)
    try:
        return next(csv.reader([closed], delimiter=separator, skipinitialspace=True, strict=True))
    except csv.Error:  # then they are part of the text
        return _plainly(text, separator)


def _plainly(text: str, separator: str) -> list[str]:
    return text.rstrip("\r\n").split(separator)


# --- JSON -------------------------------------------------------------------------------------


class _Repeated(dict[str, Any]):
    """An object that says something twice."""


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    values = dict(pairs)
    return values if len(values) == len(pairs) else _Repeated(values)


_decoder = json.JSONDecoder(object_pairs_hook=_object)
_ARRAY = re.compile(r'[\ufeff\s]*(\{\s*"[^"]*"\s*:\s*)?\[(?=\s*[{\]])')
"""By itself, or as the first thing in an object: `{"products": [`."""
_LIST = re.compile(r"\[(?=\s*\{)")
_WHITE = re.compile(r"[\s,]*")
_NEXT = re.compile(r"\}\s*,\s*(?=\{)|\]")


def json_rows(path: Path, encoding: str) -> Rows:
    """One object a line, or an array of them."""

    def rows(heading: int, width: int) -> Iterator[CellRow]:
        with open_text(path, encoding) as file:
            is_array = _ARRAY.match(file.read(4_096))
            file.seek(0)
            yield from _array(file) if is_array else _json_lines(file)

    return rows


def _json_row(number: int, value: Any) -> CellRow:
    if not isinstance(value, dict):
        return CellRow(number, {}, "not a JSON object.")
    if isinstance(value, _Repeated):
        return CellRow(number, value, "a name stands twice in it: remove one.")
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
            yield CellRow(number, {}, "invalid JSON.")
            continue
        yield _json_row(number, value)


def _array(file: TextIO) -> Iterator[CellRow]:
    """The objects of an array, without ever holding all of it."""
    text, number, ended = file.read(1 << 16), 0, False
    at = text.index("[") + 1
    reparsed = 0
    while True:
        if at > 1 << 16:  # every JSONDecodeError counts the lines before its position
            text, at = text[at:], 0
        match = _WHITE.match(text, at)
        at = match.end() if match else at
        if text[at : at + 1] == "]":
            text += file.read(1 << 16)
            another = _LIST.search(text, at + 1)
            if another is None:
                return
            if number:
                raise InvalidRequest("The file holds several lists: keep the one that is meant.")
            at = another.end()
        problem = ""
        try:
            value, end = _decoder.raw_decode(text, at)
        except (ValueError, RecursionError) as error:
            if not ended and _is_cut(error, len(text)):
                if len(text) - at > ROW_CHARS:
                    raise too_long(number + 1) from None
                more = file.read(max(1 << 16, len(text) - at))
                text, at, ended = text[at:] + more, 0, not more
                continue
            if at == len(text):
                return
            problem = "invalid JSON."
            following = _NEXT.search(text, at)
            end = len(text) if following is None else following.end()
            value = {}
            # Parsing resumes inside the invalid object, so nested ones are parsed again and again.
            reparsed += max(0, getattr(error, "pos", len(text)) - end)
            if reparsed > 2 * ROW_CHARS:
                raise InvalidRequest(
                    f"The file is not valid JSON at object {number + 1}, and the following objects "
                    "cannot be told apart: correct it."
                ) from None
        number += 1
        yield CellRow(number, {}, problem) if problem else _json_row(number, value)
        at = end


def _is_cut(error: Exception, length: int) -> bool:
    """Whether it may be no error, but the end of what was read so far."""
    if not isinstance(error, json.JSONDecodeError):
        return False
    return error.pos > length - 10 or error.msg.startswith("Unterminated")
