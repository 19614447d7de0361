"""The monotonic clock, and for how long this machine has been suspended.

The monotonic clock stands still meanwhile and the wall clock goes on: that is no jump.
"""

from __future__ import annotations

import time

_AWAKE_AND_ASLEEP: int | None = getattr(time, "CLOCK_BOOTTIME", None)  # Linux has it


def monotonic_us() -> int:
    """Microseconds of the clock that never goes back. Its importers are in `testing.clock`."""
    return time.monotonic_ns() // 1_000


def slept_us() -> int:
    """Since it was started; 0 where the system does not tell."""
    if _AWAKE_AND_ASLEEP is None:
        return 0
    awake_ns = time.monotonic_ns()
    return (time.clock_gettime_ns(_AWAKE_AND_ASLEEP) - awake_ns) // 1_000
