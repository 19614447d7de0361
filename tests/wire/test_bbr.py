"""The window follows the path's bandwidth and delay, and not the link's own queue."""

from collections import deque

import pytest

from distinv.wire.bbr import UNLIMITED, Bbr

MS = 1_000
SEGMENT_BYTES = 1_000


class Path:
    """A sender with endless data, on a line whose bandwidth-delay product is 20,000 bytes."""

    def __init__(self, *, full_window_bytes: int = 100_000) -> None:
        self.bbr = Bbr()
        self.full_window_bytes = full_window_bytes
        self.segment_us = 10 * MS
        self.rtt_us = 200 * MS
        self.is_app_limited = False
        self.is_repair = False
        self.now = 0
        self._last_ack_at = 0
        self._flight = deque()

    def run(self, seconds: float) -> list[int]:
        """Return the window after each acknowledgement."""
        windows = []
        end = self.now + seconds * 1_000 * MS
        while self.now < end:
            self._fill_window()
            self._acknowledge()
            windows.append(self.bbr.window_bytes)
        return windows

    def end_transfer(self) -> None:
        while self._flight:
            self._acknowledge()

    def _fill_window(self) -> None:
        if not self._flight:
            self.bbr.restart(self.now)
        window_bytes = min(self.full_window_bytes, self.bbr.window_bytes)
        while len(self._flight) < window_bytes // SEGMENT_BYTES:
            self._last_ack_at = max(self._last_ack_at + self.segment_us, self.now + self.rtt_us)
            sent = self.bbr.on_send(self.now, is_app_limited=self.is_app_limited)
            self._flight.append((self._last_ack_at, sent))

    def _acknowledge(self) -> None:
        self.now, sent = self._flight.popleft()
        self.bbr.on_ack(
            sent,
            acked_bytes=SEGMENT_BYTES,
            flight_bytes=len(self._flight) * SEGMENT_BYTES,
            is_repair=self.is_repair,
            now=self.now,
        )


def test_own_queue_never_counts_as_the_delay_of_the_path() -> None:
    path = Path()
    path.run(10)
    windows = path.run(20)
    assert max(windows) == 30_000 + SEGMENT_BYTES
    assert min(windows) == 15_000  # ProbeRTT


def test_window_that_nearly_fits_gets_no_limit() -> None:
    assert set(Path(full_window_bytes=10_000).run(10)) == {UNLIMITED}


def test_a_few_late_acknowledgements_set_no_limit() -> None:
    path = Path(full_window_bytes=3_000)
    path.run(1)
    path.rtt_us = 900 * MS
    path.run(0.5)
    path.rtt_us = 200 * MS
    assert set(path.run(3)) == {UNLIMITED}


def test_delay_of_light_traffic_sets_no_limit() -> None:
    path = Path(full_window_bytes=6_000)
    path.is_app_limited = True
    path.run(1)
    path.rtt_us = 400 * MS
    assert set(path.run(3)) == {UNLIMITED}


def test_window_follows_a_longer_route_during_a_transfer() -> None:
    path = Path()
    path.run(10)
    path.rtt_us = 600 * MS
    assert max(path.run(5)) == 91_000


def test_new_transfer_follows_a_longer_route_at_once() -> None:
    path = Path()
    path.run(10)
    path.end_transfer()
    path.rtt_us = 600 * MS
    assert path.run(0.1) == [91_000]


@pytest.mark.parametrize(
    ("segment_us", "window_bytes"), [(5 * MS, 60_000), (20 * MS, 15_000), (50 * MS, 12_000)]
)
def test_window_follows_the_bandwidth(segment_us: int, window_bytes: int) -> None:
    """On the slowest line, even the smallest window has a round trip of 400 ms."""
    path = Path()
    path.run(10)
    path.segment_us = segment_us
    path.run(30)
    assert window_bytes <= max(path.run(4)) <= 1.5 * window_bytes


@pytest.mark.parametrize("reason", ["is_app_limited", "is_repair"])
def test_unused_window_does_not_lower_the_bandwidth(reason: str) -> None:
    path = Path()
    path.run(10)
    setattr(path, reason, True)
    path.full_window_bytes = 5_000
    assert path.run(10)[-1] >= 30_000
