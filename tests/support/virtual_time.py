"""Virtual time for servers that use real files and real threads.

The clock of `jumping_clock` would race ahead of a thread. This clock pauses while a thread is
working, so a slow disk or a busy machine causes no timeouts or elections. To use it, return the
fixture `virtual_time` from a test file's `anyio_backend` fixture.
"""

import selectors
from collections.abc import AsyncIterator, Callable
from typing import Any

import anyio.lowlevel
import anyio.to_thread
import pytest
from trio.testing import MockClock

from distinv.runtime.storage_thread import StorageInline, StorageThread
from distinv.testing.clock import loop_time
from distinv.testing.virtual_loop import JumpingLoop, JumpingSelector

_ITERATION_S = 0.000_1
"""Virtual duration of one loop iteration, so that time passes even if a task never blocks."""

both_loops = pytest.mark.parametrize("virtual_time", ["asyncio", "trio"], indirect=True)
"""Run a virtual-time test on asyncio and trio. Use it for tasks or cancel scopes that no other test
reaches.
"""
real_time = pytest.mark.parametrize("anyio_backend", ["asyncio"])
"""Opt out of a file's virtual time, for tests with sockets or with threads that block or read
clocks.
"""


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


class _WaitingSelector(JumpingSelector):
    """A jumping clock that stands still while a thread is working."""

    def __init__(self, threads: _Threads) -> None:
        super().__init__()
        self._threads = threads

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout != 0 and self._threads.busy:
            return selectors.DefaultSelector.select(self, 0.001)
        ready = super().select(timeout)
        if ready or not timeout:
            self.now_s += _ITERATION_S
        return ready


def run_without_threads(patch: pytest.MonkeyPatch) -> None:
    """Run thread work and storage writes on the loop, so that nothing happens beside it."""

    async def run_sync(work: Callable[..., Any], *arguments: Any, **_: Any) -> Any:
        await anyio.lowlevel.checkpoint()
        return work(*arguments)

    patch.setattr("anyio.to_thread.run_sync", run_sync)
    patch.setattr(
        "distinv.runtime.driver.StorageThread",
        lambda storage, done, _: StorageInline(storage, done),
    )


@pytest.fixture
def virtual_time(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Any:
    """An `anyio_backend` value for asyncio with a virtual clock.

    `both_loops` adds trio, where thread work runs on the loop instead.
    """
    if getattr(request, "param", "asyncio") == "asyncio":
        selector = _WaitingSelector(_Threads(monkeypatch))
        return "asyncio", {"loop_factory": lambda: JumpingLoop(selector)}

    run_without_threads(monkeypatch)
    # The nonzero rate advances time even if a task never blocks.
    clock = MockClock(rate=0.01, autojump_threshold=0)
    return "trio", {"clock": clock}


@pytest.fixture
async def _loop_time() -> AsyncIterator[None]:
    with loop_time():
        yield


@pytest.fixture(autouse=True)
def _servers_use_virtual_time(request: pytest.FixtureRequest) -> None:
    if "virtual_time" in request.fixturenames:
        request.getfixturevalue("_loop_time")
