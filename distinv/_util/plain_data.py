"""Make attrs classes readable for libraries that know only dataclasses.

These include pydantic, FastAPI, pandas and polars. The classes remain attrs classes, because
applications subclass them and pass them to `attrs.evolve`.
"""

from __future__ import annotations

import dataclasses
from typing import Any

import attrs

_DATACLASS_ATTRIBUTES = ("__dataclass_fields__", "__dataclass_params__")
_NOT_DERIVED_YET = object()


def pydantic_config(*, extra: str) -> Any:
    """Return the pydantic settings of a value. `extra` is the treatment of unknown fields.

    A value must not inherit `extra` from an enclosing model. It has no room for the fields that
    "allow" keeps, and "forbid" would reject derived fields such as `Level.available`.
    """
    return {"extra": extra, "arbitrary_types_allowed": True}  # A subclass may add any type.


class PlainData:
    """Base class of the public values. It gives an attrs class the fields of a dataclass too."""

    __slots__ = ()
    __pydantic_config__ = pydantic_config(extra="ignore")

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        for name in _DATACLASS_ATTRIBUTES:
            if name not in vars(cls):
                setattr(cls, name, _OnFirstUse(cls, name))

    def __post_init__(self: Any) -> None:
        """Finish a value whose fields pydantic or msgspec has set without calling `__init__`."""
        for field in attrs.fields(type(self)):
            if not _is_derived(field):
                continue
            if not field.init or getattr(self, field.name) is _NOT_DERIVED_YET:
                object.__setattr__(self, field.name, field.default.factory(self))
        attrs.validate(self)
        if hasattr(self, "__attrs_post_init__"):
            self.__attrs_post_init__()


class _OnFirstUse:
    """A dataclass attribute that is built when it is first read, which keeps the import fast."""

    def __init__(self, kind: type, name: str) -> None:
        self._kind: Any = kind
        self._name = name

    def __set_name__(self, kind: type, name: str) -> None:
        self._kind = kind  # To add slots, attrs replaces the class with a copy.

    def __get__(self, instance: object, owner: type) -> Any:
        if "__attrs_attrs__" not in vars(self._kind):
            return getattr(super(self._kind, owner), self._name)
        if not all(map(_fits_a_dataclass, attrs.fields(self._kind))):
            # cattrs prefers dataclass fields, and would build such a subclass wrongly from them.
            raise AttributeError(self._name)
        _add_dataclass_attributes(self._kind)
        return getattr(self._kind, self._name)


def _fits_a_dataclass(field: Any) -> bool:
    return field.alias == field.name and field.converter is None and field.type is not None


def _is_derived(field: Any) -> bool:
    """Return whether the default of a field is computed from other fields."""
    return getattr(field.default, "takes_self", False)


def _add_dataclass_attributes(kind: Any) -> None:
    fields = attrs.fields(kind)
    twin = dataclasses.make_dataclass(
        kind.__name__,
        [(field.name, field.type, _dataclass_field(field)) for field in fields],
        init=False,
        repr=False,
        eq=False,
        frozen=True,
    )
    for name in _DATACLASS_ATTRIBUTES:
        setattr(kind, name, getattr(twin, name))


def _dataclass_field(field: Any) -> Any:
    default: dict[str, Any] = {}
    if _is_derived(field):
        # pydantic needs a default here. That of a factory stays out of the JSON schema.
        default["default_factory"] = lambda: _NOT_DERIVED_YET
    elif hasattr(field.default, "takes_self"):  # An `attrs.Factory`.
        default["default_factory"] = field.default.factory
    elif type(field.default).__hash__ is None:  # Dataclasses reject a mutable default.
        default["default_factory"] = lambda: field.default
    elif field.default is not attrs.NOTHING:
        default["default"] = field.default
    return dataclasses.field(
        init=field.init,
        repr=bool(field.repr),
        compare=field.eq,
        kw_only=field.kw_only,
        metadata=field.metadata,
        **default,
    )
