"""Reconfiguration of a running cluster, one committed entry at a time."""

from typing import Any

import pytest
from support.core.core_harness import MS, CoreCluster, Server
from support.core.voter_changes import QUICK, has_voters, propose, running_cluster, voters_of

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.core.events import AdminResult
from distinv.entry import EntryKind, NodeId, decode_voters
from distinv.wire.messages import JOIN_ONLY, Append, AppendAck, Heartbeat, HeartbeatAck, Removed

# --- joining ----------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(("learners", "voters"), [(1, 1), (2, 3), (3, 3), (4, 5), (6, 5)])
def test_learners_that_keep_up_are_promoted(learners: int, voters: int) -> None:
    cluster = CoreCluster(1, learners=learners, timing=QUICK)
    leader = cluster.settle()
    cluster.run(8_000)
    assert cluster.leader is leader
    assert len(voters_of(leader)) == voters
    leader.submit(1)
    cluster.settle()
    assert cluster.numbers() == [1]
    sizes = [
        len(decode_voters(entry.payload).ids)
        for entry in cluster.committed
        if entry.kind == EntryKind.VOTERS
    ]
    assert all(size % 2 for size in sizes), "every voter set must have an odd size"


def test_promoted_voter_counts_towards_the_quorum() -> None:
    cluster = CoreCluster(1, learners=2, timing=QUICK)
    cluster.settle()
    assert cluster.run(8_000, lambda: has_voters(cluster, 1, 2, 3))
    cluster.settle()
    cluster[1].crash()
    assert cluster.run(5_000, lambda: cluster.leader is not None), (
        "two of three voters are a quorum"
    )


@pytest.mark.slow
def test_lagging_learner_is_not_promoted() -> None:
    cluster = CoreCluster(1, learners=2, timing=QUICK)
    cluster[3].stalled = True
    assert cluster.run(10_000, lambda: cluster.leader is not None)
    cluster.run(8_000)
    assert has_voters(cluster, 1)
    cluster[3].stalled = False
    cluster[3].sync()
    assert cluster.run(8_000, lambda: has_voters(cluster, 1, 2, 3))


# --- absent servers ---------------------------------------------------------------------------


@pytest.mark.slow
def test_long_absent_voter_is_replaced() -> None:
    cluster = CoreCluster(3, learners=1, timing=QUICK)
    cluster.elect(1)
    cluster.settle()
    cluster.run(2_000)
    cluster[3].crash()
    cluster.run(4_000)
    assert has_voters(cluster, 1, 2, 3), "a short absence must not cause eviction"
    assert cluster.run(5_000, lambda: has_voters(cluster, 1, 2, 4))
    cluster[3].start()
    assert cluster.run(8_000, lambda: cluster[3].applied == cluster[1].applied), (
        "the server must return as a learner"
    )
    assert has_voters(cluster, 1, 2, 4)


@pytest.mark.slow
def test_eviction_does_not_shrink_the_voter_set_below_three() -> None:
    cluster = CoreCluster(5, timing=QUICK)
    cluster.elect(1)
    cluster.settle()
    for gone in (5, 4, 3):
        cluster[gone].crash()
        cluster.run(15_000)
        if gone == 5:
            assert has_voters(cluster, 1, 2, 3)
    assert voters_of(cluster[1]) == (1, 2, 3), (
        "the set must keep three voters, although only two are running"
    )
    assert cluster.leader is cluster[1]


@pytest.mark.slow
def test_leader_does_not_change_the_voters_while_it_receives_no_messages() -> None:
    """The leader could otherwise append a set with no available majority.

    In seed 1016, a leader that received no messages removed the healthy voters.
    """
    cluster = running_cluster(5, 0)
    for gone in (4, 5):
        cluster[gone].crash()
    cluster.run(4_700)
    cluster.cut((2, 1), (3, 1))
    assert cluster.run(2_000, lambda: cluster.leader is None)
    assert {voters_of(server) for server in cluster.servers.values()} == {(1, 2, 3, 4, 5)}
    cluster.heal()
    assert cluster.run(12_000, lambda: has_voters(cluster, 1, 2, 3))


