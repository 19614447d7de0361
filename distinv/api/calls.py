"""From Python arguments to commands, and from their outcomes to values and errors.

The single place where this happens: every face of the inventory (the asynchronous client, the
blocking one, the embedded store) takes the same keyword arguments, raises the same errors and
returns the same values because it goes through here, and through `asks` for questions. Nothing here
does I/O.

A *call* is a command ready to be sent: `call.encode()` makes the bytes, `call.value(outcome,
key)` makes the method's value of what came back, or raises the refusal.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Generic, TypedDict, TypeVar, Unpack, cast

import msgspec
from attrs import evolve, frozen

from distinv.api.arguments import (
    about_of,
    attributes_of,
    duration_us,
    filled,
    number_of,
    rows_of,
    text,
    whole,
)
from distinv.api.values import (
    accepted_or_raise,
    last_count,
    last_count_lines,
    last_item,
    last_location,
    last_reservation,
    receipt_of,
)
from distinv.errors import InvalidRequest, TooManyLines
from distinv.inventory.protocol import commands, outcomes
from distinv.inventory.protocol.commands import Command, LineRow, Operation
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import (
    MAIN,
    AttributeValue,
    Count,
    CountLine,
    Item,
    Lines,
    Location,
    Receipt,
    Reservation,
)

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


class _ImplicitTrue(int):
    def __repr__(self) -> str:
        return "True"


IMPLICIT_TRUE = cast(bool, _ImplicitTrue(True))
"""A default that equals True, and can be told from a True that the caller has passed."""


class CommandOptions(TypedDict, total=False):
    """What every command takes besides its own arguments."""

    reason: str | None
    """A word of at most 64 characters, such as sold, returned, damaged."""
    reference: str | None
    """The caller's document: order, invoice, purchase order."""
    note: str | None
    occurred_at: datetime | None
    """Kept, and never used for order."""
    idempotency_key: str | None
    """The same key takes effect once, however often and by whomever it is sent."""


@frozen
class Call(Generic[T_co]):
    """A checked command, and how its outcome becomes a value of type T."""

    operations: tuple[Operation, ...]
    idempotency_key: str | None
    read: Callable[[Accepted, str | None], T_co]
    sellable_by_default: tuple[str, ...] = ()
    """The locations that it puts on sale only because the caller did not pass `sellable`."""

    def encode(self) -> bytes:
        """The command's bytes. Raises TooManyLines when they do not fit one log entry."""
        data = commands.encode_command(Command(self.operations, self.idempotency_key or ""))
        if len(data) > LIMITS.batch_bytes:
            raise TooManyLines(f"A command has at most {LIMITS.batch_bytes} bytes.")
        return data

    def value(self, outcome: bytes, key: str | None = None) -> T_co:
        """The method's value. `key` is what the receipt names when the caller gave no key.

        Raises the refusal, with its seq; OutcomeUnknown when it was applied but its answer is
        no longer kept whole.
        """
        accepted = accepted_or_raise(outcomes.decode_outcome(outcome))
        return self.read(accepted, self.idempotency_key or key)


# --- catalogue --------------------------------------------------------------------------------


def put_item(
    sku: str,
    *,
    name: str | None = None,
    unit: str | None = None,
    scale: int | None = None,
    attributes: Mapping[str, AttributeValue] | None = None,
    discontinued: bool | None = None,
    if_version: int | None = None,
    **options: Unpack[CommandOptions],
) -> Call[Item]:
    operation = commands.PutItem(
        text(sku),
        text(name),
        text(unit),
        whole(scale),
        attributes_of(attributes),
        discontinued,
        whole(if_version),
        about_of(options),
    )
    if discontinued is not None and not isinstance(discontinued, bool):
        raise InvalidRequest("discontinued must be a bool.")
    return _call(operation, options, last_item)


