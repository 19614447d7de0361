"""Queries and their answers as they cross the network: one class each. Tags are append-only.

Every answer says at which `seq` it holds. A question that has no answer is answered by a
`Failure` with an error's code; nothing a user may ask makes a server raise.
"""

# No `from __future__ import annotations`: msgspec would compile each one again at every import.
from enum import StrEnum
from functools import reduce
from operator import or_
from typing import TYPE_CHECKING, TypeAlias
from zlib import crc32

import msgspec

from distinv.config import Limits
from distinv.errors import InvalidRequest, TooManyLines
from distinv.inventory.protocol.declarations import (
    QUERIES,
    Answered,
    ArrayStruct,
    BaseQuery,
    query,
    require_all,
)
from distinv.inventory.protocol.outcomes import (
    CountRow,
    ItemRow,
    LevelRow,
    LocationRow,
    ReservationRow,
    State,
    ThresholdRow,
)
from distinv.inventory.protocol.refusals import Reason
from distinv.inventory.protocol.rules import (
    LIMITS,
    check_location,
    check_number,
    check_sku,
    check_text,
)
from distinv.inventory.protocol.tolerant import decode_tolerantly

# --- questions --------------------------------------------------------------------------------


@query(right="read", answered=Answered.MERGED)
class AskLevels(BaseQuery, frozen=True, tag=1):
    """Levels in one consistent cut, in the order asked."""

    keys: tuple[tuple[str, str], ...]
    """(sku, location)"""

    def check(self, limits: Limits) -> None:
        if len(self.keys) > limits.lines_per_command:
            raise TooManyLines(f"At most {limits.lines_per_command} levels at a time.")
        for sku, location in self.keys:
            check_sku(sku, limits)
            check_location(location, limits)


@query(right="read", answered=Answered.BY_SKU)
class AskItem(BaseQuery, frozen=True, tag=2):
    sku: str

    def check(self, limits: Limits) -> None:
        check_sku(self.sku, limits)


@query(right="read", answered=Answered.MERGED)
class AskItems(BaseQuery, frozen=True, tag=3):
    """Items in the order of their skus."""

    prefix: str
    after: str | None
    limit: int

    def check(self, limits: Limits) -> None:
        _check_by_sku(self, limits)


@query(right="read", answered=Answered.MERGED)
class AskLocations(BaseQuery, frozen=True, tag=4):
    def check(self, limits: Limits) -> None:
        """It has no fields."""


@query(right="read", answered=Answered.MERGED)
class AskLevelList(BaseQuery, frozen=True, tag=5):
    """Levels in the order of sku and location: those that a command has named so far."""

    prefix: str
    location: str | None
    below: int | None
    """Only where less than this is available."""
    after: tuple[str, str] | None
    limit: int

    def check(self, limits: Limits) -> None:
        _check_page(self.limit, limits)
        check_text("A prefix", self.prefix, limits.sku_chars)
        if self.location is not None:
            check_location(self.location, limits)
        if self.below is not None:
            _check_signed("below", self.below)
        if self.after is not None:
            check_text("after", self.after[0], limits.sku_chars)
            check_text("after", self.after[1], limits.sku_chars)


@query(right="read", answered=Answered.BY_SKU)
class AskAvailable(BaseQuery, frozen=True, tag=6):
    """The sum over sellable locations, or over those of `locations` that are sellable."""

    sku: str
    locations: tuple[str, ...] | None

    def check(self, limits: Limits) -> None:
        check_sku(self.sku, limits)
        if self.locations is not None and len(self.locations) > limits.locations_max:
            raise TooManyLines(f"At most {limits.locations_max} locations at a time.")
        for name in self.locations or ():
            check_location(name, limits)


