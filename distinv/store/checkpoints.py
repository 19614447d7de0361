"""Copy an open store's commits from the write-ahead log into its file, for those who copy that.

A checkpoint after every commit would triple the syncs. A thread therefore runs one checkpoint a
second after a commit, and ends once the file is complete. An idle store has no thread.

Invariants:

1. A checkpoint holds the store's lock, like any call, so it never overlaps a commit or `close`.
2. No fork, and no shutdown of the interpreter, interrupts a checkpoint. The store's lock and
   SQLite's mutexes would stay locked.
3. The thread keeps a dropped store, and with it the file's lock, only until `wait_for_checkpoints`
   returns.
"""

import _thread
import atexit
import os
from collections.abc import Callable
from contextlib import suppress
from threading import Event, RLock
from weakref import WeakMethod

from distinv.errors import DistinvError

DELAY_S = 1.0
"""Time from a commit to its checkpoint, which also covers all commits in between."""
_RETRY_S = 0.2
"""Time to wait for the store's lock, and then before the next attempt."""

_working = RLock()
"""Held during every attempt at a checkpoint (invariants 2 and 3)."""
_is_exiting = False

if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_working.acquire, after_in_parent=_working.release, after_in_child=_working.release
    )


@atexit.register
def _end_checkpoints() -> None:
    """Leave the rest to SQLite, which checkpoints when the interpreter closes the connection."""
    global _is_exiting
    _is_exiting = True
    wait_for_checkpoints()


def wait_for_checkpoints() -> None:
    with _working:
        pass


class DelayedCheckpoints:
    """The checkpoints of one store. The method `checkpoint` returns False if it needs a retry."""

    def __init__(self, lock: RLock, checkpoint: Callable[[], bool]) -> None:
        self._lock = lock
        self._checkpoint = WeakMethod(checkpoint)
        self._is_scheduled = False
        self._stopped = Event()

    def schedule(self) -> None:
        """Arrange a checkpoint, unless one is pending. The caller must hold the store's lock."""
        if self._is_scheduled or _is_exiting:
            return
        try:
            # `Thread.start` would wait for the thread, which delays a sale, and is not safe from
            # Ctrl-C. Under gevent and eventlet, this starts a greenlet, to match the store's lock.
            _thread.start_new_thread(self._run, ())
        except RuntimeError:  # The system cannot create a thread. The next commit tries again.
            return
        self._is_scheduled = True

    def stop(self) -> None:
        self._stopped.set()

    def _run(self) -> None:
        delay_s = DELAY_S
        while not self._stopped.wait(delay_s) and not _is_exiting:
            with _working:
                if _is_exiting or self._attempt():
                    return
            delay_s = _RETRY_S

    def _attempt(self) -> bool:
        """Return whether the thread is finished."""
        # Without a timeout, a long call of this store would delay forks and other stores.
        if not self._lock.acquire(timeout=_RETRY_S):
            return False
        try:
            checkpoint = self._checkpoint()
            # A store that is closed or has failed reports that to its next caller.
            with suppress(DistinvError):
                if checkpoint is not None and not checkpoint():
                    return False
            self._is_scheduled = False
            return True
        finally:
            self._lock.release()
