"""Reason codes and messages for rejected commands.

Replicated state must be identical on every server, regardless of its Python version and of how its
release words a message. The state therefore stores only a `Reason` and its values, and `message_of`
formats the message for display.
"""

from __future__ import annotations

from enum import IntEnum
from typing import TypeAlias, TypeVar

from distinv.errors import (
    AlreadyExists,
    CountBelowCommitted,
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidLocation,
    InvalidQuantity,
    InvalidRequest,
    InvalidSku,
    ItemDiscontinued,
    ItemNotEmpty,
    NotFound,
    QuantityExceeded,
    Rejected,
    ReservationClosed,
    ReservationExpired,
    StaleVersion,
    StoreDamaged,
    TooManyKeys,
    TooManyLines,
    UnknownCount,
    UnknownItem,
    UnknownLocation,
    UnknownReservation,
)

Value: TypeAlias = int | str
_Error = TypeVar("_Error", bound=DistinvError)


class Reason(IntEnum):
    """Reason for a rejection.

    The numbers are stored on disk, so only append new reasons. The values that accompany a reason
    are stored too, so their order must not change. The names are public, as `error.reason`.
    """

    INVALID = 0
    """Fallback for errors without a specific reason; only the error class is known."""
    TOO_FEW = 1
    SEVERAL_TOO_FEW = 2
    BELOW_COMMITTED = 3
    SEVERAL_BELOW_COMMITTED = 4
    NOT_SELLABLE = 5
    LEVEL_OVERFLOW = 6
    DISCONTINUED = 7
    NO_ITEM = 8
    NO_ITEM_YET = 9
    NO_LOCATION = 10
    NO_LOCATION_YET = 11
    LEVEL_VERSION = 12
    LEVEL_ON_HAND = 13
    ITEM_VERSION = 14
    UNIT_IS_FIXED = 15
    ITEM_HAS_STOCK = 16
    LOCATION_HAS_STOCK = 17
    LOCATIONS_FULL = 18
    DEFAULT_LOCATION = 19
    NOT_ACCEPTED = 20
    ALREADY_REVERSED = 21
    MOVED_NOTHING = 22
    RESERVATIONS_FULL = 23
    NO_RESERVATION = 24
    RESERVATION_EXPIRED = 25
    RESERVATION_FULFILLED = 26
    RESERVATION_RELEASED = 27
    COUNTS_FULL = 28
    COUNT_FULL = 29
    SCALE_CHANGED = 30
    RELEASES_TOO_MUCH = 31
    NO_COUNT = 32
    COUNT_APPLIED = 33
    COUNT_DISCARDED = 34
    TOO_MUCH_WORK = 35
    KEYS_FULL = 36
    KEY_REUSED = 37
    # Validation errors, which do not depend on the state. The offending value is formatted with
    # `ascii`.
    NO_COMMAND = 38
    TOO_LONG = 39
    NO_OPERATION = 40
    NO_LINE = 41
    TOO_MANY_LINES = 42
    KEY_TEXT = 43
    KEY_OF_SESSION = 44
    REASON_TEXT = 45
    REFERENCE_TEXT = 46
    NOTE_TEXT = 47
    OCCURRED_AT = 48
    SKU = 49
    LOCATION = 50
    QUANTITY = 51
    DELTA = 52
    LEVEL = 53
    VERSION = 54
    CONDITIONS = 55
    SAME_LOCATION = 56
    TRANSFER_LINE = 57
    COUNT_LINE = 58
    NAME_TEXT = 59
    UNIT_TEXT = 60
    NO_UNIT = 61
    SCALE = 62
    ATTRIBUTE_NAME = 63
    ATTRIBUTE_TEXT = 64
    ATTRIBUTE_RANGE = 65
    ATTRIBUTES_LONG = 66
    TTL = 67
    RESERVATION_NUMBER = 68
    COUNT_NUMBER = 69
    SEQ_NUMBER = 70
    # Added in protocol 3.
    UNIT_CHANGED = 71
    UNIT_CHANGED_SINCE = 72
    UNIT_HAS_REORDER_POINT = 73
    ARCHIVE_RANGE = 74
    OTHER_HISTORY = 75
    TOO_RECENT = 76
    SEQ_ARCHIVED = 77
    RESERVATION_ARCHIVED = 78
    COUNT_ARCHIVED = 79
    LOCATIONS = 80
    TOO_MANY_CHOICES = 81
    NOTHING_STAYS_OPEN = 82
    LOCATION_WITHOUT_RESTOCK = 83
    RESERVATION_VERSION = 84
    NOT_OPEN = 85
    NOT_RETURNABLE = 86
    NOT_A_SALE = 87
    WAITING_FULL = 88
    HAS_BACKORDERS = 89
    COUNT_OUTDATED = 90
    NOT_COUNTED = 91
    BARCODE_TEXT = 92
    EMPTY_BARCODE = 93
    TOO_MANY_BARCODES = 94
    BOUND = 95
    LINE_SUPERSEDED = 96
    COUNT_VERSION = 97
    # Added in protocol 4.
    STORE_DAMAGED = 98
    KEY_OF_LOST_COMMAND = 99
    SEQ_LOST = 100
    RESERVATION_NOT_HELD = 101
    HISTORY_TOO_LONG = 102
    HISTORY_MISSING = 103
    HISTORY_UNCERTAIN = 104
    LOCATION_UNCERTAIN = 105


