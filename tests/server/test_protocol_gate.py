"""A leader accepts a protocol N operation if and only if every member last reported N or newer.

The leader may have received those reports in any role since its process started. A member that it
has never seen is not reported as too old: either the client retries, or the error says that the
server does not answer.
"""

from typing import Any

import pytest
from support.server.virtual_cluster import MS, VirtualCluster
from support.sweeps import sweep

from distinv.api import calls
from distinv.cli.doctor.diagnosis import diagnose
from distinv.core import events
from distinv.entry import NodeId
from distinv.errors import VersionMismatch
from distinv.inventory.protocol import commands
from distinv.server.log.cluster_settings import _COMMAND_SINCE
from distinv.testing.virtual_hosts import Server
from distinv.wire.batch import Revocation
from distinv.wire.messages import AdminRequest, Join, StatusReply
from distinv.wire.versions import NEWEST_PROTOCOL, OLDEST_ON_NETWORK

NEWEST = NEWEST_PROTOCOL


@pytest.fixture(autouse=True)
def put_item_is_new(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(commands.OPERATION_SINCE, commands.PutItem, NEWEST)


def new_operation(cluster: VirtualCluster) -> Exception | None:
    return cluster.ends(cluster.till.submit(calls.put_item("mug"))).error


def restart(cluster: VirtualCluster, server: Server, protocol: int = NEWEST) -> None:
    if server.alive:
        server.crash()
    server.start(endpoint=cluster.endpoint(server.id, speaks=(OLDEST_ON_NETWORK, protocol)))


def settled(servers: int = 3, seed: int = 1) -> VirtualCluster:
    """Return a cluster with a leader and no commands."""
    cluster = VirtualCluster(servers, late=servers - 3, seed=seed)
    cluster.settle()
    cluster.run(1_000 * MS)
    return cluster


def follower(cluster: VirtualCluster) -> Server:
    return next(server for server in cluster.servers[:3] if not server.serves)


def agreed(cluster: VirtualCluster) -> int:
    return cluster.leader.machine.cluster_settings.protocol


@pytest.mark.slow
def test_new_operation_is_accepted_after_the_first_leader_died() -> None:
    cluster = settled()
    cluster.leader.crash()
    cluster.run(60_000 * MS)
    assert new_operation(cluster) is None
    assert agreed(cluster) == NEWEST


@pytest.mark.slow
def test_new_operation_is_accepted_after_crash_before_first_election() -> None:
    cluster = VirtualCluster(3, late=3)
    cluster.servers = [Server(cluster, number, expect=3) for number in (1, 2, 3)]
    for server in cluster.servers:
        server.start()
    cluster.until(lambda: all(server.engine.node.bootstrap is None for server in cluster.servers))
    assert not any(server.serves for server in cluster.servers)
    cluster.servers[0].crash()
    assert new_operation(cluster) is None


@pytest.mark.slow
def test_new_operation_is_accepted_after_a_rolling_upgrade_and_a_crash() -> None:
    cluster = VirtualCluster(3, late=3)
    for protocol in (NEWEST - 1, NEWEST):
        for server in cluster.servers:
            restart(cluster, server, protocol)
            cluster.run(1_000 * MS)
        if protocol < NEWEST:
            assert cluster.ends(cluster.till.submit(calls.put_location("shelf"))).error is None
    assert agreed(cluster) == NEWEST - 1, "a downgrade is possible until the next command"
    cluster.leader.crash()
    assert new_operation(cluster) is None


@pytest.mark.slow
def test_new_operation_waits_for_a_voter_that_is_still_starting() -> None:
    cluster = VirtualCluster(3, late=1)
    leader = cluster.settle()
    call = cluster.till.submit(calls.put_item("mug"))
    cluster.until(lambda: leader.engine.client_handler.not_appended)
    cluster.servers[2].start()
    assert cluster.ends(call).error is None


@pytest.mark.slow
def test_error_names_a_voter_that_is_down_and_was_never_seen() -> None:
    cluster = VirtualCluster(3, late=1)
    error = new_operation(cluster)
    assert isinstance(error, VersionMismatch)
    assert str(error) == (
        f"the command needs protocol {NEWEST}, but server s3 does not answer, so its protocol is "
        "unknown; start it, or remove it from the cluster"
    )
    assert agreed(cluster) == NEWEST - 1
    cluster.servers[2].start()
    cluster.run(1_000 * MS)
    assert new_operation(cluster) is None


def test_first_command_runs_under_the_oldest_protocol_although_a_voter_was_never_seen() -> None:
    cluster = VirtualCluster(3, late=1)
    assert cluster.ends(cluster.till.submit(calls.put_location("shelf"))).error is None
    assert agreed(cluster) == OLDEST_ON_NETWORK


@pytest.mark.slow
@pytest.mark.parametrize("down", [False, True])
def test_downgraded_voter_blocks_new_operation(down: bool) -> None:
    cluster = settled()
    old, leader = follower(cluster), cluster.leader
    restart(cluster, old, NEWEST - 1)
    cluster.run(1_000 * MS)
    if down:
        old.crash()
    leader.engine.transfer(
        next(s.id for s in cluster.servers if s not in (old, leader)), cluster.now
    )
    leader.wake()
    cluster.run(1_000 * MS)
    assert cluster.leader is not leader
    error = new_operation(cluster)
    assert isinstance(error, VersionMismatch)
    assert f"server {old.name} supports only protocol {NEWEST - 1}; upgrade" in str(error)
    assert agreed(cluster) < NEWEST


@pytest.mark.slow
def test_outdated_learner_still_blocks_new_operations_after_a_failover() -> None:
    cluster = settled(4)
    learner = cluster.servers[3]
    restart(cluster, learner, NEWEST - 1)
    cluster.run(1_000 * MS)
    cluster.partition([learner], cluster.servers)
    cluster.leader.crash()
    assert f"server s4 supports only protocol {NEWEST - 1}" in str(new_operation(cluster))
    cluster.run(cluster.timing.link_idle_us)
    assert new_operation(cluster) is None, "a long-silent learner is dropped"


@pytest.mark.slow
def test_learner_that_joins_and_dies_does_not_block_the_new_operation() -> None:
    cluster = settled(4)
    learner = cluster.servers[3]
    learner.start()
    cluster.until(lambda: learner.id in cluster.leader.engine.consensus.role.peers)
    learner.crash()
    assert new_operation(cluster) is None


def test_single_server_accepts_the_new_operation_at_once() -> None:
    cluster = VirtualCluster(3, late=3)
    cluster.servers = [Server(cluster, 1)]
    cluster.servers[0].start()
    assert new_operation(cluster) is None


@pytest.mark.slow
def test_replayed_beacon_does_not_hide_a_downgrade() -> None:
    cluster = settled()
    old = follower(cluster)
    recorded = cluster.recorded = []
    cluster.run(2 * cluster.timing.beacon_us)
    cluster.recorded = None
    restart(cluster, old, NEWEST - 1)
    cluster.run(1_000 * MS)
    old.crash()
    cluster.run(cluster.timing.link_idle_us + 1_000 * MS)
    for source, destination, data in recorded:
        if source == old.address:
            cluster.send(source, destination, data)
    cluster.run(100 * MS)
    assert isinstance(new_operation(cluster), VersionMismatch)
    assert agreed(cluster) == NEWEST - 1


@pytest.mark.slow
def test_new_operation_is_logged_only_after_its_protocol_is_enabled(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A learner closes the version gate in the same turn in which the operation arrives."""
    cluster = settled()
    old = follower(cluster)
    restart(cluster, old, NEWEST - 1)
    cluster.run(1_000 * MS)
    assert cluster.ends(cluster.till.submit(calls.put_location("shelf"))).error is None
    restart(cluster, old)
    cluster.run(1_000 * MS)
    engine = cluster.leader.engine
    on_request = engine.client_handler.on_request

    def then_a_learner_joins(*arguments: Any) -> None:
        on_request(*arguments)
        engine._step(events.Received(NodeId(99), Join("s9")), cluster.now)

    monkeypatch.setattr(engine.client_handler, "on_request", then_a_learner_joins)
    assert isinstance(new_operation(cluster), VersionMismatch)
    assert agreed(cluster) == NEWEST - 1


@pytest.mark.slow
def test_new_operation_is_accepted_in_a_session_from_before_the_upgrade() -> None:
    cluster = settled()
    old = follower(cluster)
    restart(cluster, old, NEWEST - 1)
    cluster.run(1_000 * MS)
    assert cluster.ends(cluster.till.submit(calls.put_location("shelf"))).error is None
    restart(cluster, old)
    cluster.run(1_000 * MS)
    steps = calls.put_item("mug"), calls.receive({"mug": 5}), calls.ship({"mug": 5})
    for call in [cluster.till.submit(step) for step in steps]:
        assert cluster.ends(call).error is None
    assert (agreed(cluster), cluster.leader.machine.seq) == (NEWEST, 4), (
        "all three commands must be applied"
    )


@pytest.mark.slow
def test_old_operation_does_not_enable_a_protocol_that_a_voter_may_lack() -> None:
    cluster = settled()
    old, leader = follower(cluster), cluster.leader
    successor = next(each for each in cluster.servers if each not in (old, leader))
    cluster.partition([old], [successor])
    restart(cluster, old, NEWEST - 1)
    cluster.run(1_000 * MS)
    assert cluster.ends(cluster.till.submit(calls.put_location("shelf"))).error is None
    leader.engine.transfer(successor.id, cluster.now)
    leader.wake()
    cluster.until(lambda: successor.serves)
    assert cluster.ends(cluster.till.submit(calls.put_location("yard"))).error is None
    assert agreed(cluster) == NEWEST - 1
    revoke = AdminRequest(number=1, what="revoke", server=0, name="till-7")
    successor.engine.on_own_request(revoke, cluster.now)
    successor.wake()
    cluster.until(lambda: "till-7" in successor.engine.machine.revoked)
    assert agreed(cluster) == NEWEST - 1


def old_operation(cluster: VirtualCluster) -> None:
    assert cluster.ends(cluster.till.submit(calls.put_location("shelf"))).error is None


def upgraded(servers: int = 3) -> VirtualCluster:
    """Return a cluster that has had no command since its rolling upgrade."""
    cluster = VirtualCluster(servers, late=servers)
    for protocol in (NEWEST - 1, NEWEST):
        for server in cluster.servers:
            restart(cluster, server, protocol)
            cluster.run(1_000 * MS)
        if protocol < NEWEST:
            old_operation(cluster)
    cluster.run(2 * cluster.timing.beacon_us)
    assert agreed(cluster) == NEWEST - 1
    return cluster


def hand_over(cluster: VirtualCluster) -> None:
    leader, successor = cluster.leader, follower(cluster)
    leader.engine.transfer(successor.id, cluster.now)
    leader.wake()
    cluster.until(lambda: successor.serves)
    cluster.run(1_000 * MS)


@pytest.mark.slow
def test_old_operation_does_not_enable_a_protocol_that_an_expected_learner_may_lack() -> None:
    cluster = upgraded(4)
    learner = cluster.servers[3]
    cluster.isolate(learner)
    restart(cluster, learner, NEWEST - 1)
    hand_over(cluster)
    old_operation(cluster)
    assert agreed(cluster) == NEWEST - 1


@pytest.mark.slow
@pytest.mark.parametrize("new_leader", [False, True])
@pytest.mark.parametrize("last_reported", sweep([NEWEST - 1, NEWEST], default=1))
def test_learner_that_is_gone_does_not_keep_the_old_protocol(
    last_reported: int, new_leader: bool
) -> None:
    cluster = upgraded(4)
    restart(cluster, cluster.servers[3], last_reported)
    cluster.run(1_000 * MS)
    cluster.servers[3].crash()
    if new_leader:
        hand_over(cluster)
    cluster.run(cluster.timing.link_idle_us + 1_000 * MS)
    old_operation(cluster)
    assert agreed(cluster) == NEWEST


@pytest.mark.slow
@pytest.mark.parametrize("leader_first", [False, True])
def test_busy_cluster_enables_the_new_protocol_after_a_rolling_upgrade(leader_first: bool) -> None:
    cluster = VirtualCluster(4, late=4)
    for server in cluster.servers:
        restart(cluster, server, NEWEST - 1)
    cluster.run(1_000 * MS)
    old_operation(cluster)
    for server in sorted(cluster.servers, key=lambda each: each.serves != leader_first):
        assert agreed(cluster) == NEWEST - 1
        restart(cluster, server)
        for _ in range(5):
            old_operation(cluster)
            cluster.run(300 * MS)
    assert agreed(cluster) == NEWEST


@pytest.mark.slow
def test_new_log_command_is_logged_only_after_its_protocol_is_enabled(monkeypatch) -> None:
    """A learner closes the version gate in the same turn in which the request arrives."""
    monkeypatch.setitem(_COMMAND_SINCE, Revocation, NEWEST)
    cluster = settled()
    leader = cluster.leader
    engine, revoke = leader.engine, AdminRequest(number=1, what="revoke", server=0, name="till-7")
    engine.on_own_request(revoke, cluster.now)
    engine._step(events.Received(NodeId(99), Join("s9")), cluster.now)
    leader.wake()
    cluster.run(1_000 * MS)
    assert (agreed(cluster), list(leader.machine.revoked)) == (NEWEST - 1, [])
    assert not engine.client_handler.permissions.revoking
    cluster.run(cluster.timing.link_idle_us)
    engine.on_own_request(revoke, cluster.now)
    leader.wake()
    cluster.until(lambda: "till-7" in leader.machine.revoked)
    assert agreed(cluster) == NEWEST


def statuses(cluster: VirtualCluster) -> list[StatusReply]:
    return [each.engine.control.status(1, None) for each in cluster.servers if each.alive]


def upgrade_advice(replies: list[StatusReply]) -> str:
    return "\n".join(each.text for each in diagnose("shop", replies) if "protocol" in each.text)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "down", "advice"),
    [
        (NEWEST - 1, False, f"supports only protocol {NEWEST - 1}; upgrade it"),
        (NEWEST - 1, True, f"supports only protocol {NEWEST - 1} and does not answer; upgrade"),
        (NEWEST, True, "does not answer; start it, or remove it"),
    ],
)
def test_doctor_names_the_server_that_holds_back_the_protocol(
    protocol: int, down: bool, advice: str
) -> None:
    cluster = upgraded()
    assert not upgrade_advice(statuses(cluster))
    late = next(each for each in reversed(cluster.servers) if not each.serves)
    restart(cluster, late, protocol)
    cluster.run(1_000 * MS)
    if down:
        late.crash()
        hand_over(cluster)
        cluster.run(cluster.timing.quorum_us)
    old_operation(cluster)
    assert agreed(cluster) == NEWEST - 1
    assert f"{late.name} {advice}" in upgrade_advice(statuses(cluster))
    restart(cluster, late)
    cluster.run(1_000 * MS)
    old_operation(cluster)
    assert agreed(cluster) == NEWEST
    late.crash()
    hand_over(cluster)
    cluster.run(cluster.timing.quorum_us)
    assert not upgrade_advice(statuses(cluster))
