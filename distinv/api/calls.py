"""Command builders: one function per command, which turns Python arguments into a `Call`.

The builder holds the only signature and docstring of its command. It is public as
`distinv.calls.<name>`, and the methods at the end of this module, which the clients and the store
inherit, are derived from it. The first line of its docstring is also the OpenAPI summary.

To add a command, write its builder and list it in `__all__`, `AsyncCommands` and
`BlockingCommands`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, Literal, ParamSpec, TypedDict, TypeVar, Unpack, cast

import msgspec
from attrs import evolve, frozen

from distinv.api import query_builders
from distinv.api.arguments import (
    attributes_of,
    duration_us,
    exact_int,
    flag,
    id_of,
    metadata_of,
    names_of,
    rows_of,
    sourcing_of,
    text,
    with_defaults,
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
    reading_replayed_result,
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

if TYPE_CHECKING:  # `backend` imports this module.
    from distinv.api.backend import Backend

__all__ = [
    "Call",
    "adjust",
    "amend",
    "apply_count",
    "backorder",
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
    "remove_from_count",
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
"""A default value that equals True, but can be distinguished from an explicit `True`."""


class CommandOptions(TypedDict, total=False):
    """Keyword arguments that every command accepts.

    Any command can raise `InvalidRequest` for an invalid argument, and `IdempotencyKeyReused` or
    `TooManyKeys` if it has an idempotency key. On a cluster, it can also raise `Unavailable` (not
    applied), `OutcomeUnknown` (possibly applied) or `PermissionDenied`.

    Attributes:
        reason: Short reason for the change, such as "sold", "returned" or "damaged". At most 64
            characters.
        reference: Id of the related document, such as an order or an invoice. At most 255
            characters.
        note: Free text of at most 2,000 characters.
        occurred_at: Timezone-aware time at which the event happened. It does not affect the order
            of commands. A movement that is at least five minutes old and happened before its
            level's last physical count leaves `on_hand` unchanged, because the count contains it.
        late: Pass "apply" to change `on_hand` even if a count already contains the movement.
        idempotency_key: Key of at most 128 characters that makes retries safe. Commands with the
            same key take effect only once, whichever client sends them. Keys are kept for 7 days by
            default.
        timeout: Seconds to wait for the outcome. The default is the client's timeout. Only methods
            accept this option; the functions in `distinv.calls` raise TypeError.
    """

    reason: str | None
    reference: str | None
    note: str | None
    occurred_at: datetime | None
    late: Literal["auto", "apply"] | None
    idempotency_key: str | None
    timeout: float | None


@frozen
class Call(Generic[T_co]):
    """A validated command that has not been sent yet, with a result of type T.

    Create calls with the functions in `distinv.calls`, and pass them to `execute`.
    """

    operations: tuple[Operation, ...]
    idempotency_key: str | None
    read: Callable[[Accepted, str | None], T_co]
    sellable_by_default: tuple[str, ...] = ()
    """Names of the locations for which the caller did not pass `sellable`."""

    def encode(self) -> bytes:
        """Encode the command.

        Raises:
            TooManyLines: The command does not fit in one log entry.
        """
        data = commands.encode_command(Command(self.operations, self.idempotency_key or ""))
        if len(data) > LIMITS.batch_bytes:
            raise TooManyLines(f"The command exceeds {LIMITS.batch_bytes} bytes.")
        return data

    def value(self, outcome: bytes, key: str | None = None) -> T_co:
        """Decode the command's outcome, and return its result.

        Args:
            outcome: The encoded outcome from the server's reply.
            key: Key to put in the receipt if the command has no idempotency key.

        Raises:
            DistinvError: The command was rejected. The error has the command's seq.
            OutcomeUnknown: The command was applied, but its full result is no longer stored.
        """
        accepted = accepted_or_raise(outcomes.decode_outcome(outcome))
        return self.read(accepted, self.idempotency_key or key)


# --- Catalog ----------------------------------------------------------------------------------


def put_item(
    sku: str,
    *,
    name: str | None = None,
    unit: str | None = None,
    scale: int | None = None,
    attributes: Mapping[str, AttributeValue] | None = None,
    barcodes: Sequence[str] | None = None,
    discontinued: bool | None = None,
    if_version: int | None = None,
    **options: Unpack[CommandOptions],
) -> Call[Item]:
    """Create an item, or update the given fields of an existing item.

    Fields that are None keep their current value, or get their default for a new item.

    Args:
        sku: SKU of the item, 1 to 128 characters. SKUs are case-sensitive.
        name: Display name.
        unit: Unit of measure, such as "kg". The default is "each".
        scale: Number of decimal places in a quantity. With `unit="kg"` and `scale=3`, a quantity of
            1250 means 1.250 kg. Changing the scale converts the reorder point, rounding down.
        attributes: Custom attributes, which replace all existing ones.
        barcodes: Up to 100 barcodes for `find_items`, which replace all existing ones.
        discontinued: Whether the item can no longer be received.
        if_version: Apply the command only if the item has this version. Pass 0 to require that the
            item does not exist yet.
        **options: See `CommandOptions`.

    Returns:
        The item after the change.

    Raises:
        StaleVersion: The item's version differs from `if_version`.
        ItemNotEmpty: The unit or scale would change while the item has stock.
        Rejected: The unit would change while the item has a reorder point.
    """
    operation = commands.PutItem(
        text(sku),
        text(name),
        text(unit),
        exact_int(scale),
        attributes_of(attributes),
        discontinued,
        exact_int(if_version),
        metadata_of(options),
    )
    if discontinued is not None and not isinstance(discontinued, bool):
        raise InvalidRequest("discontinued must be a bool.")
    if barcodes is None:
        return _call(operation, options, last_item)
    *fields, about = msgspec.structs.astuple(operation)
    fields += names_of("barcodes", barcodes), about
    return _call(commands.PutItemWithBarcodes(*fields), options, last_item)


def delete_item(
    sku: str, *, if_version: int | None = None, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """Delete an item that has no stock.

    Args:
        sku: SKU of the item.
        if_version: Apply the command only if the item has this version.
        **options: See `CommandOptions`.

    Raises:
        UnknownItem: The item does not exist.
        ItemNotEmpty: The item still has stock.
        StaleVersion: The item's version differs from `if_version`.
    """
    operation = commands.DeleteItem(text(sku), exact_int(if_version), metadata_of(options))
    return _call(operation, options, receipt_of)


def set_thresholds(
    sku: str, *, reorder_point: int | None, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """Set or remove the reorder point of an item.

    An item is low on stock when at most `reorder_point` units are available across all sellable
    locations. `list_low_stock` lists such items, and `watch` reports each transition once, as
    `low_stock`, `out_of_stock` or `back_in_stock`.

    Args:
        sku: SKU of the item.
        reorder_point: The reorder point, or None to remove it.
        **options: See `CommandOptions`.

    Raises:
        UnknownItem: The item does not exist.
    """
    operation = commands.SetThresholds(text(sku), exact_int(reorder_point), metadata_of(options))
    return _call(operation, options, receipt_of)


def put_location(
    name: str, *, sellable: bool | None = IMPLICIT_TRUE, **options: Unpack[CommandOptions]
) -> Call[Location]:
    """Create a location, or change whether stock can be sold from it.

    Args:
        name: Name of the location, 1 to 128 characters.
        sellable: Whether stock can be shipped or reserved there. With None, a new location is
            sellable and an existing one is left unchanged. If you omit this argument and that makes
            an existing location sellable, a `LocationReopenedWarning` is issued.
        **options: See `CommandOptions`.

    Returns:
        The location after the change.

    Raises:
        InvalidLocation: The name is invalid, or there are already `Limits.locations_max` locations.
    """
    name, about = text(name), metadata_of(options)
    if sellable is None:
        return _call(commands.EnsureLocation(name, about), options, last_location)
    if sellable is IMPLICIT_TRUE:
        call = _call(commands.PutLocation(name, True, about), options, last_location)
        return evolve(call, sellable_by_default=(name,))
    if not isinstance(sellable, bool):
        raise InvalidRequest("sellable must be a bool or None.")
    return _call(commands.PutLocation(name, sellable, about), options, last_location)


def delete_location(name: str, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """Delete a location that has no stock.

    Args:
        name: Name of the location.
        **options: See `CommandOptions`.

    Raises:
        UnknownLocation: The location does not exist.
        ItemNotEmpty: The location still has stock.
        InvalidLocation: The location is "main", which cannot be deleted.
    """
    return _call(commands.DeleteLocation(text(name), metadata_of(options)), options, receipt_of)


# --- Stock ------------------------------------------------------------------------------------


def receive(
    lines: Lines, *, location: str = MAIN, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """Add incoming units to the stock.

    Args:
        lines: Quantities to add, as a mapping from SKU to quantity, a `Line`, or a sequence of
            lines.
        location: Location for lines that do not specify one.
        **options: See `CommandOptions`.

    Returns:
        A receipt with the new levels.

    Raises:
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
        ItemDiscontinued: An item is discontinued.
    """
    operation = commands.Receive(rows_of(lines), text(location), metadata_of(options))
    return _call(operation, options, receipt_of)


def ship(
    lines: Lines,
    *,
    location: str = MAIN,
    locations: Sequence[str] | None = None,
    split: bool = True,
    keep: int = 0,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Remove outgoing units from the stock, for all lines or none.

    Args:
        lines: Quantities to remove, as a mapping from SKU to quantity, a `Line`, or a sequence of
            lines.
        location: Location for lines that do not specify one.
        locations: Locations to choose from instead of `location`, in order of preference. The first
            one that has the whole order is used. Those that are not sellable are skipped.
        split: If no location has the whole order, take each line from `locations` in order.
        keep: Number of available units to leave at each level, as a safety stock.
        **options: See `CommandOptions`.

    Returns:
        A receipt with the new levels.

    Raises:
        InsufficientStock: Too few units are available. The error lists every shortage.
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
        InvalidLocation: A location is not sellable.
    """
    rows, location, about = rows_of(lines), text(location), metadata_of(options)
    if locations is None and type(keep) is int and not keep:
        return _call(commands.Ship(rows, location, about), options, receipt_of)
    operation = commands.ShipFrom(rows, location, sourcing_of(locations, split, keep), about)
    return _call(operation, options, receipt_of)


