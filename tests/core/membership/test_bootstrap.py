"""Cluster bootstrap with whole nodes and disks: an acceptance counts only once it is durable."""

from itertools import permutations

import pytest
from support.core.core_harness import CLUSTER_ID, MS, CoreCluster, Server, voter_set
from support.core.random_faults import RandomFaults
from support.sweeps import sweep

from distinv.core import events
from distinv.core.events import ServerState
from distinv.election.api import Nominate
from distinv.entry import NO_BALLOT, Ballot, NodeId, VoterSet
from distinv.testing.simulator.hostile import Silent
from distinv.wire.messages import Beacon, BootstrapOffer, BootstrapReply, Heartbeat, Join
from distinv.wire.shared_limits import Limit


def clusters(cluster: CoreCluster) -> set[int]:
    return {server.cluster_id for server in cluster.servers.values() if server.cluster_id}


def voters_of(server: Server) -> tuple[NodeId, ...]:
    current = server.node.membership.current()
    assert current is not None
    return current.ids


@pytest.mark.parametrize(("count", "voters"), [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (6, 5)])
def test_bootstrap_picks_an_odd_number_of_the_lowest_ids(count: int, voters: int) -> None:
    cluster = CoreCluster(count, bootstrapped=False)
    leader = cluster.settle()
    assert len(clusters(cluster)) == 1
    assert voters_of(leader) == tuple(range(1, voters + 1))


@pytest.mark.parametrize("order", list(permutations((1, 2, 3))))
@pytest.mark.parametrize("gap_ms", [0, 40, 2_000])
def test_bootstrap_works_in_any_start_order(order: tuple[int, ...], gap_ms: int) -> None:
    cluster = CoreCluster(3, bootstrapped=False)
    for server in cluster.servers.values():
        server.crash(server.pending_writes)
    for id in order:
        cluster[id].start()
        cluster.run(gap_ms)
    cluster.settle()
    assert len(clusters(cluster)) == 1


@pytest.mark.parametrize("preferred", [1, 2, 3])
def test_election_chooses_the_first_leader_after_a_long_bootstrap(preferred: NodeId) -> None:
    class Prefers(Silent):
        def on_suspect(self, leader: NodeId | None, now: int) -> list[Nominate]:
            return [Nominate(preferred)]

    cluster = CoreCluster(3, bootstrapped=False, election=Prefers)
    cluster[3].crash(cluster[3].pending_writes)
    cluster.run(5_000)
    cluster[3].start()
    assert cluster.settle() is cluster[preferred]


def test_founder_learns_from_a_beacon_that_its_accepted_proposal_was_chosen() -> None:
    cluster = CoreCluster(3, bootstrapped=False)
    founder = cluster[3]
    assert cluster.run(5_000, lambda: founder.node.bootstrap.accepted is not None)
    accepted = founder.node.bootstrap.accepted
    cluster.hold_between(lambda source, to, message: to == 3 and not isinstance(message, Beacon))
    assert cluster.run(10_000, lambda: founder.cluster_id)
    assert founder.node.membership.current() == accepted


def test_bootstrap_waits_for_the_expected_servers() -> None:
    cluster = CoreCluster(3, bootstrapped=False)
    cluster[2].crash()
    cluster.run(20_000)
    assert clusters(cluster) == set()
    assert any("waiting for servers: found 2 of 3" in line for line in cluster[1].log_lines)
    cluster[2].start()
    cluster.settle()
    assert len(clusters(cluster)) == 1


@pytest.mark.slow
@pytest.mark.parametrize("kept", [0, 1])
@pytest.mark.parametrize("victim", sweep([1, 2, 3], default=1))
def test_crash_at_any_point_of_bootstrap_leaves_one_cluster(victim: int, kept: int) -> None:
    for step in range(1, 160, 9):
        cluster = CoreCluster(3, bootstrapped=False, seed=step, sync_us=700)
        assert cluster.run(5_000, lambda first=cluster[1]: "proposing" in "".join(first.log_lines))
        for _ in range(step):
            cluster.run(10_000, lambda: True)
        server = cluster[victim]
        server.crash(min(kept, server.pending_writes))
        cluster.run(300)
        server.start()
        cluster.settle()
        assert len(clusters(cluster)) == 1


def test_crash_of_all_servers_during_bootstrap_leaves_one_cluster() -> None:
    for step in range(1, 160, 7):
        cluster = CoreCluster(3, bootstrapped=False, seed=step, sync_us=700)
        assert cluster.run(5_000, lambda first=cluster[1]: "proposing" in "".join(first.log_lines))
        for _ in range(step):
            cluster.run(10_000, lambda: True)
        for server in cluster.servers.values():
            server.crash(step % (server.pending_writes + 1))
        for server in cluster.servers.values():
            server.start()
        cluster.settle()
        assert len(clusters(cluster)) == 1


@pytest.mark.parametrize("seed", sweep(range(12), default=3))
def test_bootstrap_under_random_faults_gives_one_cluster(seed: int) -> None:
    faults = RandomFaults(seed, bootstrapped=False)
    faults.run(2_500)
    assert len(clusters(faults.cluster)) == 1


