"""Runs the independent steps of a job concurrently, so that they share their round trips."""

from collections.abc import Awaitable, Callable, Iterable
from contextvars import ContextVar

import anyio

from distinv.api.backend import WINDOW

_share: ContextVar[int] = ContextVar("share", default=WINDOW)
"""The part of the window that this task may use, so that nested steps cannot multiply it."""


async def run_in_window[K, T](
    step: Callable[[K], Awaitable[T]], keys: Iterable[K], window: int = WINDOW
) -> list[T]:
    """Implement `Backend.run_each` with tasks."""
    all_keys = list(keys)
    share = min(_share.get(), window)
    workers = min(share, len(all_keys))
    if workers <= 1:
        return [await step(key) for key in all_keys]
    pending = enumerate(all_keys)
    results: dict[int, T] = {}
    errors: dict[int, Exception] = {}

    async def work() -> None:
        _share.set(share // workers)
        for index, key in pending:
            if errors:
                return
            try:
                results[index] = await step(key)
            except Exception as error:
                errors[index] = error

    async with anyio.create_task_group() as group:
        for _ in range(workers):
            group.start_soon(work)
    if errors:
        raise errors[min(errors)]
    return [results[index] for index in range(len(all_keys))]
