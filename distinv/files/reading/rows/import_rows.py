"""The kinds of import: the columns each accepts, and how its rows become operations."""

import json
import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, tzinfo
from functools import partial
from itertools import groupby
from math import inf
from operator import attrgetter
from typing import Any, Final, Literal, TypeAlias

import msgspec
from attrs import frozen

from distinv._util.messages import Message, text_of
from distinv._util.times import UnclearTime, UnknownZone, parse_time
from distinv.api import calls
from distinv.api.arguments import all_happened, time_us_of, with_defaults
from distinv.api.history.names import LISTED_SHORTFALL
from distinv.errors import InvalidQuantity, InvalidRequest
from distinv.files.formats.cell_formats import exact, is_blank
from distinv.files.questions import UnclearQuantity, answer
from distinv.files.reading.rows.columns import Wanted
from distinv.files.reading.rows.roles import ROLES
from distinv.files.reading.rows.row_reader import Row
from distinv.files.role_names import role_name
from distinv.files.words import flag_of
from distinv.inventory.protocol import commands, rules
from distinv.inventory.protocol.commands import NO_METADATA, LineRow, Metadata, Operation, PutItem
from distinv.inventory.protocol.declarations import ArrayStruct
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.reasons import DELIVERY_CORRECTED
from distinv.model import MAIN, NO_RECORD, Count, Question

ImportKind: TypeAlias = Literal["items", "receive", "expect", "adjust", "set", "orders", "count"]
Stage: TypeAlias = Literal["waiting", "left"]
WAITING: Final = "waiting"
LEFT: Final = "left"
"""The stages of a sold row. Without one, the file says nothing, and the goods count as gone."""
NO_LINE = 0

_encode = msgspec.msgpack.Encoder().encode
_WHOLE = re.compile(r"[+-]?[0-9]{1,19}")
_SHORTENED = re.compile(r"[0-9][.,][0-9]+E\+[0-9]+")
_SURROGATE = re.compile(r"[\ud800-\udfff]")
ONLY_TEXT = Message("with only a text")
NO_QUANTITY = Message("without a quantity")
ZERO_QUANTITY = Message("with a quantity of 0")
_METADATA = frozenset(("reason", "reference", "note", "occurred_at"))
_OF_RECORD = frozenset(("against", "supplier", "due", "column"))


class ImportRow(ArrayStruct, frozen=True, gc=False):
    """One parsed row, validated as far as possible without reading the inventory."""

    line: int
    """Number of the row's first line in the file, from 1."""
    sku: str
    location: str = ""
    """Location name, or empty in an import of items."""
    quantity: int = 0
    """The quantity: a signed change for `adjust`, or the target level for `set`."""
    written: str | None = None
    """Original text of the quantity, or None if it needs no further parsing."""
    unit: str = ""
    """Unit of the quantity, as stated in the file."""
    about: Metadata = NO_METADATA
    item: PutItem | None = None
    status: int = 0
    """For an order, the number by which `OrderStatuses` knows the line's statuses."""
    column: str | None = None
    """For an order or a purchase order, the quantity's column if that is not `quantity`."""
    sale: str | None = None
    """For a return, the reference of its sale if the file states it."""
    day: str = ""
    """For an order, the day by which it differs from others with its number; see `day_of`."""
    kit: commands.SetComponents | None = None
    """For a list of items, the components if the row states any, or removes them."""
    is_in_packs: bool = False
    """Whether the quantity was multiplied by a pack size."""
    is_difference: bool = False
    """Whether the quantity is what a new version of a document adds to the booked one."""
    stage: Stage | None = None
    """For an order, `WAITING` or `LEFT` if the file shows where the goods are."""
    is_placed: bool = False
    """Whether the row has the time at which its goods left, which no other line's can replace."""
    has_location: bool = True
    """Whether the file or its layout states the location, which is otherwise a default."""
    written_parts: dict[str, str] | None = None
    """The original text of each part's quantity that is no plain integer. `kit` has 1 for those."""
    against: str = ""
    """For a delivery, the purchase order or shipment that the row's own cell names."""
    supplier: str = ""
    due: str = ""
    """For a purchase order, the day of its delivery as written."""
    returned_us: int = 0
    """For an order's returned quantity, the time in the column `returned_at`, or 0."""

    def with_amount(self, amount: int | UnreadNumber) -> ImportRow:
        if isinstance(amount, UnreadNumber):
            return msgspec.structs.replace(self, quantity=0, written=amount.text)
        return msgspec.structs.replace(self, quantity=amount, written=None)

    @property
    def size_bytes(self) -> int:
        """Approximate number of bytes that the row adds to a command.

        A command has a size limit, so this decides how many rows are sent together.
        """
        if self.item is not None:
            return len(_encode(self.item)) + (len(_encode(self.kit)) if self.kit else 0)
        about = self.about
        size = len(about.reason) + len(about.reference) + len(about.note) + len(self.day)
        return 20 + 2 * (len(self.sku) + len(self.location) + size)


