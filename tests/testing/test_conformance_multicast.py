"""The built-in multicasts pass the suite, and each of its tests catches a broken plugin."""

import itertools
import time
from collections.abc import Iterable, Sequence

import pytest
from numbered import Begin, Numbered, decoder
from relaying import HEADER, Relaying
from small_plans import SPLIT
from support.chain_multicast import FixedChain

from distinv.entry import NodeId
from distinv.multicast.api import (
    Deliver,
    Group,
    MulticastAction,
    MulticastContext,
    MulticastFactory,
    Unicast,
)
from distinv.multicast.fanout import Fanout, fanout
from distinv.multicast.group import group
from distinv.testing import MulticastSuite
from distinv.testing.conformance.multicast_harness import MulticastHarness, _are_prefixes
from distinv.testing.simulator.injected_bugs import CANARY, INJECTED_BUGS

TestFanout = MulticastSuite.of(fanout)
TestGroup = MulticastSuite.of(group)
TestNumbered = MulticastSuite.of(Numbered)


@pytest.mark.slow
class TestRelaying(MulticastSuite):
    factory = staticmethod(Relaying)

    @pytest.mark.parametrize("seed", [2])  # One simulation is enough for a test of the suite.
    def test_clusters_under_faults_are_safe_and_live(self, seed: int) -> None:
        super().test_clusters_under_faults_are_safe_and_live(seed)


Actions = Iterable[MulticastAction]


class Wrapper(Fanout):
    def __init__(self, context: MulticastContext) -> None:
        self.context = context


class DeliversTwice(Wrapper):
    """Delivers every message twice."""

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        return [Deliver(source, body), Deliver(source, body)]


class Reorders(Wrapper):
    """Swaps each pair of messages."""

    held: bytes | None = None

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        if source != 1:
            return [Deliver(source, body)]
        held, self.held = self.held, body if self.held is None else None
        return [] if held is None else [Deliver(source, body), Deliver(source, held)]


class WrongSender(Wrapper):
    """Reports the wrong sender."""

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        return [Deliver(NodeId(1), body)]


class DeliversToItself(Wrapper):
    """Delivers its own messages."""

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Actions:
        return [*super().on_send(peers, body, now), Deliver(self.context.self_id, body)]


class GroupOnly(Wrapper):
    """Sends every message as one group datagram, regardless of its size."""

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Actions:
        return [Group(body)]


class Deduplicates(Wrapper):
    """Drops a message that equals the previous one."""

    last = b""

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Actions:
        before, self.last = self.last, body
        return [] if body == before else super().on_send(peers, body, now)


class SkipsGaps(Numbered):
    """Skips missing messages instead of waiting for them."""

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        known = self.sources.get(source)
        actions = list(super().on_message(source, body, now))
        if known is not None and known.waiting:
            known.next = min(known.waiting)
            actions += self.deliver(source, known)
        return actions


class ResendsAfterReset(Wrapper):
    """Resends every message after a link reset."""

    def __init__(self, context: MulticastContext) -> None:
        super().__init__(context)
        self.sent: list[bytes] = []

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Actions:
        self.sent.append(body)
        return super().on_send(peers, body, now)

    def on_peer_lost(self, peer: NodeId, now: int) -> Actions:
        return [Unicast(peer, body) for body in self.sent]


class DropsPeerAfterReset(Wrapper):
    """Stops sending to a peer after a link reset."""

    def __init__(self, context: MulticastContext) -> None:
        super().__init__(context)
        self.lost: list[NodeId] = []

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Actions:
        return super().on_send([peer for peer in peers if peer not in self.lost], body, now)

    def on_peer_lost(self, peer: NodeId, now: int) -> Actions:
        self.lost.append(peer)
        return ()


class IgnoresNewPeers(Wrapper):
    """Ignores peers that join later."""

    known: tuple[NodeId, ...] = ()

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Actions:
        self.known = self.known or tuple(peers)
        return super().on_send(self.known, body, now)


COUNTER = itertools.count()


class Nondeterministic(Numbered):
    def on_deadline(self, now: int) -> Actions:
        return [*super().on_deadline(now), Group(b"%d" % next(COUNTER))]


class ReadsClock(Wrapper):
    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Actions:
        time.monotonic()
        return super().on_send(peers, body, now)


class Spinning(Wrapper):
    """Never advances its deadline."""

    due: int | None = None

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Actions:
        self.due = now
        return super().on_send(peers, body, now)

    def deadline(self) -> int | None:
        return self.due


class AssumesWellFormed(Numbered):
    """Assumes that every message is well formed."""

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        decoder.decode(body)
        return super().on_message(source, body, now)


class LeaksMemory(Numbered):
    """Keeps every message that it receives."""

    def __init__(self, context: MulticastContext) -> None:
        super().__init__(context)
        self.unread: list[bytes] = []

    def on_message(self, source: NodeId, body: bytes, now: int) -> Actions:
        self.unread.append(body)
        return super().on_message(source, body, now)


class ReturnsNone(Wrapper):
    def on_peer_lost(self, peer: NodeId, now: int) -> Actions:
        return None  # type: ignore[return-value]


class Stalls(Numbered):
    """Never requests retransmission, so a receiver stalls after a lost message."""

    def on_deadline(self, now: int) -> Actions:
        self.due = None
        return ()