def delete_item(
    sku: str, *, if_version: int | None = None, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    operation = commands.DeleteItem(text(sku), whole(if_version), about_of(options))
    return _call(operation, options, receipt_of)


def set_thresholds(
    sku: str, *, reorder_point: int | None, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """`reorder_point=None` ends it."""
    operation = commands.SetThresholds(text(sku), whole(reorder_point), about_of(options))
    return _call(operation, options, receipt_of)


def put_location(
    name: str, *, sellable: bool | None = IMPLICIT_TRUE, **options: Unpack[CommandOptions]
) -> Call[Location]:
    """`sellable=None` creates a sellable location, and leaves an existing one as it is."""
    name, about = text(name), about_of(options)
    if sellable is None:
        return _call(commands.EnsureLocation(name, about), options, last_location)
    if sellable is IMPLICIT_TRUE:
        call = _call(commands.PutLocation(name, True, about), options, last_location)
        return evolve(call, sellable_by_default=(name,))
    if not isinstance(sellable, bool):
        raise InvalidRequest("sellable must be a bool or None.")
    return _call(commands.PutLocation(name, sellable, about), options, last_location)


def delete_location(name: str, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    return _call(commands.DeleteLocation(text(name), about_of(options)), options, receipt_of)


# --- stock ------------------------------------------------------------------------------------


def receive(
    lines: Lines, *, location: str = MAIN, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    operation = commands.Receive(rows_of(lines), text(location), about_of(options))
    return _call(operation, options, receipt_of)


def ship(lines: Lines, *, location: str = MAIN, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    operation = commands.Ship(rows_of(lines), text(location), about_of(options))
    return _call(operation, options, receipt_of)


def purchase(
    lines: Lines, *, location: str = MAIN, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """A `ship` whose reason is `sold`."""
    if options.get("reason") is None:
        options["reason"] = "sold"
    return ship(lines, location=location, **options)


def adjust(
    lines: Lines | str,
    delta: int | None = None,
    *,
    location: str = MAIN,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """`adjust(sku, delta)`, or `adjust(lines)` with signed quantities."""
    if isinstance(lines, str):
        if delta is None:
            raise InvalidRequest("adjust(sku, delta) needs the delta.")
        rows: tuple[LineRow, ...] = (LineRow(text(lines), whole(delta)),)
    elif delta is not None:
        raise InvalidRequest("Give adjust either a sku and a delta, or lines.")
    else:
        rows = rows_of(lines)
    return _call(commands.Adjust(rows, text(location), about_of(options)), options, receipt_of)


def set_on_hand(
    sku: str,
    quantity: int,
    *,
    location: str = MAIN,
    if_version: int | None = None,
    if_on_hand: int | None = None,
    force: bool = False,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Exactly one of `if_version`, `if_on_hand` and `force=True` is needed."""
    if not isinstance(force, bool):
        raise InvalidRequest("force must be a bool.")
    operation = commands.SetOnHand(
        text(sku),
        whole(quantity),
        text(location),
        whole(if_version),
        whole(if_on_hand),
        force,
        about_of(options),
    )
    return _call(operation, options, receipt_of)


def transfer(
    lines: Lines, source: str, destination: str, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    operation = commands.Transfer(
        rows_of(lines), text(source), text(destination), about_of(options)
    )
    return _call(operation, options, receipt_of)


def reverse(seq: int, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """The opposite of all that the command at `seq` moved."""
    return _call(commands.Reverse(whole(seq), about_of(options)), options, receipt_of)


# --- reservations -----------------------------------------------------------------------------


def reserve(
    lines: Lines,
    *,
    ttl: float = 900.0,
    location: str = MAIN,
    **options: Unpack[CommandOptions],
) -> Call[Reservation]:
    """`ttl`: seconds until the units return by themselves."""
    operation = commands.Reserve(
        rows_of(lines), text(location), duration_us("ttl", ttl), about_of(options)
    )
    return _call(operation, options, last_reservation)


def extend(
    reservation: int | Reservation, *, ttl: float = 900.0, **options: Unpack[CommandOptions]
) -> Call[Reservation]:
    """Hold for at least `ttl` seconds from now on."""
    operation = commands.Extend(number_of(reservation), duration_us("ttl", ttl), about_of(options))
    return _call(operation, options, last_reservation)


def commit(reservation: int | Reservation, **options: Unpack[CommandOptions]) -> Call[Reservation]:
    """Make it firm: it has no deadline any more."""
    operation = commands.Commit(number_of(reservation), about_of(options))
    return _call(operation, options, last_reservation)


def release(reservation: int | Reservation, **options: Unpack[CommandOptions]) -> Call[Reservation]:
    """Give the units back."""
    operation = commands.Release(number_of(reservation), about_of(options))
    return _call(operation, options, last_reservation)


def fulfill(reservation: int | Reservation, **options: Unpack[CommandOptions]) -> Call[Reservation]:
    """The units go out."""
    operation = commands.Fulfill(number_of(reservation), about_of(options))
    return _call(operation, options, last_reservation)


# --- stocktake --------------------------------------------------------------------------------


def open_count(*, location: str = MAIN, **options: Unpack[CommandOptions]) -> Call[Count]:
    """A stocktake of one location."""
    return _call(commands.OpenCount(text(location), about_of(options)), options, last_count)


def record_count(
    count: int | Count, lines: Lines, **options: Unpack[CommandOptions]
) -> Call[tuple[CountLine, ...]]:
    """`lines`: what was counted of each sku, 0 included."""
    operation = commands.RecordCount(number_of(count), rows_of(lines), about_of(options))
    return _call(operation, options, last_count_lines)


def apply_count(
    count: int | Count, *, on_shortage: str = "reject", **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """`on_shortage`: reject, or release_held (newest holds first)."""
    if on_shortage not in ("reject", "release_held"):
        raise InvalidRequest(
            f"on_shortage must be 'reject' or 'release_held', not {on_shortage!r:.60}."
        )
    operation = commands.ApplyCount(
        number_of(count), on_shortage == "release_held", about_of(options)
    )
    return _call(operation, options, receipt_of)


def discard_count(count: int | Count, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """End a stocktake without applying it."""
    operation = commands.DiscardCount(number_of(count), about_of(options))
    return _call(operation, options, receipt_of)


# --- several at once --------------------------------------------------------------------------


def execute(ops: Iterable[Call[Any]], **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """Any calls of this module as one command: all of them, or the first one's refusal.

    What is said here about reason, reference, note and occurred_at holds for the ops that do
    not say it themselves.
    """
    common = about_of(options)
    operations: list[Operation] = []
    by_default: list[str] = []
    for call in ops:
        if not isinstance(call, Call):
            raise InvalidRequest(f"execute takes calls such as receive(...), not {call!r:.60}.")
        if call.idempotency_key is not None:
            raise InvalidRequest("The idempotency key belongs to execute, not to one of its ops.")
        operations.extend(
            msgspec.structs.replace(operation, about=filled(operation.about, common))
            for operation in call.operations
        )
        by_default += call.sellable_by_default
    whole_call = _together(operations, options.get("idempotency_key"), receipt_of)
    return evolve(whole_call, sellable_by_default=tuple(by_default)) if by_default else whole_call


def together(operations: Sequence[Operation], idempotency_key: str | None) -> Call[Accepted]:
    """The same for operations that were checked one by one, when nobody needs a receipt of hundreds
    of levels. Raises TooManyLines."""
    commands.check_count(operations)
    return Call(tuple(operations), idempotency_key, lambda accepted, key: accepted)


# --- what every builder ends with ------------------------------------------------------------


def _call(
    operation: Operation, options: CommandOptions, read: Callable[[Accepted, str | None], T]
) -> Call[T]:
    key = options.get("idempotency_key")
    if key is not None:
        _check_key(key)
    commands.check_operation(operation)
    return Call((operation,), key, read)


def _together(
    operations: Iterable[Operation], key: str | None, read: Callable[[Accepted, str | None], T]
) -> Call[T]:
    command = Command(tuple(operations))
    if key is not None:
        _check_key(key)
    commands.check_command(command)
    return Call(command.operations, key, read)


def _check_key(key: str) -> None:
    if not is_text(key, LIMITS.key_chars, 1):
        raise InvalidRequest(f"An idempotency key is text of 1 to {LIMITS.key_chars} characters.")
    commands.check_key(key)
