"""A bulk transfer uses the capacity of each typical line, and crosses it about once."""

import pytest

from benchmarks.failures.lines import RATIO_MAX
from benchmarks.harness.busy_lines import BUSY_LINES, sell_during
from benchmarks.harness.virtual_lines import LINES, Line, transfer

BEST_SECONDS = {
    "LAN": 0.02,
    "lossy Wi-Fi": 0.70,
    "mobile data": 1.43,
    "DSL, deep buffer": 8.93,
    "DSL, shallow buffer": 14.40,
    "fast DSL, shallow buffer": 2.71,
    "step in the delay": 2.41,
    "step during the transfer": 4.55,
    "slow branch": 19.19,
}
"""Virtual time for 2 MB with the faster of 0.7.0 and 0.8.0, from `benchmarks.failures.lines`."""
CALL_SECONDS_MAX = {
    "the line slows down": 0.5,
    "the rate swings": 0.5,
    "three workers load LiveStock": 0.6,
    "four screens follow an import": 1.7,
}


@pytest.mark.slow
@pytest.mark.parametrize("name", LINES)
def test_bulk_transfer_is_not_throttled(name: str) -> None:
    outcome = transfer(LINES[name], messages=20, seed=1)
    assert outcome.seconds <= RATIO_MAX * BEST_SECONDS[name]
    assert outcome.times_carried < 1.4


@pytest.mark.slow
@pytest.mark.parametrize("name", BUSY_LINES)
def test_transfers_leave_room_for_sales(name: str) -> None:
    outcome = sell_during(BUSY_LINES[name])
    assert outcome.failed_calls == 0
    assert outcome.call_seconds < CALL_SECONDS_MAX[name]


def test_short_transfer_does_not_flood_a_shallow_buffer() -> None:
    assert transfer(LINES["DSL, shallow buffer"], messages=1, seed=1).times_carried < 1.5


@pytest.mark.slow
def test_jitter_does_not_hide_the_queue_in_a_deep_buffer() -> None:
    line = Line(mbit=1, round_trip_ms=60, jitter_ms=20, buffer_ms=5_000)
    assert transfer(line, messages=30, seed=1).queue_ms < 500


@pytest.mark.slow
def test_limit_follows_a_much_longer_route() -> None:
    line = Line(
        mbit=2, round_trip_ms=600, buffer_ms=2_000, earlier_round_trip_ms=20, step_after_ms=1_500
    )
    unlimited_seconds = 9.2
    assert transfer(line, messages=20, seed=1).seconds <= RATIO_MAX * unlimited_seconds


@pytest.mark.slow
def test_heavy_jitter_does_not_throttle_a_limited_link() -> None:
    line = Line(mbit=5, round_trip_ms=60, jitter_ms=40, buffer_ms=800)
    unlimited_seconds = 3.87
    assert transfer(line, messages=20, seed=1).seconds <= RATIO_MAX * unlimited_seconds
