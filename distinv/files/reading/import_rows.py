"""The kinds of import: the columns each accepts, and how its rows become operations."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import Any, Literal, TypeAlias

import msgspec
from attrs import frozen

from distinv._util.times import (
    UnclearTime,
    parse_time,
)
from distinv.api import calls
from distinv.api.arguments import time_us_of, with_defaults
from distinv.errors import InvalidQuantity, InvalidRequest
from distinv.files.parsing.marked_cells import DETAILS
from distinv.files.questions import UnclearQuantity, answer
from distinv.files.reading.cell_formats import exact, is_blank
from distinv.files.reading.columns import Wanted
from distinv.files.reading.corrections import flag_of
from distinv.files.reading.table import Row
from distinv.inventory.protocol import commands
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    LineRow,
    Metadata,
    Operation,
    PutItem,
    check_metadata,
)
from distinv.inventory.protocol.declarations import ArrayStruct
from distinv.inventory.protocol.rules import (
    check_delta,
    check_level,
    check_location,
    check_quantity,
    check_sku,
)
from distinv.model import MAIN, Count, Question

ImportKind: TypeAlias = Literal["items", "receive", "adjust", "set", "orders", "count"]

_encode = msgspec.msgpack.Encoder().encode
_WHOLE = re.compile(r"[+-]?[0-9]{1,19}")
_SHORTENED = re.compile(r"[0-9][.,][0-9]+E\+[0-9]+")
_SURROGATE = re.compile(r"[\ud800-\udfff]")
_ABOUT = ("reason", "reference", "note")
_METADATA = frozenset((*_ABOUT, "occurred_at"))


class ImportRow(ArrayStruct, frozen=True, gc=False):
    """One parsed row, validated as far as possible without reading the inventory."""

    line: int
    """Number of the row's first line in the file, from 1."""
    sku: str
    location: str = ""
    """Location name, or empty in an import of items."""
    quantity: int = 0
    """The quantity: a signed change for `adjust`, or the target level for `set`."""
    written: str = ""
    """Original text of the quantity, or empty if it needs no further parsing."""
    unit: str = ""
    """Unit of the quantity, as stated in the file."""
    about: Metadata = NO_METADATA
    item: PutItem | None = None
    status: int = 0
    """For an order, the number by which `OrderStatuses` knows the line's statuses."""
    column: str = ""
    """For an order, the quantity's column if that is not `quantity`."""
    sale: str = ""
    """For a return, the reference of its sale if the file states it."""

    @property
    def size_bytes(self) -> int:
        """Approximate number of bytes that the row adds to a command."""
        if self.item is not None:
            return len(_encode(self.item))
        about = self.about
        size = len(about.reason) + len(about.reference) + len(about.note)
        return 20 + 2 * (len(self.sku) + len(self.location) + size)


class NothingToDo(Exception):
    """Raised for a row that has no effect. The message is a reason, such as "without a
    quantity".
    """


# --- cell values ------------------------------------------------------------------------------


def amount_of(value: Any, column: str) -> tuple[int, str]:
    """Read a quantity cell.

    Return `(quantity, "")` for an integer. For any other value, return `(0, text)`; the text is
    parsed later. Raises InvalidQuantity if the cell cannot be a number.
    """
    if type(value) is int:
        return value, ""
    if type(value) is str and _WHOLE.fullmatch(digits := value.removeprefix("=")):
        return int(digits), ""
    if type(value) is str and value.startswith("="):  # Only `exact` may produce this prefix.
        raise InvalidQuantity(
            f"{column} is a formula ({value!r:.60}), and formulas are not evaluated; enter the "
            "result instead"
        )
    if type(value) is str and _is_unicode(value):
        return 0, value
    if type(value) is float and abs(value) < 1e15:
        return 0, exact(value)
    raise InvalidQuantity(f"{column} must be a number, not {value!r:.60}")


