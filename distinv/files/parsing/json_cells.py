"""Parse JSON into rows: one object per line, a list of objects, or such a list within an object.

A file is read piece by piece. An invalid object is reported on its own, but a file that is cut off
is rejected, because nobody knows what it lacks.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TextIO

from distinv.errors import InvalidRequest
from distinv.files.parsing.cells import COLUMNS_MAX, ROW_CHARS, CellRow, Rows, too_long
from distinv.files.parsing.encodings import open_text

_Path = tuple[str, ...]
"""The keys that lead to a value."""
_PIECE_CHARS = 1 << 16
_DEPTH_MAX = 8
"""Maximum number of objects around the list."""
_Inherit = Callable[[dict[str, Any]], dict[str, Any]]
"""Selects those of the values around the list that apply to every row."""
_WHITE = re.compile(r"[\ufeff\s,]*")
_NEXT = re.compile(r"\}\s*+,\s*+(?=\{)|\](?=[\s}]*+\Z)")
"""Matches the start of the next object in a list, or the end of the file's last list."""
_INVALID = object()


class _DuplicateKeys(dict[str, Any]):
    """A JSON object with a duplicate key."""


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    values = dict(pairs)
    return values if len(values) == len(pairs) else _DuplicateKeys(values)


_decoder = json.JSONDecoder(object_pairs_hook=_object)


def json_rows(path: Path, encoding: str, role_of: Callable[[str], str], inherit: _Inherit) -> Rows:
    """Return a row source. `role_of` gives a key's role or ""."""

    def rows(heading: int, width: int) -> Iterator[CellRow]:
        with open_text(path, encoding) as file:
            yield from _json_lines(file) if _has_lines(file) else _document(file, role_of, inherit)

    return rows


def _json_row(number: int, value: Any) -> CellRow:
    if value is _INVALID:
        return CellRow(number, {}, "invalid JSON")
    if not isinstance(value, dict):
        return CellRow(number, {}, "expected a JSON object")
    if isinstance(value, _DuplicateKeys):
        return CellRow(number, value, "this object has a duplicate key; remove one of them")
    return CellRow(number, value)


def _cut_off() -> InvalidRequest:
    return InvalidRequest(
        "the file ends in the middle of the JSON, so it was probably cut off; export or copy it "
        "again"
    )


def _several_lists(names: str = "") -> InvalidRequest:
    return InvalidRequest(
        f"the file contains several lists{names:.200}; keep only the list that you want to import"
    )


def _is_truncated(error: Exception, length: int, margin: int = 10) -> bool:
    """Return whether the parse error may be caused by a value that continues past the buffer."""
    if not isinstance(error, json.JSONDecodeError):
        return False
    return error.pos >= length - margin or error.msg.startswith("Unterminated")


# --- one object per line ----------------------------------------------------------------------


def _has_lines(file: TextIO) -> bool:
    """Return whether the file has several lines, of which the first is a value of its own."""
    start = file.read(ROW_CHARS + 2).lstrip("\ufeff \t\r\n")
    file.seek(0)
    first, _, rest = start.partition("\n")
    first, following = first.rstrip(), rest.lstrip("\ufeff \t\r\n")[:1]
    if not first.startswith("{"):
        return not first.startswith("[")
    bare = re.sub(r'"(?:[^"\\]++|\\.)*+"?', "", first)
    if following == "{" and bare.count("[") <= bare.count("]") and not bare.endswith(":"):
        return True  # The first line may be invalid.
    return bool(following) and bare.count("{") <= bare.count("}")


def _json_lines(file: TextIO) -> Iterator[CellRow]:
    number = 0
    while line := file.readline(ROW_CHARS + 1):
        number += 1
        if len(line) > ROW_CHARS:
            raise too_long(number)
        text = line.strip("\ufeff \t\r\n").removesuffix(",")
        if not text:
            continue
        try:
            value = _decoder.decode(text)
        except (ValueError, RecursionError) as error:
            is_open = text[0] == "{" and text[-1] != "}"
            if line[-1] != "\n" and is_open and _is_truncated(error, len(text)):
                raise _cut_off() from None
            value = _INVALID
        yield _json_row(number, value)


# --- documents --------------------------------------------------------------------------------


