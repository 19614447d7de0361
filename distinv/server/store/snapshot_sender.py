"""Serve snapshots of this server's store in chunks, without tracking each receiver's progress.

A snapshot is created in a worker thread on the first request and kept for as long as requests
continue. `retention.py` keeps the log entries after it.

A small request causes a large response, and copying the store is expensive. Both chunks and new
snapshots are therefore rate-limited, whatever position the receivers report.

Servers take precedence over backups: a backup never takes the last place among the receivers, and
does not replace a snapshot that a server may still need.
"""

from collections.abc import Callable
from typing import Protocol

from distinv._util.field_types import TEXT_CHARS_MAX
from distinv.config import Limits, Timing
from distinv.entry import NodeId, SnapshotHead
from distinv.errors import StorageError
from distinv.server.store.snapshot_window import PIECES_PER_CHUNK, WINDOW_CHUNKS
from distinv.wire.messages import SnapshotPart, SnapshotPull


class SnapshotSource(Protocol):
    """A finished copy of a store that can be read in chunks."""

    @property
    def head(self) -> SnapshotHead: ...
    def read(self, offset: int, size: int) -> bytes: ...
    def close(self) -> None: ...


class SnapshotSender:
    """Serves at most one snapshot at a time."""

    def __init__(
        self, make: Callable[[], Callable[[], SnapshotSource]], timing: Timing, limits: Limits
    ):
        """`make` is called on the event loop and returns a function. That function runs in a worker
        thread and creates the snapshot.
        """
        self._make = make
        self._timing = timing
        self._limits = limits
        self._snapshot: SnapshotSource | None = None
        self._requested_at = 0
        self._making = False
        self._made_from = 0
        """The store's index when the creation of the latest snapshot started."""
        self.wanted = False
        """Whether a snapshot has been requested and its creation has not started yet."""
        self._next_snapshot_at = 0
        """Earliest time at which another snapshot may be started."""
        self._in_use_until = 0
        """Time until which a receiver is presumed to be fetching the current snapshot."""
        self._server_needs_until = 0
        """Time until which a server may resume the current snapshot, or need the later entries."""
        self._busy_until: dict[NodeId, int] = {}
        """Recently served receivers, each with the time at which its rate limit is fully reset."""
        self._unchecked_digest = b""
        """Digest of the current store's latest snapshot, unless this server has checked that."""
        self._checked_digest = b""
        """Digest of the last snapshot that passed this server's check. Reports of it are stale."""
        self.must_check = False
        """Whether the next snapshot must pass this server's own check before it is sent."""
        self._is_checking = False
        """Whether the snapshot that is being created is also being checked."""
        self.problem = ""
        """The reason why the last snapshot could not be created, for as long as one is wanted."""

    def on_pull(
        self,
        receiver: NodeId,
        pull: SnapshotPull,
        *,
        base: int,
        applied: int,
        now: int,
        for_backup: bool = False,
    ) -> SnapshotPart | None:
        """Return the response to a chunk request, or None if it is rate-limited.

        `base` is the index at which this server's log begins, and `applied` is the store's index.
        A response without a head tells the receiver that no suitable snapshot exists yet.
        """
        if for_backup:
            base = 0  # A backup needs no later entries.
        if not self._has_place_for(receiver, now, for_backup=for_backup):
            return None
        if not self._take_allowance(receiver, pull, now):
            return None
        self._requested_at = now
        snapshot = self._snapshot
        if snapshot is not None and _suits(snapshot, pull, base):
            return self._read_chunk(snapshot, pull, now, for_backup=for_backup)
        if applied > pull.above:  # A new snapshot would suit the receiver.
            self._want_new_snapshot(base, now, for_backup=for_backup)
        # A problem sends the receiver to another server, so an earlier failure is reported only
        # while no new attempt is running or allowed.
        will_retry = self._making or now >= self._next_snapshot_at
        return SnapshotPart(None, 0, b"", "" if will_retry else self.problem)

    def _read_chunk(
        self, snapshot: SnapshotSource, pull: SnapshotPull, now: int, *, for_backup: bool
    ) -> SnapshotPart:
        """Return the requested chunk, or the first one if the receiver has another snapshot."""
        head = snapshot.head
        offset = 0
        if self._continues_transfer(pull):
            offset = min(pull.offset, head.size_bytes)
        self._in_use_until = now + self._timing.client_read_us
        if not for_backup:
            self._server_needs_until = now + self._timing.link_idle_us
        try:
            chunk = snapshot.read(offset, min(self._chunk_bytes(pull), head.size_bytes - offset))
        except StorageError as error:
            self._drop()  # Only the copy is unreadable, so the server keeps running.
            self.failed(f"cannot send a snapshot: {error}"[:TEXT_CHARS_MAX], now)
            return SnapshotPart(None, 0, b"", self.problem)
        return SnapshotPart(head, offset, chunk)

    def _continues_transfer(self, pull: SnapshotPull) -> bool:
        """Return whether the receiver already has a part of the current snapshot."""
        return self._snapshot is not None and pull.digest == self._snapshot.head.digest

    def _chunk_bytes(self, pull: SnapshotPull) -> int:
        """Return the size of the chunk to send. A request without a size gets the largest."""
        largest = self._limits.snapshot_chunk_bytes
        if pull.size == 0:
            return largest
        return min(pull.size, largest)

    def _want_new_snapshot(self, base: int, now: int, *, for_backup: bool) -> None:
        """Ask for a new snapshot, unless the current one must be kept for now."""
        if self._snapshot is not None:
            if now < self._next_snapshot_at:
                # No replacement may be started yet, and the current snapshot may suit other
                # receivers.
                return
            # Let a transfer finish first, or frequent backups could restart it forever.
            kept_until = self._in_use_until
            if for_backup:
                kept_until = max(kept_until, self._server_needs_until)
            is_continued_by_log = self._snapshot.head.position.index >= base
            if now < kept_until and is_continued_by_log:
                return
            self._drop()
        self.wanted = True

    def _has_place_for(self, receiver: NodeId, now: int, *, for_backup: bool) -> bool:
        """Forget idle receivers, and return whether this one is within the limit on receivers."""
        self._busy_until = {peer: until for peer, until in self._busy_until.items() if until > now}
        if receiver in self._busy_until:
            return True
        places = self._limits.snapshot_receivers
        if for_backup:
            places -= 1  # The last place is kept for a server, unless it is the only one.
        return len(self._busy_until) < max(places, 1)

    def _take_allowance(self, receiver: NodeId, pull: SnapshotPull, now: int) -> bool:
        """Charge a request to the receiver's rate limit. Return False if it comes too early."""
        # The receivers' clocks may run faster than ours.
        pace_us = self._timing.snapshot_pace_us // 2
        burst_us = 0
        if pull.size > 0 and self._continues_transfer(pull):
            # A receiver that names a size uses a window, whose requests may all arrive at once.
            burst_us = WINDOW_CHUNKS * pace_us
        free_at = self._busy_until.get(receiver, now)
        if free_at > now + burst_us:
            return False
        cost_us = pace_us * self._chunk_bytes(pull) // self._limits.snapshot_chunk_bytes
        self._busy_until[receiver] = free_at + max(cost_us, pace_us // PIECES_PER_CHUNK)
        return True

    @property
    def receivers(self) -> int:
        """The number of recently served receivers."""
        return len(self._busy_until)

    def _drop(self) -> None:
        if self._snapshot is not None:
            self._snapshot.close()
        self._snapshot = None

    def forget(self) -> None:
        """Discard the snapshot, because the store has been replaced."""
        self._drop()
        self.wanted = False
        self.must_check = False
        self._unchecked_digest = b""

    def on_rejected(self, digest: bytes) -> bool:
        """Handle a receiver's report of damage, and return whether it starts a check.

        The fault may be in the store, in its copy or on the receiver's disk. A fresh copy that this
        server checks itself tells them apart.
        """
        # Most reports reject nothing. Each goes to all servers, so a rejected snapshot may also be
        # another server's.
        if not digest or digest != self._unchecked_digest:
            return False
        if digest == self._checked_digest:
            return False  # An idle store gives the same snapshot again.
        self._drop()
        self._unchecked_digest = b""
        self.must_check = True
        self.wanted = True
        return True

    def floor(self) -> int | None:
        """Return the highest index that may be compacted, or None if there is no limit."""
        if self._making:
            return self._made_from
        if self._snapshot is None:
            return None
        return self._snapshot.head.position.index

    def take_work(self, applied: int, now: int) -> Callable[[], SnapshotSource] | None:
        """Return a function that creates a snapshot, or None if no snapshot is due.

        The caller must run the function in a thread and then call `made` or `failed`. The snapshot
        will include at least entry `applied`.
        """
        if not self.wanted or self._making or self._snapshot is not None:
            return None
        if now < self._next_snapshot_at:
            return None
        self.wanted = False
        self._making = True
        self._made_from = applied
        self._next_snapshot_at = now + self._timing.snapshot_rest_us
        self._is_checking = self.must_check
        return self._make()

    def made(self, snapshot: SnapshotSource, now: int) -> None:
        """Begin to serve a finished snapshot, and remember whether this server has checked it."""
        self._making = False
        self.wanted = False
        self.problem = ""
        self._snapshot = snapshot
        if self._is_checking:
            self.must_check = False
            self._checked_digest = snapshot.head.digest
        else:
            self._unchecked_digest = snapshot.head.digest
        self._requested_at = now
        self._in_use_until = now + self._timing.client_read_us
        self._server_needs_until = 0

    def failed(self, problem: str = "", now: int = 0) -> None:
        """Record a failure, and report it to receivers until the next attempt is due."""
        self._next_snapshot_at = max(self._next_snapshot_at, now + self._timing.snapshot_rest_us)
        self._making = False
        self.wanted = False
        self.problem = problem

    def deadline(self) -> int | None:
        """Return when the snapshot or the problem is discarded, unless another request arrives."""
        if self._snapshot is None and not self.problem:
            return None
        return self._requested_at + self._timing.link_idle_us

    def on_deadline(self, now: int) -> None:
        """Discard the snapshot once it is no longer being requested."""
        due = self.deadline()
        if due is not None and now >= due:
            self._drop()
            self.problem = ""


def _suits(snapshot: SnapshotSource, pull: SnapshotPull, base: int) -> bool:
    """Return whether a snapshot is new enough for the receiver, and the log continues it."""
    index = snapshot.head.position.index
    return index > pull.above and index >= base
