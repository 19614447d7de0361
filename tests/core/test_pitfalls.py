"""Known pitfalls of consensus protocols, with one test for each.

Pitfalls that concern the voter set are in test_pitfalls_voters.py. tests/test_traps.py maps every
known pitfall to its test.
"""

import pytest
from support.core.core_harness import MS, CoreCluster, Server, command
from support.sweeps import sweep

from distinv.core import events, votes
from distinv.election.api import ElectionFactory
from distinv.election.bully import Bully
from distinv.election.ring import Ring
from distinv.entry import Ballot, NodeId
from distinv.testing.simulator.hostile import AlwaysMe, Silent
from distinv.wire.messages import AppendAck, BallotRejected, Heartbeat, Prepare, Promise

A, B, C = NodeId(1), NodeId(2), NodeId(3)
ELECTIONS: dict[str, ElectionFactory] = {"bully": Bully, "ring": Ring, "none": Silent}


def leaderships(cluster: CoreCluster) -> int:
    return len(cluster.checker.leaders)


def promise_while_isolated(cluster: CoreCluster, id: int, term: int) -> None:
    """Make server `id` prepare a high ballot while it is isolated."""
    cluster.isolate(id)
    server = cluster[id]
    votes.on_prepare(server.node, A, Prepare(Ballot(1, A), Ballot(0, A), 1))
    server.node.become_candidate("requested by the test", above=Ballot(term - 1, NodeId(0)))
    server.node.role._prepare()  # type: ignore[union-attr]
    server.turn()
    cluster.run(1_000)
    assert server.node.promised == Ballot(term, NodeId(id))


# --- elections --------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("latency_ms", sweep([40, 0, 10], default=1))
def test_competing_nominees_do_not_outbid_each_other_forever(latency_ms: int) -> None:
    cluster = CoreCluster(election=AlwaysMe, latency_us=latency_ms * MS + 100, sync_us=40 * MS)
    assert cluster.run(10_000, lambda: cluster.leader is not None)
    count = leaderships(cluster)
    cluster.run(10_000)
    assert leaderships(cluster) == count, "the leader must then stay in office"


@pytest.mark.slow
@pytest.mark.parametrize("name", ELECTIONS)
def test_restarted_server_with_the_highest_id_does_not_depose_the_leader(name: str) -> None:
    cluster = CoreCluster(election=ELECTIONS[name])
    cluster[3].crash()
    leader = cluster.settle()
    cluster[3].start()
    cluster.run(10_000)
    assert cluster.leader is leader
    assert leaderships(cluster) == 1


@pytest.mark.slow
@pytest.mark.parametrize("name", ELECTIONS)
def test_server_that_cannot_receive_does_not_depose_the_leader(name: str) -> None:
    cluster = CoreCluster(election=ELECTIONS[name])
    leader = cluster.settle()
    deaf = next(server for server in cluster.servers.values() if server is not leader)
    cluster.cut(*((other, deaf.id) for other in cluster.servers if other != deaf.id))
    cluster.run(20_000)
    assert cluster.leader is leader
    assert leaderships(cluster) == 1


@pytest.mark.slow
@pytest.mark.parametrize("name", ELECTIONS)
def test_partly_connected_server_does_not_depose_the_leader(name: str) -> None:
    """The server reaches the other follower but not the leader, and that follower denies its
    pre-vote.
    """
    cluster = CoreCluster(election=ELECTIONS[name])
    leader = cluster.settle()
    one, other = (server for server in cluster.servers.values() if server is not leader)
    cluster.cut((leader.id, one.id), (one.id, leader.id))
    cluster.run(20_000)
    assert cluster.leader is leader
    assert leaderships(cluster) == 1
    cluster.heal()
    cluster.settle()
    assert cluster.leader is leader
    assert other.node.leader == leader.id


def test_leader_that_cannot_receive_steps_down() -> None:
    """Its heartbeats still arrive, so no follower campaigns until it steps down."""
    cluster = CoreCluster()
    leader = cluster.settle()
    cluster.cut(*((other, leader.id) for other in cluster.servers if other != leader.id))
    assert cluster.run(1_000, lambda: not leader.leads)
    assert cluster.run(3_000, lambda: cluster.leader is not None)


def test_leader_that_cannot_send_is_replaced_and_steps_down() -> None:
    cluster = CoreCluster()
    leader = cluster.settle()
    cluster.cut(*((leader.id, other) for other in cluster.servers if other != leader.id))
    assert cluster.run(3_000, lambda: cluster.leader not in (None, leader))
    cluster.run(1_000)
    assert not leader.leads


