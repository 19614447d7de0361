"""The log format of commands, with one declaration per operation. Tags are append-only.

A command is a list of operations that are applied atomically, encoded as a MessagePack array. Every
client method except `execute` builds a command with a single operation. The result of applying a
command is an `outcomes.Outcome`.
"""

# Do not add `from __future__ import annotations`: msgspec would have to compile every annotation on
# each import.
from collections.abc import Callable, Sequence
from enum import IntEnum
from functools import reduce
from operator import or_
from typing import TYPE_CHECKING, TypeAlias

import msgspec

from distinv.config import Limits
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.barcodes import BARCODES_MAX
from distinv.inventory.protocol.declarations import OPERATION_SINCE as OPERATION_SINCE
from distinv.inventory.protocol.declarations import (
    Across,
    ArrayStruct,
    BaseOperation,
    ItemEntry,
    LocationEntry,
    NewStocktake,
    OfCommand,
    OfReservation,
    OfStocktake,
    Stock,
    Target,
    operation,
    require_all,
)
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.inventory.protocol.rules import (
    LIMITS,
    check_bound,
    check_delta,
    check_field,
    check_level,
    check_location,
    check_number,
    check_quantity,
    check_sku,
    check_version,
)
from distinv.model import MAIN, AttributeValue
from distinv.wire.versions import Since


class LineRow(ArrayStruct, frozen=True):
    sku: str
    quantity: int
    location: str | None = None
    """Location of this line, or None to use the operation's location."""


class NeverLate(ArrayStruct, frozen=True):
    """The time of a movement that must change the stock even if a count has followed it."""

    occurred_at_us: int | None


class Metadata(ArrayStruct, frozen=True):
    """Caller-supplied details that are recorded in the ledger with an operation."""

    reason: str = ""
    reference: str = ""
    note: str = ""
    occurred: int | NeverLate | None = None
    """Time of the event. `NeverLate` needs protocol 3."""

    @property
    def occurred_at_us(self) -> int | None:
        at = self.occurred
        return at.occurred_at_us if isinstance(at, NeverLate) else at


NO_METADATA = Metadata()


class Kind(IntEnum):
    """Kind of a ledger effect. The numbers are stored on disk, so only append new ones."""

    RECEIVE = 1
    SHIP = 2
    ADJUST = 3
    SET_ON_HAND = 4
    TRANSFER = 5
    PUT_ITEM = 6
    DELETE_ITEM = 7
    PUT_LOCATION = 8
    DELETE_LOCATION = 9
    RESERVE = 10
    EXTEND = 11
    COMMIT = 12
    RELEASE = 13
    FULFILL = 14
    EXPIRE = 15
    OPEN_COUNT = 16
    RECORD_COUNT = 17
    APPLY_COUNT = 18
    DISCARD_COUNT = 19
    REVERSE = 20
    SET_THRESHOLDS = 21
    LOW_STOCK = 22
    """Signals that an item's stock is low.

    This signal, `OUT_OF_STOCK` and `BACK_IN_STOCK` are recorded after the effects that caused them.
    """
    OUT_OF_STOCK = 23
    BACK_IN_STOCK = 24
    KEY = 25
    """Records the idempotency key of the command."""
    ARCHIVE = 26
    AMEND = 27
    BACKORDER = 28
    BACKORDER_READY = 29
    """Signals that the goods for a waiting reservation are there."""
    ALREADY_COUNTED = 30
    """Cancels a late movement that a physical count already contains; see `apply.late`."""
    REVISE_COUNT = 31
    """Changes lines of an open stocktake as a side effect of another operation."""
    REMOVE_FROM_COUNT = 32


# --- operations -------------------------------------------------------------------------------


