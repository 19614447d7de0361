"""Log compaction: a follower or candidate that lacks compacted entries fetches a snapshot."""

from typing import Any

import pytest
from support.core.core_harness import MS, CoreCluster, Server, voter_set

from distinv.config import Limits
from distinv.core import events
from distinv.core.durability import Durability
from distinv.core.events import Installed, InvariantBroken
from distinv.core.log import Log
from distinv.core.progress import Mode
from distinv.entry import NO_BALLOT, NO_HASH, Ballot, NodeId, Position
from distinv.storage.api import BaseRecord, PromiseRecord
from distinv.wire.messages import Append, AppendAck, PullReply, SnapshotNeeded

A, B, C = NodeId(1), NodeId(2), NodeId(3)
SHORT = Limits(log_keep_entries=3, append_window_entries=2)


def busy(leader: Server, count: int) -> None:
    """Commit `count` entries, one at a time."""
    for number in range(1, count + 1):
        leader.submit(number)
        assert leader.cluster.run(500, lambda: leader.applied == leader.node.log.last_index)


def short() -> tuple[CoreCluster, Server]:
    """Return a cluster in which server 1 leads, server 3 is isolated, and servers 1 and 2 have
    compacted their logs.
    """
    cluster = CoreCluster(limits=SHORT)
    leader = cluster.elect(1)
    cluster.settle()
    cluster.isolate(3)
    busy(leader, 20)
    for server in (leader, cluster[2]):
        server.compact()
        assert server.node.log.base.index > 3
        # Drop the messages that were waiting for the partition to heal.
        cluster.break_link(server.id, 3)
    cluster.run(10)
    return cluster, leader


# --- lagging followers ------------------------------------------------------------------------


def test_follower_missing_compacted_entries_resumes_from_a_snapshot() -> None:
    cluster, leader = short()
    cluster.heal()
    assert cluster.run(5_000, lambda: cluster[3].fetches == [A])
    assert cluster.messages(SnapshotNeeded, 1, 3)
    cluster[3].install(leader)
    leader.submit(99)
    cluster.settle()
    assert cluster[3].node.log.base.index >= leader.node.log.base.index


def test_leader_repeats_snapshot_needed_until_the_follower_installs_one() -> None:
    cluster, leader = short()
    cluster.heal()
    assert cluster.run(5_000, lambda: len(cluster[3].fetches) > 2)
    assert leader.serves


