"""A voter's answers to candidates and to outdated leaders."""

import pytest
from support.core.core_harness import MS, CoreCluster, Server, log_of

from distinv.core import votes
from distinv.core.events import PeerRefused, Received
from distinv.entry import NO_BALLOT, TERM_JUMP_MAX, Ballot, NodeId
from distinv.wire.messages import (
    BallotRejected,
    Heartbeat,
    Prepare,
    PrepareRejected,
    PreVote,
    PreVoteReply,
    Promise,
)

A, B, C, D = map(NodeId, range(1, 5))
LOWER, LEADING, HIGHER = Ballot(4, C), Ballot(5, B), Ballot(6, C)


def lone_voter() -> Server:
    """Return server 1 of three. The test supplies the messages of the others."""
    return CoreCluster(1, logs={A: log_of((A, B, C))}, promised={A: LEADING})[A]


def following() -> Server:
    server = lone_voter()
    server.turn(Received(B, Heartbeat(LEADING, 1, 1, 0)))
    server.cluster.sent.clear()
    return server


@pytest.mark.parametrize(("silent_ms", "leader"), [(0, B), (10_000, 0)])
def test_voter_names_its_leader_only_while_it_hears_it(silent_ms: int, leader: int) -> None:
    server = following()
    server.cluster.now += silent_ms * MS
    server.turn(
        Received(C, PreVote(7, HIGHER, 1)),
        Received(C, Prepare(LOWER, NO_BALLOT, 1)),
        Received(C, Heartbeat(LOWER, 1, 1, 0)),
    )
    assert server.cluster.sent == [
        (A, C, PreVoteReply(7, leader == 0, LEADING, leader)),
        (A, C, PrepareRejected(LOWER, LEADING, leader)),
        (A, C, BallotRejected(LOWER, LEADING, leader)),
    ]


def test_denied_pre_vote_is_granted_when_the_voter_loses_its_leader_too() -> None:
    server = following()
    server.turn(Received(C, PreVote(7, HIGHER, 1)), PeerRefused(B))
    server.cluster.run(1)
    replies = server.cluster.messages(PreVoteReply, to=C)
    assert [reply.granted for reply in replies] == [False, True]


@pytest.mark.parametrize(("voters_index", "is_answered"), [(1, False), (2, True)])
def test_unknown_candidate_needs_a_newer_voter_set(voters_index: int, is_answered: bool) -> None:
    server = lone_voter()
    server.turn(Received(D, PreVote(7, Ballot(6, D), voters_index)))
    assert bool(server.cluster.messages(PreVoteReply)) == is_answered


def test_server_without_a_log_considers_no_candidate_removed() -> None:
    node = CoreCluster(1, learners=1)[B].node
    assert node.voters_index == 0
    assert not votes.was_removed(node, A, voters_index=0)


def test_restarted_voter_does_not_repeat_a_promise_whose_content_it_forgot() -> None:
    server = lone_voter()
    server.turn(Received(B, Prepare(LEADING, NO_BALLOT, 1)))
    assert server.cluster.sent == []


def test_working_leader_gets_a_promise_for_its_own_higher_ballot() -> None:
    server = following()
    renewed = Ballot(6, B)
    server.turn(Received(B, Prepare(renewed, NO_BALLOT, 1)))
    server.cluster.run(1)
    assert [promise.ballot for promise in server.cluster.messages(Promise)] == [renewed]
    change = server.serving_changes[-1]
    assert (change.leader, change.ballot) == (None, renewed)


def test_ballot_at_the_limit_of_a_jump_is_promised() -> None:
    server = lone_voter()
    far = Ballot(LEADING.term + TERM_JUMP_MAX, C)
    server.turn(Received(C, Prepare(far, NO_BALLOT, 1)))
    assert server.node.promised == far


def test_promise_towards_a_distant_ballot_ends_the_old_role() -> None:
    server = following()
    server.cluster.now += 10_000 * MS
    reach = LEADING.term + TERM_JUMP_MAX
    server.turn(Received(C, Prepare(Ballot(reach + 1, C), NO_BALLOT, 1)))
    assert server.node.promised == Ballot(reach, 0)
    change = server.serving_changes[-1]
    assert (change.leader, change.ballot) == (None, LEADING)


def test_rolled_back_follower_reports_the_loss_of_its_leader() -> None:
    server = following()
    server.turn(Received(B, Heartbeat(LEADING, 1, 9, 0, acknowledged=9)))
    change = server.serving_changes[-1]
    assert (change.leader, change.ballot) == (None, LEADING)
    assert server.cluster.sent == []


def test_leader_ignores_a_rejection_that_reports_no_higher_ballot() -> None:
    leader = CoreCluster().elect(A)
    ballot = leader.node.promised
    for promised in NO_BALLOT, ballot:
        leader.turn(Received(B, BallotRejected(ballot, promised, C)))
        assert leader.serves