@operation(since=1, right="catalogue", kind=Kind.PUT_ITEM, reason=None, across=Across.IN_PARTS)
class PutItem(BaseOperation, frozen=True, tag=1):
    """Create or update a catalog entry. Fields that are None keep their current value."""

    sku: str
    name: str | None = None
    unit: str | None = None
    scale: int | None = None
    attributes: dict[str, AttributeValue] | None = None
    discontinued: bool | None = None
    if_version: int | None = None
    """Required version of the item; 0 requires that the item does not exist."""
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_sku(self.sku, limits)
        if self.name is not None:
            check_field(Reason.NAME_TEXT, self.name, limits.name_chars)
        if self.unit is not None:
            check_field(Reason.UNIT_TEXT, self.unit, limits.reason_chars)
            if not self.unit:
                raise error_of(Reason.NO_UNIT)
        scale = self.scale
        if scale is not None and (type(scale) is not int or not 0 <= scale <= limits.scale_max):
            raise error_of(Reason.SCALE, limits.scale_max)
        if self.if_version is not None:
            check_version(self.if_version)
        if self.attributes is not None:
            _check_attributes(self.attributes, limits)

    def touches(self) -> Sequence[Target]:
        return [ItemEntry(self.sku, may_create=True)]


@operation(since=1, right="catalogue", kind=Kind.DELETE_ITEM, reason=None, across=Across.REJECTED)
class DeleteItem(BaseOperation, frozen=True, tag=2):
    sku: str
    if_version: int | None = None
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_sku(self.sku, limits)
        if self.if_version is not None:
            check_version(self.if_version)

    def touches(self) -> Sequence[Target]:
        return [ItemEntry(self.sku)]


@operation(since=1, right="catalogue", kind=Kind.PUT_LOCATION, reason=None, across=Across.IN_PARTS)
class PutLocation(BaseOperation, frozen=True, tag=3):
    name: str
    sellable: bool = True
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_location(self.name, limits)

    def touches(self) -> Sequence[Target]:
        return [LocationEntry(self.name)]


@operation(
    since=1, right="catalogue", kind=Kind.DELETE_LOCATION, reason=None, across=Across.IN_PARTS
)
class DeleteLocation(BaseOperation, frozen=True, tag=4):
    name: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_location(self.name, limits)

    def touches(self) -> Sequence[Target]:
        return [LocationEntry(self.name)]


@operation(
    since=1,
    right="receive",
    kind=Kind.RECEIVE,
    reason="received",
    across=Across.IN_PARTS,
    may_be_late=True,
    bounded=True,
)
class Receive(BaseOperation, frozen=True, tag=5):
    lines: tuple[LineRow, ...]
    location: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        _check_lines(self.lines, limits, check_quantity)
        if self.location != MAIN:
            check_location(self.location, limits)

    def touches(self) -> Sequence[Target]:
        return _stock_of(self.lines, self.location, +1)


@operation(
    since=1,
    right="sell",
    kind=Kind.SHIP,
    reason="other",
    across=Across.AS_ORDER,
    may_be_late=True,
    bounded=True,
)
class Ship(BaseOperation, frozen=True, tag=6):
    lines: tuple[LineRow, ...]
    location: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        _check_lines(self.lines, limits, check_quantity)
        if self.location != MAIN:
            check_location(self.location, limits)

    def touches(self) -> Sequence[Target]:
        return _stock_of(self.lines, self.location, -1)


@operation(
    since=1,
    right="count",
    kind=Kind.ADJUST,
    reason="correction",
    across=Across.IN_PARTS,
    may_be_late=True,
    bounded=True,
)
class Adjust(BaseOperation, frozen=True, tag=7):
    """Change on-hand stock by signed quantities."""

    lines: tuple[LineRow, ...]
    location: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        _check_lines(self.lines, limits, check_delta)
        if self.location != MAIN:
            check_location(self.location, limits)

    def touches(self) -> Sequence[Target]:
        return _stock_of(self.lines, self.location, +1)


