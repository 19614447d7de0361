"""Commands as they stand in the log: one class for each operation. Tags are append-only.

A command is a list of operations that take effect together or not at all; every method of the
client but `execute` makes a list of one. It is encoded as a MessagePack array. What becomes of it
is an `outcomes.Outcome`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, TypeAlias

import msgspec

from distinv.config import Limits
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.refusals import Reason, error_of
from distinv.inventory.protocol.rules import (
    LIMITS,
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


class ArrayStruct(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An array of known length: what is too long is refused before anything nested is read."""


class LineRow(ArrayStruct, frozen=True):
    sku: str
    quantity: int
    location: str | None = None
    """None: the operation's."""


class About(ArrayStruct, frozen=True):
    """What a person wants to know about an operation later."""

    reason: str = ""
    reference: str = ""
    note: str = ""
    occurred_at_us: int | None = None


NOTHING = About()


# --- operations -------------------------------------------------------------------------------


class PutItem(ArrayStruct, frozen=True, tag=1):
    """Create or change a catalogue entry; None keeps what is there."""

    sku: str
    name: str | None = None
    unit: str | None = None
    scale: int | None = None
    attributes: dict[str, AttributeValue] | None = None
    discontinued: bool | None = None
    if_version: int | None = None
    """0: only when there is no such item."""
    about: About = NOTHING


class DeleteItem(ArrayStruct, frozen=True, tag=2):
    sku: str
    if_version: int | None = None
    about: About = NOTHING


class PutLocation(ArrayStruct, frozen=True, tag=3):
    name: str
    sellable: bool = True
    about: About = NOTHING


class DeleteLocation(ArrayStruct, frozen=True, tag=4):
    name: str
    about: About = NOTHING


class Receive(ArrayStruct, frozen=True, tag=5):
    lines: tuple[LineRow, ...]
    location: str
    about: About = NOTHING


class Ship(ArrayStruct, frozen=True, tag=6):
    lines: tuple[LineRow, ...]
    location: str
    about: About = NOTHING


class Adjust(ArrayStruct, frozen=True, tag=7):
    """The quantities are signed."""

    lines: tuple[LineRow, ...]
    location: str
    about: About = NOTHING


class SetOnHand(ArrayStruct, frozen=True, tag=8):
    """Exactly one of `if_version`, `if_on_hand` and `force` is given."""

    sku: str
    quantity: int
    location: str
    if_version: int | None = None
    if_on_hand: int | None = None
    force: bool = False
    about: About = NOTHING


class Transfer(ArrayStruct, frozen=True, tag=9):
    """The lines name no location of their own."""

    lines: tuple[LineRow, ...]
    source: str
    destination: str
    about: About = NOTHING


class Reserve(ArrayStruct, frozen=True, tag=10):
    """Set units aside until `ttl_us` after the command's time."""

    lines: tuple[LineRow, ...]
    location: str
    ttl_us: int
    about: About = NOTHING


class Extend(ArrayStruct, frozen=True, tag=11):
    """Hold at least until `ttl_us` after the command's time."""

    reservation: int
    ttl_us: int
    about: About = NOTHING


class Commit(ArrayStruct, frozen=True, tag=12):
    """From here on it has no deadline."""

    reservation: int
    about: About = NOTHING


class Release(ArrayStruct, frozen=True, tag=13):
    reservation: int
    about: About = NOTHING


class Fulfill(ArrayStruct, frozen=True, tag=14):
    """Take the units out of on_hand."""

    reservation: int
    about: About = NOTHING


class OpenCount(ArrayStruct, frozen=True, tag=15):
    location: str
    about: About = NOTHING


class RecordCount(ArrayStruct, frozen=True, tag=16):
    """The quantities are what was counted, 0 included; the lines name no location."""

    count: int
    lines: tuple[LineRow, ...]
    about: About = NOTHING


class ApplyCount(ArrayStruct, frozen=True, tag=17):
    count: int
    release_held: bool = False
    """Where less than is set aside would be left: release held reservations, newest first."""
    about: About = NOTHING


class DiscardCount(ArrayStruct, frozen=True, tag=18):
    count: int
    about: About = NOTHING


class Reverse(ArrayStruct, frozen=True, tag=19):
    """The opposite of all that the command at `seq` moved."""

    seq: int
    about: About = NOTHING


class SetThresholds(ArrayStruct, frozen=True, tag=20):
    sku: str
    reorder_point: int | None
    """None: nobody wants to be told any more."""
    about: About = NOTHING


class EnsureLocation(ArrayStruct, frozen=True, tag=21):
    """Create a sellable location unless it exists; an existing one is left as it is."""

    name: str
    about: About = NOTHING