@query(right="read", answered=Answered.BY_TIME)
class AskLedger(BaseQuery, frozen=True, tag=7):
    """Ledger entries in the order of (seq, line), or the other way round."""

    sku: str | None
    location: str | None
    reference: str | None
    since_seq: int | None
    since_us: int | None
    after: tuple[int, int] | None
    limit: int
    newest_first: bool

    def check(self, limits: Limits) -> None:
        _check_page(self.limit, limits)
        if self.sku is not None:
            check_sku(self.sku, limits)
        if self.location is not None:
            check_location(self.location, limits)
        if self.reference is not None:
            check_text("A reference", self.reference, limits.reference_chars)
        for value in (self.since_seq, self.since_us, *(self.after or ())):
            if value is not None:
                _check_signed("A place in the ledger", value)


@query(right="read", answered=Answered.REFUSED)
class AskResolve(BaseQuery, frozen=True, tag=8):
    """What became of the command with this key?"""

    key: str

    def check(self, limits: Limits) -> None:
        check_text("A key", self.key, limits.key_chars)


@query(right="read", answered=Answered.MERGED)
class AskDigest(BaseQuery, frozen=True, tag=9):
    def check(self, limits: Limits) -> None:
        """It has no fields."""


@query(right="read", answered=Answered.BY_TIME)
class AskReservations(BaseQuery, frozen=True, tag=10):
    """Reservations in the order in which they were made, or the other way round."""

    id: int | None = None
    """Only this one; then it has to exist."""
    state: int | None = None
    """A `outcomes.State`."""
    sku: str | None = None
    reference: str | None = None
    after: int | None = None
    limit: int = 1
    newest_first: bool = False

    def check(self, limits: Limits) -> None:
        _check_numbered(self, Reason.RESERVATION_NUMBER, limits)
        if self.state is not None and self.state not in tuple(State):
            raise InvalidRequest(f"There is no state {self.state!r:.60} of a reservation.")
        if self.sku is not None:
            check_sku(self.sku, limits)
        if self.reference is not None:
            check_text("A reference", self.reference, limits.reference_chars)


@query(right="read", answered=Answered.REFUSED)
class AskCounts(BaseQuery, frozen=True, tag=11):
    """Stocktakes, without their lines unless one is asked for by its number."""

    id: int | None = None
    after: int | None = None
    limit: int = 1

    def check(self, limits: Limits) -> None:
        _check_numbered(self, Reason.COUNT_NUMBER, limits)


@query(right="read", answered=Answered.MERGED)
class AskLowStock(BaseQuery, frozen=True, tag=12):
    """Items at or below their reorder point, in the order of their skus."""

    prefix: str
    after: str | None
    limit: int

    def check(self, limits: Limits) -> None:
        _check_by_sku(self, limits)


@query(right="read", answered=Answered.REFUSED)
class AskHistory(BaseQuery, frozen=True, tag=13):
    """Everything that took effect behind a place, in its order, as the ledger keeps it."""

    after: tuple[int, int] | None
    """(seq, number), see `HistoryRow`; None: where does it end now?"""
    limit: int

    def check(self, limits: Limits) -> None:
        _check_page(self.limit, limits)
        for place in self.after or ():
            _check_signed("A place in the history", place)


@query(right="read", answered=Answered.MERGED)
class AskUnknown(BaseQuery, frozen=True, tag=14):
    """Which of these are not in the catalogue, or are discontinued?"""

    skus: tuple[str, ...]
    locations: tuple[str, ...]

    def check(self, limits: Limits) -> None:
        if len(self.skus) + len(self.locations) > limits.lines_per_command:
            raise TooManyLines(f"At most {limits.lines_per_command} names at a time.")
        for sku in self.skus:
            check_sku(sku, limits)
        for name in self.locations:
            check_location(name, limits)


require_all(BaseQuery.__subclasses__(), QUERIES, "declare it with @query(...)")

if TYPE_CHECKING:
    Query: TypeAlias = BaseQuery
else:  # the decoder needs the union
    Query = reduce(or_, QUERIES)

# --- answers ----------------------------------------------------------------------------------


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


