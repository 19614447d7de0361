"""Clusters whose servers use different plugins.

The leader passes a follower to its multicast strategy only if the follower uses the same one.
"""

from collections.abc import Iterable, Sequence

import pytest
from support.server.virtual_cluster import MS, VirtualCluster, status

from distinv.api import calls
from distinv.entry import NodeId
from distinv.multicast.api import Deliver, MulticastAction, MulticastContext, Unicast
from distinv.multicast.fanout import Fanout, fanout
from distinv.multicast.group import group
from distinv.testing.virtual_hosts import Server


class Framed(Fanout):
    """A strategy whose messages no other strategy can read."""

    def __init__(self, context: MulticastContext) -> None:
        self.audience: set[NodeId] = set()
        """The recipients of the latest message."""
        self.broken = False

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Iterable[MulticastAction]:
        self.audience = set(peers)
        return [Unicast(peer, b"F" + body) for peer in peers]

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[MulticastAction]:
        assert not self.broken
        return [Deliver(source, body[1:])] if body[:1] == b"F" else []


MULTICASTS = {"framed": Framed, "fanout": fanout, "group": group}


def start(server: Server, multicast: str) -> None:
    server.settings.multicast_label = multicast
    server.start(multicast=MULTICASTS[multicast])


def cluster_of(*multicasts: str) -> VirtualCluster:
    """Start a cluster whose leader uses the first multicast. Further servers are learners."""
    cluster = VirtualCluster(len(multicasts), late=len(multicasts))
    cluster.servers[:3] = cluster.servers[2::-1]  # The highest id wins the election.
    for server, multicast in zip(cluster.servers, multicasts):
        start(server, multicast)
    assert cluster.settle() is cluster.servers[0]
    cluster.put_mugs()
    return cluster


def strategy_of(server: Server) -> Framed:
    strategy = server.engine.multicaster.strategy
    assert isinstance(strategy, Framed)
    return strategy


def replicate(cluster: VirtualCluster, within_us: int = 20 * MS) -> None:
    """Check that a command reaches every server long before the leader would resend it."""
    cluster.till.submit(calls.receive({"mug": 1}))
    index = cluster.leader.engine.node.log.last_index + 1
    cluster.until(lambda: all(status(s).last_index >= index for s in cluster.servers), within_us)


def wait_for_followers(cluster: VirtualCluster) -> None:
    """Let servers join and catch up, and let a few heartbeats pass."""
    cluster.run(1_000 * MS)


@pytest.mark.slow
@pytest.mark.parametrize(
    "multicasts",
    [
        "framed fanout fanout",
        "framed framed group",
        "group framed framed",
        "fanout framed group",
    ],
)
def test_mixed_multicasts_replicate_without_delay(multicasts: str) -> None:
    cluster = cluster_of(*multicasts.split())
    for _ in range(5):
        replicate(cluster)


@pytest.mark.slow
def test_strategy_serves_only_the_servers_that_use_it() -> None:
    cluster = cluster_of("framed", "framed", "fanout", "framed")
    leader, same, _, learner = cluster.servers
    wait_for_followers(cluster)
    replicate(cluster)
    assert strategy_of(leader).audience == {same.id, learner.id}


@pytest.mark.slow
def test_new_leader_with_another_multicast_serves_without_delay() -> None:
    cluster = cluster_of("fanout", "framed", "fanout")
    successor = cluster.servers[1]
    cluster.leader.engine.transfer(successor.id, cluster.now)
    cluster.leader.wake()
    cluster.until(lambda: successor.serves, 20 * MS)


@pytest.mark.slow
def test_leader_follows_a_rolling_change_of_multicast() -> None:
    cluster = cluster_of("framed", "framed", "framed")
    leader, same, changing = cluster.servers
    for multicast, audience in ("fanout", {same.id}), ("framed", {same.id, changing.id}):
        changing.crash()
        start(changing, multicast)
        wait_for_followers(cluster)
        replicate(cluster)
        assert strategy_of(leader).audience == audience


@pytest.mark.slow
def test_follower_whose_multicast_failed_is_served_over_its_link() -> None:
    cluster = cluster_of("framed", "framed", "framed")
    failing = cluster.servers[1]
    strategy_of(failing).broken = True
    cluster.till.submit(calls.receive({"mug": 1}))
    wait_for_followers(cluster)
    replicate(cluster)
    assert [status(each).multicast_failed for each in cluster.servers] == [False, True, False]
    assert status(failing).multicast == "framed"


@pytest.mark.parametrize("survivors", ["bully ring", "ring bully"])
def test_servers_with_different_elections_replace_a_failed_leader(survivors: str) -> None:
    cluster = VirtualCluster(3, late=3)
    for server, election in zip(cluster.servers, [*survivors.split(), "bully"]):
        server.settings.election_label = election
        server.start()
    cluster.settle().crash()
    cluster.until(lambda: any(server.serves for server in cluster.servers), 2_000 * MS)