def key_of(row: ImportRow) -> LevelKey:
    return row.sku, row.location


class NothingToDo(Exception):
    """Raised for a row that has no effect, with a reason such as "without a quantity"."""


class LocationMissing(Exception):
    """Raised for a row without a location, if the import has no default for it."""


# --- cell values ------------------------------------------------------------------------------


class UnreadNumber(msgspec.Struct, frozen=True, gc=False):
    """A number such as `1,250`, which must wait until the whole file has shown its decimal mark."""

    text: str


def amount_of(value: Any, column: str) -> int | UnreadNumber:
    """Read a quantity cell. Raises InvalidQuantity if it cannot be a number."""
    if type(value) is int:
        return value
    if type(value) is str and _WHOLE.fullmatch(digits := value.removeprefix("=")):
        return int(digits)
    if type(value) is str and value.startswith("="):  # Only `exact` may produce this prefix.
        raise InvalidQuantity(
            Message(
                "{column} is a formula ({value!r:.60}), and formulas are not evaluated; enter the "
                "result instead",
                column=role_name(column),
                value=value,
            )
        )
    if type(value) is str and _is_unicode(value):
        return UnreadNumber(value)
    if type(value) is float and abs(value) < 1e15:
        return UnreadNumber(exact(value))
    raise InvalidQuantity(
        Message(
            "{column} must be a number, not {value!r:.60}", column=role_name(column), value=value
        )
    )


def _text(row: Row, column: str) -> str | None:
    """Return a cell as text, or None if it is empty. Raises InvalidRequest.

    Numbers are accepted, except for a float as a SKU, whose original spelling is lost.
    """
    value = row.values.get(column)
    if value is None or (isinstance(value, str) and _is_unicode(value)):
        return value
    if isinstance(value, str):
        raise InvalidRequest(
            Message(
                "{column} is not valid Unicode: {value!r:.60}",
                column=role_name(column),
                value=value,
            )
        )
    if type(value) is int or (column != "sku" and type(value) is float):
        return str(value)
    raise InvalidRequest(
        Message(
            "{column} must be text, not {value!r:.60}; in a spreadsheet, format the column as text",
            column=role_name(column),
            value=value,
        )
    )


def _is_unicode(text: str) -> bool:
    """Return whether `text` has no lone surrogates, which JSON allows but UTF-8 does not."""
    return text.isascii() or _SURROGATE.search(text) is None


def _sku(row: Row) -> str:
    """Return the SKU, which every row needs. Raises InvalidRequest."""
    sku = _text(row, "sku")
    if not sku:
        raise InvalidRequest(Message("the SKU is missing; enter it or delete the line"))
    return sku


def _bool(row: Row, column: str) -> bool | None:
    """Return a yes or a no, or None for an empty cell. Raises InvalidRequest."""
    value = row.values.get(column)
    if value is None:
        return None
    flag = flag_of(value)
    if flag is not None:
        return flag
    raise InvalidRequest(
        Message(
            "{column} must be true or false, not {value!r:.60}",
            column=role_name(column),
            value=value,
        )
    )


def time_in(row: Row, column: str, zone: tzinfo | None = None) -> datetime:
    """Read an ISO 8601 date and time. Without an offset, it is in `zone`, or else local."""
    value = row.values[column]
    if isinstance(value, datetime) and value.tzinfo is UTC:
        return value  # `dating` has already read this cell.
    text = str(value).strip()
    # A date alone does not say whether the movement came before that day's stocktake.
    try:
        return parse_time(text, zone=zone).astimezone(UTC)
    except (UnclearTime, UnknownZone) as error:
        raise InvalidRequest(
            Message("{column}: {cause}", column=role_name(column), cause=text_of(error))
        ) from None
    except ValueError, OverflowError:
        raise InvalidRequest(
            Message(
                "{column} must be a date and time such as '2026-03-01 14:30+01:00', not "
                "{text!r:.60}",
                column=role_name(column),
                text=text,
            )
        ) from None


