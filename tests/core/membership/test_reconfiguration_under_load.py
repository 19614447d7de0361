"""Reconfiguration and the leader's periodic checks under continuous writes and reads."""

from typing import Any

import pytest
from support.core.core_harness import MS, CoreCluster, Server
from support.core.steady_load import repeat_every
from support.core.voter_changes import QUICK, propose, running_cluster, voters_of
from support.sweeps import sweep

from distinv.config import Timing
from distinv.entry import NodeId
from distinv.wire.messages import AppendAck, HeartbeatAck


def write_all_the_time(cluster: CoreCluster) -> None:
    def write(number: int) -> None:
        if cluster.leader is not None:
            cluster.leader.submit(number)

    repeat_every(cluster, 25, write)


def read_all_the_time(cluster: CoreCluster, server: Server) -> None:
    repeat_every(cluster, 20, server.read)


# --- slightly lagging servers -----------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("sync_ms", [30, 100, 200])
def test_learners_with_slower_disks_are_promoted(sync_ms: int) -> None:
    """These learners always hold what was committed a second ago, but never what was committed 50
    ms ago.
    """
    cluster = CoreCluster(1, learners=2)
    leader = cluster.settle()
    for id in (2, 3):
        cluster[id].sync_us = sync_ms * MS
    write_all_the_time(cluster)
    assert cluster.run(9_000, lambda: len(voters_of(leader)) == 3)


def test_learners_are_promoted_if_every_disk_takes_over_a_second() -> None:
    """A sole voter does not wait for the learners, so they are always a write or two behind."""
    cluster = CoreCluster(1, learners=2)
    leader = cluster.settle()
    leader.sync_us = 1_100 * MS
    for id in (2, 3):
        cluster[id].sync_us = 2_400 * MS
    write_all_the_time(cluster)
    assert cluster.run(30_000, lambda: len(voters_of(leader)) == 3)


@pytest.mark.slow
@pytest.mark.parametrize("latency_ms", [20, 40, 310])
def test_learners_with_high_latency_are_promoted(latency_ms: int) -> None:
    cluster = CoreCluster(1, learners=2, latency_us=latency_ms * MS)
    leader = cluster.settle(20_000)
    if latency_ms < 100:
        write_all_the_time(cluster)
    assert cluster.run(15_000, lambda: len(voters_of(leader)) == 3)


@pytest.mark.slow
@pytest.mark.parametrize("at_ms", sweep([0, 300, 700, 900], default=1))
def test_slightly_lagging_learner_replaces_a_removed_voter(at_ms: int) -> None:
    """If the learner were considered not to keep up, three voters would shrink to one."""
    cluster = running_cluster(3, 1, Timing())
    cluster[4].sync_us = 200 * MS
    write_all_the_time(cluster)
    cluster.run(2_000 + at_ms)
    cluster[1].change_vote(7, 3, votes=False, confirmed=False)
    seen = set()
    cluster.run(1_500, lambda: bool(seen.add(voters_of(cluster[1]))))
    assert (1,) not in seen


@pytest.mark.slow
@pytest.mark.parametrize(("usual_ms", "slow_ms"), [(50, 450), (20, 600), (450, 450)])
def test_learners_with_occasionally_slow_disks_are_promoted(usual_ms: int, slow_ms: int) -> None:
    """A slow write must not reset the time for which a learner has kept up."""
    cluster = CoreCluster(1, learners=2)
    leader = cluster.settle()

    def set_disks(number: int) -> None:
        for id in (2, 3):
            cluster[id].sync_us = (usual_ms if number % 4 else slow_ms) * MS

    repeat_every(cluster, 500, set_disks)
    write_all_the_time(cluster)
    assert cluster.run(20_000, lambda: len(voters_of(leader)) == 3)


# --- stalled disks ----------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("at_ms", sweep([0, 300, 600, 900], default=1))
def test_voter_whose_disk_stalled_for_a_second_is_dropped_first(at_ms: int) -> None:
    """When the set shrinks, voters with working disks must keep their votes."""
    cluster = running_cluster(5, 0, Timing())
    write_all_the_time(cluster)
    cluster.run(3_000 + at_ms)
    cluster[2].stalled = True
    cluster.run(1_200)
    cluster[1].change_vote(7, 5, votes=False, confirmed=True)
    cluster.run(1_000)
    assert voters_of(cluster[1]) == (1, 3, 4)


@pytest.mark.parametrize("stood_ms", [2_000, 2_300, 2_600, 2_900, 3_200])
def test_learners_that_crash_during_a_leader_stall_are_not_promoted(stood_ms: int) -> None:
    """The learners responded while the leader's disk was stalled. Those responses are stale when
    the disk recovers.
    """
    cluster = CoreCluster(1, learners=2)
    leader = cluster.settle()
    cluster.run(2_500)
    assert voters_of(leader) == (1,)
    leader.stalled = True
    leader.submit(1)
    cluster.run(stood_ms)
    for gone in (2, 3):
        cluster[gone].crash()
    cluster.run(200)
    leader.resume()
    cluster.run(3_000)
    assert voters_of(leader) == (1,)
    assert cluster.leader is leader


# --- reads must not delay other work ----------------------------------------------------------


def test_leader_forgets_a_removed_server_even_under_constant_reads() -> None:
    cluster = running_cluster(5, 0)
    cluster[1].change_vote(7, 5, votes=False)
    assert cluster.run(5_000, lambda: 7 in cluster[1].responses)
    role: Any = cluster[1].node.role
    cluster[5].crash()
    read_all_the_time(cluster, cluster[1])
    assert cluster.run(5_000, lambda: NodeId(5) not in role.peers)


def test_constant_reads_do_not_delay_a_commit() -> None:
    """Once a voter change commits, the next write has a quorum of the new set and must commit
    too.
    """
    cluster = running_cluster(3, 2)
    cluster[3].crash()
    late = cluster.hold_between(
        lambda source, to, message: source == 2 and isinstance(message, AppendAck | HeartbeatAck)
    )
    propose(cluster, 1, 4, 5)
    cluster.run(100)
    cluster.cut((1, 2))
    cluster[1].submit(1)
    cluster.run(100)
    cluster.cut((2, 1))
    cluster.release(late)
    read_all_the_time(cluster, cluster[1])
    assert cluster.run(5_000, lambda: cluster.numbers() == [1])


def test_pending_vote_change_does_not_delay_reads() -> None:
    """The readiness check starts its own heartbeat round, which reads must not have to wait for."""
    cluster = running_cluster(3, 2, QUICK)
    cluster.run(2_000)
    leader = cluster[1]
    leader.change_vote(7, 4, votes=True)
    leader.change_vote(8, 5, votes=True)
    cluster.run(1)
    began = cluster.now
    leader.read(100)
    assert cluster.run(100, lambda: 100 in leader.ready)
    assert cluster.now - began < 2 * MS


def test_read_on_a_sole_voter_does_not_wait_for_learners() -> None:
    cluster = running_cluster(1, 2, QUICK)
    cluster.run(2_000)
    leader = cluster[1]
    cluster.hold(lambda message: isinstance(message, HeartbeatAck))
    leader.change_vote(7, 2, votes=True)
    leader.change_vote(8, 3, votes=True)
    leader.read(99)
    cluster.run(1)
    leader.read(100)
    assert 100 in leader.ready
