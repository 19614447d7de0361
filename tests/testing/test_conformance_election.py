"""The built-in elections pass the suite, and each of its tests catches a broken plugin."""

import datetime
import itertools
import os
import random
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from random import Random, SystemRandom
from time import perf_counter_ns
from typing import Any

import pytest
from small_plans import SPLIT

from distinv.config import Timing
from distinv.election.api import (
    Election,
    ElectionAction,
    ElectionContext,
    ElectionFactory,
    Nominate,
    SendElection,
)
from distinv.election.bully import Bully
from distinv.election.ring import Ring
from distinv.entry import Ballot, NodeId
from distinv.testing import ElectionSuite
from distinv.testing.simulator.injected_bugs import CANARY, INJECTED_BUGS

TestBully = ElectionSuite.of(Bully)
TestRing = ElectionSuite.of(Ring)

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples" / "lowest_load_election"

Actions = Iterable[ElectionAction]


class Wrapper:
    """Wrapper around a correct election. Each subclass introduces one bug."""

    def __init__(self, context: ElectionContext) -> None:
        self.context = context
        self.inner: Election = Bully(context)
        self.voters: tuple[NodeId, ...] = ()

    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        return self.inner.on_suspect(leader, now)

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        return self.inner.on_message(source, body, now)

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Actions:
        return self.inner.on_leader(leader, ballot, now)

    def on_members(self, voters: Sequence[NodeId], now: int) -> Actions:
        self.voters = tuple(voters)
        return self.inner.on_members(voters, now)

    def on_deadline(self, now: int) -> Actions:
        return self.inner.on_deadline(now)

    def deadline(self) -> int | None:
        return self.inner.deadline()

    def to_all(self, body: bytes) -> list[ElectionAction]:
        return [SendElection(node, body) for node in self.voters if node != self.context.self_id]


COUNTER = itertools.count()


class Nondeterministic(Wrapper):
    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        return [*self.inner.on_suspect(leader, now), *self.to_all(b"%d" % next(COUNTER))]


def calling(impure: Callable[[], object]) -> ElectionFactory:
    class Impure(Wrapper):
        def on_deadline(self, now: int) -> Actions:
            impure()
            return self.inner.on_deadline(now)

    return Impure


class NeedsPeers(Wrapper):
    """Never nominates when it is the only voter."""

    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        return self.inner.on_suspect(leader, now) if len(self.voters) > 1 else ()


class NominatesItself(Wrapper):
    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        return [Nominate(self.context.self_id)]


class NeverRetries(Wrapper):
    """Never retries when a reply is lost."""

    def deadline(self) -> int | None:
        return None


class Silent(NeverRetries):
    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        return ()


class NominatesHighestId(Wrapper):
    """Always nominates the highest id, even if that server is down."""

    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        return [Nominate(max(node for node in self.voters if node != leader))]


class StopsAfterReply(Wrapper):
    """Stops retrying once a server with a higher id has replied."""

    def __init__(self, context: ElectionContext) -> None:
        super().__init__(context)
        self.answered = False

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        self.answered = self.answered or source > self.context.self_id
        return self.inner.on_message(source, body, now)

    def on_deadline(self, now: int) -> Actions:
        actions = list(self.inner.on_deadline(now))
        return () if self.answered else actions


class IgnoresVoterChanges(Wrapper):
    """Ignores changes to the voter set."""

    def on_members(self, voters: Sequence[NodeId], now: int) -> Actions:
        return () if self.voters else super().on_members(voters, now)


class NominatesNonVoter(Wrapper):
    """Nominates itself even if it is not a voter."""

    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        return [*self.inner.on_suspect(leader, now), Nominate(self.context.self_id)]


class IgnoresLeader(Wrapper):
    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Actions:
        return ()


class KeepsSending(Wrapper):
    """Sends a message to every voter every 100 ms."""

    due = 0

    def deadline(self) -> int | None:
        return self.due

    def on_deadline(self, now: int) -> Actions:
        self.due = now + 100_000
        inner = self.inner.deadline()
        more = self.inner.on_deadline(now) if inner is not None and inner <= now else ()
        return [*more, *self.to_all(b"\xc1I live")]


class RepeatsMessages(Wrapper):
    """Sends every message several times."""

    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        return [action for action in self.inner.on_suspect(leader, now) for _ in range(8)]

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        return [action for action in self.inner.on_message(source, body, now) for _ in range(3)]


class Floods(KeepsSending):
    """Sends a message to every voter every millisecond while there is no leader."""

    leaderless = False

    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        self.leaderless = True
        return self.inner.on_suspect(leader, now)

    def on_deadline(self, now: int) -> Actions:
        actions = list(super().on_deadline(now))
        self.due = now + 1_000
        return actions if self.leaderless else ()


