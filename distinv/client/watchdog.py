"""A timeout that calls a function instead of cancelling the work."""

from collections.abc import Callable
from contextlib import AsyncExitStack
from typing import Self

import anyio

from distinv._util.concurrency.eventloop import close_stack


class Watchdog:
    """Calls `on_late` whenever `seconds` have passed without a `restart` or an earlier call.

    Use it as an async context manager. Unlike a cancel scope, it lets `on_late` decide.
    """

    def __init__(self, seconds: float, on_late: Callable[[], None]) -> None:
        self._seconds = seconds
        self._on_late = on_late
        self._stack = AsyncExitStack()
        self.restart()

    def restart(self) -> None:
        self._late_at = anyio.current_time() + self._seconds

    async def __aenter__(self) -> Self:
        group = await self._stack.enter_async_context(anyio.create_task_group())
        self._stack.callback(group.cancel_scope.cancel)
        group.start_soon(self._run)
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await close_stack(self._stack, error)

    async def _run(self) -> None:
        while True:
            late_at = self._late_at
            await anyio.sleep_until(late_at)
            if late_at == self._late_at:
                self.restart()
                self._on_late()
