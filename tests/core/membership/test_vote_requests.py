"""When a leader grants, rejects or forgets a change of the voters, and which servers it chooses."""

import pytest
from attrs import evolve
from support.core.core_harness import MS, CoreCluster, Server
from support.core.voter_changes import QUICK, has_voters, propose, running_cluster, voters_of

from distinv.core.events import AdminResult, VoteChange, Withdraw
from distinv.core.leader import Leader
from distinv.core.reconfiguration import TOO_FEW_VOTERS, Reconfiguration
from distinv.entry import NodeId
from distinv.wire.messages import Heartbeat, Removed, TransferRequest

TIMING = evolve(QUICK, beacon_unjoined_us=50 * MS, quorum_us=200 * MS, admin_timeout_us=500 * MS)


def settled_cluster(count: int, learners: int = 0, **timing: int) -> CoreCluster:
    """Return a cluster whose leader, server 1, no longer waits for learners to discover it."""
    cluster = running_cluster(count, learners, evolve(TIMING, **timing))
    cluster.run(210)
    return cluster


def changes_of(server: Server) -> Reconfiguration:
    assert isinstance(server.node.role, Leader)
    return server.node.role.changes


def voter_sets(server: Server) -> list[tuple[NodeId, ...]]:
    log = server.node.log
    return [log.voters_at(index).ids for index in log.voter_indexes]


def is_granted(cluster: CoreCluster, request_id: int) -> bool:
    """Wait for server 1's response to a request."""
    assert cluster.run(1_000, lambda: request_id in cluster[1].responses)
    return cluster[1].responses[request_id].done


# --- voter entries ----------------------------------------------------------------------------


def test_removal_is_granted_once_a_majority_knows_that_the_repeated_set_is_committed() -> None:
    cluster = settled_cluster(3, 1)
    cluster[1].change_vote(7, 3, votes=False)
    assert cluster.run(500, lambda: len(voter_sets(cluster[1])) == 3)
    index = cluster[1].node.voters_index
    news = cluster.hold(lambda each: isinstance(each, Heartbeat) and each.commit >= index)
    cluster.run(120)
    assert cluster[1].node.commit == index
    assert not cluster[1].responses
    assert not cluster.messages(Removed)
    cluster.release(news)
    assert is_granted(cluster, 7)
    assert voter_sets(cluster[1]) == [(1, 2, 3), (1, 2, 4), (1, 2, 4)]


def test_sole_remaining_voter_grants_a_removal_only_once_the_repeated_set_is_durable() -> None:
    """After a crash without that entry, it would need the votes of servers that have stopped."""
    cluster = settled_cluster(3)
    leader = cluster[1]
    leader.turn(VoteChange(7, NodeId(3), votes=False, stop=True))
    assert cluster.run(500, lambda: has_voters(cluster, 1))
    leader.stalled = True
    cluster.run(150)
    assert voter_sets(leader) == [(1, 2, 3), (1,), (1,)]
    assert not leader.responses
    assert not cluster.messages(Removed)
    leader.resume()
    assert is_granted(cluster, 7)


@pytest.mark.parametrize("obstacle", ["withdrawal", "transfer"])
def test_voter_change_waits_while_the_leader_is_withdrawn_or_transferring(obstacle: str) -> None:
    cluster = settled_cluster(3, 1)
    leader = cluster[1]
    cluster.hold(lambda each: isinstance(each, TransferRequest))
    propose(cluster, 1, 2, 4)
    leader.change_vote(7, 4, votes=True)
    if obstacle == "transfer":
        leader.transfer(8, 2)
    else:
        leader.node.damaged = {NodeId(2): True, NodeId(4): True}
        leader.turn(Withdraw(True))
    cluster.run(150)
    assert cluster[2].node.commit == leader.node.voters_index
    assert voter_sets(leader) == [(1, 2, 3), (1, 2, 4)]
    assert not leader.responses, "the log does not prove the commit until the set is repeated"


