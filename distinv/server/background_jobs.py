"""Work that is too slow for one turn and therefore runs in a thread, or in steps between turns.

A running job never touches the engine. Only one job of each kind runs at a time. Requests that
arrive in the meantime share the next run, which sees everything applied before it started.
"""

from collections.abc import Callable
from itertools import islice
from typing import Any, NamedTuple, TypeAlias

from attrs import frozen

from distinv._util.long_work.pausing import Steps, Stepwise
from distinv.errors import StoreDamaged

ResultCallback: TypeAlias = Callable[[Any, int], None]
"""Callback that receives the result and the time in microseconds, between turns."""

RUNNING_MAX = 4
"""Queries that run at a time. Each has a connection to the store, with its own cache."""
_REPORT_US = 100_000
"""Interval between reports of progress. A client's poll waits `Timing.client_silence_us`."""
_REPORT_US_PER_REQUEST = 100
"""Added to that interval, so that the reports to a long queue leave time for the work."""


def _ignore(now: int) -> None:
    pass


@frozen
class BackgroundJob:
    """A background job: call `run` in a worker thread, then `finish` or `fail` between turns."""

    run: Callable[[], Any]
    finish: ResultCallback
    fail: Callable[[], None]
    """Called if `run` raises. No reply is sent, so clients that are still waiting retry."""
    fatal: bool = False
    """Whether the server must stop if this job fails. Such a failure means that the store cannot be
    trusted.
    """
    steps: Steps[None] | None = None
    """If set, the job needs no thread: iterate over these between turns, and then call `run`."""
    on_progress: Callable[[int], None] = _ignore
    """Call this with the time after some of the `steps`."""


def prepared(prepare: Callable[..., Callable[[], Any]], *arguments: Any) -> Callable[[], Any]:
    """Return the work that `prepare` builds. Damage that it meets becomes the work's result."""
    try:
        return prepare(*arguments)
    except StoreDamaged as error:
        damage = error
        return lambda: damage


class _Request(NamedTuple):
    on_result: ResultCallback
    on_progress: Callable[[int], None]


class BackgroundJobs:
    """Requests that wait for background jobs, grouped by kind (the encoded query)."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._count = 0
        self._report_at = 0
        self.waiting: dict[bytes, list[_Request]] = {}
        self._running: dict[bytes, list[_Request]] = {}

    def request(
        self, kind: bytes, callback: ResultCallback, on_progress: Callable[[int], None] = _ignore
    ) -> bool:
        """Queue a callback for a job of this kind. Return False if the queue is full.

        `on_progress` is called regularly with the time, while this job or one before it advances.
        """
        if self._count >= self._limit:
            return False
        self._count += 1
        self.waiting.setdefault(kind, []).append(_Request(callback, on_progress))
        return True

    def _report_progress(self, now: int) -> None:
        if now < self._report_at:
            return
        self._report_at = now + _REPORT_US + self._count * _REPORT_US_PER_REQUEST
        for requests in (*self._running.values(), *self.waiting.values()):
            for request in requests:
                request.on_progress(now)

    def take(self, start: Callable[[bytes], Callable[[], Any]]) -> list[BackgroundJob]:
        """Return the jobs to start now. `start(kind)` builds the function that a job runs."""
        ready = (kind for kind in self.waiting if kind not in self._running)
        kinds = list(islice(ready, RUNNING_MAX - len(self._running)))
        return [self._begin(kind, prepared(start, kind)) for kind in kinds]

    def _begin(self, kind: bytes, work: Callable[[], Any]) -> BackgroundJob:
        self._running[kind] = self.waiting.pop(kind)

        def end() -> list[_Request]:
            requests = self._running.pop(kind)
            self._count -= len(requests)
            return requests

        def finish(result: Any, now: int) -> None:
            for request in end():
                request.on_result(result, now)

        def fail() -> None:
            end()

        steps = work.steps if isinstance(work, Stepwise) else None
        return BackgroundJob(work, finish, fail, steps=steps, on_progress=self._report_progress)
