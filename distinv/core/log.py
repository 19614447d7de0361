"""The log in memory: the positions of all entries, and the bodies of recent entries.

Durability is tracked in `durability.py`, and the commit index in `replica.py`.
"""

from array import array
from bisect import bisect_right
from collections.abc import Iterable

from distinv.config import Limits
from distinv.core.events import InvariantBroken
from distinv.entry import (
    KIND_SINCE,
    NO_BALLOT,
    ORIGIN,
    Ballot,
    Entry,
    EntryKind,
    Position,
    VoterSet,
    decode_voters,
)
from distinv.errors import UpgradeNeeded
from distinv.storage.api import BaseRecord


class Log:
    """The entries `base.index + 1 .. last.index`. The hash chain starts at `base`."""

    def __init__(
        self, entries: Iterable[Entry], *, cache_bytes: int, base: BaseRecord | None = None
    ) -> None:
        self._cache_bytes = cache_bytes
        self._begin(base)
        for entry in entries:
            self.append(entry)

    def _begin(self, base: BaseRecord | None) -> None:
        """Reset to an empty log that starts after `base`."""
        self._base_record = base
        self.base = ORIGIN if base is None else base.position
        self._positions: list[Position] = []
        self._times_us = array("Q")
        self._bytes = array("Q")
        """Cumulative payload size up to each entry, in bytes, including compacted entries."""
        self._bodies: dict[int, Entry] = {}
        self._body_bytes = 0
        self._oldest_body = self.base.index + 1
        self.last = self.base
        self.last_index = self.base.index
        self.last_time_us = 0 if base is None else base.time_us
        """Timestamp of the last entry. Timestamps never decrease along the log."""
        self.dissolved: Entry | None = None
        """The entry that dissolves this cluster, whether committed or not, or None."""
        self.voter_indexes: tuple[int, ...] = () if base is None else (base.voters_index,)
        """Indexes of the entries that define a voter set, in ascending order.

        The first index belongs to the set in effect at the start of the log. The tuple is replaced
        on every change.
        """

    def voters_at(self, index: int) -> VoterSet:
        """Return the voter set at `index`, which must be in `voter_indexes`."""
        base = self._base_record
        if base is not None and index == base.voters_index:
            return base.voters
        entry = self._bodies.get(index)
        assert entry is not None, "a voter entry was unexpectedly evicted from memory"
        return decode_voters(entry.payload)

    def base_at(self, index: int) -> BaseRecord:
        """Return the `BaseRecord` that summarizes the log up to `index`, for use in a compaction.

        The entry at `index` must be in the log and must be committed. Otherwise the voter set in
        the record might not be final.
        """
        position = self.position(index)
        assert position is not None
        assert index > self.base.index
        voters_index = max(at for at in self.voter_indexes if at <= index)
        return BaseRecord(
            position,
            self._times_us[index - self.base.index - 1],
            voters_index,
            self.ballot_at(voters_index),
            self.voters_at(voters_index),
        )

    def bytes_after(self, index: int) -> int:
        """Return the payload size of the entries after `index`, which this log must hold.

        If `index` is the base, the result may include compacted entries.
        """
        running_totals = self._bytes
        count = index - self.base.index
        total_bytes = running_totals[-1] if running_totals else 0
        bytes_up_to_index = running_totals[count - 1] if count else 0
        return total_bytes - bytes_up_to_index

    def should_compact(self, limits: Limits) -> bool:
        """Return whether compaction is worthwhile.

        It is worthwhile once the log exceeds its retention limit by a quarter, in entries or in
        bytes.
        """
        index = self.compactable_index(limits.log_keep_entries, limits.log_keep_bytes)
        count = index - self.base.index
        if count > limits.log_keep_entries // 4:
            return True
        # The size of the first entry is no longer known, so it is left out.
        return count > 0 and self._bytes[count - 1] - self._bytes[0] >= limits.log_keep_bytes // 4

    def compactable_index(self, entries: int, max_bytes: int) -> int:
        """Return the highest index up to which the log may be compacted.

        The log keeps its newest entries, up to a limit of `entries` entries and `max_bytes` bytes.
        """
        by_count = self.last_index - entries
        if not self._bytes:
            return self.base.index
        by_size = self.base.index + bisect_right(self._bytes, self._bytes[-1] - max_bytes)
        return max(self.base.index, by_count, by_size if self._bytes[-1] > max_bytes else 0)

    def compact(self, base: BaseRecord) -> None:
        """Permanently drop the entries up to `base`, which this log must hold."""
        index = base.position.index
        if not self.holds(base.position) or index <= self.base.index:
            raise InvariantBroken(f"cannot compact to {index}, log is {self.base}..{self.last}")
        count = index - self.base.index
        kept = [at for at in self.voter_indexes if at <= index]  # These bodies are never evicted.
        for gone in (*kept, *range(self._oldest_body, index + 1)):
            entry = self._bodies.pop(gone, None)
            if entry is not None:
                self._body_bytes -= len(entry.payload)
        self._oldest_body = max(self._oldest_body, index + 1)
        del self._positions[:count]
        del self._times_us[:count]
        del self._bytes[:count]
        self._base_record, self.base = base, base.position
        later = [at for at in self.voter_indexes if at > index]
        self.voter_indexes = (base.voters_index, *later)

    def install(self, base: BaseRecord) -> None:
        """Restart the log after `base`, which is the end of an installed snapshot."""
        self._begin(base)

    def position(self, index: int) -> Position | None:
        """Return the position at `index`, or None if the log does not hold that index."""
        if index == self.base.index:
            return self.base
        offset = index - self.base.index - 1
        return self._positions[offset] if 0 <= offset < len(self._positions) else None

    def holds(self, position: Position) -> bool:
        """Return whether the log contains the entry at `position`. If so, all earlier entries match
        too.
        """
        return self.position(position.index) == position

    def body(self, index: int) -> Entry | None:
        """Return the whole entry, or None if it must be read from storage."""
        return self._bodies.get(index)

    def bodies(self, first: int, last: int, max_bytes: int) -> list[Entry] | None:
        """Return the entries `first..last`, limited to about `max_bytes` but at least one entry.

        Return None if the first entry must be read from storage.
        """
        found: list[Entry] = []
        size = 0
        for index in range(first, last + 1):
            entry = self._bodies.get(index)
            if entry is None:
                return found or None
            found.append(entry)
            size += len(entry.payload)
            if size >= max_bytes:
                break
        return found

    def append(self, entry: Entry) -> None:
        """Append the next entry. The caller must have verified the hash chain.

        Raise `UpgradeNeeded` if this release cannot read the entry. The caller must then stop,
        without writing or acknowledging anything received since the last turn.
        """
        if entry.index != self.last_index + 1 or entry.ballot < self.last.ballot:
            raise InvariantBroken(f"entry {entry.index} does not follow {self.last}")
        if entry.kind not in KIND_SINCE:
            raise UpgradeNeeded(
                f"entry {entry.index} has a kind that this release does not know. The cluster "
                "runs a newer release; upgrade this server"
            )
        self.last = entry.position
        self.last_index = entry.index
        self.last_time_us = entry.time_us
        self._times_us.append(entry.time_us)
        self._bytes.append(len(entry.payload) + (self._bytes[-1] if self._bytes else 0))
        self._positions.append(self.last)
        self._bodies[entry.index] = entry
        self._body_bytes += len(entry.payload)
        if entry.kind == EntryKind.VOTERS:
            self.voter_indexes = (*self.voter_indexes, entry.index)
        elif entry.kind == EntryKind.DISSOLVED and self.dissolved is None:
            self.dissolved = entry

    def truncate(self, index: int) -> None:
        """Drop every entry after `index`. These entries must not have been applied."""
        kept = self.position(index)
        if kept is None:
            raise InvariantBroken(f"cannot truncate to {index}, log is {self.base}..{self.last}")
        for gone in range(index + 1, self.last.index + 1):
            # Bodies of unapplied entries are never evicted.
            self._body_bytes -= len(self._bodies.pop(gone).payload)
        del self._positions[index - self.base.index :]
        del self._times_us[index - self.base.index :]
        del self._bytes[index - self.base.index :]
        self.voter_indexes = tuple([at for at in self.voter_indexes if at <= index])
        # A dissolution that is not committed can be undone like any other entry.
        if self.dissolved is not None and self.dissolved.index > index:
            self.dissolved = None
        self.last = kept
        self.last_index = index
        base = self._base_record
        self.last_time_us = self._times_us[-1] if self._times_us else base.time_us if base else 0

    def evict_bodies(self, applied: int) -> None:
        """Evict the oldest applied bodies until the cache is within its size limit."""
        while self._body_bytes > self._cache_bytes and self._oldest_body <= applied:
            entry = self._bodies.get(self._oldest_body)
            # Voter entries stay in memory, because `voters_at` cannot read from storage.
            if entry is not None and entry.kind != EntryKind.VOTERS:
                del self._bodies[self._oldest_body]
                self._body_bytes -= len(entry.payload)
            self._oldest_body += 1

    def guess_match(self, index: int, ballot: Ballot) -> int:
        """Return the highest index at which this log may still match another log.

        The other log has an entry with `ballot` at `index`. Ballots never decrease along a log, so
        local entries with a higher ballot cannot match and are skipped (Raft, section 5.3).
        """
        guess = min(index, self.last.index)
        while guess > self.base.index:
            position = self.position(guess)
            if position is None or position.ballot <= ballot:
                break
            guess -= 1
        return guess

    def ballot_at(self, index: int) -> Ballot:
        base = self._base_record
        if base is not None and index == base.voters_index:
            # This entry has been compacted, so only the base record still has its ballot.
            return base.voters_ballot
        position = self.position(index)
        return position.ballot if position is not None else NO_BALLOT


def more_up_to_date(one: Position, other: Position) -> bool:
    """Compare two logs by the ballot of their last entries, then by length (invariant 3)."""
    return (one.ballot, one.index) > (other.ballot, other.index)
