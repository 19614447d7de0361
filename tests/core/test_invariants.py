"""The invariants of docs/extend/protocol.md, each tested with a schedule designed to break it.

`InvariantChecker` checks the invariants in every core test. These tests drive each invariant into
its corner case.
"""

from random import Random

import pytest
from support.core.core_harness import CLUSTER_ID, MS, CoreCluster, Server, command, log_of

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.core.events import InvariantBroken
from distinv.core.node import Node
from distinv.core.sequencer import Startup
from distinv.election.api import ElectionContext
from distinv.entry import (
    NO_BALLOT,
    ORIGIN,
    TERM_JUMP_MAX,
    Ballot,
    EntryKind,
    NodeId,
    Position,
    make_entry,
)
from distinv.storage.api import EntryRecord, PromiseRecord
from distinv.storage.memory import MemoryStorage
from distinv.testing.simulator.hostile import Silent
from distinv.wire.messages import (
    Append,
    AppendAck,
    AppendMismatch,
    Heartbeat,
    HeartbeatAck,
    Prepare,
    PrepareRejected,
    PreVote,
    Promise,
)

THREE = (1, 2, 3)
A, B, C = NodeId(1), NodeId(2), NodeId(3)


def prepare(term: int, node: int, ordered_by: Ballot = NO_BALLOT) -> Prepare:
    return Prepare(Ballot(term, NodeId(node)), ordered_by, 1)


def led(count: int = 3, *, learners: int = 0) -> tuple[CoreCluster, Server]:
    """Return a cluster in which server 1 leads and all servers have caught up."""
    cluster = CoreCluster(count, learners=learners)
    leader = cluster.elect(1)
    cluster.settle()
    return cluster, leader


def campaign(server: Server, ordered_by: Ballot) -> None:
    server.node.become_candidate("requested by the test", ordered_by)
    server.turn()


# --- 1: a ballot has one owner, is durable before use, and is never reused --------------------


def test_invariant_1_candidate_saves_its_promise_before_sending_prepare() -> None:
    cluster = CoreCluster()
    cluster[1].stalled = True
    campaign(cluster[1], Ballot(1, B))
    cluster.run(300)
    assert cluster.messages(Prepare, 1) == []
    cluster[1].stalled = False
    cluster[1].sync()
    assert {message.ballot for message in cluster.messages(Prepare, 1)} == {Ballot(1, A)}


@pytest.mark.parametrize("kept", [0, 1])
def test_invariant_1_candidate_uses_a_higher_ballot_after_a_restart(kept: int) -> None:
    """The pitfall is that a server leads again in the ballot in which it crashed before its
    sync.
    """
    cluster = CoreCluster(sync_us=5 * MS)
    cluster.cut((2, 1), (3, 1))
    for _ in range(4):
        server = cluster[1]
        campaign(server, Ballot(1, B))
        cluster.run(20 * kept + 1)
        server.crash(kept)
        server.start()
    ballots = [message.ballot for message in cluster.messages(Prepare, 1, 2)]
    assert sorted(set(ballots)) == list(dict.fromkeys(ballots))
    assert all(server.node.promised.node == A for server in (cluster[1],) if kept)


def test_invariant_1_leader_that_crashes_before_its_sync_uses_a_new_ballot() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    first = leader.node.leader_ballot
    leader.stalled = True
    leader.submit(1)
    cluster.run(5)
    leader.crash()
    leader.stalled = False
    leader.start()
    asks = (PreVote, Prepare)
    cluster.lose = lambda source, to, message: source != 1 and isinstance(message, asks)
    again = cluster.elect(1)  # No other server can campaign in the meantime.
    assert again.node.leader_ballot > first


def test_invariant_1_prepare_is_ignored_if_the_sender_does_not_own_the_ballot() -> None:
    cluster = CoreCluster()
    cluster[1].turn(events.Received(B, prepare(9, 3)))
    cluster.run(10)
    assert cluster[1].node.promised < Ballot(9, A)
    assert cluster.messages(Promise, 1) == []