def test_follower_ignores_an_outdated_request_to_fetch_a_snapshot() -> None:
    """One `SnapshotNeeded` was in flight while the follower caught up, and the other is from an
    earlier leader.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    leader.submit(1)
    cluster.settle()
    ballot = leader.node.leader_ballot
    for message in (SnapshotNeeded(ballot, 2), SnapshotNeeded(Ballot(0, A), 99)):
        cluster.post(leader, C, message)
        cluster.run(10)
    assert cluster[3].fetches == []


def test_new_learner_is_initialized_from_a_snapshot() -> None:
    cluster = CoreCluster(1, learners=1, limits=SHORT)
    cluster[2].crash()
    leader = cluster.elect(1)
    busy(leader, 20)
    leader.compact()
    cluster[2].start()
    assert cluster.run(10_000, lambda: cluster[2].fetches != [])
    assert cluster[2].node.bootstrap is not None
    cluster[2].install(leader)
    assert cluster[2].node.bootstrap is None
    assert cluster[2].cluster_id == leader.cluster_id
    leader.submit(99)
    cluster.settle()


def test_follower_gets_a_snapshot_if_the_leader_compacted_past_its_position() -> None:
    """The entries that the follower verified before it lost contact are no longer in the leader's
    log.
    """
    cluster = CoreCluster(limits=SHORT)
    leader = cluster.elect(1)
    cluster.settle()
    lost = cluster.hold_between(lambda _, to, message: to == 3 and isinstance(message, Append))
    busy(leader, 20)
    leader.compact()
    cluster.break_link(1, 3)
    lost.clear()
    cluster.release(lost)
    assert cluster.run(5_000, lambda: cluster[3].fetches != [])


def test_restarted_server_resumes_at_the_index_of_its_store() -> None:
    cluster, leader = short()
    base = leader.node.log.base
    leader.restart()
    assert leader.node.log.base == base
    assert leader.node.commit == leader.applied == leader.stored
    assert cluster.run(5_000, lambda: cluster.leader is not None)
    cluster.leader.submit(99)  # type: ignore[union-attr]
    assert cluster.run(1_000, lambda: cluster.numbers()[-1] == 99)


def test_follower_that_acks_a_compacted_entry_is_told_to_fetch_a_snapshot() -> None:
    """The acknowledgement was in flight while the link was lost and the log was compacted."""
    cluster, leader = short()
    role: Any = leader.node.role
    assert role.progress_of(C).mode is Mode.PROBE
    leader.turn(events.Received(C, AppendAck(role.ballot, 2, 2, 0, leader.node.clock_us)))
    base = leader.node.log.base.index
    assert cluster.messages(SnapshotNeeded, 1, 3)[-1] == SnapshotNeeded(role.ballot, base)
    assert role.progress_of(C).mode is Mode.PROBE


def test_compacting_an_empty_log_changes_nothing() -> None:
    cluster, leader = short()
    follower = cluster[3]
    follower.install(leader)
    base = follower.node.log.base
    follower.compact()
    assert (follower.node.log.base, follower.node.log.last) == (base, base)


def test_restarted_server_promises_at_least_the_ballot_of_its_snapshot() -> None:
    """Seed 50058: the store was replaced, but the write that raises the promise was lost."""
    cluster, _ = short()
    leader = cluster.elect(2)
    busy(leader, 2)
    ballot, base = leader.node.leader_ballot, leader.node.log.base_at(leader.applied)
    follower = cluster[3]
    follower.crash()
    assert follower.durable_promise < base.position.ballot == ballot
    follower.storage.recover()
    # `runtime/data_dir/startup_check.py` does the same when it finds such a store.
    follower.storage.commit([base])
    follower.storage.crash()
    follower.stored = base.position.index
    cluster.checker.on_installed(follower, leader.history[: follower.stored])
    follower.start()
    assert follower.node.promised == ballot
    cluster.run(10)
    assert follower.durable_promise == ballot
    cluster.heal()
    leader.submit(99)
    cluster.settle()


# --- candidates -------------------------------------------------------------------------------


def test_candidate_missing_compacted_entries_fetches_a_snapshot() -> None:
    cluster, leader = short()
    leader.crash()
    cluster.heal()
    cluster[3].node.become_candidate("requested by the test", cluster[3].node.leader_ballot)
    cluster[3].turn()
    assert cluster.run(2_000, lambda: cluster[3].fetches == [B])
    replies = cluster.messages(PullReply, 2, 3)
    assert (replies[-1].entries, replies[-1].base) == ((), cluster[2].node.log.base.index)
    assert not cluster[3].campaigns
    assert any("has compacted the missing entries" in text for text in cluster[3].log_lines)
    cluster[3].install(cluster[2])
    cluster[3].node.become_candidate("requested by the test", cluster[3].node.leader_ballot)
    cluster[3].turn()
    assert cluster.run(2_000, lambda: cluster.leader is not None)


def test_candidate_that_needs_a_snapshot_lets_its_source_lead() -> None:
    cluster, leader = short()
    leader.crash()
    cluster.heal()
    cluster[3].node.become_candidate("requested by the test", cluster[3].node.leader_ballot)
    cluster[3].turn()
    assert cluster.run(2_000, lambda: "elected leader" in cluster[2].log_lines[-1])
    assert any("nominates this server" in text for text in cluster[2].log_lines)


def test_installing_a_snapshot_ends_a_campaign() -> None:
    cluster, leader = short()
    cluster[3].node.become_candidate("requested by the test", Ballot(1, A))
    cluster[3].turn()
    assert cluster[3].campaigns
    cluster[3].install(leader)
    assert not cluster[3].campaigns
    assert cluster[3].node.log.base.index == leader.applied
    cluster.heal()
    leader.submit(99)
    assert cluster.run(5_000, lambda: cluster[3].node.commit > leader.node.log.base.index)


# --- invariants -------------------------------------------------------------------------------


def test_snapshot_that_matches_the_log_keeps_later_entries() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    follower = cluster[3]
    cluster.cut((3, 1), (1, 2), (2, 1))
    for number in range(1, 5):
        leader.submit(number)
        cluster.run(10)
    at = follower.node.commit + 1
    position = follower.node.log.position(at)
    assert position is not None
    assert at < (last := follower.node.log.last_index)
    follower.stored = follower.applied = follower._commit = at
    follower.turn(Installed(BaseRecord(position, 0, 1, NO_BALLOT, voter_set((1, 2, 3)))))
    assert follower.node.log.base == position
    assert follower.node.log.last_index == last, "the entries after the snapshot must be kept"


def test_snapshot_below_the_commit_index_breaks_an_invariant() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    leader.submit(1)
    cluster.settle()
    position = leader.node.log.position(2)
    assert position is not None
    base = BaseRecord(position, 0, 1, NO_BALLOT, voter_set((1, 2, 3)))
    with pytest.raises(InvariantBroken, match="snapshot index 2 is not above"):
        cluster[2].step(Installed(base))


def test_store_below_the_log_base_breaks_an_invariant() -> None:
    _, leader = short()
    leader.crash()
    leader.stored = leader.node.log.base.index - 1
    with pytest.raises(InvariantBroken, match="the journal begins after"):
        leader.start()


def test_compaction_requires_a_position_that_the_log_holds() -> None:
    _, leader = short()
    log = leader.node.log
    base = log.base_at(log.last_index)
    with pytest.raises(InvariantBroken, match="cannot compact"):
        log.compact(BaseRecord(log.base, 0, 1, NO_BALLOT, voter_set((1, 2, 3))))
    other = Position(base.position.index, base.position.ballot, NO_HASH)
    with pytest.raises(InvariantBroken, match="cannot compact"):
        log.compact(BaseRecord(other, 0, 1, NO_BALLOT, voter_set((1, 2, 3))))


def test_log_takes_its_last_time_from_the_snapshot() -> None:
    position = Position(7, Ballot(2, A), NO_HASH)
    base = BaseRecord(position, 1_234, 1, NO_BALLOT, voter_set((1, 2, 3)))
    assert Log([], cache_bytes=1, base=base).last_time_us == 1_234


def test_older_write_does_not_lower_the_durable_index_after_a_snapshot() -> None:
    durability = Durability(3, 10_000_000)
    durability.record(PromiseRecord(Ballot(1, A)))
    write = durability.take_write(3, 0)
    assert write is not None
    durability.installed(9)
    durability.persisted(write.write_id, 1 * MS)
    assert durability.durable_index == 9


def test_no_snapshot_is_fetched_until_the_previous_one_is_journaled() -> None:
    cluster = CoreCluster()
    cluster.elect(1)
    cluster.settle()
    node = cluster[3].node
    position = node.log.last._replace(index=node.commit + 10)
    assert node.may_fetch_snapshot
    node.step(Installed(BaseRecord(position, 0, 1, NO_BALLOT, voter_set((1, 2, 3)))), node.now)
    write = node.durability.take_write(node.log.last_index, node.now)
    assert not node.may_fetch_snapshot
    node.durability.persisted(write.write_id, node.now)
    assert node.may_fetch_snapshot
