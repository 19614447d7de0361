"""The rows of a file that is imported: what each kind of file may hold, and what it becomes."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import Any, Literal, TypeAlias

import msgspec
from attrs import frozen

from distinv.api import calls
from distinv.api.arguments import about_of, filled
from distinv.errors import InvalidQuantity, InvalidRequest
from distinv.files.columns import Wanted, heading_of
from distinv.files.notation import exact, is_nothing
from distinv.files.table import Row
from distinv.files.words import CANCELLED, NO, UNDECIDED, YES
from distinv.inventory.protocol import commands
from distinv.inventory.protocol.commands import (
    NOTHING,
    About,
    LineRow,
    Operation,
    PutItem,
    check_about,
)
from distinv.inventory.protocol.declarations import ArrayStruct
from distinv.inventory.protocol.rules import (
    check_delta,
    check_level,
    check_location,
    check_quantity,
    check_sku,
)
from distinv.model import MAIN, Count

ImportKind: TypeAlias = Literal["items", "receive", "adjust", "set", "orders", "count"]

_encode = msgspec.msgpack.Encoder().encode
_WHOLE = re.compile(r"[+-]?[0-9]{1,19}")
_SURROGATE = re.compile(r"[\ud800-\udfff]")
_ABOUT = ("reason", "reference", "note")


class ImportRow(ArrayStruct, frozen=True, gc=False):
    """One row, checked as far as that can be done without looking at the stock."""

    line: int
    """Where it begins in the file, from 1."""
    sku: str
    location: str = ""
    """Empty for an item."""
    quantity: int = 0
    """Signed for `adjust`, what is to be there for `set`."""
    written: str = ""
    """The quantity, when it has yet to be found out what that means."""
    unit: str = ""
    """In which it is said to be."""
    about: About = NOTHING
    item: PutItem | None = None

    @property
    def size_bytes(self) -> int:
        """About as much as it adds to a command."""
        if self.item is not None:
            return len(_encode(self.item))
        about = self.about
        said = len(about.reason) + len(about.reference) + len(about.note)
        return 20 + 2 * (len(self.sku) + len(self.location) + said)


class NothingToDo(Exception):
    """A row that asks for nothing. The text says why, behind "lines "."""


# --- what stands in a cell --------------------------------------------------------------------


def _amount(row: Row, column: str) -> tuple[int, str]:
    """A number of units, or what is written there. Raises InvalidQuantity."""
    value = row.values.get(column)
    if type(value) is int:
        return value, ""
    if type(value) is str and _WHOLE.fullmatch(digits := value.removeprefix("=")):
        return int(digits), ""
    if type(value) is str and value.startswith("="):  # only `exact` may produce this prefix
        raise InvalidQuantity(
            f"{column} is a formula, {value!r:.60}, and formulas are not evaluated: enter its "
            "result."
        )
    if type(value) is str and _is_unicode(value):
        return 0, value
    if type(value) is float and abs(value) < 1e15:
        return 0, exact(value)
    raise InvalidQuantity(f"{column} is a number, not {value!r:.60}.")


def _text(row: Row, column: str) -> str | None:
    value = row.values.get(column)
    if isinstance(value, str) and not _is_unicode(value):
        raise InvalidRequest(f"{column} is not valid Unicode: {value!r:.60}.")
    if value is None or isinstance(value, str):
        return value
    if type(value) is int or (column != "sku" and type(value) is float):
        return str(value)
    raise InvalidRequest(
        f"{column} is text, not {value!r:.60}. In a spreadsheet, format the column as text."
    )


def _is_unicode(text: str) -> bool:
    """JSON can contain lone surrogates, which cannot be encoded."""
    return text.isascii() or _SURROGATE.search(text) is None


def _sku(row: Row) -> str:
    sku = _text(row, "sku")
    if not sku:
        raise InvalidRequest("sku is missing.")
    return sku


def _bool(row: Row, column: str) -> bool | None:
    value = row.values.get(column)
    if value is None or isinstance(value, bool):
        return value
    said = str(value).strip().casefold()
    if said in YES | NO:
        return said in YES
    raise InvalidRequest(f"{column} is true or false, not {value!r:.60}.")


def _scale(row: Row) -> int | None:
    value = row.values.get("scale")
    if value is None or type(value) is int:
        return value
    if isinstance(value, str) and _WHOLE.fullmatch(value):
        return int(value)
    raise InvalidQuantity(f"scale is a whole number, not {value!r:.60}.")


def _attributes(row: Row) -> Any:
    value = row.values.get("attributes")
    if not isinstance(value, str):
        return value
    try:
        return json.loads(value)
    except (ValueError, RecursionError):
        raise InvalidRequest(f"attributes are a JSON object, not {value!r:.60}.") from None


# --- rows -------------------------------------------------------------------------------------


def _about(row: Row) -> About:
    said = {name: _text(row, name) for name in _ABOUT if name in row.values}
    if not said:
        return NOTHING
    about = about_of(said)
    check_about(about)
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
    """Of rows that say how many there are of something. `location`: when none is named, or the
    `only` one. `needed`: a row without a quantity is wrong.
    """

    def read(row: Row) -> ImportRow:
        if is_nothing(row.values.get(column)):
            if needed:
                raise InvalidRequest(f"{column} is missing.")
            raise NothingToDo("without a quantity")
        sku = _sku(row)
        quantity, written = _amount(row, column)
        place = _text(row, "location") or location
        if only and place != location:
            raise InvalidRequest(f"the stocktake is of {location!r}, and this is at {place!r:.60}.")
        check_sku(sku)
        check_location(place)
        unit = _text(row, "unit") or ""
        return ImportRow(row.line, sku, place, quantity, written, unit, _about(row))

    return read


def is_cancelled(row: Row) -> bool:
    """Whether an order's row says that it was called off: by its status, or with a date.

    Raises InvalidRequest when nobody can see whether it was sold.
    """
    status = heading_of(str(row.values.get("status", "")).casefold().removeprefix("wc-"))
    if status.startswith(tuple(UNDECIDED)):
        raise InvalidRequest(f"its status is {row.values['status']!r:.60}: was it sold, or not?")
    return status.startswith(tuple(CANCELLED)) or not is_nothing(row.values.get("cancelled"))


# --- operations -------------------------------------------------------------------------------

Op: TypeAlias = tuple[Operation, Sequence[ImportRow]]
"""An operation, and the rows that it stands for."""
MakeOps: TypeAlias = Callable[[Sequence[ImportRow], About], list[Op]]
"""What rows become together; what is said of all of them counts where a row says nothing."""


def _said(about: About, common: About) -> About:
    return common if about == NOTHING else filled(about, common)


def _merger_of(
    build: Callable[[tuple[LineRow, ...], str, About], Operation],
) -> MakeOps:
    """Neighbours of which the same is said become lines of one operation."""

    def merge(rows: Sequence[ImportRow], common: About) -> list[Op]:
        ops: list[Op] = []
        for about, group in groupby(rows, attrgetter("about")):
            said = list(group)
            home = said[0].location
            if all(row.location == home for row in said):
                lines = tuple([LineRow(row.sku, row.quantity) for row in said])
            else:
                lines = tuple([LineRow(row.sku, row.quantity, row.location) for row in said])
            ops.append((build(lines, home, _said(about, common)), said))
        return ops

    return merge


def _purchase(lines: tuple[LineRow, ...], location: str, about: About) -> Operation:
    if not about.reason:
        about = msgspec.structs.replace(about, reason="sold")
    return commands.Ship(lines, location, about)


def _items(rows: Sequence[ImportRow], common: About) -> list[Op]:
    items = [(row.item, (row,)) for row in rows if row.item is not None]
    return [(msgspec.structs.replace(item, about=common), row) for item, row in items]


def _levels(rows: Sequence[ImportRow], common: About) -> list[Op]:
    return [
        (
            commands.SetOnHand(
                *(row.sku, row.quantity, row.location),
                force=True,
                about=_said(row.about, common),
            ),
            (row,),
        )
        for row in rows
    ]


def _counted(count: int, rows: Sequence[ImportRow], common: About) -> list[Op]:
    """All rows at once, since a later command takes the place of what an earlier one said."""
    counted: dict[str, int] = {}
    for row in rows:
        counted[row.sku] = counted.get(row.sku, 0) + row.quantity
    lines = tuple([LineRow(sku, quantity) for sku, quantity in counted.items()])
    return [(commands.RecordCount(count, lines, common), rows)]


def _not_zero(check: Callable[[int], None]) -> Callable[[int], None]:
    def check_or_pass(quantity: int) -> None:
        if quantity == 0:
            raise NothingToDo("of 0")
        check(quantity)

    return check_or_pass


def _check_received(quantity: int) -> None:
    if quantity < 0:
        raise InvalidQuantity(f"{quantity}: what goes back is no delivery, but kind='adjust'.")
    check_quantity(quantity)


def _check_on_hand(quantity: int) -> None:
    if quantity < 0:
        raise InvalidQuantity(
            f"{quantity} on hand: there is never less than nothing. Some systems show so what was "
            "sold before it came: count it, or write 0."
        )
    check_level(quantity)


@frozen
class FileKind:
    """What a kind of file needs, may have, and means."""

    name: ImportKind
    right: str
    """What a credential needs to import it."""
    wanted: Wanted
    read: Callable[[Row], ImportRow]
    """Raises NothingToDo, InvalidRequest and its subclasses."""
    check: Callable[[int], None]
    """What a quantity may be. Raises the same."""
    ops: MakeOps
    says_once: bool = False
    """Two lines about one thing contradict each other."""
    count: int | None = None
    """The stocktake for which the rows are."""


_CHANGE = ("location", "unit", *_ABOUT)

FILE_KINDS = (
    FileKind(
        "items",
        "catalogue",
        Wanted(("sku",), ("name", "unit", "scale", "attributes", "discontinued"), "stock"),
        _read_item,
        check_level,
        _items,
        says_once=True,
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
        Wanted(("sku", "on_hand"), _CHANGE, "stock"),
        _reader_of("on_hand"),
        _check_on_hand,
        _levels,
        says_once=True,
    ),
    FileKind(
        "orders",
        "sell",
        Wanted(
            ("reference", "sku", "quantity"),
            ("location", "unit", "reason", "note", "status", "cancelled"),
            "orders",
        ),
        _reader_of("quantity", needed=True),
        _not_zero(check_quantity),
        _merger_of(_purchase),
    ),
)


def kind_of(name: str, count: Count | None) -> FileKind:
    """Raises InvalidRequest."""
    if (name == "count") != (count is not None):
        raise InvalidRequest("kind='count' and count=, the stocktake, go together.")
    if count is not None:
        return FileKind(
            "count",
            "count",
            Wanted(("sku", "on_hand"), ("location", "unit"), "stock"),
            _reader_of("on_hand", location=count.location, only=True),
            _check_on_hand,
            partial(_counted, count.id),
            count=count.id,
        )
    for kind in FILE_KINDS:
        if kind.name == name:
            return kind
    names = ", ".join([kind.name for kind in FILE_KINDS])
    raise InvalidRequest(f"What to import must be {names} or count; not {name!r:.60}.")
