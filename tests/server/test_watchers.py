"""Who watches is answered when there is something to tell: at once, together, not too often."""

from __future__ import annotations

from attrs import evolve
from virtual_cluster import MS, VirtualCluster, log_of, new_network, start

from distinv import config
from distinv.api import asks, calls
from distinv.api.watching import Watch
from distinv.entry import Ballot, EntryKind, NodeId, make_entry
from distinv.inventory.apply.machine import StateMachine
from distinv.model import Change, Progress
from distinv.server.watchers import Watchers
from distinv.testing.fuzzing.copies import head_of, worked_copy
from distinv.wire.batch import LogCommand, OpenCommand, SessionCommand, encode_batch, session_id
from distinv.wire.messages import Query

ANN, BEN = NodeId(1), NodeId(2)
TIMING, LIMITS = config.Timing(), config.Limits()
PACE, PATIENCE = TIMING.watch_pace_us, TIMING.watch_patience_us


def store(commands: int = 0) -> StateMachine:
    machine = StateMachine()
    _apply(machine, OpenCommand(1, "till"))
    for number in range(1, commands + 1):
        write(machine, number)
    return machine


def write(machine: StateMachine, number: int) -> None:
    """The command with that number, and that seq."""
    command = calls.put_item(f"mug-{number}").encode()
    _apply(machine, SessionCommand(session_id(1, 0), number, number, command))


def _apply(machine: StateMachine, command: LogCommand) -> None:
    batch = encode_batch([command])
    machine.apply(make_entry(machine.position, Ballot(1, 1), 1, EntryKind.COMMANDS, batch))


def ask(number: int, after: int, patience_us: int = PATIENCE) -> Query:
    return Query(number, False, 0, asks.history((after, 0), 10).encode(), patience_us)


def answered(watchers: Watchers, machine: StateMachine, now: int) -> list[tuple[NodeId, int]]:
    return [(client, query.number) for client, query, _ in watchers.take(machine, now)]


def test_who_has_missed_something_is_answered_at_once_and_the_others_when_it_happens() -> None:
    watchers, machine = Watchers(TIMING, LIMITS), store(3)
    assert watchers.deadline() is None
    watchers.add(ANN, ask(7, after=2), 0)
    watchers.add(BEN, ask(7, after=3), 0)
    assert answered(watchers, machine, 0) == [(ANN, 7)]
    assert watchers.deadline() == PATIENCE, "there is nothing to do until then"
    write(machine, 4)
    watchers.on_applied()
    assert watchers.deadline() == PACE
    assert answered(watchers, machine, PACE) == [(BEN, 7)]
    assert watchers.deadline() is None


def test_what_happens_in_quick_succession_is_told_together() -> None:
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


def test_patience_ends_with_an_answer_and_has_a_limit() -> None:
    watchers, machine = Watchers(TIMING, LIMITS), store()
    watchers.add(ANN, ask(1, after=0, patience_us=50 * MS), 0)
    watchers.add(BEN, ask(1, after=0, patience_us=10**15), 0)
    assert answered(watchers, machine, 0) == []
    assert answered(watchers, machine, 50 * MS) == [(ANN, 1)]
    assert watchers.deadline() == PATIENCE
    assert answered(watchers, machine, PATIENCE) == [(BEN, 1)]


def test_one_too_many_is_not_kept_waiting() -> None:
    watchers = Watchers(TIMING, evolve(LIMITS, pending_reads=2))
    assert watchers.add(ANN, ask(1, after=0), 0)
    assert watchers.add(ANN, ask(2, after=0), 0)
    assert not watchers.add(BEN, ask(1, after=0), 0)


def test_what_a_snapshot_brings_is_told_as_well() -> None:
    """Until the next command, or their patience's end, watchers did not hear of it."""
    copy = worked_copy()
    head = head_of(copy)
    server = start(new_network(), 2, log_of(7, 1, has_client_data=False, voters=3))
    watchers = server.engine._watchers
    assert watchers.add(ANN, ask(1, after=0), 0)
    assert answered(watchers, server.engine.machine, 0) == []
    machine = StateMachine.from_snapshot(copy, head)
    server.engine.installed(machine, head, 0)
    assert answered(watchers, machine, 0) == [(ANN, 1)]


# --- with everything around it --------------------------------------------------------------------


class Onlooker:
    """The till, while somebody watches there."""

    def __init__(self, cluster: VirtualCluster) -> None:
        self._cluster = cluster
        self._watch = Watch(after=0)
        self.answers = 0

    def next(self) -> list[Change | Progress]:
        """What the next answer tells."""
        till, question = self._cluster.till, self._watch.ask()
        number = till.ask(question, linearizable=False, patience_us=PATIENCE)
        value = self._cluster.ends(number).value
        assert isinstance(value, bytes)
        self.answers += 1
        return list(self._watch.read(question.value(value)))

    def until(self, seq: int) -> list[tuple[int, str]]:
        """Everything up to a seq."""
        told: list[tuple[int, str]] = []
        while not told or told[-1][0] < seq:
            told += [(each.seq, each.kind) for each in self.next() if isinstance(each, Change)]
        return told


def test_a_watch_goes_on_at_another_server_when_its_own_dies() -> None:
    cluster = VirtualCluster(3)
    cluster.settle()
    cluster.put_mugs()
    onlooker = Onlooker(cluster)
    assert onlooker.until(2) == [(1, "put_item"), (2, "receive")]
    home = cluster.server_of(cluster.till.session.home)
    home.crash()
    write = cluster.till.submit(calls.ship({"mug": 1}))
    assert onlooker.until(3) == [(3, "ship")]
    assert cluster.ends(write).error is None
    assert cluster.till.session.home != home.id


def test_a_watch_goes_on_at_another_server_when_the_disk_of_its_own_stands_still() -> None:
    """It was told for ever that nothing had happened: that server applies nothing any more."""
    cluster = VirtualCluster(3)
    cluster.settle()
    cluster.put_mugs()
    cluster.partition([cluster.till], [cluster.leader])
    onlooker = Onlooker(cluster)
    cluster.ends(cluster.till.submit(calls.reserve({"mug": 1}, ttl=5)))
    onlooker.until(3)
    home = cluster.server_of(cluster.till.session.home)
    assert home is not cluster.leader
    home.sync_us = 1 << 60
    expired: list[Change | Progress] = []
    while not expired:
        assert onlooker.answers < 60, "it is told that nothing has happened"
        expired = [each for each in onlooker.next() if isinstance(each, Change)]
    assert cluster.till.session.home not in (home.id, cluster.leader.id)


def test_in_a_quiet_shop_a_watcher_is_a_small_burden() -> None:
    cluster = VirtualCluster(3)
    cluster.settle()
    cluster.put_mugs()
    onlooker = Onlooker(cluster)
    onlooker.until(2)
    began_at, onlooker.answers = cluster.now, 0
    while cluster.now < began_at + 5 * PATIENCE:
        (progress,) = onlooker.next()
        assert isinstance(progress, Progress)
    assert onlooker.answers <= 6
