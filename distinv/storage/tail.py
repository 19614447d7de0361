"""Read the last entries of a journal without its lock, while its server may be writing.

Unlike `scan`, this needs only the entries that it returns, and verifies only their hash chain.
Damage elsewhere is ignored once a later record shows where the log ended after it.
"""

from pathlib import Path

from attrs import define, field, frozen

from distinv.entry import Entry, Position, follows
from distinv.errors import CorruptLog, StorageError
from distinv.storage.api import BaseRecord, EntryRecord, IdentityRecord, TruncateRecord
from distinv.storage.files import Files
from distinv.storage.format import SECTOR_BYTES, OpeningRecord, StoredRecord, UnknownVersionError
from distinv.storage.fragments import Fragment, read_fragments
from distinv.storage.segments import segment_numbers, segment_path


@frozen
class Tail:
    entries: tuple[Entry, ...]
    """Consecutive entries. The newest ones may not be committed yet."""
    node: int | None
    """Id of the server that owns the journal."""
    error: Exception | None
    """The reason why further entries are or may be missing, if there is one.

    The error need not mean corruption, because the server may be in the middle of a write.
    """
    cluster_name: str | None = None
    end: int = 0
    """Index at which the log ends, according to the readable records."""
    differs: bool = False
    """Whether the journal has another entry at the position after which it was read."""


def read_tail(directory: Path, after: Position) -> Tail:
    """Return the readable entries that follow `after` in the journal in `directory`."""
    fragments, failure = _read_back_to(directory, after)
    log = _Log(after)
    for fragment in fragments:
        log.add(fragment)
    problem = failure or log.doubt
    if problem is None and log.end > log.last.index:
        # A record shows that the log continued, but the hash chain does not lead that far.
        problem = CorruptLog(f"{directory} lacks entry {log.last.index + 1}")
    return Tail(tuple(log.entries), log.node, problem, log.cluster_name, log.end, log.differs)


def _read_back_to(directory: Path, after: Position) -> tuple[list[Fragment], Exception | None]:
    """Return the fragments that can hold entries after `after`, and any error that ended reading.

    A missing segment appears as a damaged fragment.
    """
    fragments: list[Fragment] = []
    try:
        # Read the newest segment first: once a segment is in use, earlier ones no longer change.
        numbers = segment_numbers(Files(), directory)
        for number in reversed(numbers):
            path = segment_path(directory, number)
            earlier = read_fragments(path, number)
            fragments[:0] = earlier
            if _reaches_back_to(after, earlier):
                break
            # Compaction removes the oldest segments, and never the only one with records.
            was_compacted = number == numbers[0] and bool(fragments)
            lacks_predecessor = number > 1 and number - 1 not in numbers
            if lacks_predecessor and not was_compacted:
                fragments.insert(0, Fragment(segment_path(directory, number - 1), is_damaged=True))
    except OSError as error:
        return fragments, error
    except UnknownVersionError as error:
        message = f"{path} has the unknown format {error.version}; upgrade distinv"
        return fragments, StorageError(message)
    return fragments, None


def _reaches_back_to(after: Position, segment: list[Fragment]) -> bool:
    """Return whether earlier segments hold no entry that follows `after`."""
    if not segment or not segment[0].records:
        return False
    # The opening says where the log ended before this segment. If it is lost, reading continues.
    first = segment[0].records[0]
    return isinstance(first, OpeningRecord) and first.before.index <= after.index


@define
class _Log:
    """The part of the log that follows `after`, as the fragments so far have left it."""

    after: Position
    entries: list[Entry] = field(factory=list)
    node: int | None = None
    cluster_name: str | None = None
    end: int = 0
    differs: bool = False
    doubt: CorruptLog | None = None
    """Damage that may have changed the log after the last of `entries`."""
    _last_write: int | None = None
    _doubt_at_last_write: CorruptLog | None = None

    @property
    def last(self) -> Position:
        return self.entries[-1].position if self.entries else self.after

    def add(self, fragment: Fragment) -> None:
        # Each write names the complete write before it. If write 9 names 8, but the last one that
        # could be read is 7, then 8 was complete and has been lost.
        if fragment.previous is not None and self._last_write is not None:
            if fragment.previous != self._last_write:
                self._suspect(fragment, "an earlier write is incomplete or missing")
            elif fragment.number is not None:
                self.doubt = self._doubt_at_last_write  # Any damage in between hit a torn write.
        for record in fragment.records:
            self._apply(record)
        if fragment.is_damaged:
            self._suspect(fragment, "a write is damaged, missing or unreadable")
        if fragment.number is not None:
            self._last_write = fragment.number
            self._doubt_at_last_write = self.doubt

    def _suspect(self, fragment: Fragment, what: str) -> None:
        if self.doubt is None:
            offset = fragment.sector * SECTOR_BYTES
            self.doubt = CorruptLog(f"{fragment.path}, byte {offset}: {what}")

    def _apply(self, record: StoredRecord) -> None:
        if isinstance(record, OpeningRecord | IdentityRecord):
            self.node = record.node
            self.cluster_name = record.cluster_name
        if isinstance(record, OpeningRecord):
            self._end_at(record.before)
        elif isinstance(record, EntryRecord):
            self._append(record.entry)
        elif isinstance(record, TruncateRecord):
            self._truncate(record.index)
        elif isinstance(record, BaseRecord) and self._is_snapshot(record.position):
            doubt = self.doubt
            self._end_at(record.position)
            self.doubt = doubt  # After damage, a compaction can look like a snapshot.

    def _append(self, entry: Entry) -> None:
        self._truncate(entry.index - 1)  # The record of a truncation may be lost.
        if follows(self.last, (entry,)):
            self.entries.append(entry)
        self._end_at(entry.position)

    def _truncate(self, index: int) -> None:
        self.end = index
        del self.entries[max(0, index - self.after.index) :]
        if index < self.after.index:
            self.differs = False

    def _end_at(self, position: Position) -> None:
        """Note that the log ended at `position` when the current record was written."""
        self._truncate(position.index)
        if position.index == self.after.index:
            self.differs = position != self.after
        # Earlier damage no longer matters if the log had nothing beyond `after`, or if it ended at
        # the last of `entries`, whose hash covers all the others.
        if position.index <= self.after.index or position == self.last:
            self.doubt = None
        elif position.index == self.last.index:
            self.entries.clear()  # They belong to a history that has been replaced.

    def _is_snapshot(self, base: Position) -> bool:
        """Return whether a new base replaces the whole log, instead of compacting it."""
        # A compaction's base is always an entry of the log. A base is therefore a snapshot if it
        # lies beyond the end, or if the log has another entry at its index.
        if base.index > self.end:
            return True
        if base.index == self.after.index:
            return self.differs and base == self.after
        if self.after.index < base.index <= self.last.index:
            return self.entries[base.index - self.after.index - 1].position != base
        # The entry at this index is not known, so the base is taken for a compaction.
        return False
