"""Runs a server's storage commits: on the loop while the disk is fast, and otherwise in a thread.

Handing a write to a thread costs more than a fast sync, but a slow disk must not stop heartbeats.
In the thread, writes submitted during a sync share the next sync (group commit). The thread reports
results through a callback, and `CommitSignal` then wakes the loop.
"""

import socket
import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing
from queue import Empty, SimpleQueue
from time import monotonic
from typing import Protocol

from distinv._util.concurrency.eventloop import SocketReader
from distinv._util.plugin_errors.exception_reports import report_if_unexpected
from distinv.errors import StorageError
from distinv.storage.api import Record

_END: tuple[int, Sequence[Record]] = (0, ())
_POLL_INTERVAL_S = 5.0
"""Interval between storage health checks. Each check commits an empty write."""
_STALL_S = 0.05
_DISTRUST_FACTOR = 400
"""A disk that has stalled may do so again, so the thread takes over for this many times as long."""
_DISTRUST_MAX_S = 600


class Commits(Protocol):
    """The subset of `Storage` that this module uses."""

    def commit(self, records: Sequence[Record]) -> None: ...


class Committer(Protocol):
    """The interface through which a driver submits its writes."""

    @property
    def is_blocking(self) -> bool:
        """Whether the next `submit` is likely to wait for the disk."""
        ...

    def submit(self, write_id: int, records: Sequence[Record]) -> bool:
        """Start a write, and return whether it is already durable. If not, `done` reports it."""
        ...

    def close(self) -> None: ...


class StorageThread:
    """Runs the commits of a recovered `storage` in order, in a thread.

    The thread calls `done` with the highest durable write id. After a failure, it calls `done` one
    last time with the error. `done` must not block or raise. While commits take less than
    `inline_s`, `submit` runs them itself.
    """

    def __init__(
        self, storage: Commits, done: Callable[[int | StorageError], None], inline_s: float = 0
    ) -> None:
        self._storage = storage
        self._done = done
        self._inline_s = inline_s
        self._average_s = inline_s
        """Moving average of the commits' durations. The first commit runs in the thread."""
        self._inline_from = 0.0
        """Monotonic time before which all writes use the thread, because one was very slow."""
        self._queue: SimpleQueue[tuple[int, Sequence[Record]]] = SimpleQueue()
        """Pending writes, bounded by the core's limit on unacknowledged writes."""
        self._queued_id = self._finished_id = 0
        self._committing = threading.Lock()
        self._has_failed = False
        self._is_over = False
        """Whether the thread has been closed or has failed, and accepts no more writes."""
        self._thread = threading.Thread(target=self._run, name="distinv-storage", daemon=True)
        self._thread.start()

    @property
    def is_blocking(self) -> bool:
        """Whether the next write will run in the caller's thread, and so block the event loop."""
        is_fast = self._average_s < self._inline_s and monotonic() >= self._inline_from
        is_idle = self._queued_id == self._finished_id
        return is_fast and is_idle

    def submit(self, write_id: int, records: Sequence[Record]) -> bool:
        """Commit or queue `records` after all earlier writes. Write ids must increase.

        After a failure or `close`, the write is ignored and `done` is not called.
        """
        if self._is_over:
            return False
        # The thread may hold the lock for a health check. The write is then queued instead.
        if self.is_blocking and self._committing.acquire(blocking=False):
            try:
                return self._commit(records)
            finally:
                self._committing.release()
        self._queued_id = write_id
        self._queue.put((write_id, records))
        return False

    def close(self) -> None:
        """Commit what is still queued, then end the thread. The storage stays open."""
        self._is_over = True
        self._queue.put(_END)
        self._thread.join()

    def _run(self) -> None:
        ends, next_check_at = False, monotonic() + _POLL_INTERVAL_S
        while not ends:
            batch = self._take()
            if batch and batch[-1] is _END:
                ends = True
                batch.pop()
            records = [record for _, part in batch for record in part]
            with self._committing:
                if records and not self._commit(records):
                    return
                # An empty commit is the health check, which `Storage.commit` also expects once
                # before the storage is closed.
                if ends or monotonic() >= next_check_at:
                    next_check_at = monotonic() + _POLL_INTERVAL_S
                    if not self._commit([]):
                        return
                # The last id covers the whole batch, including writes that have no records.
                if batch:
                    self._finished_id = batch[-1][0]
                    self._done(self._finished_id)

    def _commit(self, records: Sequence[Record]) -> bool:
        """Commit and return True, or report the first failure."""
        if self._has_failed:
            return False
        began = monotonic()
        try:
            self._storage.commit(records)
        except Exception as error:
            self._is_over = self._has_failed = True
            self._done(_as_failure(error))
            return False
        took_s = monotonic() - began
        if took_s > _STALL_S:
            distrust_s = min(_DISTRUST_FACTOR * took_s, _DISTRUST_MAX_S)
            self._inline_from = max(self._inline_from, began + took_s + distrust_s)
        # A health check normally syncs nothing, and would make a slow disk look fast.
        if records:
            self._average_s += (took_s - self._average_s) / 8
        return True

    def _take(self) -> list[tuple[int, Sequence[Record]]]:
        """Wait for writes and return all that are queued, or an empty list after a timeout."""
        queue = self._queue
        try:
            batch = [queue.get(timeout=_POLL_INTERVAL_S)]
        except Empty:
            return []
        while not queue.empty():
            batch.append(queue.get())
        return batch


