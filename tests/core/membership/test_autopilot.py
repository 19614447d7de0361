"""The autopilot chooses an odd number of voters, at most five, and avoids needless removals."""

from collections.abc import Sequence

import pytest
from attrs import evolve
from hypothesis import assume, given
from hypothesis import strategies as st

from distinv.core.autopilot import Member, best_voters
from distinv.entry import NodeId

VOTER, SILENT, GONE, LEAVING = "voter", "silent", "gone", "leaving"
READY, FRESH, LEARNS = "ready", "fresh", "permanent learner"
_STATES = {
    VOTER: Member(NodeId(0), votes=True),
    SILENT: Member(NodeId(0), votes=True, healthy=False),
    GONE: Member(NodeId(0), votes=True, gone=True, healthy=False),
    LEAVING: Member(NodeId(0), votes=True, leaving=True),
    READY: Member(NodeId(0), votes=False, ready=True),
    FRESH: Member(NodeId(0), votes=False, ready=False),
    LEARNS: Member(NodeId(0), votes=False, ready=True, leaving=True),
}


def members(*states: str) -> list[Member]:
    """Return servers 1, 2, … in the given states. Server 1 is the leader."""
    found = []
    for number, state in enumerate(states, 1):
        found.append(evolve(_STATES[state], node=NodeId(number)))
    return found


def best(*states: str) -> tuple[int, ...]:
    return best_voters(members(*states), NodeId(1), voters_max=5, voters_min=3)


@pytest.mark.parametrize(
    ("states", "voters"),
    [
        ([VOTER], (1,)),
        ([VOTER, READY], (1,)),
        ([VOTER, READY, READY], (1, 2, 3)),
        ([VOTER, READY, FRESH], (1,)),
        ([VOTER, VOTER, VOTER, READY], (1, 2, 3)),
        ([VOTER, VOTER, VOTER, READY, READY], (1, 2, 3, 4, 5)),
        ([VOTER, VOTER, VOTER, VOTER, VOTER, READY, READY], (1, 2, 3, 4, 5)),
        ([VOTER, READY, READY, READY, READY], (1, 2, 3, 4, 5)),
    ],
)
def test_voter_set_grows_by_two(states: Sequence[str], voters: tuple[int, ...]) -> None:
    assert best(*states) == voters


@pytest.mark.parametrize(
    ("states", "voters"),
    [
        ([VOTER, VOTER, GONE], (1, 2, 3)),
        ([VOTER, GONE, GONE], (1, 2, 3)),
        ([VOTER, VOTER, GONE, READY], (1, 2, 4)),
        ([VOTER, VOTER, GONE, FRESH], (1, 2, 3)),
        ([VOTER, VOTER, VOTER, VOTER, GONE], (1, 2, 3)),
        ([VOTER, VOTER, VOTER, GONE, GONE], (1, 2, 3)),
        ([VOTER, VOTER, VOTER, VOTER, GONE, READY], (1, 2, 3, 4, 6)),
    ],
)
def test_absent_voters_are_replaced_or_dropped_down_to_three(
    states: Sequence[str], voters: tuple[int, ...]
) -> None:
    assert best(*states) == voters


@pytest.mark.parametrize(
    ("states", "voters"),
    [
        ([VOTER, SILENT, VOTER, VOTER, LEAVING], (1, 3, 4)),
        ([VOTER, SILENT, SILENT, VOTER, LEAVING], (1, 2, 4)),
        ([VOTER, SILENT, VOTER, VOTER, GONE], (1, 3, 4)),
        ([VOTER, SILENT, LEAVING], (1,)),
        ([VOTER, SILENT, VOTER, VOTER, LEAVING, READY], (1, 2, 3, 4, 6)),
        ([VOTER, SILENT, VOTER, READY], (1, 2, 3)),
    ],
)
def test_silent_voter_loses_its_vote_only_when_the_voter_set_shrinks(
    states: Sequence[str], voters: tuple[int, ...]
) -> None:
    assert best(*states) == voters


@pytest.mark.parametrize(
    ("states", "voters"),
    [
        ([VOTER, VOTER, LEAVING], (1,)),
        ([VOTER, VOTER, LEAVING, READY], (1, 2, 4)),
        ([LEAVING, VOTER, VOTER], (2,)),
        ([VOTER, VOTER, VOTER, VOTER, LEAVING], (1, 2, 3)),
        ([VOTER, LEARNS, READY], (1,)),
        ([LEAVING], (1,)),
    ],
)
def test_leaving_server_always_loses_its_vote(
    states: Sequence[str], voters: tuple[int, ...]
) -> None:
    """The only exception is the last voter, whose removal would end the cluster."""
    assert best(*states) == voters


@pytest.mark.slow
@given(st.lists(st.sampled_from(sorted(_STATES)), max_size=10))
def test_best_voters_is_valid_and_stable_for_any_members(others: list[str]) -> None:
    shown = members(VOTER, *others)
    votes = [each.node for each in shown if each.votes]
    assume(len(votes) % 2 == 1 and len(votes) <= 5)
    chosen = best_voters(shown, NodeId(1), voters_max=5, voters_min=3)
    if list(chosen) == votes:
        return
    assert len(chosen) % 2 == 1
    assert len(chosen) <= 5
    assert 1 in chosen
    newcomers = [each for each in shown if each.node in chosen and not each.votes]
    assert all(each.ready and not each.leaving for each in newcomers)
    if not any(each.leaving for each in shown if each.votes):
        assert len(chosen) >= min(3, len(votes))
    # The proposed set must be stable.
    then = [
        evolve(each, votes=each.node in chosen)
        for each in shown
        if each.node in chosen or not each.gone  # Silent servers are considered only if they vote.
    ]
    assert best_voters(then, NodeId(1), voters_max=5, voters_min=3) == chosen


def test_silent_voter_is_dropped_before_a_slow_voter() -> None:
    """If all disks are slow, no server keeps up, but a server that is down must still be dropped
    first.
    """
    found = members(VOTER, SILENT, SILENT, SILENT, LEAVING)
    found[1] = evolve(found[1], responsive=False)
    assert best_voters(found, NodeId(1), voters_max=5, voters_min=3) == (1, 3, 4)
