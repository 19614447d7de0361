"""Parse JSON into rows: one object per line, a list of objects, or such a list within an object.

`json` parses single lines, and ijson streams a document, which may not fit in memory. An invalid
line is reported on its own. A document with a syntax error is rejected, and so is a file that is
cut off, because nobody knows what it lacks.
"""

import json
from collections.abc import Callable, Iterator
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple, TextIO

import ijson  # type: ignore[import-untyped]

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.cells import COLUMNS_MAX, ROW_CHARS, CellRow, Rows, too_long
from distinv.files.formats.encodings import is_valid, open_text

_Path = tuple[str, ...]
"""The keys that lead to a value."""
_DEPTH_MAX = 8
"""Maximum number of objects around the list."""
_NESTING_MAX = 100
_RoleOf = Callable[[str], str | None]
_Inherit = Callable[[dict[str, Any]], dict[str, Any]]
"""Selects those of the values around the list that apply to every row."""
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


def json_rows(path: Path, encoding: str, role_of: _RoleOf, inherit: _Inherit) -> Rows:
    """Return a row source that reopens the file each time. `role_of` gives a key's role, if any."""

    def rows(width: int | None) -> Iterator[CellRow]:
        with open_text(path, encoding) as file:
            if _has_lines(file):
                yield from _json_lines(file)
                return
            try:
                yield from _document(file, role_of, inherit)
            except UnicodeDecodeError as error:
                if not is_valid(path, encoding):
                    raise
                raise _invalid(error) from None  # An escape such as \udc00 is half a character.

    return Rows(rows)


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


def _invalid(cause: Exception) -> InvalidRequest:
    """Return the error for a syntax error. The parser's message quotes the text around it."""
    return InvalidRequest(
        Message(
            "the file is not valid JSON ({cause:.200}); correct it, or export it again",
            cause=" ".join(str(cause).partition("(right here)")[0].split()),
        )
    )


# --- one object per line ----------------------------------------------------------------------


def _has_lines(file: TextIO) -> bool:
    """Return whether the file has one object per line, rather than being a single document."""
    first_line, _, rest = file.read(ROW_CHARS + 2).lstrip(_PADDING).partition("\n")
    file.seek(0)
    if not first_line:
        return True
    may_wrap_rows = "[" in first_line and not rest.strip(_PADDING)
    return not may_wrap_rows and isinstance(_parse_line(first_line), dict)


def _parse_line(line: str) -> Any:
    try:
        return _decoder.decode(line.strip(_PADDING).removesuffix(","))
    except ValueError, RecursionError:
        return _INVALID


def _json_lines(file: TextIO) -> Iterator[CellRow]:
    """Yield a row for each line that is not blank. Raises InvalidRequest if the last is cut off."""
    number = 0
    while line := file.readline(ROW_CHARS + 1):
        number += 1
        if len(line) > ROW_CHARS:
            raise too_long(number)
        if not line.strip(_PADDING):
            continue
        value = _parse_line(line)
        if value is _INVALID and not line.endswith(("\n", "}")):
            raise _cut_off()
        yield _json_row(number, value)


# --- documents --------------------------------------------------------------------------------


class _Member(NamedTuple):
    """A value in a JSON object, or in the objects nested in it."""

    path: _Path
    value: Any = None
    rows: Iterator[CellRow] | None = None
    """The elements, if the value is a list. They must be consumed before the next member."""


class _Source:
    """Feeds a file to ijson as UTF-8, and limits the size of a row."""

    def __init__(self, file: TextIO) -> None:
        file.seek(0)
        self._file = file
        self.is_exhausted = False
        self.row = 1
        """Position of the current object in its list."""
        self.row_chars = 0
        """Number of characters that were read since the start of the current row or member."""

    def read(self, size: int) -> bytes:
        if self.row_chars > ROW_CHARS:
            raise too_long(self.row)
        text = self._file.read(size)
        self.is_exhausted = not text
        self.row_chars += len(text)
        return text.encode()


