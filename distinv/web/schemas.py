"""JSON Schemas for requests and responses, derived from their Python types."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints

import attrs
import msgspec

from distinv.api.calls import IMPLICIT_TRUE
from distinv.api.json_values import wide_ids
from distinv.api.watching import KINDS
from distinv.credentials.rights import RIGHTS
from distinv.inventory.protocol.history import DEFAULT_REASONS, KIND_NAMES
from distinv.model import Change, LedgerEntry, Page
from distinv.web.cluster import Identity
from distinv.web.docstrings import description_of, field_description
from distinv.web.requests import MOMENTS, WatchQuery

_SIMPLE: dict[Any, dict[str, Any]] = {
    str: {"type": "string"},
    int: {"type": "integer", "format": "int64"},
    float: {"type": "number"},
    bool: {"type": "boolean"},
    NoneType: {"type": "null"},
    datetime: {"type": "string", "format": "date-time"},
    Decimal: {"type": "string", "format": "decimal"},
    Any: {},
}
_ENUMS: dict[tuple[type, str], tuple[str, Sequence[str]]] = {
    (Change, "kind"): ("ChangeKind", KINDS),
    (WatchQuery, "kind"): ("ChangeKind", KINDS),
    (LedgerEntry, "kind"): ("LedgerKind", [KIND_NAMES[each] for each in DEFAULT_REASONS]),
    (Identity, "may"): ("Right", [*RIGHTS]),
}
"""The schema name and the values of each `str` field whose values are declared elsewhere."""
_UNITS = {
    **dict.fromkeys(MOMENTS, "A seq, or an ISO 8601 time with a time zone."),
    "ttl": "Time until the reservation expires, in seconds.",
    "lines": "Quantities, as whole numbers of each item's smallest unit (see its `scale`).",
}
"""Descriptions of the request fields whose type does not tell their unit."""


def reference(name: str) -> dict[str, Any]:
    return {"$ref": f"#/components/schemas/{name}"}


class Schemas:
    """Schema generator that collects each class as a named component, for use in references."""

    def __init__(self) -> None:
        self.components: dict[str, Any] = {}
        self._classes: dict[str, type] = {}

    def of(self, kind: Any) -> dict[str, Any]:
        """Return the schema of a type."""
        if kind in _SIMPLE:
            return dict(_SIMPLE[kind])
        origin, parts = get_origin(kind), get_args(kind)
        if origin is Literal:
            return {"type": "string", "enum": list(parts)}
        if origin in (Union, UnionType):
            return {"anyOf": [self.of(part) for part in parts]}
        if origin is Page:
            return self._page(parts[0])
        if origin is Annotated:
            (meta,) = kind.__metadata__
            limits = {"minimum": meta.ge, "maximum": meta.le}
            return self.of(parts[0]) | {
                name: limit for name, limit in limits.items() if limit is not None
            }
        if origin is tuple and parts[-1] is not Ellipsis:
            one_each = [self.of(part) for part in parts]
            return {
                "type": "array",
                "prefixItems": one_each,
                "minItems": len(parts),
                "maxItems": len(parts),
            }
        if origin in (list, tuple, Sequence, frozenset):
            return {"type": "array", "items": self.of(parts[0])}
        if origin in (dict, Mapping):
            return {"type": "object", "additionalProperties": self.of(parts[1])}
        if self._classes.setdefault(kind.__name__, kind) is not kind:
            raise TypeError(f"two schemas are named {kind.__name__}; give one a different title")
        if kind.__name__ not in self.components:
            # Reserve the name first, because the class may refer to itself.
            self.components[kind.__name__] = {}
            made = self.inline(kind) if issubclass(kind, msgspec.Struct) else self._response(kind)
            self.components[kind.__name__] = made
        return reference(kind.__name__)

    def named(self, name: str, schema: dict[str, Any]) -> dict[str, Any]:
        """Add a schema to the components, and return a reference to it."""
        self.components[name] = schema
        return reference(name)

    def enum(self, name: str, values: Sequence[str]) -> dict[str, Any]:
        return self.named(name, {"type": "string", "enum": list(values)})

    def _field(self, owner: type, name: str, kind: Any) -> dict[str, Any]:
        schema = self.of(kind)
        if (owner, name) in _ENUMS:
            one = self.enum(*_ENUMS[owner, name])
            schema = schema | {"items": one} if "items" in schema else one
        description = field_description(owner, name)
        return schema | {"description": description} if description else schema

    def _page(self, kind: Any) -> dict[str, Any]:
        """Return the schema of a page of results. `next` is null on the last page."""
        properties = {
            "items": {"type": "array", "items": self.of(kind)},
            "next": self.of(str | None) | {"description": "The `after` of the next page, or null."},
            "as_of": self._field(Page, "as_of", int),
        }
        required = list(properties)
        if kind is LedgerEntry:
            properties["archived_to"] = self._field(Page, "archived_to", int)
        page = {"type": "object", "properties": properties, "required": required}
        return self.named(f"{kind.__name__}Page", page)

    def inline(self, kind: type[msgspec.Struct], *, is_query: bool = False) -> dict[str, Any]:
        """Return the full schema of a body or query string, rather than a reference."""
        fields = msgspec.structs.fields(kind)
        config = kind.__struct_config__
        tags = [] if config.tag_field is None else [config.tag_field]
        properties: dict[str, Any] = {tag: {"type": "string", "enum": [config.tag]} for tag in tags}
        for field in fields:
            schema = properties[field.name] = self._field(kind, field.name, field.type)
            if field.name in _UNITS:
                schema.setdefault("description", _UNITS[field.name])
            default = True if field.default is IMPLICIT_TRUE else field.default
            if not isinstance(default, str | int | float):
                continue
            if is_query:
                schema["default"] = default
            else:  # openapi-typescript would make a property with a `default` required.
                text = f"{schema.get('description', '')} Default: `{json.dumps(default)}`."
                schema["description"] = text.lstrip()
        return {
            "type": "object",
            "properties": properties,
            "required": tags + [field.name for field in fields if field.required],
            "additionalProperties": False,
        }

    def _response(self, kind: type) -> dict[str, Any]:
        """Return the schema of a response class, in which every field is required."""
        hints = get_type_hints(kind)
        properties = {
            name: self._field(kind, name, hints[name]) for name in attrs.fields_dict(kind)
        }
        for name in wide_ids(kind):
            is_one = hints[name] is int
            number = {"type": "integer", "minimum": 0}  # An id may exceed the range of `int64`.
            properties[name] = number if is_one else properties[name] | {"items": number}
            properties[f"{name}_str"] = self.of(str if is_one else list[str]) | {
                "description": f"`{name}` in decimal. As a number, it loses digits in JavaScript."
            }
        return {
            "type": "object",
            "description": description_of(kind.__doc__),
            "properties": properties,
            "required": list(properties),
        }
