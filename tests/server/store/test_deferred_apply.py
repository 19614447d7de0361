"""An idle follower applies entries at most once per heartbeat (see `server/applier.py`)."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from support.server.virtual_cluster import VirtualCluster, status

from distinv.api import calls, query_builders
from distinv.server.engine import Engine
from distinv.testing.virtual_hosts import Server


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> VirtualCluster:
    """Three servers that defer applying as in the runtime; virtual servers normally do not."""
    cluster = VirtualCluster(3)

    def is_due(engine: Engine) -> bool:
        return engine.applier.waiting and not engine.applier.defers(cluster.now)

    monkeypatch.setattr(Engine, "apply_waiting", property(is_due))
    cluster.settle()
    cluster.put_mugs()
    return cluster


def followers(cluster: VirtualCluster) -> list[Server]:
    return [each for each in cluster.servers if each is not cluster.leader]


def lagging_follower(cluster: VirtualCluster) -> Server:
    """Receive mugs until a follower leaves a committed entry unapplied."""
    follower = followers(cluster)[0]
    for _ in range(10):
        assert cluster.ends(cluster.till.submit(calls.receive({"mug": 1}))).error is None
        if follower.engine.applier.waiting:
            return follower
    raise AssertionError("the follower never deferred")


@contextmanager
def frozen_store(server: Server) -> Iterator[None]:
    """Force a server to defer indefinitely. No response may rely on the delay being short."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(server.engine.applier, "defers", lambda now: True)
        patch.setattr(server.engine.applier, "defer_until", 1 << 60)
        yield
    server.wake()


def would_defer(cluster: VirtualCluster, server: Server) -> bool:
    """Return whether the server would defer if it had just applied an entry."""
    server.engine.applier.defer_until = cluster.now + 1
    return server.engine.applier.defers(cluster.now)


def test_deferred_entry_is_applied_on_time_without_traffic(
    cluster: VirtualCluster,
) -> None:
    follower = lagging_follower(cluster)
    applier = follower.engine.applier
    cluster.isolate(follower)
    assert applier.defer_until <= cluster.now + cluster.timing.heartbeat_us
    cluster.run(applier.defer_until - cluster.now + 1_000)
    assert follower.machine.position.index == applier.commit


def test_status_shows_that_a_follower_has_unapplied_entries(cluster: VirtualCluster) -> None:
    follower = lagging_follower(cluster)
    shown = status(follower)
    assert shown.applied == follower.machine.position.index < shown.commit
    assert shown.seq == follower.machine.seq < cluster.leader.machine.seq


def test_batch_of_entries_ends_where_the_leader_took_a_sample(cluster: VirtualCluster) -> None:
    follower, interval_us = followers(cluster)[0], cluster.timing.compare_us
    applier, batches = follower.engine.applier, []
    cluster.run(interval_us)
    with frozen_store(follower):
        for _ in range(2):
            for _ in range(4):
                cluster.ends(cluster.till.submit(calls.receive({"mug": 1})))
            cluster.run(interval_us)
        applier.comparison.samples.clear()
        while applier.waiting:
            batches.append(follower.engine.apply_more(cluster.now, 100))
    assert batches == [1, 4, 3]
    assert follower.engine.node.applied == cluster.leader.engine.node.applied
    expected = cluster.leader.engine.applier.comparison.samples
    assert len(applier.comparison.samples.items() & expected.items()) == 2


def test_read_waits_for_lagging_store(cluster: VirtualCluster) -> None:
    follower, seen = lagging_follower(cluster), []
    with frozen_store(follower):
        follower.engine.client_handler.reads.after_barrier(
            None, 0, lambda: seen.append(follower.machine.seq)
        )
        follower.wake()
        cluster.run(4 * cluster.timing.heartbeat_us)
    cluster.until(lambda: seen)
    assert seen == [cluster.leader.machine.seq]


def test_new_leader_serves_only_after_its_store_has_caught_up(cluster: VirtualCluster) -> None:
    follower, leader = lagging_follower(cluster), cluster.leader
    (other,) = [each for each in followers(cluster) if each is not follower]
    with frozen_store(follower), frozen_store(leader), frozen_store(other):
        leader.engine.transfer(follower.id, cluster.now)
        leader.wake()
        cluster.until(lambda: follower.engine.node.leader == follower.id)
        assert not cluster.run(4 * cluster.timing.heartbeat_us, lambda: follower.serves)
    cluster.until(lambda: follower.serves)
    assert follower.machine.seq == leader.machine.seq


@pytest.mark.slow
def test_backlog_waits_briefly_for_an_election(cluster: VirtualCluster) -> None:
    follower = followers(cluster)[0]
    with frozen_store(follower):
        cluster.ends(cluster.till.submit(calls.ship({"mug": 1})))  # A short command can be slow.
        cluster.until(lambda: follower.engine.node.commit == cluster.leader.engine.node.commit)
    applied, engine = follower.engine.node.applied, follower.engine
    engine.consensus.postpone_backlog()
    cluster.run(cluster.timing.heartbeat_us)
    assert engine.node.applied == applied
    assert engine.deadline() > cluster.now, "the server must not spin"
    cluster.run(2 * cluster.timing.heartbeat_us)
    assert engine.node.applied == engine.node.commit


def test_follower_defers_applying_only_if_it_has_a_leader(cluster: VirtualCluster) -> None:
    alone = followers(cluster)[0]
    assert not would_defer(cluster, cluster.leader)
    assert would_defer(cluster, alone)
    cluster.isolate(alone)
    node = alone.engine.node
    cluster.until(lambda: node.leader is None and cluster.now >= node.backlog_waits_until)
    assert not would_defer(cluster, alone)


def test_follower_does_not_defer_a_large_backlog(cluster: VirtualCluster) -> None:
    follower = followers(cluster)[0]
    with frozen_store(follower):
        for call in [cluster.till.submit(calls.ship({"mug": 1})) for _ in range(400)]:
            cluster.ends(call)
        cluster.until(lambda: follower.engine.node.commit == cluster.leader.engine.node.commit)
    assert not would_defer(cluster, follower)


def test_follower_applies_entries_immediately_while_serving_a_client(
    cluster: VirtualCluster,
) -> None:
    home, other = followers(cluster)
    cluster.partition([cluster.till], [cluster.leader, other])
    call = cluster.till.submit(calls.ship({"mug": 1}))
    cluster.until(lambda: home.engine.client_handler.pending > 0)
    assert not would_defer(cluster, home)
    cluster.ends(call)
    # The follower has asked for the commit index, and the leader's reply is still on its way.
    assert cluster.run(cluster.timing.heartbeat_us // 10, lambda: would_defer(cluster, home))
    cluster.ends(cluster.till.ask(query_builders.level("mug"), linearizable=False))
    assert not would_defer(cluster, home), "the client will probably read again"
    cluster.run(cluster.timing.client_read_us)
    assert would_defer(cluster, home)


def test_follower_applies_entries_immediately_during_a_read_barrier(
    cluster: VirtualCluster,
) -> None:
    follower, passed = followers(cluster)[0], []
    follower.engine.client_handler.reads.after_barrier(None, 0, lambda: passed.append(True))
    follower.wake()
    assert not would_defer(cluster, follower)
    cluster.until(lambda: passed)
    assert would_defer(cluster, follower)
