"""Commit checks detect a leader that sends heartbeats and serves reads but cannot commit."""

import pytest
from support.server.virtual_cluster import MS, VirtualCluster, status

from distinv.api import calls
from distinv.client.open_calls import Completion
from distinv.core.events import Effect, Event
from distinv.core.node import Node
from distinv.testing.virtual_hosts import Server
from distinv.wire.messages import Append


def check(cluster: VirtualCluster) -> Completion:
    call = cluster.till.session.admin_request("check", 0, cluster.now, cluster.now + 2_000 * MS)
    return cluster.ends(call)


def drop_appends(monkeypatch: pytest.MonkeyPatch) -> None:
    """Drop all `Append` messages, but let heartbeats through."""
    step = Node.step

    def lossy(node: Node, event: Event, now: int) -> list[Effect]:
        return [] if isinstance(getattr(event, "message", None), Append) else step(node, event, now)

    monkeypatch.setattr(Node, "step", lossy)


def monitor(cluster: VirtualCluster, server: Server, seconds: int) -> int:
    """Call `monitor` once a second like the driver, and return the stall in whole seconds."""
    for _ in range(seconds):
        server.engine.control.commits.monitor(cluster.now)
        server.wake()
        cluster.run(1_000 * MS)
    return server.engine.control.commits.stalled_us // 1_000_000


def test_commit_check_only_adds_one_log_entry() -> None:
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    before = status(leader)
    assert check(cluster).error is None
    after = status(leader)
    assert (after.applied, after.seq, after.sessions) == (before.applied + 1, 0, 0)
    assert not leader.engine.node.has_client_data, "an unused cluster can still dissolve"


@pytest.mark.slow
def test_commit_check_fails_if_heartbeats_arrive_but_entries_do_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    drop_appends(monkeypatch)
    assert check(cluster).error is not None
    assert leader.serves
    monkeypatch.undo()
    assert check(cluster).error is None


@pytest.mark.slow
def test_commit_check_works_through_a_follower() -> None:
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    cluster.blocked.add((cluster.till.address, leader.address))
    cluster.put_mugs()
    assert check(cluster).error is None


@pytest.mark.slow
@pytest.mark.parametrize("leads", [False, True])
def test_monitor_detects_stall_in_idle_cluster(
    leads: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = VirtualCluster(3)
    before = status(cluster.settle()).applied
    server = next(each for each in cluster.servers if each.serves is leads)
    assert monitor(cluster, server, 14) == 0
    assert status(server).applied == before + 1
    drop_appends(monkeypatch)
    assert monitor(cluster, server, 16) >= 5
    monkeypatch.undo()
    assert monitor(cluster, server, 2) == 0


@pytest.mark.slow
def test_follower_detects_missing_entries_from_heartbeats(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = VirtualCluster(3)
    cluster.settle()
    cluster.put_mugs()
    follower = next(each for each in cluster.servers if not each.serves)
    assert monitor(cluster, follower, 12) == 0
    drop_appends(monkeypatch)
    cluster.till.submit(calls.receive({"mug": 1}))
    assert monitor(cluster, follower, 8) >= 5