def _text(row: Row, column: str) -> str | None:
    value = row.values.get(column)
    if value is None or (isinstance(value, str) and _is_unicode(value)):
        return value
    if isinstance(value, str):
        raise InvalidRequest(f"{column} is not valid Unicode: {value!r:.60}")
    if type(value) is int or (column != "sku" and type(value) is float):
        return str(value)
    raise InvalidRequest(
        f"{column} must be text, not {value!r:.60}; in a spreadsheet, format the column as text"
    )


def _is_unicode(text: str) -> bool:
    """Return whether `text` has no lone surrogates, which JSON allows but UTF-8 does not."""
    return text.isascii() or _SURROGATE.search(text) is None


def _sku(row: Row) -> str:
    sku = _text(row, "sku")
    if not sku:
        raise InvalidRequest("the SKU is missing; enter it or delete the line")
    return sku


def _bool(row: Row, column: str) -> bool | None:
    value = row.values.get(column)
    if value is None or isinstance(value, bool):
        return value
    if (flag := flag_of(value)) is not None:
        return flag
    raise InvalidRequest(f"{column} must be true or false, not {value!r:.60}")


def _time(row: Row, column: str) -> datetime:
    """Read an ISO 8601 date and time. Without an offset, it is in the local time zone."""
    text = str(row.values[column]).strip()
    # A date alone does not say whether the movement came before that day's stocktake.
    try:
        return parse_time(text).astimezone(UTC)
    except UnclearTime as error:
        raise InvalidRequest(f"{column}: {error}") from None
    except (ValueError, OverflowError):
        raise InvalidRequest(
            f"{column} must be a date and time such as '2026-03-01 14:30+01:00', not {text!r:.60}"
        ) from None


def _scale(row: Row) -> int | None:
    value = row.values.get("scale")
    if value is None or type(value) is int:
        return value
    if isinstance(value, str) and _WHOLE.fullmatch(value):
        return int(value)
    raise InvalidQuantity(f"scale must be a whole number, not {value!r:.60}")


def _attributes(row: Row) -> Any:
    value = row.values.get("attributes")
    if not isinstance(value, str):
        return value
    try:
        return json.loads(value)
    except (ValueError, RecursionError):
        raise InvalidRequest(f"attributes must be a JSON object, not {value!r:.60}") from None


# --- rows -------------------------------------------------------------------------------------


def _about(row: Row) -> Metadata:
    values = row.values
    if _METADATA.isdisjoint(values):
        return NO_METADATA
    reason, reference, note = [(name in values and _text(row, name)) or "" for name in _ABOUT]
    has_time = "occurred_at" in values and not is_blank(values["occurred_at"])
    at = time_us_of(_time(row, "occurred_at")) if has_time else None
    if "E+" in reference and _SHORTENED.fullmatch(reference):
        raise InvalidRequest(
            f"the spreadsheet program has shortened the reference to {reference!r:.60}; format "
            "the column as text, and enter the references again"
        )
    about = Metadata(reason, reference, note, at)
    check_metadata(about)
    return about


def _read_item(row: Row) -> ImportRow:
    sku = _sku(row)
    call = calls.put_item(
        sku,
        name=_text(row, "name"),
        unit=_text(row, "unit"),
        scale=_scale(row),
        attributes=_attributes(row),
        discontinued=_bool(row, "discontinued"),
    )
    (item,) = call.operations
    assert isinstance(item, PutItem)
    return ImportRow(row.line, sku, item=item)


