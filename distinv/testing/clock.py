"""Time in tests: the event loop's, which may jump.

Servers and clients live by the machine's clocks, and their sleeps by the event loop's. In a test
whose loop has a clock of its own all have to be that one; `loop_time` replaces the former for as
long as it lasts. The product has no such switch.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import Any, ClassVar, Literal

import anyio

from distinv._util import clock as machine
from distinv.client import backend, client
from distinv.client import driver as client_driver
from distinv.config import SECOND
from distinv.runtime import driver, opening, roll_call
from distinv.testing.virtual_loop import jumping_loop

_READERS: tuple[ModuleType, ...] = (
    *(machine, driver, opening, roll_call),
    *(client_driver, client, backend),
)
"""The modules that know the time, all by the name `monotonic_us`. One of them, `driver`, knows the
date as well: it is what the log is stamped with, and by which reservations expire."""


def jumping_clock(backend: Literal["trio", "asyncio"] = "trio") -> tuple[str, dict[str, Any]]:
    """An event loop whose time jumps to the next deadline as soon as every task waits.

    It is what a fixture `anyio_backend` returns. Ten minutes of waiting for a server that is down
    then pass at once; work still takes its time, by which no clock moves. Made anew for each test.
    """
    if backend == "asyncio":
        return "asyncio", {"loop_factory": jumping_loop}
    from trio.testing import MockClock

    return "trio", {"clock": MockClock(autojump_threshold=0)}


class _Lived:
    """How many want the loop's time, and what was there before."""

    count: ClassVar[int] = 0
    before: ClassVar[list[tuple[ModuleType, str, Callable[[], int]]]] = []


@contextmanager
def loop_time() -> Iterator[None]:
    """Servers and clients that are entered in here live by the clock of the event loop.

    The date is the machine's at the beginning, and goes on with the loop.
    """
    if _Lived.count == 0:
        begun_us = driver.calendar_us() - _loop_us()
        clocks = {"monotonic_us": _loop_us, "calendar_us": lambda: begun_us + _loop_us()}
        _Lived.before = [
            (module, name, vars(module)[name])
            for module in _READERS
            for name in clocks
            if name in vars(module)
        ]
        for module, name, _ in _Lived.before:
            vars(module)[name] = clocks[name]
    _Lived.count += 1
    try:
        yield
    finally:
        _Lived.count -= 1
        if _Lived.count == 0:
            for module, name, clock in _Lived.before:
                vars(module)[name] = clock


def _loop_us() -> int:
    return int(anyio.current_time() * SECOND)
