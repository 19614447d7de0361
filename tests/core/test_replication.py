"""Replication modes (stream, probe and catch-up), which bring every follower up to date
eventually.
"""

import pytest
from support.core.core_harness import MS, CoreCluster, Server, command, log_of

from distinv.config import Limits
from distinv.core import events
from distinv.core.leader import Leader
from distinv.core.progress import FollowerProgress, Mode
from distinv.entry import ORIGIN, Ballot, Entry, EntryKind, NodeId
from distinv.wire.batch import decode_batch
from distinv.wire.messages import (
    Append,
    AppendAck,
    AppendMismatch,
    HeartbeatAck,
    Join,
    Pull,
    PullReply,
)

THREE = (1, 2, 3)
A, B, C = NodeId(1), NodeId(2), NodeId(3)
ONE = Ballot(1, A)


def progress(leader: Server, peer: int) -> FollowerProgress:
    assert isinstance(leader.node.role, Leader)
    found = leader.node.role.progress_of(NodeId(peer))
    assert found is not None
    return found


def entries_sent(cluster: CoreCluster, to: int) -> int:
    return sum(len(message.entries) for message in cluster.messages(Append, to=to))


LOGS: dict[str, list[Entry]] = {
    "only the bootstrap entry": log_of(THREE),
    "a little behind": log_of(THREE, *[(1, 1)] * 20),
    "conflicting tail": log_of(THREE, *[(1, 1)] * 10, *[(2, 3)] * 30),
    "longer and conflicting": log_of(THREE, *[(1, 2)] * 60),
    "mixed": log_of(THREE, *[(1, 1)] * 5, *[(2, 3)] * 3, *[(3, 2)] * 40),
}


@pytest.mark.parametrize("name", LOGS)
@pytest.mark.parametrize("window", [1, 7, 1_024])
def test_any_follower_log_converges_to_the_leaders_log(name: str, window: int) -> None:
    mine = log_of(THREE, *[(1, 1)] * 25, *[(4, 1)] * 10)
    cluster = CoreCluster(
        logs={1: mine, 2: mine, 3: LOGS[name]},
        promised=dict.fromkeys(THREE, Ballot(4, A)),
        limits=Limits(append_window_entries=window),
    )
    leader = cluster.elect(1)
    cluster.settle()
    assert cluster[3].durable == leader.durable
    assert progress(leader, 3).mode is Mode.STREAM


def test_follower_that_keeps_up_receives_each_entry_once() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    for number in range(50):
        leader.submit(number)
        cluster.run(5)
    cluster.settle()
    assert entries_sent(cluster, 2) == leader.node.log.last_index - 1
    assert cluster.messages(AppendMismatch) == []


def test_crashed_follower_does_not_delay_commits() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster[3].crash()
    for number in range(50):
        leader.submit(number)
        assert cluster.run(20, lambda last=number: last in cluster.numbers())
    cluster[3].start()
    cluster.settle()
    assert cluster[3].applied == leader.applied


@pytest.mark.slow
def test_slow_follower_disk_does_not_delay_commits() -> None:
    cluster = CoreCluster()
    cluster[3].sync_us = 900 * MS
    leader = cluster.elect(1)
    for number in range(100):
        leader.submit(number)
        assert cluster.run(20, lambda last=number: last in cluster.numbers())
    assert cluster.leader is leader
    cluster.settle(30_000)


@pytest.mark.parametrize("seed", range(8))
def test_broken_link_loses_no_entries(seed: int) -> None:
    cluster = CoreCluster(seed=seed, limits=Limits(append_window_entries=2 + seed % 3))
    leader = cluster.elect(1)
    for number in range(40):
        leader.submit(number)
        if cluster.random.random() < 0.3:
            cluster.break_link(1, cluster.random.choice((2, 3)))
        if cluster.random.random() < 0.2:
            cluster.break_link(cluster.random.choice((2, 3)), 1)
        cluster.run(cluster.random.randrange(4))
    cluster.settle()
    assert cluster[2].durable == cluster[3].durable == leader.durable


def test_silently_lost_entries_are_resent() -> None:
    """Entries that a broken multicast strategy drops are later sent over the link."""
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.lose = lambda source, to, message: (
        isinstance(message, Append) and to == 3 and len(message.entries) == 1
    )
    leader.submit(1)
    cluster.run(20)
    assert cluster[3].node.log.last_index == 2
    cluster.lose = lambda *_: False
    assert cluster.run(1_000, lambda: cluster[3].applied == 3)


