"""A leader advances log time even when there are no writes."""

import pytest
from support.core.core_harness import MS, CoreCluster, Server
from support.core.core_harness_server import EPOCH_US
from support.core.other_clusters import is_over, meet

from distinv.core import events
from distinv.entry import KIND_SINCE, Entry, EntryKind
from distinv.wire.batch import decode_batch
from distinv.wire.versions import NEWEST_PROTOCOL


def settled() -> tuple[CoreCluster, Server]:
    """Return a cluster whose leader knows every server's clock."""
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.run(200)
    return cluster, leader


def appended(server: Server, event: events.Event) -> list[Entry]:
    """Run a turn with `event`, and return the entries that it appended."""
    log = server.node.log
    before = log.last_index
    server.turn(event)
    return log.bodies(before + 1, log.last_index, 1 << 20) or []


def test_due_tick_appends_an_empty_batch() -> None:
    cluster, leader = settled()
    due_us = EPOCH_US + cluster.now
    (entry,) = appended(leader, events.Tick(due_us))
    assert (entry.kind, decode_batch(entry.payload)) == (EntryKind.COMMANDS, ())
    assert entry.time_us >= due_us
    cluster.settle()
    assert cluster.committed[-1] == entry, "the batch must commit like any other entry"


def test_tick_appends_nothing_before_it_is_due() -> None:
    cluster, leader = settled()
    due_us = EPOCH_US + cluster.now + 50 * MS
    assert appended(leader, events.Tick(due_us)) == []
    cluster.run(50)
    assert len(appended(leader, events.Tick(due_us))) == 1


def test_tick_appends_nothing_while_commands_are_queued() -> None:
    """The queued batch advances log time anyway, as soon as the previous batch has synced."""
    cluster, leader = settled()
    leader.submit(1)
    leader.submit(2)
    assert leader.node.role.queued  # type: ignore[union-attr]
    assert appended(leader, events.Tick(EPOCH_US)) == []
    cluster.settle()
    assert cluster.numbers() == [1, 2]


def test_tick_does_not_use_an_untrusted_clock() -> None:
    """The leader's clock is an hour ahead."""
    cluster, leader = settled()
    leader.skew_us = 3_600_000 * MS
    assert appended(leader, events.Tick(EPOCH_US + cluster.now + 60_000 * MS)) == []


def test_only_a_serving_leader_appends_ticks() -> None:
    cluster, _ = settled()
    assert appended(cluster[2], events.Tick(EPOCH_US)) == []
    cluster.isolate(1)
    candidate = cluster[2]
    candidate.node.become_candidate("requested by the test", candidate.node.leader_ballot)
    candidate.turn()
    assert cluster.run(3_000, lambda: candidate.leads)
    assert not candidate.serves, "the no-op is not committed yet"
    assert appended(candidate, events.Tick(EPOCH_US)) == []


def test_tick_respects_the_version_gate(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(KIND_SINCE, EntryKind.COMMANDS, NEWEST_PROTOCOL + 1)
    _, leader = settled()
    assert appended(leader, events.Tick(EPOCH_US)) == []


def test_tick_appends_nothing_after_dissolution() -> None:
    cluster, leader = settled()
    meet(leader)
    assert cluster.run(2_000, lambda: leader.node.log.dissolved is not None)
    assert appended(leader, events.Tick(EPOCH_US)) == []
    assert cluster.run(2_000, lambda: is_over(cluster, 1, 2, 3))


def test_leader_appends_a_noop_only_if_no_entry_is_pending() -> None:
    cluster, leader = settled()
    assert appended(cluster[2], events.AppendNoop()) == []
    (entry,) = appended(leader, events.AppendNoop())
    assert appended(leader, events.AppendNoop()) == []
    cluster.settle()
    assert (entry.kind, cluster.committed[-1]) == (EntryKind.NOOP, entry)
    assert not leader.node.has_client_data, "an unused cluster can still dissolve"