class Fate(StrEnum):
    """What is known about a key."""

    DECIDED = "decided"
    """Accepted, refused or voided: the outcome tells."""
    ABSENT = "absent"
    """An explicit key that no accepted command bears so far."""
    UNDECIDED = "undecided"
    """A number the session has not come to: close the session through the log, ask again."""
    NEVER = "never"
    """The session closed below this number: it never took effect and never will."""
    DROPPED = "dropped"
    """Decided, but the result is no longer kept."""
    UNKNOWN = "unknown"
    """No such session: it expired, or never was."""


class Failure(ArrayStruct, frozen=True, tag=1):
    seq: int
    code: str
    message: str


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


class Resolved(ArrayStruct, frozen=True, tag=7):
    seq: int
    fate: str
    """A `Fate`."""
    session: int
    """The session of an undecided number, else 0."""
    outcome: bytes
    """The encoded outcome of a decided key, else empty."""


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
    """What one command did, or (`number` above 0) what expired behind it before the next one."""

    seq: int
    number: int
    time_us: int
    actor: str
    body: bytes
    """See `distinv.inventory.protocol.history`."""


def row_checksum(time_us: int, body: bytes) -> int:
    """Distinguishes a history row from the one at the same place in another history."""
    return crc32(body, crc32(b"%d" % time_us))


class History(ArrayStruct, frozen=True, tag=12):
    seq: int
    cluster: int
    """Whose history it is; 0 for a store by itself. A place of another one means nothing here."""
    oldest: int
    """A watch that is behind this seq does better to begin anew."""
    end: tuple[int, int]
    """Everything up to this place was looked at."""
    rows: tuple[HistoryRow, ...]
    start_checksum: int | None = None
    end_checksum: int | None = None
    """The `row_checksum` of the last row up to the place asked for, and up to `end`. The second
    is None if the server has not come that far; both are if it speaks protocol 2."""
    lost: bool = False
    """The place asked for belongs to a history that a restore has replaced."""


class Unknown(ArrayStruct, frozen=True, tag=13):
    seq: int
    skus: tuple[str, ...]
    discontinued: tuple[str, ...]
    locations: tuple[str, ...]


Answer: TypeAlias = (
    Failure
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
)

_encoder = msgspec.msgpack.Encoder()
_query_decoder = msgspec.msgpack.Decoder(Query)
_answer_decoder = msgspec.msgpack.Decoder(Answer)


def encode_query(query: Query) -> bytes:
    return _encoder.encode(query)


def encode_answer(answer: Answer) -> bytes:
    return _encoder.encode(answer)


def decode_answer(data: bytes) -> Answer:
    """Decode what a server answered. Raises InvalidRequest when it is not an answer."""
    try:
        answer: Answer = decode_tolerantly(_answer_decoder, data)
    except ValueError:
        raise InvalidRequest("The answer cannot be read.") from None
    return answer


def decode_query_untrusted(data: bytes, limits: Limits = LIMITS) -> Query:
    """Decode and check one question. Raises InvalidRequest and its subclasses only."""
    try:
        query: Query = _query_decoder.decode(data)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        raise InvalidRequest("The bytes are not a query.") from None
    query.check(limits)
    return query


def _check_page(limit: int, limits: Limits) -> None:
    if type(limit) is not int or not 1 <= limit <= limits.page_rows:
        raise InvalidRequest(f"A page has 1 to {limits.page_rows} rows.")


def _check_by_sku(query: AskItems | AskLowStock, limits: Limits) -> None:
    _check_page(query.limit, limits)
    check_text("A prefix", query.prefix, limits.sku_chars)
    if query.after is not None:
        check_sku(query.after, limits)


def _check_numbered(query: AskReservations | AskCounts, wrong_id: Reason, limits: Limits) -> None:
    _check_page(query.limit, limits)
    if query.id is not None:
        check_number(wrong_id, query.id)
    if query.after is not None:
        _check_signed("after", query.after)


def _check_signed(what: str, value: object) -> None:
    if type(value) is not int or not -(2**63) <= value < 2**63:
        raise InvalidRequest(f"{what} is an int of 64 bits.")
