"""The exact times at which a client retries, pings, probes and gives up on a server."""

from random import Random

from support.client.client_parts import LongestDelays

from distinv.client.retries import Backoff, LeaderProbe, SilenceDetector
from distinv.config import Timing

TIMING = Timing(client_ping_us=100_000, client_silence_us=300_000)
START = 5_000_000


def test_backoff_doubles_from_its_floor_to_its_ceiling() -> None:
    backoff = Backoff(LongestDelays(), 10, 50)
    assert [backoff.pause_us() for _ in range(5)] == [10, 20, 40, 50, 50]
    backoff.failures = 0
    assert [backoff.interval_us() for _ in range(5)] == [10, 20, 40, 50, 50]


def test_pauses_start_at_zero_and_intervals_at_half_the_limit() -> None:
    backoff = Backoff(Random(1), 6, 6)
    assert {backoff.pause_us() for _ in range(100)} == {0, 1, 2, 3, 4, 5, 6}
    assert {backoff.interval_us() for _ in range(100)} == {3, 4, 5, 6}


def run_silence(detector: SilenceDetector, since: int) -> list[tuple[int, str]]:
    """Return what the detector does about a silent server, and after how many milliseconds."""
    events = []
    for _ in range(20):
        due = detector.due_at(since)
        for now in (due - 1, due):
            elapsed = (now - since) // 1_000
            if detector.probes(since, now):
                events.append((elapsed, "probe"))
            if detector.has_timed_out(since, now):
                return [*events, (elapsed, "leave")]
            if detector.should_ping(since, now):
                events.append((elapsed, "ping"))
    return events


SILENCE = [(100, "ping"), (150, "ping"), (200, "probe"), (200, "ping"), (250, "ping")]
SILENCE += [(300, "leave")]


def test_silent_server_is_pinged_and_probed_and_then_left() -> None:
    detector = SilenceDetector(TIMING)
    detector.start(START)
    assert run_silence(detector, START) == [(60, "probe"), *SILENCE]


def test_port_is_probed_early_at_most_once_a_second() -> None:
    detector = SilenceDetector(TIMING)
    probed_ms = []
    for start_ms in range(0, 2_500, 100):
        since = START + start_ms * 1_000
        detector.start(since)
        if detector.probes(since, since + 60_000):
            probed_ms.append(start_ms)
        detector.answered()
    assert probed_ms == [0, 1_000, 2_000]


def test_early_probe_waits_for_the_round_trip_and_spares_a_distant_server() -> None:
    for round_trip_us, first_event in (20_000, (80, "probe")), (150_000, (100, "ping")):
        detector = SilenceDetector(TIMING)
        detector.round_trip_us = round_trip_us
        detector.start(START)
        assert run_silence(detector, START)[0] == first_event


def test_deferred_early_probe_never_overlaps_the_regular_one() -> None:
    detector = SilenceDetector(TIMING)
    detector.start(START)
    assert detector.probes(START, START + 60_000)
    detector.start(START + 880_000)  # The next early probe is allowed 180 ms later.
    assert run_silence(detector, START + 880_000) == SILENCE


def test_early_probe_follows_a_longer_ping_interval() -> None:
    detector = SilenceDetector(Timing(client_ping_us=1_000_000, client_silence_us=3_000_000))
    detector.start(START)
    assert run_silence(detector, START)[0] == (600, "probe")


def test_message_from_the_server_restarts_the_whole_schedule() -> None:
    detector = SilenceDetector(TIMING)
    detector.start(START)
    run_silence(detector, START)
    assert run_silence(detector, START + 250_000) == SILENCE  # At the time of the last ping.


def test_each_new_wait_gets_its_own_probe() -> None:
    detector = SilenceDetector(TIMING)
    for start in (START, 2 * START):
        detector.start(start)
        assert detector.probes(start, start + 200_000)
        assert not detector.probes(start, start + 200_001)


def test_busy_server_is_pinged_less_often_but_probed_as_early() -> None:
    detector = SilenceDetector(TIMING)
    detector.was_busy()
    detector.was_busy()
    detector.start(START)
    pings = [(elapsed, "ping") for elapsed in (400, 600, 800, 1_000)]
    assert run_silence(detector, START) == [(200, "probe"), *pings, (1_200, "leave")]


def test_silence_timeout_doubles_three_times_and_recovers_step_by_step() -> None:
    detector = SilenceDetector(TIMING)
    factors = []
    for step in [detector.was_busy] * 4 + [detector.answered] * 4:
        step()
        factors.append(detector.timeout_us / TIMING.client_silence_us)
    assert factors == [2, 4, 8, 8, 4, 2, 1, 1]


def test_pause_restarts_a_wait_but_does_not_begin_one() -> None:
    detector = SilenceDetector(TIMING)
    for stop in (detector.answered, detector.end):
        detector.start(10)
        detector.on_paused(20)
        assert detector.pending_since == 20
        stop()
        detector.on_paused(30)
        assert detector.pending_since is None


def test_only_unverified_leader_hints_are_rate_limited() -> None:
    probe = LeaderProbe(ping_us=100, named_us=10)
    assert not probe.is_untried
    assert not probe.resend
    assert probe.on_hint(0, certain=False)
    assert probe.is_untried
    probe.is_untried = False
    assert not probe.on_hint(99, certain=False)
    assert not probe.is_untried
    assert probe.on_hint(99, certain=True)
    assert probe.on_hint(100, certain=False)


def test_pings_to_reported_leaders_are_merged_and_rate_limited() -> None:
    probe = LeaderProbe(ping_us=100, named_us=10)
    assert not probe.take_due_ping(0)
    probe.schedule_ping(0)
    probe.schedule_ping(5)
    assert probe.first_ping_at == 0
    assert probe.take_due_ping(5)
    assert not probe.take_due_ping(5)
    probe.schedule_ping(6)
    assert [probe.take_due_ping(now) for now in (14, 15, 16)] == [False, True, False]


def test_wait_for_a_leader_times_out_once_and_allows_a_second_ping() -> None:
    probe = LeaderProbe(ping_us=100, named_us=10)
    probe.wait(1_000, resend=True)
    probe.schedule_next_ping(1_000)
    assert (probe.ping_at, probe.resend) == (1_050, True)
    assert [probe.has_timed_out(now) for now in (1_099, 1_100, 1_101)] == [False, True, False]
    probe.wait(2_000, resend=False)
    probe.stop()
    assert (probe.ping_at, probe.resend) == (None, False)
    assert not probe.has_timed_out(3_000)