def test_invariant_1_leader_is_ignored_if_it_does_not_own_its_ballot() -> None:
    cluster = CoreCluster()
    theirs = Ballot(9, C)
    entry = make_entry(cluster[1].node.log.last, theirs, 0, EntryKind.NOOP, b"")
    previous = cluster[1].node.log.last
    cluster[1].turn(events.Received(B, Append(theirs, previous, (entry,), 0, 0)))
    cluster[1].turn(events.Received(B, Heartbeat(theirs, 0, 0, 0)))
    assert cluster[1].node.leader is None
    assert cluster[1].node.log.last_index == 1


@pytest.mark.parametrize("ballot", [Ballot(5, A), Ballot(1, B)])
def test_invariant_1_server_can_lead_only_in_its_own_promised_ballot(ballot: Ballot) -> None:
    cluster = CoreCluster()
    cluster[1].turn(events.Received(B, prepare(1, 2)))
    with pytest.raises(InvariantBroken, match="cannot become leader"):
        cluster[1].node.become_leader(ballot, {})


def test_invariant_1_late_prepare_from_the_current_leader_is_ignored() -> None:
    cluster, leader = led()
    before = len(cluster.messages(Promise, 2))
    cluster[2].turn(events.Received(A, Prepare(leader.node.leader_ballot, NO_BALLOT, 1)))
    cluster.run(10)
    assert len(cluster.messages(Promise, 2)) == before
    cluster[2].restart()
    cluster[2].turn(events.Received(A, Prepare(leader.node.leader_ballot, NO_BALLOT, 1)))
    cluster.run(1)
    assert len(cluster.messages(Promise, 2)) == before


def test_invariant_1_server_catches_up_with_a_huge_term_in_steps() -> None:
    cluster = CoreCluster()
    far = Ballot(3 * TERM_JUMP_MAX, B)
    for step in (1, 2):
        cluster[1].turn(events.Received(B, Heartbeat(far, 0, 0, 0)))
        assert cluster[1].node.promised == Ballot(step * TERM_JUMP_MAX, 0), "ownerless ballot"
        assert cluster[1].node.leader is None
    cluster[1].turn(events.Received(B, Heartbeat(far, 0, 0, 0)))
    assert cluster[1].node.promised == far
    assert cluster[1].node.leader == B


def test_invariant_1_server_with_a_leader_ignores_a_huge_term() -> None:
    cluster = CoreCluster()
    cluster[1].turn(events.Received(B, Heartbeat(Ballot(1, B), 0, 0, 0)))
    cluster[1].turn(events.Received(C, prepare(TERM_JUMP_MAX + 2, 3)))
    assert cluster[1].node.promised == Ballot(1, B)


# --- 2: promises ------------------------------------------------------------------------------


def test_invariant_2_promise_is_durable_before_it_is_sent() -> None:
    cluster = CoreCluster()
    cluster[2].stalled = True
    cluster[2].turn(events.Received(A, prepare(1, 1)))
    cluster[2].turn(events.Received(A, prepare(1, 1)))
    cluster.run(50)
    assert cluster.messages(Promise, 2) == []
    cluster[2].stalled = False
    cluster[2].sync()
    assert len(cluster.messages(Promise, 2)) == 2


def test_invariant_2_repeated_promises_are_identical() -> None:
    cluster = CoreCluster()
    for _ in range(3):
        cluster[2].turn(events.Received(A, prepare(1, 1)))
        cluster.run(30)
    responses = cluster.messages(Promise, 2)
    assert len(responses) == 3
    assert len(set(map(repr, responses))) == 1, "even the clock reading must be identical"


@pytest.mark.parametrize("ballot", [Ballot(4, A), Ballot(5, C)])
def test_invariant_2_promise_never_decreases(ballot: Ballot) -> None:
    cluster = CoreCluster()
    cluster[2].turn(events.Received(C, prepare(5, 3)))
    with pytest.raises(InvariantBroken, match="must be higher than the current promise"):
        cluster[2].node.raise_promise(ballot)


