"""The same log gives the same answers, whatever a server has written, read or forgotten by then."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest
from attrs import evolve
from inventory_kit import START_US, Log, outcome
from plain_kit import LIMITS, Workload

from distinv.api import asks
from distinv.api.watching import Watch
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.outcomes import Accepted, Refused
from distinv.model import Change, Progress
from distinv.testing.reference.model import Operation, ReferenceModel, build, plain
from distinv.wire.batch import Agreement, SessionCommand
from distinv.wire.frame import SPEAKS
from distinv.wire.shared_limits import told as shared_limits

FORGETFUL = evolve(LIMITS, levels_cached=2, store_ahead_rows=1, session_kept_us=10**15)
LAZY = evolve(FORGETFUL, levels_cached=200_000, store_ahead_rows=500)
HABITS = ["flush", "digest", "ask", "check", "begin anew"]


class Batch(NamedTuple):
    """Commands of one log entry, the seconds until then, and what the busy server does after it."""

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
        batches.append(Batch(commands, seconds, random.choice([*[""] * 15, *HABITS])))
    return batches


def whatever_happened(machine: StateMachine) -> list[Change | Progress]:
    """What somebody is told who watches from the beginning."""
    watch, found = Watch(after=0), []
    while not machine.has_nothing_new(watch.ask().encode()):
        found += watch.read(watch.ask().value(machine.query(watch.ask().encode())))
    return found


def after(habit: str, machine: StateMachine) -> StateMachine:
    """What a server does beside applying, or another one that takes its place."""
    match habit:
        case "flush":
            machine.flush()
        case "digest":
            machine.state_digest()
        case "ask":
            machine.query(asks.list_levels().encode())
        case "check":
            assert machine.problems() == []
        case "begin anew":
            snapshot = machine.snapshot_writer(Path())()
            data = snapshot.read(0, snapshot.size_bytes)
            return StateMachine.from_snapshot(data, snapshot.head, FORGETFUL)
    return machine


@pytest.mark.parametrize(
    "seeds",
    [range(120), pytest.param(range(120, 500), marks=pytest.mark.sweep)],
    ids=["few", "many"],
)
def test_the_same_log_gives_the_same_answers(seeds: range) -> None:
    for seed in seeds:
        print("seed", seed)
        batches = draw_log(Random(seed))
        habits_change_nothing(batches)
        who_waits_changes_nothing(batches, timeless=seed % 11)


def habits_change_nothing(batches: list[Batch]) -> None:
    """One server does all kinds of things, the other one only what it must."""
    log, busy, model = Log(limits=LAZY), StateMachine(limits=FORGETFUL), ReferenceModel(LIMITS)
    log.set_voters()
    log.append(Agreement(SPEAKS[1], shared_limits(LAZY)))  # the model follows the newest rules
    session, number = log.open(), 0
    log.replay(busy)
    for commands, seconds, then in batches:
        log.now_us += seconds * 1_000_000
        model.pass_time(log.now_us)
        sent = []
        for several, key in commands:
            number += 1
            command = build(several, key).encode()
            sent.append(SessionCommand(session, number, number, command))
        answers = log.append(*sent)
        assert log.replay(busy) == answers
        for (several, key), answer in zip(commands, map(outcome, answers), strict=True):
            expected = model.execute(several, key)
            assert isinstance(answer, Accepted | Refused)
            code = "" if isinstance(answer, Accepted) else answer.code
            assert (answer.seq, code) == (expected.receipt["seq"], expected.code)
        busy = after(then, busy)
    assert plain(whatever_happened(busy)) == plain(whatever_happened(log.machine)) == model.changes
    assert busy.state_digest() == log.machine.state_digest()
    assert busy.problems() == log.machine.problems() == []


def who_waits_changes_nothing(batches: list[Batch], timeless: int) -> None:
    """One server has a client for every command, the other one has none, or sometimes one.

    Every key is used twice. The first entries may have no time: no clock was believed yet.
    """
    log, quiet = Log(limits=LAZY), StateMachine(limits=FORGETFUL)
    log.now_us, number, again = 0, 0, b""
    log.set_voters()
    session = log.open()
    for at, (commands, seconds, then) in enumerate(batches):
        if at >= timeless:
            log.now_us = max(log.now_us, START_US) + seconds * 1_000_000
        sent = [again] if again else []
        for several, key in commands:
            sent.append(build(several, key).encode())
            again = sent[-1] if key else again
        log.append(
            *[SessionCommand(session, each, 0, data) for each, data in enumerate(sent, number + 1)]
        )
        number += len(sent)
        log.replay(quiet, answers=then == "ask")
        assert quiet.state_digest() == log.machine.state_digest()
        quiet = after(then, quiet)
    for each in range(1, number + 1):
        assert quiet.result(session, each) == log.machine.result(session, each)