@pytest.mark.parametrize("seed", sweep(range(12), default=2))
def test_server_never_helps_to_bootstrap_two_clusters(seed: int) -> None:
    """The witness checks the disks of all acceptors at every bootstrap."""
    faults = RandomFaults(seed, bootstrapped=False, expect=0)
    faults.run(2_500)
    assert faults.cluster.checker.bootstrapped


def test_accepted_proposal_counts_only_after_it_is_written_to_disk() -> None:
    """The completion of an earlier write must not count for the acceptance.

    Otherwise a sole voter could announce a cluster, lose its acceptance in a crash, and bootstrap
    another cluster. Servers that had discovered the first cluster would never join.
    """
    cluster = CoreCluster(1, bootstrapped=False)
    server = cluster[1]
    cluster.run(1)
    server.sync_us = 1_800 * MS
    server.turn(events.Received(NodeId(2), BootstrapOffer(voter_set([1, 2, 3]))))
    assert cluster.run(1_700, lambda: server.pending_writes == 2)
    cluster.run(400)
    assert server.pending_writes == 1, "the rejection is durable, but the acceptance is not"
    assert server.cluster_id == 0
    server.crash()
    server.sync_us = 100
    server.start()
    cluster.settle()
    assert len(cluster.checker.bootstrapped) == 1


def test_cluster_member_rejects_other_proposals() -> None:
    """Without a rejection, a server that has accepted the proposal would wait for responses
    forever.
    """
    cluster = CoreCluster(3, learners=1)
    cluster.elect(1)
    stray = cluster[4]
    for server in cluster.servers.values():
        cluster.cut((server.id, 4), (4, server.id))
    stray.restart()
    cluster.run(2_000)
    proposal = voter_set((2, 3, 4), cluster_id=5)
    stray.turn(events.Received(NodeId(2), BootstrapOffer(proposal)))
    assert stray.node.bootstrap is not None
    assert stray.node.bootstrap.accepted == proposal
    cluster.heal()
    cluster.settle()
    assert stray.cluster_id == CLUSTER_ID
    denials = cluster.messages(BootstrapReply, to=4)
    assert denials
    assert not any(answer.accepted for answer in denials)


def test_member_waits_for_its_log_to_sync_before_rejecting_a_proposal() -> None:
    """A crash would leave the server uninitialized, and free to accept the proposal that it
    rejected.
    """
    cluster = CoreCluster(3, learners=1)
    cluster.elect(1)
    learner = cluster[4]
    assert cluster.run(5_000, lambda: learner.durable_promise > NO_BALLOT)
    assert learner.node.bootstrap is not None
    learner.stalled = True
    assert cluster.run(5_000, lambda: learner.node.bootstrap is None)
    learner.turn(events.Received(NodeId(9), BootstrapOffer(voter_set((4, 8, 9), cluster_id=5))))
    assert cluster.messages(BootstrapReply, source=4) == []
    learner.stalled = False
    learner.sync()
    assert cluster.messages(BootstrapReply, source=4) == [BootstrapReply(5, False, None)]


def test_server_keeps_its_leader_when_bootstrap_completes_late() -> None:
    cluster = CoreCluster(3, bootstrapped=False)
    cluster.isolate(3)
    cluster.run(2_000)
    server, leader = cluster[3], NodeId(1)
    server.turn(events.Received(leader, BootstrapOffer(voter_set((1, 2, 3)))))
    cluster.run(1)
    server.turn(events.Received(leader, Heartbeat(Ballot(1, leader), 1, 1, 0)))
    assert (server.cluster_id, server.node.leader) == (0, leader)
    for voter in (leader, NodeId(2)):
        server.turn(events.Received(voter, BootstrapReply(CLUSTER_ID, True, None)))
    assert server.node.role._suspect_at > cluster.now, "it must not call an election"
    cluster.run(100)
    assert (server.cluster_id, server.node.leader) == (CLUSTER_ID, leader)


def test_new_servers_form_no_cluster_if_a_leaderless_cluster_exists() -> None:
    """Existing data takes precedence: two uninitialized servers wait for a member that has no
    quorum.
    """
    cluster = CoreCluster(3, learners=2, expect=2)
    cluster[2].crash()
    cluster[3].crash()
    cluster[4].restart()
    cluster[5].restart()
    cluster.run(20_000)
    assert clusters(cluster) == {CLUSTER_ID}
    assert cluster[4].node.bootstrap is not None
    assert cluster.leader is None
    cluster[2].start()
    cluster.settle()
    assert cluster[5].cluster_id == CLUSTER_ID