class StorageInline:
    """Runs commits directly on the event loop, for in-memory storage that never blocks.

    Avoiding a thread keeps a test's virtual clock from advancing in the middle of a commit.
    """

    __slots__ = ("_done", "_has_ended", "_storage")
    is_blocking = False

    def __init__(self, storage: Commits, done: Callable[[int | StorageError], None]) -> None:
        self._storage = storage
        self._done = done
        self._has_ended = False

    def submit(self, write_id: int, records: Sequence[Record]) -> bool:
        """Commit immediately. After a failure or `close`, the write is ignored."""
        if self._has_ended:
            return False
        try:
            if records:
                self._storage.commit(records)
        except Exception as error:
            self._has_ended = True
            self._done(_as_failure(error))
        return not self._has_ended

    def close(self) -> None:
        self._has_ended = True


def _as_failure(error: Exception) -> StorageError:
    """Wrap any error as StorageError, so that a faulty plugin stops the server cleanly."""
    if isinstance(error, StorageError):
        return error
    report_if_unexpected(error)
    failure = StorageError(f"the storage failed: {error!r}")
    failure.__cause__ = error
    return failure


# --- notifying the loop of finished commits -----------------------------------------------------
# After a slow sync, the thread wakes the loop through a socket pair. For a fast sync the loop
# blocks instead, because sleeping and waking up would take longer than the sync itself.


_FAST_COMMIT_S = 0.003
"""Maximum time that the loop blocks while waiting for a commit. This is generous for an SSD."""
_NONBLOCKING_WRITES = 10
"""Number of writes for which the loop skips its blocking wait after a slow commit."""


class CommitSignal:
    """Signals finished commits to the loop. Only `put` may be called from another thread."""

    def __init__(self) -> None:
        self.outcomes: deque[int | StorageError] = deque()
        """Results of finished commits, in order. Each is a write id or an error. Both threads use
        this queue.
        """
        self._near, self._far = socket.socketpair()
        self._near.setblocking(False)
        self._far.setblocking(False)
        self._waits = False
        """Whether the loop is blocked on `_signals`. If so, `put` need not wake it through the
        socket.
        """
        self._signals: SimpleQueue[None] = SimpleQueue()
        self._nonblocking_left = 0

    def put(self, outcome: int | StorageError) -> None:
        self.outcomes.append(outcome)
        if self._waits:
            self._signals.put(None)
            return
        try:
            self._far.send(b"\0")
        except OSError:
            pass  # The loop is already being woken, or has ended.

    def expect(self) -> None:
        """Prepare to wait for a commit. Call this, then submit the write, then call `wait`."""
        while not self._signals.empty():
            # Discard the signal of a commit that finished after the wait timed out.
            self._signals.get()
        self._waits = self._nonblocking_left == 0

    def wait(self) -> bool:
        """Block briefly, and return whether any commit has finished."""
        if not self._waits:
            self._nonblocking_left -= 1
        elif not self.outcomes:
            try:
                self._signals.get(timeout=_FAST_COMMIT_S)
            except Empty:
                self._nonblocking_left = _NONBLOCKING_WRITES
        return self.forget()

    def forget(self) -> bool:
        """Stop waiting for a commit, and return whether any commit has already finished.

        Later commits wake the loop through the socket.
        """
        self._waits = False
        return bool(self.outcomes)

    def reader(self) -> closing[SocketReader[bytes]]:
        """Return a reader whose `next` returns when the storage thread wakes the loop."""
        return closing(SocketReader(self._near, lambda: self._near.recv(256)))

    def close(self) -> None:
        self._near.close()
        self._far.close()