def test_leader_without_a_quorum_steps_down() -> None:
    cluster = CoreCluster(5)
    leader = cluster.settle()
    others = [server.id for server in cluster.servers.values() if server is not leader]
    for id in others[1:]:
        cluster.cut((leader.id, id), (id, leader.id), (others[0], id), (id, others[0]))
    assert cluster.run(1_000, lambda: not leader.leads)
    assert cluster.run(3_000, lambda: cluster.leader is not None)
    assert cluster.leader is not None
    assert cluster.leader.id in others[1:]


@pytest.mark.parametrize("behind", [False, True])
def test_server_becomes_leader_if_it_alone_reaches_a_majority(behind: bool) -> None:
    """All servers are connected only to a hub, which may have missed the last entries.

    These are the quorum-loss and constrained-election scenarios of Omni-Paxos (Ng, Haridi and
    Carbone, EuroSys 2023).
    """
    cluster = CoreCluster(5)
    leader = cluster.elect(5)
    cluster.settle()
    hub = 1
    if behind:
        cluster.isolate(hub)
        for number in range(20):
            leader.submit(number)
            cluster.run(10)
        cluster.heal()
    ids = list(cluster.servers)
    cluster.cut(
        *((one, other) for one in ids for other in ids if one != other and hub not in (one, other))
    )
    assert cluster.run(6_000, lambda: cluster[hub].serves)
    cluster[hub].submit(100)
    assert cluster.run(100, lambda: cluster.numbers()[-1:] == [100])
    assert len(cluster.numbers()) == (21 if behind else 1)


def test_election_restarts_if_the_winner_crashes_after_the_promises() -> None:
    """All servers have promised, so there is neither a leader nor a suspect, but some server must
    still campaign.
    """
    cluster = CoreCluster()
    cluster[1].node.become_candidate("requested by the test", Ballot(1, B))
    cluster[1].turn()
    assert cluster.run(100, lambda: len(cluster.messages(Promise, to=1)) == 2)
    cluster[1].crash()
    assert cluster.run(5_000, lambda: cluster.leader is not None)


def test_election_restarts_if_the_winner_crashes_before_replicating() -> None:
    cluster = CoreCluster()
    cluster.lose = lambda source, to, message: source == 1 and not isinstance(message, Prepare)
    cluster[1].node.become_candidate("requested by the test", Ballot(1, B))
    cluster[1].turn()
    assert cluster.run(100, lambda: cluster[1].leads)
    cluster[1].crash()
    assert cluster.run(5_000, lambda: cluster.leader is not None)


def test_watchdog_elects_a_leader_if_the_plugin_stays_silent() -> None:
    """The plugin never nominates, and every leader crashes in turn."""
    cluster = CoreCluster(5, election=Silent)
    for _ in range(6):
        leader = cluster.settle()
        leader.crash()
        cluster.run(700)
        leader.start()


@pytest.mark.slow
def test_cluster_recovers_when_all_servers_restart_at_once() -> None:
    for seed in range(10):
        cluster = CoreCluster(5, seed=seed)
        cluster.settle().submit(1)
        cluster.settle()
        for server in cluster.servers.values():
            server.crash()
        for server in cluster.servers.values():
            server.start()
        cluster.settle()
        assert cluster.numbers() == [1]


# --- a candidate cut off after its promise ----------------------------------------------------


def test_leader_starts_a_higher_ballot_when_a_failed_candidate_returns() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    promise_while_isolated(cluster, 3, term=9)
    leader.submit(1)
    cluster.heal()
    assert cluster.run(200, lambda: cluster[3].node.leader == 1)
    assert cluster.run(500, lambda: leader.serves), "the same leader must serve in a higher ballot"
    assert leader.node.leader_ballot > Ballot(9, C)
    cluster.settle()
    assert cluster.numbers() == [1]


def test_leader_limits_how_often_it_starts_a_new_ballot_after_rejections() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    prepared = len(cluster.messages(Prepare, 1))
    for step in range(100):
        ballot = leader.node.promised
        high = Ballot(ballot.term + 1 + step, C)
        leader.turn(events.Received(C, BallotRejected(ballot, high, 0)))
        cluster.run(10)
    ballots = {message.ballot for message in cluster.messages(Prepare, 1)[prepared:]}
    assert 1 <= len(ballots) <= 4


def test_leader_steps_down_when_a_peer_reports_another_leader() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    ballot = leader.node.leader_ballot
    leader.turn(events.Received(B, BallotRejected(ballot, Ballot(9, C), C)))
    assert not leader.leads
    assert leader.node.leader is None


def test_rejection_of_another_ballot_is_ignored() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.turn(events.Received(B, BallotRejected(Ballot(0, A), Ballot(9, C), C)))
    assert leader.serves


def test_ballot_rejection_from_a_non_member_is_ignored() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    rejection = BallotRejected(leader.node.leader_ballot, Ballot(9, C), 0)
    leader.turn(events.Received(NodeId(77), rejection))
    assert leader.serves


