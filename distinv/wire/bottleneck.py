"""Limits a link's bytes in flight on a slow line, so that other traffic can share the line.

A full window occupies a line of 1 Mbit/s for two seconds. Heartbeats and replies would wait behind
it, or find the line's buffer full. Two rules prevent that, and the lower limit applies:

- In a deep buffer, the round trip grows, and `delay_window` sets a limit.
- A shallow buffer overflows first. A limit is set if far more is retransmitted than delivered.
"""

from distinv.wire.delay_window import FLOOR_BYTES, UNLIMITED, DelayWindow, SendState

_CUT_DIVISOR = 8
"""An overflow divides the window by this."""
_GROWTH_DIVISOR = 4
"""That limit grows by a quarter per round trip while it is in use."""
_LOSSY_GROWTH_DIVISOR = 8
"""While segments are lost, faster growth would keep a shallow buffer overflowing."""
_LOSSY_WINDOWS = 4
"""Number of windows after a loss for which the growth stays slow."""


class Bottleneck:
    """The limit for one direction of a link, whose window is at most `ceiling_bytes`."""

    def __init__(self, ceiling_bytes: int) -> None:
        self.limit_bytes = UNLIMITED
        self.delay_window = DelayWindow()
        self._ceiling_bytes = ceiling_bytes
        self._overflow_limit_bytes = UNLIMITED
        self._lossy_bytes = 0
        """Number of bytes to acknowledge until the last loss is forgotten."""
        self._wasted_bytes = 0
        """Number of bytes by which the recent retransmissions exceed the acknowledgements."""

    def is_limiting(self, flight_bytes: int) -> bool:
        """Return whether the link is near its limit, which can outlast the queue that set it."""
        return 2 * flight_bytes > self.limit_bytes

    def on_ack(
        self, sent: SendState, *, acked_bytes: int, flight_bytes: int, is_repair: bool, now: int
    ) -> None:
        """Adjust the limit. `is_repair` means that the bytes waited for a retransmission."""
        self.delay_window.on_ack(
            sent, acked_bytes=acked_bytes, flight_bytes=flight_bytes, is_repair=is_repair, now=now
        )
        used_bytes = acked_bytes + flight_bytes
        if is_repair:
            self._lossy_bytes = _LOSSY_WINDOWS * used_bytes
        self._wasted_bytes = max(0, self._wasted_bytes - acked_bytes)
        self._lossy_bytes = max(0, self._lossy_bytes - acked_bytes)
        limit_bytes = self._overflow_limit_bytes
        if 2 * used_bytes > limit_bytes:
            growth_divisor = _LOSSY_GROWTH_DIVISOR if self._lossy_bytes else _GROWTH_DIVISOR
            limit_bytes += acked_bytes // growth_divisor
        self._set_overflow_limit(limit_bytes)

    def on_window_lost(self) -> None:
        """Adjust the limit when the receiver lacks most of the segments in flight."""
        self.delay_window.on_window_lost()
        self.limit_bytes = min(self.limit_bytes, self.delay_window.window_bytes)

    def on_requested(self, size_bytes: int, flight_bytes: int) -> None:
        """Count a segment that the receiver lacks although it has been retransmitted."""
        if flight_bytes <= 2 * FLOOR_BYTES:
            return
        self._wasted_bytes += size_bytes
        window_bytes = min(flight_bytes, self.limit_bytes)
        if 2 * self._wasted_bytes > window_bytes:
            self._wasted_bytes = 0
            self._set_overflow_limit(window_bytes // _CUT_DIVISOR)

    def _set_overflow_limit(self, limit_bytes: int) -> None:
        if limit_bytes >= self._ceiling_bytes:
            limit_bytes = UNLIMITED
        self._overflow_limit_bytes = max(FLOOR_BYTES, limit_bytes)
        self.limit_bytes = min(self._overflow_limit_bytes, self.delay_window.window_bytes)