@operation(
    since=1,
    right="count",
    kind=Kind.SET_ON_HAND,
    reason="correction",
    across=Across.IN_PARTS,
    may_be_late=False,
)
class SetOnHand(BaseOperation, frozen=True, tag=8):
    """Set the on-hand quantity. Requires exactly one of `if_version`, `if_on_hand` and `force`."""

    sku: str
    quantity: int
    location: str
    if_version: int | None = None
    if_on_hand: int | None = None
    force: bool = False
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_sku(self.sku, limits)
        check_location(self.location, limits)
        check_level(self.quantity, limits)
        conditions = (self.if_version is not None) + (self.if_on_hand is not None)
        if conditions + self.force != 1:
            raise error_of(Reason.CONDITIONS)
        if self.if_version is not None:
            check_version(self.if_version)
        if self.if_on_hand is not None:
            check_level(self.if_on_hand, limits)

    def touches(self) -> Sequence[Target]:
        return [Stock(self.sku, self.location, on_hand=self.quantity)]


@operation(
    since=1,
    right="receive",
    kind=Kind.TRANSFER,
    reason="transfer",
    across=Across.IN_PARTS,
    may_be_late=True,
    bounded=True,
)
class Transfer(BaseOperation, frozen=True, tag=9):
    """Move stock between two locations. The lines must not specify their own location."""

    lines: tuple[LineRow, ...]
    source: str
    destination: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        _check_lines(self.lines, limits, check_quantity, Reason.TRANSFER_LINE)
        check_location(self.source, limits)
        check_location(self.destination, limits)
        if self.source == self.destination:
            raise error_of(Reason.SAME_LOCATION)

    def touches(self) -> Sequence[Target]:
        return [
            Stock(line.sku, location, sign * line.quantity)
            for line in self.lines
            for location, sign in ((self.source, -1), (self.destination, +1))
        ]


@operation(
    since=1, right="sell", kind=Kind.RESERVE, reason=None, across=Across.REJECTED, bounded=True
)
class Reserve(BaseOperation, frozen=True, tag=10):
    """Reserve units until `ttl_us` after the time of the command."""

    lines: tuple[LineRow, ...]
    location: str
    ttl_us: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        _check_lines(self.lines, limits, check_quantity)
        check_location(self.location, limits)
        _check_ttl(self.ttl_us, limits)

    def touches(self) -> Sequence[Target]:
        return _stock_of(self.lines, self.location, -1)


@operation(
    since=1, right="sell", kind=Kind.EXTEND, reason=None, across=Across.REJECTED, bounded=True
)
class Extend(BaseOperation, frozen=True, tag=11):
    """Extend a reservation so that it lasts at least `ttl_us` longer, counted from now."""

    reservation: int
    ttl_us: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.RESERVATION_NUMBER, self.reservation)
        _check_ttl(self.ttl_us, limits)

    def touches(self) -> Sequence[Target]:
        return [OfReservation(self.reservation)]


@operation(
    since=1, right="sell", kind=Kind.COMMIT, reason=None, across=Across.REJECTED, bounded=True
)
class Commit(BaseOperation, frozen=True, tag=12):
    """Commit a reservation, so that it no longer expires."""

    reservation: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.RESERVATION_NUMBER, self.reservation)

    def touches(self) -> Sequence[Target]:
        return [OfReservation(self.reservation)]


@operation(
    since=1, right="sell", kind=Kind.RELEASE, reason=None, across=Across.REJECTED, bounded=True
)
class Release(BaseOperation, frozen=True, tag=13):
    reservation: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.RESERVATION_NUMBER, self.reservation)

    def touches(self) -> Sequence[Target]:
        return [OfReservation(self.reservation)]


@operation(
    since=1,
    right="sell",
    kind=Kind.FULFILL,
    reason="sold",
    across=Across.REJECTED,
    may_be_late=True,
    bounded=True,
)
class Fulfill(BaseOperation, frozen=True, tag=14):
    """Ship the reserved units, which removes them from `on_hand`."""

    reservation: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.RESERVATION_NUMBER, self.reservation)

    def touches(self) -> Sequence[Target]:
        return [OfReservation(self.reservation)]


@operation(since=1, right="count", kind=Kind.OPEN_COUNT, reason=None, across=Across.REJECTED)
class OpenCount(BaseOperation, frozen=True, tag=15):
    location: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_location(self.location, limits)

    def touches(self) -> Sequence[Target]:
        return [NewStocktake(self.location)]


