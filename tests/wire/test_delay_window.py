"""The window follows the path's bandwidth and delay, and not the link's own queue."""

from collections import deque

import pytest

from distinv.wire.delay_window import UNLIMITED, DelayWindow

MS = 1_000
SEGMENT_BYTES = 1_000


class Path:
    """A sender with endless data, on a line whose bandwidth-delay product is 20,000 bytes."""

    def __init__(self, *, full_window_bytes: int = 100_000) -> None:
        self.window = DelayWindow()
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
            windows.append(self.window.window_bytes)
        return windows

    def end_transfer(self) -> None:
        while self._flight:
            self._acknowledge()

    def _fill_window(self) -> None:
        if not self._flight:
            self.window.restart()
        window_bytes = min(self.full_window_bytes, self.window.window_bytes)
        while len(self._flight) < window_bytes // SEGMENT_BYTES:
            self._last_ack_at = max(self._last_ack_at + self.segment_us, self.now + self.rtt_us)
            sent = self.window.on_send(self.now, is_app_limited=self.is_app_limited)
            self._flight.append((self._last_ack_at, sent))

    def _acknowledge(self) -> None:
        self.now, sent = self._flight.popleft()
        self.window.on_ack(
            sent,
            acked_bytes=SEGMENT_BYTES,
            flight_bytes=len(self._flight) * SEGMENT_BYTES,
            is_repair=self.is_repair,
            now=self.now,
        )


def test_own_queue_never_counts_as_the_delay_of_the_path() -> None:
    path = Path()
    path.run(10)
    assert all(20_000 <= window <= 35_000 for window in path.run(20))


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


@pytest.mark.parametrize("is_new_transfer", [False, True])
def test_window_follows_a_longer_route(is_new_transfer: bool) -> None:
    path = Path()
    path.run(10)
    if is_new_transfer:
        path.end_transfer()
    path.rtt_us = 600 * MS
    assert 60_000 <= path.run(3)[-1] <= 85_000


@pytest.mark.parametrize("segment_us", [5 * MS, 20 * MS, 50 * MS])
def test_window_soon_fills_a_changed_line_with_a_short_queue(segment_us: int) -> None:
    path = Path()
    path.run(10)
    path.segment_us = segment_us
    path.run(4)
    for window_bytes in path.run(4):
        queue_us = window_bytes // SEGMENT_BYTES * segment_us - path.rtt_us
        assert 0 <= queue_us <= 250 * MS


@pytest.mark.parametrize("rtt_us", [299 * MS, 320 * MS, 440 * MS])
def test_window_grows_on_a_faster_but_slightly_longer_route(rtt_us: int) -> None:
    path = Path()
    path.run(10)
    path.segment_us = 2 * MS
    path.rtt_us = rtt_us
    assert path.run(18)[-1] >= path.full_window_bytes


def test_slowest_line_keeps_room_for_a_few_segments() -> None:
    path = Path()
    path.segment_us = 500 * MS
    assert min(path.run(100)) == 4_096


@pytest.mark.parametrize(("seconds", "has_queue"), [(0.25, False), (0.35, True)])
def test_lost_window_sets_a_limit_only_behind_a_queue(seconds: float, has_queue: bool) -> None:
    path = Path()
    assert path.run(seconds)[-1] == UNLIMITED
    path.window.on_window_lost()
    assert (path.window.window_bytes < UNLIMITED) == has_queue


def test_repair_behind_a_queue_sets_a_limit_only_if_it_costs_time() -> None:
    path = Path()
    path.run(0.35)
    path.is_repair = True
    assert path.run(0.05)[-1] == UNLIMITED
    assert path.run(0.1)[-1] <= 30_000


@pytest.mark.parametrize("reason", ["is_app_limited", "is_repair"])
def test_unused_window_neither_shrinks_nor_grows(reason: str) -> None:
    path = Path()
    path.run(10)
    setattr(path, reason, True)
    path.full_window_bytes = 5_000
    assert all(30_000 <= window <= 35_000 for window in path.run(10))
