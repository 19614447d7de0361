"""Conversion of results and errors to JSON values, for applications, HTTP and the command line."""

import dataclasses
import json
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from datetime import date, datetime
from decimal import Decimal
from functools import cache
from inspect import signature
from operator import attrgetter
from typing import Any

import attrs

from distinv import errors
from distinv._util.plain_data import PlainData
from distinv.api.cursors import cursor_of, encode_cursor
from distinv.errors import DistinvError
from distinv.model import Page

WIDE_ID = {"wide_id": True}
"""Metadata of a field with 64-bit ids, which lose digits as numbers in JavaScript.

In JSON, such a field is accompanied by `NAME_str`, which has the ids as decimal strings.
"""

_SCALARS = frozenset({str, int, bool, type(None)})
_VALUE_MODULES = ("distinv.model", "distinv.import_report")
"""The modules whose classes are encoded with their fields in alphabetical order."""
_SCALAR_ANNOTATIONS = (str, int, bool, datetime)
_signature = cache(signature)


def to_json(value: object) -> Any:
    """Convert a result to JSON-compatible dicts and lists, in the format of the HTTP API.

    Times become ISO 8601 strings. A page's `next` becomes a string that you can pass as `after`.

    Args:
        value: The result of any method, an error, or a list, dict or dataclass that contains them.
            Collect the rows of an iterator in a list first.

    Raises:
        TypeError: The value contains an object that has no JSON form.
    """
    return json.loads(as_json(value))


def as_json(value: object) -> bytes:
    """Like `to_json`, but return the encoded JSON."""
    import msgspec  # The command line starts without it.

    return msgspec.json.encode(_encodable(value), enc_hook=_as_builtin)


def _as_builtin(value: Any) -> Any:
    """Convert a string or mapping whose class msgspec does not know."""
    return str(value) if isinstance(value, str) else dict(value)


def _encodable(value: Any) -> Any:
    """Replace the parts of a value that msgspec would encode wrongly or not at all."""
    kind: type = type(value)
    if isinstance(value, Page):
        items = _with_sorted_fields(value.items)
        page = {"items": items, "next": encode_cursor(cursor_of(value.next)), "as_of": value.as_of}
        return page | {"archived_to": value.archived_to} if value.archived_to else page
    if kind in _SCALARS:
        return value
    if kind.__module__ in _VALUE_MODULES:
        return _with_sorted_fields(value)
    if isinstance(value, DistinvError):
        return {**plain_error(value), "detail": str(value)}
    if attrs.has(kind) and wide_ids(kind):
        return plain(value)
    if names := _record_names(kind):
        return {name: _encodable(getattr(value, name)) for name in names}
    if isinstance(value, Mapping):
        return {name: _encodable(part) for name, part in value.items()}
    if isinstance(value, Iterator | AsyncIterator):
        raise TypeError("cannot convert an iterator to JSON; collect its rows in a list first")
    return [*map(_encodable, value)] if isinstance(value, list | tuple) else value


def _with_sorted_fields(value: Any) -> Any:
    """Sort the fields of values. msgspec's own sorting would reorder their mappings too."""
    if isinstance(value, PlainData):
        kind: type = type(value)
        return _field_sorter(kind)(value)
    if isinstance(value, (tuple, list)):
        return [*map(_with_sorted_fields, value)]
    return value


@cache
def _field_sorter(kind: type) -> Callable[[Any], Any]:
    """Return a function that copies a value to a struct, which is faster to build than a dict."""
    import msgspec

    fields = [each for each in attrs.fields(kind) if not each.name.startswith("_")]
    fields.sort(key=lambda each: (each.inherited, each.name))
    types = {each.name: each.type for each in fields}
    nested = [
        name
        for name in types
        if all(types[name] not in (each, each | None) for each in _SCALAR_ANNOTATIONS)
    ]
    struct = msgspec.defstruct(kind.__name__, list(types))
    read_fields = attrgetter(*types)

    def copy(value: Any) -> Any:
        record = struct(*read_fields(value))
        for name in nested:
            setattr(record, name, _with_sorted_fields(getattr(value, name)))
        return record

    return copy


@cache
def _record_names(kind: type) -> tuple[str, ...] | None:
    """Return the field names of a dataclass, an attrs class, a struct or a named tuple."""
    attrs_names = _field_names(kind)
    if dataclasses.is_dataclass(kind):
        names = [each.name for each in dataclasses.fields(kind)]
        if issubclass(kind, PlainData):  # A dataclass among its bases can hide the attrs fields.
            names += [name for name in attrs_names or () if name not in names]
        return tuple(names)
    return attrs_names or getattr(kind, "__struct_fields__", getattr(kind, "_fields", None))


@cache
def _field_names(kind: type) -> tuple[str, ...] | None:
    return tuple(attrs.fields_dict(kind)) if attrs.has(kind) else None


@cache
def wide_ids(kind: type) -> tuple[str, ...]:
    """Return the names of the fields of an attrs class that are marked with `WIDE_ID`."""
    return tuple([each.name for each in attrs.fields(kind) if "wide_id" in each.metadata])


def plain(value: Any) -> Any:
    """Convert a model value to JSON-compatible types, as the command line prints it."""
    kind: type = type(value)
    if kind in _SCALARS:
        return value
    if (names := _field_names(kind)) is not None:
        found = {name: plain(getattr(value, name)) for name in names}
        for name in wide_ids(kind):
            ids = found[name]
            found[f"{name}_str"] = [*map(str, ids)] if isinstance(ids, list) else str(ids)
        return found
    if isinstance(value, Mapping):
        return {str(name): plain(part) for name, part in value.items()}
    if isinstance(value, list | tuple):
        return [plain(part) for part in value]
    if isinstance(value, frozenset):
        return sorted(value)
    if isinstance(value, date):
        return value.isoformat()
    return str(value) if kind is Decimal else value


def plain_error(error: DistinvError) -> dict[str, Any]:
    """Return an error's code and details, without its message, as a JSON-compatible dict."""
    found: dict[str, Any] = {"code": error.code, "retryable": error.retryable}
    if error.seq is not None:
        found["seq"] = error.seq
    return found | {name: plain(getattr(error, name)) for name in details_of(type(error))}


def details_of(kind: type[DistinvError]) -> list[str]:
    """Return the names of an error's details, which are the arguments of its constructor."""
    # An application's subclass may have any constructor, so use that of our own class.
    own: type = next(each for each in kind.__mro__ if each.__module__ == errors.__name__)
    return [name for name in _signature(own).parameters if name not in ("message", "seq")]
