"""Run blocking work in threads, and long queries in slices, so that the server loop keeps turning.

A *job* is work that uses the store's file or the data directory. Neither may be replaced while a
job is scheduled or running, so jobs are counted.
"""

from collections.abc import Callable
from contextlib import closing
from typing import Any

import anyio
import anyio.lowlevel
import anyio.to_thread

from distinv._util.clock import monotonic_us
from distinv._util.long_work.pausing import Steps
from distinv.config import SECOND
from distinv.server.background_jobs import BackgroundJob
from distinv.server.engine import Engine

SLICE_MIN_US = 4_000
SLICE_MAX_US = 15_000
SATURATED_SLICE_MAX_US = 100_000
"""A slice sends no heartbeats, so it must stay well below the election timeout."""


def _slice_us(paused_us: int) -> int:
    """Return the length of a slice that has waited this long for other work.

    Within its bounds, a slice lasts as long as that work did. It is thus short on a quiet server,
    and a job still gets its share of a busy one. Between very long turns, the usual bound would
    starve a page until a client that gets no reports of progress gives up.
    """
    usual_us = min(paused_us, SLICE_MAX_US)
    saturated_us = min(paused_us // 2, SATURATED_SLICE_MAX_US)
    return max(SLICE_MIN_US, usual_us, saturated_us)


class Workers:
    """The worker threads of one server."""

    def __init__(self, *, inline: bool, poll_us: int) -> None:
        """With `inline`, work runs on the loop, because storage in memory never blocks."""
        self._inline = inline
        self._poll_s = poll_us / SECOND
        self.jobs = 0
        """Number of scheduled or running jobs."""
        self._slicing = anyio.Lock()
        """Makes jobs take turns, so that several delay a sale no longer than one does."""
        self._slice_ended_at = 0

    async def run[T](self, work: Callable[[], T], *, abandon: bool = False) -> T:
        """Run blocking work. With `abandon`, a cancellation does not wait for it to finish.

        Abandoned work outlives the lock of the data directory. It must use its own connections and
        descriptors, and must not move or delete the server's data.
        """
        if self._inline:
            return work()
        return await anyio.to_thread.run_sync(work, abandon_on_cancel=abandon)

    async def complete(self, job: BackgroundJob) -> Any:
        """Do the work of one of the engine's jobs, and return its result."""
        if job.steps is None:
            return await self.run(job.run, abandon=True)
        with closing(job.steps):
            while await self._run_slice(job.steps):
                job.on_progress(monotonic_us())
        return job.run()

    async def _run_slice(self, steps: Steps[None]) -> bool:
        """Let waiting work go first, then do some steps. Return whether more are left.

        A thread would get no fair share of a busy server: it has to win the interpreter's lock
        again for every row that it reads.
        """
        ready_at = monotonic_us()
        async with self._slicing:  # Other work also runs while the lock is being acquired.
            await anyio.lowlevel.checkpoint()
            now = monotonic_us()
            until = now + _slice_us(now - max(ready_at, self._slice_ended_at))
            has_more = any(monotonic_us() >= until for _ in steps)
            self._slice_ended_at = monotonic_us()
            return has_more

    async def run_as_job[T](self, work: Callable[[], T], *, abandon: bool = False) -> T:
        """Run blocking work during which the data directory must stay as it is."""
        self.jobs += 1
        try:
            return await self.run(work, abandon=abandon)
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