def _reader_of(
    column: str, *, location: str = MAIN, only: bool = False, needed: bool = False
) -> Callable[[Row], ImportRow]:
    """Return a parser for rows that have a quantity in `column`.

    Args:
        column: Name of the quantity column.
        location: Location for rows that do not name one.
        only: Whether to reject rows that name a different location.
        needed: Whether to reject rows without a quantity instead of ignoring them.
    """

    def read(row: Row) -> ImportRow:
        values = row.values
        cell = values.get(column)
        # Most quantities are a few digits, which need no pattern.
        is_simple = type(cell) is str and cell.isdecimal() and cell.isascii() and len(cell) < 19
        if not is_simple and is_blank(cell):
            if needed:
                raise InvalidRequest(f"{column} is missing; enter a number or delete the line")
            raise NothingToDo("without a quantity")
        sku = _sku(row)
        quantity, written = (int(values[column]), "") if is_simple else amount_of(cell, column)
        row_location = ("location" in values and _text(row, "location")) or location
        if only and row_location != location:
            raise InvalidRequest(
                f"this line is for location {row_location!r:.60}, but the stocktake covers only "
                f"{location!r}; correct the location or delete the line"
            )
        check_sku(sku)
        if row_location != location:
            check_location(row_location)
        unit = ("unit" in values and _text(row, "unit")) or ""
        return ImportRow(row.line, sku, row_location, quantity, written, unit, _about(row))

    return read


# --- operations -------------------------------------------------------------------------------

Op: TypeAlias = tuple[Operation, Sequence[ImportRow]]
"""An operation and the rows that it was built from."""
MakeOps: TypeAlias = Callable[[Sequence[ImportRow], Metadata], list[Op]]
"""A function that converts rows to operations, given default metadata for all of them."""


def _with_defaults(about: Metadata, common: Metadata) -> Metadata:
    return common if about == NO_METADATA else with_defaults(about, common)


def _merger_of(
    build: Callable[[tuple[LineRow, ...], str, Metadata], Operation],
) -> MakeOps:
    """Return a function that merges adjacent rows with the same metadata into one operation."""

    def merge(rows: Sequence[ImportRow], common: Metadata) -> list[Op]:
        ops: list[Op] = []
        for about, group in groupby(rows, attrgetter("about")):
            group_rows = list(group)
            location = group_rows[0].location
            if all(row.location == location for row in group_rows):
                lines = tuple([LineRow(row.sku, row.quantity) for row in group_rows])
            else:
                lines = tuple([LineRow(row.sku, row.quantity, row.location) for row in group_rows])
            ops.append((build(lines, location, _with_defaults(about, common)), group_rows))
        return ops

    return merge


def _purchase(lines: tuple[LineRow, ...], location: str, about: Metadata) -> Operation:
    if not about.reason:
        about = msgspec.structs.replace(about, reason="sold")
    return commands.Ship(lines, location, about)


def _items(rows: Sequence[ImportRow], common: Metadata) -> list[Op]:
    items = [(row.item, (row,)) for row in rows if row.item is not None]
    return [(msgspec.structs.replace(item, about=common), row) for item, row in items]


def _levels(rows: Sequence[ImportRow], common: Metadata) -> list[Op]:
    return [
        (
            commands.SetOnHand(
                *(row.sku, row.quantity, row.location),
                force=True,
                about=_with_defaults(row.about, common),
            ),
            (row,),
        )
        for row in rows
    ]


def _counted(count: int, rows: Sequence[ImportRow], common: Metadata) -> list[Op]:
    """Build one operation for each time at which items were counted.

    Counts for the same SKU are added up, because a later count would otherwise overwrite an earlier
    one.
    """
    ops: list[Op] = []
    by_time = sorted(rows, key=lambda row: row.about.occurred_at_us or 0)
    for about, group in groupby(by_time, attrgetter("about")):
        counted: dict[str, int] = {}
        for row in (group_rows := list(group)):
            counted[row.sku] = counted.get(row.sku, 0) + row.quantity
        lines = tuple([LineRow(sku, quantity) for sku, quantity in counted.items()])
        ops.append((commands.RecordCount(count, lines, _with_defaults(about, common)), group_rows))
    return ops


