"""BBR's congestion window, which is a multiple of the path's bandwidth-delay product.

The rule and its filters are from draft-cardwell-iccrg-bbr-congestion-control (00 and 02):

- The bandwidth is the highest delivery rate of ten rounds, so jitter does not lower it.
- The delay is the shortest recent round trip. When that expires, ProbeRTT drains the queue and
  measures it again, so a longer route or somebody else's upload stops counting as a queue.
- Acknowledgements that arrive in bunches enlarge the window, to bridge the gaps between them.

A link is no TCP connection, so it departs from the draft in these ways, and in the constants below:

- It begins with a full window and does not pace, so it has neither Startup nor a gain cycle. The
  window applies for good once the current delay, filtered as in RFC 6817, has shown a queue.
- It lives for months, so each transfer measures the delay anew, as a new connection would.
- Its acknowledgements are cumulative, so a repair stalls it like an application without data. The
  burst that follows could overflow the buffer again, so a loss also resets the filter of bunches.
"""

from __future__ import annotations

from collections import deque

import msgspec

from distinv.config import SECOND

UNLIMITED = 1 << 62
FLOOR_BYTES = 8 << 10
"""The smallest window."""
_WINDOW_GAIN = 1.5
"""The draft has 2. Without pacing, all that exceeds the product waits in the line's buffer."""
_FILTER_ROUNDS = 10
_MIN_RTT_LIFETIME_US = 2_000_000
"""The draft has 10 s, which is longer than most transfers."""
_MIN_RTT_FLOOR_US = 100_000
"""A shorter round trip counts as this, which allows for the turns of a busy receiver."""
_PROBE_RTT_GAIN = 0.75
"""The draft keeps only four packets in flight, and its revision 02 half of the product."""
_PROBE_RTT_US = 200_000
_CURRENT_DELAY_SAMPLES = 4
_LIGHT_TRAFFIC_BYTES = 32 << 10
"""With less in flight, a delay is probably jitter, and the rate is not that of the path."""


class SendState(msgspec.Struct, frozen=True, kw_only=True):
    """The state at which a segment was sent. See draft-cheng-iccrg-delivery-rate-estimation."""

    sent_at: int
    delivered_bytes: int
    delivered_at: int
    first_sent_at: int
    """Time at which the last acknowledged segment had been sent."""
    is_app_limited: bool


class _ProbeRtt(msgspec.Struct):
    window_bytes: int
    drained_at: int | None = None
    """Time at which the bytes in flight had fallen to `window_bytes`."""


