"""Virtual time for servers that use real files and real threads.

The clock of `jumping_clock` would race ahead of a thread. This clock pauses while a thread is
working, so a slow disk or a busy machine causes no timeouts or elections.
"""

from __future__ import annotations

import asyncio
import selectors
from collections.abc import Callable
from typing import Any

import anyio.to_thread
import pytest

from distinv.runtime.storage_thread import StorageThread

_ITERATION_S = 0.000_1
"""Virtual duration of one loop iteration, so that time passes even if a task never blocks."""


class _Threads:
    """Counts the unfinished work of anyio's worker threads and of the storage threads."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self._calls = 0
        self._submitted: dict[StorageThread, int] = {}
        self._finished: dict[StorageThread, object] = {}
        run_sync = anyio.to_thread.run_sync
        init, submit = StorageThread.__init__, StorageThread.submit

        async def counted_run_sync(*arguments: Any, **options: Any) -> Any:
            self._calls += 1
            try:
                return await run_sync(*arguments, **options)
            finally:
                self._calls -= 1

        def counted_init(
            thread: StorageThread, storage: Any, done: Callable[[Any], None], inline_s
        ) -> None:
            def wake_then_finish(outcome: object) -> None:
                done(outcome)
                self._finished[thread] = outcome

            init(thread, storage, wake_then_finish, inline_s)

        def counted_submit(thread: StorageThread, ticket: int, records: Any) -> bool:
            if not (is_durable := submit(thread, ticket, records)) and not thread._has_failed:
                self._submitted[thread] = ticket
            return is_durable

        patch.setattr(anyio.to_thread, "run_sync", counted_run_sync)
        patch.setattr(StorageThread, "__init__", counted_init)
        patch.setattr(StorageThread, "submit", counted_submit)

    @property
    def busy(self) -> bool:
        return self._calls > 0 or any(
            self._finished.get(thread) != ticket and thread._thread.is_alive()
            for thread, ticket in self._submitted.items()
        )


class _Selector(selectors.DefaultSelector):
    def __init__(self, threads: _Threads) -> None:
        super().__init__()
        self._threads = threads
        self.now_s = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout != 0 and self._threads.busy:
            return super().select(0.001)
        ready = super().select(None if timeout is None else 0)
        self.now_s += _ITERATION_S if ready or not timeout else timeout
        return ready


def loop_factory(patch: pytest.MonkeyPatch) -> Callable[[], asyncio.AbstractEventLoop]:
    """Return a factory of asyncio loops whose clock jumps when all tasks and threads wait."""
    selector = _Selector(_Threads(patch))

    class Loop(asyncio.SelectorEventLoop):
        def time(self) -> float:
            return selector.now_s

    return lambda: Loop(selector)