BROKEN_PLUGINS: list[tuple[str, MulticastFactory]] = [
    ("test_without_faults_everything_arrives", DeliversTwice),
    ("test_without_faults_everything_arrives", Reorders),
    ("test_without_faults_everything_arrives", WrongSender),
    ("test_without_faults_everything_arrives", DeliversToItself),
    ("test_bodies_of_any_size_arrive", GroupOnly),
    ("test_equal_bodies_are_different_messages", Deduplicates),
    ("test_with_bad_datagrams_it_is_in_order_and_without_gaps_or_it_stalls", GroupOnly),
    ("test_with_bad_datagrams_it_is_in_order_and_without_gaps_or_it_stalls", SkipsGaps),
    ("test_after_a_lost_link_nothing_old_is_delivered", ResendsAfterReset),
    ("test_after_a_lost_link_it_goes_on", DropsPeerAfterReset),
    ("test_after_a_lost_link_it_goes_on", ReturnsNone),
    ("test_delivery_resumes_after_a_relay_crashes", FixedChain),
    ("test_a_peer_that_comes_later_hears_all_from_then_on", IgnoresNewPeers),
    ("test_a_peer_that_comes_later_hears_all_from_then_on", GroupOnly),
    ("test_the_same_calls_give_the_same_actions", Nondeterministic),
    ("test_it_has_no_clock_no_chance_of_its_own_and_no_io", ReadsClock),
    ("test_after_a_deadline_comes_a_later_one", Spinning),
    ("test_garbage_does_no_harm", AssumesWellFormed),
    ("test_garbage_is_not_remembered_without_bound", LeaksMemory),
]


@pytest.mark.slow
@pytest.mark.parametrize(("name", "factory"), BROKEN_PLUGINS)
def test_suite_fails_for_broken_multicast(name: str, factory: MulticastFactory) -> None:
    arguments = {"count": 3} if name == "test_without_faults_everything_arrives" else {}
    with pytest.raises(AssertionError):
        getattr(MulticastSuite.of(factory)(), name)(**arguments)


def test_each_conformance_test_is_checked_against_a_broken_plugin() -> None:
    names = {name for name in dir(MulticastSuite) if name.startswith("test_")}
    rejecting = {name for name, _ in BROKEN_PLUGINS}
    assert names - rejecting == {"test_clusters_under_faults_are_safe_and_live"}


@pytest.mark.slow
def test_suite_reports_a_safety_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    """No multicast can violate safety, so the test injects a bug into the core instead."""
    suite = MulticastSuite.of(fanout)()
    monkeypatch.setattr("distinv.testing.simulator.simulation.draw_plan", lambda *_, **__: SPLIT)

    def run_them_all() -> None:
        for seed in range(100):
            suite.test_clusters_under_faults_are_safe_and_live(seed)

    with INJECTED_BUGS[CANARY](), pytest.raises(AssertionError, match=r"seed \d+: safety"):
        run_them_all()


@pytest.mark.slow
def test_suite_allows_a_multicast_to_stall() -> None:
    MulticastSuite.of(
        Stalls
    )().test_with_bad_datagrams_it_is_in_order_and_without_gaps_or_it_stalls()


@pytest.mark.parametrize(("sender", "recipient"), [(1, 99), (99, 2), (2, 2)])
def test_harness_allows_invalid_ids_only_with_noise(sender: int, recipient: int) -> None:
    net = MulticastHarness(Relaying, 3)
    body = HEADER.pack(sender, recipient, 0, 0)
    actions = list(net.machines[NodeId(2)].on_message(NodeId(1), body, 0))
    with pytest.raises(AssertionError, match=r"not a peer|unknown server"):
        net.act(NodeId(2), actions)
    net.has_noise = True
    net.act(NodeId(2), actions)
    assert net.is_idle()


def test_failure_message_includes_the_trace() -> None:
    with pytest.raises(AssertionError, match=r"from 1 to 2: .* delivered 2 times; trace:"):
        MulticastSuite.of(DeliversTwice)().test_without_faults_everything_arrives(2)


@pytest.mark.parametrize(
    ("delivered", "parts", "fits"),
    [
        ("", ["abc"], True),
        ("ab", ["abc"], True),
        ("ac", ["abc"], False),
        ("abde", ["abc", "def"], True),
        ("de", ["abc", "def"], True),
        ("ef", ["abc", "def"], False),
        ("dea", ["abc", "def"], False),
        ("aab", ["aa", "ab"], True),
        ("aaab", ["aa", "ab"], True),
        ("abb", ["aa", "ab"], False),
    ],
)
def test_harness_accepts_only_prefixes_of_the_sent_messages(
    delivered: str, parts: list[str], fits: bool
) -> None:
    bodies = [[letter.encode() for letter in part] for part in parts]
    assert _are_prefixes([letter.encode() for letter in delivered], bodies) == fits


def test_link_reset_drops_messages_in_flight() -> None:
    net = MulticastHarness(fanout, 2)
    net.send(1, b"lost")
    net.reset(1, 2)
    net.send(1, b"heard")
    net.run(10_000)
    net.check()
    with pytest.raises(AssertionError, match="sent 2 messages"):
        net.check_complete()
    assert isinstance(decoder.decode(b"\x93\x01\x05\x07"), Begin)