Operation: TypeAlias = (
    PutItem
    | DeleteItem
    | PutLocation
    | DeleteLocation
    | Receive
    | Ship
    | Adjust
    | SetOnHand
    | Transfer
    | Reserve
    | Extend
    | Commit
    | Release
    | Fulfill
    | OpenCount
    | RecordCount
    | ApplyCount
    | DiscardCount
    | Reverse
    | SetThresholds
    | EnsureLocation
)


OPERATION_SINCE: dict[type[Operation], int] = {
    PutItem: 1,
    DeleteItem: 1,
    PutLocation: 1,
    DeleteLocation: 1,
    Receive: 1,
    Ship: 1,
    Adjust: 1,
    SetOnHand: 1,
    Transfer: 1,
    Reserve: 1,
    Extend: 1,
    Commit: 1,
    Release: 1,
    Fulfill: 1,
    OpenCount: 1,
    RecordCount: 1,
    ApplyCount: 1,
    DiscardCount: 1,
    Reverse: 1,
    SetThresholds: 1,
    EnsureLocation: 3,
}
"""The protocol since which each exists, for ever. A leader takes none before all servers are known
to speak that; a server that meets one that is not here stops, and has to be upgraded. An operation
that gets another field, or another meaning, becomes another operation."""


class Command(ArrayStruct, frozen=True):
    """The envelope. With a `key` it takes effect once, however often it is sent."""

    operations: tuple[Operation, ...]
    key: str = ""

    @property
    def protocol(self) -> int:
        """The oldest in which it can be carried out."""
        newest = 1
        for each in self.operations:
            since = OPERATION_SINCE[type(each)]
            if since > newest:
                newest = since
        return newest


_MANY_LINES = 4
"""From so many on it is cheaper to look at all of them together first."""

_SMALL_BYTES = 512
"""Commands of some lines; remembering longer ones could take much memory."""

_encode = msgspec.msgpack.Encoder().encode
_command_decoder = msgspec.msgpack.Decoder(Command)

encode_command: Callable[[Command], bytes] = _encode


def decode_command_untrusted(data: bytes, limits: Limits = LIMITS) -> Command:
    """Decode and check one command.

    Raises InvalidRequest and its subclasses only, with messages that are the same everywhere:
    they become part of the replicated state.
    """
    if len(data) <= _SMALL_BYTES:
        return _decode_small_untrusted(data, limits)
    return _decode_untrusted(data, limits)


def kind_of(operations: Sequence[Operation]) -> str:
    """A command's name for metrics and traces: `ship`, `put_item`, or `execute` for a mix."""
    kinds = {PutLocation if type(each) is EnsureLocation else type(each) for each in operations}
    return _snake_case(kinds.pop().__name__) if len(kinds) == 1 else "execute"


@lru_cache
def _snake_case(name: str) -> str:
    return "".join([f"_{char.lower()}" if char.isupper() else char for char in name]).lstrip("_")


def is_of_later_release(data: bytes) -> bool:
    """Whether these bytes, which are no command, are well-formed all the same.

    Then they are none of this release. Other bytes are a command in none.
    """
    try:
        _command_decoder.decode(data)
    except msgspec.ValidationError:
        return True
    except (msgspec.MsgspecError, ValueError, RecursionError):
        pass
    return False


@lru_cache(maxsize=1_024)
def _decode_small_untrusted(data: bytes, limits: Limits) -> Command:
    """A leader reads every command twice: as it comes, and once it is committed."""
    return _decode_untrusted(data, limits)


def _decode_untrusted(data: bytes, limits: Limits) -> Command:
    if len(data) > limits.batch_bytes:
        raise error_of(Reason.TOO_LONG, limits.batch_bytes)
    try:
        command = _command_decoder.decode(data)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        raise error_of(Reason.NO_COMMAND) from None
    check_command(command, limits)
    return command


# --- checks -----------------------------------------------------------------------------------


def check_command(command: Command, limits: Limits = LIMITS) -> None:
    """Everything about a command that can be told without looking at the stock.

    Raises InvalidRequest, InvalidQuantity, InvalidSku, InvalidLocation, TooManyLines.
    """
    if not command.operations:
        raise error_of(Reason.NO_OPERATION)
    if command.key:
        check_key(command.key, limits)
    if len(command.operations) == 1:
        check_operation(command.operations[0], limits)  # and how many lines it has
        return
    for operation in command.operations:
        check_operation(operation, limits)
    check_count(command.operations, limits)


def check_count(operations: Sequence[Operation], limits: Limits = LIMITS) -> None:
    """Raises TooManyLines when they have too many lines together."""
    count = sum([max(1, len(getattr(operation, "lines", ()))) for operation in operations])
    if count > limits.lines_per_command:
        raise error_of(Reason.TOO_MANY_LINES, limits.lines_per_command, count)


