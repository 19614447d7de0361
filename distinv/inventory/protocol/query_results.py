"""The wire format of the results of queries, with one class for each. Never change or reuse a tag.

Every result includes the `seq` at which it was read. A failed query returns a `Failure` with an
error code instead of raising an exception in the server.
"""

from enum import StrEnum
from typing import TypeAlias
from zlib import crc32

import msgspec

from distinv.errors import InvalidRequest
from distinv.inventory.protocol.declarations import ArrayStruct
from distinv.inventory.protocol.incoming import IncomingRow, ReorderRow
from distinv.inventory.protocol.kits import Components
from distinv.inventory.protocol.outcomes import (
    CountRow,
    ItemRow,
    LevelRow,
    LocationRow,
    ReservationRow,
    ThresholdRow,
    without_empty_memo,
    without_empty_parts,
    without_unused_figures,
)
from distinv.inventory.protocol.queries import Pin
from distinv.inventory.protocol.rejections import Value
from distinv.inventory.protocol.tolerant import decode_tolerantly


class LedgerRow(ArrayStruct, frozen=True):
    seq: int
    time_us: int
    sku: str
    location: str
    delta: int
    on_hand_after: int
    kind: str
    reason: str
    reference: str
    actor: str
    note: str
    occurred_at_us: int | None


class KeyStatus(StrEnum):
    """Status of the command that a key identifies."""

    DECIDED = "decided"
    """The command was accepted, rejected or cancelled; see the outcome."""
    ABSENT = "absent"
    """No accepted command has used this explicit key so far."""
    UNDECIDED = "undecided"
    """The command has not reached the log yet, but it still could.

    To get a final answer, close the session through the log and repeat the query.
    """
    NEVER = "never"
    """The command can never run, because its session was closed first."""
    DROPPED = "dropped"
    """The command was decided, but its result is no longer stored."""
    UNKNOWN = "unknown"
    """The session has expired or never existed, or the key is that of a half-sent count sheet."""


class Failure(ArrayStruct, frozen=True, tag=1):
    seq: int
    code: str
    message: str
    reason: int = 0
    values: tuple[Value, ...] = ()


class Levels(ArrayStruct, frozen=True, tag=2):
    seq: int
    levels: tuple[LevelRow, ...]
    next: tuple[str, str] | None = None


class Items(ArrayStruct, frozen=True, tag=3):
    seq: int
    items: tuple[ItemRow, ...]
    next: str | None = None


class Locations(ArrayStruct, frozen=True, tag=4):
    seq: int
    locations: tuple[LocationRow, ...]


class Number(ArrayStruct, frozen=True, tag=5):
    seq: int
    value: int


class LedgerPage(ArrayStruct, frozen=True, tag=6):
    seq: int
    entries: tuple[LedgerRow, ...]
    next: tuple[int, int] | None = None
    archived_to: int = 0
    """Seq of the last archived command, or 0 if nothing has been archived."""


class Resolved(ArrayStruct, frozen=True, tag=7):
    seq: int
    status: str
    """A `KeyStatus` value."""
    session: int
    """The session id if the command is undecided, otherwise 0."""
    outcome: bytes
    """The encoded outcome if the command is decided, otherwise empty."""


class DigestValue(ArrayStruct, frozen=True, tag=8):
    seq: int
    value: str


class Reservations(ArrayStruct, frozen=True, tag=9):
    seq: int
    reservations: tuple[ReservationRow, ...]
    next: int | None = None


class Counts(ArrayStruct, frozen=True, tag=10):
    seq: int
    counts: tuple[CountRow, ...]
    next: int | None = None


class LowStocks(ArrayStruct, frozen=True, tag=11):
    seq: int
    rows: tuple[ThresholdRow, ...]
    next: str | None = None


class HistoryRow(ArrayStruct, frozen=True):
    """One row of the history.

    If `number` is 0, the row holds the effects of a command. Otherwise it holds expiries that
    happened after that command.
    """

    seq: int
    number: int
    time_us: int
    actor: str
    body: bytes
    """The encoded effects; see `distinv.inventory.protocol.history`."""


def row_checksum(time_us: int, body: bytes) -> int:
    """Return the checksum of a ledger row.

    Clients use the checksum to detect that the history has changed, for example after a restore.
    """
    return crc32(body, crc32(b"%d" % time_us))


class History(ArrayStruct, frozen=True, tag=12):
    seq: int
    cluster: int
    """Id of the cluster, or 0 for a standalone store. Positions are specific to one cluster."""
    oldest: int
    """The oldest seq from which a watch can resume. A watch that is further behind should
    restart.
    """
    end: tuple[int, int]
    """The position up to which the history was scanned."""
    rows: tuple[HistoryRow, ...]
    start_checksum: int | None = None
    end_checksum: int | None = None
    """The `row_checksum` of the last row at or before `end`.

    It is None if the server has not reached the requested start position.

    `start_checksum` is the equivalent for the start position.
    """
    lost: bool = False
    """Whether the requested position was lost when the cluster was restored from a backup."""
    archived_to: int = 0
    """Seq of the last archived command if the requested position is before it, and otherwise 0."""


