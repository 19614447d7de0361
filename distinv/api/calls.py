"""The commands: one function each, from Python arguments to a `Call`.

Such a *builder* has the only signature and docstring of its command. It is public as
`distinv.calls.<name>`, and the end of this file derives the method of every client and of the store
from it. To add a command, write its builder and name it in `__all__`, `AsyncCommands` and
`BlockingCommands`.

A *call* is a command ready to be sent: `call.encode()` makes the bytes, and `call.value(outcome,
key)` makes the method's value from the reply, or raises the refusal.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, Literal, ParamSpec, TypedDict, TypeVar, Unpack, cast

import msgspec
from attrs import evolve, frozen

from distinv.api import asks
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
from distinv.api.binding import AsyncMethod, blocking, described_as, value_type
from distinv.api.locations import warn_if_reopened, with_outcome
from distinv.api.values import (
    accepted_or_raise,
    last_count,
    last_count_lines,
    last_item,
    last_location,
    last_reservation,
    read_anew,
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

if TYPE_CHECKING:  # A backend sends the calls of this module.
    from distinv.api.backend import Backend

__all__ = [
    "Call",
    "adjust",
    "apply_count",
    "commit",
    "delete_item",
    "delete_location",
    "discard_count",
    "execute",
    "extend",
    "fulfill",
    "open_count",
    "purchase",
    "put_item",
    "put_location",
    "receive",
    "record_count",
    "release",
    "reserve",
    "reverse",
    "set_on_hand",
    "set_thresholds",
    "ship",
    "transfer",
]

P = ParamSpec("P")
T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


class _ImplicitTrue(int):
    def __repr__(self) -> str:
        return "True"


IMPLICIT_TRUE = cast(bool, _ImplicitTrue(True))
"""A default that equals True, and can be told from a True that the caller has passed."""


class CommandOptions(TypedDict, total=False):
    """The keyword arguments that every command accepts."""

    reason: str | None
    """A word of at most 64 characters, such as sold, returned, damaged."""
    reference: str | None
    """The caller's document: order, invoice, purchase order."""
    note: str | None
    occurred_at: datetime | None
    """Kept, and never used for order."""
    idempotency_key: str | None
    """The same key takes effect once, however often and by whomever it is sent."""
    timeout: float | None
    """Seconds. Only the methods take it: the functions of `distinv.calls` raise TypeError."""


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
    """Create a catalogue entry, or change what is given of it.

    `scale` says how many decimal places of `unit` a quantity counts. `if_version=0` only
    creates. A new scale converts the reorder point. Raises StaleVersion, ItemNotEmpty for
    another unit or scale while there is stock, and Rejected for another unit while there is a
    reorder point.
    """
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
    """Remove a catalogue entry. Raises UnknownItem, ItemNotEmpty, StaleVersion."""
    operation = commands.DeleteItem(text(sku), whole(if_version), about_of(options))
    return _call(operation, options, receipt_of)


