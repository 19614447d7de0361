"""Leadership transfer: on request, to a higher id, or to a server with a better clock."""

import pytest
from support.core.core_harness import MS, CoreCluster

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.core.events import AdminResult
from distinv.election.bully import Bully
from distinv.entry import Ballot, NodeId
from distinv.wire.messages import Append, Prepare, PrepareRejected, PreVote, TransferRequest

A, B, C = NodeId(1), NodeId(2), NodeId(3)


def test_transfer_is_quick_and_loses_no_command() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    asked = len(cluster.messages(PreVote))
    leader.submit(1)
    leader.turn(events.TransferLeadership(C))
    leader.submit(2)
    assert cluster.run(50, lambda: cluster[3].serves)
    cluster.settle()
    assert len(cluster.messages(PreVote)) == asked, "a transfer must skip the pre-vote"
    undone = [each.number for each in leader.not_appended]  # type: ignore[union-attr]
    assert sorted(cluster.numbers() + undone) == [1, 2]


def test_transfer_without_a_target_picks_the_longest_log() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[2].stalled = True
    leader.submit(1)
    cluster.run(50)
    leader.turn(events.TransferLeadership(None))
    assert cluster.run(50, lambda: cluster[3].serves)


def test_transfer_without_a_target_skips_unreachable_servers() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].crash()
    cluster.run(1_500)
    leader.turn(events.TransferLeadership(None))
    assert cluster.run(50, lambda: cluster[2].serves)


def test_transfer_request_completes_when_the_successor_takes_over() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.transfer(7, 1)
    assert leader.responses[7] == AdminResult(7, True, ""), "the target is already the leader"
    leader.transfer(8, 9)
    assert "has no vote and cannot lead: promote it first" in leader.responses[8].detail
    cluster[2].transfer(9, 1)
    assert cluster[2].responses[9] == AdminResult(9, False, "not_leader")
    leader.transfer(10, 3)
    assert 10 not in leader.responses
    assert cluster.run(500, lambda: cluster[3].serves)
    assert leader.responses[10] == AdminResult(10, True, "")


def test_transfer_to_a_second_target_is_rejected_with_not_yet() -> None:
    """Only one target can become the leader, so only one request may succeed."""
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.transfer(7, 2)
    leader.transfer(8, 3)
    assert leader.responses[8] == AdminResult(8, False, "not_yet")
    assert cluster.run(500, lambda: cluster[2].serves)
    assert leader.responses[7] == AdminResult(7, True, "")


def test_transfer_fails_if_the_leader_is_isolated_before_catch_up() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].stalled = True
    leader.submit(1)
    leader.transfer(7, 3)
    cluster.isolate(1)
    assert cluster.run(5_000, lambda: 7 in leader.responses)
    assert leader.responses[7] in (
        AdminResult(7, False, "not_yet"),
        AdminResult(7, False, "no_leader"),
    )
    assert not cluster[3].serves


def test_transfer_fails_if_the_successor_is_never_told() -> None:
    """Sending `TransferRequest` is not success, even if the leadership then ends for another
    reason.
    """
    cluster = CoreCluster(timing=Timing(transfer_us=5_000 * MS))
    leader = cluster.elect(1)
    cluster.settle()
    lost = cluster.hold(lambda message: isinstance(message, TransferRequest))
    leader.transfer(7, 3)
    assert lost
    cluster.isolate(1)
    assert cluster.run(5_000, lambda: 7 in leader.responses)
    assert leader.responses[7] == AdminResult(7, False, "not_yet")


def test_sole_voter_rejects_a_transfer() -> None:
    cluster = CoreCluster(1)
    leader = cluster.elect(1)
    cluster.settle()
    leader.transfer(7, None)
    assert leader.responses[7].detail.startswith("no other voter is available to take over")


def test_pending_requests_are_told_to_retry_when_a_transfer_is_aborted() -> None:
    cluster = CoreCluster(limits=Limits(servers_max=2))
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].crash()
    for request_id in (7, 8, 9):
        leader.transfer(request_id, 3)
    assert leader.responses == {9: AdminResult(9, False, "overloaded")}
    cluster.run(700)
    assert leader.serves
    assert leader.responses[7] == AdminResult(7, False, "not_yet")
    assert leader.responses[8] == AdminResult(8, False, "not_yet")


def test_transfer_to_a_crashed_server_is_aborted() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].crash()
    leader.turn(events.TransferLeadership(C))
    cluster.run(400)
    assert leader.node.role.transferring  # type: ignore[union-attr]
    cluster.run(200)
    assert leader.serves
    assert not leader.node.role.transferring  # type: ignore[union-attr]
    leader.submit(1)
    assert cluster.run(50, lambda: cluster.numbers() == [1])


def test_successor_is_not_told_to_campaign_until_it_has_caught_up() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].stalled = True
    leader.submit(1)
    leader.turn(events.TransferLeadership(C))
    cluster.run(300)
    assert cluster.messages(TransferRequest) == []
    cluster[3].stalled = False
    cluster[3].sync()
    assert cluster.run(50, lambda: cluster[3].serves)


def test_follower_ignores_a_transfer_request() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[2].turn(events.TransferLeadership(C))
    cluster.run(1_000)
    assert cluster.messages(TransferRequest) == []
    assert leader.serves


@pytest.mark.parametrize("target", [None, NodeId(77), A])
def test_leader_without_a_successor_remains_leader(target: NodeId | None) -> None:
    cluster = CoreCluster(1)
    leader = cluster.elect(1)
    leader.turn(events.TransferLeadership(target))
    assert "no server is available to transfer leadership to" in leader.log_lines
    leader.submit(1)
    cluster.settle()
    assert cluster.numbers() == [1]


