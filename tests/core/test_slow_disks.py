"""Disks that take seconds per sync, such as an SD card, a network drive or a rebuilding RAID.

Slow disks must only delay commits, not prevent them. A disk that completes no write at all must
still end its server's leadership.
"""

from functools import partial

import pytest
from support.core.core_harness import MS, CoreCluster, Server
from support.core.core_harness_server import EPOCH_US
from support.sweeps import sweep

from distinv.config import Timing
from distinv.core import events
from distinv.core.durability import Durability
from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.storage.api import PromiseRecord
from distinv.wire.messages import NominateHint, Prepare, Promise

TIMING = Timing()
SLOW = pytest.mark.parametrize("sync_ms", [1_200, 3_000])


def slow_down(cluster: CoreCluster, sync_ms: int, *ids: int) -> None:
    for server in cluster.servers.values():
        if server.id in ids or not ids:
            server.sync_us = sync_ms * MS


def sell(cluster: CoreCluster, leader: Server, *numbers: int, within_ms: int) -> None:
    """Commit the commands one after another, each within `within_ms`."""
    for number in numbers:
        leader.submit(number)
        sold = partial(_is_last, cluster, number)
        assert cluster.run(within_ms, sold), leader.log_lines[-3:]


def _is_last(cluster: CoreCluster, number: int) -> bool:
    return cluster.numbers()[-1:] == [number]


def leaderships(cluster: CoreCluster) -> int:
    return sum(
        line.startswith("serving clients")
        for each in cluster.servers.values()
        for line in each.log_lines
    )


@pytest.mark.slow
@SLOW
@pytest.mark.parametrize("count", sweep([1, 3, 5], default=2))
def test_cluster_with_only_slow_disks_commits(count: int, sync_ms: int) -> None:
    """Campaigns must get enough time for their promises, and leaders must not step down after a
    second.
    """
    cluster = CoreCluster(count, sync_us=sync_ms * MS)
    assert cluster.run(1_500 + 5 * sync_ms, lambda: cluster.leader is not None)
    leader = cluster.leader
    assert leader is not None
    sell(cluster, leader, *range(10), within_ms=sync_ms + 100)
    assert cluster.leader is leader
    assert leaderships(cluster) == 1


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3, 5])
def test_disks_becoming_slow_cause_no_leader_change(count: int) -> None:
    cluster = CoreCluster(count)
    leader = cluster.elect(1)
    cluster.settle()
    slow_down(cluster, 1_200)
    sell(cluster, leader, *range(10), within_ms=1_300)
    assert cluster.leader is leader


@pytest.mark.slow
def test_disks_becoming_very_slow_cause_at_most_one_leader_change() -> None:
    """The followers' disks seem dead at first, but afterwards their speed is known."""
    cluster = CoreCluster()
    cluster.elect(1)
    cluster.settle()
    slow_down(cluster, 3_000)
    cluster[1].submit(1)
    cluster.run(30_000)
    leader = cluster.leader
    assert leader is not None
    sell(cluster, leader, *range(2, 10), within_ms=3_100)
    assert leaderships(cluster) <= 2


@SLOW
def test_leader_with_the_only_slow_disk_steps_down(sync_ms: int) -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    slow_down(cluster, sync_ms, 1)
    for number in range(3):
        leader.submit(number)
    assert cluster.run(1_100, lambda: not leader.leads)
    assert cluster.run(1_500, lambda: cluster.leader is not None)
    quick = cluster.leader
    assert quick is not None
    sell(cluster, quick, 3, 4, within_ms=10)


@pytest.mark.slow
@SLOW
def test_slow_leader_does_not_step_down_if_a_follower_is_just_as_slow(sync_ms: int) -> None:
    """Without the leader, a quorum needs both followers, and one of them is just as slow."""
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    slow_down(cluster, sync_ms, 1, 2)
    sell(cluster, leader, *range(10), within_ms=sync_ms + 100)
    assert cluster.leader is leader


