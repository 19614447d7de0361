"""Movements that are booked after a physical count, although they happened before it.

This keeps the invariant of `counting` for ordinary movements, without reading the history.

A count has already seen the effect of every movement that happened before it. If the count has been
applied, such a *late* movement is recorded together with an opposite correction. If the count is a
line of an open stocktake, the movement changes both `on_hand` and that line's `expected`, so the
line's variance no longer includes it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from operator import attrgetter
from typing import NamedTuple

from msgspec.structs import replace

from distinv.config import SECOND
from distinv.inventory.apply.transaction import OperationRejected, Transaction, check_overflow
from distinv.inventory.protocol.commands import NO_METADATA, Kind, Metadata
from distinv.inventory.protocol.history import LastCount, Subject
from distinv.inventory.protocol.outcomes import CountLineRow, CountRow
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell
from distinv.inventory.state.horizon import NEVER
from distinv.inventory.state.tables import Shift
from distinv.wire.versions import Since

GRACE_US = 300 * SECOND
"""A movement that is younger than this is never late, so that a slow clock cannot hide a sale."""
_COPIED_LINES_PER_LINE = 500
"""Number of a stocktake's lines that cost about as much to copy as one line costs to apply."""


class Moment(NamedTuple):
    """The point at which a movement happened. A field that is `NEVER` is not known."""

    seq: int
    time_us: int
    is_stocktake: bool = False
    """Whether the movement is the variance of a stocktake that was applied at `seq`."""

    def precedes(self, count: LastCount | CountLineRow) -> bool:
        if self.is_stocktake:  # It has superseded all earlier lines.
            return isinstance(count, CountLineRow) or self.seq < count.applied_seq
        return self.seq < count.seq or (self.time_us < count.time_us and count.seq > 0)


def late_time(about: Metadata, booked_us: int) -> int:
    """Return the time of a movement if it is old enough to be late, and otherwise `NEVER`."""
    at = about.occurred
    return at if type(at) is int and at <= booked_us - GRACE_US else NEVER


class Timing:
    """Books the movements of one operation according to the time at which they happened."""

    __slots__ = ("_moment_of", "_transaction")

    def __init__(
        self, transaction: Transaction, moment_of: Callable[[LevelCell], Moment] | None
    ) -> None:
        """`moment_of` returns the moment of a level's movement, or is None if none is late."""
        self._transaction = transaction
        self._moment_of = moment_of if transaction.protocol >= Since.ORDERS else None

    @classmethod
    def of(cls, transaction: Transaction, about: Metadata) -> Timing:
        """Return the timing that an operation's `occurred_at` implies."""
        time_us = late_time(about, transaction.time_us)
        return cls(transaction, None if time_us == NEVER else lambda _: Moment(NEVER, time_us))

    def is_counted(self, cell: LevelCell) -> bool:
        """Return whether the level's last applied count already contains the movement."""
        if self._moment_of is None:
            return False
        last = self._transaction.tables.last_counts.get(key_of(cell))
        return last is not None and self._moment_of(cell).precedes(last)

    def uncounted(
        self, changes: Collection[tuple[LevelCell, int]]
    ) -> Collection[tuple[LevelCell, int]]:
        """Return the changes that will move stock, and so must be checked against it."""
        if self._moment_of is None:
            return changes
        return [change for change in changes if not self.is_counted(change[0])]

    def record(
        self,
        kind: Kind,
        about: Metadata,
        shifts: Sequence[Shift],
        change: Callable[[], Subject | None] = lambda: None,
        *,
        is_return: bool | None = None,
    ) -> None:
        """Like `Transaction.record`, but with the corrections that late movements need.

        `change` makes the operation's other changes and returns its subject. It runs after the
        leading correction, whose lines must show the levels as they were before the operation.
        """
        transaction, moment_of = self._transaction, self._moment_of
        if moment_of is None:
            transaction.record(kind, about, shifts, change())
            transaction.annotate((), is_return)
            return
        moves = {cell: delta for cell, delta, _, _ in shifts if delta}
        counted = {cell: moves.pop(cell) for cell in list(moves) if self.is_counted(cell)}
        with already_counted(transaction, about, counted):
            transaction.record(kind, about, shifts, change())
            transaction.annotate((), is_return)

        def revise(cell: LevelCell, line: CountLineRow) -> CountLineRow:
            is_late = moment_of(cell).precedes(line)
            return expecting_more(transaction, line, moves[cell]) if is_late else line

        revise_open_lines(transaction, moves, revise)