class _Parser:
    """Reads the values of a JSON document in turn, without loading the whole document."""

    def __init__(self, file: TextIO) -> None:
        self._file = file
        self._source = _Source(file)
        self._events = self._parse()

    def _parse(self) -> Iterator[tuple[str, Any]]:
        try:
            yield from self._events_of_any_size()
        except ijson.JSONError as error:
            raise (_cut_off() if self._source.is_exhausted else _invalid(error)) from None

    def _events_of_any_size(self) -> Iterator[tuple[str, Any]]:
        """Continue with the slow parser if the fast one meets an integer of over 64 bits."""
        yielded = 0
        try:
            # Without `use_float`, an integer of thousands of digits crashes ijson's C extension.
            for event in ijson.basic_parse(self._source, multiple_values=True, use_float=True):
                yielded += 1
                yield event
        except ijson.JSONError as error:
            if "overflow" not in str(error):  # ijson has no other sign of this case.
                raise
            self._source = _Source(self._file)
            parse = ijson.get_backend("python").basic_parse
            events = parse(self._source, multiple_values=True, use_float=True)
            for _ in islice(events, yielded):
                self._source.row_chars = 0
            yield from events

    def next_event(self) -> str:
        """Consume the start of the next top-level value, and return its kind, or "" at the end."""
        event, _ = next(self._events, ("", None))
        return event

    def _value(self, event: str, value: Any, depth: int = 0) -> Any:
        """Read the value that starts with this event."""
        if depth > _NESTING_MAX:
            raise InvalidRequest(
                Message("the JSON is nested more than {limit} levels deep", limit=_NESTING_MAX)
            )
        if event == "start_map":
            pairs = []
            for event, key in self._events:
                if event == "end_map":
                    break
                event, value = next(self._events)
                if value is None:  # This test only saves time: other values are complete.
                    value = self._value(event, value, depth + 1)
                pairs.append((key, value))
            return _object(pairs)
        if event == "start_array":
            values = []
            for event, value in self._events:
                if event == "end_array":
                    break
                values.append(self._value(event, value, depth + 1))
            return values
        return value

    def elements(self) -> Iterator[CellRow]:
        """Yield the values up to the end of the current list, or of the file."""
        for number, (event, value) in enumerate(self._events, 1):
            if event == "end_array":
                return
            self._source.row = number
            self._source.row_chars = 0
            yield _json_row(number, self._value(event, value))

    def members(self, parent: _Path = ()) -> Iterator[_Member]:
        """Yield the members of the current object, flattened, as the rows may be at any depth."""
        for event, key in self._events:
            if event == "end_map":
                return
            self._source.row_chars = 0
            path = (*parent, key)
            event, value = next(self._events)
            if event == "start_map" and len(parent) < _DEPTH_MAX:
                yield from self.members(path)
            elif event == "start_array":
                yield _Member(path, rows=self.elements())
            else:
                yield _Member(path, value=self._value(event, value))


def _document(file: TextIO, role_of: _RoleOf, inherit: _Inherit) -> Iterator[CellRow]:
    """Yield the rows of the document's list, or else the top-level objects themselves.

    An object is read twice, because a value that applies to all rows may follow their list.
    """
    parser = _Parser(file)
    first_event = parser.next_event()
    if first_event == "start_array":
        yield from parser.elements()
        if parser.next_event():  # Anything after the list would be lost.
            raise _several_lists()
        return
    outline = _Outline(role_of)
    list_path = outline.find_list(parser) if first_event == "start_map" else None
    if list_path is None:
        yield from _Parser(file).elements()
    else:
        inherited = inherit(outline.values_around(list_path))
        yield from _nested_list(_Parser(file), list_path, inherited, role_of)


def _nested_list(
    parser: _Parser, list_path: _Path, inherited: dict[str, Any], role_of: _RoleOf
) -> Iterator[CellRow]:
    """Yield the rows at `list_path`, completed by the `inherited` values, such as a location."""
    parser.next_event()
    for member in parser.members():
        for row in member.rows or ():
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

    def __init__(self, role_of: _RoleOf) -> None:
        self._role_of = role_of
        self._values: dict[_Path, Any] = {}
        """All members. A list is represented by only its last element, to save memory."""
        self._roles_by_list: dict[_Path, set[str | None]] = {}
        """The roles of the keys in each list of objects."""
        self._last_empty_list: _Path | None = None

    def find_list(self, parser: _Parser) -> _Path | None:
        """Read the object, and return the path of its rows, or None if it is a row itself.

        Raises InvalidRequest if several lists qualify, or if another document follows.
        """
        for count, member in enumerate(parser.members()):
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
        if len(candidates) > 1 or parser.next_event():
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
            around.setdefault(key, value)
        return around
