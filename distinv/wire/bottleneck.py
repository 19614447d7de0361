"""Limits a link's bytes in flight on a slow line, so that other traffic can share the line.

A full window occupies a line of 1 Mbit/s for two seconds. Heartbeats and replies would wait behind
it, or find the line's buffer full. Only two signs of a slow line set a limit:

- A queue, detected as in LEDBAT (RFC 6817): the minimum of the last four round trips exceeds the
  base delay by more than a target. The limit is then the bandwidth-delay product plus that target.
  As in BBR, the bandwidth is the maximum of the recent rates, which jitter does not lower.
- Far more is retransmitted than delivered, because the line's buffer overflows.

Both algorithms let the base delay expire, but later than most transfers end. Here it expires as
soon as the link's own bytes cannot explain a round trip.
"""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

from distinv.config import SECOND

UNLIMITED = 1 << 62
QUEUE_US = 50_000
"""Queueing delay that a link may cause. It is well below the timeouts of servers and clients."""
FLOOR_BYTES = 8 << 10
"""The lowest limit."""
_TRICKLE_BYTES = 24 << 10
"""A path that delivers more than this per acknowledgement is not slow; its receiver is busy."""
_DELAY_SAMPLES = 4
_RATE_SAMPLES = 32
_RATE_INTERVAL_US = 40_000
"""The shortest time over which a rate is measured."""
_EXCESS_FACTOR = 3
"""A window up to this multiple of the fitting one gets no limit, because repairs need the room."""
_CUT_DIVISOR = 8
"""An overflow divides the window by this."""
_GROWTH_DIVISOR = 4
"""A limit that is in use grows by a quarter per round trip."""
_LOSSY_GROWTH_DIVISOR = 8
"""While segments are lost, faster growth would keep a shallow buffer overflowing."""
_LOSSY_WINDOWS = 4
"""Number of windows after a loss for which the growth stays slow."""


class Sample(NamedTuple):
    """An acknowledgement of segments that were sent only once."""

    acked_bytes: int
    round_trip_us: int
    ahead_bytes: int
    """Number of bytes that were in flight when the last of these segments had been sent."""


