"""A leader lets the log's time pass although nobody writes."""

from __future__ import annotations

import pytest
from scene import MS, Scene, Server
from scene_server import EPOCH_US
from test_dissolution import is_over, meet

from distinv.core import events
from distinv.entry import KIND_SINCE, Entry, EntryKind
from distinv.wire.batch import decode_batch
from distinv.wire.frame import SPEAKS


def settled() -> tuple[Scene, Server]:
    """Everybody's clock is known to the leader."""
    scene = Scene()
    leader = scene.elect(1)
    scene.settle()
    scene.run(200)
    return scene, leader


def appended(server: Server, event: events.Event) -> list[Entry]:
    """What the server's log holds after a turn with that event, and did not before."""
    log = server.node.log
    before = log.last_index
    server.turn(event)
    return log.bodies(before + 1, log.last_index, 1 << 20) or []


def test_what_is_due_passes_with_an_empty_entry_of_that_time() -> None:
    scene, leader = settled()
    due_us = EPOCH_US + scene.now
    (entry,) = appended(leader, events.Tick(due_us))
    assert (entry.kind, decode_batch(entry.payload)) == (EntryKind.COMMANDS, ())
    assert entry.time_us >= due_us
    scene.settle()
    assert scene.committed[-1] == entry, "as any other"


def test_nothing_is_due_before_its_time() -> None:
    scene, leader = settled()
    due_us = EPOCH_US + scene.now + 50 * MS
    assert appended(leader, events.Tick(due_us)) == []
    scene.run(50)
    assert len(appended(leader, events.Tick(due_us))) == 1


def test_commands_that_wait_bring_the_time_with_them() -> None:
    """The batch forms while the last one syncs, and bears the time of its turn."""
    scene, leader = settled()
    leader.submit(1)
    leader.submit(2)
    assert leader.node.role.queued  # type: ignore[union-attr]
    assert appended(leader, events.Tick(EPOCH_US)) == []
    scene.settle()
    assert scene.numbers() == [1, 2]


def test_nothing_expires_by_a_clock_that_is_in_doubt() -> None:
    """It is an hour ahead."""
    scene, leader = settled()
    leader.skew_us = 3_600_000 * MS
    assert appended(leader, events.Tick(EPOCH_US + scene.now + 60_000 * MS)) == []


def test_only_a_leader_that_serves_lets_time_pass() -> None:
    scene, _ = settled()
    assert appended(scene[2], events.Tick(EPOCH_US)) == []
    scene.isolate(1)
    candidate = scene[2]
    candidate.node.become_candidate("the scene wants it", candidate.node.leader_ballot)
    candidate.turn()
    assert scene.run(3_000, lambda: candidate.leads)
    assert not candidate.serves, "its first entry is on its way"
    assert appended(candidate, events.Tick(EPOCH_US)) == []


def test_no_time_passes_with_entries_that_somebody_cannot_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(KIND_SINCE, EntryKind.COMMANDS, SPEAKS[1] + 1)
    _, leader = settled()
    assert appended(leader, events.Tick(EPOCH_US)) == []


def test_nothing_follows_the_last_entry_of_a_cluster() -> None:
    scene, leader = settled()
    meet(leader)
    assert scene.run(2_000, lambda: leader.node.log.dissolved is not None)
    assert appended(leader, events.Tick(EPOCH_US)) == []
    assert scene.run(2_000, lambda: is_over(scene, 1, 2, 3))


def test_a_noop_is_appended_only_by_a_leader_with_nothing_left_to_commit() -> None:
    scene, leader = settled()
    assert appended(scene[2], events.AppendNoop()) == []
    (entry,) = appended(leader, events.AppendNoop())
    assert appended(leader, events.AppendNoop()) == []
    scene.settle()
    assert (entry.kind, scene.committed[-1]) == (EntryKind.NOOP, entry)
    assert not leader.node.log.held_commands, "an unused cluster can still dissolve"
