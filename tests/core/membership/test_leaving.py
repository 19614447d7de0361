"""Servers that leave or are removed, one or several at a time, while clients write and read."""

from typing import Any

import pytest
from support.core.core_harness import MS, CoreCluster, Server
from support.core.steady_load import repeat_every, write_as_clients_do
from support.core.voter_changes import running_cluster, voters_of
from support.sweeps import sweep

from distinv.config import Timing
from distinv.core import events
from distinv.entry import NodeId
from distinv.server.admin.leaving import Leaving
from distinv.wire.messages import Removed


def leave(cluster: CoreCluster, id: int, after_ms: int = 0) -> None:
    """Make the server ask the current leader to remove it, retrying until it has no vote."""
    server = cluster[id]
    leaving = Leaving(server.node, cluster.timing)
    waits_for: list[tuple[Server, int]] = []

    def check() -> None:
        for leader, request_id in waits_for:
            answer = leader.responses.get(request_id)
            if answer is not None and not answer.done:
                leaving.on_rejected(answer.detail, answer.detail)
        waits_for[:] = [each for each in waits_for if each[1] not in each[0].responses]
        if leaving.on_deadline(cluster.now) is not None and server.alive:
            leader, request_id = cluster[server.node.leader], cluster.now * 10 + id
            waits_for.append((leader, request_id))
            order = events.VoteChange(request_id, server.id, votes=False, stop=True)
            cluster.after(0 if leader is server else cluster.latency_us, leader.turn, order)
        cluster.after(10 * MS, check)

    def begin() -> None:
        leaving.begin(cluster.now)
        check()

    cluster.after(after_ms * MS, begin)


def may_stop(cluster: CoreCluster, id: int) -> bool:
    return any(each.stop for each in cluster.messages(Removed, to=id))


def terms(cluster: CoreCluster) -> int:
    return max([server.node.promised.term for server in cluster.servers.values()])


@pytest.mark.slow
@pytest.mark.parametrize("apart_ms", sweep([17, 0, 3, 10, 25, 33, 40, 49], default=1))
@pytest.mark.parametrize("leaving", [(1, 3), (3, 1), (1, 2, 3)])
def test_servers_leaving_together_do_not_pass_leadership_around(
    leaving: tuple[int, ...], apart_ms: int
) -> None:
    cluster = running_cluster(3, 3, Timing())
    cluster[2].sync_us = 30 * MS
    write_as_clients_do(cluster)
    cluster.run(3_000)
    for number, id in enumerate(leaving):
        leave(cluster, id, number * apart_ms)

    def done() -> bool:
        return cluster.leader is not None and not {*leaving} & {*voters_of(cluster.leader)}

    assert cluster.run(20_000, done)


@pytest.mark.slow
@pytest.mark.parametrize("at_ms", sweep([3_000, 3_200, 3_600, 3_800], default=1))
def test_learner_whose_disk_just_stalled_is_not_promoted(at_ms: int) -> None:
    cluster = CoreCluster(1, learners=2)
    leader = cluster.settle()
    write_as_clients_do(cluster)
    cluster.run(at_ms)
    assert voters_of(leader) == (1,)
    for id in (2, 3):
        cluster[id].stalled = True
    cluster.run(10_000)
    assert cluster.leader is leader


@pytest.mark.slow
def test_learner_with_a_dead_disk_is_not_promoted_in_an_idle_cluster() -> None:
    cluster = CoreCluster(1, learners=2)
    leader = cluster.settle()
    cluster.run(1_000)
    for id in (2, 3):
        cluster[id].stalled = True
    cluster.run(10_000)
    assert cluster.leader is leader


def test_unconfirmed_removal_does_not_shrink_three_voters_to_one() -> None:
    """The learner that was to replace the voter has just crashed."""
    cluster = running_cluster(3, 1, Timing())
    cluster.run(3_000)
    cluster[4].crash()
    cluster[1].change_vote(7, 3, votes=False, confirmed=False)
    cluster.run(3_000)
    assert voters_of(cluster[1]) == (1, 2, 3)
    cluster[1].change_vote(8, 3, votes=False, confirmed=False)
    assert cluster[1].responses[8].detail.startswith("this would leave only one voter")


@pytest.mark.parametrize("slow_ms", [10, 30, 100])
def test_expiry_ticks_do_not_delay_a_leadership_transfer(slow_ms: int) -> None:
    cluster = running_cluster(3, 0, Timing())
    cluster[2].sync_us = slow_ms * MS

    def expire(number: int) -> None:
        if cluster.leader is not None:
            cluster.leader.turn(events.Tick(cluster.leader.node.log.last_time_us + 1))

    repeat_every(cluster, 20, expire)
    cluster.run(3_000)
    cluster[1].transfer(5, 2)
    assert cluster.run(3_000, lambda: cluster.leader is cluster[2])