def set_thresholds(
    sku: str, *, reorder_point: int | None, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """Be told when at most `reorder_point` units can be sold, over all sellable locations.

    `watch` then tells `low_stock`, `out_of_stock` and `back_in_stock`, each once when it comes
    to that; `list_low_stock` lists what is low. None ends it. Raises UnknownItem.
    """
    operation = commands.SetThresholds(text(sku), whole(reorder_point), about_of(options))
    return _call(operation, options, receipt_of)


def put_location(
    name: str, *, sellable: bool | None = IMPLICIT_TRUE, **options: Unpack[CommandOptions]
) -> Call[Location]:
    """Create or change a location; nothing is sold from one that is not `sellable`.

    `sellable=None` only makes sure that it exists: a new location is sellable, and an existing
    one is left as it is. The default is True, and issues a LocationReopenedWarning when it puts
    an existing location on sale.
    """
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
    """Remove a location. Raises UnknownLocation, ItemNotEmpty."""
    return _call(commands.DeleteLocation(text(name), about_of(options)), options, receipt_of)


# --- stock ------------------------------------------------------------------------------------


def receive(
    lines: Lines, *, location: str = MAIN, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """Goods come in: on_hand += quantity. Raises UnknownItem, ItemDiscontinued."""
    operation = commands.Receive(rows_of(lines), text(location), about_of(options))
    return _call(operation, options, receipt_of)


def ship(lines: Lines, *, location: str = MAIN, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """Goods go out, all lines or none. Raises InsufficientStock with every shortage."""
    operation = commands.Ship(rows_of(lines), text(location), about_of(options))
    return _call(operation, options, receipt_of)


def purchase(
    lines: Lines, *, location: str = MAIN, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """`ship` with the reason `sold`."""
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
    """Correct the stock by signed quantities.

    Takes lines, or `adjust(sku, delta)`. Raises InsufficientStock when less than what is set aside
    would be left.
    """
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
    """on_hand = quantity, if it still is what the caller saw, or by `force=True`.

    Give exactly one of the three. Raises StaleVersion with the current level, and
    InsufficientStock below what is set aside.
    """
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
    """Move goods from one location to another. Raises InsufficientStock at the source."""
    operation = commands.Transfer(
        rows_of(lines), text(source), text(destination), about_of(options)
    )
    return _call(operation, options, receipt_of)


def reverse(seq: int, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """Undo what the command at `seq` moved, by the opposite movement.

    Raises InsufficientStock when what it brought is gone, AlreadyExists when it was reversed
    before, NotFound when nothing was accepted at that seq, StaleVersion when the unit or scale
    of one of its items has changed since.
    """
    return _call(commands.Reverse(whole(seq), about_of(options)), options, receipt_of)


# --- reservations -----------------------------------------------------------------------------


def reserve(
    lines: Lines,
    *,
    ttl: float = 900.0,
    location: str = MAIN,
    **options: Unpack[CommandOptions],
) -> Call[Reservation]:
    """Set units aside for `ttl` seconds, all lines or none; then they return by themselves.

    With an idempotency key that was used before it is the same reservation, as it is now: it
    may have expired. Raises InsufficientStock with every shortage, InvalidLocation where
    nothing is sold.
    """
    operation = commands.Reserve(
        rows_of(lines), text(location), duration_us("ttl", ttl), about_of(options)
    )
    return _call(operation, options, last_reservation)


def extend(
    reservation: int | Reservation, *, ttl: float = 900.0, **options: Unpack[CommandOptions]
) -> Call[Reservation]:
    """Hold it for at least `ttl` seconds from now on; a firm one stays as it is.

    Raises ReservationExpired, ReservationClosed, UnknownReservation.
    """
    operation = commands.Extend(number_of(reservation), duration_us("ttl", ttl), about_of(options))
    return _call(operation, options, last_reservation)


def commit(reservation: int | Reservation, **options: Unpack[CommandOptions]) -> Call[Reservation]:
    """Make it firm: it has no deadline any more. Do so before the money is taken.

    Raises ReservationExpired, ReservationClosed, UnknownReservation.
    """
    operation = commands.Commit(number_of(reservation), about_of(options))
    return _call(operation, options, last_reservation)


def release(reservation: int | Reservation, **options: Unpack[CommandOptions]) -> Call[Reservation]:
    """Give the units back. One that was released, or has expired, stays as it is.

    Raises ReservationClosed when it is fulfilled, UnknownReservation.
    """
    operation = commands.Release(number_of(reservation), about_of(options))
    return _call(operation, options, last_reservation)


def fulfill(reservation: int | Reservation, **options: Unpack[CommandOptions]) -> Call[Reservation]:
    """The units go out, held or firm: this never fails for want of stock.

    Raises ReservationExpired, ReservationClosed, UnknownReservation.
    """
    operation = commands.Fulfill(number_of(reservation), about_of(options))
    return _call(operation, options, last_reservation)


# --- stocktake --------------------------------------------------------------------------------


def open_count(*, location: str = MAIN, **options: Unpack[CommandOptions]) -> Call[Count]:
    """Begin a stocktake of one location. Nothing is closed for it. Raises UnknownLocation."""
    return _call(commands.OpenCount(text(location), about_of(options)), options, last_count)


def record_count(
    count: int | Count, lines: Lines, **options: Unpack[CommandOptions]
) -> Call[tuple[CountLine, ...]]:
    """Say what was counted of some skus, 0 included, right when it was counted.

    It is compared with what is on hand at this place in the order. What is recorded again
    replaces what was. Raises UnknownCount, UnknownItem, AlreadyExists when it is closed.
    """
    operation = commands.RecordCount(number_of(count), rows_of(lines), about_of(options))
    return _call(operation, options, last_count_lines)


def apply_count(
    count: int | Count,
    *,
    on_shortage: Literal["reject", "release_held"] = "reject",
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Add every variance to on_hand: what was sold since the counting stays sold.

    Where less than is held would be left, InsufficientStock, or with `release_held` the newest
    held reservations are released. Raises CountBelowCommitted where less than is firm would be.
    """
    if on_shortage not in ("reject", "release_held"):
        raise InvalidRequest(
            f"on_shortage must be 'reject' or 'release_held', not {on_shortage!r:.60}."
        )
    operation = commands.ApplyCount(
        number_of(count), on_shortage == "release_held", about_of(options)
    )
    return _call(operation, options, receipt_of)


def discard_count(count: int | Count, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """End a stocktake without applying it. Raises UnknownCount, AlreadyExists."""
    operation = commands.DiscardCount(number_of(count), about_of(options))
    return _call(operation, options, receipt_of)


# --- several at once --------------------------------------------------------------------------


def execute(ops: Iterable[Call[Any]], **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """Apply several `distinv.calls` as one command, all or nothing. Raises the first refusal.

    `reason`, `reference`, `note` and `occurred_at` are defaults for the ops that do not give them.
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
    key, command = options.get("idempotency_key"), Command(tuple(operations))
    if key is not None:
        _check_key(key)
    commands.check_command(command)
    return Call(command.operations, key, receipt_of, tuple(by_default))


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


def _check_key(key: str) -> None:
    if not is_text(key, LIMITS.key_chars, 1):
        raise InvalidRequest(f"An idempotency key is text of 1 to {LIMITS.key_chars} characters.")
    commands.check_key(key)


# --- the methods ------------------------------------------------------------------------------

BUILDERS: dict[str, Callable[..., Call[Any]]] = {
    name: globals()[name] for name in __all__ if name != "Call"
}


def _method(build: Callable[P, Call[T]]) -> AsyncMethod[P, T]:
    """Derive the method that builds a command and sends it."""

    async def command(
        self: AsyncCommands, /, *args: Any, timeout: float | None = None, **kwargs: Any
    ) -> Any:
        call = build(*args, **kwargs)
        if call.sellable_by_default:
            value, accepted = await self._backend.send(with_outcome(call), timeout)
            warn_if_reopened(call, accepted)
            return value
        value = await self._backend.send(call, timeout)
        if isinstance(value, (Reservation, Count)) and value.replayed:
            # A replay returns the value of the first attempt. The reservation or stocktake may
            # have ended since, and its units may belong to somebody else.
            get = asks.get_count if isinstance(value, Count) else asks.get_reservation
            with read_anew(call.idempotency_key):
                now: Any = await self._backend.ask(get(value.id, timeout=timeout))
            return evolve(now, replayed=True)
        return value

    method: AsyncMethod[P, T] = described_as(build, command, value_type(build))
    return method


class AsyncCommands:
    """The commands as methods of the asynchronous clients."""

    _backend: Backend

    put_item = _method(put_item)
    delete_item = _method(delete_item)
    set_thresholds = _method(set_thresholds)
    put_location = _method(put_location)
    delete_location = _method(delete_location)
    receive = _method(receive)
    ship = _method(ship)
    purchase = _method(purchase)
    adjust = _method(adjust)
    set_on_hand = _method(set_on_hand)
    transfer = _method(transfer)
    reverse = _method(reverse)
    reserve = _method(reserve)
    extend = _method(extend)
    commit = _method(commit)
    release = _method(release)
    fulfill = _method(fulfill)
    open_count = _method(open_count)
    record_count = _method(record_count)
    apply_count = _method(apply_count)
    discard_count = _method(discard_count)
    execute = _method(execute)


class BlockingCommands:
    """The commands as methods of the blocking clients and the store."""

    put_item = blocking(AsyncCommands.put_item)
    delete_item = blocking(AsyncCommands.delete_item)
    set_thresholds = blocking(AsyncCommands.set_thresholds)
    put_location = blocking(AsyncCommands.put_location)
    delete_location = blocking(AsyncCommands.delete_location)
    receive = blocking(AsyncCommands.receive)
    ship = blocking(AsyncCommands.ship)
    purchase = blocking(AsyncCommands.purchase)
    adjust = blocking(AsyncCommands.adjust)
    set_on_hand = blocking(AsyncCommands.set_on_hand)
    transfer = blocking(AsyncCommands.transfer)
    reverse = blocking(AsyncCommands.reverse)
    reserve = blocking(AsyncCommands.reserve)
    extend = blocking(AsyncCommands.extend)
    commit = blocking(AsyncCommands.commit)
    release = blocking(AsyncCommands.release)
    fulfill = blocking(AsyncCommands.fulfill)
    open_count = blocking(AsyncCommands.open_count)
    record_count = blocking(AsyncCommands.record_count)
    apply_count = blocking(AsyncCommands.apply_count)
    discard_count = blocking(AsyncCommands.discard_count)
    execute = blocking(AsyncCommands.execute)
