"""Run blocking work in threads, so that the server loop keeps turning.

A *job* is work that uses the store's file or the data directory. Neither may be replaced while a
job is scheduled or running, so jobs are counted.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import anyio
import anyio.to_thread

from distinv.config import SECOND
from distinv.server.engine import Engine

T = TypeVar("T")


class Workers:
    """The worker threads of one server."""

    def __init__(self, *, inline: bool, poll_us: int) -> None:
        """With `inline`, work runs on the loop, because storage in memory never blocks."""
        self._inline = inline
        self._poll_s = poll_us / SECOND
        self.jobs = 0
        """Number of scheduled or running jobs."""

    async def run(self, work: Callable[[], T], *, abandon: bool = False) -> T:
        """Run blocking work. With `abandon`, a cancellation does not wait for it to finish."""
        if self._inline:
            return work()
        return await anyio.to_thread.run_sync(work, abandon_on_cancel=abandon)

    async def run_as_job(self, work: Callable[[], T]) -> T:
        """Run blocking work during which the data directory must stay as it is."""
        self.jobs += 1
        try:
            return await self.run(work, abandon=True)
        finally:
            self.jobs -= 1

    async def wait_for_jobs(self) -> None:
        """Wait until no job is left. The caller must have stopped the engine's turns."""
        while self.jobs:
            await anyio.sleep(self._poll_s)

    async def finish_jobs(self, engine: Engine) -> None:
        """Wait until no job is left, and keep a running engine from starting new ones meanwhile."""
        while self.jobs:
            engine.installing_snapshot = True
            await anyio.sleep(self._poll_s)
        engine.installing_snapshot = False
