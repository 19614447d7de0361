"""JSON Schemas for requests and responses, derived from their Python types."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints

import attrs
import msgspec

from distinv.api.calls import IMPLICIT_TRUE
from distinv.model import LedgerEntry, Page
from distinv.web.docstrings import description_of

_SIMPLE: dict[Any, dict[str, Any]] = {
    str: {"type": "string"},
    int: {"type": "integer"},
    float: {"type": "number"},
    bool: {"type": "boolean"},
    NoneType: {"type": "null"},
    datetime: {"type": "string", "format": "date-time"},
    Any: {},
}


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
            return {"type": "array", "prefixItems": one_each, "minItems": len(parts)}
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
        return {"$ref": f"#/components/schemas/{kind.__name__}"}

    def _page(self, kind: Any) -> dict[str, Any]:
        """Return the schema of a page of results. `next` is null on the last page."""
        next_page = {"anyOf": [_SIMPLE[str], _SIMPLE[NoneType]]}
        properties = {
            "items": {"type": "array", "items": self.of(kind)},
            "next": next_page,
            "as_of": _SIMPLE[int],
        }
        required = list(properties)
        if kind is LedgerEntry:
            properties["archived_to"] = _SIMPLE[int]
        return {"type": "object", "properties": properties, "required": required}

    def inline(self, kind: type[msgspec.Struct]) -> dict[str, Any]:
        """Return the full schema of a body or query string, rather than a reference."""
        fields = msgspec.structs.fields(kind)
        config = kind.__struct_config__
        tags = [] if config.tag_field is None else [config.tag_field]
        properties: dict[str, Any] = {tag: {"type": "string", "enum": [config.tag]} for tag in tags}
        for field in fields:
            properties[field.name] = self.of(field.type)
            default = True if field.default is IMPLICIT_TRUE else field.default
            if isinstance(default, str | int | float):
                properties[field.name]["default"] = default
        return {
            "type": "object",
            "properties": properties,
            "required": tags + [field.name for field in fields if field.required],
            "additionalProperties": False,
        }

    def _response(self, kind: type) -> dict[str, Any]:
        """Return the schema of a response class, in which every field is required."""
        hints = get_type_hints(kind)
        names = [field.name for field in attrs.fields(kind)]
        return {
            "type": "object",
            "description": description_of(kind.__doc__),
            "properties": {name: self.of(hints[name]) for name in names},
            "required": names,
        }
