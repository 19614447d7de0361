"""Measures a store's backlog as time, because one entry can be a single sale or seconds of work."""

from collections import deque
from typing import NamedTuple

_SAMPLES_MAX = 64


class _Sample(NamedTuple):
    time: int
    commit: int


class Backlog:
    """Tracks the latest time at which everything that was committed then is now applied."""

    def __init__(self) -> None:
        self._current_at: int | None = None
        """That time, or None if the store has never caught up."""
        self._awaited: deque[_Sample] = deque()
        """The commit indexes that the store has yet to reach, oldest first."""

    def observe(self, *, commit: int, applied: int, now: int) -> None:
        awaited = self._awaited
        if applied >= commit:
            awaited.clear()
            self._current_at = now
            return
        while awaited and awaited[0].commit <= applied:
            self._current_at = awaited.popleft().time
        # A skipped sample can only make the backlog seem longer than it is.
        if len(awaited) < _SAMPLES_MAX:
            awaited.append(_Sample(now, commit))

    def exceeds(self, limit_us: int, now: int) -> bool:
        """Return whether the store may lack an entry that was committed over `limit_us` ago."""
        return self._current_at is None or now - self._current_at > limit_us
