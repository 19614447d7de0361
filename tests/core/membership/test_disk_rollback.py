"""A server's disk is rolled back to an earlier state, losing its promises and acknowledgements.

If the server continued as the same voter, a majority that includes it might not be a real majority.
An acknowledged sale could be lost, or two leaders could both commit.
"""

from copy import deepcopy
from typing import Any

import pytest
from support.core.core_harness import MS, CoreCluster, InvariantChecker, Server

from distinv.config import Timing
from distinv.core import events
from distinv.core.events import Received
from distinv.entry import Entry
from distinv.storage.memory import MemoryStorage
from distinv.wire.messages import Append, AppendAck, Heartbeat, HeartbeatAck, Prepare, Promise

QUICK = Timing(autopilot_us=100 * MS)


def copy_of(server: Server) -> MemoryStorage:
    """Return a backup of the server's storage."""
    storage = deepcopy(server.storage)
    storage.crash()
    return storage


def roll_back(server: Server, copy: MemoryStorage) -> None:
    if server.alive:
        server.crash()
    server.storage, server.stored = copy, 0
    server.start()


def test_server_that_lost_acknowledged_entries_stops_participating() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    leader.submit(1)
    cluster.settle()
    backup = copy_of(cluster[3])
    leader.submit(2)
    cluster.settle()
    roll_back(cluster[3], backup)
    since = len(cluster.sent)
    assert cluster.run(500, lambda: cluster[3].node.outdated)
    cluster.run(5_000)
    sent = [type(message) for source, _, message in cluster.sent[since:] if source == 3]
    assert not {AppendAck, HeartbeatAck, Promise, Prepare} & set(sent)
    leader.submit(3)
    assert cluster.run(100, lambda: cluster.numbers() == [1, 2, 3])


def test_server_that_lost_only_its_promise_stops_participating() -> None:
    """The log is intact, but the server could help a paused old leader to commit entries that
    conflict with the new leader's.
    """
    cluster = CoreCluster()
    cluster.elect(1)
    cluster.settle()
    before = copy_of(cluster[3])
    cluster.hold_between(
        lambda source, to, message: (
            (source, to) == (2, 3) and isinstance(message, (Append, Heartbeat))
        )
    )
    cluster.elect(2)
    cluster[3].crash()
    cluster._holds.clear()
    roll_back(cluster[3], before)
    assert cluster.run(500, lambda: cluster[3].node.outdated)


def test_server_sends_no_pending_acks_after_detecting_a_disk_rollback() -> None:
    cluster = CoreCluster()
    bootstrap = copy_of(cluster[3])
    leader = cluster.elect(1)
    cluster.settle()
    cluster.isolate(3)
    roll_back(cluster[3], bootstrap)
    cluster[3].stalled = True
    sent = len(cluster.messages(HeartbeatAck, 3))
    for acknowledged in (None, leader.node.log.last_index):
        beat = Heartbeat(leader.node.promised, 1, 1, 0, acknowledged)
        cluster[3].turn(Received(leader.id, beat))
    assert cluster[3].pending_writes == 1
    cluster[3].sync()
    assert cluster[3].node.outdated
    assert len(cluster.messages(HeartbeatAck, 3)) == sent


def test_ordinary_restart_is_not_mistaken_for_a_rollback() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    for number in range(5):
        leader.submit(number)
        cluster[3].restart()
        cluster.run(700)
    cluster.settle()
    assert not any(each.node.outdated for each in cluster.servers.values())


def test_heartbeat_from_an_old_leader_is_not_taken_as_a_disk_rollback() -> None:
    """Entries acknowledged to an earlier leader may have been replaced by a later leader's
    entries.
    """
    cluster = CoreCluster()
    old = cluster.elect(1)
    cluster.settle()
    sent = Heartbeat(old.node.promised, 1, 99, 0, 99)
    cluster.elect(2)
    cluster.settle()
    cluster[3].turn(events.Received(old.id, sent))
    assert not cluster[3].node.outdated


# --- replacing the old id with the new id --------------------------------------------------------


def roll_back_after_a_sale() -> CoreCluster:
    """Roll back server 3 while sale 1 is only on servers 1 and 3. Server 3 then returns with id
    4.
    """
    cluster = CoreCluster(3, learners=1, timing=QUICK)
    cluster[4].crash()
    leader = cluster.elect(1)
    cluster.settle()
    backup = copy_of(cluster[3])
    cluster.cut((1, 2), (2, 1), (3, 2), (2, 3))
    leader.submit(1)
    assert cluster.run(100, lambda: cluster.numbers() == [1])
    cluster[3].crash()
    cluster.heal()
    cluster.lose = lambda source, to, message: to == 2 and isinstance(message, Append)
    roll_back(cluster[3], backup)
    assert cluster.run(500, lambda: cluster[3].node.outdated)
    cluster[3].crash()
    cluster[4].start()
    cluster[4].node.server_name = "s3"
    return cluster