def purchase(
    lines: Lines,
    *,
    location: str = MAIN,
    locations: Sequence[str] | None = None,
    split: bool = True,
    keep: int = 0,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Record a sale, removing the sold units from the stock for all lines or none.

    This is `ship` with "sold" as the default reason.

    Args:
        lines: Quantities sold, as a mapping from SKU to quantity, a `Line`, or a sequence of lines.
        location: Location for lines that do not specify one.
        locations: Locations to choose from instead of `location`, in order of preference. The first
            one that has the whole order is used. Those that are not sellable are skipped.
        split: If no location has the whole order, take each line from `locations` in order.
        keep: Number of available units to leave at each level, as a safety stock.
        **options: See `CommandOptions`.

    Returns:
        A receipt with the new levels.

    Raises:
        InsufficientStock: Too few units are available. The error lists every shortage.
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
        InvalidLocation: A location is not sellable.
    """
    if options.get("reason") is None:
        options["reason"] = "sold"
    return ship(lines, location=location, locations=locations, split=split, keep=keep, **options)


def adjust(
    lines: Lines | str,
    delta: int | None = None,
    *,
    location: str = MAIN,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Correct the stock by positive or negative quantities.

    Args:
        lines: Non-zero changes, as a mapping from SKU to change, a `Line`, or a sequence of lines.
            Alternatively, a single SKU.
        delta: The change, if `lines` is a single SKU.
        location: Location for lines that do not specify one.
        **options: See `CommandOptions`.

    Returns:
        A receipt with the new levels.

    Raises:
        InsufficientStock: A decrease exceeds the available units. Reserved and committed units
            cannot be removed.
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
    """
    if isinstance(lines, str):
        if delta is None:
            raise InvalidRequest("adjust(sku, delta) requires a delta.")
        rows: tuple[LineRow, ...] = (LineRow(text(lines), exact_int(delta)),)
    elif delta is not None:
        raise InvalidRequest("Pass adjust either a SKU and a delta, or lines without a delta.")
    else:
        rows = rows_of(lines)
    return _call(commands.Adjust(rows, text(location), metadata_of(options)), options, receipt_of)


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
    """Set the quantity on hand of one SKU at one location.

    Pass exactly one of `if_version`, `if_on_hand` and `force=True`. The two preconditions prevent
    overwriting a sale that happened after you read the level.

    This supersedes the level's lines in open stocktakes. With `reason="count"`, it is also the
    level's last physical count, which contains all earlier movements.

    Args:
        sku: SKU of the item.
        quantity: New quantity on hand.
        location: Name of the location.
        if_version: Apply the command only if the level has this version.
        if_on_hand: Apply the command only if this quantity is on hand.
        force: Apply the command without a precondition.
        **options: See `CommandOptions`.

    Returns:
        A receipt with the new level.

    Raises:
        StaleVersion: The precondition failed. The error holds the current level.
        InsufficientStock: `quantity` is less than the reserved and committed units.
        UnknownItem: The item does not exist.
        UnknownLocation: The location does not exist.
    """
    operation = commands.SetOnHand(
        text(sku),
        exact_int(quantity),
        text(location),
        exact_int(if_version),
        exact_int(if_on_hand),
        flag("force", force),
        metadata_of(options),
    )
    return _call(operation, options, receipt_of)


def transfer(
    lines: Lines, source: str, destination: str, **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """Move stock from one location to another.

    Neither location has to be sellable.

    Args:
        lines: Quantities to move, as a mapping from SKU to quantity, a `Line`, or a sequence of
            lines. The lines must not specify a location.
        source: Location to take the units from.
        destination: Location to move the units to.
        **options: See `CommandOptions`.

    Returns:
        A receipt with the new levels at both locations.

    Raises:
        InsufficientStock: Too few units are available at the source.
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
        InvalidLocation: The source and destination are the same, or a line has a location.
    """
    operation = commands.Transfer(
        rows_of(lines), text(source), text(destination), metadata_of(options)
    )
    return _call(operation, options, receipt_of)


def reverse(
    seq: int,
    lines: Lines | None = None,
    *,
    location: str | None = None,
    restock: bool = True,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Take back goods from a sale, or undo the stock movements of a mistaken command.

    The inventory remembers how much of each line has been reversed, and never reverses more than
    the command moved. The reference defaults to that of a sale.

    With the reason "correction", the entry is taken to be a mistake. If its level has been counted
    since, `on_hand` is already right and stays unchanged. With the reason "returned", the goods
    really move. The default is "returned" for a sale if you pass `lines`, `location` or `restock`,
    and "correction" otherwise.

    Args:
        seq: Seq of the command to reverse.
        lines: Positive quantities to reverse, or None for all that remain.
        location: Location that receives the goods of a sale, such as a quarantine. By default, they
            return to the locations that they left.
        restock: Pass False to record the return of a sale without adding the goods to the stock.
        **options: See `CommandOptions`.

    Returns:
        A receipt with the new levels.

    Raises:
        NotFound: No command was accepted at `seq`, or one of its items or locations has been
            deleted.
        QuantityExceeded: `lines` exceed what remains. The error lists every such line.
        AlreadyExists: The command has already been reversed in full.
        InvalidRequest: The command moved no stock, or `location` or `restock` is given for a
            command that is not a sale.
        InsufficientStock: The units that the command added are no longer available.
        StaleVersion: The unit or scale of one of its items has changed since.
    """
    seq, about = exact_int(seq), metadata_of(options)
    if flag("restock", restock) and lines is None and location is None:
        return _call(commands.Reverse(seq, about), options, receipt_of)
    rows = () if lines is None else rows_of(lines)
    if lines is not None and not rows:
        raise InvalidRequest("lines must not be empty. Omit them to reverse all that remains.")
    return _call(
        commands.ReverseLines(seq, rows, text(location), restock, about), options, receipt_of
    )


# --- Reservations -----------------------------------------------------------------------------


def reserve(
    lines: Lines,
    *,
    ttl: float = 900.0,
    location: str = MAIN,
    locations: Sequence[str] | None = None,
    split: bool = True,
    keep: int = 0,
    commit: bool = False,
    **options: Unpack[CommandOptions],
) -> Call[Reservation]:
    """Reserve units for a limited time, for all lines or none.

    The units stay on hand, but are unavailable to other orders. They are released automatically
    when the reservation expires.

    Args:
        lines: Quantities to reserve, as a mapping from SKU to quantity, a `Line`, or a sequence of
            lines.
        ttl: Seconds until the reservation expires, at most 366 days.
        location: Location for lines that do not specify one.
        locations: Locations to choose from instead of `location`, in order of preference. The first
            one that has the whole order is used. Those that are not sellable are skipped.
        split: If no location has the whole order, take each line from `locations` in order.
        keep: Number of available units to leave at each level, as a safety stock.
        commit: Commit the reservation at once, so that it never expires.
        **options: See `CommandOptions`.

    Returns:
        The new reservation. If the idempotency key was already used, the original reservation is
        returned in its current state, so it may have expired.

    Raises:
        InsufficientStock: Too few units are available. The error lists every shortage.
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
        InvalidLocation: A location is not sellable.
        Rejected: The open reservations would exceed `Limits.reservations_max` lines.
    """
    rows, location, ttl_us = rows_of(lines), text(location), duration_us("ttl", ttl)
    about = metadata_of(options)
    if not flag("commit", commit) and locations is None and type(keep) is int and not keep:
        return _call(commands.Reserve(rows, location, ttl_us, about), options, last_reservation)
    sourcing = sourcing_of(locations, split, keep)
    operation = commands.ReserveFrom(rows, location, sourcing, None if commit else ttl_us, about)
    return _call(operation, options, last_reservation)


def backorder(
    lines: Lines,
    *,
    location: str = MAIN,
    at_most: int | None = None,
    **options: Unpack[CommandOptions],
) -> Call[Reservation]:
    """Order units that need not be in stock yet.

    The reservation is `waiting`, and never expires. Waiting units come before new sales, which get
    only the stock that exceeds them. `watch` reports `backorder_ready` when the goods for this
    order and all older ones are there. Then call `commit` or `fulfill`.

    Args:
        lines: Quantities to order, as a mapping from SKU to quantity, a `Line`, or a sequence of
            lines.
        location: Location for lines that do not specify one.
        at_most: Maximum number of units that may wait for each level, including those of other
            orders. The cap also applies when this order is amended.
        **options: See `CommandOptions`.

    Returns:
        The new reservation.

    Raises:
        InsufficientStock: More than `at_most` units would wait. The error lists every such line.
        ItemDiscontinued: An item is discontinued.
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
        InvalidLocation: A location is not sellable.
        Rejected: The open reservations would exceed `Limits.reservations_max` lines.
    """
    operation = commands.Backorder(
        rows_of(lines), text(location), exact_int(at_most), metadata_of(options)
    )
    return _call(operation, options, last_reservation)


def amend(
    reservation: int | Reservation,
    lines: Lines,
    *,
    location: str | None = None,
    if_version: int | None = None,
    **options: Unpack[CommandOptions],
) -> Call[Reservation]:
    """Replace the open lines of a reservation.

    The reservation keeps its id, state and deadline. Only an increase is checked against the stock.

    Args:
        reservation: The reservation or its id.
        lines: All quantities that are to stay open. SKUs that are omitted or 0 are released.
        location: Location for lines that do not specify one. By default, a SKU stays where it is
            reserved, and a new SKU comes from the location of the reservation's first open line.
        if_version: Apply the command only if the reservation has this version.
        **options: See `CommandOptions`.

    Returns:
        The updated reservation.

    Raises:
        InsufficientStock: Too few units are available for an increase. The error lists the
            additional quantities.
        StaleVersion: The reservation's version differs from `if_version`.
        ReservationExpired: The reservation has expired.
        ReservationClosed: The reservation was fulfilled or released.
        UnknownReservation: The reservation does not exist.
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
        InvalidLocation: An increase is at a location that is not sellable.
    """
    rows = tuple(
        LineRow(row.sku, row.quantity, text(location) if row.location is None else row.location)
        for row in rows_of(lines)
    )
    operation = commands.Amend(
        id_of(reservation), rows, exact_int(if_version), metadata_of(options)
    )
    return _call(operation, options, last_reservation)


def extend(
    reservation: int | Reservation, *, ttl: float = 900.0, **options: Unpack[CommandOptions]
) -> Call[Reservation]:
    """Postpone the expiry of a held reservation.

    This never shortens a reservation, and does not change a committed one.

    Args:
        reservation: The reservation or its id.
        ttl: Minimum number of seconds from now until the reservation expires.
        **options: See `CommandOptions`.

    Returns:
        The updated reservation.

    Raises:
        ReservationExpired: The reservation has expired.
        ReservationClosed: The reservation was fulfilled or released.
        UnknownReservation: The reservation does not exist.
    """
    operation = commands.Extend(id_of(reservation), duration_us("ttl", ttl), metadata_of(options))
    return _call(operation, options, last_reservation)


def commit(reservation: int | Reservation, **options: Unpack[CommandOptions]) -> Call[Reservation]:
    """Commit a reservation, so that it no longer expires.

    Do this before capturing the payment. Committing a reservation again has no effect. A backorder
    can be committed once its goods are there, even ahead of older backorders.

    Args:
        reservation: The reservation or its id.
        **options: See `CommandOptions`.

    Returns:
        The committed reservation.

    Raises:
        InsufficientStock: The goods for a backorder are not there yet.
        ReservationExpired: The reservation has expired.
        ReservationClosed: The reservation was fulfilled or released.
        UnknownReservation: The reservation does not exist.
    """
    operation = commands.Commit(id_of(reservation), metadata_of(options))
    return _call(operation, options, last_reservation)


def release(
    reservation: int | Reservation, lines: Lines | None = None, **options: Unpack[CommandOptions]
) -> Call[Reservation]:
    """Release a reservation or a part of it, making the units available again.

    Without `lines`, this has no effect if the reservation has already been released or has expired.

    Args:
        reservation: The reservation or its id.
        lines: Quantities to release, or None for all that are open. Releasing the last open unit
            ends the reservation.
        **options: See `CommandOptions`.

    Returns:
        The updated reservation.

    Raises:
        QuantityExceeded: `lines` exceed what is open. The error lists every such line.
        ReservationClosed: The reservation was fulfilled, or has ended and `lines` are given.
        UnknownReservation: The reservation does not exist.
    """
    number, about = id_of(reservation), metadata_of(options)
    if lines is None:
        return _call(commands.Release(number, about), options, last_reservation)
    return _call(commands.ReleaseLines(number, rows_of(lines), about), options, last_reservation)


def fulfill(
    reservation: int | Reservation, lines: Lines | None = None, **options: Unpack[CommandOptions]
) -> Call[Reservation]:
    """Ship the open units of a reservation, or a part of them.

    Only a backorder can fail for lack of stock. The reference defaults to that of the reservation.

    Args:
        reservation: The reservation or its id.
        lines: Quantities to ship, or None for all that are open. Shipping the last open unit ends
            the reservation.
        **options: See `CommandOptions`.

    Returns:
        The updated reservation. Its `version` is the seq of this shipment, for `reverse`.

    Raises:
        QuantityExceeded: `lines` exceed what is open. The error lists every such line.
        InsufficientStock: The goods for a backorder are not there yet.
        ReservationExpired: The reservation has expired.
        ReservationClosed: The reservation was already fulfilled or released.
        UnknownReservation: The reservation does not exist.
    """
    number, about = id_of(reservation), metadata_of(options)
    if lines is None:
        return _call(commands.Fulfill(number, about), options, last_reservation)
    return _call(commands.FulfillLines(number, rows_of(lines), about), options, last_reservation)


# --- Stocktakes -------------------------------------------------------------------------------


def open_count(*, location: str = MAIN, **options: Unpack[CommandOptions]) -> Call[Count]:
    """Start a stocktake of one location.

    Sales and other commands can continue during the stocktake.

    Args:
        location: Name of the location.
        **options: See `CommandOptions`.

    Returns:
        The new stocktake, to pass to `record_count` and `apply_count`.

    Raises:
        UnknownLocation: The location does not exist.
        Rejected: `Limits.counts_max` stocktakes are already open.
    """
    return _call(commands.OpenCount(text(location), metadata_of(options)), options, last_count)


def record_count(
    count: int | Count, lines: Lines, *, add: bool = False, **options: Unpack[CommandOptions]
) -> Call[tuple[CountLine, ...]]:
    """Record counted quantities in an open stocktake.

    Each quantity is compared with the stock on hand when this command is applied, so record it
    right after counting. Unless `add` is set, recording a SKU again replaces its line.

    Args:
        count: The stocktake or its id.
        lines: Counted quantities, which may be 0, as a mapping from SKU to quantity, a `Line`, or a
            sequence of lines. The lines must not specify a location.
        add: Add to the quantities recorded so far, for a SKU that is on several shelves.
        **options: See `CommandOptions`.

    Returns:
        The lines that this command recorded, with their expected quantities and variances.

    Raises:
        UnknownCount: The stocktake does not exist.
        UnknownItem: An item does not exist.
        AlreadyExists: The stocktake has already been applied or discarded.
        TooManyLines: The stocktake would exceed `Limits.lines_per_command` SKUs.
    """
    kind = commands.AddToCount if flag("add", add) else commands.RecordCount
    return _call(
        kind(id_of(count), rows_of(lines), metadata_of(options)), options, last_count_lines
    )


def remove_from_count(
    count: int | Count, skus: Sequence[str], **options: Unpack[CommandOptions]
) -> Call[Receipt]:
    """Remove lines from an open stocktake, so that applying it leaves their SKUs unchanged.

    Args:
        count: The stocktake or its id.
        skus: SKUs of the lines.
        **options: See `CommandOptions`.

    Raises:
        NotFound: The stocktake has no line for one of the SKUs.
        UnknownCount: The stocktake does not exist.
        AlreadyExists: The stocktake has already been applied or discarded.
    """
    operation = commands.RemoveFromCount(id_of(count), names_of("skus", skus), metadata_of(options))
    return _call(operation, options, receipt_of)


def apply_count(
    count: int | Count,
    *,
    on_shortage: Literal["reject", "release_held"] = "reject",
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Finish a stocktake, and correct the stock by the differences that it found.

    Each line's variance is added to `on_hand`, so sales and receipts since the count are preserved.
    SKUs that were not recorded are unchanged. A line is skipped if a later count or `set_on_hand`
    has superseded it.

    Args:
        count: The stocktake or its id.
        on_shortage: Action if too few units would remain for the held reservations. "reject"
            rejects the command. "release_held" releases held reservations, newest first, until the
            rest are covered.
        **options: See `CommandOptions`.

    Returns:
        A receipt with the new levels, any released reservations and any superseded lines.

    Raises:
        InsufficientStock: Too few units would remain for the held reservations, and `on_shortage`
            is "reject". Or more units of a SKU have left since the count than were counted.
        CountBelowCommitted: Too few units would remain for the committed reservations.
        StaleVersion: An item's unit or scale has changed since it was counted.
        UnknownItem: An item has been deleted since it was counted.
        UnknownLocation: The stocktake's location has been deleted.
        UnknownCount: The stocktake does not exist.
        AlreadyExists: The stocktake has already been applied or discarded.
    """
    if on_shortage not in ("reject", "release_held"):
        raise InvalidRequest(
            f"on_shortage must be 'reject' or 'release_held', not {on_shortage!r:.60}."
        )
    operation = commands.ApplyCount(
        id_of(count), on_shortage == "release_held", metadata_of(options)
    )
    return _call(operation, options, receipt_of)


def discard_count(count: int | Count, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """End a stocktake without changing the stock.

    Args:
        count: The stocktake or its id.
        **options: See `CommandOptions`.

    Raises:
        UnknownCount: The stocktake does not exist.
        AlreadyExists: The stocktake has already been applied or discarded.
    """
    operation = commands.DiscardCount(id_of(count), metadata_of(options))
    return _call(operation, options, receipt_of)


# --- Compound commands ------------------------------------------------------------------------


def execute(ops: Iterable[Call[Any]], **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """Apply several operations in order, as one atomic command.

    Args:
        ops: Calls built with the functions in `distinv.calls`. They must not have their own
            idempotency keys.
        **options: See `CommandOptions`. `reason`, `reference`, `note`, `occurred_at` and `late` are
            defaults for operations that do not set them.

    Returns:
        One receipt for the whole command.

    Raises:
        DistinvError: An operation was rejected, so none was applied. This is the error of the first
            rejected operation, whose index is in `error.operation`.
    """
    common = metadata_of(options)
    commands.check_metadata(common)
    operations: list[Operation] = []
    by_default: list[str] = []
    for call in ops:
        if not isinstance(call, Call):
            raise InvalidRequest(f"execute takes calls such as receive(...), not {call!r:.60}.")
        if call.idempotency_key is not None:
            raise InvalidRequest(
                "Pass the idempotency key to execute, not to one of its operations."
            )
        operations.extend(
            msgspec.structs.replace(operation, about=with_defaults(operation.about, common))
            for operation in call.operations
        )
        by_default += call.sellable_by_default
    key, command = options.get("idempotency_key"), Command(tuple(operations))
    if key is not None:
        _check_key(key)
    commands.check_command(command)
    return Call(command.operations, key, receipt_of, tuple(by_default))


def together(operations: Sequence[Operation], idempotency_key: str | None) -> Call[Accepted]:
    """Combine already validated operations into one call that returns the raw outcome.

    Unlike `execute`, this avoids building a receipt with hundreds of levels. Raises TooManyLines.
    """
    commands.check_line_count(operations)
    return Call(tuple(operations), idempotency_key, lambda accepted, key: accepted)


# --- Helpers for the builders ----------------------------------------------------------------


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
        raise InvalidRequest(
            f"An idempotency key must be a string of 1 to {LIMITS.key_chars} characters."
        )
    if ":" in key:  # Only such a key can have the reserved form of a session key.
        commands.check_key(key)


# --- Derived methods --------------------------------------------------------------------------

BUILDERS: dict[str, Callable[..., Call[Any]]] = {
    name: globals()[name] for name in __all__ if name != "Call"
}


def _method(build: Callable[P, Call[T]]) -> AsyncMethod[P, T]:
    """Turn a command builder into an async method that builds the command and sends it."""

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
            # A replay returns the result of the first attempt. Read the current state, because the
            # reservation or stocktake may have ended, and its units may have been sold since.
            get = (
                query_builders.get_count
                if isinstance(value, Count)
                else query_builders.get_reservation
            )
            with reading_replayed_result(call.idempotency_key):
                now: Any = await self._backend.query(get(value.id, timeout=timeout))
            return evolve(now, replayed=True)
        return value

    method: AsyncMethod[P, T] = described_as(build, command, value_type(build))
    return method


class AsyncCommands:
    """Command methods of the asynchronous clients."""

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
    backorder = _method(backorder)
    amend = _method(amend)
    extend = _method(extend)
    commit = _method(commit)
    release = _method(release)
    fulfill = _method(fulfill)
    open_count = _method(open_count)
    record_count = _method(record_count)
    remove_from_count = _method(remove_from_count)
    apply_count = _method(apply_count)
    discard_count = _method(discard_count)
    execute = _method(execute)


class BlockingCommands:
    """Command methods of the blocking clients and the store."""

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
    backorder = blocking(AsyncCommands.backorder)
    amend = blocking(AsyncCommands.amend)
    extend = blocking(AsyncCommands.extend)
    commit = blocking(AsyncCommands.commit)
    release = blocking(AsyncCommands.release)
    fulfill = blocking(AsyncCommands.fulfill)
    open_count = blocking(AsyncCommands.open_count)
    record_count = blocking(AsyncCommands.record_count)
    remove_from_count = blocking(AsyncCommands.remove_from_count)
    apply_count = blocking(AsyncCommands.apply_count)
    discard_count = blocking(AsyncCommands.discard_count)
    execute = blocking(AsyncCommands.execute)