class Unknown(ArrayStruct, frozen=True, tag=13):
    seq: int
    skus: tuple[str, ...]
    discontinued: tuple[str, ...]
    locations: tuple[str, ...]
    kits: tuple[tuple[str, Components], ...] = ()


class PastLevels(ArrayStruct, frozen=True, tag=14):
    seq: int
    levels: tuple[LevelRow, ...]
    next: tuple[str, str] | None
    pins: tuple[Pin, ...]
    """The position that was read. A page that is merged from partitions has one pin for each."""
    items: tuple[ItemRow, ...] = ()
    """If requested, the name of each listed item, and its unit and scale at that position.

    An item whose SKU is the prefix is included even if it is not listed, and a version
    other than 0 is the last seq that may have changed the unit or scale unrecorded.
    A kit that has been deleted since has its `part_set`, and its `components` if they were fixed.
    """


class LatestCountRow(ArrayStruct, frozen=True):
    sku: str
    location: str
    time_us: int
    applied_seq: int
    """The command that applied the count, or 0 for a line of an open stocktake."""
    variance: int | None = None
    """The variance, or None if it must be read from the ledger at `applied_seq`."""


class LatestCounts(ArrayStruct, frozen=True, tag=15):
    seq: int
    rows: tuple[LatestCountRow, ...]


class Thresholds(ArrayStruct, frozen=True, tag=16):
    seq: int
    points: tuple[tuple[str, int], ...]
    """Pairs of a SKU and its reorder point."""
    next: str | None = None


class EntryFacts(ArrayStruct, frozen=True):
    """The facts about a ledger entry that its row does not show. Each default stands for none."""

    reverses: int = 0
    breakdown: dict[str, int] | None = None
    reference: str = ""
    """The reference that the entry inherits from the entry that it undoes. It replaces its own."""
    counted_us: int = 0
    cause: str = ""
    """The cause of the whole delta. It replaces `breakdown` in facts that entries share."""


class LedgerPageWithFacts(LedgerPage, frozen=True, tag=17):
    """A `LedgerPage` in which some entries have facts."""

    facts: tuple[EntryFacts | None, ...] = ()
    """One element for each entry."""


class CommandFacts(ArrayStruct, frozen=True):
    seq: int
    entries: tuple[EntryFacts | None, ...]
    """One element for each of the command's `ledger_rows`, or one that they all share."""


class HistoryWithFacts(History, frozen=True, tag=18):
    """A `History` in which some entries have facts."""

    facts: tuple[CommandFacts, ...] = ()


Measure: TypeAlias = tuple[str, int]
"""A unit and a scale."""


class FormerUnits(ArrayStruct, frozen=True, tag=19):
    seq: int
    measures: tuple[Measure | None, ...]
    """One element for each entry. None means that no change of unit is recorded since."""


class Numbers(ArrayStruct, frozen=True, tag=20):
    seq: int
    values: tuple[int, ...]


class IncomingPage(ArrayStruct, frozen=True, tag=21):
    seq: int
    rows: tuple[IncomingRow, ...]
    next: str | None = None


class Reorders(ArrayStruct, frozen=True, tag=22):
    seq: int
    rows: tuple[ReorderRow, ...]
    next: str | None = None


QueryResult: TypeAlias = (
    Failure
    | IncomingPage
    | Reorders
    | Levels
    | Items
    | Locations
    | Number
    | LedgerPage
    | Resolved
    | DigestValue
    | Reservations
    | Counts
    | LowStocks
    | History
    | Unknown
    | PastLevels
    | LatestCounts
    | Thresholds
    | LedgerPageWithFacts
    | HistoryWithFacts
    | FormerUnits
    | Numbers
)

_encode = msgspec.msgpack.Encoder().encode
_result_decoder = msgspec.msgpack.Decoder(QueryResult)


def encode_query_result(result: QueryResult) -> bytes:
    if type(result) is Reservations:
        rows = tuple(map(without_empty_memo, result.reservations))
        result = msgspec.structs.replace(result, reservations=rows)
    elif type(result) is Counts:
        counts = tuple(map(without_empty_parts, result.counts))
        result = msgspec.structs.replace(result, counts=counts)
    elif type(result) is Levels or type(result) is PastLevels:
        result = msgspec.structs.replace(result, levels=without_unused_figures(result.levels))
    return _encode(result)


def decode_query_result(data: bytes) -> QueryResult:
    """Decode a query result from a server. Raises InvalidRequest if it is invalid."""
    try:
        result: QueryResult = decode_tolerantly(_result_decoder, data)
    except ValueError:
        raise InvalidRequest("Cannot decode the server's response to the query.") from None
    return result