@pytest.mark.slow
def test_learner_replaces_a_crashed_voter_when_the_set_shrinks() -> None:
    cluster = running_cluster(5, 1, Timing())
    write_as_clients_do(cluster)
    cluster.run(3_000)
    cluster[3].crash()
    cluster.run(1_000)
    cluster[1].change_vote(7, 4, votes=False)
    cluster[1].change_vote(8, 5, votes=False)
    cluster.run(4_000)
    assert voters_of(cluster[1]) == (1, 2, 6)


@pytest.mark.parametrize("away", [(2, 1), (3, 1)])
@pytest.mark.parametrize("after_ms", [100, 300, 900])
def test_leaving_leader_never_becomes_the_only_voter(away: tuple[int, int], after_ms: int) -> None:
    """If the leader were the only voter even briefly, its crash would leave the remaining server
    without a cluster.
    """
    cluster = running_cluster(3, 0, Timing())
    cluster.run(3_000)
    for id in away:
        cluster[1].change_vote(id, id, votes=False)
    cluster.run(after_ms)
    cluster[1].crash()
    assert cluster.run(15_000, lambda: cluster.leader is not None)


@pytest.mark.parametrize("sync_ms", sweep([450, 700, 430, 490, 500, 900], default=2))
def test_voter_set_does_not_shrink_if_the_replacement_has_a_slow_disk(sync_ms: int) -> None:
    """In an idle cluster the removal must finish and keep three voters, with syncs below or above
    half a second.
    """
    cluster = running_cluster(3, 1, Timing())
    cluster[4].sync_us = sync_ms * MS
    cluster.run(3_000)
    leave(cluster, 3)
    seen = set()
    cluster.run(10_000, lambda: bool(seen.add(voters_of(cluster[1]))))
    assert seen == {(1, 2, 3), (1, 2, 4)}


@pytest.mark.slow
def test_brief_disk_stall_of_a_replacement_does_not_shrink_the_set() -> None:
    cluster = running_cluster(3, 1, Timing())
    write_as_clients_do(cluster)
    cluster.run(3_000)
    cluster[4].stalled = True
    cluster.after(700 * MS, cluster[4].resume)
    leave(cluster, 3, 100)
    seen = set()
    cluster.run(5_000, lambda: bool(seen.add(voters_of(cluster[1]))))
    assert seen == {(1, 2, 3), (1, 2, 4)}


@pytest.mark.parametrize("apart_ms", sweep([17, 5, 34, 49], default=1))
def test_two_leaving_servers_do_not_transfer_leadership_to_each_other(apart_ms: int) -> None:
    """Each new leader receives its own leave request before that of the other server."""
    cluster = CoreCluster(3, learners=1, preempt=True, timing=Timing())
    cluster.elect(3)
    cluster.settle()
    write_as_clients_do(cluster)
    cluster.run(3_000)
    leave(cluster, 3)
    leave(cluster, 2, apart_ms)

    def done() -> bool:
        return cluster.leader is not None and not {2, 3} & {*voters_of(cluster.leader)}

    assert cluster.run(10_000, done)
    assert cluster.leader.node.promised.term < 5


@pytest.mark.slow
def test_leadership_is_not_transferred_to_a_server_being_removed() -> None:
    """That server would lead without a vote. If it crashed instead, the leader would fail after
    dropping it.
    """
    cluster = running_cluster(5, 0, Timing())
    for server in cluster.servers.values():
        server.sync_us = 100 * MS
    for number in range(20):
        cluster[1].submit(number)
        cluster.run(300)
    cluster[5].sync_us = 400 * MS
    cluster[1].change_vote(7, 5, votes=False, confirmed=True)
    changes = cluster[1].node.role.changes
    assert cluster.run(3_000, lambda: changes.in_progress)
    cluster[1].transfer(8, 5)
    assert "has no vote and cannot lead" in cluster[1].responses[8].detail
    cluster[1].transfer(9, None)
    assert cluster.run(
        3_000, lambda: cluster.leader is not None and cluster.leader is not cluster[1]
    )
    assert cluster.leader is not cluster[5]


@pytest.mark.slow
@pytest.mark.parametrize("sync_ms", sweep([100, 300, 0, 30, 200], default=2))
def test_preferred_leader_can_leave_with_slow_disks(sync_ms: int) -> None:
    """Its leave request can reach the successor before that serves. It must not regain leadership
    before it retries.
    """
    cluster = CoreCluster(3, preempt=True, timing=Timing())
    for server in cluster.servers.values():
        server.sync_us = sync_ms * MS
    cluster.elect(1)
    cluster.settle()
    write_as_clients_do(cluster)
    cluster.run(6_000)
    leave(cluster, 3)
    assert cluster.run(
        10_000, lambda: cluster.leader is not None and 3 not in voters_of(cluster.leader)
    )


