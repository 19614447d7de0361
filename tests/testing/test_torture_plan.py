"""The fault schedules that a torture campaign generates from its seed."""

from collections import Counter
from itertools import islice

import pytest

from distinv.testing.torture.faults import plan
from distinv.testing.torture.faults.plan import Kind, leader_kills, other_faults


def test_torture_schedule_is_deterministic_for_a_seed() -> None:
    first = list(islice(other_faults(7, 5, plan.ALL), 100))
    assert first == list(islice(other_faults(7, 5, plan.ALL), 100))
    assert first != list(islice(other_faults(8, 5, plan.ALL), 100))
    kills = list(islice(leader_kills(7, 5), 100))
    assert kills == list(islice(leader_kills(7, 5), 100))


@pytest.mark.slow
def test_two_minute_schedule_contains_the_documented_faults() -> None:
    """Only 75 seconds are counted, which leaves over a third of the time for injecting faults."""
    for seed in range(100):
        kills, others = Counter[Kind](), Counter[Kind]()
        for schedule, counts in (
            (leader_kills(seed, 5), kills),
            (other_faults(seed, 5, plan.ALL), others),
        ):
            elapsed_us = 0
            for fault in schedule:
                elapsed_us += fault.wait_us + fault.lasts_us
                if elapsed_us > 75_000_000:
                    break
                counts[fault.kind] += 1
        assert kills[Kind.LEADER_KILL] >= 30, seed
        assert min(others[Kind.PARTITION], others[Kind.PAUSE]) >= 8, seed
        assert others.keys() == set(plan.ALL) - {Kind.LEADER_KILL}, seed


def test_pauses_are_both_shorter_and_longer_than_the_failure_timeout() -> None:
    lasts = [
        fault.lasts_us
        for fault in islice(other_faults(1, 5, plan.ALL), 500)
        if fault.kind is Kind.PAUSE
    ]
    assert min(lasts) < 300_000 < max(lasts)
    assert any(each < 250_000 for each in lasts)


def test_torture_schedule_contains_only_the_requested_kinds() -> None:
    drawn = {fault.kind for fault in islice(other_faults(3, 3, (Kind.PAUSE, Kind.RESTART)), 50)}
    assert drawn == {Kind.PAUSE, Kind.RESTART}
    assert {fault.kind for fault in islice(other_faults(3, 3, (Kind.LOSS,)), 5)} == {Kind.LOSS}
    assert list(other_faults(3, 3, (Kind.LEADER_KILL,))) == []


def test_partitioned_side_is_never_a_majority() -> None:
    for servers in (1, 2, 3, 4, 5):
        for fault in islice(other_faults(1, servers, plan.ALL), 100):
            assert sorted(fault.order) == list(range(servers))
            assert 1 <= fault.side <= max(1, servers // 2)


def test_leaders_are_killed_without_delay_in_hurry_mode() -> None:
    assert all(fault.wait_us == 0 for fault in islice(leader_kills(1, 5, hurry=True), 50))
