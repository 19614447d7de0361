"""A running cluster with learners, and ways to change and inspect its voters."""

from typing import Any

from attrs import evolve

from distinv.config import Timing
from distinv.entry import NodeId, encode_voters
from support.core.core_harness import MS, CoreCluster, Server, voter_set

QUICK = Timing(autopilot_us=100 * MS, promote_after_us=300 * MS, evict_after_us=5_000 * MS)


def voters_of(server: Server) -> tuple[NodeId, ...]:
    current = server.node.membership.current()
    return current.ids if current is not None else ()


def has_voters(cluster: CoreCluster, *ids: int) -> bool:
    leader = cluster.leader
    return leader is not None and [tuple(each) for each in leader.node.sets] == [ids]


def propose(cluster: CoreCluster, *ids: int) -> None:
    """Make the leader append this voter set immediately, bypassing the autopilot."""
    leader = cluster.leader
    assert leader is not None
    role: Any = leader.node.role
    role.append_voters(encode_voters(voter_set(ids)))
    leader.turn()


def running_cluster(count: int, learners: int, timing: Timing = QUICK) -> CoreCluster:
    """Return a running cluster with `count` voters, and learners that have caught up."""
    cluster = CoreCluster(
        count, learners=learners, timing=evolve(timing, promote_after_us=3_600_000 * MS)
    )
    cluster.elect(1)
    cluster.settle()
    assert cluster.run(10_000, lambda: all(s.node.log.last_index for s in cluster.servers.values()))
    cluster.settle()
    return cluster