class NominatesTwice(Wrapper):
    """Nominates twice."""

    def on_deadline(self, now: int) -> Actions:
        actions = list(self.inner.on_deadline(now))
        return actions + [action for action in actions if isinstance(action, Nominate)]


class Spinning(Wrapper):
    """Never advances its deadline."""

    due: int | None = None

    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        self.due = now + 1_000
        return ()

    def deadline(self) -> int | None:
        return self.due


class AssumesUtf8(Wrapper):
    """Assumes that long messages are valid UTF-8."""

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        if len(body) > 32:
            body.decode()
        return self.inner.on_message(source, body, now)


class Amplifies(Wrapper):
    """Responds to a long message with many replies."""

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        return [SendElection(source, body[at : at + 10]) for at in range(0, len(body), 10)]


class LeaksMemory(Wrapper):
    def __init__(self, context: ElectionContext) -> None:
        super().__init__(context)
        self.seen: dict[bytes, int] = {}

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        self.seen[body] = now
        return self.inner.on_message(source, body, now)


class RepliesToReplies(Wrapper):
    """Replies to every message, including replies."""

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        return [*self.inner.on_message(source, body, now), SendElection(source, b"\xc1thanks")]


class Oversized(Wrapper):
    """Sends messages that do not fit in a datagram."""

    def on_suspect(self, leader: NodeId | None, now: int) -> Actions:
        return self.to_all(bytes(2_000))


class ReturnsNone(Wrapper):
    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Actions:
        return None  # type: ignore[return-value]


class FloatDeadline(Wrapper):
    def deadline(self) -> int | None:
        due = self.inner.deadline()
        return None if due is None else due / 1  # type: ignore[return-value]


BROKEN_PLUGINS: list[tuple[str, ElectionFactory, dict[str, object]]] = [
    ("test_the_same_calls_give_the_same_actions", Nondeterministic, {}),
    ("test_it_has_no_clock_no_chance_of_its_own_and_no_io", calling(time.monotonic), {}),
    ("test_it_has_no_clock_no_chance_of_its_own_and_no_io", calling(perf_counter_ns), {}),
    ("test_it_has_no_clock_no_chance_of_its_own_and_no_io", calling(datetime.datetime.now), {}),
    ("test_it_has_no_clock_no_chance_of_its_own_and_no_io", calling(random.random), {}),
    ("test_it_has_no_clock_no_chance_of_its_own_and_no_io", calling(SystemRandom().random), {}),
    ("test_it_has_no_clock_no_chance_of_its_own_and_no_io", calling(os.getpid), {}),
    ("test_it_has_no_clock_no_chance_of_its_own_and_no_io", calling(lambda: print(end="")), {}),
    ("test_it_has_no_clock_no_chance_of_its_own_and_no_io", calling(lambda: Random()), {}),
    ("test_alone_it_nominates_itself", NeedsPeers, {}),
    ("test_without_faults_all_nominate_the_same", NominatesItself, {"count": 5}),
    ("test_somebody_alive_is_nominated", Silent, {"count": 3, "loss": 0.0}),
    ("test_somebody_alive_is_nominated", NeverRetries, {"count": 7, "loss": 0.3}),
    ("test_somebody_alive_is_nominated", Oversized, {"count": 3, "loss": 0.0}),
    ("test_somebody_alive_is_nominated", FloatDeadline, {"count": 3, "loss": 0.0}),
    ("test_a_nominee_that_dies_is_followed_by_another", NominatesHighestId, {}),
    ("test_a_crash_in_the_middle_costs_a_round_only", StopsAfterReply, {}),
    ("test_voters_come_and_go_in_the_middle", IgnoresVoterChanges, {}),
    ("test_one_that_does_not_vote_nominates_nobody_but_voters", NominatesNonVoter, {}),
    (
        "test_one_that_is_voted_out_in_the_middle_nominates_no_longer_itself",
        IgnoresVoterChanges,
        {},
    ),
    ("test_a_leader_ends_it_at_once_where_it_is_heard", IgnoresLeader, {}),
    ("test_a_leader_ends_it_at_once_where_it_is_heard", ReturnsNone, {}),
    ("test_under_a_leader_that_all_hear_nobody_is_nominated", IgnoresLeader, {}),
    ("test_under_a_leader_that_all_hear_nobody_is_nominated", KeepsSending, {}),
    ("test_one_election_takes_few_messages", RepeatsMessages, {}),
    ("test_as_long_as_nobody_leads_it_keeps_within_its_budget", Floods, {}),
    ("test_as_long_as_nobody_leads_it_keeps_within_its_budget", NominatesTwice, {}),
    ("test_after_a_deadline_comes_a_later_one", Spinning, {}),
    ("test_garbage_is_ignored", AssumesUtf8, {}),
    ("test_garbage_is_ignored", Amplifies, {}),
    ("test_garbage_is_not_remembered", LeaksMemory, {}),
    ("test_a_message_does_not_start_a_storm", RepliesToReplies, {}),
]