class Bbr:
    def __init__(self) -> None:
        self.window_bytes = UNLIMITED
        self._delivered_bytes = 0
        self._delivered_at = 0
        self._first_sent_at = 0
        self._round_ends_at_bytes = 0
        self._rates = deque([0], maxlen=_FILTER_ROUNDS)
        """The highest delivery rate of each round, in bytes per second."""
        self._latest_rate = 0
        self._extra_acked = deque([0], maxlen=_FILTER_ROUNDS)
        """The most bytes by which a bunch of acknowledgements exceeded the rate, in each round."""
        self._bunch_began_at = 0
        self._bunch_bytes = 0
        self._rtts_us = deque([0] * _CURRENT_DELAY_SAMPLES, maxlen=_CURRENT_DELAY_SAMPLES)
        self._min_rtt_us = UNLIMITED
        self._min_rtt_at = 0
        self._is_restarting = False
        self._is_pipe_filled = False
        self._probe: _ProbeRtt | None = None

    def restart(self, now: int) -> None:
        """Begin a transfer on an idle line."""
        self._delivered_at = now
        self._first_sent_at = now
        self._is_restarting = True
        self._probe = None

    def on_send(self, now: int, *, is_app_limited: bool) -> SendState:
        return SendState(
            sent_at=now,
            delivered_bytes=self._delivered_bytes,
            delivered_at=self._delivered_at,
            first_sent_at=self._first_sent_at,
            is_app_limited=is_app_limited or self._probe is not None,
        )

    def on_ack(
        self, sent: SendState, *, acked_bytes: int, flight_bytes: int, is_repair: bool, now: int
    ) -> None:
        """`sent` belongs to the last acknowledged segment, and `flight_bytes` remain after it."""
        self._delivered_bytes += acked_bytes
        self._delivered_at = now
        self._first_sent_at = sent.sent_at
        self._update_bandwidth(sent, is_repair, now)
        if is_repair:
            self._extra_acked = deque([0], maxlen=_FILTER_ROUNDS)
        else:
            self._update_aggregation(acked_bytes, now)
            self._update_min_rtt(now - sent.sent_at, now)
            self._check_full_pipe(sent, flight_bytes, now)
        self._is_restarting = False
        if self._probe is not None:
            self._advance_probe(self._probe, sent, flight_bytes, now)
        if self._probe is not None:
            self.window_bytes = self._probe.window_bytes
        elif self._is_pipe_filled:
            self.window_bytes = self._window_for(_WINDOW_GAIN * max(self._rates))
            self.window_bytes += max(self._extra_acked)

    def _delay_us(self) -> int:
        return max(self._min_rtt_us, _MIN_RTT_FLOOR_US)

    def _window_for(self, rate: float) -> int:
        return max(FLOOR_BYTES, int(rate) * self._delay_us() // SECOND)

    def _update_bandwidth(self, sent: SendState, is_repair: bool, now: int) -> None:
        if sent.delivered_bytes >= self._round_ends_at_bytes:
            self._round_ends_at_bytes = self._delivered_bytes
            self._extra_acked.append(0)
            # A round in which the link did not use its window displaces no earlier rate.
            if not sent.is_app_limited and not is_repair:
                self._rates.append(0)
        # Acknowledgements can arrive in bunches, but no path delivers faster than the link sends.
        interval_us = max(now - sent.delivered_at, sent.sent_at - sent.first_sent_at, 1)
        self._latest_rate = (self._delivered_bytes - sent.delivered_bytes) * SECOND // interval_us
        self._rates[-1] = max(self._rates[-1], self._latest_rate)

    def _update_aggregation(self, acked_bytes: int, now: int) -> None:
        expected_bytes = max(self._rates) * (now - self._bunch_began_at) // SECOND
        if self._bunch_bytes <= expected_bytes:
            self._bunch_began_at = now
            self._bunch_bytes = 0
            expected_bytes = 0
        self._bunch_bytes += acked_bytes
        self._extra_acked[-1] = max(self._extra_acked[-1], self._bunch_bytes - expected_bytes)

    def _update_min_rtt(self, rtt_us: int, now: int) -> None:
        is_expired = now - self._min_rtt_at > _MIN_RTT_LIFETIME_US
        if is_expired and self._is_pipe_filled and not self._is_restarting and self._probe is None:
            # The highest rate would not drain the queue of a line that has become slower.
            rate = min(_PROBE_RTT_GAIN * max(self._rates), self._latest_rate)
            self._probe = _ProbeRtt(self._window_for(rate))
        if rtt_us <= self._min_rtt_us or is_expired or self._is_restarting:
            self._min_rtt_us = rtt_us
            self._min_rtt_at = now

    def _check_full_pipe(self, sent: SendState, flight_bytes: int, now: int) -> None:
        if sent.is_app_limited and flight_bytes <= _LIGHT_TRAFFIC_BYTES:
            return
        self._rtts_us.append(now - sent.sent_at)
        if min(self._rtts_us) > _WINDOW_GAIN * self._delay_us():
            self._is_pipe_filled = True

    def _advance_probe(
        self, probe: _ProbeRtt, sent: SendState, flight_bytes: int, now: int
    ) -> None:
        """End ProbeRTT when the queue has been empty for 200 ms and for one round."""
        if probe.drained_at is None:
            if flight_bytes <= probe.window_bytes:
                probe.drained_at = now
        elif now - probe.drained_at >= _PROBE_RTT_US and sent.sent_at >= probe.drained_at:
            self._probe = None
            self._min_rtt_at = now
