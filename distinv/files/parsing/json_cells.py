"""Parse JSON into rows: one object per line, a list of objects, or such a list within an object.

A file is read piece by piece. An invalid object is reported on its own, but a file that is cut off
is rejected, because nobody knows what it lacks.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple, TextIO

from distinv._util.messages import Message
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
_STRING = re.compile(r'"(?:[^"\\]++|\\.)*+"?')
_PADDING = "\ufeff \t\r\n"
"""White space and the byte-order mark, which concatenated files have in the middle too."""
_INVALID = object()
"""Stands for a value that could not be parsed."""


class _DuplicateKeys(dict[str, Any]):
    """A JSON object with a duplicate key."""


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object, and flag a duplicate key, of which `json` would silently drop one."""
    values = dict(pairs)
    return values if len(values) == len(pairs) else _DuplicateKeys(values)


_decoder = json.JSONDecoder(object_pairs_hook=_object)


def json_rows(path: Path, encoding: str, role_of: Callable[[str], str], inherit: _Inherit) -> Rows:
    """Return a row source that reopens the file each time. `role_of` gives a key's role or ""."""

    def rows(heading: int, width: int) -> Iterator[CellRow]:
        with open_text(path, encoding) as file:
            if _has_lines(file):
                yield from _json_lines(file)
            else:
                yield from _document(file, role_of, inherit)

    return rows


def _json_row(number: int, value: Any) -> CellRow:
    """Return a parsed value as a row, which has a problem unless the value is a proper object."""
    if value is _INVALID:
        return CellRow(number, {}, Message("invalid JSON"))
    if not isinstance(value, dict):
        return CellRow(number, {}, Message("expected a JSON object"))
    if isinstance(value, _DuplicateKeys):
        return CellRow(
            number, value, Message("this object has a duplicate key; remove one of them")
        )
    return CellRow(number, value)


def _cut_off() -> InvalidRequest:
    return InvalidRequest(
        Message(
            "the file ends in the middle of the JSON, so it was probably cut off; export or copy "
            "it again"
        )
    )


def _several_lists(*paths: _Path) -> InvalidRequest:
    """Return the error for a file in which more than one list could hold the rows."""
    names = ", ".join([repr(".".join(path)) for path in paths])
    return InvalidRequest(
        Message(
            "the file contains several lists{names:.200}; keep only the list that you want to "
            "import",
            names=f" ({names})" if names else "",
        )
    )


def _invalid(number: int) -> InvalidRequest:
    """Return the error for a syntax error after which parsing cannot resume."""
    return InvalidRequest(
        Message(
            "the file is not valid JSON at object {number}, and the objects after it cannot be "
            "read; correct that object",
            number=number,
        )
    )


def _is_truncated(error: Exception, length: int, margin: int = 10) -> bool:
    """Return whether a parse error may only mean that the text, of `length`, ends too early.

    The error for an incomplete token, such as `fals`, points up to `margin` before the end.
    """
    if not isinstance(error, json.JSONDecodeError):
        return False
    return error.pos >= length - margin or error.msg.startswith("Unterminated")


# --- one object per line ----------------------------------------------------------------------


def _has_lines(file: TextIO) -> bool:
    """Return whether the file has one object per line, rather than being a single document.

    The first line is judged by its brackets and not parsed, because it may be an invalid row.
    """
    start = file.read(ROW_CHARS + 2).lstrip(_PADDING)
    file.seek(0)
    first_line, _, rest = start.partition("\n")
    if first_line.startswith("["):
        return False
    if not first_line.startswith("{"):
        return True  # No document starts like this, but the other lines may be valid.
    rest = rest.lstrip(_PADDING)
    if not rest:
        return False
    syntax = _STRING.sub("", first_line.rstrip())
    expects_value = syntax.count("[") > syntax.count("]") or syntax.endswith(":")
    if rest.startswith("{") and not expects_value:
        return True  # The next object cannot be a part of the first one.
    return syntax.count("{") <= syntax.count("}")


def _json_lines(file: TextIO) -> Iterator[CellRow]:
    """Yield a row for each line that is not blank. Raises InvalidRequest if the last is cut off."""
    number = 0
    while line := file.readline(ROW_CHARS + 1):
        number += 1
        if len(line) > ROW_CHARS:
            raise too_long(number)
        text = line.strip(_PADDING).removesuffix(",")
        if not text:
            continue
        try:
            value = _decoder.decode(text)
        except (ValueError, RecursionError) as error:
            is_open = text[0] == "{" and text[-1] != "}"
            is_last = not line.endswith("\n")
            if is_last and is_open and _is_truncated(error, len(text)):
                raise _cut_off() from None
            value = _INVALID
        yield _json_row(number, value)


# --- documents --------------------------------------------------------------------------------


class _Member(NamedTuple):
    """A value in a JSON object, or in the objects nested in it."""

    path: _Path
    value: Any = None
    rows: Iterator[CellRow] | None = None
    """The elements, if the value is a list. They must be consumed before the next member."""