@pytest.mark.parametrize("late_ms", [0, 1_000])
def test_server_that_has_just_crashed_is_not_promoted(late_ms: int) -> None:
    """The leader's view of the new voter is stale, by a moment or by the length of its own pause.

    Acting on that view would append a set with no running member.
    """
    cluster = running_cluster(1, 2)
    cluster[1].change_vote(7, 2, votes=True, confirmed=True)
    cluster[1].change_vote(8, 1, votes=False, confirmed=True)
    cluster[1].late_us = late_ms * MS
    for gone in (2, 3):
        cluster[gone].crash()
    cluster.run(3_000)
    cluster[1].late_us = 0
    cluster.run(1_000)
    assert voters_of(cluster[1]) == (1,)
    assert cluster.leader is cluster[1]


@pytest.mark.slow
@pytest.mark.parametrize("first", ["datagrams", "timer"])
def test_leader_does_not_promote_learners_based_on_acks_from_before_a_pause(first: str) -> None:
    """The acknowledgements waited in the leader's socket while their senders crashed."""
    cluster = CoreCluster(1, learners=2)
    cluster.settle()
    cluster.run(3_300)
    leader = cluster[1]
    held = cluster.hold(lambda message: isinstance(message, HeartbeatAck))
    cluster.run(60)
    leader.late_us = 10_000 * MS
    cluster.run(1)
    for gone in (2, 3):
        cluster[gone].crash()
    leader._wake_at = None  # Pause the leader.
    cluster.run(5_000)
    leader.late_us = 0
    responses = [events.Received(each.source.id, each.message) for each in held]
    held.clear()
    if first == "datagrams":
        leader.turn(*responses, events.TimeReached())
    else:
        leader.turn(events.TimeReached())
        leader.turn(*responses)
    cluster.run(3_000)
    assert voters_of(leader) == (1,)
    assert cluster.leader is leader