def test_transfer_in_progress_keeps_its_target() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.turn(events.TransferLeadership(C), events.TransferLeadership(B))
    assert cluster.run(50, lambda: cluster[3].serves)
    assert {to for _, to, message in cluster.sent if isinstance(message, TransferRequest)} == {C}


@pytest.mark.slow
def test_preempt_transfers_leadership_to_a_higher_id() -> None:
    cluster = CoreCluster(preempt=True)
    leader = cluster.elect(1)
    asked = len(cluster.messages(PreVote))
    cluster.run(cluster.timing.suspect_ceiling_us // MS - 100)
    assert leader.serves, "the new leadership must settle first"
    assert cluster.run(500, lambda: cluster[3].serves)
    assert [to for _, to, message in cluster.sent if isinstance(message, TransferRequest)] == [3]
    assert len(cluster.messages(PreVote)) == asked, "the transfer must not need an election"
    cluster.run(10_000)
    assert cluster.leader is cluster[3]


def test_preempt_does_not_transfer_to_a_crashed_server() -> None:
    cluster = CoreCluster(preempt=True)
    leader = cluster.elect(2)
    cluster.settle()
    cluster[3].crash()
    cluster.run(10_000)
    assert leader.serves
    assert cluster.messages(TransferRequest) == []
    cluster[3].start()
    assert cluster.run(5_000, lambda: cluster[3].serves)


def test_follower_accepts_a_transfer_only_from_its_current_leader() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].turn(events.Received(B, TransferRequest(leader.node.leader_ballot)))
    cluster[3].turn(events.Received(A, TransferRequest(Ballot(0, A))))
    assert not cluster[3].campaigns
    cluster[3].turn(events.Received(A, TransferRequest(leader.node.leader_ballot)))
    assert cluster[3].campaigns


def test_learner_ignores_a_transfer_from_its_leader() -> None:
    cluster = CoreCluster(learners=1)
    leader = cluster.elect(1)
    cluster.settle()
    learner = cluster[4]
    assert learner.node.leader == A
    learner.turn(events.Received(A, TransferRequest(leader.node.leader_ballot)))
    assert not learner.campaigns
    assert not cluster.run(50, lambda: not leader.serves)


def test_transfer_from_a_former_leader_does_not_depose_the_current_leader() -> None:
    cluster = CoreCluster()
    first = cluster.elect(1).node.leader_ballot
    cluster.settle()
    cluster.elect(2)
    cluster.settle()
    promised = cluster[3].node.promised
    cluster[3].turn(events.Received(A, Prepare(Ballot(promised.term + 1, A), first, 1)))
    assert cluster[3].node.promised == promised
    assert cluster.messages(PrepareRejected, 3)


def test_leader_stays_if_no_voter_has_a_better_clock() -> None:
    """All three clocks disagree, so another leader's timestamps would be no better."""
    cluster = CoreCluster()
    cluster[2].skew_us, cluster[3].skew_us = 60_000 * MS, -60_000 * MS
    cluster[2].restart()
    cluster[3].restart()
    leader = cluster.elect(1)
    cluster.run(200)
    leader.submit(1)
    cluster.run(1_000)
    assert any("clock differs" in line for line in leader.log_lines)
    assert cluster.messages(TransferRequest) == []
    assert leader.serves
    assert cluster.numbers() == [1]
    assert cluster.committed[-1].time_us == 0, "none of these clocks may be trusted"


def test_leader_transfers_leadership_if_its_clock_is_wrong() -> None:
    cluster = CoreCluster()
    cluster[1].skew_us = 60_000 * MS
    cluster[1].restart()
    leader = cluster.elect(1)
    cluster.run(200)
    leader.submit(1)
    assert cluster.run(500, lambda: cluster.leader is not None and cluster.leader is not leader)
    assert any("clock differs" in line for line in leader.log_lines)


def test_new_leader_with_a_wrong_clock_waits_to_learn_who_is_leaving() -> None:
    cluster = CoreCluster()
    cluster[1].skew_us = 60_000 * MS
    cluster[1].restart()
    leader = cluster.elect(1)
    leader.submit(1)
    cluster.run(20)
    assert any("clock differs" in line for line in leader.log_lines)
    assert cluster.leader is leader


def test_lagging_server_is_not_chosen_for_its_better_clock() -> None:
    """Repeated transfers to the lagging server would block all clients, although another server has
    caught up.
    """
    cluster = CoreCluster()
    cluster[3].skew_us = 60_000 * MS
    cluster[3].restart()
    cluster.lose = lambda source, to, message: to == 1 and isinstance(message, Append)
    leader = cluster.elect(3)
    cluster.run(200)
    leader.submit(1)
    assert cluster.run(200, lambda: cluster[2].serves)


@pytest.mark.slow
def test_failed_transfers_to_the_same_server_back_off() -> None:
    """The successor can reach only the leader, so it gets two promises out of five.

    Each attempt leaves the cluster without a leader until the next election.
    """
    cluster = CoreCluster(5, preempt=True, election=Bully)
    for other in (1, 2, 3):
        cluster.cut((5, other), (other, 5))
    cluster.elect(4)
    cluster.run(120_000)
    offers = [
        line for server in cluster.servers.values() for line in server.log_lines if "to s5" in line
    ]
    assert 2 <= len(offers) <= 7, "the delay must double each time"
    cluster.heal()
    assert cluster.run(100_000, lambda: cluster[5].serves), "the server must take over eventually"
