"""Helpers that run asynchronous code without an event loop, on a backend that never suspends."""

from collections.abc import AsyncIterator, Coroutine, Iterator
from typing import Any


def run_now[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends, and return its value."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        value: T = stop.value
        return value
    coroutine.close()
    raise AssertionError("the backend of a blocking inventory must not suspend")


def iterate_now[T](stream: AsyncIterator[T]) -> Iterator[T]:
    """Return a blocking iterator. Unlike a generator, it can be resumed after an error."""

    async def next_or_none() -> T | None:
        return await anext(stream, None)

    return iter(lambda: run_now(next_or_none()), None)