def test_invariant_2_promise_survives_a_crash() -> None:
    cluster = CoreCluster()
    cluster[2].turn(events.Received(C, prepare(5, 3)))
    cluster.run(10)
    assert cluster.messages(Promise, 2)
    cluster[2].restart()
    cluster[2].turn(events.Received(A, prepare(4, 1)))
    assert cluster.messages(PrepareRejected, 2) == [
        PrepareRejected(Ballot(4, A), Ballot(5, C), 0),
    ]


def test_invariant_2_candidate_ignores_promises_for_other_ballots() -> None:
    cluster = CoreCluster()
    cluster.isolate(1)
    server = cluster[1]
    campaign(server, Ballot(1, B))
    cluster.run(5)
    assert server.campaigns
    for ballot in (Ballot(0, A), Ballot(1, B), Ballot(2, A)):
        server.turn(events.Received(B, Promise(ballot, ORIGIN, 0, 0, ())))
    assert server.campaigns
    server.turn(events.Received(B, Promise(Ballot(1, A), ORIGIN, 0, 0, ())))
    assert server.leads


def test_invariant_2_new_ballot_and_its_entries_are_written_together() -> None:
    """The pitfall is that the promise and the entries are written separately, with a crash in
    between.
    """
    cluster = CoreCluster()
    cluster.isolate(2)
    server, ballot = cluster[2], Ballot(7, A)
    previous = server.node.log.last
    entry = make_entry(previous, ballot, 0, EntryKind.NOOP, b"")
    server.stalled = True
    server.turn(events.Received(A, Append(ballot, previous, (entry,), 0, 0)))
    ((_, _, records),) = server._staged
    assert PromiseRecord(ballot) in records
    assert EntryRecord(entry) in records
    cluster.run(20)
    assert cluster.messages(AppendAck, 2) == []


# --- 3: what "more up to date" means ----------------------------------------------------------


@pytest.mark.parametrize(
    ("mine", "theirs", "chosen"),
    [
        ([(1, 1)], [(1, 1), (1, 1)], "theirs"),
        ([(1, 1), (1, 1), (1, 1)], [(2, 3)], "theirs"),
        ([(2, 3)], [(1, 1), (1, 1), (1, 1)], "mine"),
        ([(1, 1), (1, 1)], [(1, 1)], "mine"),
    ],
)
def test_invariant_3_logs_are_compared_by_last_ballot_and_then_by_length(
    mine: list[tuple[int, int]], theirs: list[tuple[int, int]], chosen: str
) -> None:
    logs = {1: log_of(THREE, *mine), 2: log_of(THREE, *theirs), 3: log_of(THREE)}
    cluster = CoreCluster(logs=logs, promised=dict.fromkeys(THREE, Ballot(8, B)))
    cluster.isolate(3)
    cluster.elect(1)
    expected = logs[1 if chosen == "mine" else 2]
    assert cluster.committed[: len(expected)] == expected


def test_invariant_3_promised_ballot_does_not_affect_which_log_wins() -> None:
    logs = {1: log_of(THREE, (1, 1), (1, 1)), 2: log_of(THREE, (1, 1)), 3: log_of(THREE)}
    cluster = CoreCluster(logs=logs, promised={1: Ballot(1, A), 2: Ballot(50, B), 3: Ballot(50, B)})
    cluster.isolate(3)
    cluster.elect(2)
    assert cluster.committed[:3] == logs[1]
    assert cluster[2].node.promised > Ballot(50, B)


# --- 4: nothing commits before the leader's no-op ---------------------------------------------


