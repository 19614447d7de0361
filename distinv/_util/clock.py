"""The monotonic clock, and the time that this machine has spent suspended.

While the machine is suspended, the monotonic clock stops but the wall clock keeps running. Knowing
the suspended time lets callers tell this apart from a clock jump.
"""

import sys
import time
from functools import partial

_CLOCK_BOOTTIME: int | None = getattr(time, "CLOCK_BOOTTIME", None)  # Linux only

# Timeouts must pass under freezegun, which may be active already. It replaces every global that
# refers to a clock function, but does not look inside a `partial`.
_monotonic_ns: partial[int] = partial(
    getattr(sys.modules.get("freezegun.api"), "real_monotonic_ns", time.monotonic_ns)
)


def monotonic_us() -> int:
    """Return the monotonic time in microseconds.

    If you import this function in a new module, add that module to the list in `testing.clock`.
    """
    return _monotonic_ns() // 1_000


def monotonic_s() -> float:
    return _monotonic_ns() / 1e9


def is_mocked() -> bool:
    """Return whether freezegun or time-machine sets the wall clock."""
    if (machine := sys.modules.get("time_machine")) and machine.escape_hatch.is_travelling():
        return True
    return getattr(time.time, "__module__", "") == "freezegun.api"


def slept_us() -> int:
    """Return the time spent suspended since boot, or 0 if the system does not report it."""
    if _CLOCK_BOOTTIME is None:
        return 0
    awake_ns = _monotonic_ns()
    return (time.clock_gettime_ns(_CLOCK_BOOTTIME) - awake_ns) // 1_000
