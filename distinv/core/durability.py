"""Tracks which disk writes are durable, and delays the effects that depend on those writes.

A node issues at most one `Write` per turn. Writes have consecutive ids and become durable in order.
A message that promises something is sent only after the promise is safely on disk (invariants 1, 2,
6 and 7).
"""

from collections import deque

from attrs import define

from distinv.core.events import Effect, Write
from distinv.storage.api import Record

_DURATIONS_KEPT = 8
"""Number of write durations to keep; older ones say little about the disk's current speed."""


@define
class _Pending:
    write_id: int
    last_index: int


class Durability:
    """Tracks which writes have reached the disk, and delays the effects that depend on them."""

    def __init__(self, durable_index: int, hung_us: int) -> None:
        """Create the tracker. The estimate of the disk's speed ignores writes that take `hung_us`
        or longer.
        """
        self.durable_index = durable_index
        self.next_write_id = 1
        self.durable_write_id = 0
        self.records: list[Record] = []
        """Records for this turn's write."""
        self._pending: deque[_Pending] = deque()
        self._held: deque[tuple[int, Effect]] = deque()
        self._busy_since = 0
        """Time at which the disk started on the oldest pending write."""
        self._hung_us = hung_us
        self._durations: deque[int] = deque(maxlen=_DURATIONS_KEPT)
        """Durations of the latest writes, excluding time spent in the queue."""

    @property
    def writing(self) -> int:
        """Number of writes in progress."""
        return len(self._pending)

    def record(self, record: Record) -> None:
        self.records.append(record)

    def hold(self, effect: Effect) -> Effect | None:
        """Hold `effect` until all records so far are durable. If they already are, return
        `effect`.
        """
        write_id = self.next_write_id if self.records else self.next_write_id - 1
        if write_id <= self.durable_write_id:
            return effect
        self._held.append((write_id, effect))
        return None

    def drop_held(self) -> None:
        """Discard all held effects, so that they are never emitted."""
        self._held.clear()

    def truncated(self, index: int) -> None:
        """Record that the log was truncated after `index`.

        Pending writes may still contain the dropped entries, which must not count as durable.
        """
        self.durable_index = min(self.durable_index, index)
        for pending in self._pending:
            pending.last_index = min(pending.last_index, index)

    def installed(self, index: int) -> None:
        """Record that an installed snapshot has made the log durable up to `index`.

        If the log diverges from the snapshot, `truncated` must be called first.
        """
        self.durable_index = max(self.durable_index, index)
        for pending in self._pending:
            pending.last_index = max(pending.last_index, index)

    def take_write(self, last_index: int, now: int) -> Write | None:
        """Return this turn's write, or None if there is nothing to write."""
        if not self.records:
            return None
        write = Write(self.next_write_id, tuple(self.records))
        if not self._pending:
            self._busy_since = now
        self._pending.append(_Pending(self.next_write_id, last_index))
        self.records.clear()
        self.next_write_id += 1
        return write

    def persisted(self, write_id: int, now: int) -> list[Effect]:
        """Mark writes up to `write_id` as durable, and return the effects held for them."""
        duration_us = now - self._busy_since
        # A write that hung says nothing about the disk's usual speed, and could stretch every
        # timeout that is derived from `slowest_us`.
        if self._pending and self._pending[0].write_id <= write_id and duration_us < self._hung_us:
            self._durations.append(duration_us)
        while self._pending and self._pending[0].write_id <= write_id:
            self.durable_index = self._pending.popleft().last_index
        self._busy_since = now  # The disk starts on the next write only now.
        self.durable_write_id = max(self.durable_write_id, write_id)
        released: list[Effect] = []
        while self._held and self._held[0][0] <= write_id:
            released.append(self._held.popleft()[1])
        return released

    def discount_pause(self, late_us: int, now: int) -> None:
        """Discount a pause of this process from the duration of the current write."""
        self._busy_since = min(self._busy_since + late_us, now)

    def oldest_write_us(self, now: int) -> int:
        """Return how long the disk has been working on the oldest pending write."""
        return now - self._busy_since if self._pending else 0

    @property
    def slowest_us(self) -> int:
        """Expected worst-case duration of a write on this disk.

        This is the second longest of the recent writes, because any disk stalls occasionally.
        """
        return sorted(self._durations)[-2] if len(self._durations) > 1 else sum(self._durations)