def test_voter_is_replaced_only_after_a_majority_has_the_last_write() -> None:
    """Otherwise the new voter and the voter that lacks the sale would form a majority."""
    cluster = roll_back_after_a_sale()
    cluster.run(5_000)
    assert [*cluster[1].node.sets] == [(1, 2, 3), (1, 2, 4)], (
        "the change needs a majority of each set"
    )
    cluster.heal()
    assert cluster.run(5_000, lambda: [*cluster[2].node.sets] == [(1, 2, 4)])
    cluster.settle()
    cluster[1].crash()
    assert cluster.run(5_000, lambda: cluster.leader is not None)
    assert cluster.leader is not None
    cluster.leader.submit(2)
    assert cluster.run(500, lambda: cluster.numbers() == [1, 2])


@pytest.mark.slow
@pytest.mark.parametrize("knows", [2, 4])
def test_write_survives_a_leader_crash_while_a_voter_is_being_replaced(knows: int) -> None:
    """Only one of the other servers has seen the swap.

    They are a majority of the new set only, so no leader that lacks the sale can be elected before
    the old leader returns.
    """
    cluster = roll_back_after_a_sale()
    cluster.heal()
    cluster.lose = lambda source, to, message: to not in (1, knows) and isinstance(message, Append)
    cluster.run(3_000, lambda: cluster[1].node.voters_index > 1)
    cluster[1].crash()
    cluster.heal()
    cluster.run(5_000)
    cluster[1].start()
    leader = cluster.settle()
    leader.submit(2)
    assert cluster.run(500, lambda: cluster.numbers() == [1, 2])
    # A later leader cannot tell that the new id is a recent replacement, so it waits longer.
    assert cluster.run(35_000, lambda: cluster.leader and cluster.leader.node.voters == (1, 2, 4))


@pytest.mark.slow
@pytest.mark.parametrize("apart_ms", [0, 300, 2_000])
def test_cluster_keeps_a_quorum_if_two_of_three_disks_are_rolled_back(apart_ms: int) -> None:
    """Both disks had reported a sync too early when the power failed.

    If both servers gave up their votes, no quorum could reassign them, and the leader could never
    commit again although it has every entry.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    leader.submit(1)
    cluster.settle()
    early = {number: copy_of(cluster[number]) for number in (2, 3)}
    leader.submit(2)
    cluster.settle()
    for number in early:
        cluster[number].crash()
    for number, copy in early.items():
        roll_back(cluster[number], copy)
        cluster.run(apart_ms)
    cluster.run(5_000)
    assert sum(cluster[number].node.outdated for number in early) < 2
    assert cluster.leader is not None
    cluster.leader.submit(3)
    assert cluster.run(5_000, lambda: cluster.numbers() == [1, 2, 3])


# --- undetectable rollbacks ----------------------------------------------------------------------


class NoChecks(InvariantChecker):
    """A witness that checks nothing, for scenarios in which acknowledged data is already lost."""

    def on_send(self, server: Server, message: Any) -> None: ...
    def on_step(self, server: Server) -> None: ...
    def on_commit(self, server: Server, before: int, index: int) -> None: ...
    def on_applied(self, server: Server, entry: Entry) -> None: ...


@pytest.mark.parametrize("first", [1, 3])
@pytest.mark.parametrize("seed", range(3))
def test_server_with_a_conflicting_history_does_not_block_the_majority(
    first: int, seed: int
) -> None:
    """Server 3 is rolled back while server 1 is down, so servers 2 and 3 lack the latest sales.

    When server 1 returns, the conflict must be logged and must not prevent the others from having a
    leader.
    """
    cluster = CoreCluster(3, seed=seed)
    backup = copy_of(cluster[3])
    cluster.isolate(2)
    leader = cluster.elect(first)
    for number in range(3):
        leader.submit(number)
        cluster.run(20)
    assert cluster.numbers() == [0, 1, 2]
    cluster[1].stored = cluster[1].applied
    cluster[1].crash()
    cluster.heal()
    cluster.checker = NoChecks()
    roll_back(cluster[3], backup)
    assert cluster.run(8_000, lambda: cluster.leader is not None)
    for number in range(6):
        assert cluster.leader is not None
        cluster.leader.submit(number)
        cluster.run(50)
    cluster[1].start()
    cluster.run(10_000)
    assert cluster.leader in (cluster[2], cluster[3])
    before = cluster.leader.applied
    cluster.leader.submit(7)
    assert cluster.run(1_000, lambda: min(cluster[2].applied, cluster[3].applied) > before)
    logged = [
        line
        for each in cluster.servers.values()
        for line in each.log_lines
        if "contradicts" in line
    ]
    assert logged
