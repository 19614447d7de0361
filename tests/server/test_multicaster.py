"""If a multicast strategy fails in any way, the server continues over its links."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import pytest
from support.server.partial_context import partial_context

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.entry import ORIGIN, Ballot, NodeId
from distinv.multicast.api import Deliver, Group, LogMessage, MulticastAction, Unicast
from distinv.server.context import Settings
from distinv.server.log.multicaster import Multicaster
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.events import Incoming
from distinv.wire.messages import Append, AppendMismatch, HeartbeatAck, MulticastBody, Ping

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


class Harness:
    """A `Multicaster` with a fake engine and endpoint."""

    def __init__(self, act: Callable[[], Any], due: Callable[[], Any] = lambda: None) -> None:
        self.script = Script(act, due)
        self.sent: list[tuple[Any, Any]] = []
        self.delivered: list[tuple[NodeId, int]] = []
        self.logged: list[events.LogMessage] = []
        self.instance = 0
        """The instance named in the last `MulticastBody`, which `sent` omits."""
        self.ended: list[NodeId] = []
        self.link_resets = 0
        """Number of times that the links were reset."""
        self.self_id, self.unordered_bytes = NodeId(1), 1_000
        self.context = partial_context(
            settings=Settings("shop", "s1", 3, "bully", multicast_label="script"),
            multicast=lambda context: self.script,
            endpoint=self,
            group=("239.255.0.1", 4745),
            step=self._step,
            lines=self.logged,
        )
        self.multicaster = Multicaster(self.context, self._reset_links)
        for peer in PEERS:
            self.report(peer, "script")

    def report(self, peer: NodeId, multicast: str | None) -> None:
        ack = HeartbeatAck(Ballot(5, PEER), 0, 0, 0, 0, multicast=multicast)
        self.multicaster.observe(peer, ack, 0)

    def send(self, to: NodeId, body: bytes, now: int) -> None:
        message = decode_untrusted(body)
        if isinstance(message, MulticastBody):
            self.instance, message = message.instance, MulticastBody(message.body)
        self.sent.append((to, message))

    send_to = send

    def _step(self, event: Any, now: int) -> None:
        match event:
            case events.Received(source, message):
                self.delivered.append((source, message.ballot.term))
            case events.MulticastEnded(peer):
                self.ended.append(peer)

    def _reset_links(self, now: int) -> None:
        self.link_resets += 1

    def hear(self, body: bytes, *, fresh: bool = True, instance: int | None = None) -> None:
        if instance is None:
            instance = self.multicaster._instance
        incoming = Incoming(PEER, WHERE, body, fresh, False, 7, True)
        self.multicaster.receive(incoming, MulticastBody(body, instance), 0)


def instance_of(name: str, switches: int) -> int:
    harness = Harness(lambda: [Group(b"")])
    harness.multicaster.replace(harness.script, name, switches, 0)
    harness.multicaster.on_peer_lost(PEER, 0)
    return harness.instance


@pytest.mark.parametrize("switches", [0, 2])
def test_strategy_receives_only_the_messages_of_its_own_instance(switches: int) -> None:
    harness = Harness(lambda: ())
    harness.multicaster.replace(harness.script, "script", switches, 0)
    for other in ("script", 1), ("script", 3), ("other", switches):
        harness.hear(b"x", instance=instance_of(*other))
    assert not harness.script.asked
    harness.hear(b"x", instance=instance_of("script", switches))
    assert harness.script.asked == ["message"]


def test_peer_is_probed_once_when_the_strategy_stops_serving_it() -> None:
    harness = Harness(lambda: ())
    harness.report(PEER, "script")
    assert not harness.ended
    harness.report(PEER, "script#1")
    harness.report(PEER, "script#1")
    assert harness.ended == [PEER]
    harness.multicaster.replace(None, "fanout", 1, 0)
    assert harness.ended == [PEER, OTHER]


def test_multicast_actions_are_executed_in_order() -> None:
    actions = [
        Unicast(PEER, b"x"),
        Group(b"y"),
        Deliver(OTHER, encode(append(1))),
        Deliver(OTHER, encode(Ping(1))),  # Only `Append` may be delivered.
        Deliver(OTHER, b"nonsense"),
        LogMessage("the network carries it", "info"),
    ]
    harness = Harness(lambda: actions)
    harness.multicaster.send(PEERS, append(5), 0)
    group = ("239.255.0.1", 4745)
    assert harness.sent == [(PEER, MulticastBody(b"x")), (group, MulticastBody(b"y"))]
    assert harness.delivered == [(OTHER, 1)]
    assert harness.logged == [events.LogMessage("info", "the network carries it")]


@pytest.mark.parametrize(
    ("history", "over_link"),
    [
        ("lost", True),
        ("other", True),
        ("other script", False),
        ("mismatch", False),
    ],
)
def test_peer_is_served_over_its_link_unless_it_uses_the_strategy(
    history: str, over_link: bool
) -> None:
    harness = Harness(lambda: ())
    for event in history.split():
        if event == "lost":
            harness.multicaster.on_peer_lost(PEER, 0)
        elif event == "mismatch":
            harness.multicaster.observe(PEER, AppendMismatch(Ballot(5, PEER), 2, 1), 0)
        else:
            harness.report(PEER, event)
    harness.multicaster.send([PEER], append(5), 0)
    assert harness.sent == ([(PEER, append(5))] if over_link else [])
    assert ("send" in harness.script.asked) != over_link


FAILURES: list[Callable[[], Any]] = [
    lambda: 1 / 0,
    lambda: None,
    lambda: ["nonsense"],
    lambda: [Unicast(PEER, "text")],  # type: ignore[arg-type]
    lambda: [Unicast(PEER, bytes(Limits().message_bytes))],
    lambda: [Unicast("s2", b"")],  # type: ignore[arg-type]
    lambda: [Group(None)],  # type: ignore[arg-type]
    lambda: [Deliver(None, b"")],  # type: ignore[arg-type]
    lambda: [LogMessage("hello", "loud")],
]


@pytest.mark.parametrize("act", FAILURES)
@pytest.mark.parametrize("call", ["send", "message", "lost", "deadline"])
def test_failed_strategy_is_disabled(act: Callable[[], Any], call: str) -> None:
    """The server keeps running, and none of the returned actions is executed."""
    harness = Harness(act, lambda: 0)
    multicaster = harness.multicaster
    calls: dict[str, Callable[[], None]] = {
        "send": lambda: multicaster.send(PEERS, append(5), 0),
        "message": lambda: harness.hear(b""),
        "lost": lambda: multicaster.on_peer_lost(PEER, 0),
        "deadline": lambda: multicaster.on_deadline(0),
    }
    calls[call]()
    assert harness.sent == []
    (line,) = harness.logged
    assert line.level == "error"
    assert line.error is not None, "the log message must have a traceback"
    assert harness.link_resets == 1, "peers must learn that messages may have been lost"
    assert multicaster.strategy is None, "the engine must stop calling the strategy"
    del calls["send"]
    for again in calls.values():
        again()
    assert harness.script.asked == [call]
    assert harness.link_resets == 1
    assert multicaster.deadline() is None


def test_messages_are_received_over_links_after_strategy_fails() -> None:
    harness = Harness(lambda: 1 / 0)
    harness.hear(encode(append(1)))
    harness.hear(encode(append(2)))  # This follows a lost message in the same datagram.
    harness.multicaster.failed_in_turn = False
    harness.hear(encode(append(3)))
    harness.hear(encode(append(4)), fresh=False)  # Group datagrams can be duplicated or reordered.
    harness.hear(b"\xc1 only the plugin knows what this is")
    assert harness.delivered == [(PEER, 3)]


def test_actions_after_a_strategy_failure_are_skipped() -> None:
    """A delivery triggers a multicast that fails, so the remaining actions are obsolete."""
    answers: list[Any] = [
        [Deliver(PEER, encode(append(1))), Unicast(PEER, b"later")],
        None,
    ]
    harness = Harness(lambda: answers.pop(0))
    harness.context.step = lambda event, now: harness.multicaster.send(PEERS, event.message, now)
    harness.hear(b"")
    assert harness.sent == []
    assert harness.link_resets == 1


@pytest.mark.parametrize("due", [lambda: 1 / 0, lambda: "soon"])
def test_invalid_deadline_disables_the_strategy(due: Callable[[], Any]) -> None:
    harness = Harness(lambda: (), due)
    at = harness.multicaster.deadline()
    assert at is not None
    assert at <= 0, "the failure must be handled immediately"
    harness.multicaster.on_deadline(0)
    assert harness.script.asked == []
    assert harness.link_resets == 1


def test_always_due_strategy_causes_no_busy_loop() -> None:
    harness = Harness(lambda: (), lambda: 0)
    for _ in range(100):
        harness.multicaster.on_deadline(1_000)
    assert harness.script.asked == ["deadline"]
    again = harness.multicaster.deadline()
    assert again is not None
    assert 1_000 < again <= 1_000 + Timing().heartbeat_us