def test_transferring_leader_does_not_compete_with_its_successor() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.hold(lambda message: isinstance(message, Prepare))
    leader.turn(events.TransferLeadership(C))
    cluster.run(20)
    prepared = len(cluster.messages(Prepare, 1))
    rejection = BallotRejected(leader.node.leader_ballot, cluster[3].node.promised, 0)
    leader.turn(events.Received(C, rejection))
    cluster.run(20)
    assert len(cluster.messages(Prepare, 1)) == prepared
    assert leader.leads


# --- disks ------------------------------------------------------------------------------------


@pytest.mark.slow
def test_leader_with_a_dead_disk_steps_down() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.stalled = True
    leader.submit(1)
    assert cluster.run(1_200, lambda: not leader.leads), (
        "the leader must step down after about a second"
    )
    beats = len(cluster.messages(Heartbeat, 1))
    assert cluster.run(2_000, lambda: cluster.leader is not None)
    assert len(cluster.messages(Heartbeat, 1)) == beats
    assert cluster.leader is not None
    cluster.leader.submit(2)
    assert cluster.run(100, lambda: cluster.numbers() == [1, 2])
    cluster.run(20_000)
    assert not leader.leads, "the server must not lead while its disk is dead"
    leader.stalled = False
    leader.sync()
    cluster.settle()


