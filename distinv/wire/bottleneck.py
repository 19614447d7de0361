"""Limits a link's bytes in flight on a slow line, so that other traffic can share the line.

A full window occupies a line of 1 Mbit/s for two seconds. Heartbeats and replies would wait behind
it, or find the line's buffer full. As in LEDBAT (RFC 6817), the limit follows the queueing delay.

Only two signs of a slow line set a limit:

- The window is acknowledged late, and little by little. Random loss does not delay the segments
  that arrive, and a busy receiver acknowledges much at once.
- Far more is retransmitted than delivered, because the line's buffer overflows.
"""

from __future__ import annotations

UNLIMITED = 1 << 62
QUEUE_US = 50_000
"""Queueing delay that a link may cause. It is well below the timeouts of servers and clients."""
FLOOR_BYTES = 8 << 10
"""The lowest limit."""
_TRICKLE_BYTES = 24 << 10
"""A path that delivers more than this per acknowledgement is not slow."""
_LATE_ACKS = 4
"""Number of consecutive late acknowledgements that show a queue."""


class Bottleneck:
    """The limit for one direction of a link. It ends when it has grown to `ceiling_bytes`."""

    def __init__(self, ceiling_bytes: int) -> None:
        self.limit_bytes = UNLIMITED
        self._ceiling_bytes = ceiling_bytes
        self._other_delay_us = 0
        """The part of the delay that even the lowest limit did not remove."""
        self._wasted_bytes = 0
        """Number of bytes by which the recent retransmissions exceed the acknowledgements."""
        self._late_acks = 0
        self._late_since = 0
        self._late_bytes = 0
        """Number of bytes that were acknowledged after `_late_since`."""

    def is_limiting(self, flight_bytes: int) -> bool:
        """Return whether the link is near its limit, which can outlast the queue that set it."""
        return 2 * flight_bytes > self.limit_bytes

    def on_ack(
        self, *, acked_bytes: int, flight_bytes: int, sample_us: int, shortest_us: int, now: int
    ) -> None:
        """Adjust the limit. `flight_bytes` includes the bytes that were just acknowledged."""
        self._wasted_bytes = max(0, self._wasted_bytes - acked_bytes)
        delay_us = max(0, sample_us - shortest_us)
        self._other_delay_us = min(self._other_delay_us, delay_us)
        is_late = delay_us - self._other_delay_us > QUEUE_US
        is_trickle = acked_bytes < flight_bytes and acked_bytes <= _TRICKLE_BYTES
        if not is_late or not is_trickle:
            self._late_acks = 0
            if self.is_limiting(flight_bytes):
                self._grow(acked_bytes)
        elif self.limit_bytes < UNLIMITED:
            self._shrink(acked_bytes, delay_us)
        elif flight_bytes > 2 * FLOOR_BYTES:
            self._measure(acked_bytes, shortest_us, now)

    def on_requested(self, size_bytes: int, flight_bytes: int) -> None:
        """Count a segment that the receiver lacks although it has been retransmitted."""
        if flight_bytes <= 2 * FLOOR_BYTES:
            return
        self._wasted_bytes += size_bytes
        window_bytes = min(flight_bytes, self.limit_bytes)
        if 2 * self._wasted_bytes > window_bytes:
            self._wasted_bytes = 0
            self.limit_bytes = max(FLOOR_BYTES, window_bytes // 8)

    def _measure(self, acked_bytes: int, shortest_us: int, now: int) -> None:
        """Derive the first limit from the rate at which the queue drains."""
        self._late_acks += 1
        if self._late_acks == 1:
            self._late_since = now
            self._late_bytes = 0
            return
        self._late_bytes += acked_bytes
        elapsed_us = now - self._late_since
        if self._late_acks >= _LATE_ACKS and elapsed_us >= QUEUE_US // 2:
            fitting_bytes = self._late_bytes * (shortest_us + QUEUE_US) // elapsed_us
            self.limit_bytes = max(FLOOR_BYTES, fitting_bytes)

    def _grow(self, acked_bytes: int) -> None:
        self.limit_bytes += acked_bytes // 4
        if self.limit_bytes >= self._ceiling_bytes:
            self.limit_bytes = UNLIMITED

    def _shrink(self, acked_bytes: int, delay_us: int) -> None:
        self.limit_bytes -= acked_bytes // 4
        if self.limit_bytes <= FLOOR_BYTES:
            # Other traffic or a new route causes the delay, and must not starve this link.
            self.limit_bytes = FLOOR_BYTES
            self._other_delay_us = delay_us - QUEUE_US // 2
