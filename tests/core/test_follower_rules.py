"""The entries that a follower accepts, acknowledges and commits, and the reads that it refuses."""

import pytest
from support.core.core_harness import CoreCluster, Server, log_of

from distinv.core.events import EndTurn, PeerRefused, Read, ReadFailed, Received
from distinv.entry import Ballot, NodeId
from distinv.wire.messages import (
    Append,
    AppendAck,
    Heartbeat,
    HeartbeatAck,
    ReadIndex,
    ReadIndexReply,
    SnapshotNeeded,
)

A, B = NodeId(1), NodeId(2)
THREE = (1, 2, 3)
BALLOT = Ballot(1, B)
LOG = log_of(THREE, (1, 2), (1, 2))


def following() -> Server:
    """Return a follower with only the first entry. The test supplies its leader's messages."""
    cluster = CoreCluster(1, logs={A: LOG[:1]})
    cluster.checker.on_send = lambda *_: None  # The checker has never seen this leader's log.
    cluster[A].turn(Received(B, Heartbeat(BALLOT, 0, 1, 0)))
    cluster.run(1)
    return cluster[A]


def append(server: Server, index: int, commit: int = 0) -> None:
    previous, entry = LOG[index - 2 : index]
    server.turn(Received(B, Append(BALLOT, previous.position, (entry,), commit, 0)))


def test_follower_ignores_an_entry_with_a_higher_ballot_than_its_leaders() -> None:
    server = following()
    first, newer = log_of(THREE, (2, 2))
    server.turn(Received(B, Append(BALLOT, first.position, (newer,), 0, 0)))
    assert server.node.log.last == first.position


@pytest.mark.parametrize("commit", [1, 2])
def test_follower_commits_as_far_as_its_leader_once_the_entries_are_durable(commit: int) -> None:
    server = following()
    append(server, 2, commit)
    assert server.applied == 1
    server.cluster.run(1)
    assert server.applied == commit


def test_follower_acknowledges_each_write_when_it_is_durable() -> None:
    server = following()
    append(server, 2)
    append(server, 3)
    server.cluster.run(1)
    assert [ack.verified for ack in server.cluster.messages(AppendAck)] == [2, 3]


def test_heartbeat_ack_reports_the_followers_state() -> None:
    server = following()
    append(server, 2, commit=1)
    append(server, 3, commit=1)
    server.cluster.run(1)
    server.applies = False
    server.turn(Received(B, Heartbeat(BALLOT, commit=2, last_index=3, round=7)))
    ack = server.cluster.messages(HeartbeatAck)[-1]
    assert (ack.applied, ack.commit, ack.verified, ack.round) == (1, 2, 3, 7)
    assert ack.abstains is False
    assert ack.multicast == server.node.multicast


@pytest.mark.parametrize(("base", "fetches"), [(2, []), (3, [B])])
def test_follower_fetches_a_snapshot_only_beyond_its_commit(base: int, fetches: list[int]) -> None:
    server = following()
    append(server, 2, commit=2)
    server.cluster.run(1)
    server.turn(Received(B, SnapshotNeeded(BALLOT, base)))
    assert server.fetches == fetches


def test_follower_that_loses_its_leader_reports_the_ballot_and_refuses_reads() -> None:
    server = following()
    server.turn(PeerRefused(B))
    server.cluster.run(1)
    change = server.serving_changes[-1]
    assert (change.leader, change.ballot) == (None, BALLOT)
    assert server.node.step(Read(7), server.cluster.now) == [ReadFailed((7,), "no_leader")]


def test_follower_leaves_a_leader_that_contradicts_a_committed_entry() -> None:
    server = following()
    append(server, 2, commit=2)
    server.cluster.run(1)
    first, other = log_of(THREE, (1, 1))
    server.turn(Received(B, Append(BALLOT, first.position, (other,), 2, 0)))
    change = server.serving_changes[-1]
    assert (change.leader, change.ballot) == (None, BALLOT)
    assert server.node.log.last == LOG[1].position


def test_follower_with_a_stalled_disk_redirects_reads_to_the_leader() -> None:
    server = following()
    server.stalled = True
    append(server, 2)
    for _ in range(15):
        server.cluster.run(100)
        server.turn(Received(B, Heartbeat(BALLOT, 0, 2, 0)))
    assert server.node.step(Read(7), server.cluster.now) == [ReadFailed((7,), "not_leader")]


def test_follower_redirects_reads_that_its_leader_does_not_answer() -> None:
    server = following()
    server.read(7)
    later = server.cluster.now + server.cluster.timing.suspect_floor_us + 1
    assert server.node.step(EndTurn(), later) == [ReadFailed((7,), "not_leader")]


def test_read_index_request_is_repeated_only_after_its_timeout() -> None:
    server = following()
    cluster = server.cluster
    server.read(7)
    server.turn()
    assert cluster.messages(ReadIndex) == [ReadIndex(1)]
    cluster.advance(cluster.now + cluster.timing.read_round_us + 1)
    assert cluster.messages(ReadIndex) == [ReadIndex(1), ReadIndex(2)]


def test_read_index_commits_the_entries_that_the_read_waits_for() -> None:
    server = following()
    append(server, 2)
    server.cluster.run(1)
    server.read(7)
    server.turn(Received(B, ReadIndexReply(1, BALLOT, 2)))
    assert server.ready == {7: 2}
    assert server.applied == 2