def _scale(row: Row) -> int | None:
    """Return an item's number of decimal places, or None for an empty cell."""
    value = row.values.get("scale")
    if value is None:
        return None
    if _WHOLE.fullmatch(str(value)):
        return int(value)
    raise InvalidQuantity(Message("scale must be a whole number, not {value!r:.60}", value=value))


def _json_object(row: Row, column: str) -> Any:
    """Return a JSON object. A JSON file has it parsed, and other files as text."""
    value = row.values.get(column)
    if not isinstance(value, str):
        return value
    try:
        return json.loads(value)
    except ValueError, RecursionError:
        raise InvalidRequest(
            Message(
                "{column} must be a JSON object, not {value!r:.60}",
                column=role_name(column),
                value=value,
            )
        ) from None


# --- rows -------------------------------------------------------------------------------------


def _about(row: Row) -> Metadata:
    """Return the reason, reference, note and time of a row. Raises InvalidRequest."""
    values = row.values
    if _METADATA.isdisjoint(values):
        return NO_METADATA
    reason = _text(row, "reason") or ""
    reference = _text(row, "reference") or ""
    note = _text(row, "note") or ""
    occurred_at_us = None
    if "occurred_at" in values and not is_blank(values["occurred_at"]):
        occurred_at_us = time_us_of(time_in(row, "occurred_at"))
    # Different orders would share a reference that was rounded to `1.2E+11`.
    if "E+" in reference and _SHORTENED.fullmatch(reference):
        raise InvalidRequest(
            Message(
                "the spreadsheet program has shortened the reference to {reference!r:.60}; format "
                "the column as text, and enter the references again",
                reference=reference,
            )
        )
    about = Metadata(reason, reference, note, occurred_at_us)
    commands.check_metadata(about)
    return about


def _with_record(parsed: ImportRow, row: Row) -> ImportRow:
    """Add what a row says about its purchase order or shipment. Raises InvalidRequest."""
    if str(row.values.get("against", "")).casefold() == NO_RECORD:
        return msgspec.structs.replace(parsed, against=NO_RECORD)
    filled = [role for role in sorted(_OF_RECORD) if not is_blank(row.values.get(role))]
    parsed = msgspec.structs.replace(parsed, **{role: _text(row, role) for role in filled})
    commands.check_metadata(Metadata(reference=parsed.against))
    return parsed


def _read_item(row: Row) -> ImportRow:
    """Parse a row of an `items` file, with the same validation as a call of `put_item`."""
    sku = _sku(row)
    components = _json_object(row, "components")
    written_parts = {}
    if isinstance(components, dict):
        for part, value in components.items():
            amount = amount_of(value, "components")
            if isinstance(amount, UnreadNumber):
                written_parts[part] = amount.text
        components = components | dict.fromkeys(written_parts, 1)
    call = calls.put_item(
        sku,
        name=_text(row, "name"),
        unit=_text(row, "unit"),
        scale=_scale(row),
        attributes=_json_object(row, "attributes"),
        components=components,
        discontinued=_bool(row, "discontinued"),
    )
    item, *further = call.operations
    assert isinstance(item, PutItem)
    if not further:
        return ImportRow(row.line, sku, item=item)
    (kit,) = further
    assert isinstance(kit, commands.SetComponents)
    return ImportRow(row.line, sku, item=item, kit=kit, written_parts=written_parts or None)


# --- operations -------------------------------------------------------------------------------

Op: TypeAlias = tuple[Operation, Sequence[ImportRow]]
"""An operation and the rows that it was built from."""
type _Build = Callable[[tuple[LineRow, ...], str, Metadata], Operation]


def _with_defaults(about: Metadata, common: Metadata) -> Metadata:
    """Complete a row's metadata with that of the import. Most rows have none of their own."""
    return common if about == NO_METADATA else with_defaults(about, common)


def _merged(build: _Build, rows: Sequence[ImportRow], common: Metadata) -> list[Op]:
    """Merge adjacent rows with the same metadata into one operation, to keep the command small.

    Only adjacent rows are merged, because movements must apply in the order of the file. Lines
    name their own location only if the operation's location does not cover them all.
    """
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


