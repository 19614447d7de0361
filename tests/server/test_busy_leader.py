"""A leader in a long turn keeps its followers and clients, but only while it works."""

import pytest
from support.server.virtual_cluster import MS, VirtualCluster

from distinv import calls
from distinv.server.signs_of_life import signs_of_life
from distinv.testing.virtual_hosts import Server


@pytest.fixture
def cluster() -> VirtualCluster:
    cluster = VirtualCluster(3)
    cluster.settle()
    cluster.put_mugs()
    return cluster


def take_long_turn(cluster: VirtualCluster, server: Server, for_us: int, since: int) -> None:
    """Let a server only send signs of life. The datagrams that arrive meanwhile are lost."""
    until = cluster.now + for_us
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(server, "turn", lambda: None)
        patch.setattr(server, "receive", lambda data, source: None)
        while cluster.now < until:
            server.finish_turn(signs_of_life(server.engine, since, cluster.now), until)
            cluster.run(cluster.timing.heartbeat_us)
    server.turn()


def test_signs_of_life_need_no_store_and_take_no_step(
    cluster: VirtualCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine = cluster.leader.engine
    before = dict(vars(engine.context.node))
    with monkeypatch.context() as patch:
        patch.setattr(engine.context, "machine", None)
        assert signs_of_life(engine, cluster.now, cluster.now + 100 * MS)
    assert vars(engine.context.node) == before


@pytest.mark.slow
def test_client_stays_with_a_busy_leader(cluster: VirtualCluster) -> None:
    homes = list(cluster.till.homes)
    call = cluster.till.submit(calls.ship({"mug": 1}))
    take_long_turn(cluster, cluster.leader, 2 * cluster.timing.client_silence_us, cluster.now)
    assert cluster.till.homes == homes
    assert cluster.ends(call).error is None


@pytest.mark.slow
def test_status_waits_for_a_busy_leader(cluster: VirtualCluster) -> None:
    call = cluster.till.session.status(cluster.now, cluster.now + 10_000 * MS)
    cluster.till.wake()
    take_long_turn(cluster, cluster.leader, 2_000 * MS, cluster.now)
    assert call not in cluster.till.completions
    assert cluster.ends(call).error is None


def test_leader_in_an_endless_turn_is_replaced(cluster: VirtualCluster) -> None:
    leader = cluster.leader
    others = [server for server in cluster.servers if server is not leader]
    take_long_turn(cluster, leader, 2_000 * MS, cluster.now)
    assert not any(server.serves for server in others)
    take_long_turn(cluster, leader, 2_000 * MS, cluster.now - cluster.timing.link_idle_us)
    assert any(server.serves for server in others)
