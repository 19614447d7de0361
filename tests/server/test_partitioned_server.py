"""A client switches servers as soon as its current server reports that it is partitioned."""

import pytest
from support.server.virtual_cluster import VirtualCluster, level_of, status
from support.sweeps import sweep

from distinv.api import calls, query_builders
from distinv.errors import Unavailable

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", sweep(range(5), default=1))
@pytest.mark.parametrize("who", ["leader", "follower"])
def test_client_leaves_server_without_quorum_within_a_heartbeat(who: str, seed: int) -> None:
    """The client does not return to that server while another is serving."""
    cluster = VirtualCluster(3, seed=seed)
    leader = cluster.settle()
    cluster.put_mugs()
    home = leader
    if who == "follower":
        cluster.blocked.add((cluster.till.address, leader.address))
        assert (
            cluster.ends(cluster.till.ask(query_builders.level("mug"), linearizable=True)).error
            is None
        )
        home = cluster.server_of(cluster.till.session.current_server)
        assert home is not leader
        cluster.blocked.clear()
    assert cluster.till.session.current_server == home.id
    cluster.isolate(home)
    cluster.until(lambda: status(home).leader == 0)
    if who == "leader":
        # The old leader's clients stay until the other servers have elected a new leader.
        cluster.until(lambda: any(each.serves for each in cluster.servers))
    said_at = cluster.now
    cluster.until(lambda: cluster.till.session.current_server not in (None, home.id))
    assert cluster.now - said_at <= cluster.timing.heartbeat_us
    homes = len(cluster.till.homes)
    assert cluster.ends(cluster.till.submit(calls.receive({"mug": 1}))).error is None
    cluster.run(20_000_000)
    assert home.id not in cluster.till.homes[homes:]
    assert cluster.ends(cluster.till.submit(calls.receive({"mug": 1}))).error is None
    assert cluster.till.session.current_server != home.id


def test_server_without_quorum_serves_only_local_reads() -> None:
    """Local reads succeed and report their seq. Other calls time out with `Unavailable`."""
    cluster = VirtualCluster(3)
    home = cluster.settle()
    cluster.put_mugs()
    cluster.isolate(home)
    cluster.partition([cluster.till], [each for each in cluster.servers if each is not home])
    cluster.until(lambda: status(home).leader == 0)
    seq = status(home).seq
    write = cluster.till.submit(calls.ship({"mug": 1}), seconds=4)
    fresh = cluster.till.ask(query_builders.level("mug"), linearizable=False, seconds=1)
    strict = cluster.till.ask(query_builders.level("mug"), linearizable=True, seconds=3)
    assert level_of(cluster.ends(fresh)) == (5, seq)
    for _ in range(5):
        cluster.run(500_000)
        asked_at = cluster.now
        local = cluster.ends(
            cluster.till.ask(query_builders.level("mug"), linearizable=False, seconds=1)
        )
        assert level_of(local) == (5, seq)
        assert cluster.now - asked_at <= cluster.timing.heartbeat_us
    assert isinstance(cluster.ends(strict).error, Unavailable)
    assert isinstance(cluster.ends(write).error, Unavailable)
    seen = {each.name: each.role for each in cluster.till.session.servers}
    assert seen.pop(home.name) in ("follower", "candidate")
    assert list(seen.values()) == ["unreachable", "unreachable"]


@pytest.mark.parametrize("seed", sweep(range(8), default=2))
@pytest.mark.parametrize("spared", [False, True])
def test_client_is_served_promptly_when_majority_returns(seed: int, spared: bool) -> None:
    """A leader must announce itself to clients only once it is serving.

    Otherwise their first attempts are rejected, and they retry only after a 900 ms backoff.
    """
    cluster = VirtualCluster(3, seed=seed)
    leader = cluster.settle()
    cluster.put_mugs()
    others = [each for each in cluster.servers if each is not leader]
    killed = others if spared else [leader, others[0]]
    before = [cluster.till.submit(calls.ship({"mug": 1}), seconds=60) for _ in range(2)]
    for server in killed:
        server.crash()
    after = [cluster.till.submit(calls.receive({"mug": 1}), seconds=60) for _ in range(2)]
    cluster.run(3_000_000 + seed * 37_123)
    for server in killed:
        server.start()
    cluster.until(lambda: any(server.serves for server in cluster.servers))
    serves_at = cluster.now
    for number in (*before, *after):
        assert cluster.ends(number).error is None
    assert cluster.now - serves_at <= cluster.timing.heartbeat_us
    level = cluster.ends(cluster.till.ask(query_builders.level("mug"), linearizable=True))
    assert level_of(level)[0] == 5