SHORTAGES = Reason.TOO_FEW, Reason.SEVERAL_TOO_FEW

_SHORT = "{} of {!r} wanted at {!r}, {} available"
_TEXT = " must be a string of at most {} characters, not {}."
_NUMBER = " must be an int of at least 1, not {}."

_MESSAGES: dict[int, tuple[type[DistinvError], str]] = {
    Reason.TOO_FEW: (InsufficientStock, f"{_SHORT}."),
    Reason.SEVERAL_TOO_FEW: (InsufficientStock, f"{_SHORT}, and {{}} more."),
    Reason.BELOW_COMMITTED: (CountBelowCommitted, f"{_SHORT}."),
    Reason.SEVERAL_BELOW_COMMITTED: (CountBelowCommitted, f"{_SHORT}, and {{}} more."),
    Reason.NOT_SELLABLE: (
        InvalidLocation,
        "The location {!r} is not sellable. Transfer the goods to a sellable location first.",
    ),
    Reason.LEVEL_OVERFLOW: (InvalidQuantity, "{!r} at {!r} would exceed Limits.level_max."),
    Reason.DISCONTINUED: (ItemDiscontinued, "{!r} is discontinued."),
    Reason.NO_ITEM: (UnknownItem, "There is no item {!r}."),
    Reason.NO_ITEM_YET: (UnknownItem, "There is no item {!r}: create it with put_item first."),
    Reason.NO_LOCATION: (UnknownLocation, "There is no location {!r}."),
    Reason.NO_LOCATION_YET: (
        UnknownLocation,
        "There is no location {!r}: create it with put_location first.",
    ),
    Reason.LEVEL_VERSION: (StaleVersion, "{!r} at {!r} has version {}, not {}."),
    Reason.LEVEL_ON_HAND: (StaleVersion, "{!r} at {!r} has {} on hand, not {}."),
    Reason.ITEM_VERSION: (StaleVersion, "{!r} has version {}, not {}."),
    Reason.UNIT_IS_FIXED: (
        ItemNotEmpty,
        "The unit and scale of {!r} cannot change while it has stock.",
    ),
    Reason.ITEM_HAS_STOCK: (ItemNotEmpty, "There is still stock of {!r}."),
    Reason.LOCATION_HAS_STOCK: (ItemNotEmpty, "There is still stock at {!r}."),
    Reason.LOCATIONS_FULL: (InvalidLocation, "The limit of {} locations has been reached."),
    Reason.DEFAULT_LOCATION: (InvalidLocation, "The default location {!r} cannot be deleted."),
    Reason.NOT_ACCEPTED: (NotFound, "No command was accepted at seq {}."),
    Reason.ALREADY_REVERSED: (AlreadyExists, "Seq {} was reversed at seq {}."),
    Reason.MOVED_NOTHING: (InvalidRequest, "Seq {} moved no stock."),
    Reason.RESERVATIONS_FULL: (
        Rejected,
        "{} lines of reservations are open: fulfill or release some first.",
    ),
    Reason.NO_RESERVATION: (UnknownReservation, "There is no reservation {}."),
    Reason.RESERVATION_EXPIRED: (ReservationExpired, "Reservation {} has expired."),
    Reason.RESERVATION_FULFILLED: (ReservationClosed, "Reservation {} is fulfilled."),
    Reason.RESERVATION_RELEASED: (ReservationClosed, "Reservation {} is released."),
    Reason.COUNTS_FULL: (Rejected, "{} stocktakes are open: apply or discard some first."),
    Reason.COUNT_FULL: (
        TooManyLines,
        "A stocktake has at most {} skus: apply it, and open another one for the rest.",
    ),
    Reason.SCALE_CHANGED: (
        StaleVersion,
        "The scale of {!r} has changed since it was counted; count it again.",
    ),
    Reason.RELEASES_TOO_MUCH: (
        TooManyLines,
        "The stocktake would release too many reservation lines ({}). Release some of them first.",
    ),
    Reason.NO_COUNT: (UnknownCount, "There is no stocktake {}."),
    Reason.COUNT_APPLIED: (AlreadyExists, "Stocktake {} was applied at seq {}."),
    Reason.COUNT_DISCARDED: (AlreadyExists, "Stocktake {} was discarded at seq {}."),
    Reason.TOO_MUCH_WORK: (
        TooManyLines,
        "The command changes too much at once. Split it into several commands.",
    ),
    Reason.KEYS_FULL: (TooManyKeys, "The limit of {} idempotency keys has been reached."),
    Reason.KEY_REUSED: (
        IdempotencyKeyReused,
        "The idempotency key {!r} was used for a different command at seq {}.",
    ),
    Reason.NO_COMMAND: (InvalidRequest, "The bytes are not a command."),
    Reason.TOO_LONG: (TooManyLines, "A command has at most {} bytes."),
    Reason.NO_OPERATION: (InvalidRequest, "A command needs at least one operation."),
    Reason.NO_LINE: (InvalidRequest, "A command needs at least one line."),
    Reason.TOO_MANY_LINES: (TooManyLines, "A command has at most {} lines, not {}."),
    Reason.KEY_TEXT: (InvalidRequest, f"An idempotency key{_TEXT}"),
    Reason.KEY_OF_SESSION: (
        InvalidRequest,
        "An idempotency key must not have the form s<16 hex digits>:<number>, which is reserved.",
    ),
    Reason.REASON_TEXT: (InvalidRequest, f"A reason{_TEXT}"),
    Reason.REFERENCE_TEXT: (InvalidRequest, f"A reference{_TEXT}"),
    Reason.NOTE_TEXT: (InvalidRequest, f"A note{_TEXT}"),
    Reason.OCCURRED_AT: (InvalidRequest, "occurred_at is out of range."),
    Reason.SKU: (InvalidSku, "A SKU must be a string of 1 to {} characters, not {}."),
    Reason.LOCATION: (
        InvalidLocation,
        "A location must be a string of 1 to {} characters, not {}.",
    ),
    Reason.QUANTITY: (InvalidQuantity, "A quantity must be an int from 1 to {}, not {}."),
    Reason.DELTA: (
        InvalidQuantity,
        "A delta must be a nonzero int of at most {} in either direction, not {}.",
    ),
    Reason.LEVEL: (
        InvalidQuantity,
        "A stock level must be an int from 0 to Limits.level_max (2**63 - 1 by default), not {}.",
    ),
    Reason.VERSION: (InvalidRequest, "A version must be an int of 0 or more, not {}."),
    Reason.CONDITIONS: (
        InvalidRequest,
        "Give exactly one of if_version, if_on_hand and force=True.",
    ),
    Reason.SAME_LOCATION: (InvalidLocation, "A transfer needs two different locations."),
    Reason.TRANSFER_LINE: (InvalidLocation, "The lines of a transfer must not specify a location."),
    Reason.COUNT_LINE: (InvalidLocation, "The lines of a stocktake must not specify a location."),
    Reason.NAME_TEXT: (InvalidRequest, f"A name{_TEXT}"),
    Reason.UNIT_TEXT: (InvalidRequest, f"A unit{_TEXT}"),
    Reason.NO_UNIT: (InvalidRequest, "A unit must not be empty. Use a name such as each or kg."),
    Reason.SCALE: (InvalidQuantity, "A scale must be an int from 0 to {}."),
    Reason.ATTRIBUTE_NAME: (InvalidRequest, f"An attribute's name{_TEXT}"),
    Reason.ATTRIBUTE_TEXT: (InvalidRequest, f"An attribute{_TEXT}"),
    Reason.ATTRIBUTE_RANGE: (InvalidRequest, "An attribute is out of range."),
    Reason.ATTRIBUTES_LONG: (InvalidRequest, "An item's attributes have at most {} bytes."),
    Reason.TTL: (InvalidRequest, "A reservation's ttl must be more than 0 and at most {} seconds."),
    Reason.RESERVATION_NUMBER: (InvalidRequest, f"A reservation id{_NUMBER}"),
    Reason.COUNT_NUMBER: (InvalidRequest, f"A stocktake id{_NUMBER}"),
    Reason.SEQ_NUMBER: (InvalidRequest, f"The seq to reverse{_NUMBER}"),
    Reason.UNIT_CHANGED: (
        StaleVersion,
        "The unit of {!r} has changed since it was counted; count it again.",
    ),
    Reason.UNIT_CHANGED_SINCE: (
        StaleVersion,
        "Cannot reverse: the unit or scale of {!r} has changed since seq {}. Use adjust instead.",
    ),
    Reason.UNIT_HAS_REORDER_POINT: (
        Rejected,
        "The reorder point of {!r} is measured in {!r}. Remove it before changing the unit, "
        "then set it again.",
    ),
    Reason.ARCHIVE_RANGE: (InvalidRequest, "The archive's seq or step size is out of range."),
    Reason.OTHER_HISTORY: (
        Rejected,
        "The file does not contain this inventory's history up to seq {}. It belongs to another "
        "inventory, or this one has been restored since. Archive to a new file.",
    ),
    Reason.TOO_RECENT: (
        Rejected,
        "The idempotency keys of that history have not expired yet. The latest date that can be "
        "archived is {}.",
    ),
    Reason.SEQ_ARCHIVED: (
        NotFound,
        "Cannot reverse seq {}: the history up to seq {} has been archived. Use adjust instead.",
    ),
    Reason.RESERVATION_ARCHIVED: (
        UnknownReservation,
        "There is no reservation {}. Those finished by seq {} were archived; the others remain.",
    ),
    Reason.COUNT_ARCHIVED: (
        UnknownCount,
        "There is no stocktake {}. Those finished by seq {} were archived; the others remain.",
    ),
    Reason.LOCATIONS: (
        InvalidRequest,
        "locations must list at least one location, and cannot be combined with location.",
    ),
    Reason.TOO_MANY_CHOICES: (
        TooManyLines,
        "The number of lines times the number of locations must not exceed {}.",
    ),
    Reason.NOTHING_STAYS_OPEN: (
        InvalidRequest,
        "At least one unit must stay open. Use release to cancel the whole reservation.",
    ),
    Reason.LOCATION_WITHOUT_RESTOCK: (
        InvalidRequest,
        "Goods that are not restocked go to no location. Pass either location or restock=False.",
    ),
    Reason.RESERVATION_VERSION: (StaleVersion, "Reservation {} has version {}, not {}."),
    Reason.RESERVATION_NOT_HELD: (Rejected, "Reservation {} is committed or waiting, not held."),
    Reason.NOT_OPEN: (QuantityExceeded, "Reservation {} has fewer units open than requested."),
    Reason.NOT_RETURNABLE: (QuantityExceeded, "Seq {} has fewer units left to reverse."),
    Reason.NOT_A_SALE: (
        InvalidRequest,
        "Seq {} is not a sale, so it cannot be reversed with location or restock=False.",
    ),
    Reason.WAITING_FULL: (
        InsufficientStock,
        "{} of {!r} wanted at {!r}, but only {} more may be backordered.",
    ),
    Reason.HAS_BACKORDERS: (
        ItemNotEmpty,
        "Backorders are waiting for {!r}. Release or amend them first.",
    ),
    Reason.COUNT_OUTDATED: (
        InsufficientStock,
        "The stocktake would remove {} of {!r} at {!r}, but only {} are on hand, because more has "
        "left since the count than was counted. Count it again, or remove its line.",
    ),
    Reason.NOT_COUNTED: (NotFound, "Stocktake {} has no line for {!r}."),
    Reason.BARCODE_TEXT: (
        InvalidRequest,
        "A barcode must be a string of at most {} characters, not {}.",
    ),
    Reason.BOUND: (InvalidQuantity, "{} must be an int from 0 to {}."),
    Reason.LINE_SUPERSEDED: (
        Rejected,
        "The line for {!r} has been superseded, so nothing can be added to it. Count all its "
        "shelves again, and record the total.",
    ),
    Reason.COUNT_VERSION: (StaleVersion, "Stocktake {} has version {}, not {}. Review it again."),
    Reason.STORE_DAMAGED: (
        StoreDamaged,
        "The command needs data that is damaged on disk, so this attempt had no effect. Keep the "
        "store's files, and run `distinv salvage` or restore a backup.",
    ),
    Reason.KEY_OF_LOST_COMMAND: (
        IdempotencyKeyReused,
        "The command with the idempotency key {!r} succeeded at seq {}, but its receipt was lost "
        "to damage. Do not send it again.",
    ),
    Reason.SEQ_LOST: (
        Rejected,
        "The history of seq {} was lost to damage. Adjust the stock instead.",
    ),
    Reason.HISTORY_TOO_LONG: (
        Rejected,
        "Too much has been booked since then to compute the stock in one command. Send fewer "
        "lines at a time, or count again.",
    ),
    Reason.HISTORY_MISSING: (
        Rejected,
        "The stock of {!r} at {!r} cannot be computed, because a part of its history has been "
        "archived or lost. Count it again.",
    ),
    Reason.HISTORY_UNCERTAIN: (
        Rejected,
        "The stock of {!r} at {!r} cannot be computed, because it was overwritten, its unit has "
        "changed, or the time of a correction is ambiguous. Count it again.",
    ),
    Reason.LOCATION_UNCERTAIN: (
        Rejected,
        "{!r} has been counted at {!r} since this sale, but it may have left from {!r}. Name the "
        "location that it left from.",
    ),
    Reason.EMPTY_BARCODE: (InvalidRequest, "A barcode must not be blank."),
    Reason.TOO_MANY_BARCODES: (InvalidRequest, "An item can have at most {} barcodes."),
}
"""Error class and message template for each reason.

Before you reword one of the reasons 1 to 70, copy its template to `original_messages`.
"""


