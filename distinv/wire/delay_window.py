"""A window that keeps the line's queue short: if the delay stays high, drain, and measure again.

- The window is a rate times the sum of the path's own delay and an allowance for a queue. The rate
  grows in proportion to the unused allowance, as in LEDBAT (RFC 6817).
- If all round trips stay late for a while, as in CoDel (RFC 8289), the link drains its queue, as in
  BBR's ProbeRTT. The round trip that remains is the new delay.
- If that helped, the pace at which the queue drained is the new rate. If not, the cause was a
  longer route or somebody's upload, and the rate stays.
- A slightly longer route is never late, but uses up the allowance, so the window cannot grow. The
  link therefore also drains after seconds of that, and adopts the delay only if nothing drained.

Links that share a line see the same queue, so they drain together and find the true delay.

Invariants: there is no limit until a transfer has met a queue. The link's own queue never raises
the delay, beyond that of the smallest window. The window grows only while it is in use, and always
has room for a few segments.
"""

import msgspec

from distinv.config import SECOND

UNLIMITED = 1 << 62
FLOOR_BYTES = 8 << 10
"""With less than this in flight, a link is no load on its line."""
_WINDOW_MIN_BYTES = 4 << 10
_ALLOWANCE_MIN_US = 50_000
_ALLOWANCE_MAX_US = 100_000
_LATE_ALLOWANCES = 2.5
"""A round trip is late if it exceeds the delay by this many allowances."""
_PATIENCE_US = 200_000
"""Round trips must be late for this long plus the delay. Jitter and a single burst are shorter."""
_FIRST_PATIENCE_US = 20_000
"""The first window is large, and should not be sent twice."""
_STANDSTILL_TARGETS = 40
"""A window that cannot grow for this many target round trips has its delay checked."""
_FIRST_DELAY_US = 200_000
"""A longer first round trip may include other links' queue, so only draining can confirm it."""
_GROWTH = 0.5
"""Without any queue, the window grows by this fraction per round trip."""


class SendState(msgspec.Struct, frozen=True, kw_only=True):
    """The state at which a segment was sent."""

    sent_at: int
    delivered_bytes: int
    is_app_limited: bool
    """Whether the link had too little data to fill its window."""


class DelayWindow:
    def __init__(self) -> None:
        self.window_bytes = UNLIMITED
        self._delivered_bytes = 0
        self._rate = 0
        """Bytes per second, or 0 until a queue has shown."""
        self._delay_us = _FIRST_DELAY_US
        """The shortest round trip since the last draining."""
        self._last_rtt_us = 0
        """The latest round trip under load, or 0 after an overflow."""
        self._last_rate = 0
        """The delivery rate during that round trip."""
        self._late_since: int | None = None
        self._draining_since: int | None = None
        self._standstill_since: int | None = None
        """Since when all round trips under load have used most of the allowance."""
        self._refilled_at = 0
        """Segments sent earlier met a queue that was only drained for a check."""

    def restart(self) -> None:
        """Begin a transfer on an idle line."""
        self._late_since = None

    def on_send(self, now: int, *, is_app_limited: bool) -> SendState:
        return SendState(
            sent_at=now, delivered_bytes=self._delivered_bytes, is_app_limited=is_app_limited
        )

    def on_ack(
        self, sent: SendState, *, acked_bytes: int, flight_bytes: int, is_repair: bool, now: int
    ) -> None:
        """`sent` belongs to the last acknowledged segment."""
        self._delivered_bytes += acked_bytes
        used_bytes = self._delivered_bytes - sent.delivered_bytes
        rtt_us = max(now - sent.sent_at, 1)
        self._delay_us = min(self._delay_us, rtt_us)
        if is_repair:
            # A needless repair would have cost no time.
            if self._has_queue() and rtt_us > self._last_rtt_us + self._allowance_us():
                self._take_overflow()
        elif self._draining_since is not None and sent.sent_at >= self._draining_since:
            self._finish_draining(rtt_us, now)
        elif not sent.is_app_limited or used_bytes + flight_bytes > 2 * FLOOR_BYTES:
            self._last_rtt_us = rtt_us
            self._last_rate = max(used_bytes * SECOND // rtt_us, 1)
            if self._draining_since is None:
                self._watch_queue(rtt_us - self._delay_us, now)
                self._watch_standstill(now)
        is_drained = self._draining_since is not None or sent.sent_at < self._refilled_at
        if not is_drained and 2 * used_bytes > self.window_bytes:
            self._grow(acked_bytes, rtt_us)
        self._update_window()

    def on_window_lost(self) -> None:
        """Set the first limit now, or the retransmissions would overflow the buffer again."""
        if self.window_bytes == UNLIMITED and self._has_queue():
            self._take_overflow()
            self._update_window()

    def _allowance_us(self) -> int:
        return max(_ALLOWANCE_MIN_US, min(self._delay_us // 2, _ALLOWANCE_MAX_US))

    def _target_us(self) -> int:
        return self._delay_us + self._allowance_us()

    def _has_queue(self) -> bool:
        return self._last_rtt_us > self._target_us()

    def _take_overflow(self) -> None:
        """Adopt the latest rate, because a loss behind a queue shows that the line was full."""
        self._rate = self._last_rate
        self._last_rtt_us = 0
        self._draining_since = None
        self._late_since = None

    def _watch_queue(self, queue_us: int, now: int) -> None:
        patience_us = _PATIENCE_US + self._delay_us if self._rate else _FIRST_PATIENCE_US
        if queue_us <= _LATE_ALLOWANCES * self._allowance_us():
            self._late_since = None
        elif self._late_since is None:
            self._late_since = now
        elif now - self._late_since > patience_us:
            self._draining_since = now

    def _watch_standstill(self, now: int) -> None:
        can_grow = self._last_rtt_us < self._target_us() - self._allowance_us() // 4
        if not self._rate or can_grow or self._late_since is not None:
            self._standstill_since = None
        elif self._standstill_since is None:
            self._standstill_since = now
        elif now - self._standstill_since > _STANDSTILL_TARGETS * self._target_us():
            self._draining_since = now

    def _finish_draining(self, rtt_us: int, now: int) -> None:
        drained_us = self._last_rtt_us - rtt_us
        if self._standstill_since is None:
            if drained_us > self._allowance_us() or not self._rate:
                self._rate = self._last_rate
            self._delay_us = rtt_us
        elif drained_us < self._allowance_us() // 10:
            self._delay_us = rtt_us
        else:
            self._refilled_at = now + self._target_us()
        self._standstill_since = None
        self._draining_since = None
        self._late_since = None

    def _grow(self, acked_bytes: int, rtt_us: int) -> None:
        target_us = self._target_us()
        unused = max(0, target_us - rtt_us) / self._allowance_us()
        self._rate += int(_GROWTH * unused * acked_bytes * SECOND / target_us)

    def _update_window(self) -> None:
        if self._draining_since is not None and self._standstill_since is not None:
            self.window_bytes = _window_for(self._rate, self._delay_us)  # The line stays busy.
        elif self._draining_since is not None:
            self.window_bytes = _window_for(self._last_rate, self._allowance_us())
        elif self._rate:
            self.window_bytes = _window_for(self._rate, self._target_us())


def _window_for(rate: int, duration_us: int) -> int:
    return max(_WINDOW_MIN_BYTES, rate * duration_us // SECOND)