@operation(
    since=1,
    right="count",
    kind=Kind.RECORD_COUNT,
    reason=None,
    across=Across.REJECTED,
    bounded=True,
)
class RecordCount(BaseOperation, frozen=True, tag=16):
    """Record counted quantities, which may be 0. The lines must not specify a location."""

    count: int
    lines: tuple[LineRow, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)
        _check_lines(self.lines, limits, check_level, Reason.COUNT_LINE)
        sums: dict[str, int] = {}
        for line in self.lines:
            sums[line.sku] = sums.get(line.sku, 0) + line.quantity
            check_level(sums[line.sku], limits)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(
    since=1,
    right="count",
    kind=Kind.APPLY_COUNT,
    reason="count",
    across=Across.REJECTED,
    may_be_late=False,
)
class ApplyCount(BaseOperation, frozen=True, tag=17):
    count: int
    release_held: bool = False
    """Whether to release held reservations if the counted stock cannot cover them.

    The newest reservations are released first.
    """
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(since=1, right="count", kind=Kind.DISCARD_COUNT, reason=None, across=Across.REJECTED)
class DiscardCount(BaseOperation, frozen=True, tag=18):
    count: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(
    since=1,
    right="count",
    kind=Kind.REVERSE,
    reason="correction",
    across=Across.REJECTED,
    may_be_late=True,
)
class Reverse(BaseOperation, frozen=True, tag=19):
    """Undo all stock movements of the command at `seq`."""

    seq: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.SEQ_NUMBER, self.seq)

    def touches(self) -> Sequence[Target]:
        return [OfCommand(self.seq)]


@operation(
    since=1, right="catalogue", kind=Kind.SET_THRESHOLDS, reason=None, across=Across.IN_PARTS
)
class SetThresholds(BaseOperation, frozen=True, tag=20):
    sku: str
    reorder_point: int | None
    """New reorder point, or None to turn off the item's stock signals."""
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_sku(self.sku, limits)
        if self.reorder_point is not None:
            check_level(self.reorder_point, limits)

    def touches(self) -> Sequence[Target]:
        return [ItemEntry(self.sku)]


@operation(since=3, right="catalogue", kind=Kind.PUT_LOCATION, reason=None, across=Across.IN_PARTS)
class EnsureLocation(BaseOperation, frozen=True, tag=21):
    """Create a sellable location if it does not exist. An existing location is left unchanged."""

    name: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_location(self.name, limits)

    def touches(self) -> Sequence[Target]:
        return [LocationEntry(self.name)]


@operation(since=3, right="operate", kind=Kind.ARCHIVE, reason=None, across=Across.REJECTED)
class Archive(BaseOperation, frozen=True, tag=22):
    """Remove the history up to and including the command at `seq`, which a file has saved.

    This operation has no public builder, so that nothing is removed without such a file.
    """

    seq: int
    fingerprint: int
    """The `history.fingerprint` of the command at `seq` in the file."""
    after_seq: int
    """The seq after which the file's history begins."""
    step_lines: int = 1_000
    """Number of lines to remove per log entry. The default takes about 10 ms."""
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        if not (0 <= self.after_seq <= self.seq < 2**62 and 1 <= self.step_lines <= _STEP_MAX):
            raise error_of(Reason.ARCHIVE_RANGE)

    def touches(self) -> Sequence[Target]:
        return []


_STEP_MAX = 10_000


