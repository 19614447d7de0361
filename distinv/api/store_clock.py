"""The time that an `InventoryStore` writes into its log, as a leader does for a cluster.

It never goes back. When the clock does, it goes on from where it was, a little slower, until the
clock has come so far (`core/clocks.py`).
"""

from __future__ import annotations

import time
from collections.abc import Callable

from distinv._util.clock import slept_us
from distinv.config import SECOND, Timing
from distinv.core.clocks import LogTime, WallClock

_STEP_US = 24 * 3_600 * SECOND
"""A clock of the caller's that goes on by more between two looks was set, and not a day passed."""

Reading = tuple[int, int]
"""Microseconds since 1970; and how much time has passed, since any moment."""


def system_clock_us() -> int:
    return time.time_ns() // 1_000


class StoreClock:
    def __init__(self, clock: Callable[[], int]) -> None:
        self._read = _machine_clock() if clock is system_clock_us else _given_clock(clock)
        self._log_time = LogTime()

    def now(self, last_us: int) -> int:
        """The time of the next entry, when the last one bears `last_us`."""
        wall_us, passed_us = self._read()
        self._log_time.saw(last_us, passed_us)
        return max(last_us, wall_us, self._log_time.at(passed_us))


def _machine_clock() -> Callable[[], Reading]:
    """A jump of the machine's clock counts when it has lasted."""
    wall = WallClock(Timing().max_clock_skew_us)

    def read() -> Reading:
        passed_us = time.monotonic_ns() // 1_000
        wall.read(system_clock_us() - passed_us, passed_us, slept_us())
        return passed_us + wall.offset_us, passed_us

    return read


def _given_clock(clock: Callable[[], int]) -> Callable[[], Reading]:
    """Turned by hand, perhaps: time passes as far as it goes on."""
    before_us: int | None = None
    passed_us = 0

    def read() -> Reading:
        nonlocal before_us, passed_us
        wall_us = clock()
        if before_us is not None:
            passed_us += min(max(0, wall_us - before_us), _STEP_US)
        before_us = wall_us
        return wall_us, passed_us

    return read