class _Bandwidth:
    """The highest of the recent rates at which a link's bytes were acknowledged."""

    def __init__(self) -> None:
        self.bytes_per_s = 0
        self._rates: deque[int] = deque(maxlen=_RATE_SAMPLES)
        self._since: int | None = None
        self._interval_us = _RATE_INTERVAL_US
        self._bytes = 0

    def interrupt(self) -> None:
        self._since = None

    def count(self, sample: Sample, now: int) -> None:
        if self._since is not None:
            self._bytes += sample.acked_bytes
            if now - self._since < self._interval_us:
                return
            self._rates.append(self._bytes * SECOND // (now - self._since))
            if len(self._rates) > 1:  # A single rate may span a pause.
                self.bytes_per_s = max(self._rates)
                # Jitter bunches acknowledgements, so short intervals overestimate the rate.
                self._interval_us = max(_RATE_INTERVAL_US, sample.round_trip_us)
        self._since = now
        self._bytes = 0


class Bottleneck:
    """The limit for one direction of a link. It ends when it has grown to `ceiling_bytes`."""

    def __init__(self, ceiling_bytes: int) -> None:
        self.limit_bytes = UNLIMITED
        self._ceiling_bytes = ceiling_bytes
        self._bandwidth = _Bandwidth()
        self._round_trips_us: deque[int] = deque(maxlen=_DELAY_SAMPLES)
        self._base_us = UNLIMITED
        """The round trip without this link's own queue."""
        self._is_late = False
        self._lossy_bytes = 0
        """Number of bytes to acknowledge until the last loss is forgotten."""
        self._wasted_bytes = 0
        """Number of bytes by which the recent retransmissions exceed the acknowledgements."""

    def is_limiting(self, flight_bytes: int) -> bool:
        """Return whether the link is near its limit, which can outlast the queue that set it."""
        return 2 * flight_bytes > self.limit_bytes

    def on_ack(self, sample: Sample, flight_bytes: int, now: int) -> None:
        """Adjust the limit. `flight_bytes` includes the bytes that were just acknowledged."""
        self._bandwidth.count(sample, now)
        self._update_delays(sample)
        self._credit(sample.acked_bytes, flight_bytes)
        if sample.acked_bytes == flight_bytes:
            self._bandwidth.interrupt()  # The line is idle from now on.
        elif self._has_queue(sample, flight_bytes):
            fitting_bytes = self._bandwidth.bytes_per_s * (self._base_us + QUEUE_US) // SECOND
            if self.limit_bytes < UNLIMITED or flight_bytes > _EXCESS_FACTOR * fitting_bytes:
                self._set_limit(min(self.limit_bytes, fitting_bytes))

    def on_repaired(self, acked_bytes: int, flight_bytes: int) -> None:
        """Count bytes that waited for a retransmission, and so show neither delay nor rate."""
        self._lossy_bytes = _LOSSY_WINDOWS * flight_bytes
        self._credit(acked_bytes, flight_bytes)
        self._bandwidth.interrupt()
        if self._is_late and self.is_limiting(flight_bytes):
            # As in TCP Veno, only a loss behind a queue counts as congestion.
            self._set_limit(self.limit_bytes * 3 // 4)
        self._is_late = False

    def on_requested(self, size_bytes: int, flight_bytes: int) -> None:
        """Count a segment that the receiver lacks although it has been retransmitted."""
        if flight_bytes <= 2 * FLOOR_BYTES:
            return
        self._wasted_bytes += size_bytes
        window_bytes = min(flight_bytes, self.limit_bytes)
        if 2 * self._wasted_bytes > window_bytes:
            self._wasted_bytes = 0
            self._set_limit(window_bytes // _CUT_DIVISOR)

    def _credit(self, acked_bytes: int, flight_bytes: int) -> None:
        self._wasted_bytes = max(0, self._wasted_bytes - acked_bytes)
        self._lossy_bytes = max(0, self._lossy_bytes - acked_bytes)
        if self.is_limiting(flight_bytes):
            growth_divisor = _LOSSY_GROWTH_DIVISOR if self._lossy_bytes else _GROWTH_DIVISOR
            self._set_limit(self.limit_bytes + acked_bytes // growth_divisor)

    def _update_delays(self, sample: Sample) -> None:
        self._round_trips_us.append(sample.round_trip_us)
        self._base_us = min(self._base_us, sample.round_trip_us)
        current_us = min(self._round_trips_us)
        if max(self.limit_bytes, sample.ahead_bytes) <= FLOOR_BYTES:
            self._base_us = current_us  # No limit could remove this delay.
        elif self._bandwidth.bytes_per_s:
            own_us = sample.ahead_bytes * SECOND // self._bandwidth.bytes_per_s
            # The margin allows for a bandwidth that is overestimated.
            if current_us > own_us * 3 // 2:
                self._raise_base(current_us - own_us)
        self._is_late = current_us - self._base_us > QUEUE_US

    def _raise_base(self, base_us: int) -> None:
        """Adopt a longer path, which holds more bytes."""
        rise_us = max(0, base_us - self._base_us)
        self._base_us += rise_us
        self._set_limit(self.limit_bytes + self._bandwidth.bytes_per_s * rise_us // SECOND)

    def _has_queue(self, sample: Sample, flight_bytes: int) -> bool:
        if sample.acked_bytes > _TRICKLE_BYTES or not self._bandwidth.bytes_per_s:
            return False
        if flight_bytes <= 2 * FLOOR_BYTES and not self.is_limiting(flight_bytes):
            return False
        return self._is_late

    def _set_limit(self, limit_bytes: int) -> None:
        self.limit_bytes = max(FLOOR_BYTES, limit_bytes)
        if self.limit_bytes >= self._ceiling_bytes:
            self.limit_bytes = UNLIMITED
