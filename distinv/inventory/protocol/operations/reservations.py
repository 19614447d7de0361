"""Operations on reservations and backorders."""

from collections.abc import Iterable, Sequence
from hashlib import blake2b

import msgspec

from distinv.config import Limits
from distinv.inventory.protocol.declarations import (
    NO_METADATA,
    Across,
    BaseOperation,
    ItemEntry,
    Metadata,
    NewestReservation,
    OfReservation,
    Stock,
    Target,
    operation,
)
from distinv.inventory.protocol.kinds import Kind
from distinv.inventory.protocol.operations.lines import LineRow, Sourcing, check_lines, stock_of
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.inventory.protocol.rules import (
    check_bound,
    check_location,
    check_number,
    check_quantity,
    check_version,
)

MEMO_BYTES = 32 << 10
"""Maximum size of a memo. The ledger repeats a memo with every change of its reservation."""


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
        check_lines(self.lines, limits, check_quantity)
        check_location(self.location, limits)
        _check_ttl(self.ttl_us, limits)

    def touches(self) -> Sequence[Target]:
        return stock_of(self.lines, self.location, -1)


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


@operation(
    since=3,
    right="sell",
    kind=Kind.BACKORDER,
    reason=None,
    across=Across.REJECTED,
    happened_since=8,
)
class Backorder(BaseOperation, frozen=True, tag=28):
    """Create a reservation that waits for its goods.

    `Checkout` sends it with `Happened` for goods that have left, and an import for goods that are
    sold.
    """

    lines: tuple[LineRow, ...]
    location: str
    at_most: int | None = None
    """Maximum number of units that may wait for each level, including those of this order."""
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_lines(self.lines, limits, check_quantity)
        check_location(self.location, limits)
        if self.at_most is not None:
            check_bound("at_most", self.at_most, limits)

    def touches(self) -> Sequence[Target]:
        return stock_of(self.lines, self.location, 0)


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
        check_lines(self.lines, limits, _check_quantity_or_zero)
        if self.if_version is not None:
            check_version(self.if_version)

    def touches(self) -> Sequence[Target]:
        named = [Stock(line.sku, line.location) for line in self.lines if line.location]
        others = [ItemEntry(line.sku) for line in self.lines if not line.location]
        return [OfReservation(self.reservation), *named, *others]


_LINES_HASH_BYTES = 16


def hash_of_lines(lines: Iterable[tuple[str, str, int]]) -> bytes:
    """Return a hash of (sku, location, quantity) rows that does not depend on their order."""
    return blake2b(msgspec.msgpack.encode(sorted(lines)), digest_size=_LINES_HASH_BYTES).digest()


@operation(since=10, right="sell", kind=Kind.AMEND, reason=None, across=Across.REJECTED)
class AmendIfUnchanged(BaseOperation, frozen=True, tag=37):
    """`Amend`, unless the open lines differ from those that the caller has read.

    Invariant: an amendment never undoes a shipment, release or amendment that its caller has not
    seen. Otherwise, a line that was shipped after the read would be reserved and shipped again.
    """

    reservation: int
    lines: tuple[LineRow, ...]
    lines_as_read: bytes
    """The `hash_of_lines` of the open lines."""
    about: Metadata = NO_METADATA

    def without_condition(self) -> Amend:
        return Amend(self.reservation, self.lines, about=self.about)

    def check(self, limits: Limits) -> None:
        self.without_condition().check(limits)

    def touches(self) -> Sequence[Target]:
        return self.without_condition().touches()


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


@operation(since=3, right="sell", kind=Kind.RELEASE, reason=None, across=Across.REJECTED)
class ReleaseLines(BaseOperation, frozen=True, tag=27):
    """Release a part of a reservation."""

    reservation: int
    lines: tuple[LineRow, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.RESERVATION_NUMBER, self.reservation)
        check_lines(self.lines, limits, check_quantity)

    def touches(self) -> Sequence[Target]:
        return [_part_of(self.reservation, self.lines)]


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


@operation(
    since=1,
    right="sell",
    kind=Kind.FULFILL,
    reason="sold",
    across=Across.REJECTED,
    may_be_late=True,
    happened_since=8,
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


@operation(
    since=3,
    right="sell",
    kind=Kind.FULFILL,
    reason="sold",
    across=Across.REJECTED,
    may_be_late=True,
    happened_since=8,
)
class FulfillLines(BaseOperation, frozen=True, tag=26):
    """Ship a part of a reservation."""

    reservation: int
    lines: tuple[LineRow, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.RESERVATION_NUMBER, self.reservation)
        check_lines(self.lines, limits, check_quantity)

    def touches(self) -> Sequence[Target]:
        return [_part_of(self.reservation, self.lines)]


@operation(since=7, right="sell", kind=Kind.AMEND, reason=None, across=Across.REJECTED)
class SetMemo(BaseOperation, frozen=True, tag=35):
    """Replace the memo of a committed or waiting reservation."""

    reservation: int | None
    """None means the newest reservation, which the command must have created or changed."""
    memo: bytes
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        if self.reservation is not None:
            check_number(Reason.RESERVATION_NUMBER, self.reservation)
        if type(self.memo) is not bytes or len(self.memo) > MEMO_BYTES:
            raise error_of(Reason.MEMO_BYTES, MEMO_BYTES)

    def touches(self) -> Sequence[Target]:
        if self.reservation is None:
            return [NewestReservation()]
        return [OfReservation(self.reservation)]


def _check_quantity_or_zero(quantity: int, limits: Limits) -> None:
    if type(quantity) is not int or quantity != 0:
        check_quantity(quantity, limits)


def _check_ttl(ttl_us: int, limits: Limits) -> None:
    if type(ttl_us) is not int or not 1 <= ttl_us <= limits.reservation_ttl_us:
        raise error_of(Reason.TTL, limits.reservation_ttl_us // 1_000_000)


def _part_of(reservation: int, lines: tuple[LineRow, ...]) -> OfReservation:
    named = [line.location for line in lines if line.location]
    return OfReservation(reservation, tuple(named) if len(named) == len(lines) else None)
