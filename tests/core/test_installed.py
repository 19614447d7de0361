"""The state of the log and the promise after a snapshot has replaced the store."""

from typing import Any

from support.core.core_harness import CoreCluster, voter_set

from distinv.core.events import Installed
from distinv.entry import Ballot, NodeId, Position
from distinv.storage.api import BaseRecord


def snapshot_at(index: int, ballot: Ballot) -> Installed:
    position = Position(index, ballot, b"the hash of that entry, elsewhere"[:16])
    return Installed(BaseRecord(position, 1, 1, Ballot(0, 0), voter_set((1, 2, 3))))


def behind(cluster: CoreCluster) -> Any:
    """Return a follower that is isolated while the leader appends more entries."""
    leader = cluster.elect(1)
    cluster.settle()
    cluster.isolate(3)
    for number in range(1, 4):
        leader.submit(number)
    cluster.run(1_000)
    return cluster[3]


def test_snapshot_discards_a_diverged_log_and_its_durable_index() -> None:
    """Simulator seed 9154: the durable index included entries that no longer existed."""
    cluster = CoreCluster(3)
    follower = behind(cluster)
    leader = cluster[1]
    cluster.isolate(1)
    for number in range(4, 9):
        leader.submit(number)
        leader.turn()
    cluster.run(100)
    last = leader.node.log.last_index
    index = leader.node.commit + 1
    assert index < last
    assert leader.node.durability.durable_index > index
    ballot = Ballot(leader.node.promised.term + 3, 2)
    leader.turn(snapshot_at(index, ballot))
    node = leader.node
    assert (node.log.last_index, node.durability.durable_index, node.commit) == (index,) * 3
    assert follower.node.log.last_index <= last


def test_installing_a_snapshot_raises_the_promised_ballot() -> None:
    """Seed 4855: the log ended above the promise. A server must reject ballots below that of its
    last entry.
    """
    cluster = CoreCluster(3)
    follower = behind(cluster)
    ballot = Ballot(follower.node.promised.term + 3, NodeId(2))
    follower.turn(snapshot_at(follower.node.log.last_index + 5, ballot))
    assert follower.node.promised == ballot
    assert follower.node.leader is None
    follower.node.check()