# --- restarts after the old voters have left ------------------------------------------------------


@pytest.mark.slow
def test_promoted_learner_can_restart_after_the_old_voter_has_left() -> None:
    """The log itself must prove that the change is committed, or the server would wait for the old
    voter forever.
    """
    cluster = running_cluster(1, 1, Timing())
    write_as_clients_do(cluster)
    cluster.run(3_000)
    cluster[2].compact()
    leave(cluster, 1)
    assert cluster.run(5_000, lambda: cluster.leader is cluster[2] and may_stop(cluster, 1))
    cluster[1].crash()
    cluster[2].restart()
    assert cluster.run(20_000, lambda: cluster.leader is cluster[2])


@pytest.mark.slow
def test_new_voters_survive_a_power_cut_after_the_old_voters_leave() -> None:
    cluster = running_cluster(3, 3, Timing())
    cluster.run(3_000)
    for id in (4, 5, 6):
        cluster[id].compact()
    for id in (1, 2, 3):
        leave(cluster, id)
    assert cluster.run(10_000, lambda: all(may_stop(cluster, id) for id in (1, 2, 3)))
    for server in cluster.servers.values():
        server.crash()
    for id in (4, 5, 6):
        cluster[id].start()
    assert cluster.run(20_000, lambda: cluster.leader is not None)


# --- permission to stop ---------------------------------------------------------------------------


def test_leader_leaving_a_two_server_cluster_is_allowed_to_stop() -> None:
    cluster = running_cluster(1, 1, Timing())
    cluster.run(3_000)
    leave(cluster, 1)
    assert cluster.run(10_000, lambda: cluster.leader is cluster[2] and may_stop(cluster, 1))


def test_already_removed_server_is_allowed_to_stop_when_it_leaves() -> None:
    cluster = running_cluster(5, 0, Timing())
    cluster.run(3_000)
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(3_000, lambda: 7 in cluster[1].responses)
    leave(cluster, 5)
    assert cluster.run(10_000, lambda: may_stop(cluster, 5))


@pytest.mark.slow
def test_leader_without_a_vote_can_still_leave() -> None:
    """Its request must not be rejected as coming from an unknown server."""
    cluster = running_cluster(1, 1, Timing())
    for server in cluster.servers.values():
        server.sync_us = 300 * MS
    write_as_clients_do(cluster)
    cluster.run(3_000)
    leave(cluster, 1)
    assert cluster.run(10_000, lambda: may_stop(cluster, 1))


def test_repeating_a_removal_request_does_not_undo_its_confirmation() -> None:
    cluster = running_cluster(3, 1, Timing())
    cluster.run(3_000)
    changes: Any = cluster[1].node.role.changes
    cluster[1].change_vote(7, 3, votes=False, confirmed=True)
    cluster[1].change_vote(8, 3, votes=False, confirmed=False)
    assert NodeId(3) not in changes._unconfirmed


# --- leadership does not go back and forth --------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(("learners", "latency_ms"), [(0, 1), (1, 15)])
def test_leadership_is_stable_when_all_voters_ask_to_leave(learners: int, latency_ms: int) -> None:
    cluster = CoreCluster(3, learners=learners, latency_us=latency_ms * MS)
    if not learners:
        cluster.announce()
    write_as_clients_do(cluster)
    cluster.elect(1)
    for id in (1, 2, 3):
        leave(cluster, id)
    cluster.run(12_000)
    assert terms(cluster) < 7


@pytest.mark.slow
def test_leader_can_leave_although_a_voter_has_a_wrong_clock() -> None:
    cluster = CoreCluster(3)
    cluster.announce()
    cluster[2].skew_us = 20_000 * MS
    cluster[2].restart()
    cluster.elect(3)
    write_as_clients_do(cluster)
    cluster.run(3_000)
    leave(cluster, 3)
    cluster.run(10_000)
    assert terms(cluster) < 6
    assert 3 not in voters_of(cluster.leader)


@pytest.mark.slow
def test_preempt_skips_the_highest_id_if_its_clock_is_wrong() -> None:
    cluster = CoreCluster(3, preempt=True)
    cluster[3].skew_us = 20_000 * MS
    cluster[3].restart()
    cluster.elect(2)
    write_as_clients_do(cluster)
    cluster.run(30_000)
    assert terms(cluster) < 6


@pytest.mark.slow
def test_transfer_to_the_last_remaining_server_allows_for_a_slow_disk() -> None:
    """A timeout based only on the leader's fast disk would always be too short."""
    cluster = running_cluster(3, 0, Timing())
    cluster[3].sync_us = 490 * MS
    write_as_clients_do(cluster)
    cluster.run(3_000)
    leave(cluster, 1)
    leave(cluster, 2)
    assert cluster.run(
        30_000, lambda: cluster.leader is cluster[3] and voters_of(cluster[3]) == (3,)
    )
