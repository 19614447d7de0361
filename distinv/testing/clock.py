"""Virtual time for tests that run in an event loop.

Servers and clients use the event loop's clock to sleep, but the system clocks to tell the time. If
only the loop's clock were virtual, the clocks would disagree. `loop_time` therefore patches the
system clocks to follow the loop's clock.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import Any, ClassVar, Literal

import anyio

from distinv._util import clock as machine
from distinv.client import backend, client, follower_pages, lending, live, watch_start
from distinv.client import driver as client_driver
from distinv.config import SECOND
from distinv.files.booking.jobs import pacing
from distinv.runtime import driver, startup, workers
from distinv.runtime.maintenance import download
from distinv.testing.virtual_loop import jumping_loop
from distinv.till import bookkeeper as till_bookkeeper
from distinv.till import clock as till_clock

_READERS = (
    follower_pages,
    live,
    till_bookkeeper,
    till_clock,
    machine,
    download,
    driver,
    startup,
    workers,
    client_driver,
    client,
    backend,
    lending,
    watch_start,
    pacing,
)
"""Modules that read the clock through the name `monotonic_us`.

The `driver` module also reads the wall clock, to timestamp log entries.
"""


def jumping_clock(backend: Literal["trio", "asyncio"] = "trio") -> tuple[str, dict[str, Any]]:
    """Return an anyio backend whose clock jumps to the next deadline when all tasks are blocked.

    With this backend, a ten-minute wait for a server that is down takes no real time. Computation
    still takes real time, but does not advance the clock.

    Call this function in your `anyio_backend` fixture. Each test needs a new backend.

    Args:
        backend: The event loop to use. "trio" requires the trio package.

    Returns:
        The backend's name and options, in the form that anyio's pytest plugin expects.
    """
    if backend == "asyncio":
        return "asyncio", {"loop_factory": jumping_loop}
    from trio.testing import MockClock

    return "trio", {"clock": MockClock(autojump_threshold=0)}


class _Patch:
    """Global state of `loop_time`: the nesting depth and the original clock functions."""

    count: ClassVar[int] = 0
    originals: ClassVar[list[tuple[ModuleType, str, Callable[[], int]]]] = []


@contextmanager
def loop_time() -> Iterator[None]:
    """Make servers and clients use the event loop's clock within this context.

    The wall clock starts at the real time and then advances with the loop's clock.
    """
    if _Patch.count == 0:
        begun_us = driver.calendar_us() - _loop_us()
        clocks = {"monotonic_us": _loop_us, "calendar_us": lambda: begun_us + _loop_us()}
        _Patch.originals = [
            (module, name, vars(module)[name])
            for module in _READERS
            for name in clocks
            if name in vars(module)
        ]
        for module, name, _ in _Patch.originals:
            vars(module)[name] = clocks[name]
    _Patch.count += 1
    try:
        yield
    finally:
        _Patch.count -= 1
        if _Patch.count == 0:
            for module, name, clock in _Patch.originals:
                vars(module)[name] = clock


def _loop_us() -> int:
    try:
        return int(anyio.current_time() * SECOND)
    except RuntimeError:  # A blocking caller runs outside its client's loop, which has this clock.
        return int(machine.monotonic_s() * SECOND)
