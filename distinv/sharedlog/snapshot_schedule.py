"""Decide when a relay saves a snapshot, after which the shared log is trimmed.

A snapshot bounds the size of the log, but it costs a copy of the whole store, and it removes
records that another relay may still need (rule 8 in `relay.py`). This module does no I/O.
"""

from random import Random

from distinv.config import Limits, Timing
from distinv.entry import SnapshotHead

_RECORD_BYTES = 200
"""Approximate storage used by a record in the service, excluding its batch."""


class SnapshotSchedule:
    """One relay's knowledge of the log's snapshot, and of how much the log has grown since.

    In the methods, `applied` is the index of the relay's last applied entry.
    """

    def __init__(self, timing: Timing, limits: Limits, now: int, random: Random) -> None:
        self._limits = limits
        self.check_at = now + timing.compact_us + random.randrange(timing.compact_us)
        """Time of the next check. Servers that start together must not all check at once."""
        self.latest: SnapshotHead | None = None
        """The log's snapshot, as far as this relay knows."""
        self.unusable: SnapshotHead | None = None
        """The last snapshot that this relay has failed to install."""
        self.is_saving = False
        self.payload_bytes = 0
        """Size of the batches that this relay has read since it last began a snapshot."""
        self._unsaved_bytes = 0
        """Size of the earlier batches, which stay in the log until a snapshot has been saved."""
        self.peer_lags_until_us = 0
        """Log time until which another relay is presumed to be catching up."""

    @property
    def has_usable_snapshot(self) -> bool:
        """Whether the log has a snapshot that this relay has not yet failed to install."""
        return self.latest not in (None, self.unusable)

    def must_hold_log(self, applied: int, time_us: int) -> bool:
        """Return whether a new snapshot must wait for a relay that is catching up.

        The wait is bounded, so that a relay that never catches up cannot fill the service's disk.
        """
        if time_us >= self.peer_lags_until_us:
            return False
        batch_bytes = self._unsaved_bytes + self.payload_bytes
        grown_bytes = batch_bytes + self._new_entries(applied) * _RECORD_BYTES
        return grown_bytes < self._limits.log_hold_bytes

    def has_grown_enough(self, applied: int, rank: int) -> bool:
        """Return whether the log has grown enough for this relay to save a snapshot.

        `rank` is 1 for the running server with the lowest id, which normally saves snapshots. The
        server with rank 2 waits twice as long, and so on, so it acts only if the others fail to.
        """
        limits = self._limits
        entries = self._new_entries(applied) // rank
        grown_bytes = self.payload_bytes // rank + entries * _RECORD_BYTES
        if self.latest is not None:
            # A large store is not worth copying for a log that is small in comparison.
            is_small = 100 * grown_bytes < limits.log_growth_percent * self.latest.size_bytes
            if is_small:
                return False
        # Trimming keeps up to `log_keep_*`, so at twice that, a snapshot frees about as much as it
        # keeps.
        return entries >= 2 * limits.log_keep_entries or grown_bytes >= 2 * limits.log_keep_bytes

    def begin_saving(self) -> None:
        self.is_saving = True
        self._unsaved_bytes += self.payload_bytes
        self.payload_bytes = 0

    def end_saving(self, head: SnapshotHead | None) -> None:
        """Note the log's new snapshot, or None if saving has failed."""
        self.is_saving = False
        if head is not None:
            self.latest = head
            self._unsaved_bytes = 0

    def _new_entries(self, applied: int) -> int:
        """Return the number of applied entries that the log's snapshot lacks."""
        if self.latest is None:
            return applied
        return applied - self.latest.position.index
