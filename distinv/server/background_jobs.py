"""Work that is too slow for one turn and therefore runs in a thread, or in steps between turns.

A running job never touches the engine. Only one job of each kind runs at a time. Requests that
arrive in the meantime share the next run, which sees everything applied before it started.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Any, TypeAlias

from attrs import frozen

from distinv._util.steps import Steps, Stepwise
from distinv.errors import StoreDamaged

ResultCallback: TypeAlias = Callable[[Any, int], None]
"""Callback that receives the result and the time in microseconds, between turns."""

RUNNING_MAX = 4
"""Queries that run at a time. Each has a connection to the store, with its own cache."""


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


def prepared(prepare: Callable[..., Callable[[], Any]], *arguments: Any) -> Callable[[], Any]:
    """Return the work that `prepare` builds. Damage that it meets becomes the work's result."""
    try:
        return prepare(*arguments)
    except StoreDamaged as error:
        damage = error
        return lambda: damage


class BackgroundJobs:
    """Callbacks that wait for background jobs, grouped by kind (the encoded query)."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._count = 0
        self.waiting: dict[bytes, list[ResultCallback]] = {}
        self._running: dict[bytes, list[ResultCallback]] = {}

    def request(self, kind: bytes, callback: ResultCallback) -> bool:
        """Queue a callback for a job of this kind. Return False if the queue is full."""
        if self._count >= self._limit:
            return False
        self._count += 1
        self.waiting.setdefault(kind, []).append(callback)
        return True

    def take(self, start: Callable[[bytes], Callable[[], Any]]) -> list[BackgroundJob]:
        """Return the jobs to start now. `start(kind)` builds the function that a job runs."""
        ready = (kind for kind in self.waiting if kind not in self._running)
        kinds = list(islice(ready, RUNNING_MAX - len(self._running)))
        return [self._begin(kind, prepared(start, kind)) for kind in kinds]

    def _begin(self, kind: bytes, work: Callable[[], Any]) -> BackgroundJob:
        self._running[kind] = self.waiting.pop(kind)

        def end() -> list[ResultCallback]:
            callbacks = self._running.pop(kind)
            self._count -= len(callbacks)
            return callbacks

        def finish(result: Any, now: int) -> None:
            for callback in end():
                callback(result, now)

        def fail() -> None:
            end()

        steps = work.steps if isinstance(work, Stepwise) else None
        return BackgroundJob(work, finish, fail, steps=steps)
