"""What requests may hold: their bodies, and what stands behind the question mark.

Only shapes and types are checked here; what a quantity or a sku may be is for the inventory.
"""

from __future__ import annotations

from datetime import datetime
from functools import reduce
from operator import or_
from typing import TYPE_CHECKING, Annotated, Any, Literal, TypeAlias, get_args

import msgspec

from distinv.api import calls
from distinv.errors import InvalidRequest
from distinv.model import MAIN, AttributeValue, Read, ReservationState
from distinv.model import Line as InventoryLine
from distinv.model import Lines as InventoryLines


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


def lines_of(lines: Lines) -> InventoryLines:
    if isinstance(lines, dict):
        return lines
    return [InventoryLine(line.sku, line.quantity, line.location) for line in lines]


class Movement(Body):
    lines: Lines
    location: str = MAIN


class Transfer(Body):
    lines: Lines
    source: str
    destination: str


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


class Thresholds(Body):
    reorder_point: int | None


class LocationChange(Body):
    sellable: bool | None = calls.IMPLICIT_TRUE
    """Null creates a sellable location, and leaves an existing one as it is."""


class Reserve(Movement):
    ttl: float = 900.0
    """Seconds until the units return by themselves."""


class Extend(Body):
    ttl: float = 900.0


class CountPlace(Body):
    location: str = MAIN


class Counted(Body):
    lines: Lines


class ApplyCount(Body):
    on_shortage: Literal["reject", "release_held"] = "reject"


class HandOver(msgspec.Struct, forbid_unknown_fields=True):
    server: str | None = None


class Promotion(msgspec.Struct, forbid_unknown_fields=True):
    server: str


class Removal(Promotion):
    confirmed: bool = False
    """Also if one voter of three would be left."""


# --- several operations in one command ------------------------------------------------------------

_SKU, _NAME, _ID, _COUNT = ("sku", str), ("name", str), ("reservation", int), ("count", int)
_VERSION = ("if_version", int | None, None)
_OPS: dict[str, tuple[Any, ...]] = {
    "put_item": (ItemChange, _SKU, _VERSION),
    "delete_item": (Body, _SKU, _VERSION),
    "set_thresholds": (Thresholds, _SKU),
    "put_location": (LocationChange, _NAME),
    "delete_location": (Body, _NAME),
    **dict.fromkeys(("receive", "ship", "purchase", "adjust"), (Movement,)),
    "set_on_hand": (OnHand, _SKU, _VERSION, ("location", str, MAIN)),
    "transfer": (Transfer,),
    "reverse": (Body, ("seq", int)),
    "reserve": (Reserve,),
    "extend": (Extend, _ID),
    **dict.fromkeys(("commit", "release", "fulfill"), (Body, _ID)),
    "open_count": (CountPlace,),
    "record_count": (Counted, _COUNT),
    "apply_count": (ApplyCount, _COUNT),
    "discard_count": (Body, _COUNT),
}
"""By the name in `calls`: the body of its own request, and what its path and headers would hold."""


def _op(name: str, body: type[Body], *fields: Any) -> type[msgspec.Struct]:
    title = f"{name.title().replace('_', '')}Op"
    return msgspec.defstruct(title, fields, bases=(body,), tag_field="op", tag=name, kw_only=True)


if TYPE_CHECKING:
    Op = Body
else:
    Op = reduce(or_, [_op(name, *parts) for name, parts in _OPS.items()])


class Execute(Body):
    ops: list[Op]


def call_of(op: Op) -> calls.Call[Any]:
    """Raises InvalidRequest."""
    arguments = msgspec.structs.asdict(op)
    if "lines" in arguments:
        arguments["lines"] = lines_of(arguments["lines"])
    if "on_hand" in arguments:
        arguments["quantity"] = arguments.pop("on_hand")
    call: calls.Call[Any] = getattr(calls, str(op.__struct_config__.tag))(**arguments)
    return call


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

FileKind: TypeAlias = Literal["items", "receive", "adjust", "set", "orders", "count"]
ExportKind: TypeAlias = Literal["levels", "items"]


def file_kind(name: str) -> FileKind:
    """Raises InvalidRequest."""
    kind: FileKind = _one_of(FileKind, name)
    return kind


def export_kind(name: str) -> ExportKind:
    """Raises InvalidRequest."""
    kind: ExportKind = _one_of(ExportKind, name)
    return kind


def _one_of(kinds: object, name: str) -> Any:
    known = get_args(kinds)
    if name not in known:
        raise InvalidRequest(f"There is no {name!r:.40}: choose of {', '.join(known)}.")
    return name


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