def test_write_queued_after_another_write_does_not_count_as_slow() -> None:
    """The followers have synced both entries by the time that the leader's disk starts on the
    second.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    slow_down(cluster, 2_000, 1)
    slow_down(cluster, 900, 2, 3)
    leader.submit(1)
    cluster.run(50)
    leader.turn(events.Tick(EPOCH_US + cluster.now))
    assert leader.pending_writes == 2
    cluster.run(5_000)
    assert leader.leads
    assert leaderships(cluster) == 1


@pytest.mark.slow
@SLOW
def test_other_servers_wait_while_the_nominee_writes_its_promise(sync_ms: int) -> None:
    """The other servers learn of the campaign only once that promise is durable, and must not
    compete before then.
    """
    cluster = CoreCluster(5, sync_us=sync_ms * MS)
    cluster.run(20_000)
    leader = cluster.leader
    assert leader is not None
    leader.crash()
    cluster.run(350)
    successor, other, *_ = (each for each in cluster.servers.values() if each is not leader)
    successor.turn(events.Received(other.id, NominateHint("harness")))
    cluster.sent.clear()
    assert cluster.run(1_000 + 3 * sync_ms, lambda: successor.leads)
    assert {source for source, _, message in cluster.sent if isinstance(message, Prepare)} == {
        successor.id
    }


@pytest.mark.slow
@SLOW
def test_failed_campaigns_do_not_block_other_servers_for_long(sync_ms: int) -> None:
    """A server that keeps restarting must not silence the others for a minute each time."""
    cluster = CoreCluster(sync_us=sync_ms * MS)
    cluster.run(20_000)
    cluster.isolate(3)
    server = cluster[3]
    for term in range(50, 60):
        server.turn(events.Received(NodeId(1), Prepare(Ballot(term, NodeId(1)), NO_BALLOT, 1)))
        cluster.run(3_000)
    assert server.node.campaigns.quiet_until - cluster.now < (3_300 + 2 * sync_ms) * MS


def with_a_later_promise(cluster: CoreCluster, leader: Server) -> Server:
    """Return a follower that promised a higher ballot while isolated, and is reachable again."""
    other = next(each for each in cluster.servers.values() if each is not leader)
    cluster.isolate(other.id)
    cluster.run(1_000)
    third = next(each for each in cluster.servers if each not in (leader.id, other.id))
    later = Prepare(Ballot(leader.node.promised.term + 7, NodeId(third)), NO_BALLOT, 1)
    other.turn(events.Received(NodeId(third), later))
    cluster.run(4_000)
    cluster.heal()
    return other


@pytest.mark.slow
@SLOW
def test_new_leader_serves_clients_before_starting_a_higher_ballot(sync_ms: int) -> None:
    """Preparing again takes two writes, during which no client is served."""
    cluster = CoreCluster(sync_us=sync_ms * MS)
    assert cluster.run(1_500 + 5 * sync_ms, lambda: cluster.leader is not None)
    leader = cluster.leader
    assert leader is not None
    other = with_a_later_promise(cluster, leader)
    sell(cluster, leader, 1, within_ms=2 * sync_ms + 100)
    assert leaderships(cluster) == 1
    assert cluster.run(20 * sync_ms, lambda: other.node.leader == leader.id), (
        "the follower must be included eventually"
    )


def renewing(sync_ms: int, *, hangs: bool = False) -> tuple[CoreCluster, Server]:
    """Return five servers, and their leader, which has just begun to write a higher ballot."""
    cluster = CoreCluster(5, sync_us=sync_ms * MS)
    cluster.run(20_000)
    leader = cluster.leader
    assert leader is not None
    with_a_later_promise(cluster, leader)
    leader.stalled = hangs
    assert cluster.run(10 * sync_ms, lambda: not leader.leads)
    return cluster, leader


@pytest.mark.slow
@SLOW
def test_followers_wait_while_the_leader_writes_a_higher_ballot(sync_ms: int) -> None:
    """A follower that lost a competing campaign would reject the leader, and force a new ballot."""
    cluster, leader = renewing(sync_ms)
    followers = [each for each in cluster.servers.values() if each.node.leader == leader.id]
    cluster.run(sync_ms - 10)
    assert [each.node.leader for each in followers] == [leader.id] * 3
    cluster.run(sync_ms + 100)
    assert {each.node.leader for each in cluster.servers.values()} == {leader.id}


@pytest.mark.slow
def test_leader_whose_disk_hangs_while_it_writes_a_higher_ballot_is_replaced() -> None:
    cluster, leader = renewing(1_200, hangs=True)
    assert cluster.run(2_000 + 6 * 1_200, lambda: cluster.leader not in (None, leader))


@SLOW
def test_leader_starts_a_new_ballot_at_once_if_it_lacks_a_quorum(sync_ms: int) -> None:
    cluster = CoreCluster(sync_us=sync_ms * MS)
    cluster[3].crash()
    assert cluster.run(5_000 + 5 * sync_ms, lambda: cluster.leader is not None)
    leader = cluster.leader
    assert leader is not None
    other = cluster[3 - leader.id]
    cluster.isolate(other.id)
    cluster.run(400)
    later = Prepare(Ballot(leader.node.promised.term + 7, NodeId(3)), NO_BALLOT, 1)
    other.turn(events.Received(NodeId(3), later))
    cluster.heal()
    assert cluster.run(1_000 + 3 * sync_ms, lambda: other.node.leader == leader.id)


@pytest.mark.slow
@SLOW
def test_failover_works_on_slow_disks(sync_ms: int) -> None:
    cluster = CoreCluster(sync_us=sync_ms * MS)
    cluster.run(20_000)
    leader = cluster.leader
    assert leader is not None
    leader.crash()
    assert cluster.run(2_000 + 5 * sync_ms, lambda: cluster.leader is not None)
    assert cluster.leader is not leader


@SLOW
@pytest.mark.parametrize("alive", [2, 3])
def test_leadership_transfer_works_on_slow_disks(alive: int, sync_ms: int) -> None:
    """The transfer needs two writes for queued commands and two for promises.

    That exceeds the half second allowed on fast disks. While the successor writes its promise, it
    responds to no leader.
    """
    cluster = CoreCluster(sync_us=sync_ms * MS)
    cluster.run(20_000)
    leader = cluster.leader
    assert leader is not None
    others = [each for each in cluster.servers.values() if each is not leader]
    if alive == 2:
        others.pop().crash()
        cluster.run(1_000)
    leader.submit(1)
    leader.submit(2)
    leader.transfer(1, others[0].id)
    assert cluster.run(1_000 + 5 * sync_ms, lambda: cluster.leader is others[0]), leader.log_lines
    assert leader.responses[1].done
    assert cluster.numbers() == [1, 2]


@pytest.mark.slow
@SLOW
def test_one_voter_grows_to_three_on_slow_disks(sync_ms: int) -> None:
    """Commands arrive continuously, so the leader's disk is never idle."""
    cluster = CoreCluster(1, learners=2, sync_us=sync_ms * MS)
    cluster.run(20_000)
    leader = cluster.leader
    assert leader is not None
    for number in range(200):
        leader.submit(number)
        cluster.run(200)
    assert leader.node.voters == (1, 2, 3)
    assert cluster.leader is leader


