"""A leader's rules: when it serves and appends, and how it treats its followers' reports."""

from typing import Any

import pytest
from msgspec.structs import replace
from support.core.core_harness import MS, CoreCluster, Server, command
from support.core.core_harness_server import EPOCH_US
from support.core.voter_changes import propose

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.entry import TERM_JUMP_MAX, Ballot, NodeId, Successor
from distinv.wire.batch import LogCommand, OpenCommand, SessionCommand, decode_batch
from distinv.wire.messages import (
    Append,
    AppendAck,
    BallotRejected,
    HeartbeatAck,
    Join,
    Prepare,
    Promise,
)
from distinv.wire.versions import NEWEST_PROTOCOL, PROTOCOL_VERSIONS

A, B, C, D = (NodeId(number) for number in (1, 2, 3, 4))
HOUR = 3_600_000 * MS


def settled(count: int = 3, **options: Any) -> tuple[CoreCluster, Server]:
    cluster = CoreCluster(count, **options)
    cluster.elect(1)
    return cluster, cluster.settle()


def report(leader: Server, source: NodeId, **fields: Any) -> None:
    """Deliver a heartbeat acknowledgement that covers the leader's whole log."""
    node = leader.node
    ack = HeartbeatAck(node.promised, node.log.last_index, node.commit, 0, node.clock_us)
    leader.turn(events.Received(source, replace(ack, **fields)))


def reminders(leader: Server) -> dict[NodeId, int]:
    """Return the acknowledged index of which the next heartbeat reminds each follower."""
    return {
        send.to: send.message.acknowledged
        for send in leader.node.signs_of_life(leader.cluster.now)
        if send.message.acknowledged is not None
    }


# --- serving and appending --------------------------------------------------------------------


def test_leader_announces_once_that_it_serves() -> None:
    cluster, leader = settled()
    leader.submit(1)
    cluster.settle()
    assert leader.serving_changes == [
        events.LeaderChanged(A, leader.node.promised, False),
        events.LeaderChanged(A, leader.node.promised, True),
    ]


def test_withdrawn_leader_rejects_every_command_that_is_not_in_its_log() -> None:
    cluster, leader = settled()
    leader.step(events.Submit((command(1),)))
    assert leader.node.step(events.Withdraw(True), cluster.now) == [
        events.DropSubmissions(),
        events.NotAppended((command(1),), "no_leader"),
        events.LeaderChanged(A, leader.node.promised, False),
    ]


def test_withdrawn_leader_rejects_reads() -> None:
    cluster, leader = settled()
    leader.turn(events.Withdraw(True))
    assert leader.node.step(events.Read(1), cluster.now) == [events.ReadFailed((1,), "no_leader")]


def test_leader_appends_nothing_after_a_committed_dissolution() -> None:
    cluster, leader = settled()
    leader.node.role.append_dissolved(Successor(5, "other"))
    leader.turn()
    cluster.settle()
    effects = leader.node.step(events.Submit((command(1),)), cluster.now)
    assert effects == [events.NotAppended((command(1),), "no_leader")]
    leader.turn(events.AppendNoop())
    assert leader.node.log.last == leader.node.log.dissolved.position


def test_health_check_appends_nothing_during_a_leadership_transfer() -> None:
    _, leader = settled()
    last = leader.node.log.last
    leader.turn(events.TransferLeadership(B, 0), events.AppendNoop())
    assert leader.node.log.last == last


@pytest.mark.parametrize(
    "large", [SessionCommand(1, 1, 0, bytes(200)), OpenCommand(1, "n" * 200)], ids=["body", "name"]
)
def test_content_of_a_command_counts_towards_the_size_of_its_batch(large: LogCommand) -> None:
    cluster, leader = settled(1, limits=Limits(batch_bytes=300))
    leader.turn(events.Submit((large, large)))
    cluster.settle()
    assert [len(decode_batch(entry.payload)) for entry in cluster.committed[2:]] == [1, 1]


def test_entry_commits_when_the_leaders_own_sync_completes_the_quorum() -> None:
    cluster, leader = settled()
    leader.stalled = cluster[3].stalled = True
    leader.submit(1)
    cluster.run(5)
    assert cluster.numbers() == []
    leader.sync()
    assert cluster.numbers() == [1]


def test_entry_needs_only_the_new_voters_once_their_set_is_committed() -> None:
    """Servers 1 and 2 hold the sale. They are a majority of three voters, but not of four."""
    cluster, leader = settled(4)
    cluster[4].crash()
    late = cluster.hold_between(lambda source, to, message: source == C)
    propose(cluster, 1, 2, 3)
    cluster.run(5)
    cluster[3].crash()
    leader.submit(1)
    cluster.run(5)
    assert cluster.numbers() == []
    cluster.release(late)
    assert cluster.run(100, lambda: cluster.numbers() == [1])


def test_lost_entry_is_resent_although_no_other_entry_follows() -> None:
    cluster, leader = settled(timing=Timing(pull_stall_us=100 * MS))
    cluster.lose = lambda source, to, message: isinstance(message, Append)
    leader.submit(1)
    cluster.heal()
    assert cluster.run(200, lambda: cluster.numbers() == [1])


# --- reminders that expose a rolled-back disk (invariant 12) ------------------------------------


def test_only_a_follower_that_lost_its_link_is_reminded_of_its_acknowledgement() -> None:
    _, leader = settled()
    leader.turn(events.LinkLost(C))
    assert reminders(leader) == {C: leader.node.log.last_index}


