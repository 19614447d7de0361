"""A busy leader sends entries in batches to the followers that no quorum needs."""

from itertools import count

import pytest
from support.core.core_harness import MS, CoreCluster, Server

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.election.bully import Bully
from distinv.entry import Ballot, NodeId
from distinv.wire.messages import Append, AppendMismatch, Heartbeat, PreVote, PreVoteReply

HOLD_US = Timing().append_hold_us
ROUND_TRIP_US = 300
"""Time to send an entry, sync it and acknowledge it, in the harness."""
PERIOD = HOLD_US // ROUND_TRIP_US + 1
"""Number of commands that one caller commits in a period."""
_NUMBERS = count()


def sell(cluster: CoreCluster, leader: Server, times: int = 1) -> list[int]:
    """Commit one command after the other, and return the time that each took."""
    took = []
    for _ in range(times):
        began = cluster.now
        leader.submit(next(_NUMBERS))
        assert cluster.run(1_000, lambda: leader.applied == leader.node.log.last_index)
        took.append(cluster.now - began)
    return took


def busy(cluster: CoreCluster, spare: int = 3) -> Server:
    """Elect server 1, and return it while it holds entries back from the server `spare`."""
    cluster[spare].sync_us += 10
    leader = cluster.elect(1)
    cluster.run(2 * HOLD_US // MS)
    sell(cluster, leader, PERIOD + 5)
    assert cluster[spare].node.log.last_index == leader.node.log.last_index - 4
    return leader


@pytest.mark.slow
@pytest.mark.parametrize(("voters", "learners"), [(3, 0), (4, 0), (5, 0), (1, 1), (2, 1)])
def test_only_a_quorum_gets_one_message_per_entry(voters: int, learners: int) -> None:
    cluster = CoreCluster(voters, learners=learners)
    leader = cluster.elect(1)
    cluster.settle()
    cluster.sent.clear()
    assert max(sell(cluster, leader, 7 * PERIOD)) <= ROUND_TRIP_US + 10
    cluster.settle()
    sent = [cluster.messages(Append, to=peer) for peer in range(2, voters + learners + 1)]
    assert [sum(len(each.entries) for each in one) for one in sent] == [7 * PERIOD] * len(sent)
    assert sum(len(one) > 3.5 * PERIOD for one in sent) == voters // 2
    assert not cluster.messages(AppendMismatch)


def test_nothing_is_held_back_once_a_multicast_strategy_is_used() -> None:
    cluster = CoreCluster(3)
    leader = busy(cluster)
    leader.node.multicast = "group"
    sell(cluster, leader, 3)
    assert cluster[3].node.log.last_index == leader.node.log.last_index


@pytest.mark.parametrize("pause_ms", [16, 120])
def test_light_load_holds_nothing_back(pause_ms: int) -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    for _ in range(10):
        cluster.run(pause_ms)
        sell(cluster, leader)
        assert len({each.node.log.last_index for each in cluster.servers.values()}) == 1


def test_two_hundred_orders_a_second_are_batched() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    for _ in range(24):
        cluster.run(5)
        sell(cluster, leader)
    assert max(len(each.entries) for each in cluster.messages(Append)) >= 6


@pytest.mark.slow
@pytest.mark.parametrize("sync_us", [2 * MS, 200 * MS])
def test_commands_share_an_entry_while_a_commit_is_pending_but_not_for_long(sync_us) -> None:
    cluster = CoreCluster()
    leader = busy(cluster)
    cluster[2].sync_us, log = sync_us, leader.node.log
    before, began = log.last_index, cluster.now
    leader.submit(next(_NUMBERS))
    cluster.run(1)
    for _ in range(3):
        leader.submit(next(_NUMBERS))
    assert cluster.run(100, lambda: not leader.node.role.queued)
    assert log.last_index == before + 2
    assert cluster.now - began <= min(sync_us, HOLD_US // 8) + ROUND_TRIP_US


@pytest.mark.slow
def test_nothing_is_held_back_after_a_pause() -> None:
    cluster = CoreCluster()
    leader = busy(cluster)
    cluster.run(3 * HOLD_US // MS)
    sell(cluster, leader, 3)
    assert cluster[3].node.log.last == leader.node.log.last


def test_entry_without_commands_is_not_held_back() -> None:
    cluster = CoreCluster()
    leader = busy(cluster)
    leader.turn(events.AppendNoop())
    assert cluster.run(1, lambda: cluster[3].node.log.last == leader.node.log.last)


def test_held_entries_arrive_although_nothing_follows() -> None:
    cluster = CoreCluster()
    leader = busy(cluster)
    cluster.run(HOLD_US // MS)
    assert cluster[3].applied == leader.applied


def test_death_of_the_fast_follower_delays_one_commit() -> None:
    cluster = CoreCluster()
    leader = busy(cluster)
    cluster[2].crash()
    first, *later = sell(cluster, leader, 100)
    assert first <= HOLD_US // 4 + 2 * ROUND_TRIP_US
    assert max(later) < 2 * ROUND_TRIP_US


def test_followers_are_chosen_only_after_they_have_answered_in_this_period() -> None:
    cluster = CoreCluster()
    leader = busy(cluster)
    cluster[2].crash()
    cluster.run(HOLD_US // MS + 1)
    leader.submit(next(_NUMBERS))
    assert sell(cluster, leader)[0] < 3 * ROUND_TRIP_US


@pytest.mark.slow
@pytest.mark.parametrize("sync_us", [500, 4 * MS, 200 * MS])
def test_fast_follower_that_slows_down_is_replaced(sync_us: int) -> None:
    cluster = CoreCluster()
    leader = busy(cluster)
    cluster[2].sync_us = sync_us
    lost_us = sum(sell(cluster, leader, 200)) - 200 * ROUND_TRIP_US
    assert lost_us < 1.5 * HOLD_US


def test_read_on_the_spare_follower_does_not_wait_for_the_batch() -> None:
    cluster = CoreCluster()
    leader = busy(cluster)
    cluster[3].turn(events.Read(1))
    assert cluster.run(1, lambda: cluster[3].applied == leader.applied)


def test_transfer_to_the_spare_follower_does_not_wait_for_the_batch() -> None:
    cluster = CoreCluster()
    busy(cluster).transfer(1, 3)
    assert cluster.run(2, lambda: cluster[3].serves)


def test_stopping_leader_sends_the_held_entries() -> None:
    cluster = CoreCluster()
    leader = busy(cluster)
    for server in cluster.servers.values():
        server.turn(events.Stopping())
    assert cluster.run(1, lambda: cluster[3].node.log.last == leader.node.log.last)


@pytest.mark.slow
def test_batch_is_limited_in_size() -> None:
    cluster = CoreCluster(limits=Limits(pull_bytes=100))
    sell(cluster, cluster.elect(1), 3 * PERIOD)
    sizes = [[len(entry.payload) for entry in each.entries] for each in cluster.messages(Append)]
    assert max(map(len, sizes)) > 1
    assert max(map(sum, sizes)) <= 100


def failover_us(hold_us: int, spare: int, sales: int) -> int:
    cluster = CoreCluster(election=Bully, timing=Timing(append_hold_us=hold_us))
    cluster[spare].sync_us += 10
    leader = cluster.elect(1)
    cluster.run(2 * HOLD_US // MS)
    sell(cluster, leader, PERIOD + sales)
    committed, began = cluster.numbers(), cluster.now
    leader.crash()
    assert cluster.run(3_000, lambda: cluster.leader is not None)
    assert cluster.numbers() == committed
    return cluster.now - began


@pytest.mark.slow
@pytest.mark.parametrize("spare", [2, 3])
@pytest.mark.parametrize("sales", [5, 100, PERIOD - 1])
def test_failover_takes_at_most_one_more_round_trip(spare: int, sales: int) -> None:
    # The spare follower last heard the leader earlier than the other, so it suspects the leader
    # first, and its pre-vote is denied. It must not have to wait for its next retry.
    assert failover_us(HOLD_US, spare, sales) <= failover_us(0, spare, sales) + ROUND_TRIP_US


def test_old_pre_vote_is_not_answered_again() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.sent.clear()
    cluster[2].turn(events.Received(NodeId(3), PreVote(7, Ballot(9, NodeId(3)), 1)))
    leader.crash()
    assert cluster.run(400, lambda: cluster[2].node.leader is None)
    assert [each.granted for each in cluster.messages(PreVoteReply, source=2)] == [False]


# --- reads ----------------------------------------------------------------------------------------


def read(cluster: CoreCluster, leader: Server, times: int) -> list[int]:
    took = []
    for _ in range(times):
        began = cluster.now
        leader.read(next(_NUMBERS))
        assert cluster.run(1_000, lambda: not leader.node.role.reads.waiting)
        took.append(cluster.now - began)
    return took


@pytest.mark.slow
@pytest.mark.parametrize(("voters", "learners"), [(3, 0), (5, 0), (2, 1)])
def test_only_a_quorum_confirms_each_read_and_all_get_heartbeats(voters, learners) -> None:
    cluster = CoreCluster(voters, learners=learners)
    leader = cluster.elect(1)
    cluster.settle()
    cluster.sent.clear()
    beats = sum(read(cluster, leader, 1_000)) // Timing().heartbeat_us
    sent = [len(cluster.messages(Heartbeat, to=peer)) for peer in range(2, voters + learners + 1)]
    assert sum(sent) < 1_000 * (voters // 2) + 50
    assert min(sent) >= beats > 2


def test_death_of_the_confirming_follower_delays_one_read() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    read(cluster, leader, 3)
    (fastest,) = leader.node.role.reads.fastest
    cluster[fastest].crash()
    first, *later = read(cluster, leader, 20)
    assert first <= Timing().read_round_us + ROUND_TRIP_US
    assert max(later) <= ROUND_TRIP_US
