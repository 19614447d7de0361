"""A cluster without client commands dissolves when it meets another cluster with the same name."""

from random import Random

import pytest
from attrs import evolve
from support.core.core_harness import CLUSTER_ID, MS, CoreCluster, Server, command, voter_set
from support.core.other_clusters import HIGHER, LOWER, is_over, meet
from support.core.voter_changes import QUICK, running_cluster

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.core.bootstrap import Bootstrap, SendOffer
from distinv.core.dissolution import may_dissolve, successor_cluster
from distinv.entry import (
    KIND_SINCE,
    NO_BALLOT,
    NO_HASH,
    EntryKind,
    NodeId,
    Position,
    Successor,
    decode_successor,
)
from distinv.storage.api import BaseRecord, BootstrapRecord
from distinv.wire.messages import AppendAck, Beacon, Heartbeat, HeartbeatAck
from distinv.wire.versions import NEWEST_PROTOCOL


def kinds(server: Server) -> list[int]:
    """Return the kinds of the entries in the server's log."""
    log = server.node.log
    bodies = log.bodies(log.base.index + 1, log.last_index, 1 << 30)
    return [entry.kind for entry in bodies or ()]


def settled(count: int = 3) -> tuple[CoreCluster, Server]:
    cluster = CoreCluster(count)
    leader = cluster.elect(1)
    cluster.settle()
    return cluster, leader


# --- the decision -----------------------------------------------------------------------------


def test_unused_cluster_yields_to_a_cluster_with_client_data() -> None:
    cluster, leader = settled()
    meet(leader, HIGHER, has_client_data=True)
    assert cluster.run(2_000, lambda: is_over(cluster, 1, 2, 3))
    for server in cluster.servers.values():
        assert kinds(server)[-1] == EntryKind.DISSOLVED
        assert successor_cluster(server.node) == Successor(HIGHER, "theirs")
    assert any("dissolving this cluster" in text for text in leader.log_lines)


@pytest.mark.parametrize(
    ("other", "has_client_data", "gives_way"),
    [
        (LOWER, False, True),
        (LOWER, True, True),
        (HIGHER, True, True),
        (HIGHER, False, False),
        (CLUSTER_ID, True, False),
        (0, True, False),
    ],
)
def test_dissolution_depends_on_cluster_id_and_client_data(
    other: int, has_client_data: bool, gives_way: bool
) -> None:
    cluster, leader = settled()
    meet(leader, other, has_client_data=has_client_data)
    cluster.run(1_000)
    assert is_over(cluster, 1, 2, 3) is gives_way


def test_only_the_leader_starts_a_dissolution() -> None:
    cluster, _ = settled()
    meet(cluster[2])
    cluster.run(1_000)
    assert EntryKind.DISSOLVED not in kinds(cluster[2])


def test_client_command_prevents_dissolution() -> None:
    cluster, leader = settled()
    leader.submit(1)
    meet(leader)
    cluster.settle()
    meet(leader)
    cluster.run(1_000)
    assert EntryKind.DISSOLVED not in kinds(leader)
    assert cluster.numbers() == [1]


def test_committed_command_prevents_dissolution_before_it_is_applied() -> None:
    cluster, leader = settled()
    verdicts = []

    def note(_: Server) -> None:
        if leader.node.applied < leader.node.commit:
            verdicts.append(may_dissolve(leader.node))

    cluster.on_step = note
    leader.submit(1)
    cluster.settle()
    assert set(verdicts) == {False}


def test_transfer_or_voter_change_in_progress_prevents_dissolution() -> None:
    cluster, leader = settled()
    leader.turn(events.TransferLeadership(NodeId(2)))
    meet(leader)
    assert EntryKind.DISSOLVED not in kinds(leader)
    assert cluster.run(2_000, lambda: cluster[2].serves)
    cluster.run(2_000)
    cluster[1].stalled = cluster[3].stalled = True
    cluster[2].change_vote(7, 3, votes=False)
    assert cluster.run(100, lambda: kinds(cluster[2])[-1] == EntryKind.VOTERS)
    meet(cluster[2])
    assert kinds(cluster[2])[-1] == EntryKind.VOTERS


