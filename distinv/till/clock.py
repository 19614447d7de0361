"""The servers' time, as estimated from the till's clock and the timestamps of its commands."""

from __future__ import annotations

from collections.abc import Callable

from distinv._util.clock import monotonic_us
from distinv.api import calls
from distinv.api.backend import Backend
from distinv.config import SECOND
from distinv.errors import ConfigError
from distinv.inventory.protocol.outcomes import decode_outcome
from distinv.till.records import Entry, Stamp

_TOLERANCE_US = 2 * SECOND
_MEASUREMENTS_MAX = 3


class _TimeCall(calls.Call[int]):
    """A command whose result is its time, even if it is rejected. No query tells the time."""

    def value(self, outcome: bytes, key: str | None = None) -> int:
        return decode_outcome(outcome).time_us


class TillClock:
    def __init__(
        self, backend: Backend, location: str, clock: Callable[[], int] | None, last: Stamp
    ) -> None:
        self._backend = backend
        self._location = location
        self._is_system_clock = clock is None and backend.own_clock is None
        self.local_us = clock or backend.own_clock or backend.clock_us
        if type(self.local_us()) is not int:
            raise ConfigError("clock must return whole microseconds, as time_ns() // 1000 does")
        self._offset_us = last.offset_us
        self._contact_us = last.contact_us
        self._measured_setting_us: int | None = None
        self._is_outdated = True

    def now_us(self) -> int:
        return self.local_us() + self._offset_us

    def stamp(self) -> Stamp:
        is_measured = self._is_as_measured()  # Read first, because another thread may be measuring.
        return Stamp(self.local_us(), self._offset_us, is_measured, self._contact_us)

    def time_of(self, entry: Entry) -> int:
        """Return the servers' time of a receipt, which lies between its last contact and now."""
        if entry.progress.time_us is not None:
            return entry.progress.time_us
        stamp = entry.stamp
        offsets_us = [self._offset_us, stamp.offset_us]
        if stamp.is_measured:
            offsets_us.reverse()
        now_us = self.now_us()
        for offset_us in offsets_us:  # They differ if the clock was set during an outage.
            time_us = stamp.local_us + offset_us
            if stamp.contact_us - _TOLERANCE_US <= time_us <= now_us + _TOLERANCE_US:
                return min(time_us, now_us)
        return min(stamp.time_us, now_us)

    @property
    def is_current(self) -> bool:
        return not self._is_outdated and self._is_as_measured()

    def on_outage(self) -> None:
        self._is_outdated = True

    async def measure(self) -> None:
        """Learn the offset, unless it is current. In a cluster, this costs a rejected command."""
        if self.is_current:
            return
        for _ in range(_MEASUREMENTS_MAX):
            sent_us = self.local_us()
            self.observe(sent_us, await self._servers_time_us())
            if self.local_us() - sent_us <= _TOLERANCE_US:
                break
        self._measured_setting_us = self._setting_us()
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

    def _is_as_measured(self) -> bool:
        if self._measured_setting_us is None:
            return False
        return abs(self._setting_us() - self._measured_setting_us) <= _TOLERANCE_US

    def _setting_us(self) -> int:
        """Return a figure that changes when the clock is set, or when the machine sleeps."""
        if not self._is_system_clock:
            return 0
        return self.local_us() - monotonic_us()