class _Scanner:
    """Reads the values of a JSON document in turn, without loading the whole document."""

    def __init__(self, file: TextIO) -> None:
        file.seek(0)
        self._file = file
        self._text, self._at = "", 0
        self._reparsed = 0

    def _extend(self) -> bool:
        more = self._file.read(max(_PIECE_CHARS, len(self._text) - self._at))
        self._text, self._at = self._text[self._at :] + more, 0
        return bool(more)

    def peek(self) -> str:
        """Skip white space and commas, and return the next character, or "" at the end."""
        while True:
            found = _WHITE.match(self._text, self._at)
            self._at = found.end() if found else self._at
            if self._at < len(self._text) or not self._extend():
                return self._text[self._at : self._at + 1]

    def take(self, char: str) -> bool:
        """Consume `char` if it comes next. Raises InvalidRequest at the end of the file."""
        if not (found := self.peek()):
            raise _cut_off()
        self._at += found == char
        return found == char

    def value(self, number: int) -> Any:
        """Read the next value. If it is invalid, skip to the object after object `number`."""
        self.peek()
        while True:
            # Drop parsed text, because every JSONDecodeError rescans it to count lines.
            if self._at > _PIECE_CHARS:
                self._text, self._at = self._text[self._at :], 0
            try:
                value, end = _decoder.raw_decode(self._text, self._at)
            except (ValueError, RecursionError) as error:
                if _is_truncated(error, len(self._text)):
                    if len(self._text) - self._at > ROW_CHARS:
                        raise too_long(number) from None
                    is_cut = _is_truncated(error, len(self._text.rstrip()), margin=0)
                    if self._extend():
                        continue
                    if is_cut:
                        raise _cut_off() from None
                self._skip(error, number)
                return _INVALID
            length = end - self._at
            # A number at the end of the buffer may continue in the next piece.
            if type(value) is dict or end < len(self._text) - 2 or not self._extend():
                self._at += length
                return value

    def _skip(self, error: Exception, number: int) -> None:
        while (following := _NEXT.search(self._text, self._at)) is None:
            if len(self._text) - self._at > ROW_CHARS:
                raise too_long(number)
            if not self._extend():
                raise _invalid(number) if self._text.rstrip()[-1:] in ("]", "}") else _cut_off()
        if following.start() == self._at and following[0] == "]":
            raise _invalid(number)
        self._at = following.start() if following[0] == "]" else following.end()
        # Parsing resumes inside the invalid object, so its nested objects are parsed repeatedly.
        self._reparsed += max(0, getattr(error, "pos", len(self._text)) - self._at)
        if self._reparsed > 2 * ROW_CHARS:
            raise _invalid(number)

    def elements(self) -> Iterator[CellRow]:
        """Yield the elements of the list that comes next."""
        self.take("[")
        number = 0
        while not self.take("]"):
            number += 1
            yield _json_row(number, self.value(number))

    def members(self, path: _Path = ()) -> Iterator[tuple[_Path, Any, Iterator[CellRow] | None]]:
        """Yield each path in the next object with its value, or with rows that must be consumed."""
        self.take("{")
        while not self.take("}"):
            key = self.value(1)
            if not isinstance(key, str) or not self.take(":"):
                raise _invalid(1)
            if self.peek() == "{" and len(path) < _DEPTH_MAX:
                yield from self.members((*path, key))
            elif self.peek() == "[":
                yield (*path, key), None, self.elements()
            else:
                yield (*path, key), self.value(1), None


def _invalid(number: int) -> InvalidRequest:
    return InvalidRequest(
        f"the file is not valid JSON at object {number}, and the objects after it cannot be read; "
        "correct that object"
    )


def _document(file: TextIO, role_of: Callable[[str], str], inherit: _Inherit) -> Iterator[CellRow]:
    """Yield the rows of the document's list, or else the top-level objects themselves."""
    is_list = (scanner := _Scanner(file)).peek() == "["
    found = None if is_list else _find_list(scanner, role_of, inherit)
    scanner, number = _Scanner(file), 0
    if is_list:
        for row in scanner.elements():
            number = row.line
            yield row
        if rest := scanner.peek():
            raise _several_lists() if rest == "[" else _invalid(number)
    elif found is None:
        while scanner.peek():
            number += 1
            yield _json_row(number, scanner.value(number))
    else:
        wanted, common = found
        for path, _, rows in scanner.members():
            for row in rows or ():
                if path == wanted:
                    for key, value in common.items():
                        if not role_of(key) or role_of(key) not in map(role_of, row.cells):
                            row.cells.setdefault(key, value)
                    yield row


def _find_list(
    scanner: _Scanner, role_of: Callable[[str], str], inherit: _Inherit
) -> tuple[_Path, dict[str, Any]] | None:
    """Return the path of the rows and the values they inherit, or None if the object is a row."""
    lists: dict[_Path, set[str]] = {}
    values: dict[_Path, Any] = {}
    empty = []
    for count, (path, value, rows) in enumerate(scanner.members()):
        if count > 10 * COLUMNS_MAX or (len(path) == 1 and path[0].casefold() == "sku"):
            return None
        if rows is None:
            values[path] = value
            continue
        keys: set[str] = set()
        row = None
        for row in rows:
            keys.update(row.cells if len(keys) < COLUMNS_MAX else ())
        values[path] = [row.cells] if row else []
        if keys and path in lists:
            raise _several_lists()
        if keys:
            lists[path] = {*map(role_of, sorted(keys))}
        elif row is None:
            empty = [path]
    found = [path for path, roles in lists.items() if "sku" in roles]
    own = [path[0] for path, value in values.items() if len(path) == 1 and type(value) is not list]
    is_row = not found and "sku" in map(role_of, own)
    if is_row or not (found := found or [*lists] or empty):
        return None
    if len(found) > 1 or scanner.peek():
        raise _several_lists(f" ({', '.join([repr('.'.join(path)) for path in found])})")
    del values[found[0]]
    outer: dict[str, Any] = {}
    for path, value in reversed(values.items()):
        key = path[-1] if path[:-1] == found[0][: len(path) - 1] else ".".join(path)
        outer.setdefault(key.encode(errors="backslashreplace").decode(), value)
    return found[0], inherit(outer)
