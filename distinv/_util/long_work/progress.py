"""Progress reports from long operations, such as a backup.

The listener is a context variable, so it reaches nested calls and worker threads without an
argument. Without a listener, nothing is counted.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TypeAlias

Listener: TypeAlias = Callable[[str, int, int | None], object]
"""Receives the name of a phase, the amount done, and the total amount if it is known."""

_LISTENER: ContextVar[Listener | None] = ContextVar("progress", default=None)
_ITEMS_PER_REPORT = 1_000


@contextmanager
def reporting_to(listener: Listener | None) -> Iterator[None]:
    """Send the progress of the operations in this block to `listener`."""
    token = _LISTENER.set(listener)
    try:
        yield
    finally:
        _LISTENER.reset(token)


def report(phase: str, done: int = 0, total: int | None = None) -> None:
    if (listener := _LISTENER.get()) is not None:
        listener(phase, done, total)


def tracked[T](phase: str, items: Iterable[T], count: Callable[[], int]) -> Iterable[T]:
    """Return `items`, and report progress as they are consumed. `count` returns their number."""
    return items if _LISTENER.get() is None else _tracked(phase, items, count)


def _tracked[T](phase: str, items: Iterable[T], count: Callable[[], int]) -> Iterator[T]:
    report(phase)
    total = count()
    for done, item in enumerate(items):
        if done % _ITEMS_PER_REPORT == 0:
            report(phase, done, total)
        yield item
    report(phase, total, total)