class _Scanner:
    """Reads the values of a JSON document in turn, without loading the whole document.

    A parameter `number` is the position of the current object in its list, for error messages.
    """

    def __init__(self, file: TextIO) -> None:
        file.seek(0)
        self._file = file
        self._buffer = ""
        self._position = 0
        self._reparsed_chars = 0

    @property
    def _unread_chars(self) -> int:
        return len(self._buffer) - self._position

    def _drop_parsed(self) -> None:
        """Forget the text that has been read, so that the buffer does not grow with the file."""
        self._buffer = self._buffer[self._position :]
        self._position = 0

    def _extend(self) -> bool:
        """Read more of the file, and return False at its end.

        The unread text at least doubles, so that a long value is parsed only a few times.
        """
        self._drop_parsed()
        more = self._file.read(max(_PIECE_CHARS, self._unread_chars))
        self._buffer += more
        return bool(more)

    def peek(self) -> str:
        """Skip white space and commas, and return the next character, or "" at the end."""
        while True:
            if skipped := _WHITE.match(self._buffer, self._position):
                self._position = skipped.end()
            if self._position < len(self._buffer):
                return self._buffer[self._position]
            if not self._extend():
                return ""

    def take(self, char: str) -> bool:
        """Consume `char` if it comes next. Raises InvalidRequest at the end of the file."""
        following = self.peek()
        if not following:
            raise _cut_off()
        if following != char:
            return False
        self._position += 1
        return True

    def value(self, number: int) -> Any:
        """Read the next value. If it is invalid, skip to the next object and return `_INVALID`."""
        self.peek()
        while True:
            if self._position > _PIECE_CHARS:
                self._drop_parsed()  # Every JSONDecodeError rescans the buffer to count lines.
            try:
                value, end = _decoder.raw_decode(self._buffer, self._position)
            except (ValueError, RecursionError) as error:
                if self._extend_if_truncated(error, number):
                    continue
                self._skip_invalid(error, number)
                return _INVALID
            length = end - self._position
            # A number at the end of the buffer, even `1e+`, may continue in the next piece.
            may_continue = type(value) is not dict and end >= len(self._buffer) - 2
            if may_continue and self._extend():
                continue
            self._position += length
            return value

    def _extend_if_truncated(self, error: Exception, number: int) -> bool:
        """Read more if that may cure a parse error, and return whether to parse again.

        Raises InvalidRequest if the value is too long, or if the file ends within it.
        """
        if not _is_truncated(error, len(self._buffer)):
            return False
        if self._unread_chars > ROW_CHARS:
            raise too_long(number) from None
        is_at_very_end = _is_truncated(error, len(self._buffer.rstrip()), margin=0)
        if self._extend():
            return True
        if is_at_very_end:
            raise _cut_off() from None
        return False

    def _skip_invalid(self, error: Exception, number: int) -> None:
        """Move past an invalid object, so that the rest of its list can still be read."""
        boundary = self._next_boundary(number)
        if boundary[0] != "]":
            self._position = boundary.end()
        elif boundary.start() > self._position:
            self._position = boundary.start()  # `elements` consumes the bracket.
        else:
            raise _invalid(number)  # Skipping nothing would loop forever.
        # The boundary may be inside the invalid object, whose nested objects are then parsed
        # repeatedly. Without a limit, that would take quadratic time.
        parsed_up_to = getattr(error, "pos", len(self._buffer))
        self._reparsed_chars += max(0, parsed_up_to - self._position)
        if self._reparsed_chars > 2 * ROW_CHARS:
            raise _invalid(number)

    def _next_boundary(self, number: int) -> re.Match[str]:
        """Read on to the next object or the list's end. Raises InvalidRequest if there is none."""
        while (boundary := _NEXT.search(self._buffer, self._position)) is None:
            if self._unread_chars > ROW_CHARS:
                raise too_long(number)
            if not self._extend():
                looks_complete = self._buffer.rstrip().endswith(("]", "}"))
                raise _invalid(number) if looks_complete else _cut_off()
        return boundary

    def elements(self) -> Iterator[CellRow]:
        """Yield the elements of the list that comes next."""
        self.take("[")
        number = 0
        while not self.take("]"):
            number += 1
            yield _json_row(number, self.value(number))

    def members(self, parent: _Path = ()) -> Iterator[_Member]:
        """Yield the members of the next object, flattened, since the rows may be at any depth."""
        self.take("{")
        while not self.take("}"):
            key = self.value(number=1)
            if not isinstance(key, str) or not self.take(":"):
                raise _invalid(number=1)
            path = (*parent, key)
            if self.peek() == "{" and len(parent) < _DEPTH_MAX:
                yield from self.members(path)
            elif self.peek() == "[":
                yield _Member(path, rows=self.elements())
            else:
                yield _Member(path, value=self.value(number=1))


