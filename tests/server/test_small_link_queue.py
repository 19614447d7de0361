"""A cluster makes progress on large messages, even if `link_queue_bytes` is far smaller."""

from random import Random

import pytest
from support.server.virtual_cluster import MS, VirtualCluster

from distinv.api import calls, query_builders
from distinv.config import Limits
from distinv.testing.virtual_hosts import MULTICASTS, Server
from distinv.testing.virtual_network import BROADCAST

pytestmark = pytest.mark.slow


def cluster_with(multicast: str = "fanout", **limits: int) -> VirtualCluster:
    cluster = VirtualCluster(3, late=3, limits=Limits(link_queue_bytes=1_000, **limits))
    for server in cluster.servers:
        server.settings.multicast_label = multicast
        server.start(multicast=MULTICASTS[multicast], group=BROADCAST)
    cluster.settle()
    cluster.put_mugs()
    return cluster


def put_large_items(cluster: VirtualCluster, count: int) -> None:
    """Submit commands of 14 kB, all at once, and wait until they have succeeded."""
    submitted = []
    for number in range(count):
        attributes = {"text": Random(number).randbytes(7_000).hex()}
        submitted.append(cluster.till.submit(calls.put_item(f"S{number}", attributes=attributes)))
    for call in submitted:
        assert cluster.ends(call).error is None


def a_follower(cluster: VirtualCluster) -> Server:
    return next(server for server in cluster.servers if not server.serves)


def wait_until_all_have_applied(cluster: VirtualCluster) -> None:
    seq = cluster.leader.machine.seq
    cluster.until(lambda: all(server.machine.seq == seq for server in cluster.servers))


def test_large_commands_are_replicated() -> None:
    cluster = cluster_with()
    put_large_items(cluster, 5)
    wait_until_all_have_applied(cluster)


def test_large_commands_do_not_end_the_group_multicast() -> None:
    cluster = cluster_with("group")
    for _ in range(10):
        cluster.run(100 * MS)
        cluster.put_mugs()
    cluster.recorded = []
    for _ in range(3):
        put_large_items(cluster, 1)
    wait_until_all_have_applied(cluster)
    multicast_bytes = sum(len(data) for _, to, data in cluster.recorded if to == BROADCAST)
    assert multicast_bytes > 3 * 14_000


def test_follower_catches_up_on_large_entries() -> None:
    cluster = cluster_with()
    cluster.isolate(a_follower(cluster))
    put_large_items(cluster, 5)
    cluster.run(3_000 * MS)
    cluster.blocked.clear()
    wait_until_all_have_applied(cluster)


def test_new_leader_pulls_large_entries() -> None:
    cluster = cluster_with()
    _, middle, highest = cluster.servers
    highest.crash()
    leader = cluster.settle()
    assert leader is middle
    put_large_items(cluster, 5)
    seq = leader.machine.seq
    leader.crash()
    highest.start()
    assert cluster.settle() is highest
    assert highest.machine.seq == seq


def test_follower_receives_a_snapshot() -> None:
    cluster = cluster_with(log_keep_entries=1, log_hold_bytes=0)
    follower = a_follower(cluster)
    follower.crash()
    for _ in range(5):
        put_large_items(cluster, 5)
    cluster.until(lambda: cluster.leader.engine.node.log.base.index > 5, 120_000 * MS)
    follower.start()
    wait_until_all_have_applied(cluster)


@pytest.mark.parametrize("queries", [1, 5])
def test_large_answers_arrive_even_if_together_they_overflow_the_queue(queries: int) -> None:
    cluster = cluster_with(
        message_bytes=50_000,
        client_window_bytes=15_000,
        snapshot_chunk_bytes=100,
    )
    put_large_items(cluster, 2)
    asked = [cluster.till.ask(query_builders.list_items()) for _ in range(queries)]
    for call in asked:
        assert cluster.ends(call).error is None
