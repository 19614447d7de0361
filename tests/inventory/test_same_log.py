"""The same log gives the same results, regardless of a server's flushes, reads and caches."""

from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest
from attrs import evolve
from support.inventory.inventory_kit import START_US, Log, outcome
from support.inventory.reference_model_kit import LIMITS, Workload
from support.sweeps import sweep

from distinv.api import query_builders
from distinv.api.watching import Watch
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import Command
from distinv.inventory.protocol.outcomes import Accepted, TextRejection
from distinv.model import Change, Progress
from distinv.testing.reference.model import Operation, ReferenceModel, build, plain
from distinv.wire.batch import CheckedCommand, ClusterSettings, SessionCommand
from distinv.wire.shared_limits import encode_limits as shared_limits
from distinv.wire.versions import NEWEST_PROTOCOL

FORGETFUL = evolve(LIMITS, levels_cached=2, store_ahead_rows=1, session_kept_us=10**15)
LAZY = evolve(FORGETFUL, levels_cached=200_000, store_ahead_rows=500)
ACTIVITIES = ["flush", "digest", "ask", "check", "restore"]


class Batch(NamedTuple):
    """The commands of one entry, the delay before it, and the busy server's action after it."""

    commands: Sequence[tuple[Sequence[Operation], str | None]]
    seconds: int
    then: str


def draw_log(random: Random) -> list[Batch]:
    work = Workload(random)
    batches = [Batch([work.command()], 0, "")]
    for _ in range(random.randint(1, 50)):
        seconds = random.choice([0] * 9 + [1, 3, 60, 5 * 24 * 3600])
        work.wait(seconds)
        commands = [work.command() for _ in range(random.randint(1, 3))]
        batches.append(Batch(commands, seconds, random.choice([*[""] * 15, *ACTIVITIES])))
    return batches


def all_changes(machine: StateMachine) -> list[Change | Progress]:
    """Return everything that a watch from the beginning reports."""
    watch, found = Watch(after=0), []
    while not machine.has_nothing_new(watch.query().encode()):
        found += watch.read(watch.query().value(machine.query(watch.query().encode())))
    return found


def after(activity: str, machine: StateMachine) -> StateMachine:
    """Run a side activity on the machine, and return the machine or its replacement."""
    match activity:
        case "flush":
            machine.flush()
        case "digest":
            machine.state_digest()
        case "ask":
            machine.query(query_builders.list_levels().encode())
        case "check":
            assert machine.problems() == []
        case "restore":
            snapshot = machine.snapshot_writer(Path())()
            data = snapshot.read(0, snapshot.size_bytes)
            return StateMachine.from_snapshot(data, snapshot.head, FORGETFUL)
    return machine


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(88), default=11))
def test_same_log_gives_the_same_results(seed: int) -> None:
    """Eleven seeds cover every `timeless` and `protocol`, and 44 cover their combinations."""
    batches = draw_log(Random(seed))
    check_side_activities(batches)
    check_waiting_clients(batches, timeless=seed % 11, protocol=(1, 2, 3, 3)[seed % 4])


def check_side_activities(batches: list[Batch]) -> None:
    """Compare a server that runs side activities with one that only applies the log."""
    log, busy, model = Log(limits=LAZY), StateMachine(limits=FORGETFUL), ReferenceModel(LIMITS)
    log.set_voters()
    # The model follows the rules of the newest protocol.
    log.append(ClusterSettings(NEWEST_PROTOCOL, shared_limits(LAZY)))
    session, number = log.open(), 0
    log.replay(busy)
    for commands, seconds, then in batches:
        log.now_us += seconds * 1_000_000
        model.pass_time(log.now_us)
        sent = []
        for several, key in commands:
            number += 1
            command = build(several, key).encode()
            sent.append(CheckedCommand(session, number, number, command))
        results = log.append(*sent)
        assert log.replay(busy) == results
        for (several, key), result in zip(commands, map(outcome, results), strict=True):
            expected = model.execute(several, key)
            assert isinstance(result, Accepted | TextRejection)
            code = "" if isinstance(result, Accepted) else result.code
            assert (result.seq, code) == (expected.receipt["seq"], expected.code)
        busy = after(then, busy)
    assert plain(all_changes(busy)) == plain(all_changes(log.machine)) == model.changes
    assert busy.state_digest() == log.machine.state_digest()
    assert busy.problems() == log.machine.problems() == []


def check_waiting_clients(batches: list[Batch], timeless: int, protocol: int) -> None:
    """Compare a server that has a client waiting for every command with one that rarely does.

    Every key is used twice. The first entries may have time 0, as they do before any clock is
    trusted.
    """
    log, quiet = Log(limits=LAZY), StateMachine(limits=FORGETFUL)
    log.now_us, number, again = 0, 0, b""
    log.set_voters()
    if protocol > 1:
        log.append(ClusterSettings(protocol, shared_limits(LAZY)))
    session = log.open()
    for at, (commands, seconds, then) in enumerate(batches):
        if at >= timeless:
            log.now_us = max(log.now_us, START_US) + seconds * 1_000_000
        sent = [again] if again else []
        for several, key in commands:
            call = build(several, key)
            if Command(call.operations).protocol <= protocol:  # No server appends the others.
                sent.append(call.encode())
                again = sent[-1] if key else again
        log.append(
            *[SessionCommand(session, each, 0, data) for each, data in enumerate(sent, number + 1)]
        )
        number += len(sent)
        log.replay(quiet, build_results=then == "ask")
        assert quiet.state_digest() == log.machine.state_digest()
        quiet = after(then, quiet)
    for each in range(1, number + 1):
        assert quiet.result(session, each) == log.machine.result(session, each)