def test_new_voter_set_has_the_current_name_of_the_leader() -> None:
    cluster = settled_cluster(3, 1)
    node = cluster[1].node
    node.server_name = "renamed"
    cluster[1].change_vote(7, 3, votes=False)
    assert cluster.run(500, lambda: has_voters(cluster, 1, 2, 4))
    voters = node.log.voters_at(node.voters_index).voters
    assert [voter.name for voter in voters] == ["renamed", "s2", "s4"]


@pytest.mark.parametrize("stalled", [1, 3])
def test_leader_tracks_the_newest_voter_entry_that_each_server_has_stored(stalled: int) -> None:
    """A count of these entries would hide progress, because a compaction lowers it."""
    cluster = running_cluster(3, 0)
    cluster[stalled].stalled = True
    propose(cluster, 1, 2, 3)
    cluster.run(60)
    old, new = cluster[1].node.log.voter_indexes
    expected = dict.fromkeys([1, 2, 3], new) | {stalled: old}
    assert changes_of(cluster[1]).voter_entries_stored == expected


# --- responses --------------------------------------------------------------------------------


def test_withdrawn_leader_sends_a_vote_change_to_the_next_leader() -> None:
    leader = running_cluster(3, 0)[1]
    leader.turn(Withdraw(True))
    leader.change_vote(7, 3, votes=False, confirmed=False)
    assert leader.responses[7] == AdminResult(7, False, "no_leader")


@pytest.mark.parametrize("count", [1, 3, 5])
def test_promotion_of_a_voter_is_granted_at_once(count: int) -> None:
    cluster = running_cluster(count, 0)
    cluster.run(60)
    cluster[1].change_vote(7, count, votes=True, confirmed=False)
    assert cluster[1].responses[7] == AdminResult(7, True, "")


def test_new_sole_voter_waits_for_learners_before_it_refuses_to_leave() -> None:
    leader = running_cluster(1, 0)[1]
    leader.change_vote(7, 1, votes=False)
    assert leader.responses[7] == AdminResult(7, False, "not_yet")


def test_overdue_vote_change_is_not_reported_as_done() -> None:
    cluster = settled_cluster(3, admin_timeout_us=200 * MS)
    cluster.hold(lambda each: isinstance(each, Removed))
    cluster[1].change_vote(7, 3, votes=False)
    cluster.run(400)
    assert cluster[1].responses == {7: AdminResult(7, False, "not_yet")}
    assert not changes_of(cluster[1]).requests


def test_transfer_without_a_successor_is_not_reported_as_done() -> None:
    leader = running_cluster(1, 0)[1]
    leader.transfer(7, None)
    assert leader.responses[7].done is False


def test_transfer_to_a_voter_with_a_backlog_is_not_reported_as_done() -> None:
    cluster = running_cluster(3, 0, TIMING)
    cluster[2].applies = False
    cluster[1].submit(1)
    cluster.run(400)
    cluster[1].transfer(7, 2)
    assert cluster[1].responses[7] == AdminResult(7, False, "not_yet")


def test_aborted_transfer_is_not_granted_with_a_later_one() -> None:
    cluster = running_cluster(3, 0, evolve(TIMING, transfer_us=50 * MS))
    cluster[2].crash()
    cluster[1].transfer(7, 2)
    assert not is_granted(cluster, 7)
    cluster[1].transfer(8, 3)
    assert is_granted(cluster, 8)
    assert not is_granted(cluster, 7)


# --- confirmation -----------------------------------------------------------------------------


def test_voter_that_is_gone_does_not_count_as_remaining() -> None:
    cluster = settled_cluster(3, 1, evict_after_us=150 * MS)
    cluster[4].stalled = True  # The learner cannot take the vote yet.
    cluster[3].crash()
    cluster.run(160)
    cluster[1].change_vote(7, 2, votes=False, confirmed=False)
    assert cluster[1].responses[7] == AdminResult(7, False, TOO_FEW_VOTERS)
    cluster[1].change_vote(8, 4, votes=False, confirmed=False)
    assert is_granted(cluster, 8), "removing a learner needs no confirmation"


