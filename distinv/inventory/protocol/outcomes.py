"""What became of a command: accepted, refused, or why nobody can say. Tags are append-only.

The rows are those of the store's tables, of its ledger and of answers, too: an item, a level, a
reservation looks the same wherever it is told. All of it is encoded as MessagePack arrays.
"""

# No `from __future__ import annotations`: msgspec would compile each one again at every import.
from enum import IntEnum
from typing import TypeAlias

import msgspec

from distinv.errors import InvalidRequest, StorageError
from distinv.inventory.protocol.declarations import ArrayStruct
from distinv.inventory.protocol.refusals import Value, text_of
from distinv.inventory.protocol.tolerant import decode_tolerantly
from distinv.model import AttributeValue


class LevelRow(ArrayStruct, frozen=True):
    sku: str
    location: str
    on_hand: int
    reserved: int
    committed: int
    version: int


class ItemRow(ArrayStruct, frozen=True):
    sku: str
    name: str
    unit: str
    scale: int
    attributes: dict[str, AttributeValue]
    discontinued: bool
    version: int


class LocationRow(ArrayStruct, frozen=True):
    name: str
    sellable: bool
    version: int


class State(IntEnum):
    """Of a reservation. Append only: the numbers are on disk."""

    HELD = 1
    COMMITTED = 2
    FULFILLED = 3
    RELEASED = 4
    EXPIRED = 5


class CountState(IntEnum):
    """Of a stocktake. Append only: the numbers are on disk."""

    OPEN = 1
    APPLIED = 2
    DISCARDED = 3


class ReservationRow(ArrayStruct, frozen=True, tag=1, gc=False):
    id: int
    state: int
    """A `State`."""
    lines: tuple[tuple[str, str, int], ...]
    """Sku, location, quantity; each level once."""
    deadline_us: int
    """While held; 0 later."""
    created_us: int
    reference: str
    actor: str
    version: int


class CountLineRow(ArrayStruct, frozen=True):
    sku: str
    counted: int
    expected: int
    measure: int = 0
    """The item's scale when it was counted, and from protocol 3 on a checksum of its unit: see
    `apply.units`. It is one number because older clients decode these rows."""


class CountRow(ArrayStruct, frozen=True, tag=2, gc=False):
    id: int
    location: str
    state: int
    """A `CountState`."""
    lines: tuple[CountLineRow, ...]
    """All of them, or those that a command has recorded."""
    created_us: int
    reference: str
    version: int


class ThresholdRow(ArrayStruct, frozen=True, tag=3):
    """What is to be told of an item."""

    sku: str
    reorder_point: int
    """-1: nothing any more."""
    available: int
    """Over all sellable locations, after the command."""


class ShortageRow(ArrayStruct, frozen=True):
    sku: str
    location: str
    requested: int
    available: int


class Shortages(ArrayStruct, frozen=True, tag=1):
    rows: tuple[ShortageRow, ...]


class CurrentLevel(ArrayStruct, frozen=True, tag=2):
    level: LevelRow


class CurrentVersion(ArrayStruct, frozen=True, tag=3):
    version: int


class OriginalSeq(ArrayStruct, frozen=True, tag=4):
    seq: int


class ClosedState(ArrayStruct, frozen=True, tag=5):
    state: int
    """A reservation's `State`."""


Detail: TypeAlias = Shortages | CurrentLevel | CurrentVersion | OriginalSeq | ClosedState


class Accepted(ArrayStruct, frozen=True, tag=1):
    """Applied at `seq`. A replay gives the first use's outcome, with `replayed` set."""

    seq: int
    time_us: int
    levels: tuple[LevelRow, ...] = ()
    """Each level that was named, once, as the command left it."""
    items: tuple[ItemRow, ...] = ()
    locations: tuple[LocationRow, ...] = ()
    """Those that were put, as the command left them. In the first answer to a command, the earlier
    rows of the locations that it has put on sale come before them."""
    replayed: bool = False
    reservations: tuple[ReservationRow, ...] = ()
    counts: tuple[CountRow, ...] = ()


class Refused(ArrayStruct, frozen=True, tag=2):
    """Ordered at `seq`, without effect. `code` names the class in `distinv.errors`.

    With words, for people. Before protocol 2 it was recorded like this.
    """

    seq: int
    time_us: int
    code: str
    message: str
    detail: Detail | None = None
    operation: int = 0
    """Which of the command's operations refused."""


class Declined(ArrayStruct, frozen=True, tag=5):
    """`Refused` as it is recorded from protocol 2 on: nothing in it depends on who wrote it."""

    seq: int
    time_us: int
    code: str
    reason: int
    """A `refusals.Reason`, or one of a later release."""
    values: tuple[Value, ...]
    detail: Detail | None = None
    operation: int = 0


class Voided(ArrayStruct, frozen=True, tag=3):
    """The number was given up before a command came under it. It has no seq."""

    time_us: int


class Trimmed(ArrayStruct, frozen=True, tag=4):
    """All that is left of an outcome that outgrew the limits; `code` is "" when accepted."""

    seq: int
    time_us: int
    code: str
    replayed: bool = False


Outcome: TypeAlias = Accepted | Refused | Voided | Trimmed
Executed: TypeAlias = Accepted | Refused | Declined
"""What a command comes to when it is carried out."""
Recorded: TypeAlias = Outcome | Declined

_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(Recorded)


def encode_outcome(outcome: Outcome) -> bytes:
    return _encode(outcome)


def encode_within(outcome: Recorded, most_bytes: int) -> bytes:
    """The outcome, or as much of it as fits: without its levels, or no more than seq and code."""
    data = _encode(outcome)
    if len(data) <= most_bytes or isinstance(outcome, Voided | Trimmed):
        return data
    if isinstance(outcome, Refused | Declined):
        return _encode(Trimmed(outcome.seq, outcome.time_us, outcome.code))
    if outcome.reservations or outcome.counts:
        data = _encode(msgspec.structs.replace(outcome, levels=()))
        if len(data) <= most_bytes:
            return data
    return _encode(Trimmed(outcome.seq, outcome.time_us, "", outcome.replayed))


def decode_recorded(data: bytes) -> Recorded:
    """Decode an outcome that the store has kept. Raises StorageError."""
    try:
        outcome: Recorded = _decoder.decode(data)
    except (msgspec.MsgspecError, ValueError) as error:
        raise StorageError(f"The store is damaged: invalid result of a session: {error}.") from None
    return outcome


def decode_outcome(data: bytes) -> Outcome:
    """Decode a server's reply, which may be of a later release; a refusal gets its text here.

    Raises InvalidRequest when it is not an outcome.
    """
    try:
        outcome: Recorded = decode_tolerantly(_decoder, data)
    except ValueError:
        raise InvalidRequest("The answer is not an outcome.") from None
    return in_words(outcome) if isinstance(outcome, Declined) else outcome


def in_words(declined: Declined) -> Refused:
    return Refused(
        declined.seq,
        declined.time_us,
        declined.code,
        text_of(declined.reason, declined.values),
        declined.detail,
        declined.operation,
    )