def test_invariant_4_majority_alone_does_not_commit_an_older_entry() -> None:
    """Figure 8 of the Raft paper: a majority holds entry 2 of ballot 1.1, yet it can be lost."""
    old, other = [(1, 1)], [(2, 3)]
    logs = {1: log_of(THREE, *old), 2: log_of(THREE, *old), 3: log_of(THREE, *other)}
    cluster = CoreCluster(logs=logs, promised={1: Ballot(2, C), 2: Ballot(2, C), 3: Ballot(2, C)})
    cluster.isolate(3)
    first = cluster[1]
    noops = cluster.hold(lambda message: isinstance(message, Append) and bool(message.entries))
    campaign(first, Ballot(2, C))
    assert cluster.run(100, lambda: first.leads)
    # Server 2 has verified everything except the no-op, which is still in flight.
    probe = Append(first.node.leader_ballot, log_of(THREE, *old)[-1].position, (), 1, 0)
    cluster[2].turn(events.Received(A, probe))
    cluster.run(10)
    assert any(ack.verified == 2 for ack in cluster.messages(AppendAck, 2))
    assert first.node.commit == 1
    # Committing would have been wrong, because server 3 can lead next and has a different entry 2.
    first.crash()
    cluster.heal()
    noops.clear()
    cluster.release(noops)
    cluster.settle()
    assert cluster.committed[1].ballot == Ballot(2, C)


def test_invariant_4_no_client_command_is_appended_before_the_leader_serves() -> None:
    cluster = CoreCluster()
    acks = cluster.hold(lambda message: isinstance(message, (AppendAck, HeartbeatAck)))
    server = cluster[1]
    campaign(server, Ballot(1, B))
    assert cluster.run(100, lambda: server.leads)
    server.submit(1)
    cluster.run(5)
    assert server.node.log.last_index == 2, "only the no-op may be appended"
    cluster.release(acks)
    assert cluster.run(100, lambda: cluster.numbers() == [1])


# --- 5: only voters count ---------------------------------------------------------------------


def test_invariant_5_learners_do_not_count() -> None:
    cluster, leader = led(learners=2)
    cluster.isolate(2)
    cluster.isolate(3)
    cluster.cuts.difference_update({(NodeId(2), NodeId(3)), (NodeId(3), NodeId(2))})
    leader.submit(1)
    leader.read(1)
    cluster.run(400)
    assert cluster.numbers() == []
    assert leader.ready == {}
    cluster.run(1_000)
    assert not leader.leads, "learners must not keep a leader in office"


def test_invariant_5_voter_set_comes_from_the_log_not_from_reachability() -> None:
    """Two of five voters do not become a quorum, however long they are alone."""
    cluster, _ = led(5)
    for id in (3, 4, 5):
        cluster[id].crash()
    cluster.run(30_000)
    assert cluster.leader is None
    cluster[5].start()
    cluster.settle()


# --- 6: acknowledgements and the followers' commit index --------------------------------------


def stale_tail() -> tuple[CoreCluster, Ballot]:
    """Return a cluster in which server 2 has two entries that its leader, server 1, does not
    have.
    """
    logs = {
        1: log_of(THREE, (2, 1)),
        2: log_of(THREE, (1, 2), (1, 2)),
        3: log_of(THREE, (2, 1)),
    }
    cluster = CoreCluster(logs=logs, promised=dict.fromkeys(THREE, Ballot(2, A)))
    cluster.cut((1, 2))
    ballot = cluster.elect(1).node.leader_ballot
    return cluster, ballot


def test_invariant_6_heartbeat_does_not_commit_stale_entries() -> None:
    cluster, ballot = stale_tail()
    server = cluster[2]
    server.turn(events.Received(A, Heartbeat(ballot, 3, 3, 0)))
    cluster.run(5)
    (ack,) = cluster.messages(HeartbeatAck, 2)
    assert ack.verified == 0
    assert server.node.commit == 1
    cluster.heal()
    cluster.settle()
    assert [entry.ballot for entry in server.durable] == [NO_BALLOT, Ballot(2, A), ballot]