@contextmanager
def already_counted(
    transaction: Transaction, about: Metadata, counted: Mapping[LevelCell, int]
) -> Iterator[None]:
    """Cancel these parts of the changes that the block records."""
    # This order keeps `on_hand` from falling below its final value.
    _cancel(transaction, about, [(cell, delta) for cell, delta in counted.items() if delta < 0])
    yield
    _cancel(transaction, about, [(cell, delta) for cell, delta in counted.items() if delta > 0])


def _cancel(
    transaction: Transaction, about: Metadata, counted: list[tuple[LevelCell, int]]
) -> None:
    if not counted:
        return
    for cell, delta in counted:
        check_overflow(transaction, cell, -delta)
    transaction.already_counted += tuple([(*key_of(cell), delta) for cell, delta in counted])
    transaction.record(
        Kind.ALREADY_COUNTED,
        Metadata("", about.reference, "", about.occurred),
        [(cell, -delta, 0, 0) for cell, delta in counted],
    )


def key_of(cell: LevelCell) -> tuple[str, str]:
    return cell.item.sku, cell.location.name


def count_time(transaction: Transaction, about: Metadata) -> int:
    """Return the time of a physical count, which cannot lie in the future."""
    at = about.occurred if transaction.protocol >= Since.ONE_COUNT_RULE else about.occurred_at_us
    return min(at, transaction.time_us) if isinstance(at, int) else transaction.time_us


def expecting_more(transaction: Transaction, line: CountLineRow, delta: int) -> CountLineRow:
    most = transaction.limits.level_max
    return replace(line, expected=max(-most, min(line.expected + delta, most)))


def revise_open_lines(
    transaction: Transaction,
    cells: Iterable[LevelCell],
    revise: Callable[[LevelCell, CountLineRow], CountLineRow],
    *,
    with_superseded: bool = False,
) -> None:
    """Revise the lines that open stocktakes have for these levels."""
    counts, room = transaction.tables.counts, 10 * transaction.limits.lines_per_command
    if not counts.live or transaction.protocol < Since.ORDERS:
        return
    by_location: dict[str, dict[str, LevelCell]] = {}
    for cell in cells:
        by_location.setdefault(cell.location.name, {})[cell.item.sku] = cell
    for number in sorted([row.id for row in counts.live.values() if row.location in by_location]):
        row = counts.live[number]
        by_sku = by_location[row.location]
        revised = {
            at: new
            for at in _positions(row, by_sku)
            if (not (old := row.lines[at]).superseded or with_superseded)
            and (new := revise(by_sku[old.sku], old)) != old
        }
        if not revised:
            continue
        if (room := room - len(revised)) < 0:
            raise OperationRejected(Reason.TOO_MUCH_WORK)
        lines = list(row.lines)
        for at, line in revised.items():
            lines[at] = line
        transaction.weight += len(lines) // _COPIED_LINES_PER_LINE
        transaction.add_undo(counts.restore, number, row, counts.last)
        counts.put(replace(row, version=transaction.seq, lines=tuple(lines)))
        part = replace(row, version=transaction.seq, lines=tuple(revised.values()))
        transaction.record(Kind.REVISE_COUNT, NO_METADATA, subject=part)


def _positions(row: CountRow, skus: Mapping[str, object]) -> list[int]:
    """Return the indexes of a stocktake's lines for these SKUs, in ascending order."""
    lines = row.lines
    candidates: Iterable[int] = range(len(lines))
    if 16 * len(skus) < len(lines):
        candidates = sorted({bisect_left(lines, sku, key=attrgetter("sku")) for sku in skus})
    return [at for at in candidates if at < len(lines) and lines[at].sku in skus]
