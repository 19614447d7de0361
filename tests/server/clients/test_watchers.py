"""Watchers are answered promptly when there are changes, in batches and at a limited rate."""

import pytest
from attrs import evolve
from support.server.virtual_cluster import MS, VirtualCluster, log_of, new_network, start

from distinv import config
from distinv.api import calls, query_builders
from distinv.api.watching import Watch
from distinv.entry import Ballot, EntryKind, NodeId, make_entry
from distinv.inventory.apply.machine import StateMachine
from distinv.model import Change, Progress
from distinv.server.clients.watchers import Watchers
from distinv.wire.batch import LogCommand, OpenCommand, SessionCommand, encode_batch, session_id
from distinv.wire.messages import Query
from fuzz.fuzzer.targets.snapshots import head_of, sample_store

ANN, BEN = NodeId(1), NodeId(2)
TIMING, LIMITS = config.Timing(), config.Limits()
PACE, PATIENCE = TIMING.watch_pace_us, TIMING.watch_long_poll_us


def store(commands: int = 0) -> StateMachine:
    machine = StateMachine()
    _apply(machine, OpenCommand(1, "till"))
    for number in range(1, commands + 1):
        write(machine, number)
    return machine


def write(machine: StateMachine, number: int) -> None:
    """Apply a command whose session number and seq are both `number`."""
    command = calls.put_item(f"mug-{number}").encode()
    _apply(machine, SessionCommand(session_id(1, 0), number, number, command))


def _apply(machine: StateMachine, command: LogCommand) -> None:
    batch = encode_batch([command])
    machine.apply(make_entry(machine.position, Ballot(1, 1), 1, EntryKind.COMMANDS, batch))


def ask(number: int, after: int, patience_us: int = PATIENCE) -> Query:
    return Query(number, False, 0, query_builders.history((after, 0), 10).encode(), patience_us)


def answered(watchers: Watchers, machine: StateMachine, now: int) -> list[tuple[NodeId, int]]:
    return [(client, query.number) for client, query, _ in watchers.take(machine, now)]


def test_watcher_is_answered_as_soon_as_it_has_changes() -> None:
    watchers, machine = Watchers(TIMING, LIMITS), store(3)
    assert watchers.deadline() is None
    watchers.add(ANN, ask(7, after=2), 0)
    watchers.add(BEN, ask(7, after=3), 0)
    assert answered(watchers, machine, 0) == [(ANN, 7)]
    assert watchers.deadline() == PATIENCE, "nothing is due before the poll times out"
    write(machine, 4)
    watchers.on_applied()
    assert watchers.deadline() == PACE
    assert answered(watchers, machine, PACE) == [(BEN, 7)]
    assert watchers.deadline() is None


def test_rapid_changes_are_batched_for_watchers() -> None:
    watchers, machine = Watchers(TIMING, LIMITS), store()
    served, told = 0, 0
    watchers.add(ANN, ask(1, after=told), 0)
    for number in range(1, 101):
        now = number * MS
        write(machine, number)
        watchers.on_applied()
        if answered(watchers, machine, now):
            served, told = served + 1, machine.seq
            watchers.add(ANN, ask(number, after=told), now)
    assert served == 100 * MS // PACE
    assert told > 90


def test_long_poll_times_out_and_its_timeout_is_capped() -> None:
    watchers, machine = Watchers(TIMING, LIMITS), store()
    watchers.add(ANN, ask(1, after=0, patience_us=50 * MS), 0)
    watchers.add(BEN, ask(1, after=0, patience_us=10**15), 0)
    assert answered(watchers, machine, 0) == []
    assert answered(watchers, machine, 50 * MS) == [(ANN, 1)]
    assert watchers.deadline() == PATIENCE
    assert answered(watchers, machine, PATIENCE) == [(BEN, 1)]


def test_watcher_is_not_queued_when_the_queue_is_full() -> None:
    watchers = Watchers(TIMING, evolve(LIMITS, pending_reads=2))
    assert watchers.add(ANN, ask(1, after=0), 0)
    assert watchers.add(ANN, ask(2, after=0), 0)
    assert not watchers.add(BEN, ask(1, after=0), 0)


@pytest.mark.slow
def test_installed_snapshot_wakes_watchers() -> None:
    """Otherwise watchers would see the changes only after the next command or a poll timeout."""
    copy = sample_store()
    head = head_of(copy)
    server = start(new_network(), 2, log_of(7, 1, has_client_data=False, voters=3))
    watchers = server.engine._watchers
    assert watchers.add(ANN, ask(1, after=0), 0)
    assert answered(watchers, server.engine.machine, 0) == []
    machine = StateMachine.from_snapshot(copy, head)
    server.engine.installed(machine, head, 0)
    assert answered(watchers, machine, 0) == [(ANN, 1)]


# --- in a complete cluster ------------------------------------------------------------------------


class Watcher:
    """A watch that runs on the cluster's client."""

    def __init__(self, cluster: VirtualCluster) -> None:
        self._cluster = cluster
        self._watch = Watch(after=0)
        self.answers = 0

    def next(self) -> list[Change | Progress]:
        """Poll once, and return the events in the response."""
        till, question = self._cluster.till, self._watch.query()
        number = till.ask(question, linearizable=False, patience_us=PATIENCE)
        value = self._cluster.ends(number).value
        assert isinstance(value, bytes)
        self.answers += 1
        return list(self._watch.read(question.value(value)))

    def until(self, seq: int) -> list[tuple[int, str]]:
        """Return (seq, kind) for all changes up to `seq`."""
        told: list[tuple[int, str]] = []
        while not told or told[-1][0] < seq:
            told += [(each.seq, each.kind) for each in self.next() if isinstance(each, Change)]
        return told


@pytest.mark.slow
def test_watch_fails_over_when_its_server_crashes() -> None:
    cluster = VirtualCluster(3)
    cluster.settle()
    cluster.put_mugs()
    watcher = Watcher(cluster)
    assert watcher.until(2) == [(1, "put_item"), (2, "receive")]
    home = cluster.server_of(cluster.till.session.current_server)
    home.crash()
    write = cluster.till.submit(calls.ship({"mug": 1}))
    assert watcher.until(3) == [(3, "ship")]
    assert cluster.ends(write).error is None
    assert cluster.till.session.current_server != home.id


@pytest.mark.slow
def test_watch_fails_over_when_its_servers_disk_stalls() -> None:
    """A stalled server applies nothing, so it must not keep reporting that nothing has changed."""
    cluster = VirtualCluster(3)
    cluster.settle()
    cluster.put_mugs()
    cluster.partition([cluster.till], [cluster.leader])
    watcher = Watcher(cluster)
    cluster.ends(cluster.till.submit(calls.reserve({"mug": 1}, ttl=5)))
    watcher.until(3)
    home = cluster.server_of(cluster.till.session.current_server)
    assert home is not cluster.leader
    home.sync_us = 1 << 60
    expired: list[Change | Progress] = []
    while not expired:
        assert watcher.answers < 60, "the stalled server keeps reporting no changes"
        expired = [each for each in watcher.next() if isinstance(each, Change)]
    assert cluster.till.session.current_server not in (home.id, cluster.leader.id)


@pytest.mark.slow
def test_idle_watcher_causes_few_responses() -> None:
    cluster = VirtualCluster(3)
    cluster.settle()
    cluster.put_mugs()
    watcher = Watcher(cluster)
    watcher.until(2)
    began_at, watcher.answers = cluster.now, 0
    while cluster.now < began_at + 5 * PATIENCE:
        (progress,) = watcher.next()
        assert isinstance(progress, Progress)
    assert watcher.answers <= 6
