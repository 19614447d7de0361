"""Keep child processes for a whole session, without running any code between start and stop.

Patches and work counters apply to all threads. If a session fixture left its event loop running,
the loop and its clients would sooner or later wake up during an unrelated test.
"""

from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from threading import Event

from anyio.from_thread import start_blocking_portal


@contextmanager
def on_paused_loop[T](manager: AbstractAsyncContextManager[T]) -> Iterator[T]:
    """Enter and exit `manager` on an event loop that stands still in between."""
    paused = Event()
    resumed = Event()

    def block_loop() -> None:
        paused.set()
        resumed.wait()

    with start_blocking_portal() as portal, portal.wrap_async_context_manager(manager) as value:
        try:
            portal.start_task_soon(block_loop)
            paused.wait()
            yield value
        finally:
            resumed.set()