class Sourcing(ArrayStruct, frozen=True):
    """The rules for choosing the locations from which an order is taken."""

    locations: tuple[str, ...] | None
    """Candidates in order of preference, or None to use the operation's location.

    If there are candidates, the operation's location is empty.
    """
    split: bool
    keep: int
    """Number of available units to leave at each level."""

    def check(self, lines: tuple[LineRow, ...], location: str, limits: Limits) -> None:
        _check_lines(lines, limits, check_quantity)
        check_bound("keep", self.keep, limits)
        if self.locations is None:
            check_location(location, limits)
            return
        if not self.locations or location != "":
            raise error_of(Reason.LOCATIONS)
        if len(lines) * len(self.locations) > (most := 4 * limits.lines_per_command):
            raise error_of(Reason.TOO_MANY_CHOICES, most)
        for name in self.locations:
            check_location(name, limits)

    def touches(self, lines: tuple[LineRow, ...], location: str) -> Sequence[Target]:
        if self.locations is None:
            return _stock_of(lines, location, -1)
        return [
            Stock(line.sku, name)
            for line in lines
            for name in ((line.location,) if line.location else self.locations)
        ]


@operation(
    since=3, right="sell", kind=Kind.SHIP, reason="other", across=Across.REJECTED, may_be_late=True
)
class ShipFrom(BaseOperation, frozen=True, tag=23):
    """`Ship`, with a choice of locations or a safety stock."""

    lines: tuple[LineRow, ...]
    location: str
    sourcing: Sourcing
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        self.sourcing.check(self.lines, self.location, limits)

    def touches(self) -> Sequence[Target]:
        return self.sourcing.touches(self.lines, self.location)


@operation(since=3, right="sell", kind=Kind.RESERVE, reason=None, across=Across.REJECTED)
class ReserveFrom(BaseOperation, frozen=True, tag=24):
    """`Reserve`, with a choice of locations, a safety stock or an immediate commit."""

    lines: tuple[LineRow, ...]
    location: str
    sourcing: Sourcing
    ttl_us: int | None
    """Time until the reservation expires, or None to commit it at once."""
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        self.sourcing.check(self.lines, self.location, limits)
        if self.ttl_us is not None:
            _check_ttl(self.ttl_us, limits)

    def touches(self) -> Sequence[Target]:
        return self.sourcing.touches(self.lines, self.location)


@operation(since=3, right="sell", kind=Kind.AMEND, reason=None, across=Across.REJECTED)
class Amend(BaseOperation, frozen=True, tag=25):
    """Replace the open lines of a reservation. Lines with a quantity of 0 are dropped."""

    reservation: int
    lines: tuple[LineRow, ...]
    if_version: int | None = None
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.RESERVATION_NUMBER, self.reservation)
        if not any(line.quantity != 0 for line in self.lines):
            raise error_of(Reason.NOTHING_STAYS_OPEN)
        _check_lines(self.lines, limits, _check_quantity_or_zero)
        if self.if_version is not None:
            check_version(self.if_version)

    def touches(self) -> Sequence[Target]:
        named = [Stock(line.sku, line.location) for line in self.lines if line.location]
        others = [ItemEntry(line.sku) for line in self.lines if not line.location]
        return [OfReservation(self.reservation), *named, *others]


@operation(
    since=3,
    right="sell",
    kind=Kind.FULFILL,
    reason="sold",
    across=Across.REJECTED,
    may_be_late=True,
)
class FulfillLines(BaseOperation, frozen=True, tag=26):
    """Ship a part of a reservation."""

    reservation: int
    lines: tuple[LineRow, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.RESERVATION_NUMBER, self.reservation)
        _check_lines(self.lines, limits, check_quantity)

    def touches(self) -> Sequence[Target]:
        return [_part_of(self.reservation, self.lines)]


@operation(since=3, right="sell", kind=Kind.RELEASE, reason=None, across=Across.REJECTED)
class ReleaseLines(BaseOperation, frozen=True, tag=27):
    """Release a part of a reservation."""

    reservation: int
    lines: tuple[LineRow, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.RESERVATION_NUMBER, self.reservation)
        _check_lines(self.lines, limits, check_quantity)

    def touches(self) -> Sequence[Target]:
        return [_part_of(self.reservation, self.lines)]