@pytest.mark.parametrize(("runs_ms", "paused_ms"), [(20, 85), (10, 240)])
def test_frequently_paused_leader_still_promotes_learners(
    runs_ms: int, paused_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This happens in a container that has exhausted its CPU quota."""
    cluster = CoreCluster(1, learners=2)
    leader = cluster.settle()
    turn, waiting, period = Server.turn, list[Any](), (runs_ms + paused_ms) * MS

    def paused(server: Server, *what: Any) -> None:
        phase = cluster.now % period
        if server is not leader or phase < runs_ms * MS:
            turn(server, *what)
            return
        if not waiting:
            cluster.at(cluster.now - phase + period, wake)
        waiting.extend(what)

    def wake() -> None:
        what = [each for each in waiting if not isinstance(each, events.TimeReached)]
        waiting.clear()
        turn(leader, *what, events.TimeReached())

    monkeypatch.setattr(Server, "turn", paused)
    assert cluster.run(10_000, lambda: len(voters_of(leader)) == 3)


# --- admin requests ---------------------------------------------------------------------------


def test_removal_is_confirmed_once_the_server_can_safely_stop() -> None:
    cluster = running_cluster(5, 0)
    cluster[1].change_vote(7, 5, votes=False)
    assert 7 not in cluster[1].responses, "no follower knows of the change yet"
    assert cluster.run(5_000, lambda: 7 in cluster[1].responses)
    assert cluster[1].responses[7] == AdminResult(7, True, "")
    assert has_voters(cluster, 1, 2, 3)
    knowing = [id for id in (1, 2, 3) if len(cluster[id].node.sets) == 1]
    assert len(knowing) >= 2
    cluster[5].crash()
    cluster[4].crash()
    cluster[1].crash()
    assert cluster.run(8_000, lambda: cluster.leader is not None), (
        "the removed servers and the leader can all be switched off"
    )


def shrinks(cluster: CoreCluster, ids: tuple[int, ...]) -> None:
    """Remove server 5, and check that the three remaining voters tolerate another failure."""
    cluster.run(1_500)
    leader = cluster.leader
    assert leader is not None
    leader.change_vote(7, 5, votes=False)
    assert cluster.run(5_000, lambda: 7 in leader.responses)
    assert leader.responses[7].done
    assert has_voters(cluster, *ids)
    cluster[3].crash()
    assert cluster.run(5_000, lambda: cluster.leader not in (None, cluster[3])), (
        "two of three voters are a quorum"
    )


def test_crashed_voter_is_dropped_when_another_voter_is_removed() -> None:
    """Of five servers, one is down, another is removed, and a third fails. The rest must still
    commit.

    The crashed server must not keep its vote at the expense of a running server just because of its
    low id.
    """
    cluster = running_cluster(5, 0)
    cluster[2].crash()
    shrinks(cluster, (1, 3, 4))


def test_lagging_voter_is_dropped_when_another_voter_is_removed() -> None:
    """The lagging voter responds, but cannot help to commit entries."""
    cluster = running_cluster(5, 0)
    cluster.lose = lambda source, target, message: target == 2 and isinstance(message, Append)
    cluster[1].submit(1)
    shrinks(cluster, (1, 3, 4))


def test_leader_transfers_leadership_before_it_is_removed() -> None:
    cluster = running_cluster(3, 1)
    cluster[1].change_vote(7, 1, votes=False)
    assert cluster.run(5_000, lambda: cluster.leader not in (None, cluster[1]))
    assert cluster[1].responses[7] == AdminResult(7, False, "not_yet")
    leader = cluster.leader
    assert leader is not None
    leader.change_vote(8, 1, votes=False)
    assert cluster.run(5_000, lambda: 8 in leader.responses)
    assert leader.responses[8].done
    assert 1 not in voters_of(leader)


@pytest.mark.slow
def test_removed_server_is_not_promoted_automatically() -> None:
    cluster = CoreCluster(3, learners=1, timing=QUICK)
    cluster.elect(1)
    cluster.settle()
    cluster[1].change_vote(7, 4, votes=False)
    cluster[1].change_vote(8, 3, votes=False)
    cluster.run(10_000)
    assert cluster[1].responses[8].done
    assert voters_of(cluster[1]) == (1,)
    cluster[1].change_vote(9, 4, votes=True)
    cluster.run(10_000)
    assert voters_of(cluster[1]) == (1, 2, 4)
    assert cluster[1].responses[9].done


def removed(cluster: CoreCluster, id: int) -> None:
    """Remove server `id` on request, then crash and restart the leader that removed it."""
    cluster.announce()  # Learners find the next leader through beacons.
    leader = cluster.leader
    assert leader is not None
    leader.change_vote(7, id, votes=False)
    assert cluster.run(5_000, lambda: 7 in leader.responses)
    assert leader.responses[7].done
    cluster.run(500)
    leader.crash()
    assert cluster.run(5_000, lambda: cluster.leader is not None)
    leader.start()


@pytest.mark.slow
def test_removed_server_is_not_promoted_by_a_later_leader() -> None:
    cluster = CoreCluster(5, timing=QUICK)
    cluster.elect(1)
    cluster.settle()
    removed(cluster, 5)
    cluster.run(8_000)
    later = cluster.leader
    assert later not in (None, cluster[1])
    assert 5 not in voters_of(cluster[2])
    assert cluster[5].applied == cluster[2].applied, "the server must continue as a learner"


@pytest.mark.slow
def test_removal_is_not_confirmed_until_the_removed_server_knows() -> None:
    """If the leader crashes before notifying the removed server, the next leader promotes it again.

    An earlier confirmation would let the operator take away a machine that is a voter.
    """
    cluster = CoreCluster(3, learners=2, timing=QUICK)
    cluster.elect(1)
    cluster.settle()
    assert cluster.run(5_000, lambda: has_voters(cluster, 1, 2, 3, 4, 5))
    unsent = cluster.hold(lambda message: isinstance(message, Removed))
    cluster[1].change_vote(7, 2, votes=False, confirmed=True)
    cluster.run(2_200)
    assert has_voters(cluster, 1, 3, 4)
    assert unsent, "the notification must be repeated"
    assert cluster[1].responses == {7: AdminResult(7, False, "not_yet")}
    cluster[1].crash()
    cluster.run(10_000)
    assert 2 in voters_of(cluster.settle()), (
        "the removal was forgotten, but it was never confirmed either"
    )


def test_removed_server_abstains_before_the_removal_is_confirmed() -> None:
    cluster = running_cluster(5, 0)
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(5_000, lambda: 7 in cluster[1].responses)
    assert cluster[5].node.abstains, "the server must abstain before the removal is confirmed"


def test_leader_forgets_a_removed_server_soon_after_the_server_stops() -> None:
    cluster = running_cluster(5, 0)
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(5_000, lambda: 7 in cluster[1].responses)
    role: Any = cluster[1].node.role
    assert NodeId(5) in role.peers
    cluster[5].crash()
    assert cluster.run(2_000, lambda: NodeId(5) not in role.peers)


def test_removal_of_a_crashed_server_does_not_wait_for_it() -> None:
    cluster = running_cluster(5, 0)
    cluster[5].crash()
    cluster.run(2_000)
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(2_000, lambda: 7 in cluster[1].responses)
    assert cluster[1].responses[7].done


def test_removal_notice_is_repeated_until_acknowledged() -> None:
    cluster = running_cluster(5, 0)
    lost = cluster.hold(lambda message: isinstance(message, Removed))
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(5_000, lambda: len(lost) > 1)
    assert 7 not in cluster[1].responses
    cluster.release(lost)
    assert cluster.run(2_000, lambda: 7 in cluster[1].responses)
    assert cluster[1].responses[7].done


@pytest.mark.slow
def test_removed_server_can_be_promoted_on_request() -> None:
    cluster = CoreCluster(5, timing=QUICK)
    cluster.elect(1)
    cluster.settle()
    removed(cluster, 5)
    leader = cluster.settle()
    cluster.run(1_000)
    leader.change_vote(8, 5, votes=True)
    assert cluster.run(5_000, lambda: has_voters(cluster, 1, 2, 3, 4, 5))
    cluster.settle()
    leader.crash()
    assert cluster.run(5_000, lambda: cluster.leader is not None)
    leader.start()
    cluster.run(8_000)
    assert 5 in voters_of(cluster[5]), "the next leader must keep the promotion"


@pytest.mark.slow
def test_removed_server_of_an_older_release_is_promoted_again_after_a_restart() -> None:
    cluster = CoreCluster(5, timing=QUICK)
    leader = cluster.elect(1)
    cluster.settle()
    leader.change_vote(7, 5, votes=False)
    assert cluster.run(5_000, lambda: 7 in leader.responses)
    cluster.run(5_000)
    assert has_voters(cluster, 1, 2, 3)
    cluster[5].abstains_since = None
    cluster[5].restart()
    assert cluster.run(5_000, lambda: has_voters(cluster, 1, 2, 3, 4, 5)), (
        "the same leader must promote the server"
    )


def test_removal_is_confirmed_only_after_it_is_saved() -> None:
    cluster = running_cluster(5, 0)
    cluster[5].saves_abstention = False
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(5_000, lambda: cluster[5].node.abstention.since is not None)
    assert not cluster.run(500, lambda: 7 in cluster[1].responses)
    cluster[5].saves_abstention = True
    assert cluster.run(500, lambda: 7 in cluster[1].responses)
    assert cluster[1].responses[7].done


def test_removal_outlasts_restarts_until_a_promotion() -> None:
    cluster = CoreCluster(5, timing=QUICK)
    cluster.elect(1)
    cluster.settle()
    removed(cluster, 5)
    for server in cluster.servers.values():
        server.restart()
    cluster.run(5_000)
    assert has_voters(cluster, 1, 2, 3)
    cluster[5].saves_abstention = False  # The server crashes before it has saved its promotion.
    cluster.settle().change_vote(8, 5, votes=True)
    assert cluster.run(5_000, lambda: has_voters(cluster, 1, 2, 3, 4, 5))
    assert cluster.run(1_000, lambda: not cluster[5].node.abstains)
    cluster[5].restart()
    assert cluster.run(1_000, lambda: not cluster[5].node.abstains)


def test_never_vote_server_founds_no_cluster_and_is_not_promoted() -> None:
    cluster = CoreCluster(4, timing=QUICK, bootstrapped=False, expect=0)
    for server in cluster.servers.values():
        server.crash()
    cluster[1].never_vote = True
    cluster[1].expect = JOIN_ONLY
    cluster[1].start()
    cluster.run(3_000)
    assert cluster[1].node.bootstrap is not None
    cluster[2].start()
    cluster[3].start()
    cluster.run(8_000)
    assert voters_of(cluster[1]) in ((2,), (3,))
    assert cluster[1].abstains_since is not None


def test_removed_server_abstains_even_if_its_log_lags() -> None:
    """The removal notice arrives before the voter entries that still list the server."""
    cluster = running_cluster(3, 2)
    lags = [True]
    cluster.lose = lambda source, to, message: lags[0] and to == 5 and isinstance(message, Append)
    propose(cluster, 1, 2, 3, 4, 5)
    assert cluster.run(2_000, lambda: has_voters(cluster, 1, 2, 3, 4, 5))
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(5_000, lambda: 7 in cluster[1].responses)
    assert cluster.run(1_000, lambda: cluster[5].node.abstains)
    lags[0] = False
    cluster.settle()
    assert voters_of(cluster[5]) == (1, 2, 3)
    log = cluster[5].node.log
    assert any(5 in log.voters_at(index).ids for index in log.voter_indexes), (
        "an earlier voter set listed the server"
    )
    assert cluster[5].node.abstains


@pytest.mark.parametrize("votes", [True, False])
def test_vote_change_for_an_unknown_server_is_rejected(votes: bool) -> None:
    cluster = running_cluster(3, 0)
    cluster[1].change_vote(7, 99, votes=votes)
    assert cluster[1].responses[7] == AdminResult(7, False, "not_yet")  # The server may still join.
    cluster.run(2_000)
    cluster[1].change_vote(8, 99, votes=votes)
    assert cluster[1].responses[8] == AdminResult(8, False, "unknown_server")


def test_promotion_beyond_voters_max_is_rejected() -> None:
    cluster = running_cluster(5, 1)
    cluster[1].change_vote(7, 6, votes=True)
    assert cluster[1].responses[7] == AdminResult(
        7, False, "the cluster already has the maximum of 5 voters"
    )


def test_number_of_pending_vote_changes_is_bounded() -> None:
    cluster = CoreCluster(3, timing=QUICK, limits=Limits(servers_max=1))
    cluster.elect(1)
    cluster.settle()
    cluster[3].crash()
    cluster[1].change_vote(7, 2, votes=False)
    cluster[1].change_vote(8, 3, votes=False)
    assert cluster[1].responses == {8: AdminResult(8, False, "overloaded")}


def test_removal_notice_is_accepted_only_from_the_leader() -> None:
    cluster = running_cluster(3, 1)
    index = cluster[4].node.voters_index
    cluster[4].turn(events.Received(NodeId(2), Removed(False, index)))
    assert not cluster[4].node.abstains
    cluster[4].turn(events.Received(NodeId(1), Removed(False, index)))
    assert cluster[4].node.abstains


def test_leader_that_is_not_in_the_voter_set_transfers_leadership() -> None:
    """The server has the best log among the candidates, but the latest voter set in that log
    excludes it.
    """
    cluster = running_cluster(3, 1)
    cluster.cut((1, 4), (4, 1))
    propose(cluster, 2, 3, 4)
    assert cluster.run(2_000, lambda: cluster[1].node.commit == cluster[1].node.log.last_index)
    cluster.cuts.clear()
    assert cluster.run(5_000, lambda: cluster.leader not in (None, cluster[1]))
    assert has_voters(cluster, 2, 3, 4)


def test_leader_replicates_to_a_voter_that_it_has_never_seen() -> None:
    """Such a voter can come from a set that another leader appended."""
    cluster = CoreCluster(3, learners=2, timing=QUICK)
    cluster[4].crash()
    cluster[5].crash()
    cluster.elect(1)
    cluster.settle()
    propose(cluster, 1, 2, 3, 4, 5)
    cluster[4].start()
    cluster[5].start()
    assert cluster.run(8_000, lambda: cluster[4].applied == cluster[1].applied)
    assert NodeId(4) in cluster[1].node.role.peers  # type: ignore[union-attr]


@pytest.mark.slow
def test_leader_keeps_tracking_a_long_silent_voter() -> None:
    """Silent learners are dropped after a while, but silent voters are not."""
    cluster = running_cluster(3, 0, Timing())
    cluster[3].crash()
    cluster.run(Timing().link_idle_us // MS + 2_000)
    assert cluster[1].node.role.peers == (2, 3)  # type: ignore[union-attr]
    cluster[3].start()
    cluster[1].submit(1)
    cluster.settle()
    assert cluster[3].applied == cluster[1].applied


def test_follower_rejects_a_vote_change() -> None:
    cluster = running_cluster(3, 0)
    cluster[2].change_vote(7, 3, votes=False)
    assert cluster[2].responses[7] == AdminResult(7, False, "not_leader")


def test_only_server_of_a_cluster_cannot_leave() -> None:
    cluster = running_cluster(1, 0)
    cluster.run(2_000)
    cluster[1].change_vote(7, 1, votes=False)
    answer = cluster[1].responses[7]
    assert not answer.done
    assert "cannot remove the only server that can vote" in answer.detail
    assert voters_of(cluster[1]) == (1,)


def test_shrinking_from_three_voters_to_one_requires_confirmation() -> None:
    """Only one of the two remaining servers can vote, so the cluster would tolerate no failure."""
    cluster = running_cluster(3, 0)
    cluster.run(2_000)
    cluster[1].change_vote(7, 3, votes=False, confirmed=False)
    answer = cluster[1].responses[7]
    assert not answer.done
    assert answer.detail.startswith("this would leave only one voter")
    assert "--yes" in answer.detail
    cluster.run(2_000)
    assert has_voters(cluster, 1, 2, 3)
    cluster[1].change_vote(8, 3, votes=False, confirmed=True)
    assert cluster.run(5_000, lambda: len(voters_of(cluster[1])) == 1)


@pytest.mark.slow
def test_removed_server_does_not_count_as_a_replacement() -> None:
    """The removed server looks like any other learner, but will not be promoted."""
    cluster = CoreCluster(4, timing=QUICK)
    cluster.elect(1)
    cluster.settle()
    cluster.run(4_000)
    (learner,) = {1, 2, 3, 4} - set(voters_of(cluster[1]))
    cluster[1].change_vote(7, learner, votes=False, confirmed=False)
    cluster.run(2_000)
    assert cluster[1].responses[7].done, "removing a learner needs no confirmation"
    cluster[1].change_vote(8, 2 if learner != 2 else 3, votes=False, confirmed=False)
    assert cluster[1].responses[8].detail.startswith("this would leave only one voter")


def test_removal_needs_no_confirmation_if_a_learner_can_replace_it() -> None:
    cluster = running_cluster(3, 1)
    cluster.run(2_000)
    cluster[1].change_vote(7, 3, votes=False, confirmed=False)
    assert cluster.run(5_000, lambda: has_voters(cluster, 1, 2, 4))
    assert cluster.run(5_000, lambda: 7 in cluster[1].responses)
    assert cluster[1].responses[7].done


def test_new_leader_postpones_a_removal_until_it_has_found_the_learners() -> None:
    """Learners that could replace the voter may not have discovered the new leader yet."""
    cluster = running_cluster(3, 1)
    cluster[1].crash()
    assert cluster.run(5_000, lambda: cluster.leader is not None)
    leader = cluster.leader
    assert leader is not None
    leader.change_vote(7, 1, votes=False, confirmed=False)
    assert leader.responses[7] == AdminResult(7, False, "not_yet")


def test_sole_voter_promotes_learners_before_leaving() -> None:
    """A leadership transfer needs another voter. No confirmation is required, because the set does
    not shrink.
    """
    cluster = running_cluster(1, 2)
    cluster.run(2_000)
    cluster[1].change_vote(7, 1, votes=False, confirmed=False)
    assert cluster.run(5_000, lambda: cluster.leader not in (None, cluster[1]))
    assert voters_of(cluster[1]) == (1, 2, 3)


def test_sole_voter_can_leave_a_two_server_cluster() -> None:
    """Two servers allow only one voter, so the learner cannot be promoted alongside the leader and
    must replace it.
    """
    cluster = running_cluster(1, 1)
    cluster.run(2_000)
    cluster[1].submit(1)
    cluster[1].change_vote(7, 1, votes=False)
    assert cluster.run(5_000, lambda: cluster[2].serves)
    assert voters_of(cluster[2]) == (2,)
    cluster.announce()
    cluster.run(2_000)
    cluster[2].change_vote(8, 1, votes=False)
    assert cluster.run(5_000, lambda: 8 in cluster[2].responses)
    assert cluster[2].responses[8].done
    cluster[1].crash()
    cluster[2].submit(2)
    assert cluster.run(2_000, lambda: cluster.numbers() == [1, 2]), (
        "the old voter can be switched off"
    )


def test_leaving_sole_voter_does_not_promote_a_removed_server() -> None:
    """When choosing voters to promote, the leader must disregard only its own removal."""
    cluster = running_cluster(1, 2)
    cluster.run(2_000)
    cluster[1].change_vote(7, 2, votes=False)
    assert cluster.run(2_000, lambda: 7 in cluster[1].responses)
    cluster[1].change_vote(8, 1, votes=False)
    assert cluster.run(5_000, lambda: cluster[3].serves)
    assert has_voters(cluster, 3)
    assert cluster[2].node.abstains


@pytest.mark.slow
def test_removed_sole_voter_is_not_promoted_again() -> None:
    """No server sends the leader a removal notice, so it must start abstaining on its own."""
    cluster = running_cluster(1, 2)
    cluster.timing = QUICK
    cluster.run(2_000)
    cluster[1].change_vote(7, 2, votes=False)
    assert cluster.run(2_000, lambda: 7 in cluster[1].responses)
    cluster[1].change_vote(8, 1, votes=False)
    assert cluster.run(5_000, lambda: cluster[3].serves and 8 in cluster[1].responses)
    assert cluster[1].responses[8].done
    assert cluster[1].node.abstains
    cluster.run(10_000)
    assert has_voters(cluster, 3)


def test_delayed_ack_does_not_get_a_removed_server_promoted() -> None:
    """Acknowledgements can be reordered. An old acknowledgement without `abstains` must not get a
    removed server promoted.
    """
    cluster = running_cluster(5, 0)
    held = cluster.hold_between(
        lambda source, to, each: source == 5 and isinstance(each, HeartbeatAck)
    )
    assert cluster.run(500, lambda: bool(held))
    late = held[0]
    held.clear()
    cluster.release(held)
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(5_000, lambda: 7 in cluster[1].responses)
    assert cluster[1].responses[7].done
    role: Any = cluster[1].node.role
    progress = role.progress_of(NodeId(5))
    assert progress.abstains
    cluster.pass_on(late)
    assert progress.abstains, "the newer report must be kept"
    assert role.changes._abstains(NodeId(5))


def test_promotion_to_an_even_number_of_voters_is_rejected() -> None:
    cluster = running_cluster(1, 1)
    cluster[1].change_vote(7, 2, votes=True)
    assert cluster[1].responses[7] == AdminResult(7, False, "not_yet"), (
        "more servers may still join"
    )
    cluster.run(2_000)
    cluster[1].change_vote(8, 2, votes=True)
    assert "would make an even number. Start another server" in cluster[1].responses[8].detail
    assert voters_of(cluster[1]) == (1,)


def test_pending_command_commits_as_soon_as_the_voter_change_commits() -> None:
    """A majority of the new set already holds the next command, so it must commit without another
    acknowledgement.
    """
    cluster = running_cluster(3, 2)
    cluster[3].crash()
    late = cluster.hold_between(
        lambda source, to, message: source == 2 and isinstance(message, AppendAck | HeartbeatAck)
    )
    propose(cluster, 1, 4, 5)
    cluster.run(100)
    index = cluster[1].node.voters_index
    assert cluster[2].node.durability.durable_index == index
    cluster.cut((1, 2))
    cluster[1].submit(1)
    cluster.run(100)
    assert cluster[1].node.commit < index, (
        "in the old set, only the leader is known to have the change"
    )
    cluster.cut((2, 1))
    cluster.release(late)
    assert cluster.run(500, lambda: cluster.numbers() == [1])


# --- races ------------------------------------------------------------------------------------


def test_cluster_recovers_if_the_only_voter_crashes_during_a_voter_change() -> None:
    """The two new voters may hold the three-voter set, although the leader that appended it never
    stored it.
    """
    cluster = running_cluster(1, 2)
    leader = cluster[1]
    leader.stalled = True
    propose(cluster, 1, 2, 3)
    assert cluster.run(2_000, lambda: voters_of(cluster[2]) == (1, 2, 3))
    assert not has_voters(cluster, 1, 2, 3), "the change cannot commit without the old set"
    leader.crash()
    cluster.run(10_000)
    assert cluster.leader is None, (
        "the new voters cannot know what the old voter has committed since"
    )
    leader.stalled = False
    leader.start()
    cluster.settle().submit(1)
    cluster.settle()
    assert cluster.numbers() == [1]


@pytest.mark.parametrize("seed", range(8))
def test_voter_swap_racing_a_leader_change_converges(seed: int) -> None:
    """{1, 2, 3} becomes {1, 2, 4} in 1's log only, while 2 and 3 elect another leader."""
    cluster = CoreCluster(3, learners=1, seed=seed, timing=QUICK)
    cluster.elect(1)
    cluster.settle()
    cluster.isolate(1)
    propose(cluster, 1, 2, 4)
    assert cluster.run(8_000, lambda: cluster.leader not in (None, cluster[1]))
    leader = cluster.leader
    assert leader is not None
    leader.submit(1)
    cluster.run(500)
    cluster.heal()
    cluster.settle()
    assert cluster.numbers() == [1]
    assert len({voters_of(server) for server in cluster.servers.values()}) == 1
    for server in cluster.servers.values():
        assert server.node.election_adapter.members == server.node.voters


def test_cluster_survives_a_leader_crash_right_after_shrinking() -> None:
    cluster = running_cluster(5, 0)
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(2_000, lambda: voters_of(cluster[3]) == (1, 2, 3))
    cluster.lose = lambda source, target, message: target == 3 and isinstance(message, Heartbeat)
    assert cluster.run(5_000, lambda: 7 in cluster[1].responses)
    assert cluster[1].responses[7].done
    assert cluster[3].node.commit < cluster[3].node.voters_index, (
        "server 3 has not learned of the commit"
    )
    for id in (4, 5, 1):
        cluster[id].crash()
    cluster.lose = lambda *_: False
    assert cluster.run(8_000, lambda: cluster.leader is not None)
    assert voters_of(cluster[2]) == (1, 2, 3)


def test_failover_works_even_if_a_new_voter_missed_its_promotion() -> None:
    """Servers 1, 2 and 4 commit the change. After 1 and 4 crash, server 2 needs 3 and 5, which have
    never seen it.
    """
    cluster = running_cluster(3, 2)
    behind = [NodeId(3), NodeId(5)]
    cluster.lose = lambda source, target, message: target in behind and isinstance(message, Append)
    propose(cluster, 1, 2, 3, 4, 5)
    assert cluster.run(2_000, lambda: has_voters(cluster, 1, 2, 3, 4, 5))
    assert voters_of(cluster[5]) == (1, 2, 3)
    cluster[1].crash()
    cluster[4].crash()
    cluster.lose = lambda *_: False
    assert cluster.run(10_000, lambda: cluster.leader is not None), (
        "servers 2, 3 and 5 are a majority of five"
    )
    cluster.settle()
    assert voters_of(cluster[5]) == (1, 2, 3, 4, 5)


def test_candidate_contacts_voters_that_it_learns_of_from_a_promise() -> None:
    """Server 3 campaigns with the old set. The promise of server 2 names servers 4 and 5, which 3
    does not know.
    """
    cluster = running_cluster(3, 2)
    cluster.lose = lambda source, target, message: target == 3 and isinstance(message, Append)
    propose(cluster, 1, 2, 3, 4, 5)
    assert cluster.run(2_000, lambda: has_voters(cluster, 1, 2, 3, 4, 5))
    assert voters_of(cluster[3]) == (1, 2, 3)
    cluster[1].crash()
    cluster.lose = lambda *_: False
    cluster[3].node.become_candidate("requested by the test", cluster[3].node.leader_ballot)
    cluster[3].turn()
    assert cluster.run(3_000, lambda: cluster[3].serves), cluster[3].log_lines


def test_removed_server_does_not_disrupt_the_cluster() -> None:
    """The server never learns of its removal, and keeps campaigning."""
    cluster = running_cluster(3, 1)
    cluster.isolate(3)
    propose(cluster, 1, 2, 4)
    assert cluster.run(3_000, lambda: has_voters(cluster, 1, 2, 4))
    ballot = cluster[1].node.leader_ballot
    cluster.heal()
    cluster.cut((1, 3), (2, 3), (4, 3))  # Server 3 can send but not receive.
    cluster.run(20_000)
    assert cluster.leader is cluster[1]
    assert cluster[1].node.leader_ballot == ballot


@pytest.mark.slow
def test_at_most_one_voter_change_is_uncommitted_at_a_time() -> None:
    cluster = CoreCluster(1, learners=4, timing=QUICK)
    seen: list[int] = []

    def check(server: Server) -> None:
        node = server.node
        open_changes = [at for at in node.log.voter_indexes if at > node.commit]
        seen.append(len(open_changes))
        assert len(open_changes) <= 1

    cluster.on_step = check
    cluster.settle()
    cluster.run(8_000)
    assert has_voters(cluster, 1, 2, 3, 4, 5)
    assert 1 in seen


def test_learner_acks_do_not_count_towards_a_commit() -> None:
    cluster = running_cluster(3, 2)
    cluster.cut((2, 1), (3, 1))
    cluster[1].submit(1)
    cluster.run(300)
    acknowledged = [*cluster.messages(AppendAck, 4, 1), *cluster.messages(HeartbeatAck, 4, 1)]
    assert acknowledged[-1].verified == cluster[1].node.log.last_index
    assert cluster.numbers() == []


def test_rejected_promotion_suggests_removing_a_failed_voter() -> None:
    """One of three voters is down, and a fourth server was started to replace it."""
    cluster = running_cluster(3, 1)
    cluster.run(2_000)
    leader = cluster.leader
    assert leader is not None
    leader.change_vote(1, 4, votes=True)
    assert "even number" in leader.responses[1].detail
    assert "or remove" not in leader.responses[1].detail
    cluster[3].crash()
    cluster.run(1_000)
    leader.change_vote(2, 4, votes=True)
    assert "or remove the lagging voter s3" in leader.responses[2].detail
    leader.change_vote(3, 3, votes=False)
    assert cluster.run(1_000, lambda: has_voters(cluster, 1, 2, 4))