def _not_zero(check: Callable[[int], None]) -> Callable[[int], None]:
    def check_or_pass(quantity: int) -> None:
        if quantity == 0:
            raise NothingToDo("with a quantity of 0")
        check(quantity)

    return check_or_pass


def _check_received(quantity: int) -> None:
    if quantity < 0:
        text = f"a received quantity cannot be negative ({quantity})"
        way = answer("import the file as adjustments, which may be negative", kind="adjust")
        raise UnclearQuantity.of(Question("kind", "negative", text, (way,)))
    check_quantity(quantity)


def _check_on_hand(quantity: int) -> None:
    if quantity < 0:
        raise InvalidQuantity(
            f"the on-hand quantity cannot be negative ({quantity}). Some systems use negative "
            "stock for backorders; recount the item or enter 0."
        )
    check_level(quantity)


@frozen
class FileKind:
    """One kind of import: its columns, its validation and the operations that it produces."""

    name: ImportKind
    right: str
    """The right that a credential needs for this kind of import."""
    wanted: Wanted
    read: Callable[[Row], ImportRow]
    """Parses a row. Raises NothingToDo or InvalidRequest."""
    check: Callable[[int], None]
    """Validates a quantity. Raises NothingToDo or InvalidRequest."""
    ops: MakeOps
    unique_rows: bool = False
    """Whether a second line for the same item or level is an error."""
    count: int | None = None
    """Id of the stocktake that the rows belong to."""


_CHANGE = ("location", "unit", *_ABOUT, "occurred_at")
COUNTED = Wanted(("sku", "on_hand"), ("location", "unit", "occurred_at"), "stock")

FILE_KINDS = (
    FileKind(
        "items",
        "catalogue",
        Wanted(
            ("sku",),
            ("name", "unit", "scale", "attributes", "discontinued", "barcode", "reorder_point"),
            "stock",
        ),
        _read_item,
        check_level,
        _items,
        unique_rows=True,
    ),
    FileKind(
        "receive",
        "receive",
        Wanted(("sku", "quantity"), _CHANGE, "changes"),
        _reader_of("quantity"),
        _not_zero(_check_received),
        _merger_of(commands.Receive),
    ),
    FileKind(
        "adjust",
        "count",
        Wanted(("sku", "quantity"), _CHANGE, "changes"),
        _reader_of("quantity"),
        _not_zero(check_delta),
        _merger_of(commands.Adjust),
    ),
    FileKind(
        "set",
        "count",
        Wanted(("sku", "on_hand"), (*_CHANGE, *DETAILS), "stock"),
        _reader_of("on_hand"),
        _check_on_hand,
        _levels,
        unique_rows=True,
    ),
    FileKind(
        "orders",
        "sell",
        Wanted(
            ("reference", "sku", "quantity"),
            (
                *(
                    "location",
                    "unit",
                    "reason",
                    "note",
                    "occurred_at",
                    "date",
                    "status",
                    "cancelled",
                ),
                *("returned_quantity", "cancelled_quantity", "sale_reference"),
            ),
            "orders",
        ),
        _reader_of("quantity", needed=True),
        _not_zero(lambda quantity: check_quantity(abs(quantity))),  # A return is negative.
        _merger_of(_purchase),
    ),
)


def kind_of(name: str, count: Count | None) -> FileKind:
    """Return the kind of import called `name`, or raise InvalidRequest."""
    if (name == "count") != (count is not None):
        raise InvalidRequest(
            "an import of counts requires a stocktake, and no other kind of import accepts one"
        )
    if count is not None:
        return FileKind(
            "count",
            "count",
            COUNTED,
            _reader_of("on_hand", location=count.location, only=True),
            _check_on_hand,
            partial(_counted, count.id),
            count=count.id,
        )
    for kind in FILE_KINDS:
        if kind.name == name:
            return kind
    names = ", ".join([kind.name for kind in FILE_KINDS])
    raise InvalidRequest(f"kind must be {names} or count, not {name!r:.60}")