def _deliveries(rows: Sequence[ImportRow], common: Metadata) -> list[Op]:
    """Receive the rows. A corrected delivery takes its surplus back with an adjustment."""
    ops: list[Op] = []
    for is_surplus, group in groupby(rows, lambda row: row.quantity < 0):
        if is_surplus:
            correction = msgspec.structs.replace(common, reason=DELIVERY_CORRECTED)
            ops += _merged(commands.Adjust, list(group), correction)
        else:
            ops += _merged(commands.Receive, list(group), common)
    return ops


def _purchase(lines: tuple[LineRow, ...], location: str, about: Metadata) -> Operation:
    """Build the sale of an order's lines, with the reason `sold` unless the file gives one."""
    if not about.reason:
        about = msgspec.structs.replace(about, reason="sold")
    return commands.Ship(lines, location, about)


def _items(rows: Sequence[ImportRow], common: Metadata) -> list[Op]:
    """Return the operation that each row of items already holds, with the import's metadata."""
    ops: list[Op] = []
    for row in rows:
        if row.item is not None:
            ops.append((msgspec.structs.replace(row.item, about=common), (row,)))
    return ops


def _levels(rows: Sequence[ImportRow], common: Metadata) -> list[Op]:
    """Overwrite the level of each row, whatever it holds.

    No level can be set below 0, so a negative figure is followed by an adjustment of the same time.
    """
    ops: list[Op] = []
    for row in rows:
        about = _with_defaults(row.about, common)
        on_hand = max(0, row.quantity)
        level = commands.SetOnHand(row.sku, on_hand, row.location, force=True, about=about)
        ops.append((level, (row,)))
        if row.quantity < 0:
            about = msgspec.structs.replace(about, reason=LISTED_SHORTFALL)
            adjustment = commands.Adjust((LineRow(row.sku, row.quantity),), row.location, about)
            ops += [(operation, (row,)) for operation in all_happened([adjustment], True)]
    return ops


def _counted(count: int, rows: Sequence[ImportRow], common: Metadata) -> list[Op]:
    """Record each item's sum at the time of its first row with units.

    Its earliest and latest rows are added as parts of 0. The servers can thus tell whether goods
    moved meanwhile, although a file of scans has too many times for one operation each.
    """
    rows_by_sku: dict[str, list[ImportRow]] = {}
    for row in sorted(rows, key=_counted_at):
        rows_by_sku.setdefault(row.sku, []).append(row)
    sums: dict[Metadata, list[ImportRow]] = {}
    parts: dict[Metadata, list[ImportRow]] = {}
    for shelves in rows_by_sku.values():
        first = next((row for row in shelves if row.quantity), shelves[-1])
        sums.setdefault(first.about, []).extend(shelves)
        for row in (shelves[0], shelves[-1]):
            if row.about != first.about:
                parts.setdefault(row.about, []).append(row)
    ops: list[Op] = []
    for about, group in sums.items():
        counted: dict[str, int] = {}
        for row in group:
            counted[row.sku] = counted.get(row.sku, 0) + row.quantity
        lines = tuple([LineRow(sku, quantity) for sku, quantity in counted.items()])
        ops.append((commands.RecordCount(count, lines, _with_defaults(about, common)), group))
    for about, group in parts.items():
        lines = tuple([LineRow(row.sku, 0) for row in group])
        ops.append((commands.AddToCount(count, lines, _with_defaults(about, common)), group))
    return ops


def _counted_at(row: ImportRow) -> float:
    """Return the time of a count for sorting. A row without a time is counted now."""
    time_us = row.about.occurred_at_us
    return inf if time_us is None else time_us