@pytest.mark.slow
@pytest.mark.parametrize(("name", "factory", "arguments"), BROKEN_PLUGINS)
def test_suite_fails_for_broken_election(
    name: str, factory: ElectionFactory, arguments: dict[str, object]
) -> None:
    with pytest.raises(AssertionError):
        getattr(ElectionSuite.of(factory)(), name)(**arguments)


def test_each_conformance_test_is_checked_against_a_broken_plugin() -> None:
    names = {name for name in dir(ElectionSuite) if name.startswith("test_")}
    rejecting = {name for name, _, _ in BROKEN_PLUGINS}
    assert names - rejecting == {"test_clusters_under_faults_are_safe_and_live"}, (
        "only the cluster test is exempt, because no election can make a cluster unsafe"
    )


def test_agreement_check_is_the_only_one_skipped_if_agrees_is_false() -> None:
    """An election that chooses at random may disagree, but must still nominate a server."""
    with pytest.raises(pytest.skip.Exception):
        ElectionSuite.of(NominatesItself, agrees=False)().test_without_faults_all_nominate_the_same(
            5
        )
    with pytest.raises(AssertionError, match="no nomination within a second"):
        ElectionSuite.of(Silent, agrees=False)().test_without_faults_all_nominate_the_same(5)


@pytest.mark.slow
def test_suite_reports_a_safety_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    """No election can violate safety, so the test injects a bug into the core instead."""
    suite = ElectionSuite.of(Bully)()
    monkeypatch.setattr("distinv.testing.simulator.simulation.draw_plan", lambda *_, **__: SPLIT)

    def run_them_all() -> None:
        for seed in range(100):
            suite.test_clusters_under_faults_are_safe_and_live(seed)

    with INJECTED_BUGS[CANARY](), pytest.raises(AssertionError, match=r"seed \d+: safety"):
        run_them_all()


def test_failure_message_includes_the_trace() -> None:
    with pytest.raises(AssertionError, match=r"different candidates: \[.*trace:") as raised:
        ElectionSuite.of(NominatesItself)().test_without_faults_all_nominate_the_same(3)
    assert "1 nominates 1" in str(raised.value)
    assert "server 2 suspects that leader 3 has failed" in str(raised.value)


def test_factory_can_be_a_function() -> None:
    def make(context: ElectionContext) -> Election:
        return Bully(context)

    class Own(ElectionSuite):
        factory = staticmethod(make)

    for suite in (Own(), ElectionSuite.of(make)()):
        suite.test_alone_it_nominates_itself()
        made = suite.factory(ElectionContext(NodeId(1), Random(1), Timing()))
        assert isinstance(made, Bully)


PROPERTIES = sorted(name for name in dir(ElectionSuite) if name.startswith("test_"))
GIVEN: dict[str, list[dict[str, object]]] = {
    "test_without_faults_all_nominate_the_same": [{"count": 2}, {"count": 7}],
    "test_somebody_alive_is_nominated": [{"count": 1, "loss": 0.0}, {"count": 7, "loss": 0.3}],
    "test_clusters_under_faults_are_safe_and_live": [{"seed": 1}],
}


@pytest.mark.slow
@pytest.mark.parametrize("name", PROPERTIES)
def test_election_in_the_manual_passes_the_suite(name: str) -> None:
    text = (ROOT / "docs" / "extend/elections.md").read_text("utf-8")
    (block,) = re.findall(r"^<!-- test: election .*? -->\n```python\n(.*?)^```$", text, re.M | re.S)
    defined: dict[str, Any] = {"__name__": "__document__"}
    exec(compile(block, "elections.md", "exec"), defined)
    suite = ElectionSuite.of(defined["RollCall"])()
    for arguments in GIVEN.get(name, [{}]):
        getattr(suite, name)(**arguments)


@pytest.mark.slow
@pytest.mark.parametrize(
    "selected", ["not under_faults", pytest.param("under_faults", marks=pytest.mark.slow)]
)
def test_example_runs_the_suite_with_a_three_line_test_file(selected: str) -> None:
    lines = (EXAMPLE / "test_lowest_load_election.py").read_text("utf-8").splitlines()
    assert len([line for line in lines if line]) == 3
    unused = ("-pno:cacheprovider", "-pno:hypothesispytest", "-pno:schemathesis")
    ran = subprocess.run(
        [sys.executable, "-m", "pytest", *unused, "-q", "-k", selected, "."],
        cwd=EXAMPLE,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTHONDONTWRITEBYTECODE": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