def test_proposal_with_the_wrong_number_of_voters_is_rejected() -> None:
    """If the proposal were ignored, a server that accepted it under another `expect` would wait
    forever.
    """
    cluster = CoreCluster(3, bootstrapped=False, expect=3)
    for id in (2, 3):
        cluster[id].expect = 5
        cluster[id].restart()
    proposal = voter_set((1, 2, 3), cluster_id=5)
    cluster[1].turn(events.Received(NodeId(2), BootstrapOffer(proposal)))
    cluster.run(2_000)
    bootstrap = cluster[1].node.bootstrap
    assert bootstrap is not None
    assert bootstrap.accepted is None
    assert clusters(cluster) == set()


def test_member_ignores_a_proposal_for_another_cluster_name() -> None:
    cluster = CoreCluster()
    server = cluster[1]
    voters = voter_set((1, 8, 9)).voters
    server.turn(events.Received(NodeId(9), BootstrapOffer(VoterSet("other", 5, voters))))
    cluster.run(10)
    assert cluster.messages(BootstrapReply) == []


@pytest.mark.parametrize(("source", "name"), [(9, "other"), (1, "shop")])
def test_own_beacons_and_beacons_of_other_names_are_ignored(source: int, name: str) -> None:
    cluster = CoreCluster(1, bootstrapped=False, expect=2)
    server = cluster[1]
    for cluster_id in (0, 5):
        beacon = Beacon(name, cluster_id, "s9", source, None, NO_BALLOT, 0, 2, ())
        server.turn(events.BeaconSeen(NodeId(source), beacon))
    assert server.node.bootstrap is not None
    assert server.node.bootstrap.sees == ()
    assert server.node.bootstrap.cluster_id == 0
    assert cluster.messages(Join) == []


@pytest.mark.slow
@pytest.mark.parametrize("order", sweep([(1, 2, 3), (3, 2, 1), (2, 1, 3)], default=1))
def test_vanished_cluster_does_not_block_bootstrap_permanently(
    order: tuple[int, ...],
) -> None:
    """Two servers have discovered the vanished cluster, and the third keeps proposing.

    Without a backoff, they would fill their lists of rejected proposals within two minutes, and
    could never bootstrap again, even after a restart.
    """
    cluster = CoreCluster(3, bootstrapped=False)
    gone = Beacon("shop", 77, "s9", 0, None, NO_BALLOT, 5, 0, ())
    for id in (2, 3):
        cluster[id].turn(events.BeaconSeen(NodeId(9), gone))
    cluster.run(300_000)
    assert clusters(cluster) == set(), "the old cluster may still return"
    assert any("waiting for cluster 000000000000004d" in line for line in cluster[2].log_lines)
    for id in order:
        cluster[id].restart()
        cluster.run(60_000)
    cluster.settle()
    assert len(clusters(cluster)) == 1
    assert all(server.cluster_id for server in cluster.servers.values())


def test_server_with_different_limits_blocks_bootstrap() -> None:
    cluster = CoreCluster(1, bootstrapped=False)
    server = cluster[1]
    other = Beacon("shop", 0, "s9", 0, None, NO_BALLOT, 0, 0, (), limits=(Limit(0, 5),))
    for _ in range(20):
        server.turn(events.BeaconSeen(NodeId(9), other))
        cluster.run(500)
    assert clusters(cluster) == set()
    cluster.settle()
    assert voters_of(server) == (1,), "the other server has disappeared"


def test_leader_with_different_limits_is_not_joined() -> None:
    cluster = CoreCluster()
    cluster.elect(1)
    leader = Beacon(
        "shop", CLUSTER_ID, "s9", 9, None, Ballot(99, 9), 9, 0, (), limits=(Limit(0, 5),)
    )
    cluster[2].turn(events.BeaconSeen(NodeId(9), leader))
    cluster.run(10)
    assert cluster.messages(Join) == []


def test_server_state_is_blank_until_bootstrap() -> None:
    cluster = CoreCluster(1, bootstrapped=False)
    node = cluster[1].node
    standings = []

    def note(_: Server) -> None:
        if node.state not in standings:
            standings.append(node.state)

    cluster.on_step = note
    cluster.settle()
    assert standings == [
        ServerState.UNINITIALIZED,
        ServerState.FOLLOWER,
        ServerState.CANDIDATE,
        ServerState.LEADER,
    ]


def test_server_is_not_identified_until_its_id_is_durable() -> None:
    cluster = CoreCluster(1, bootstrapped=False, sync_us=100 * MS)
    assert not cluster[1].node.identified
    cluster.run(99)
    assert not cluster[1].node.identified
    cluster.run(2)
    assert cluster[1].node.identified
    cluster[1].restart()
    assert cluster[1].node.identified


@pytest.mark.parametrize("expect", [0, 1])
def test_slow_first_sync_does_not_use_up_the_discovery_window(expect: int) -> None:
    """A server sends no beacons until its id is durable, so no cluster can respond."""
    cluster = CoreCluster(1, bootstrapped=False, expect=expect, sync_us=2_600 * MS)
    node = cluster[1].node
    assert node.bootstrap is not None
    assert cluster.run(3_000, lambda: node.identified)
    cluster.run(1_200)
    assert node.bootstrap.accepted is None
    assert cluster.run(400, lambda: node.bootstrap.accepted is not None)