def test_invariant_6_follower_acks_only_entries_that_the_leader_sent() -> None:
    cluster, ballot = stale_tail()
    server = cluster[2]
    server.turn(events.Received(A, Append(ballot, log_of(THREE)[0].position, (), 3, 0)))
    cluster.run(5)
    assert [ack.verified for ack in cluster.messages(AppendAck, 2)] == [1]
    assert server.node.commit == 1


def test_invariant_6_verified_index_restarts_at_zero_in_each_ballot() -> None:
    cluster, _ = led()
    assert cluster[3].node.role.verified == 2  # type: ignore[union-attr]
    ballot = Ballot(9, B)
    cluster[3].turn(events.Received(B, Heartbeat(ballot, 2, 2, 0)))
    cluster.run(5)
    assert cluster.messages(HeartbeatAck, 3, 2)[-1].verified == 0


def test_invariant_6_entries_are_not_acknowledged_until_durable() -> None:
    cluster, leader = led()
    cluster[3].stalled = True
    leader.submit(1)
    cluster.run(100)
    assert max(ack.verified for ack in cluster.messages(HeartbeatAck, 3)) == 2
    assert max(ack.verified for ack in cluster.messages(AppendAck, 3)) == 2


# --- 7: entries are applied only when locally durable -----------------------------------------


def test_invariant_7_follower_does_not_apply_an_entry_until_it_is_durable() -> None:
    cluster, leader = led()
    cluster[3].stalled = True
    leader.submit(1)
    cluster.run(100)
    assert cluster[2].applied == 3
    assert cluster[3].node.log.last_index == 3
    assert cluster[3].applied == 2
    cluster[3].stalled = False
    cluster[3].sync()
    cluster.run(100)
    assert cluster[3].applied == 3


def test_invariant_7_leader_does_not_apply_an_entry_until_it_is_durable() -> None:
    cluster, leader = led()
    leader.stalled = True
    leader.submit(1)
    cluster.run(100)
    assert leader.node.commit == 3, "two of three disks hold the entry"
    assert leader.applied == 2
    leader.stalled = False
    leader.sync()
    cluster.run(10)
    assert leader.applied == 3


def test_invariant_7_startup_fails_if_the_store_is_ahead_of_the_journal() -> None:
    """An older journal was restored, so the applied entries can no longer be verified."""
    timing = Timing()
    with pytest.raises(InvariantBroken, match="applied entry 5, but the journal ends at entry 0"):
        Node(
            Startup(A, "s1", "shop", MemoryStorage().recover(), 5, timing, Limits(), Random(1), 0),
            expect=3,
            election_label="harness",
            election=Silent(ElectionContext(A, Random(1), timing)),
        )


# --- 8: truncation ----------------------------------------------------------------------------


def test_invariant_8_matching_entries_are_not_truncated() -> None:
    """A delayed `Append` must not remove entries that the follower has received since."""
    cluster = CoreCluster()
    leader = cluster.elect(1)
    for number in range(1, 4):
        leader.submit(number)
    cluster.settle()
    server, ballot = cluster[2], leader.node.leader_ballot
    entries = tuple(leader.durable[1:3])
    previous = leader.durable[0].position
    server.turn(events.Received(A, Append(ballot, previous, entries, 2, 0)))
    assert server.node.log.last == leader.node.log.last
    assert server.node.role.verified == leader.node.log.last_index > 3  # type: ignore[union-attr]


