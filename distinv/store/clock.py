"""The clock that timestamps an `InventoryStore`'s log entries, as a leader does in a cluster.

Log time never decreases. If the wall clock is set back, log time keeps advancing at a slightly
slower rate until the wall clock catches up (see `core/clocks.py`).
"""

import time
from collections.abc import Callable

from distinv._util.clock import is_mocked, slept_us
from distinv.config import SECOND, Timing
from distinv.core.clocks import LogTime, WallClock
from distinv.errors import ConfigError

_STEP_US = 24 * 3_600 * SECOND
"""Maximum elapsed time that is counted for a single forward jump of a custom clock."""

Reading = tuple[int, int]
"""A wall-clock time and a monotonic time, both in microseconds."""


def system_clock_us() -> int:
    return time.time_ns() // 1_000


class StoreClock:
    def __init__(self, clock: Callable[[], int]) -> None:
        self._clock = clock
        self._start()

    def _start(self) -> None:
        """Choose how to read the clock. The jumps of a test's clock take effect at once."""
        self._is_mocked = is_mocked()
        is_real = self._clock is system_clock_us and not self._is_mocked
        self._read = _machine_clock() if is_real else _given_clock(self._clock)
        self._log_time = LogTime()

    def now(self, last_us: int) -> int:
        """Return the timestamp for the next entry, given the timestamp of the previous one."""
        if is_mocked() != self._is_mocked:
            self._start()
        wall_us, passed_us = self._read()
        self._log_time.observe(last_us, passed_us)
        return max(last_us, wall_us, self._log_time.at(passed_us))


def _machine_clock() -> Callable[[], Reading]:
    """Return a function that reads the system clock and ignores short-lived jumps."""
    wall = WallClock(Timing().max_clock_skew_us)

    def read() -> Reading:
        passed_us = time.monotonic_ns() // 1_000
        wall.read(system_clock_us() - passed_us, passed_us, slept_us())
        return passed_us + wall.offset_us, passed_us

    return read


def _given_clock(clock: Callable[[], int]) -> Callable[[], Reading]:
    """Return a function that reads a custom clock. Elapsed time is derived from how far the clock
    advances.
    """
    before_us: int | None = None
    passed_us = 0

    def read() -> Reading:
        nonlocal before_us, passed_us
        wall_us = clock()
        if isinstance(wall_us, float):
            raise ConfigError("clock must return whole microseconds, as time_ns() // 1000 does")
        if before_us is not None:
            passed_us += min(max(0, wall_us - before_us), _STEP_US)
        before_us = wall_us
        return wall_us, passed_us

    return read