@pytest.mark.parametrize("state", ["removed", "damaged", "silent"])
def test_unusable_learner_does_not_count_as_a_replacement(state: str) -> None:
    cluster = settled_cluster(3, 1)
    if state == "removed":
        cluster[1].change_vote(7, 4, votes=False)
        assert is_granted(cluster, 7)
    elif state == "damaged":
        cluster[1].node.damaged = {NodeId(4): False}
    else:
        cluster[4].crash()
        cluster.run(210)
    cluster[1].change_vote(8, 3, votes=False, confirmed=False)
    assert cluster[1].responses[8] == AdminResult(8, False, TOO_FEW_VOTERS)


@pytest.mark.parametrize("confirmed", [False, True])
def test_rejection_for_too_few_voters_cancels_only_an_unconfirmed_removal(confirmed: bool) -> None:
    leader = settled_cluster(3, 1)[1]
    leader.change_vote(7, 3, votes=False, confirmed=False)
    leader.change_vote(8, 3, votes=False, confirmed=confirmed)
    leader.node.damaged = {NodeId(4): False}
    for request_id in (9, 10):
        leader.change_vote(request_id, 3, votes=False, confirmed=False)
        assert leader.responses[request_id].detail == TOO_FEW_VOTERS
        assert changes_of(leader).is_leaving(NodeId(3)) == confirmed


def test_rejection_for_another_reason_does_not_cancel_an_unconfirmed_removal() -> None:
    leader = settled_cluster(3, 1)[1]
    leader.change_vote(7, 3, votes=False, confirmed=False)
    leader.turn(Withdraw(True))
    leader.change_vote(8, 3, votes=False, confirmed=False)
    assert leader.responses[8].detail == "no_leader"
    assert changes_of(leader).is_leaving(NodeId(3))


def test_learner_that_is_being_removed_is_not_promoted_to_keep_three_voters() -> None:
    cluster = settled_cluster(3, 1)
    cluster.hold(lambda each: isinstance(each, Removed))
    cluster[1].change_vote(7, 4, votes=False, confirmed=False)
    cluster[1].change_vote(8, 3, votes=False)
    assert cluster.run(100, lambda: has_voters(cluster, 1))


def test_postponed_removal_marks_a_server_as_leaving_until_the_learners_are_found() -> None:
    cluster = running_cluster(3, 0, TIMING)
    leader, changes = cluster[1], changes_of(cluster[1])
    leader.change_vote(7, 2, votes=False, confirmed=False)
    leader.change_vote(8, 3, votes=False, confirmed=False)
    leader.change_vote(9, 3, votes=True)
    assert changes.wants_to_leave(NodeId(2))
    assert not changes.wants_to_leave(NodeId(3))
    cluster.run(210)
    assert not changes.wants_to_leave(NodeId(2))


# --- removed servers --------------------------------------------------------------------------


@pytest.mark.parametrize("stop", [False, True])
def test_removed_server_is_told_to_stop_only_if_it_is_leaving(stop: bool) -> None:
    cluster = settled_cluster(3)
    leader = cluster[1]
    leader.turn(VoteChange(7, NodeId(3), votes=False, stop=stop))
    assert is_granted(cluster, 7)
    assert set(cluster.messages(Removed)) == {Removed(stop, leader.node.voters_index)}
    assert not changes_of(leader).requests
    assert not leader.node.abstains


@pytest.mark.parametrize("stop", [False, True])
def test_removed_leader_abstains_but_a_leaving_leader_may_rejoin(stop: bool) -> None:
    cluster = settled_cluster(1, 1)
    leader = cluster[1]
    cluster.hold(lambda each: isinstance(each, TransferRequest))
    leader.turn(VoteChange(7, NodeId(1), votes=False, stop=stop))
    assert not leader.node.abstains, "the leader is still a voter"
    assert is_granted(cluster, 7)
    assert voter_sets(leader) == [(1,), (2,), (2,)]
    assert cluster[2].node.commit == leader.node.voters_index
    assert leader.node.abstains
    assert not cluster.messages(Removed)
    leader.restart()
    assert leader.node.abstains == (not stop)


def test_removal_of_the_leader_is_not_granted_until_it_is_saved() -> None:
    cluster = settled_cluster(1, 1)
    cluster.hold(lambda each: isinstance(each, TransferRequest))
    cluster[1].saves_abstention = False
    cluster[1].change_vote(7, 1, votes=False)
    assert not is_granted(cluster, 7)
    assert has_voters(cluster, 2)