def test_follower_that_missed_the_election_is_reminded_once_it_has_acknowledged() -> None:
    cluster = CoreCluster()
    cluster[3].crash()
    leader = cluster.elect(1)
    leader.turn(events.LinkLost(C))
    assert reminders(leader) == {}
    report(leader, C)
    assert reminders(leader) == {C: leader.node.log.last_index}


def test_follower_that_elected_the_leader_is_reminded_of_its_promise() -> None:
    cluster = CoreCluster()
    cluster.lose = lambda source, to, message: (
        (source == B and isinstance(message, (AppendAck, HeartbeatAck)))
        or (source == C and isinstance(message, Promise))
    )
    leader = cluster.elect(1)
    leader.turn(events.LinkLost(B))
    assert reminders(leader) == {B: 0}


def test_no_follower_is_reminded_if_a_majority_has_lost_its_links() -> None:
    """If both followers gave up their votes, no quorum could reassign them."""
    _, leader = settled()
    leader.turn(events.LinkLost(B), events.LinkLost(C))
    assert reminders(leader) == {}


def test_no_follower_is_reminded_if_the_rest_of_the_quorum_is_silent() -> None:
    cluster, leader = settled()
    cluster[2].crash()
    cluster.run(cluster.timing.quorum_us // MS + 1)
    leader.turn(events.LinkLost(C))
    assert leader.serves
    assert reminders(leader) == {}


# --- members ----------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", [Promise, AppendAck, HeartbeatAck])
def test_leader_ignores_a_response_from_a_server_that_it_does_not_know(kind: type) -> None:
    cluster, leader = settled()
    response = cluster.messages(kind)[-1]
    assert leader.node.step(events.Received(D, response), cluster.now) == []


def test_voter_of_unknown_version_closes_the_version_gate_at_once() -> None:
    cluster, leader = settled()
    assert leader.node.cluster_protocol == NEWEST_PROTOCOL
    propose(cluster, 1, 2, 3, 4)
    assert leader.node.cluster_protocol == PROTOCOL_VERSIONS[0]


def test_silent_learner_stops_holding_back_the_protocol() -> None:
    cluster, leader = settled(1, timing=Timing(link_idle_us=3_000 * MS))
    leader.turn(events.Received(D, Join("s4")))
    cluster.run(2_900)
    assert leader.node.cluster_protocol == PROTOCOL_VERSIONS[0]
    cluster.run(200)
    assert leader.node.cluster_protocol == NEWEST_PROTOCOL


def test_voter_may_stop_abstaining() -> None:
    _, leader = settled()
    report(leader, B, abstains=True)
    report(leader, B, abstains=False)
    assert leader.node.role.progress_of(B).abstains is False


def test_removed_server_stays_a_learner_only_while_it_responds() -> None:
    cluster, leader = settled(1)
    leader.turn(events.Received(D, Join("s4")))
    report(leader, D, abstains=True)
    cluster.run(100)
    assert leader.node.role.peers == (D,)
    cluster.run(cluster.timing.quorum_us // MS)
    assert leader.node.role.peers == ()


def test_leader_forgets_a_removal_once_the_server_abstains() -> None:
    _, leader = settled(1)
    leader.turn(events.Received(D, Join("s4")))
    report(leader, D)
    leader.change_vote(1, D, votes=False)
    assert leader.node.role.changes.is_leaving(D)
    report(leader, D, abstains=True)
    assert leader.responses[1].done
    assert not leader.node.role.changes.is_leaving(D)


def test_leader_forgets_the_removal_of_a_learner_that_has_gone_silent() -> None:
    cluster, leader = settled(1, timing=Timing(link_idle_us=3_000 * MS))
    leader.turn(events.Received(D, Join("s4")))
    leader.change_vote(1, D, votes=False)
    assert leader.node.role.changes.is_leaving(D)
    cluster.run(3_100)
    assert not leader.node.role.changes.is_leaving(D)


# --- clocks and ballots -----------------------------------------------------------------------


def test_leader_stays_if_only_a_minority_disagrees_with_its_clock() -> None:
    cluster, leader = settled()
    cluster.run(200)
    report(leader, C, clock_us=EPOCH_US + HOUR)
    leader.submit(1)
    assert not leader.node.role.transferring


def test_log_time_continues_from_the_last_trusted_clock_reading() -> None:
    cluster, leader = settled()
    trusted_us = EPOCH_US + cluster.now
    cluster.run(100)
    for follower in B, C:
        report(leader, follower, clock_us=EPOCH_US + HOUR)
    assert trusted_us < leader.node.time_us <= EPOCH_US + cluster.now


def test_leader_campaigns_again_for_each_later_rejection_of_its_ballot() -> None:
    cluster, leader = settled()
    for term in 10, 20:
        cluster.run(cluster.timing.suspect_floor_us // MS + 1)
        leader.turn(events.Received(C, BallotRejected(leader.node.promised, Ballot(term, C), 0)))
        assert cluster.run(10, lambda: leader.serves)
        assert leader.node.promised == Ballot(term + 1, A)


def test_rejected_leader_raises_its_term_only_as_far_as_its_followers_accept() -> None:
    cluster, leader = settled()
    ballot = leader.node.promised
    leader.turn(events.Received(C, BallotRejected(ballot, Ballot(3 * TERM_JUMP_MAX, C), 0)))
    cluster.run(5)
    assert cluster.messages(Prepare)[-1].ballot == Ballot(ballot.term + TERM_JUMP_MAX, A)
