"""What requests may hold: their bodies, and what stands behind the question mark.

Only shapes and types are checked here; what a quantity or a sku may be is for the inventory.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable
from datetime import datetime
from functools import reduce
from operator import or_
from types import NoneType, UnionType
from typing import (
    TYPE_CHECKING,
    Annotated,
    Any,
    Literal,
    TypeAlias,
    Union,
    cast,
    get_args,
    get_origin,
    get_type_hints,
)

import msgspec

from distinv.api import calls
from distinv.model import MAIN, AttributeValue, Count, Line, Read, Reservation, ReservationState


class Empty(msgspec.Struct, forbid_unknown_fields=True):
    """The query or body of an operation that takes none."""


class Body(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, omit_defaults=True):
    """What every command may say about itself. Its idempotency key is a header."""

    reason: str | None = None
    reference: str | None = None
    note: str | None = None
    occurred_at: datetime | None = None


class LineWanted(msgspec.Struct, forbid_unknown_fields=True):
    """Without a location it takes the command's."""

    sku: str
    quantity: int
    location: str | None = None


Lines: TypeAlias = dict[str, int] | list[LineWanted]
"""`{"MUG": 2}`, or a list of lines with locations of their own."""


class OnHand(Body):
    """`on_hand` replaces what is there, if that is still what was seen: give If-Match,
    `if_on_hand`, or `force`."""

    on_hand: int
    if_on_hand: int | None = None
    force: bool = False


class ItemChange(Body):
    """What is not given stays as it is."""

    name: str | None = None
    unit: str | None = None
    scale: int | None = None
    attributes: dict[str, AttributeValue] | None = None
    discontinued: bool | None = None


class LocationChange(Body):
    sellable: bool | None = calls.IMPLICIT_TRUE
    """Null creates a sellable location, and leaves an existing one as it is."""


class HandOver(msgspec.Struct, forbid_unknown_fields=True):
    server: str | None = None


class Promotion(msgspec.Struct, forbid_unknown_fields=True):
    server: str


class Removal(Promotion):
    confirmed: bool = False
    """Also if one voter of three would be left."""


# --- bodies derived from the signatures in `calls` ------------------------------------------------

Builder: TypeAlias = Callable[..., calls.Call[Any]]

_NOT_AS_IN_PYTHON = {("set_on_hand", "quantity"): "on_hand", ("adjust", "delta"): ""}
"""The released name of an argument in JSON; empty if HTTP does not offer it."""
_bodies: dict[str, tuple[type[Body], object]] = {}


def _fields_of(builder: Builder) -> dict[str, tuple[Any, ...]]:
    """For each argument of a builder: its name, type and default in JSON."""
    hints, fields = get_type_hints(builder), {}
    for name, parameter in inspect.signature(builder).parameters.items():
        in_json = _NOT_AS_IN_PYTHON.get((builder.__name__, name), name)
        if in_json and parameter.kind is not parameter.VAR_KEYWORD:
            default = () if parameter.default is parameter.empty else (parameter.default,)
            fields[name] = (in_json, _json_type(name, hints[name]), *default)
    return fields


def _json_type(name: str, hint: Any) -> Any:
    """Lines have their own form, and a reservation or a stocktake is given by its id."""
    choices = get_args(hint) if get_origin(hint) in (Union, UnionType) else (hint,)
    if name == "lines":
        return Lines | None if NoneType in choices else Lines
    return reduce(or_, [each for each in choices if each not in (Reservation, Count)])


def body_of(builder: Builder, title: str, in_path: int) -> type[Body]:
    """The body of a command's own route. The first `in_path` arguments are in the path."""
    fields = list(_fields_of(builder).values())[in_path:]
    if not fields:
        return Body
    if title not in _bodies:
        _bodies[title] = cast(type[Body], _struct(title, fields)), fields
    body, earlier_fields = _bodies[title]
    if earlier_fields != fields:
        raise TypeError(f"The body of {builder.__name__} differs from {title}: give it a title.")
    return body


def title_of(name: str) -> str:
    return name.title().replace("_", "")


def _struct(title: str, fields: Iterable[Any], **options: Any) -> type[msgspec.Struct]:
    return msgspec.defstruct(title, fields, bases=(Body,), kw_only=True, **options)


if TYPE_CHECKING:
    Op = Body
else:
    Op = reduce(
        or_,
        [
            _struct(f"{title_of(name)}Op", _fields_of(builder).values(), tag_field="op", tag=name)
            for name, builder in calls.BUILDERS.items()
            if name != "execute"
        ],
    )


class Execute(Body):
    ops: list[Op]


def arguments_of(name: str, body: Body) -> dict[str, Any]:
    """The keyword arguments for the builder or method `name`."""
    arguments = msgspec.structs.asdict(body)
    if isinstance(lines := arguments.get("lines"), list):
        arguments["lines"] = [Line(each.sku, each.quantity, each.location) for each in lines]
    for (builder, in_python), in_json in _NOT_AS_IN_PYTHON.items():
        if builder == name and in_json:
            arguments[in_python] = arguments.pop(in_json)
    return arguments


def call_of(op: Op) -> calls.Call[Any]:
    """Raises InvalidRequest."""
    name = str(op.__struct_config__.tag)
    return calls.BUILDERS[name](**arguments_of(name, op))


# --- behind the question mark ---------------------------------------------------------------------


Seq: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
Rows: TypeAlias = Annotated[int, msgspec.Meta(ge=1, le=1_000)]


class Question(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """`local` answers at once and may lag; with `min_seq` it has at least come so far."""

    read: Read = "linearizable"
    min_seq: Seq | None = None


class Place(Question):
    location: str = MAIN


class Where(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    location: str = MAIN


class Listing(Question):
    prefix: str = ""
    after: str | None = None
    """The `next` of the page before."""
    limit: Rows = 100


class LevelListing(Listing):
    location: str | None = None
    below: int | None = None


class Several(Question):
    sku: list[str]
    location: str = MAIN


class Availability(Question):
    location: list[str] = msgspec.field(default_factory=list)


class Numbered(Question):
    after: str | None = None
    limit: Rows = 100


class ReservationListing(Numbered):
    state: ReservationState | None = None
    sku: str | None = None
    reference: str | None = None
    newest_first: bool = False


class LedgerListing(Numbered):
    sku: str | None = None
    location: str | None = None
    reference: str | None = None
    since: str | None = None
    """A seq, or a time."""
    newest_first: bool = False


class Watching(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    prefix: str = ""
    location: str | None = None
    kind: list[str] = []
    after: str | None = None
    """A token or a seq. A browser that comes back says Last-Event-ID instead."""


# --- files ----------------------------------------------------------------------------------------


class ImportOptions(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """What is not said is found out. The Idempotency-Key names the import."""

    format: Literal["csv", "json", "jsonl", "xlsx"] | None = None
    dry_run: bool = False
    on_error: Literal["stop", "skip"] = "stop"
    create: bool | None = None
    in_units: bool | None = None
    decimal: Literal[".", ","] | None = None
    encoding: str | None = None
    separator: str | None = None
    count: int | None = None
    """The stocktake that was counted for."""


class ExportOptions(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    format: Literal["csv", "jsonl", "xlsx"] = "csv"
    for_excel: bool = False
    separator: str | None = None
