"""Parse JSON into rows: one object per line, a list of objects, or such a list within an object.

A file is read piece by piece. An invalid object is reported on its own, but a file that is cut off
is rejected, because nobody knows what it lacks.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TextIO, TypeAlias

from distinv.errors import InvalidRequest
from distinv.files.parsing.cells import COLUMNS_MAX, ROW_CHARS, CellRow, Rows, too_long
from distinv.files.parsing.encodings import open_text

MeaningOf: TypeAlias = Callable[[str], str]
"""Returns the name of the column that a key stands for, or an empty string."""

_PIECE_CHARS = 1 << 16
_DEPTH_MAX = 8
"""Maximum number of objects around the list."""
_INHERITED = ("location", "reference", "direction")
"""Columns whose value in an enclosing object applies to every row."""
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


def json_rows(path: Path, encoding: str, meaning_of: MeaningOf) -> Rows:
    """Return a row source for a JSON file."""

    def rows(heading: int, width: int) -> Iterator[CellRow]:
        with open_text(path, encoding) as file:
            if _has_lines(file):
                yield from _json_lines(file)
            elif (scanner := _Scanner(file)).peek() == "[":
                yield from _top_level_list(scanner)
            else:
                yield from _objects(file, meaning_of)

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

    def members(self, path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
        """Yield the keys that lead to each value in the next object, and in nested objects.

        The caller must read the value, which is never an object.
        """
        self.take("{")
        while not self.take("}"):
            key = self.value(1)
            if not isinstance(key, str) or not self.take(":"):
                raise _invalid(1)
            if self.peek() == "{" and len(path) < _DEPTH_MAX:
                yield from self.members((*path, key))
            else:
                yield *path, key


def _invalid(number: int) -> InvalidRequest:
    return InvalidRequest(
        f"the file is not valid JSON at object {number}, and the objects after it cannot be read; "
        "correct that object"
    )


def _top_level_list(scanner: _Scanner) -> Iterator[CellRow]:
    number = 0
    for row in scanner.elements():
        number = row.line
        yield row
    if rest := scanner.peek():
        raise _several_lists() if rest == "[" else _invalid(number)


def _objects(file: TextIO, meaning_of: MeaningOf) -> Iterator[CellRow]:
    """Yield the rows of the list within an object, or else the top-level objects themselves."""
    wanted, common = _find_list(_Scanner(file), meaning_of)
    scanner = _Scanner(file)
    if wanted is None:
        number = 0
        while scanner.peek():
            number += 1
            yield _json_row(number, scanner.value(number))
        return
    for path in scanner.members():
        for row in scanner.elements() if scanner.peek() == "[" else _no_rows(scanner):
            if path == wanted:
                for column, (key, value) in common.items():
                    if column not in map(meaning_of, row.cells):
                        row.cells[key] = value
                yield row


def _no_rows(scanner: _Scanner) -> tuple[CellRow, ...]:
    scanner.value(1)
    return ()


def _find_list(
    scanner: _Scanner, meaning_of: MeaningOf
) -> tuple[tuple[str, ...] | None, dict[str, tuple[str, Any]]]:
    """Return the keys that lead to the rows, and the key and value of each inherited column.

    The keys are None if the object is itself a row.
    """
    lists: list[tuple[bool, tuple[str, ...]]] = []
    values: dict[tuple[str, ...], Any] = {}
    empty = None
    for count, path in enumerate(scanner.members()):
        if count > 10 * COLUMNS_MAX or (len(path) == 1 and path[0].casefold() == "sku"):
            return None, {}
        if scanner.peek() != "[":
            value = scanner.value(1)
            if meaning_of(path[-1]) in ("sku", *_INHERITED):
                values[path] = value
            continue
        keys: dict[str, None] = {}
        row = None
        for row in scanner.elements():
            if len(keys) < COLUMNS_MAX:
                keys |= dict.fromkeys(row.cells)
        if keys:
            lists.append(("sku" in map(meaning_of, keys), path))
        elif row is None:
            empty = path
    found = [path for has_skus, path in lists if has_skus]
    if not found and any(len(path) == 1 and meaning_of(path[0]) == "sku" for path in values):
        return None, {}
    found = found or [path for _, path in lists] or ([empty] if empty else [])
    if len(found) > 1:
        raise _several_lists(f" ({', '.join([repr('.'.join(path)) for path in found])})")
    if not found:
        return None, {}
    if scanner.peek():
        raise _several_lists()
    return found[0], {
        column: (path[-1], value)
        for path, value in values.items()
        if path[:-1] == found[0][: len(path) - 1] and (column := meaning_of(path[-1])) in _INHERITED
    }
