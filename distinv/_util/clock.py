"""The monotonic clock, and the time that this machine has spent suspended.

While the machine is suspended, the monotonic clock stops but the wall clock keeps running. Knowing
the suspended time lets callers tell this apart from a clock jump.
"""

from __future__ import annotations

import time

_CLOCK_BOOTTIME: int | None = getattr(time, "CLOCK_BOOTTIME", None)  # Linux only


def monotonic_us() -> int:
    """Return the monotonic time in microseconds.

    If you import this function in a new module, add that module to the list in `testing.clock`.
    """
    return time.monotonic_ns() // 1_000


def slept_us() -> int:
    """Return the time spent suspended since boot, or 0 if the system does not report it."""
    if _CLOCK_BOOTTIME is None:
        return 0
    awake_ns = time.monotonic_ns()
    return (time.clock_gettime_ns(_CLOCK_BOOTTIME) - awake_ns) // 1_000