@operation(since=3, right="sell", kind=Kind.BACKORDER, reason=None, across=Across.REJECTED)
class Backorder(BaseOperation, frozen=True, tag=28):
    """Create a reservation that waits for its goods."""

    lines: tuple[LineRow, ...]
    location: str
    at_most: int | None = None
    """Maximum number of units that may wait for each level, including those of this order."""
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        _check_lines(self.lines, limits, check_quantity)
        check_location(self.location, limits)
        if self.at_most is not None:
            check_bound("at_most", self.at_most, limits)

    def touches(self) -> Sequence[Target]:
        return _stock_of(self.lines, self.location, 0)


@operation(
    since=3,
    right="count",
    kind=Kind.REVERSE,
    reason="correction",
    across=Across.REJECTED,
    may_be_late=True,
)
class ReverseLines(BaseOperation, frozen=True, tag=29):
    """Undo a part of the command at `seq`, or all that remains of it if there are no lines."""

    seq: int
    lines: tuple[LineRow, ...]
    destination: str | None = None
    """Location that receives the goods of a sale, or None for the locations that they left."""
    restock: bool = True
    about: Metadata = NO_METADATA

    @property
    def is_elsewhere(self) -> bool:
        """Whether the goods do not go back to the locations that they left."""
        return self.destination is not None or not self.restock

    def check(self, limits: Limits) -> None:
        check_number(Reason.SEQ_NUMBER, self.seq)
        if self.lines:
            _check_lines(self.lines, limits, check_quantity)
        if self.destination is not None:
            check_location(self.destination, limits)
            if not self.restock:
                raise error_of(Reason.LOCATION_WITHOUT_RESTOCK)

    def touches(self) -> Sequence[Target]:
        return [OfCommand(self.seq, self.destination)]


