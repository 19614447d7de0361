"""Reports that a long computation is still advancing.

A server cannot interrupt a command, so it sends its heartbeats from within these reports (see
`runtime/long_turns.py`). SQLite reports its own work. Only a loop that can run for some 50 ms with
hardly any SQL needs to call this module. A report never affects the computation.
"""

import threading
from collections.abc import Callable, Iterable, Iterator

_ITEMS_PER_REPORT = 64


class _ThisThread(threading.local):
    on_work: Callable[[], None] | None = None
    """Set while a server takes a turn in this thread. The function must not raise."""


THIS_THREAD = _ThisThread()


def report_work() -> None:
    """Report that another part of the work is done. Outside a server's turn, do nothing."""
    on_work = THIS_THREAD.on_work
    if on_work is not None:
        on_work()


def reporting_work[T](items: Iterable[T]) -> Iterator[T]:
    """Yield `items`, and call `report_work` at intervals as they are consumed."""
    for number, item in enumerate(items):
        if number % _ITEMS_PER_REPORT == 0:
            report_work()
        yield item