@frozen
class FileKind:
    """One kind of import: its columns, its validation and the operations that it produces."""

    name: ImportKind
    right: str
    """The right that a credential needs for this kind of import."""
    wanted: Wanted
    ops: Callable[[Sequence[ImportRow], Metadata], list[Op]]
    """Converts rows to operations, given default metadata for all of them."""
    count: int | None = None
    """Id of the stocktake that the rows belong to."""
    location: str | None = MAIN
    """Location of the rows that name none, or None if all must. A stocktake allows no other."""
    allows_negative_stock: bool = False
    """Whether negative stock is valid for now. `ListedStock` treats it once lots are added up."""
    can_be_short: bool = False
    """Whether negative stock could be booked as a shortfall."""

    def read(self, row: Row) -> ImportRow:
        """Parse a row. Raises NothingToDo, LocationMissing or InvalidRequest."""
        if self.name == "items":
            return _read_item(row)
        values = row.values
        cell = values.get(self.wanted.amount)
        column = values.get("column", self.wanted.amount)
        # Most quantities are a few digits, which need no pattern.
        is_simple = type(cell) is str and cell.isdecimal() and cell.isascii() and len(cell) < 19
        if not is_simple and is_blank(cell):
            if self.name == "orders":
                raise InvalidRequest(
                    Message(
                        "{column} is missing; enter a number or delete the line",
                        column=role_name(column),
                    )
                )
            raise NothingToDo(NO_QUANTITY)
        sku = _sku(row)
        amount = int(str(cell)) if is_simple else amount_of(cell, column)
        location = _text(row, "location") or self.location
        if not location:
            raise LocationMissing
        rules.check_sku(sku)
        if location != self.location:
            if self.count is not None:
                raise InvalidRequest(
                    Message(
                        "this line is for location {location!r:.60}, but the stocktake covers only "
                        "{covered!r}; correct the location or delete the line",
                        location=location,
                        covered=self.location,
                    )
                )
            rules.check_location(location)
        unit = _text(row, "unit") or ""
        about = _about(row)
        has_location = bool(values.get("location"))
        if isinstance(amount, UnreadNumber):
            parsed = ImportRow(
                row.line,
                sku,
                location,
                written=amount.text,
                unit=unit,
                about=about,
                has_location=has_location,
            )
        else:
            parsed = ImportRow(
                row.line, sku, location, amount, unit=unit, about=about, has_location=has_location
            )
        if not _OF_RECORD.isdisjoint(values):
            parsed = _with_record(parsed, row)
        if "is_in_packs" in values:
            return msgspec.structs.replace(parsed, is_in_packs=True)
        return parsed

    def check(self, quantity: int) -> None:
        """Validate a quantity. Raises NothingToDo or InvalidRequest."""
        if self.wanted.subject == "stock":
            if quantity >= 0:
                rules.check_level(quantity)
            elif not self.allows_negative_stock:
                raise self.negative_stock_error(quantity)
        elif quantity == 0:
            if self.name != "expect":  # There, 0 removes a line.
                raise NothingToDo(ZERO_QUANTITY)
        elif self.name == "adjust":
            rules.check_delta(quantity)
        elif self.name == "receive" and quantity < 0:
            text = Message("a received quantity cannot be negative ({quantity})", quantity=quantity)
            adjust = answer(
                Message("import the file as adjustments, which may be negative"), kind="adjust"
            )
            raise UnclearQuantity.of(Question("kind", "negative", text, (adjust,)))
        elif self.name == "expect":
            rules.check_quantity(quantity)
        else:
            rules.check_quantity(abs(quantity))  # A return is negative.

    def negative_stock_error(self, quantity: int) -> UnclearQuantity:
        """Ask what to book, because negative stock can also reveal a wrongly chosen column."""
        text = Message(
            "the on-hand quantity cannot be negative ({quantity}). Some systems use negative stock "
            "for backorders; recount the item or enter 0.",
            quantity=quantity,
        )
        answers = [answer(Message("count negative stock as 0"), negative_stock="zero")]
        if self.can_be_short:
            label = Message("book negative stock as a shortfall, because those goods are owed")
            answers.append(answer(label, negative_stock="shortfall"))
        return UnclearQuantity.of(Question("negative_stock", "", text, tuple(answers)))


FILE_KINDS = (
    FileKind("items", "catalogue", ROLES["items"], _items),
    FileKind("receive", "receive", ROLES["receive"], _deliveries),
    FileKind("expect", "receive", ROLES["expect"], lambda rows, common: []),  # It has no batches.
    FileKind("adjust", "count", ROLES["adjust"], partial(_merged, commands.Adjust)),
    FileKind("set", "count", ROLES["set"], _levels),
    FileKind("orders", "sell", ROLES["orders"], partial(_merged, _purchase)),
)


def kind_of(name: str, count: Count | None) -> FileKind:
    """Return the kind of import called `name`, or raise InvalidRequest."""
    if (name == "count") != (count is not None):
        raise InvalidRequest(
            Message(
                "an import of counts requires a stocktake, and no other kind of import accepts one"
            )
        )
    if count is not None:
        ops = partial(_counted, count.id)
        return FileKind("count", "count", ROLES["count"], ops, count.id, count.location)
    for kind in FILE_KINDS:
        if kind.name == name:
            return kind
    names = ", ".join([kind.name for kind in FILE_KINDS])
    raise InvalidRequest(
        Message("kind must be {names} or count, not {name!r:.60}", names=names, name=name)
    )