@pytest.mark.parametrize(("server", "votes"), [(1, True), (2, False)])
def test_leader_without_a_vote_abstains_only_for_its_own_removal(server: int, votes: bool) -> None:
    cluster = running_cluster(5, 0)
    propose(cluster, 2, 3, 4)
    cluster.run(1)
    assert has_voters(cluster, 2, 3, 4)
    cluster[1].change_vote(7, server, votes=votes)
    assert not cluster[1].node.abstains


@pytest.mark.parametrize("is_running", [False, True])
def test_leader_forgets_a_removal_so_that_the_server_can_rejoin(is_running: bool) -> None:
    cluster = settled_cluster(3, link_idle_us=100 * MS)
    if not is_running:
        cluster[3].crash()
    cluster[1].turn(VoteChange(7, NodeId(3), votes=False, stop=True))
    assert is_granted(cluster, 7)
    assert not changes_of(cluster[1]).is_leaving(NodeId(3))


def test_overdue_removal_outlasts_a_report_of_the_voter() -> None:
    cluster = settled_cluster(3, admin_timeout_us=1)
    cluster[3].node.abstention.never_vote = True
    cluster[1].change_vote(7, 3, votes=False)
    assert not is_granted(cluster, 7)
    assert cluster.run(200, lambda: has_voters(cluster, 1))


def test_requested_promotion_outlasts_a_report_that_the_learner_abstains() -> None:
    cluster = settled_cluster(1, 2)
    cluster[2].node.abstention.never_vote = True
    cluster[2].stalled = True
    cluster[1].change_vote(7, 2, votes=True)
    cluster.run(60)
    cluster[2].resume()
    cluster[1].change_vote(8, 3, votes=True)
    assert is_granted(cluster, 7)


# --- the choice of voters ---------------------------------------------------------------------


def test_leader_keeps_its_vote_when_the_set_shrinks() -> None:
    cluster = CoreCluster(3, timing=TIMING)
    cluster.elect(3).change_vote(7, 2, votes=False)
    assert cluster.run(500, lambda: has_voters(cluster, 3))


def test_leaving_leader_does_not_transfer_leadership_to_a_leaving_voter() -> None:
    cluster = settled_cluster(3, 1)
    for server in (1, 2, 3):
        cluster[1].change_vote(server, server, votes=False)
    assert cluster.run(1_000, lambda: cluster[4].serves)
    assert cluster.messages(TransferRequest) == cluster.messages(TransferRequest, to=4)


def test_voter_that_abstains_keeps_its_vote_until_it_is_removed() -> None:
    cluster = settled_cluster(3)
    cluster[3].node.abstention.never_vote = True
    cluster.run(300)
    assert has_voters(cluster, 1, 2, 3)


def test_only_a_requested_promotion_skips_the_probation() -> None:
    cluster = settled_cluster(1, 2)
    cluster[1].change_vote(7, 2, votes=True)
    cluster.run(150)
    assert voters_of(cluster[1]) == (1,)
    cluster[1].change_vote(8, 3, votes=True)
    assert is_granted(cluster, 8)


def test_promotion_to_the_only_free_seat_skips_the_probation() -> None:
    cluster = running_cluster(2, 1, TIMING)
    cluster[1].change_vote(7, 3, votes=True)
    assert is_granted(cluster, 7)
    assert has_voters(cluster, 1, 2, 3)


def test_lagging_learner_does_not_block_the_replacement_of_a_voter() -> None:
    cluster = settled_cluster(3, 3)
    cluster[4].stalled = True
    cluster[1].submit(1)
    cluster.run(200)
    cluster[1].change_vote(7, 3, votes=False)
    assert cluster.run(100, lambda: has_voters(cluster, 1, 2, 5))


def test_shrinking_set_keeps_a_lagging_voter_rather_than_a_silent_one() -> None:
    cluster = settled_cluster(5)
    cluster[2].crash()
    cluster[3].stalled = True
    cluster[1].submit(1)
    cluster.run(210)
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(100, lambda: has_voters(cluster, 1, 3, 4))
