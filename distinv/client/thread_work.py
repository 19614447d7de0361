"""Keep the caller of a worker thread from closing what the thread still uses."""

import sys
import threading
from collections.abc import Callable


class ThreadWork[T]:
    """A function for another thread, which does not run once `close` has returned.

    A shielded `await` can still end before its thread does: through KeyboardInterrupt, asyncio's
    `Task.cancel`, or the closing of the coroutine. Closing a SQLite connection that the thread is
    using would then crash the interpreter.
    """

    def __init__(self, work: Callable[[], T]) -> None:
        self._work = work
        self._running = threading.RLock()
        self._is_closed = False

    def __call__(self) -> T:
        with self._running:
            if self._is_closed:
                raise RuntimeError("the caller no longer waits for this work")
            return self._work()

    def close(self) -> None:
        """Block while the work is running. A further Ctrl-C is raised only afterwards."""
        self._is_closed = True
        if sys.is_finalizing():
            return  # No other thread will run again.
        try:
            with self._running:
                pass
        except KeyboardInterrupt, SystemExit:
            self.close()
            raise