def check_operation(operation: Operation, limits: Limits = LIMITS) -> None:
    """Raises what `check_command` does."""
    if operation.about is not NOTHING:
        check_about(operation.about, limits)
    _CHECKS[type(operation)](operation, limits)


def check_key(key: object, limits: Limits = LIMITS) -> None:
    """Raises InvalidRequest."""
    check_field(Reason.KEY_TEXT, key, limits.key_chars)
    if ":" in str(key) and parse_session_key(str(key)) is not None:
        raise error_of(Reason.KEY_OF_SESSION)


def session_key(session: int, number: int) -> str:
    """The key of a command that was sent without one: its session in 16 hex digits, its number.

    The form is kept free: no explicit key may look like it.
    """
    return f"s{session:016x}:{number}"


def parse_session_key(key: str) -> tuple[int, int] | None:
    """The session and number that a `session_key` names, None for any other key."""
    head, colon, tail = key.partition(":")
    if colon and len(head) == 17 and len(tail) <= 19 and tail.isascii() and tail.isdigit():
        digits = head[1:]
        if head[0] == "s" and all(digit in "0123456789abcdef" for digit in digits):
            return int(digits, 16), int(tail)
    return None


def check_about(about: About, limits: Limits = LIMITS) -> None:
    """Raises InvalidRequest."""
    if about.reason:
        check_field(Reason.REASON_TEXT, about.reason, limits.reason_chars)
    if about.reference:
        check_field(Reason.REFERENCE_TEXT, about.reference, limits.reference_chars)
    if about.note:
        check_field(Reason.NOTE_TEXT, about.note, limits.note_chars)
    at = about.occurred_at_us
    if at is not None and not -(2**63) <= at < 2**63:
        raise error_of(Reason.OCCURRED_AT)


def _check_moves(operation: Receive | Ship | Adjust, limits: Limits) -> None:
    _check_lines(operation, limits, check_delta if type(operation) is Adjust else check_quantity)
    if operation.location != MAIN:
        check_location(operation.location, limits)


def _check_transfer(operation: Transfer, limits: Limits) -> None:
    _check_lines(operation, limits, check_quantity)
    check_location(operation.source, limits)
    check_location(operation.destination, limits)
    if operation.source == operation.destination:
        raise error_of(Reason.SAME_LOCATION)


def _check_lines(
    operation: Receive | Ship | Adjust | Transfer | Reserve | RecordCount,
    limits: Limits,
    check: Callable[[int, Limits], None],
) -> None:
    lines, count = operation.lines, len(operation.lines)
    if not count:
        raise error_of(Reason.NO_LINE)
    if count > limits.lines_per_command:
        raise error_of(Reason.TOO_MANY_LINES, limits.lines_per_command, count)
    if count >= _MANY_LINES and _are_plain(lines, limits):
        return
    chars, most = limits.sku_chars, limits.quantity_max
    for line in lines:
        sku, quantity = line.sku, line.quantity
        # What nearly every line is like is told here, without a call.
        plain = type(sku) is str and sku.isascii() and 0 < len(sku) <= chars and "\0" not in sku
        if not plain:
            check_sku(sku, limits)
        if type(quantity) is not int or not 1 <= quantity <= most:
            check(quantity, limits)
        if line.location is not None:
            if isinstance(operation, Transfer):
                raise error_of(Reason.TRANSFER_LINE)
            if isinstance(operation, RecordCount):
                raise error_of(Reason.COUNT_LINE)
            check_location(line.location, limits)


def _are_plain(lines: tuple[LineRow, ...], limits: Limits) -> bool:
    """Whether all lines are like nearly every line is: told by a few calls for all of them."""
    skus, quantities = [line.sku for line in lines], [line.quantity for line in lines]
    if {*map(type, skus)} != {str} or {*map(type, quantities)} != {int}:
        return False
    text, lengths = "".join(skus), [*map(len, skus)]
    return (
        [line.location for line in lines].count(None) == len(lines)
        and min(quantities) >= 1
        and max(quantities) <= limits.quantity_max
        and min(lengths) >= 1
        and max(lengths) <= limits.sku_chars
        and text.isascii()
        and "\0" not in text
    )


def _check_set_on_hand(operation: SetOnHand, limits: Limits) -> None:
    check_sku(operation.sku, limits)
    check_location(operation.location, limits)
    check_level(operation.quantity, limits)
    conditions = (operation.if_version is not None) + (operation.if_on_hand is not None)
    if conditions + operation.force != 1:
        raise error_of(Reason.CONDITIONS)
    if operation.if_version is not None:
        check_version(operation.if_version)
    if operation.if_on_hand is not None:
        check_level(operation.if_on_hand, limits)