# --- dead disks -------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3])
def test_hung_disks_end_the_leadership_within_a_bound(count: int) -> None:
    """The bound applies however slow the disks were before."""
    cluster = CoreCluster(count, sync_us=3_000 * MS)
    cluster.run(20_000)
    leader = cluster.leader
    assert leader is not None
    for server in cluster.servers.values():
        server.stalled = True
    leader.submit(1)
    assert cluster.run(10 * TIMING.disk_stall_us // MS + 100, lambda: not leader.leads)


def test_disk_speed_estimate_is_based_on_recent_writes() -> None:
    """Two slow writes raise the estimate. A single slow write or a hung write does not."""
    durability = Durability(0, hung_us=10_000 * MS)
    lasted_ms = [5, 1_200, 10, 1_300, *[10] * 7, 60_000, 60_000]
    now = 0
    slowest = []
    for write_id, each in enumerate(lasted_ms, start=1):
        durability.record(PromiseRecord(Ballot(write_id, NodeId(1))))
        durability.take_write(0, now)
        now += each * MS
        durability.persisted(write_id, now)
        slowest.append(durability.slowest_us // MS)
    assert slowest == [5, 5, 10, *[1_200] * 6, *[10] * 4]


@pytest.mark.slow
@pytest.mark.parametrize("hang_s", [2, 60])
def test_past_disk_hang_does_not_lengthen_later_timeouts(hang_s: int) -> None:
    """All disks hang and recover, and then a candidate crashes after the others have promised.

    They must wait for the normal campaign timeout, and not for as long as the hang lasted.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    for server in cluster.servers.values():
        server.stalled = True
    leader.submit(1)
    cluster.run(hang_s * 1_000)
    for server in cluster.servers.values():
        server.resume()
    cluster.lose = lambda source, to, message: isinstance(message, Promise)

    assert cluster.run(60_000, lambda: promised_by_all(cluster))
    promised_by_all(cluster)[0].crash()
    cluster.heal()
    assert cluster.run(10_000, lambda: cluster.leader is not None)


def promised_by_all(cluster: CoreCluster) -> list[Server]:
    """Return the candidates whose current ballot both other servers have promised."""
    sent = {
        (source, message.ballot)
        for source, _, message in cluster.sent
        if isinstance(message, Promise)
    }
    return [
        each
        for each in cluster.servers.values()
        if all((peer, each.node.promised) in sent for peer in cluster.servers if peer != each.id)
    ]