@pytest.mark.parametrize(("count", "bound_ms"), [(1, 10_000), (3, 1_000)])
def test_leader_with_a_dead_disk_steps_down_while_serving_reads(count: int, bound_ms: int) -> None:
    """Heartbeats sent for reads must not postpone the disk check (simulator seed 510).

    A sole voter has no successor, so it waits longer.
    """
    cluster = CoreCluster(count)
    leader = cluster.elect(1)
    cluster.settle()
    leader.stalled = True
    leader.submit(1)
    for request_id in range(bound_ms // 20 + 10):
        if leader.leads:
            leader.read(request_id)
        cluster.run(20)
    assert not leader.leads


def test_follower_with_a_dead_disk_does_not_count_towards_the_quorum() -> None:
    """A follower with a dead disk must not respond to heartbeats.

    Otherwise the leader would keep a quorum that cannot commit, and prevent the election of a
    working leader (found by the simulator, then with seed 6420).
    """
    cluster = CoreCluster(5)
    leader = cluster.elect(5)
    cluster.settle()
    cluster.cut((5, 1), (1, 5), (5, 2), (2, 5))
    cluster[4].stalled = True
    leader.submit(1)
    assert cluster.run(8_000, lambda: any(cluster[number].serves for number in (1, 2, 3)))
    assert cluster.leader is not None
    cluster.leader.submit(2)
    assert cluster.run(500, lambda: cluster.numbers()[-1:] == [2])


def test_leader_does_not_step_down_when_all_disks_are_slow() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    for server in cluster.servers.values():
        server.sync_us = 800 * MS
    for number in range(10):
        leader.submit(number)
        cluster.run(900)
    assert cluster.leader is leader


def test_sole_voter_serves_again_when_its_disk_recovers() -> None:
    cluster = CoreCluster(1)
    leader = cluster.elect(1)
    leader.stalled = True
    leader.submit(1)
    cluster.run(11_000)
    assert cluster.leader is None
    leader.stalled = False
    leader.sync()
    cluster.settle()
    assert cluster.numbers() == [1]


@pytest.mark.parametrize("kept", [0, 1])
def test_promise_and_entries_become_durable_together(kept: int) -> None:
    """A server first learns of a later ballot from an `Append`.

    After a power cut, its disk must hold both the promise and the entries or neither, and it must
    not have acknowledged them.
    """
    cluster = CoreCluster()
    cluster.elect(1)
    cluster.settle()
    cluster.isolate(3)
    cluster.elect(2)
    cluster[3].stalled = True
    cluster[3].turn()
    before = len(cluster[3].durable)
    acknowledged = len(cluster.messages(AppendAck, 3, 2))
    cluster.lose = lambda source, to, message: isinstance(message, Heartbeat)
    cluster.cuts.clear()
    assert cluster.run(100, lambda: cluster[3].node.leader == 2)
    cluster.run(5)
    assert len(cluster.messages(AppendAck, 3, 2)) == acknowledged
    cluster[3].crash(kept)
    promised, entries = cluster[3].durable_promise, cluster[3].durable
    assert (promised.node, len(entries) > before) == ((2, True) if kept else (1, False))
    cluster.lose = lambda *_: False
    cluster[3].stalled = False
    cluster[3].start()
    cluster.settle()


# --- time -------------------------------------------------------------------------------------


def sleep(cluster: CoreCluster, server: Server, ms: int) -> None:
    """Pause the process, so that it takes no turns and incoming messages wait."""
    server.batch_us = ms * MS
    server.late_us = ms * MS
    server.deliver(events.EndTurn())
    cluster.run(ms)
    server.batch_us = server.late_us = 0


def test_follower_pause_is_not_mistaken_for_a_dead_leader() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    for _ in range(3):
        sleep(cluster, cluster[3], 3_000)
        assert not cluster[3].campaigns
        cluster.run(300)
    assert cluster.leader is leader
    assert leaderships(cluster) == 1
    assert not any("suspecting" in line for line in cluster[3].log_lines)


def test_paused_leader_keeps_leading_if_it_was_not_replaced() -> None:
    cluster = CoreCluster(1)
    leader = cluster.elect(1)
    sleep(cluster, leader, 3_000)
    cluster.run(100)
    assert leader.serves


def test_paused_leader_serves_no_reads_after_it_is_replaced() -> None:
    """There is no lease: however recent the leader's last round seems, another leader has written
    since.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.read(1)
    cluster.run(10)
    leader.batch_us = leader.late_us = 5_000 * MS
    leader.deliver(events.EndTurn())
    assert cluster.run(3_000, lambda: cluster.leader not in (None, leader))
    successor = cluster.leader
    assert successor is not None
    successor.submit(1)
    cluster.run(50)
    assert cluster.numbers() == [1]
    leader.batch_us = leader.late_us = 0
    leader.read(2)
    leader.turn(events.Submit((command(2),)))
    cluster.run(2_000)
    assert 2 not in leader.ready
    assert cluster.numbers() == [1]


@pytest.mark.parametrize("late_ms", [60, 250])
def test_slow_machines_still_elect_a_leader(late_ms: int) -> None:
    """Repeated late turns must not keep excusing the silent leader or postponing the campaign."""
    cluster = CoreCluster()
    leader = cluster.settle()
    for server in cluster.servers.values():
        server.late_us = late_ms * MS
    cluster.run(500)
    leader.crash()
    assert cluster.run(15_000, lambda: cluster.leader is not None)


def test_slow_leader_that_cannot_receive_steps_down() -> None:
    """Repeated late turns must not excuse the followers' silence forever."""
    cluster = CoreCluster()
    leader = cluster.settle()
    leader.late_us = 60 * MS
    cluster.cut(*((other, leader.id) for other in cluster.servers if other != leader.id))
    assert cluster.run(5_000, lambda: not leader.leads)


def test_wrong_leader_clock_does_not_affect_timestamps() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.submit(1)
    cluster.run(50)
    before = cluster.committed[-1].time_us
    assert before > 0
    leader.skew_us = 3_600_000 * MS
    cluster.run(100)
    leader.submit(2)
    cluster.run(50)
    assert cluster.committed[-1].time_us < before + 60_000 * MS


def test_log_timestamps_never_decrease() -> None:
    cluster = CoreCluster()
    for id, skew_ms in ((1, 3_000), (2, -1_000), (3, 0), (1, 0)):
        cluster[id].skew_us = skew_ms * MS
        leader = cluster.elect(id)
        cluster.run(100)
        leader.submit(id)
        cluster.run(50)
    times = [entry.time_us for entry in cluster.committed]
    assert times == sorted(times)


@pytest.mark.parametrize("name", ELECTIONS)
def test_failover_is_quick(name: str) -> None:
    """The bound is not a guarantee. It only catches changes that make failover much slower."""
    cluster = CoreCluster(election=ELECTIONS[name])
    cluster.settle().crash()
    began = cluster.now
    assert cluster.run(2_500, lambda: cluster.leader is not None)
    if name != "none":
        assert cluster.now - began < 900 * MS


# --- slow disks and pauses --------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("sync_ms", sweep([950, 700], default=1))
def test_slow_follower_disks_do_not_end_a_leadership(sync_ms: int) -> None:
    """Each write waits for the previous sync. If that wait counted, a 950 ms sync would look like a
    stall.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[2].sync_us = cluster[3].sync_us = sync_ms * MS
    for number in range(1, 1_001):
        leader.submit(number)
        cluster.run(10)
        assert cluster.leader is leader
    assert leaderships(cluster) == 1
    cluster.run(5_000)
    assert cluster.numbers() == list(range(1, 1_001))


@pytest.mark.parametrize("seed", range(6))
def test_pause_of_all_machines_is_not_mistaken_for_a_disk_stall(seed: int) -> None:
    """The leader resumes with a pending write that seems older than the stall limit."""
    cluster = CoreCluster(seed=seed, sync_us=60 * MS)
    leader = cluster.elect(1)
    cluster.settle()
    leader.submit(1)
    cluster.run(2)
    assert leader.pending_writes
    cluster.now += 1_300 * MS
    cluster.run(3_000)
    assert cluster.leader is leader
    assert leaderships(cluster) == 1
