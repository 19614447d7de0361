"""The journal's in-memory state: the disk location of each entry, and the log's metadata.

The index uses twenty bytes per entry. It is not thread-safe; the journal locks around it.
"""

import struct
from array import array
from collections.abc import Callable, Sequence
from typing import NamedTuple

from attrs import define, field

from distinv.entry import NO_BALLOT, ORIGIN, Ballot, Entry, Position, follows
from distinv.storage.api import (
    BaseRecord,
    BootstrapRecord,
    EntryRecord,
    IdentityRecord,
    PromiseRecord,
    Record,
    TruncateRecord,
)
from distinv.storage.format import OpeningRecord

NO_BOOTSTRAP = BootstrapRecord(None, ())

_SEGMENT_SHIFT = 32


class InconsistentRecordError(ValueError):
    """A record is inconsistent with the existing log."""


@define
class DiskLocations:
    """Disk locations of consecutive entries: segment, file offset and size in bytes."""

    _locations: array[int] = field(factory=lambda: array("Q"))
    _sizes: array[int] = field(factory=lambda: array("I"))
    _hashes: array[int] = field(factory=lambda: array("Q"))
    """The start of each entry's hash. Compaction must work even if the entry cannot be read."""

    def __len__(self) -> int:
        return len(self._locations)

    def add(self, segment: int, file_offset: int, size_bytes: int, position: Position) -> None:
        self._hashes.append(_short_hash(position))
        self._locations.append(segment << _SEGMENT_SHIFT | file_offset)
        self._sizes.append(size_bytes)

    def cut(self, length: int) -> None:
        del self._locations[length:]
        del self._sizes[length:]
        del self._hashes[length:]

    def drop(self, count: int) -> None:
        """Remove the first `count` locations. Takes time proportional to the number that remain."""
        del self._locations[:count]
        del self._sizes[:count]
        del self._hashes[:count]

    def part(self, start: int, stop: int) -> DiskLocations:
        """Return a copy of the slice `start:stop`."""
        return DiskLocations(
            self._locations[start:stop], self._sizes[start:stop], self._hashes[start:stop]
        )

    def copy(self) -> DiskLocations:
        return self.part(0, len(self))

    def within(self, start: int, stop: int, max_bytes: int) -> int:
        """Return the largest `end` such that the entries `start:end` fit in `max_bytes`.

        The result is at most `stop`. The first entry is always included, even if it is too large.
        """
        end, rest = start, max_bytes
        while end < stop and (end == start or self._sizes[end] <= rest):
            rest -= self._sizes[end]
            end += 1
        return end

    def segment(self, at: int) -> int:
        return self._locations[at] >> _SEGMENT_SHIFT

    def file_offset(self, at: int) -> int:
        return self._locations[at] & (1 << _SEGMENT_SHIFT) - 1

    def size_bytes(self, at: int) -> int:
        return self._sizes[at]

    def has_position(self, at: int, position: Position) -> bool:
        return self._hashes[at] == _short_hash(position)


def _short_hash(position: Position) -> int:
    return int.from_bytes(position.hash[:8])


@define
class _Plan:
    """A dry run of a commit: the state of the log after some records that are not durable yet."""

    position_at: Callable[[int], Position]
    has_stored: Callable[[Position], bool]
    base: BaseRecord | None
    origin: Position
    last: Position
    node: int | None
    kept: int
    """Existing entries up to this index survive the commit."""
    added: list[Position] = field(factory=list)

    def take(self, record: Record) -> None:
        """Apply a record to the plan, or raise InconsistentRecordError."""
        if isinstance(record, EntryRecord):
            self.last = _position_after(self.last, record.entry)
            self.added.append(self.last)
        elif isinstance(record, TruncateRecord):
            self.truncate(record.index)
        elif isinstance(record, BaseRecord):
            self.rebase(record)
        elif isinstance(record, IdentityRecord):
            if self.node is not None:
                raise InconsistentRecordError("the directory already has an identity")
            self.node = record.node

    def truncate(self, index: int) -> None:
        if not self.origin.index <= index <= self.last.index:
            raise InconsistentRecordError(
                f"cannot truncate to index {index}, which is not in the log"
            )
        self.last = self.position(index)
        del self.added[max(0, index - self.kept) :]
        self.kept = min(self.kept, index)

    def rebase(self, record: BaseRecord) -> None:
        position, present = record.position, position_of(self.base)
        # `BaseRecord` allows an exact repeat, which has no effect.
        if record == self.base:
            return
        if position.index <= present.index:
            raise InconsistentRecordError(
                f"cannot compact the log to index {position.index}: it is already compacted to "
                f"index {present.index}"
            )
        self.base = record
        if position.index < self.origin.index:
            # The scan started after this base. Unless the base came from a compaction, the scan
            # fails later.
            return
        # A base within the log is a compaction, which keeps the later entries. Any other base comes
        # from a snapshot, which replaces the whole log.
        if self.holds(position):
            del self.added[: max(0, position.index - self.kept)]
            self.kept = max(self.kept, position.index)
        else:
            self.last = position
            self.kept = position.index
            self.added.clear()
        self.origin = position

    def holds(self, position: Position) -> bool:
        if position.index > self.last.index:
            return False
        if self.origin.index < position.index <= self.kept:
            return self.has_stored(position)
        return self.position(position.index) == position

    def position(self, index: int) -> Position:
        if index == self.last.index:
            return self.last
        if index == self.origin.index:
            return self.origin
        return self.added[index - self.kept - 1] if index > self.kept else self.position_at(index)