def _document(file: TextIO, role_of: Callable[[str], str], inherit: _Inherit) -> Iterator[CellRow]:
    """Return the rows of the document's list, or else the top-level objects themselves.

    An object is read twice, because a value that applies to all rows may follow their list.
    """
    scanner = _Scanner(file)
    if scanner.peek() == "[":
        return _top_level_list(scanner)
    outline = _Outline(role_of)
    list_path = outline.find_list(scanner)
    if list_path is None:
        return _top_level_objects(_Scanner(file))
    inherited = inherit(outline.values_around(list_path))
    return _nested_list(_Scanner(file), list_path, inherited, role_of)


def _top_level_list(scanner: _Scanner) -> Iterator[CellRow]:
    """Yield a list's elements. Anything after the list is an error, since it would be lost."""
    number = 0
    for row in scanner.elements():
        number = row.line
        yield row
    if scanner.peek() == "[":
        raise _several_lists()
    if scanner.peek():
        raise _invalid(number)


def _top_level_objects(scanner: _Scanner) -> Iterator[CellRow]:
    """Yield objects that follow each other without a list around them."""
    number = 0
    while scanner.peek():
        number += 1
        yield _json_row(number, scanner.value(number))


def _nested_list(
    scanner: _Scanner, list_path: _Path, inherited: dict[str, Any], role_of: Callable[[str], str]
) -> Iterator[CellRow]:
    """Yield the rows at `list_path`, completed by the `inherited` values, such as a location."""
    for member in scanner.members():
        if member.rows is None:
            continue
        for row in member.rows:
            if member.path != list_path:
                continue  # Other lists are read only to get past them.
            for key, value in inherited.items():
                role = role_of(key)
                # The row's own value wins, even under another key with the same role.
                if not role or role not in map(role_of, row.cells):
                    row.cells.setdefault(key, value)
            yield row


class _Outline:
    """A summary of a top-level object, which is either a row or a wrapper around a list of rows."""

    def __init__(self, role_of: Callable[[str], str]) -> None:
        self._role_of = role_of
        self._values: dict[_Path, Any] = {}
        """All members. A list is represented by only its last element, to save memory."""
        self._roles_by_list: dict[_Path, set[str]] = {}
        """The roles of the keys in each list of objects."""
        self._last_empty_list: _Path | None = None

    def find_list(self, scanner: _Scanner) -> _Path | None:
        """Read the object, and return the path of its rows, or None if it is a row itself.

        Raises InvalidRequest if several lists qualify, or if another document follows.
        """
        for count, member in enumerate(scanner.members()):
            is_own_sku = len(member.path) == 1 and member.path[0].casefold() == "sku"
            if is_own_sku or count > 10 * COLUMNS_MAX:  # No wrapper has so many members.
                return None
            if member.rows is None:
                self._values[member.path] = member.value
            else:
                self._add_list(member.path, member.rows)
        candidates = self._candidates()
        if not candidates:
            return None
        if len(candidates) > 1 or scanner.peek():
            raise _several_lists(*candidates)
        return candidates[0]

    def _add_list(self, path: _Path, rows: Iterator[CellRow]) -> None:
        """Read a list, and keep only what shows whether it holds the rows."""
        keys: set[str] = set()
        self._values[path] = []
        for row in rows:
            self._values[path] = [row.cells]
            if len(keys) < COLUMNS_MAX:
                keys.update(row.cells)
        if not self._values[path]:
            self._last_empty_list = path
        elif keys:
            if path in self._roles_by_list:  # The object has this key twice.
                raise _several_lists()
            self._roles_by_list[path] = {self._role_of(key) for key in sorted(keys)}

    def _candidates(self) -> list[_Path]:
        """Return the lists that may hold the rows: those with SKUs, or else any with objects.

        An API response may also list links or errors, which must not be taken for the rows.
        """
        with_skus = [path for path, roles in self._roles_by_list.items() if "sku" in roles]
        if with_skus:
            return with_skus
        for path, value in self._values.items():
            if len(path) == 1 and type(value) is not list and self._role_of(path[0]) == "sku":
                return []  # The object is a row, and its lists are details such as images.
        if self._roles_by_list:
            return list(self._roles_by_list)
        if self._last_empty_list:
            return [self._last_empty_list]  # This is an export without rows.
        return []

    def values_around(self, list_path: _Path) -> dict[str, Any]:
        """Return the values outside a list, keyed as if they were columns of its rows.

        The objects that enclose the list describe its rows, so their keys stay as they are. Other
        values get a dotted key, so that `supplier.name` is not taken for the name of each item.
        """
        around: dict[str, Any] = {}
        for path, value in reversed(self._values.items()):
            if path == list_path:
                continue
            parent = path[:-1]
            encloses_list = parent == list_path[: len(parent)]
            key = path[-1] if encloses_list else ".".join(path)
            printable = key.encode(errors="backslashreplace").decode()  # JSON allows surrogates.
            around.setdefault(printable, value)
        return around