def test_queued_command_prevents_dissolution() -> None:
    cluster = CoreCluster(1)
    leader = cluster.elect(1)
    cluster.settle()
    leader.step(events.Submit((command(5),)))
    leader.step(events.OtherClusterFound(HIGHER, "theirs", True))
    leader.turn()
    cluster.settle()
    assert cluster.numbers() == [5]
    assert EntryKind.DISSOLVED not in kinds(leader)


def test_dissolution_waits_for_servers_of_an_older_release(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, leader = settled()
    monkeypatch.setitem(KIND_SINCE, EntryKind.DISSOLVED, NEWEST_PROTOCOL + 1)
    meet(leader)
    cluster.run(1_000)
    assert EntryKind.DISSOLVED not in kinds(leader)


# --- after the dissolution entry --------------------------------------------------------------


def test_nothing_is_appended_after_the_dissolution_entry() -> None:
    cluster, leader = settled()
    held = cluster.hold(lambda message: isinstance(message, (AppendAck, HeartbeatAck)))
    meet(leader)
    leader.submit(1, 2)
    leader.change_vote(7, 2, votes=False)
    assert len(leader.not_appended) == 2
    assert leader.responses[7].detail == "no_leader"
    meet(leader, LOWER)
    assert kinds(leader).count(EntryKind.DISSOLVED) == 1
    cluster.release(held)
    assert cluster.run(2_000, lambda: is_over(cluster, 1, 2, 3))


def test_no_learner_is_promoted_during_dissolution() -> None:
    cluster = running_cluster(3, 2)
    leader = cluster[1]
    cluster[2].stalled = cluster[3].stalled = True
    meet(leader)
    leader.node.timing = evolve(QUICK, promote_after_us=0)
    cluster.run(QUICK.disk_stall_us // MS - 100)
    assert leader.serves
    assert kinds(leader)[-1] == EntryKind.DISSOLVED
    assert not is_over(cluster, 1)


def test_dissolution_entry_of_an_isolated_leader_is_truncated() -> None:
    cluster, leader = settled()
    cluster.isolate(1)
    meet(leader)
    assert leader.node.log.dissolved is not None
    other = cluster.elect(2)
    other.submit(1)
    cluster.heal()
    cluster.settle()
    assert leader.node.log.dissolved is None
    assert successor_cluster(leader.node) is None
    assert cluster.numbers() == [1]


def test_new_leader_completes_a_dissolution() -> None:
    cluster, leader = settled()
    # The followers get the entry, but their acks are lost.
    cluster.lose = lambda source, to, message: to == 1
    meet(leader)
    cluster.run(50)
    leader.crash()
    cluster.heal()
    assert cluster[2].node.log.dissolved is not None
    assert successor_cluster(cluster[2].node) is None
    held = cluster.hold(lambda message: isinstance(message, (AppendAck, HeartbeatAck)))
    cluster[2].node.become_candidate("requested by the test", cluster[2].node.leader_ballot)
    cluster[2].turn()
    assert cluster.run(1_000, lambda: cluster[2].leads)
    cluster[2].submit(1)
    assert len(cluster[2].not_appended) == 1
    cluster.release(held)
    assert cluster.run(2_000, lambda: is_over(cluster, 2, 3))
    assert cluster.numbers() == []


def test_leader_leaves_a_dissolved_cluster_after_its_followers() -> None:
    cluster, leader = settled()
    held = cluster.hold_between(
        lambda source, to, message: to == 3 and isinstance(message, Heartbeat)
    )
    meet(leader)
    assert cluster.run(200, lambda: is_over(cluster, 2))
    assert cluster[3].node.log.dissolved is not None
    assert not is_over(cluster, 3)
    assert not is_over(cluster, 1), (
        "server 3 is reachable, and can learn of the commit only from the leader"
    )
    cluster.release(held)
    assert cluster.run(200, lambda: is_over(cluster, 1, 3))


def test_dissolving_leader_does_not_wait_for_unreachable_followers() -> None:
    cluster, leader = settled()
    cluster[3].crash()
    cluster.run(2_000)
    meet(leader)
    assert cluster.run(1_000, lambda: is_over(cluster, 1, 2))


# --- snapshots and payloads -------------------------------------------------------------------


def test_server_learns_from_a_snapshot_that_it_has_client_data() -> None:
    cluster, leader = settled()
    for has_client_data in (False, True):
        position = Position(leader.node.commit + 10, leader.node.leader_ballot, NO_HASH)
        base = BaseRecord(position, 1, 1, NO_BALLOT, voter_set([1, 2, 3]))
        leader.node.step(events.Installed(base, has_client_data), cluster.now)
        assert leader.node.has_client_data is has_client_data


def test_malformed_successor_record_decodes_to_an_empty_value() -> None:
    for payload in (b"", b"\xff", b"\x92\x01", b"\x92\x80\xa0"):
        assert decode_successor(payload) == Successor(0, "")


# --- uninitialized servers waiting for a dissolved cluster ------------------------------------


def blank(*, joins: int = 0, accepted: int = 0) -> Bootstrap:
    record = BootstrapRecord(voter_set([1, 2, 3], accepted) if accepted else None, ())
    return Bootstrap(
        NodeId(1),
        "s1",
        "shop",
        3,
        record,
        timing=Timing(),
        limits=Limits(),
        random=Random(1),
        now=0,
        joins=joins,
    )


def heard(bootstrap: Bootstrap, now: int) -> None:
    """Deliver beacons from the two other expected servers."""
    for node in (2, 3):
        bootstrap.on_beacon(
            NodeId(node), Beacon("shop", 0, f"s{node}", 0, None, NO_BALLOT, 0, 3, ()), now
        )


def test_server_with_a_cluster_to_join_does_not_propose() -> None:
    bootstrap = blank(joins=HIGHER)
    assert bootstrap.cluster_id == HIGHER
    heard(bootstrap, 0)
    for now in range(0, 60_000 * MS, 50 * MS):
        bootstrap.on_deadline(now)
    assert bootstrap.accepted is None


def test_server_stops_waiting_for_a_dissolved_cluster() -> None:
    bootstrap = blank(joins=HIGHER)
    assert bootstrap.on_dissolved(LOWER, 0) == []
    assert bootstrap.on_dissolved(HIGHER, 0) != []
    assert bootstrap.cluster_id == 0
    assert bootstrap.on_dissolved(HIGHER, 0) == []
    heard(bootstrap, 0)
    actions = [each for now in range(0, 5_000 * MS, 50 * MS) for each in bootstrap.on_deadline(now)]
    assert any(isinstance(each, SendOffer) for each in actions)


def test_member_of_a_dissolved_cluster_waits_for_its_successor() -> None:
    bootstrap = blank(joins=HIGHER)
    bootstrap.on_dissolved(HIGHER, 0, LOWER)
    heard(bootstrap, 0)
    actions = [
        each for now in range(0, 60_000 * MS, 50 * MS) for each in bootstrap.on_deadline(now)
    ]
    (warning,) = actions
    assert f"belongs to cluster {LOWER:016x}" in warning.text
    assert "data directory aside" in warning.text


def test_server_abandons_a_proposal_if_that_cluster_has_dissolved() -> None:
    bootstrap = blank(accepted=HIGHER, joins=LOWER)
    assert bootstrap.cluster_id == HIGHER
    assert bootstrap.on_dissolved(LOWER, 0) == []
    assert bootstrap.on_dissolved(HIGHER, 0) != []
    assert bootstrap.accepted is None
    assert bootstrap.record().refused == (HIGHER,)


def test_only_uninitialized_servers_react_to_a_cluster_gone_event() -> None:
    cluster = CoreCluster(3, bootstrapped=False, expect=3)
    cluster.isolate(1)
    cluster[1].turn(
        events.BeaconSeen(NodeId(9), Beacon("shop", 5, "x", 0, None, NO_BALLOT, 1, 0, ()))
    )
    cluster[1].turn(events.ClusterGone(5))
    assert any("was dissolved; looking for another" in text for text in cluster[1].log_lines)
    cluster.heal()
    cluster.settle()
    commit = cluster[1].node.commit
    cluster[1].turn(events.ClusterGone(cluster[1].cluster_id))
    assert cluster[1].node.commit == commit


@pytest.mark.parametrize("owns_log", [True, False])
def test_mark_unused_has_no_effect_on_a_shared_log(owns_log: bool) -> None:
    node = CoreCluster()[1].node
    node.owns_log = owns_log
    node.mark_used()
    node.mark_unused()
    assert node.has_client_data is not owns_log