def _position_after(last: Position, entry: Entry) -> Position:
    try:
        if follows(last, (entry,)):
            return entry.position
    except struct.error as error:  # Caused by disk corruption or a bug in the caller.
        raise InconsistentRecordError(
            f"entry {entry.index} contains a number that is out of range"
        ) from error
    raise InconsistentRecordError(f"entry {entry.index} does not follow entry {last.index}")


class SegmentStart(NamedTuple):
    segment: int
    after_index: int
    """Index of the last entry before that segment."""


@define
class JournalState:
    """The journal's state after a write. The log starts after `base` and ends at `last`."""

    base: BaseRecord | None = None
    origin: Position = ORIGIN
    """Position just before the first known entry.

    This equals `base.position`, except during a scan of the journal (see `opened`).
    """
    last: Position = ORIGIN
    promised: Ballot = NO_BALLOT
    node: int | None = None
    cluster_name: str | None = None
    birth: BootstrapRecord = NO_BOOTSTRAP
    locations: DiskLocations = field(factory=DiskLocations)
    """Locations of the entries, starting with entry `origin.index + 1`."""
    starts: list[SegmentStart] = field(factory=list)
    """The segments at which recovery could start, oldest first. Older segments can be deleted.

    Truncating the log removes the items whose `after_index` is past the new end.
    """

    @classmethod
    def opened(cls, opening: OpeningRecord, promised: Ballot) -> JournalState:
        """Return the journal's state at the start of the oldest segment.

        This state lacks the entries of any earlier segments. After the scan, `is_anchored` is True
        if those entries were compacted, and False if they were lost.
        """
        return cls(
            base=opening.base,
            origin=opening.before,
            last=opening.before,
            promised=promised,
            node=opening.node,
            cluster_name=opening.cluster_name,
            birth=opening.birth,
        )

    @property
    def is_anchored(self) -> bool:
        """Whether the log is complete, with no entries missing at its beginning."""
        return self.origin == position_of(self.base)

    def opening(self, previous_hash: bytes) -> OpeningRecord:
        """Return the opening record for a segment that starts in this state."""
        return OpeningRecord(
            previous_hash, self.last, self.node, self.cluster_name, self.birth, self.base
        )

    def begin(self, segment: int) -> None:
        """Note that later records will be stored in `segment`."""
        self.starts.append(SegmentStart(segment, self.last.index))
        self._forget_starts()

    def plan(
        self, records: Sequence[Record], position_at: Callable[[int], Position]
    ) -> list[Position]:
        """Validate `records` without applying them.

        Return, for each record, the last position that the log would have after that record.
        `position_at` looks up the position of an existing entry. Raises InconsistentRecordError.
        """
        plan = _Plan(
            position_at,
            self._has_stored,
            self.base,
            self.origin,
            self.last,
            self.node,
            self.last.index,
        )
        ends: list[Position] = []
        for record in records:
            plan.take(record)
            ends.append(plan.last)
        return ends

    def _has_stored(self, position: Position) -> bool:
        return self.locations.has_position(position.index - self.origin.index - 1, position)

    def apply(
        self, record: Record, end: Position, segment: int, file_offset: int, size: int
    ) -> None:
        """Update the state with a record that is already on disk.

        `end` is the log's last position once the record is applied.
        """
        self.last = end
        if isinstance(record, EntryRecord):
            self.locations.add(segment, file_offset, size, end)
        elif isinstance(record, TruncateRecord):
            self.locations.cut(record.index - self.origin.index)
            self._forget_starts()
        elif isinstance(record, PromiseRecord):
            self.promised = record.ballot
        elif isinstance(record, BootstrapRecord):
            self.birth = record
        elif isinstance(record, BaseRecord):
            self._rebase(record)
        else:
            self.node, self.cluster_name = record.node, record.cluster_name

    def _rebase(self, record: BaseRecord) -> None:
        self.base = record
        forgotten = record.position.index - self.origin.index
        # No entry remains after a snapshot, or after a compaction of the whole log.
        if self.last == record.position:
            self.locations = DiskLocations()
        elif forgotten > 0:
            self.locations.drop(forgotten)
        # The number is negative in a scan that started after this base, whose origin must stay.
        if forgotten >= 0:
            self.origin = record.position
        self._forget_starts()

    def _forget_starts(self) -> None:
        """Remove the items of `starts` that are outdated after a truncation or compaction."""
        starts, end, base = self.starts, self.last.index, position_of(self.base).index
        # A truncation has removed the entry that this segment's opening continues from, so recovery
        # cannot start there any more.
        while starts[-1].after_index > end:
            starts.pop()
        # If the second segment starts after entry 100 and the base is at 100 or later, the first
        # holds only compacted entries. Without a base, every segment is kept.
        while base and len(starts) > 1 and starts[1].after_index <= base:
            del starts[0]


def position_of(base: BaseRecord | None) -> Position:
    """Return the position that the log starts after: `base.position`, or `ORIGIN` without a
    base.
    """
    return ORIGIN if base is None else base.position