def _check_put_item(operation: PutItem, limits: Limits) -> None:
    check_sku(operation.sku, limits)
    if operation.name is not None:
        check_field(Reason.NAME_TEXT, operation.name, limits.name_chars)
    if operation.unit is not None:
        check_field(Reason.UNIT_TEXT, operation.unit, limits.reason_chars)
        if not operation.unit:
            raise error_of(Reason.NO_UNIT)
    scale = operation.scale
    if scale is not None and (type(scale) is not int or not 0 <= scale <= limits.scale_max):
        raise error_of(Reason.SCALE, limits.scale_max)
    if operation.if_version is not None:
        check_version(operation.if_version)
    if operation.attributes is not None:
        _check_attributes(operation.attributes, limits)


def _check_attributes(attributes: dict[str, AttributeValue], limits: Limits) -> None:
    for name, value in attributes.items():
        check_field(Reason.ATTRIBUTE_NAME, name, limits.name_chars)
        if isinstance(value, str):
            check_field(Reason.ATTRIBUTE_TEXT, value, limits.attributes_bytes)
        elif value is not None and not isinstance(value, bool | int):
            raise InvalidRequest("An attribute is text, an int, a bool or None.")
        elif isinstance(value, int) and not -(2**63) <= value < 2**63:
            raise error_of(Reason.ATTRIBUTE_RANGE)
    if len(_encode(attributes)) > limits.attributes_bytes:
        raise error_of(Reason.ATTRIBUTES_LONG, limits.attributes_bytes)


def _check_delete_item(operation: DeleteItem, limits: Limits) -> None:
    check_sku(operation.sku, limits)
    if operation.if_version is not None:
        check_version(operation.if_version)


def _check_place(operation: PutLocation | EnsureLocation | DeleteLocation, limits: Limits) -> None:
    check_location(operation.name, limits)


def _check_reserve(operation: Reserve, limits: Limits) -> None:
    _check_lines(operation, limits, check_quantity)
    check_location(operation.location, limits)
    _check_ttl(operation.ttl_us, limits)


def _check_extend(operation: Extend, limits: Limits) -> None:
    check_number(Reason.RESERVATION_NUMBER, operation.reservation)
    _check_ttl(operation.ttl_us, limits)


def _check_reservation(operation: Commit | Release | Fulfill, limits: Limits) -> None:
    check_number(Reason.RESERVATION_NUMBER, operation.reservation)


def _check_ttl(ttl_us: int, limits: Limits) -> None:
    if type(ttl_us) is not int or not 1 <= ttl_us <= limits.reservation_ttl_us:
        raise error_of(Reason.TTL, limits.reservation_ttl_us // 1_000_000)


def _check_record_count(operation: RecordCount, limits: Limits) -> None:
    check_number(Reason.COUNT_NUMBER, operation.count)
    _check_lines(operation, limits, check_level)
    sums: dict[str, int] = {}
    for line in operation.lines:
        sums[line.sku] = sums.get(line.sku, 0) + line.quantity
        check_level(sums[line.sku], limits)


def _check_count(operation: ApplyCount | DiscardCount, limits: Limits) -> None:
    check_number(Reason.COUNT_NUMBER, operation.count)


def _check_open_count(operation: OpenCount, limits: Limits) -> None:
    check_location(operation.location, limits)


def _check_reverse(operation: Reverse, limits: Limits) -> None:
    check_number(Reason.SEQ_NUMBER, operation.seq)


def _check_thresholds(operation: SetThresholds, limits: Limits) -> None:
    check_sku(operation.sku, limits)
    if operation.reorder_point is not None:
        check_level(operation.reorder_point, limits)


_CHECKS: dict[type[Operation], Callable[[Any, Limits], None]] = {
    PutItem: _check_put_item,
    DeleteItem: _check_delete_item,
    PutLocation: _check_place,
    EnsureLocation: _check_place,
    DeleteLocation: _check_place,
    Receive: _check_moves,
    Ship: _check_moves,
    Adjust: _check_moves,
    SetOnHand: _check_set_on_hand,
    Transfer: _check_transfer,
    Reserve: _check_reserve,
    Extend: _check_extend,
    Commit: _check_reservation,
    Release: _check_reservation,
    Fulfill: _check_reservation,
    OpenCount: _check_open_count,
    RecordCount: _check_record_count,
    ApplyCount: _check_count,
    DiscardCount: _check_count,
    Reverse: _check_reverse,
    SetThresholds: _check_thresholds,
}
