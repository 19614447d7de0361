"""The thread in which a server's commits run, so that a slow disk never stops its loop.

What is submitted while a sync runs goes to disk together, with one sync: group commit. The thread
knows no event loop: it calls the owner back, whose `CommitSignal` wakes one.
"""

from __future__ import annotations

import socket
import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing
from queue import Empty, SimpleQueue
from time import monotonic
from typing import Protocol

from distinv._util.eventloop import SocketReader
from distinv.errors import StorageError
from distinv.storage.api import Record

_END: tuple[int, Sequence[Record]] = (0, ())
_LOOK_EVERY_S = 5.0
"""How often the storage is asked whether all is well, with a commit of nothing."""


class Commits(Protocol):
    """The part of a `Storage` that is used here."""

    def commit(self, records: Sequence[Record]) -> None: ...


class Committer(Protocol):
    """Where a driver hands its writes."""

    def submit(self, ticket: int, records: Sequence[Record]) -> None: ...

    def close(self) -> None: ...


class StorageThread:
    """Runs the commits of a recovered `storage`, in order.

    `done` is called from the thread: with the highest ticket that is durable, or once, as the
    last call, with the error after which nothing more will be. It must not block or raise.
    """

    __slots__ = ("_done", "_is_over", "_queue", "_storage", "_thread")

    def __init__(self, storage: Commits, done: Callable[[int | StorageError], None]) -> None:
        self._storage = storage
        self._done = done
        self._queue: SimpleQueue[tuple[int, Sequence[Record]]] = SimpleQueue()
        """Bounded by what the core leaves unacknowledged."""
        self._is_over = False
        """Closed, or failed: nothing is taken any more."""
        self._thread = threading.Thread(target=self._run, name="distinv-storage", daemon=True)
        self._thread.start()

    def submit(self, ticket: int, records: Sequence[Record]) -> None:
        """Commit `records` after all that was submitted before. Tickets increase. Never blocks.

        After a failure, or `close`, nothing happens: there will be no answer.
        """
        if not self._is_over:
            self._queue.put((ticket, records))

    def close(self) -> None:
        """Commit what is still queued, then end the thread. The storage stays open."""
        self._is_over = True
        self._queue.put(_END)
        self._thread.join()

    def _run(self) -> None:
        ends, look_at = False, monotonic() + _LOOK_EVERY_S
        while not ends:
            batch = self._take()
            if batch and batch[-1] is _END:
                ends = True
                batch.pop()
            try:
                records = [record for _, part in batch for record in part]
                if records:
                    self._storage.commit(records)
                if ends or monotonic() >= look_at:
                    look_at = monotonic() + _LOOK_EVERY_S
                    self._storage.commit([])
            except Exception as error:
                self._is_over = True
                self._done(_as_failure(error))
                return
            if batch:
                self._done(batch[-1][0])

    def _take(self) -> list[tuple[int, Sequence[Record]]]:
        """Everything queued, as soon as there is something; nothing after a quiet time."""
        queue = self._queue
        try:
            batch = [queue.get(timeout=_LOOK_EVERY_S)]
        except Empty:
            return []
        while not queue.empty():
            batch.append(queue.get())
        return batch


class StorageInline:
    """The same without a thread, for a storage in memory: its commits wait for nothing.

    Then nothing happens beside the event loop, and a clock that jumps cannot run away from it.
    """

    __slots__ = ("_done", "_has_ended", "_storage")

    def __init__(self, storage: Commits, done: Callable[[int | StorageError], None]) -> None:
        self._storage = storage
        self._done = done
        self._has_ended = False

    def submit(self, ticket: int, records: Sequence[Record]) -> None:
        """Commit at once. After a failure, or `close`, nothing happens."""
        if self._has_ended:
            return
        try:
            if records:
                self._storage.commit(records)
        except Exception as error:
            self._has_ended = True
            self._done(_as_failure(error))
        else:
            self._done(ticket)

    def close(self) -> None:
        self._has_ended = True


def _as_failure(error: Exception) -> StorageError:
    """A broken plugin stops the server as cleanly as a bad disk."""
    if isinstance(error, StorageError):
        return error
    failure = StorageError(f"the storage failed: {error!r}")
    failure.__cause__ = error
    return failure


# --- how the loop learns that a commit has finished ---------------------------------------------
#
# After a slow sync the thread wakes the loop through a socket pair. A quick one is waited for:
# going to sleep and being woken takes longer than the sync itself.


_PATIENCE_S = 0.003
"""A solid-state disk needs some hundredths of it; a busy processor may need the rest."""
_IMPATIENT_WRITES = 10
"""After a commit that took longer, so many are not waited for."""


class CommitSignal:
    """`put` may be called from another thread, everything else by the loop."""

    def __init__(self) -> None:
        self.outcomes: deque[int | StorageError] = deque()
        """Tickets of finished commits, and errors, in order. Both threads use it."""
        self._near, self._far = socket.socketpair()
        self._near.setblocking(False)
        self._far.setblocking(False)
        self._waits = False
        """The loop waits for `_come`, so it need not be woken through the sockets."""
        self._come: SimpleQueue[None] = SimpleQueue()
        self._impatient = 0

    def put(self, outcome: int | StorageError) -> None:
        self.outcomes.append(outcome)
        if self._waits:
            self._come.put(None)
            return
        try:
            self._far.send(b"\0")
        except OSError:
            pass  # the loop will be woken anyway, or has ended

    def expect(self) -> None:
        """Call before a write is handed over, and `wait` behind it."""
        while not self._come.empty():
            self._come.get()  # of a commit that took longer than the loop waited
        self._waits = self._impatient == 0

    def wait(self) -> bool:
        """Wait a moment; whether any commit has finished."""
        if not self._waits:
            self._impatient -= 1
        elif not self.outcomes:
            try:
                self._come.get(timeout=_PATIENCE_S)
            except Empty:
                self._impatient = _IMPATIENT_WRITES
        return self.forget()

    def forget(self) -> bool:
        """From now on every commit wakes the loop. Whether one has finished before that."""
        self._waits = False
        return bool(self.outcomes)

    def reader(self) -> closing[SocketReader[bytes]]:
        """Its `next` returns when the storage thread has woken the loop."""
        return closing(SocketReader(self._near, lambda: self._near.recv(256)))

    def close(self) -> None:
        self._near.close()
        self._far.close()
