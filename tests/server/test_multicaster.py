"""If a multicast strategy fails in any way, the server continues over its links."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import pytest

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.entry import ORIGIN, Ballot, NodeId
from distinv.multicast.api import Deliver, Group, MulticastAction, Tell, Unicast
from distinv.server.multicaster import Multicaster
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.endpoint import Incoming
from distinv.wire.messages import Append, MulticastBody, Ping

PEER, OTHER = NodeId(2), NodeId(3)
PEERS = (PEER, OTHER)
WHERE = ("10.0.0.2", 4747)


def append(term: int) -> Append:
    return Append(Ballot(term, PEER), ORIGIN, (), 0, 0)


class Script:
    """A scripted multicast strategy that responds to every call with `act()`."""

    def __init__(self, act: Callable[[], Any], due: Callable[[], Any] = lambda: None) -> None:
        self._act = act
        self.deadline = due
        self.asked: list[str] = []

    def _say(self, what: str) -> Iterable[MulticastAction]:
        self.asked.append(what)
        return self._act()  # type: ignore[no-any-return]

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Iterable[MulticastAction]:
        return self._say("send")

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[MulticastAction]:
        return self._say("message")

    def on_peer_lost(self, peer: NodeId, now: int) -> Iterable[MulticastAction]:
        return self._say("lost")

    def on_deadline(self, now: int) -> Iterable[MulticastAction]:
        return self._say("deadline")


class Stage:
    """A `Multicaster` with a fake engine and endpoint."""

    def __init__(self, act: Callable[[], Any], due: Callable[[], Any] = lambda: None) -> None:
        self.script = Script(act, due)
        self.sent: list[tuple[Any, Any]] = []
        self.delivered: list[tuple[NodeId, int]] = []
        self.told: list[events.Tell] = []
        self.anew = 0
        """Number of times that the links were reset."""
        self.multicaster = Multicaster(
            self.script,
            endpoint=self,  # type: ignore[arg-type]
            group=("239.255.0.1", 4745),
            timing=Timing(),
            limits=Limits(),
            deliver=self._deliver,
            begin_links_anew=self._begin_links_anew,
            tell=self.told.append,
        )

    def send(self, to: NodeId, body: bytes, now: int) -> None:
        self.sent.append((to, decode_untrusted(body)))

    send_to = send

    def _deliver(self, source: NodeId, message: Append, now: int) -> None:
        self.delivered.append((source, message.ballot.term))

    def _begin_links_anew(self, now: int) -> None:
        self.anew += 1

    def hear(self, body: bytes, *, fresh: bool = True) -> None:
        incoming = Incoming(PEER, WHERE, body, fresh, False, 7, True)
        self.multicaster.receive(incoming, body, 0)


def test_multicast_actions_are_executed_in_order() -> None:
    actions = [
        Unicast(PEER, b"x"),
        Group(b"y"),
        Deliver(OTHER, encode(append(1))),
        Deliver(OTHER, encode(Ping(1))),  # Only `Append` may be delivered.
        Deliver(OTHER, b"nonsense"),
        Tell("the network carries it", "info"),
    ]
    stage = Stage(lambda: actions)
    stage.multicaster.send(PEERS, append(5), 0)
    group = ("239.255.0.1", 4745)
    assert stage.sent == [(PEER, MulticastBody(b"x")), (group, MulticastBody(b"y"))]
    assert stage.delivered == [(OTHER, 1)]
    assert stage.told == [events.Tell("info", "the network carries it")]


FAILURES: list[Callable[[], Any]] = [
    lambda: 1 / 0,
    lambda: None,
    lambda: ["nonsense"],
    lambda: [Unicast(PEER, "text")],  # type: ignore[arg-type]
    lambda: [Unicast(PEER, bytes(Limits().message_bytes))],
    lambda: [Unicast("s2", b"")],  # type: ignore[arg-type]
    lambda: [Group(None)],  # type: ignore[arg-type]
    lambda: [Deliver(None, b"")],  # type: ignore[arg-type]
    lambda: [Tell("hello", "loud")],
]


@pytest.mark.parametrize("act", FAILURES)
@pytest.mark.parametrize("call", ["send", "message", "lost", "deadline"])
def test_failed_strategy_is_disabled(act: Callable[[], Any], call: str) -> None:
    """The server keeps running, and none of the returned actions is executed."""
    stage = Stage(act, lambda: 0)
    multicaster = stage.multicaster
    calls: dict[str, Callable[[], None]] = {
        "send": lambda: multicaster.send(PEERS, append(5), 0),
        "message": lambda: stage.hear(b""),
        "lost": lambda: multicaster.on_peer_lost(PEER, 0),
        "deadline": lambda: multicaster.on_deadline(0),
    }
    calls[call]()
    assert stage.sent == []
    (line,) = stage.told
    assert line.level == "error"
    assert line.error is not None, "the log message must have a traceback"
    assert stage.anew == 1, "peers must learn that messages may have been lost"
    assert multicaster.strategy is None, "the engine must stop calling the strategy"
    del calls["send"]
    for again in calls.values():
        again()
    assert stage.script.asked == [call]
    assert stage.anew == 1
    assert multicaster.deadline() is None


def test_messages_are_received_over_links_after_strategy_fails() -> None:
    stage = Stage(lambda: 1 / 0)
    stage.hear(encode(append(1)))
    stage.hear(encode(append(2)))  # This follows a lost message in the same datagram.
    stage.multicaster.failed_in_turn = False
    stage.hear(encode(append(3)))
    stage.hear(encode(append(4)), fresh=False)  # Group datagrams can be duplicated or reordered.
    stage.hear(b"\xc1 only the plugin knows what this is")
    assert stage.delivered == [(PEER, 3)]


def test_actions_after_a_strategy_failure_are_skipped() -> None:
    """A delivery triggers a multicast that fails, so the remaining actions are obsolete."""
    answers: list[Any] = [
        [Deliver(PEER, encode(append(1))), Unicast(PEER, b"later")],
        None,
    ]
    stage = Stage(lambda: answers.pop(0))
    stage.multicaster._deliver = lambda source, message, now: stage.multicaster.send(
        PEERS, message, now
    )
    stage.hear(b"")
    assert stage.sent == []
    assert stage.anew == 1


@pytest.mark.parametrize("due", [lambda: 1 / 0, lambda: "soon"])
def test_invalid_deadline_disables_the_strategy(due: Callable[[], Any]) -> None:
    stage = Stage(lambda: (), due)
    at = stage.multicaster.deadline()
    assert at is not None
    assert at <= 0, "the failure must be handled immediately"
    stage.multicaster.on_deadline(0)
    assert stage.script.asked == []
    assert stage.anew == 1


def test_always_due_strategy_causes_no_busy_loop() -> None:
    stage = Stage(lambda: (), lambda: 0)
    for _ in range(100):
        stage.multicaster.on_deadline(1_000)
    assert stage.script.asked == ["deadline"]
    again = stage.multicaster.deadline()
    assert again is not None
    assert 1_000 < again <= 1_000 + Timing().heartbeat_us
