"""Fetch a snapshot of another server's store, one chunk at a time.

The sender keeps no per-receiver state, so the receiver sets the pace. Received chunks are stored,
which lets the receiver resume after a pause, a lost link or its own restart.
"""

from __future__ import annotations

from typing import Protocol

from distinv.config import Limits, Timing
from distinv.entry import NodeId, SnapshotHead
from distinv.wire.messages import SnapshotPart, SnapshotPull


class SnapshotSink(Protocol):
    """Storage for the chunks of a snapshot until it is complete."""

    def resume(self) -> tuple[SnapshotHead, int] | None:
        """Return the head and the received size of a partial snapshot, or None if there is none."""
        ...

    def begin(self, head: SnapshotHead) -> None:
        """Discard any partial snapshot and start receiving `head`. Raises StorageError."""
        ...

    def write(self, offset: int, data: bytes) -> None:
        """Store the next chunk. Raises StorageError."""
        ...


class SnapshotFetch:
    """Fetches one snapshot at a time, from one server at a time."""

    def __init__(self, snapshot_sink: SnapshotSink, timing: Timing, limits: Limits) -> None:
        self._sink = snapshot_sink
        self._timing = timing
        self._limits = limits
        self.source: NodeId | None = None
        self._head: SnapshotHead | None = None
        self._offset = 0
        self._wanted_from = 0
        """A snapshot is useful only if it extends beyond this index."""
        self._request_at = 0
        self._awaiting_response = False
        self._give_up_at = 0
        self._backoff_us = timing.snapshot_rest_us
        self._backoff_until = 0
        self.complete: SnapshotHead | None = None
        """Head of a fully received snapshot that is waiting to be verified and installed."""

    def want(self, source: NodeId, above: int, now: int) -> None:
        """Start fetching a snapshot from `source`. The snapshot must extend beyond entry
        `above`.
        """
        if self.complete is not None:
            return
        self._wanted_from = above
        if self.source == source:
            return
        if self.source is None:
            begun = self._sink.resume()
            if begun is not None and begun[0].position.index > above:
                self._head, self._offset = begun
        self.source = source
        self._request_at, self._awaiting_response = max(now, self._backoff_until), False
        self._give_up_at = self._request_at + self._timing.link_idle_us

    def reject(self, now: int) -> int:
        """Reject the received snapshot, and return the delay before the next attempt.

        The delay grows exponentially, because the next snapshot may be unusable too, for example if
        it has a newer format.
        """
        self.stop()
        backoff_us, self._backoff_us = self._backoff_us, self._backoff_us * 2
        self._backoff_us = min(self._backoff_us, self._timing.snapshot_rest_ceiling_us)
        self._backoff_until = now + backoff_us
        return backoff_us

    def installed(self) -> None:
        """Finish the fetch and reset the backoff after the snapshot has been installed."""
        self.stop()
        self._backoff_us = self._timing.snapshot_rest_us

    def stop(self) -> None:
        """Stop fetching. The chunks received so far are kept, so the fetch can be resumed."""
        self.source = self._head = self.complete = None
        self._offset = 0

    def deadline(self) -> int | None:
        return self._request_at if self.source is not None and self.complete is None else None

    def on_deadline(self, commit: int, now: int) -> tuple[NodeId, SnapshotPull] | None:
        """Return the next chunk request if one is due. `commit` is the local commit index."""
        if self.source is None or self.complete is not None or now < self._request_at:
            return None
        # If the commit index has advanced, entries are arriving again and no snapshot is needed.
        if now >= self._give_up_at or commit > self._wanted_from:
            self.stop()
            return None
        self._awaiting_response = True
        self._request_at = now + self._timing.client_answer_us  # A response resets this timer.
        digest = b"" if self._head is None else self._head.digest
        return self.source, SnapshotPull(digest, self._offset, self._wanted_from)

    def on_part(self, source: NodeId, part: SnapshotPart, now: int) -> str:
        """Handle a chunk, or a notice that the snapshot is still being created.

        Return an error message if the snapshot is rejected, else "". Raises StorageError.
        """
        if source != self.source or not self._awaiting_response or self.complete is not None:
            return ""
        # Accept one response per request, so that a flood causes neither writes nor delays.
        self._awaiting_response = False
        head = part.head
        if head is None:
            self._request_at = now + self._timing.retry_us
            self._give_up_at = now + self._timing.link_idle_us
            return ""
        if head.position.index <= self._wanted_from:
            self._request_at = now + self._timing.retry_us
            return ""
        if not 0 < head.size_bytes <= self._limits.snapshot_bytes_max:
            self.reject(now)
            most = self._limits.snapshot_bytes_max
            return (
                f"offered a snapshot of {head.size_bytes} bytes, which exceeds the limit of {most}"
            )
        self._take(head, part, now)
        return ""

    def _take(self, head: SnapshotHead, part: SnapshotPart, now: int) -> None:
        if self._head != head:
            self._sink.begin(head)
            self._head, self._offset = head, 0
        if part.offset == self._offset and part.data:
            chunk = part.data[: head.size_bytes - self._offset]
            self._sink.write(self._offset, chunk)
            self._offset += len(chunk)
            self._give_up_at = now + self._timing.link_idle_us
        if self._offset == head.size_bytes:
            self.complete = head
        else:
            self._request_at = now + self._timing.snapshot_pace_us