@pytest.mark.parametrize("at", [1, 2])
def test_invariant_8_leader_that_contradicts_committed_entries_is_not_followed(at: int) -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    leader.submit(1)
    cluster.settle()
    server = cluster[2]
    ballot = Ballot(9, C)
    forged = make_entry(server.durable[1].position, ballot, 0, EntryKind.NOOP, b"forged")
    later = make_entry(forged.position, ballot, 0, EntryKind.NOOP, b"")
    previous, entry = [(server.durable[1].position, forged), (forged.position, later)][at - 1]
    server.turn(events.Received(C, Append(ballot, previous, (entry,), 3, 0)))
    assert server.node.log.last_index == server.node.commit == 3
    assert any(
        "contradicts entry 3, which this server has committed" in line for line in server.log_lines
    )
    for _ in range(2):
        server.turn(events.Received(C, Heartbeat(ballot, 3, 4, 0)))
        assert server.node.leader != C
    server.turn(events.LinkLost(C), events.Received(C, Heartbeat(ballot, 3, 4, 0)))
    assert server.node.leader == C, "the peer may have a different disk after a restart"
    server.turn(events.Received(C, Append(ballot, previous, (entry,), 3, 0)))
    assert server.node.leader != C
    assert len([line for line in server.log_lines if "contradicts" in line]) == 1, "rate-limited"


def test_invariant_8_committed_entries_are_never_truncated() -> None:
    """A server that is about to truncate a committed entry stops instead."""
    cluster = CoreCluster()
    cluster.elect(1).submit(1)
    cluster.settle()
    node = cluster[2].node
    forged = make_entry(cluster[2].durable[1].position, Ballot(9, C), 0, EntryKind.NOOP, b"")
    with pytest.raises(InvariantBroken, match="the commit index is 3"):
        node.adopt((forged,))


def test_invariant_8_entries_that_break_the_hash_chain_are_dropped() -> None:
    cluster, leader = led()
    server, ballot = cluster[2], leader.node.leader_ballot
    last = server.node.log.last
    forged = make_entry(Position(last.index, last.ballot, bytes(16)), ballot, 0, 0, b"")
    server.turn(events.Received(A, Append(ballot, last, (forged,), 3, 0)))
    assert server.node.log.last == last
    assert any("their hashes do not match" in line for line in server.log_lines)


def test_invariant_8_malformed_voter_set_is_not_appended() -> None:
    """A voter set takes effect as soon as it is appended, so it must be validated first."""
    cluster, leader = led()
    server, ballot = cluster[2], leader.node.leader_ballot
    last = server.node.log.last
    entry = make_entry(last, ballot, 0, EntryKind.VOTERS, b"no voter set")
    server.turn(events.Received(A, Append(ballot, last, (entry,), 3, 0)))
    assert server.node.log.last == last


# --- 9 and 10: one history --------------------------------------------------------------------


def test_invariant_9_follower_rejects_entries_that_would_leave_a_gap() -> None:
    cluster = CoreCluster()
    server = cluster[2]
    strange = Position(5, Ballot(1, A), bytes(range(16)))
    server.turn(events.Received(A, Append(Ballot(1, A), strange, (), 5, 0)))
    assert cluster.messages(AppendMismatch, 2) == [AppendMismatch(Ballot(1, A), 5, 1)]
    assert server.node.commit == 1


def test_invariant_10_acknowledged_commands_survive_leader_changes() -> None:
    cluster = CoreCluster(5)
    number = 0
    for id in (1, 2, 3, 4, 5, 1):
        leader = cluster.elect(id)
        number += 1
        leader.submit(number)
        assert cluster.run(200, lambda last=number: last in cluster.numbers())
        leader.crash()
        cluster.run(50)
        leader.start()
    cluster.settle()
    assert cluster.numbers() == list(range(1, number + 1))


# --- 11: disk failures ------------------------------------------------------------------------


def test_invariant_11_cluster_makes_no_progress_while_disk_writes_hang() -> None:
    """While writes hang, there is no promise, acknowledgement, applied entry or leader."""
    cluster, _ = led()
    for server in cluster.servers.values():
        server.stalled = True
    cluster[1].turn(events.Submit((command(1),)))
    sent = len(cluster.sent)
    cluster.run(10_000)
    after = [message for _, _, message in cluster.sent[sent:]]
    assert not [message for message in after if isinstance(message, (Prepare, Promise))]
    assert cluster.numbers() == []
    assert cluster.leader is None
    assert cluster.servers[A].cluster_id == CLUSTER_ID
