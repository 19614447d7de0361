"""The servers' time, as estimated from the till's clocks and the timestamps of its commands."""

import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple
from uuid import uuid4

from distinv._util.clock import is_mocked, monotonic_us, slept_us
from distinv.api import calls
from distinv.api.backend import Backend
from distinv.config import SECOND
from distinv.errors import ConfigError
from distinv.inventory.protocol.outcomes import decode_outcome
from distinv.inventory.protocol.rules import GRACE_US
from distinv.store.clock import system_clock_us
from distinv.till.records import JournalEntry, Stamp, TimeBounds

_TOLERANCE_US = 2 * SECOND
_JITTER_US = SECOND // 10
"""Two clocks cannot be read at the same moment."""
_MEASUREMENTS_MAX = 3


def calendar_us() -> int:
    """Return the wall-clock time. `testing.clock` replaces this function."""
    return time.time_ns() // 1_000


def _uptime_us() -> int:
    """Return a time that includes sleep, and that nobody can set."""
    if sys.platform == "darwin":  # Python's monotonic clock stops during sleep.
        awake_ns = time.clock_gettime_ns(time.CLOCK_UPTIME_RAW)
        slept_ns = time.clock_gettime_ns(time.CLOCK_MONOTONIC_RAW) - awake_ns
        return monotonic_us() + slept_ns // 1_000
    return monotonic_us() + slept_us()


def _boot_id() -> str:
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text("ascii").strip()
    except OSError:
        return uuid4().hex


class _TimeCall(calls.Call[int]):
    """A command whose result is its time, even if it is rejected. No query tells the time."""

    def value(self, outcome: bytes, key: str | None = None) -> int:
        return decode_outcome(outcome).time_us


class TillClock:
    """An asynchronous till reads it only in its event loop, whose time may be virtual."""

    def __init__(
        self, backend: Backend, location: str, clock: Callable[[], int] | None, last: Stamp
    ) -> None:
        self._backend = backend
        self._location = location
        self._given = clock or backend.own_clock
        if self._given is not None and type(self._given()) is not int:
            raise ConfigError("clock must return whole microseconds, as time_ns() // 1000 does")
        self._is_system_clock = self._given in (None, system_clock_us)
        self._run = _boot_id() if self._is_system_clock else uuid4().hex
        self._offset_us = last.offset_us
        self._contact_us = last.contact_us
        self._measured: Stamp | None = None
        self._is_outdated = True

    def local_us(self) -> int:
        return calendar_us() if self._given is None else self._given()

    def now_us(self) -> int:
        return self.local_us() + self._offset_us

    def stamp(self) -> Stamp:
        measured = self._measured  # Read first, because another thread may be measuring.
        local_us = self.local_us()
        booted_us = None
        if self._is_system_clock and not is_mocked():
            booted_us = local_us - _uptime_us()
        is_measured = measured is not None and not _step_us(measured.booted_us, booted_us)
        return Stamp(local_us, self._offset_us, is_measured, self._contact_us, self._run, booted_us)

    @property
    def is_current(self) -> bool:
        return not self._is_outdated and self.stamp().is_measured

    def on_outage(self) -> None:
        self._is_outdated = True

    async def measure(self) -> None:
        """Learn the offset, unless it is current. In a cluster, this costs a rejected command."""
        if self.is_current:
            return
        for _ in range(_MEASUREMENTS_MAX):
            sent = self.stamp()
            time_us = await self._servers_time_us()
            if sent.local_us + self._offset_us > time_us:
                # The request may have waited for a session, so its response is the better guide.
                self._offset_us = time_us - self.local_us()
            self.observe(sent.local_us, time_us)
            if 0 <= self.local_us() - sent.local_us <= _TOLERANCE_US:
                break
        self._measured = sent
        self._is_outdated = False

    def observe(self, sent_us: int, time_us: int) -> None:
        """Change the offset just enough to explain the time in a response that has just arrived."""
        least_us = time_us - self.local_us()
        most_us = time_us - sent_us
        self._offset_us = min(max(self._offset_us, least_us), most_us)
        self._contact_us = time_us

    async def _servers_time_us(self) -> int:
        if self._backend.own_clock is not None:
            return self._backend.clock_us()
        # A till's credential allows this command, and no inventory accepts it.
        operations = calls.backorder({"time": 1}, location=self._location, at_most=0).operations
        call = _TimeCall(operations, None, lambda accepted, key: accepted.time_us)
        return await self._backend.send(call, None)


# --- the time of a receipt --------------------------------------------------------------------


class Dating(NamedTuple):
    time_us: int
    period: TimeBounds | None = None
    """The times that are possible, if the clock is known to have been wrong."""


def set_by_us(earlier: Stamp, now: Stamp) -> int | None:
    """Return how far the clock has been set forward, or None if the machine cannot tell."""
    return _step_us(earlier.booted_us, now.booted_us) if earlier.run == now.run else None


def _step_us(before_us: int | None, after_us: int | None) -> int | None:
    if before_us is None or after_us is None:
        return None
    return after_us - before_us if abs(after_us - before_us) > _JITTER_US else 0


def date(entry: JournalEntry, now: Stamp) -> Dating:
    """Return the servers' time of a receipt."""
    if entry.progress.time_us is not None:
        return Dating(entry.progress.time_us, entry.progress.period)
    recorded = _date_stamp(entry.stamp, now)
    stated_us = entry.stamp.stated_us
    if stated_us is None:
        return recorded
    if not now.is_measured:
        return Dating(stated_us)
    latest_us = recorded.time_us if recorded.period is None else recorded.period.latest_us
    if stated_us > latest_us + GRACE_US:  # No sale happens after it is entered.
        return Dating(latest_us, TimeBounds(0, latest_us))
    return Dating(min(stated_us, latest_us))


def _date_stamp(stamp: Stamp, now: Stamp) -> Dating:
    outage = TimeBounds(min(stamp.contact_us, now.time_us), now.time_us)

    def is_possible(time_us: int) -> bool:
        return abs(outage.nearest(time_us) - time_us) <= _TOLERANCE_US

    by_old_offset_us = stamp.local_us + stamp.offset_us
    if stamp.is_measured and is_possible(by_old_offset_us):
        return Dating(outage.nearest(by_old_offset_us))
    step_us = set_by_us(stamp, now)
    by_new_offset_us = stamp.local_us + now.offset_us
    by_new_offset_us += stamp.set_by_us if step_us is None else step_us
    if not is_possible(by_new_offset_us):
        return Dating(outage.nearest(by_old_offset_us), outage)
    time_us = outage.nearest(by_new_offset_us)
    if step_us is not None:
        # The uptime stops in a paused virtual machine, which makes a receipt seem more recent.
        by_wall_clock = filter(is_possible, [by_old_offset_us, by_new_offset_us - step_us])
        earliest_us = outage.nearest(min(by_wall_clock, default=time_us))
        if earliest_us < time_us - _TOLERANCE_US:
            return Dating(time_us, TimeBounds(earliest_us, time_us))
        return Dating(time_us)
    if abs(by_new_offset_us - by_old_offset_us) <= _TOLERANCE_US:
        return Dating(time_us)
    if now.booted_us is None:  # A given clock is taken to be steady, unless there is evidence.
        was_wrong_at_start = stamp.run == now.run and not is_possible(by_old_offset_us)
        if was_wrong_at_start or not stamp.contact_us:
            return Dating(time_us)
    # The clock's error has changed, either before or after the receipt.
    return Dating(time_us, TimeBounds(*sorted([time_us, outage.nearest(by_old_offset_us)])))