def code_of(reason: Reason) -> str:
    return _MESSAGES[reason][0].code


def message_of(reason: int, values: tuple[Value, ...]) -> str:
    """Format the message for a reason. Return "" for an unknown reason from a later release."""
    try:
        return " ".join([_MESSAGES[reason][1].format(*values), *hint_in(reason, values)])
    except (KeyError, IndexError):
        return ""


def hint_in(reason: int, values: tuple[Value, ...]) -> tuple[str, ...]:
    """Return the sentence that `state.elsewhere` has added to a shortage's values, if any."""
    return (values[-1],) if reason in SHORTAGES and isinstance(values[-1], str) else ()


def error_of(reason: Reason, *values: Value) -> DistinvError:
    """Build the exception for a rejection. `reason_of` recovers the reason from the exception."""
    return with_reason(_MESSAGES[reason][0](message_of(reason, values)), reason, values)


def with_reason(error: _Error, reason: int, values: tuple[Value, ...]) -> _Error:
    """Record a reason on an exception, unless this release does not know the reason."""
    if message_of(reason, values):
        error.reason = Reason(reason).name.lower()
        vars(error)[_REASON] = Reason(reason), values
    return error


def reason_of(error: DistinvError) -> tuple[Reason, tuple[Value, ...]]:
    found: tuple[Reason, tuple[Value, ...]] = vars(error).get(_REASON, (Reason.INVALID, ()))
    return found


_REASON = "_reason"