@operation(since=3, right="count", kind=Kind.RECORD_COUNT, reason=None, across=Across.REJECTED)
class AddToCount(BaseOperation, frozen=True, tag=30):
    """`RecordCount`, but adding to the quantities that were already recorded."""

    count: int
    lines: tuple[LineRow, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        RecordCount(self.count, self.lines).check(limits)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(since=3, right="count", kind=Kind.REMOVE_FROM_COUNT, reason=None, across=Across.REJECTED)
class RemoveFromCount(BaseOperation, frozen=True, tag=31):
    count: int
    skus: tuple[str, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)
        _check_lines(tuple([LineRow(sku, 1) for sku in self.skus]), limits, check_quantity)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(since=3, right="catalogue", kind=Kind.PUT_ITEM, reason=None, across=Across.IN_PARTS)
class PutItemWithBarcodes(BaseOperation, frozen=True, tag=32):
    """`PutItem`, which also replaces the item's barcodes."""

    sku: str
    name: str | None
    unit: str | None
    scale: int | None
    attributes: dict[str, AttributeValue] | None
    discontinued: bool | None
    if_version: int | None
    barcodes: tuple[str, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        PutItem(*msgspec.structs.astuple(self)[:-2]).check(limits)
        if len(self.barcodes) > BARCODES_MAX:
            raise error_of(Reason.TOO_MANY_BARCODES, BARCODES_MAX)
        for code in self.barcodes:
            check_field(Reason.BARCODE_TEXT, code, limits.sku_chars)
            if not code.strip():
                raise error_of(Reason.EMPTY_BARCODE)

    def touches(self) -> Sequence[Target]:
        return [ItemEntry(self.sku, may_create=True)]


@operation(
    since=3,
    right="count",
    kind=Kind.APPLY_COUNT,
    reason="count",
    across=Across.REJECTED,
    may_be_late=False,
)
class ApplyCountIfUnchanged(BaseOperation, frozen=True, tag=33):
    """`ApplyCount`, but only if the stocktake still has the version that was reviewed."""

    count: int
    release_held: bool
    if_version: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)
        check_version(self.if_version)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(
    since=4, right="sell", kind=Kind.RELEASE, reason=None, across=Across.REJECTED, bounded=True
)
class ReleaseIfHeld(BaseOperation, frozen=True, tag=34):
    """`Release`, but rejected unless the reservation is held, or has at most `commits` commits."""

    reservation: int
    commits: int = 0
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_bound("commits", self.commits, limits)
        check_number(Reason.RESERVATION_NUMBER, self.reservation)

    def touches(self) -> Sequence[Target]:
        return [OfReservation(self.reservation)]


require_all(BaseOperation.__subclasses__(), OPERATION_SINCE, "declare it with @operation(...)")

if TYPE_CHECKING:
    Operation: TypeAlias = BaseOperation
else:  # The decoder needs a union of the concrete types.
    Operation = reduce(or_, OPERATION_SINCE)


# --- commands ---------------------------------------------------------------------------------


class Command(ArrayStruct, frozen=True):
    """A list of operations. With a `key`, it takes effect only once even if it is resent."""

    operations: tuple[Operation, ...]
    key: str = ""

    @property
    def protocol(self) -> int:
        """The oldest protocol version that supports all of the command's operations."""
        newest = 1
        for each in self.operations:
            since = OPERATION_SINCE[type(each)]
            if type(each.about.occurred) is NeverLate:
                since = max(since, Since.ORDERS)
            if since > newest:
                newest = since
        return newest


_encode = msgspec.msgpack.Encoder().encode
_command_decoder = msgspec.msgpack.Decoder(Command)

encode_command: Callable[[Command], bytes] = _encode
decode_command: Callable[[bytes], Command] = _command_decoder.decode
"""Decode a command without validating it."""


def decode_command_untrusted(data: bytes, limits: Limits = LIMITS) -> Command:
    """Decode and validate a command.

    Raises only InvalidRequest and its subclasses. Their messages become part of the replicated
    state, so they must be identical on every server.
    """
    if len(data) > limits.batch_bytes:
        raise error_of(Reason.TOO_LONG, limits.batch_bytes)
    try:
        command = decode_command(data)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        raise error_of(Reason.NO_COMMAND) from None
    check_command(command, limits)
    return command


def kind_of(operations: Sequence[Operation]) -> str:
    """Return a command's name for metrics and traces, such as `ship`.

    A command with operations of different kinds is named `execute`.
    """
    kinds = {each.kind for each in operations}
    return kinds.pop().name.lower() if len(kinds) == 1 else "execute"


def is_from_later_release(data: bytes) -> bool:
    """Return whether a command that failed to decode seems to come from a later release.

    This is assumed if the data is valid MessagePack.
    """
    try:
        _command_decoder.decode(data)
    except msgspec.ValidationError:
        return True
    except (msgspec.MsgspecError, ValueError, RecursionError):
        pass
    return False


# --- checks -----------------------------------------------------------------------------------


def check_command(command: Command, limits: Limits = LIMITS) -> None:
    """Run all checks of a command that do not depend on the stock.

    Raises InvalidRequest, InvalidQuantity, InvalidSku, InvalidLocation or TooManyLines.
    """
    if not command.operations:
        raise error_of(Reason.NO_OPERATION)
    if command.key:
        check_key(command.key, limits)
    if len(command.operations) == 1:
        check_operation(command.operations[0], limits)  # This also checks the number of lines.
        return
    for each in command.operations:
        check_operation(each, limits)
    check_line_count(command.operations, limits)


def check_line_count(operations: Sequence[Operation], limits: Limits = LIMITS) -> None:
    """Raise TooManyLines if the operations together exceed the line limit."""
    count = sum([max(1, len(getattr(each, "lines", ()))) for each in operations])
    if count > limits.lines_per_command:
        raise error_of(Reason.TOO_MANY_LINES, limits.lines_per_command, count)


def check_operation(operation: Operation, limits: Limits = LIMITS) -> None:
    """Validate one operation. Raises the same errors as `check_command`."""
    if operation.about is not NO_METADATA:
        check_metadata(operation.about, limits)
    operation.check(limits)


def check_key(key: object, limits: Limits = LIMITS) -> None:
    """Raise InvalidRequest unless `key` is a valid idempotency key."""
    check_field(Reason.KEY_TEXT, key, limits.key_chars)
    if ":" in str(key) and parse_session_key(str(key)) is not None:
        raise error_of(Reason.KEY_OF_SESSION)


def session_key(session: int, number: int) -> str:
    """Return the implicit key of a command that was sent without an idempotency key.

    The key consists of the session id in 16 hex digits and the command number. This format is
    reserved, so explicit keys must not use it.
    """
    return f"s{session:016x}:{number}"


def parse_session_key(key: str) -> tuple[int, int] | None:
    """Return the session id and command number of a `session_key`, or None for other keys."""
    head, colon, tail = key.partition(":")
    if colon and len(head) == 17 and len(tail) <= 19 and tail.isascii() and tail.isdigit():
        digits = head[1:]
        if head[0] == "s" and all(digit in "0123456789abcdef" for digit in digits):
            return int(digits, 16), int(tail)
    return None


def check_metadata(about: Metadata, limits: Limits = LIMITS) -> None:
    """Raise InvalidRequest if a metadata field is invalid."""
    if about.reason:
        check_field(Reason.REASON_TEXT, about.reason, limits.reason_chars)
    if about.reference:
        check_field(Reason.REFERENCE_TEXT, about.reference, limits.reference_chars)
    if about.note:
        check_field(Reason.NOTE_TEXT, about.note, limits.note_chars)
    if about.occurred is not None and not -(2**63) <= (about.occurred_at_us or 0) < 2**63:
        raise error_of(Reason.OCCURRED_AT)


def _check_lines(
    lines: tuple[LineRow, ...],
    limits: Limits,
    check: Callable[[int, Limits], None],
    with_location: Reason | None = None,
) -> None:
    """Validate the lines, and call `check` on each quantity.

    To forbid lines that have their own location, pass the rejection reason as `with_location`.
    """
    count = len(lines)
    if not count:
        raise error_of(Reason.NO_LINE)
    if count > limits.lines_per_command:
        raise error_of(Reason.TOO_MANY_LINES, limits.lines_per_command, count)
    chars, most = limits.sku_chars, limits.quantity_max
    for line in lines:
        sku, quantity = line.sku, line.quantity
        # Check the common case inline to avoid a function call.
        plain = type(sku) is str and sku.isascii() and 0 < len(sku) <= chars and "\0" not in sku
        if not plain:
            check_sku(sku, limits)
        if type(quantity) is not int or not 1 <= quantity <= most:
            check(quantity, limits)
        if line.location is not None:
            if with_location is not None:
                raise error_of(with_location)
            check_location(line.location, limits)


def _check_quantity_or_zero(quantity: int, limits: Limits) -> None:
    if type(quantity) is not int or quantity != 0:
        check_quantity(quantity, limits)


def _check_attributes(attributes: dict[str, AttributeValue], limits: Limits) -> None:
    for name, value in attributes.items():
        check_field(Reason.ATTRIBUTE_NAME, name, limits.name_chars)
        if isinstance(value, str):
            check_field(Reason.ATTRIBUTE_TEXT, value, limits.attributes_bytes)
        elif value is not None and not isinstance(value, bool | int):
            raise InvalidRequest("An attribute value must be a str, an int, a bool or None.")
        elif isinstance(value, int) and not -(2**63) <= value < 2**63:
            raise error_of(Reason.ATTRIBUTE_RANGE)
    if len(_encode(attributes)) > limits.attributes_bytes:
        raise error_of(Reason.ATTRIBUTES_LONG, limits.attributes_bytes)


def _check_ttl(ttl_us: int, limits: Limits) -> None:
    if type(ttl_us) is not int or not 1 <= ttl_us <= limits.reservation_ttl_us:
        raise error_of(Reason.TTL, limits.reservation_ttl_us // 1_000_000)


def _part_of(reservation: int, lines: tuple[LineRow, ...]) -> OfReservation:
    named = [line.location for line in lines if line.location]
    return OfReservation(reservation, tuple(named) if len(named) == len(lines) else None)


def _stock_of(lines: tuple[LineRow, ...], location: str, sign: int) -> list[Stock]:
    return [Stock(line.sku, line.location or location, sign * line.quantity) for line in lines]