def test_follower_is_verified_again_after_briefly_losing_its_leader() -> None:
    """Storm seeds 19 and 345: the follower's verified index restarts at 0, unknown to the leader.

    In an idle cluster, the follower's commit index would then be stuck until the next write.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.cut((1, 3))
    assert cluster.run(2_000, lambda: cluster[3].node.leader is None)
    cluster.heal()
    assert cluster.run(500, lambda: cluster[3].node.leader == 1)
    assert cluster.run(500, lambda: cluster[3].node.role.verified == leader.node.log.last_index)
    cluster[3].read(1)
    assert cluster.run(50, lambda: 1 in cluster[3].ready)


def test_missed_commit_reaches_a_follower_in_an_idle_cluster() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.submit(1)
    cluster.run(1, lambda: 1 in cluster.numbers())
    cluster.cut((1, 3))
    assert cluster.run(2_000, lambda: cluster[3].node.leader is None)
    cluster.heal()
    assert cluster.run(1_500, lambda: cluster[3].applied == leader.applied)


def test_leader_does_not_resend_entries_after_an_outdated_mismatch_reply() -> None:
    """Each mismatch responds to an `Append` that was sent before the missing entries."""
    mine = log_of(THREE, *[(1, 1)] * 100)
    cluster = CoreCluster(
        logs={1: mine, 2: mine, 3: log_of(THREE)}, promised=dict.fromkeys(THREE, ONE)
    )
    cluster.hold(lambda message: isinstance(message, AppendAck))
    leader = cluster[1]
    leader.node.become_candidate("requested by the test", ONE)
    leader.turn()
    assert cluster.run(50, lambda: len(cluster.messages(Append, to=3)) == 2)
    assert progress(leader, 3).verified == 0
    ballot = leader.node.leader_ballot
    for previous in (20, 40, 101):
        leader.turn(events.Received(C, AppendMismatch(ballot, previous, 1)))
    assert len(cluster.messages(Append, to=3)) == 2
    leader.turn(events.Received(C, AppendMismatch(ballot, 1, 0)))
    assert len(cluster.messages(Append, to=3)) == 3, (
        "a mismatch of the resent entries must be handled"
    )


def test_leader_does_not_endlessly_probe_a_follower_with_a_conflicting_log() -> None:
    """The follower has committed a different entry at that index, so no further probe can help."""
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.isolate(1)
    leader.submit(1)
    sent = len(cluster.messages(Append))
    for _ in range(100):
        leader.turn(events.Received(C, AppendMismatch(leader.node.leader_ballot, 3, 3)))
    assert len(cluster.messages(Append)) == sent
    assert progress(leader, 3).mode is Mode.PROBE


def test_late_mismatch_does_not_disturb_a_catch_up() -> None:
    """A response to an earlier `Append` says nothing about the chunk in flight."""
    mine = log_of(THREE, *[(1, 1)] * 100)
    cluster = CoreCluster(
        logs={1: mine, 2: mine, 3: log_of(THREE)},
        promised=dict.fromkeys(THREE, ONE),
        limits=Limits(append_window_entries=7),
    )
    cluster.hold_between(lambda source, to, message: isinstance(message, AppendAck) and source == 3)
    leader = cluster.elect(1)
    assert progress(leader, 3).mode is Mode.CATCH_UP
    sent, at = len(cluster.messages(Append, to=3)), progress(leader, 3).sent
    leader.turn(events.Received(C, AppendMismatch(leader.node.leader_ballot, at + 50, 0)))
    assert progress(leader, 3).sent == at
    assert len(cluster.messages(Append, to=3)) == sent


def test_follower_rejects_submitted_commands() -> None:
    cluster = CoreCluster()
    cluster.elect(1)
    cluster.settle()
    cluster[2].submit(1, 2)
    assert cluster[2].not_appended == [command(1), command(2)]
    cluster.run(1_000)
    assert cluster.numbers() == []


def test_mismatches_from_unknown_peers_or_other_ballots_are_ignored() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.isolate(1)
    leader.submit(1)
    ballot, sent = leader.node.leader_ballot, len(cluster.messages(Append))
    leader.turn(events.Received(NodeId(77), AppendMismatch(ballot, 3, 2)))
    leader.turn(events.Received(C, AppendMismatch(Ballot(ballot.term - 1, A), 3, 2)))
    assert len(cluster.messages(Append)) == sent
    leader.turn(events.Received(C, AppendMismatch(ballot, 3, 2)))
    assert len(cluster.messages(Append)) == sent + 1


def test_follower_ignores_a_mismatch() -> None:
    cluster = CoreCluster()
    cluster[2].turn(events.Received(C, AppendMismatch(ONE, 3, 1)))
    assert cluster.messages(Append) == []


def test_server_says_so_if_it_lacks_the_requested_entries() -> None:
    cluster = CoreCluster()
    cluster[2].turn(events.Received(A, Pull(ONE, ORIGIN, 40, ONE)))
    cluster[2].turn(events.Received(A, Pull(ONE, ORIGIN, 1, ONE)))
    assert cluster.messages(PullReply, 2, 1) == [PullReply(ONE, ORIGIN, (), False, 0, 0)] * 2


def test_idle_cluster_is_not_probed() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.run(5_000)
    before = len(cluster.messages(Append))
    for number in range(5):
        leader.submit(number)
        cluster.run(1_000)
    assert len(cluster.messages(Append)) - before == 10, "one per follower, and no probe"


def test_acks_for_another_ballot_do_not_count() -> None:
    """A delayed acknowledgement may refer to an entry at the same index that has since been
    truncated.
    """
    cluster = CoreCluster()
    first = cluster.elect(1).node.leader_ballot
    cluster.settle()
    second = cluster.elect(2)
    cluster.settle()
    cluster.isolate(2)
    second.submit(1)
    index = second.node.log.last_index
    second.turn(events.Received(A, AppendAck(first, index, 0, 0, 0)))
    second.turn(events.Received(C, HeartbeatAck(first, index, 0, 0, 0)))
    assert second.node.commit < index


def test_ack_beyond_the_end_of_the_log_is_ignored() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.isolate(1)
    leader.submit(1)
    ballot, index = leader.node.leader_ballot, leader.node.log.last_index
    leader.turn(events.Received(B, AppendAck(ballot, index + 1, 0, 0, 0)))
    assert leader.node.commit < index
    assert any("never sent" in line for line in leader.log_lines)


@pytest.mark.slow
def test_learner_gets_the_log_and_rejoins_after_a_long_absence() -> None:
    cluster = CoreCluster(3, learners=1)
    leader = cluster.elect(1)
    leader.submit(1)
    cluster.settle()
    assert cluster[4].applied == leader.applied
    cluster.isolate(4)
    cluster.run(60_000)
    assert 4 not in leader.node.role.peers  # type: ignore[union-attr]
    leader.submit(2)
    cluster.heal()
    cluster.settle()
    assert cluster[4].applied == leader.applied


def test_number_of_learners_is_bounded() -> None:
    cluster = CoreCluster(3, limits=Limits(servers_max=5))
    leader = cluster.elect(1)
    for id in range(10, 30):
        leader.turn(events.Received(NodeId(id), Join(f"s{id}")))
    assert len(leader.node.role.peers) == 5  # type: ignore[union-attr]
    leader.turn(events.Received(B, Join("a voter")))
    assert progress(leader, 2).name == ""  # The voter was already known.


def test_next_batch_forms_while_the_previous_batch_syncs() -> None:
    cluster = CoreCluster(sync_us=10 * MS)
    leader = cluster.elect(1)
    cluster.settle()
    for number in range(30):
        leader.submit(number)
    cluster.settle()
    assert cluster.numbers() == list(range(30))
    assert leader.node.log.last_index <= 5


@pytest.mark.parametrize(("batch_bytes", "together"), [(1, 1), (160, 2), (1_000, 10)])
def test_batch_is_bounded_in_bytes_but_holds_at_least_one_command(
    batch_bytes: int, together: int
) -> None:
    cluster = CoreCluster(limits=Limits(batch_bytes=batch_bytes))
    leader = cluster.elect(1)
    leader.submit(*range(10))
    cluster.settle()
    assert cluster.numbers() == list(range(10))
    batches = [
        len(decode_batch(entry.payload))
        for entry in cluster.committed
        if entry.kind == EntryKind.COMMANDS
    ]
    assert batches == [together] * (10 // together)


def test_deposed_leader_returns_the_commands_it_did_not_append() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.stalled = True
    leader.submit(1)
    leader.submit(2)
    assert leader.node.log.last_index == 3, "the second command waits for the first sync"
    cluster.run(3_000)
    assert not leader.leads
    assert [each.number for each in leader.not_appended] == [2]  # type: ignore[union-attr]
    assert cluster.run(5_000, lambda: cluster.numbers() == [1]), "the appended command may survive"


def test_leader_does_not_probe_while_the_link_is_delivering() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.node.is_delivering = lambda peer, since: True
    cluster.hold(lambda message: isinstance(message, Append))
    leader.submit(1)
    assert not cluster.run(1_000, lambda: progress(leader, 3).mode is Mode.PROBE)
    leader.node.is_delivering = lambda peer, since: False
    assert cluster.run(100, lambda: progress(leader, 3).mode is Mode.PROBE)


def test_catch_up_behind_a_backlog_continues_only_after_a_probe() -> None:
    mine = log_of(THREE, *[(1, 1)] * 100)
    cluster = CoreCluster(
        logs={1: mine, 2: mine, 3: log_of(THREE)},
        promised=dict.fromkeys(THREE, ONE),
        limits=Limits(append_window_entries=7),
    )
    cluster.hold_between(lambda source, to, message: isinstance(message, AppendAck) and source == 3)
    leader = cluster.elect(1)
    leader.node.is_delivering = lambda peer, since: True
    sent = len(cluster.messages(Append, to=3))
    for verified in (2, 3):
        leader.turn(events.Received(C, AppendAck(leader.node.leader_ballot, verified, 0, 0, 0)))
    assert [message.entries for message in cluster.messages(Append, to=3)[sent:]] == [()]
    assert cluster.run(100, lambda: cluster[3].node.log.last_index > 8)


def test_repeated_pull_is_ignored_while_the_link_is_delivering() -> None:
    cluster = CoreCluster()
    source = cluster[2]
    pull = events.Received(A, Pull(ONE, ORIGIN, 1, source.node.log.last.ballot))
    source.turn(pull)
    source.node.is_delivering = lambda peer, since: True
    source.turn(pull)
    assert len(cluster.messages(PullReply, 2, 1)) == 1
