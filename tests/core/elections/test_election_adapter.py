"""The election adapter limits the harm that a faulty election plugin can do."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import pytest
from support.core.core_harness import MS, CoreCluster

from distinv.config import Timing
from distinv.core.election_adapter import ElectionAdapter
from distinv.core.events import LogMessage, Send
from distinv.election.api import ElectionAction, ElectionContext, Nominate, SendElection
from distinv.entry import Ballot, NodeId
from distinv.testing.simulator.hostile import HOSTILE, Silent
from distinv.wire.messages import ElectionMessage, NominateHint

ME, B, C, STRANGER = NodeId(1), NodeId(2), NodeId(3), NodeId(99)
GAP = Timing().heartbeat_us


class Script:
    """An election whose actions and deadline are supplied by the test."""

    def __init__(self, act: Callable[[], Any], due: Callable[[], Any] = lambda: None) -> None:
        self.act = act
        self.due = due
        self.asked: list[str] = []

    def _say(self, what: str) -> Iterable[ElectionAction]:
        self.asked.append(what)
        return self.act()  # type: ignore[no-any-return]

    def on_suspect(self, leader: NodeId | None, now: int) -> Iterable[ElectionAction]:
        return self._say("suspect")

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[ElectionAction]:
        return self._say(f"message {body!r}")

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Iterable[ElectionAction]:
        return self._say("leader")

    def on_members(self, voters: Sequence[NodeId], now: int) -> Iterable[ElectionAction]:
        return self._say("members")

    def on_deadline(self, now: int) -> Iterable[ElectionAction]:
        return self._say("deadline")

    def deadline(self) -> int | None:
        return self.due()  # type: ignore[no-any-return]


def election_adapter(
    act: Callable[[], Any], due: Callable[[], Any] = lambda: None
) -> tuple[ElectionAdapter, Script]:
    script = Script(lambda: ())
    found = ElectionAdapter("scripted", script, ME, Timing())
    found.on_members((ME, B, C), 0)
    script.act, script.due = act, due
    return found, script


def nothing() -> Iterable[ElectionAction]:
    return ()


def test_nomination_starts_a_campaign_or_sends_a_hint() -> None:
    found, _ = election_adapter(lambda: [Nominate(ME)])
    found.on_suspect(None, 0)
    assert found.nominated is not None
    assert found.take_effects() == []
    found, _ = election_adapter(lambda: [Nominate(B)])
    found.on_suspect(None, 0)
    assert found.nominated is None
    assert found.take_effects() == [Send(B, NominateHint("scripted"))]


def test_election_messages_with_wrong_label_or_source_are_dropped() -> None:
    found, script = election_adapter(lambda: [SendElection(C, b"hello")])
    found.on_message(B, ElectionMessage("scripted", b"x"), 0)
    assert found.take_effects() == [Send(C, ElectionMessage("scripted", b"hello"))]
    found.on_message(B, ElectionMessage("another", b"y"), 0)
    found.on_message(STRANGER, ElectionMessage("scripted", b"z"), 0)
    assert found.take_effects() == []
    assert script.asked[1:] == ["message b'x'"]


def test_non_voters_are_neither_nominated_nor_sent_messages() -> None:
    found, _ = election_adapter(lambda: [Nominate(STRANGER), SendElection(STRANGER, b"")])
    found.on_suspect(None, 0)
    assert found.take_effects() == []
    assert found.nominated is None


def test_nominations_are_rate_limited() -> None:
    found, _ = election_adapter(lambda: [Nominate(B)])
    for now in range(0, 10 * GAP, GAP // 10):
        found.on_suspect(None, now)
    assert len(found.take_effects()) == 10


def test_election_messages_are_limited_per_interval_and_per_call() -> None:
    found, _ = election_adapter(lambda: [SendElection(B, b"noise")] * 1_000)
    for _ in range(10):
        found.on_suspect(None, 0)
    assert [type(effect) for effect in found.take_effects()].count(Send) == 64
    found.on_suspect(None, GAP)
    assert [type(effect) for effect in found.take_effects()].count(Send) == 64


def test_endless_action_generator_is_cut_off() -> None:
    def endless() -> Iterator[ElectionAction]:
        while True:
            yield Nominate(STRANGER)

    found, _ = election_adapter(endless)
    found.on_suspect(None, 0)
    (logged,) = found.take_effects()
    assert isinstance(logged, LogMessage)
    assert "more than 64 actions" in logged.text


@pytest.mark.parametrize(
    "act",
    [
        lambda: 1 / 0,
        lambda: None,
        lambda: 42,
        lambda: [SendElection(B, "text")],  # type: ignore[arg-type]
        lambda: ["nonsense", None, object()],
        lambda: [Nominate([])],  # type: ignore[arg-type]
        lambda: [SendElection(None, b"")],  # type: ignore[arg-type]
    ],
)
def test_invalid_plugin_result_is_tolerated_and_logged_once(act: Callable[[], Any]) -> None:
    """An action of the wrong type must not be dropped silently."""
    found, _ = election_adapter(act)
    found.on_suspect(None, 0)
    found.on_leader(B, Ballot(1, B), 0)
    found.on_message(B, ElectionMessage("scripted", b""), 0)
    (logged,) = found.take_effects()
    assert isinstance(logged, LogMessage)
    assert isinstance(logged.error, Exception), "the log needs the exception for a traceback"
    assert found.nominated is None


def test_repeated_plugin_error_is_logged_once_a_minute() -> None:
    timing, problems = Timing(), ["a"]
    found, _ = election_adapter(lambda: {}[problems[0]])
    for now in range(0, timing.alarm_us + 1, 100 * MS):
        found.on_suspect(None, now)
    problems[0] = "b"
    for now in range(timing.alarm_us, timing.alarm_us + 10 * timing.notice_us, 100 * MS):
        found.on_suspect(None, now)
    logged = [effect.text for effect in found.take_effects() if isinstance(effect, LogMessage)]
    assert [text[-6:] for text in logged] == ["r('a')", "r('a')", "r('b')"]


def test_plugin_without_a_deadline_is_not_woken() -> None:
    found, script = election_adapter(nothing, lambda: None)
    assert found.deadline() is None
    found.on_deadline(10**9)
    assert script.asked == ["members"]
    assert found.take_effects() == []


@pytest.mark.parametrize("due", [lambda: 1 / 0, lambda: "soon", lambda: 1.5])
def test_invalid_plugin_deadline_is_ignored_and_logged(due: Callable[[], Any]) -> None:
    """Without a log message, a plugin with a broken `deadline` would silently never be woken."""
    found, script = election_adapter(nothing, due)
    assert found.deadline() is None
    found.on_deadline(10**9)
    assert script.asked == ["members"]
    assert found.was_called, "the node would never collect the log message"
    (logged,) = found.take_effects()
    assert isinstance(logged, LogMessage)
    assert logged.error is not None


def test_deadline_error_is_logged_even_if_it_does_not_recur() -> None:
    found, script = election_adapter(nothing, lambda: 1 / 0)
    assert found.deadline() is None
    script.due = lambda: None
    found.on_suspect(None, 0)
    (logged,) = found.take_effects()
    assert isinstance(logged.error, ZeroDivisionError)


def test_deadline_calls_are_rate_limited() -> None:
    found, script = election_adapter(nothing, lambda: 0)
    now = 10**9
    for _ in range(100):
        found.on_deadline(now)
    assert script.asked.count("deadline") == 1
    again = found.deadline()
    assert again is not None
    assert now < again <= now + GAP


# --- in a node --------------------------------------------------------------------------------


class AlwaysDue(Silent):
    """An election whose deadline is always in the past."""

    def deadline(self) -> int | None:
        return 0


def test_plugin_that_is_always_due_does_not_prevent_failover() -> None:
    """The plugin's deadlines must not count as process pauses, which would excuse a silent leader
    forever.
    """
    cluster = CoreCluster(election=AlwaysDue)
    first = cluster.settle()
    first.crash()
    assert cluster.run(5_000, lambda: cluster.leader is not None)


@pytest.mark.slow
@pytest.mark.parametrize("name", HOSTILE)
@pytest.mark.parametrize(("latency_ms", "sync_ms"), [(0, 0), (20, 50), (20, 200)])
def test_hostile_plugin_does_not_prevent_elections_on_a_slow_network(
    name: str, latency_ms: int, sync_ms: int
) -> None:
    """Without a pause after each `Prepare`, the "always-me" servers would outbid each other
    forever.
    """
    cluster = CoreCluster(election=HOSTILE[name], latency_us=latency_ms * MS, sync_us=sync_ms * MS)
    assert cluster.run(15_000, lambda: cluster.leader is not None)


def test_candidate_does_not_nominate_other_servers() -> None:
    class Fickle(Silent):
        def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[ElectionAction]:
            return [Nominate(B)]

    cluster = CoreCluster(election=Fickle)
    cluster.cut((1, 2), (1, 3))
    server = cluster[1]
    server.node.become_candidate("requested by the test")
    server.node.election_adapter.on_message(C, ElectionMessage("harness", b""), cluster.now)
    server.turn()
    assert cluster.messages(NominateHint) == []


def test_learner_never_calls_an_election() -> None:
    """This holds however often the learner's plugin wakes it."""
    scripts: dict[NodeId, Script] = {}

    def scripted(context: ElectionContext) -> Script:
        return scripts.setdefault(context.self_id, Script(nothing, lambda: 0))

    cluster = CoreCluster(3, learners=1, election=scripted)
    cluster.settle()
    for voter in (ME, B, C):
        cluster[voter].crash()
    cluster.run(10_000)
    asked = scripts[NodeId(4)].asked
    assert asked.count("deadline") > 1_000
    assert "suspect" not in asked


def test_hostile_elections_accept_the_standard_context() -> None:
    context = ElectionContext(ME, CoreCluster(1).random, Timing())
    assert all(factory(context).deadline() is not False for factory in HOSTILE.values())
