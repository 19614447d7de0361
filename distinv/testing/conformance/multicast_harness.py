"""Test harness for multicast plugins: a few servers on a seeded network in virtual time.

Links between servers are reliable and ordered until they are reset. Group datagrams may be lost,
duplicated and reordered. The harness records the messages sent and delivered for each pair of
servers, and `check` compares the two.
"""

from collections import Counter
from collections.abc import Sequence
from random import Random

from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.multicast.api import (
    Acknowledged,
    Deliver,
    Group,
    LogMessage,
    Multicast,
    MulticastAction,
    MulticastContext,
    MulticastFactory,
    Unicast,
    WatchesPeers,
)
from distinv.testing.conformance.harness import Harness, format_body

LATENCY_US = 300
GROUP_BODY_BYTES_MAX = 1_100
"""Maximum size of a message body in a group datagram. Larger bodies are dropped."""


class MulticastHarness(Harness[Multicast, MulticastAction]):
    """A simulated multicast group whose members have the ids 1 to `count`."""

    def __init__(
        self,
        factory: MulticastFactory,
        count: int,
        *,
        seed: int = 0,
        loss: float = 0.0,
        reordering: bool = False,
    ) -> None:
        super().__init__(seed)
        self.loss = loss
        self.reordering = reordering
        self.has_noise = False
        """Whether messages may be malformed, so that a relay can read any id from them.

        Actions with an invalid id then have no effect. Otherwise, they show a bug in the plugin.
        """
        self.durable_us = 3 * LATENCY_US
        """Delay between the delivery of a message and its acknowledgement."""
        self._sent: dict[tuple[int, int], list[list[bytes]]] = {}
        """Maps each (sender, receiver) pair to lists of the messages sent. A new list begins
        whenever the link is reset.
        """
        self._delivered: dict[tuple[int, int], list[bytes]] = {}
        self._bodies: dict[bytes, None] = {}
        """Distinct message bodies that the plugins have sent over the network."""
        self._calls: Counter[int] = Counter()
        self._numbers: dict[tuple[int, bytes], int] = {}
        """Sequence number of each message, counted per sender. Acknowledgements use this number."""
        self._links: Counter[tuple[int, int]] = Counter()
        """Number of resets of each link. A reset drops the messages in flight."""
        self._crashed: list[NodeId] = []
        for number in range(1, count + 1):
            random = Random(self.random.getrandbits(64))
            context = MulticastContext(
                NodeId(number), random, Timing(), Limits(), GROUP_BODY_BYTES_MAX
            )
            self.machines[NodeId(number)] = factory(context)

    # --- events -------------------------------------------------------------------------------

    def send(self, source: int, body: bytes, peers: Sequence[int] | None = None) -> None:
        """Multicast `body` from `source` to `peers`, by default to all other live servers."""
        ids = self.alive() if peers is None else map(NodeId, peers)
        others = [peer for peer in ids if peer != source]
        self.note(f"{source} multicasts {format_body(body)} to {others}")
        for peer in others:
            self._sent.setdefault((source, peer), [[]])[-1].append(body)
        self._calls[source] += 1
        self._numbers.setdefault((source, body), self._calls[source])
        self.call(source, lambda each: each.on_send(others, body, self.now))

    def send_many(self, count: int) -> None:
        """Make every server multicast `count` messages at short intervals."""
        for number in range(count):
            for source in self.machines:
                body = b"%d of %d at %d" % (number, source, self.now)
                self.after(number * 50, self.send, source, body)

    def reset(self, source: int, to: int) -> None:
        """Drop the messages in flight from `source` to `to`, and notify `source`."""
        if source == to:
            return
        self.note(f"the link from {source} to {to} is reset")
        self._links[source, to] += 1
        self._sent.setdefault((source, to), [[]]).append([])
        self.call(source, lambda each: each.on_peer_lost(NodeId(to), self.now))

    def alive(self) -> list[NodeId]:
        return [node for node in self.machines if node not in self._crashed]

    def crash(self, node: int) -> None:
        """Stop a server without notifying the others."""
        self.note(f"{node} crashes")
        self._crashed.append(NodeId(node))

    def notice_crashes(self, source: int) -> None:
        """Report the crashed peers and those that have missed a message, as a leader does."""
        multicast = self.machines[NodeId(source)]
        if isinstance(multicast, WatchesPeers):
            self.call(source, lambda _: multicast.on_peers_down(tuple(self._crashed), self.now))
        for peer in self.alive():
            sent = self._sent.get((source, peer), [[]])[-1]
            if sent and sent[-1] not in self._delivered.get((source, peer), []):
                self.reset(source, peer)

    # --- checks -------------------------------------------------------------------------------

    def check(self) -> None:
        """Assert that messages were delivered in order.

        Messages may be missing only at the end of the run or just before a link reset.
        """
        for (source, to), delivered in self._delivered.items():
            sent = self._sent.get((source, to), [[]])
            pair = f"from {source} to {to}"
            every = Counter(body for part in sent for body in part)
            for body, count in Counter(delivered).items():
                self.require(body in every, f"{pair}: {format_body(body)} was never sent")
                assert count <= every[body], (
                    f"{pair}: {format_body(body)} was sent {every[body]} times and delivered "
                    f"{count} times; {self.format_trace()}"
                )
            assert _are_prefixes(delivered, sent), (
                f"{pair}: delivered out of order or with a gap: "
                f"{[format_body(body) for body in delivered[-8:]]}; {self.format_trace()}"
            )

    def check_complete(self) -> None:
        """Assert that every message sent was delivered, once and in order."""
        self.check()
        for (source, to), sent in self._sent.items():
            expected = [body for part in sent for body in part]
            delivered = self._delivered.get((source, to), [])
            assert delivered == expected, (
                f"server {source} sent {len(expected)} messages to server {to}, which delivered "
                f"{len(delivered)}; expected the same messages in the same order; "
                f"{self.format_trace()}"
            )

    def check_arrived(self, source: int, to: int, bodies: Sequence[bytes]) -> None:
        """Assert that `to` delivered all of `bodies` from `source`."""
        delivered = self._delivered.get((source, to), [])
        missing = [body for body in bodies if body not in delivered]
        self.require(
            not missing, f"the messages {missing} from server {source} never reached server {to}"
        )

    def bodies(self) -> list[bytes]:
        """Return up to 100 distinct bodies that the plugins sent over the network."""
        return list(self._bodies)[:100]

    # --- executing actions --------------------------------------------------------------------

    def act(self, source: NodeId, actions: list[MulticastAction]) -> None:
        for action in actions:
            if isinstance(action, Unicast):
                self._check_body(action.body)
                self._unicast(source, action)
            elif isinstance(action, Group):
                self._check_body(action.body)
                self._group(source, action)
            elif isinstance(action, LogMessage):
                self.note(f"{source} logs: {action.text}")
            else:
                assert isinstance(action, Deliver), (
                    f"invalid action {action!r}: expected Unicast, Group, Deliver or LogMessage; "
                    f"{self.format_trace()}"
                )
                self._deliver(source, action)

    def _check_body(self, body: object) -> None:
        assert isinstance(body, bytes), (
            f"a message body must be bytes, not {body!r}; {self.format_trace()}"
        )
        self._bodies[body] = None

    def _is_peer(self, server: NodeId, other: NodeId) -> bool:
        self.require(isinstance(other, int), f"a server id must be an int, not {other!r}")
        return other in self.machines and other != server

    def _unicast(self, source: NodeId, action: Unicast) -> None:
        to = action.to
        if not self._is_peer(source, to):
            problem = f"server {source} sent a message to {to}, which is not a peer"
            self.require(self.has_noise, problem)
            return
        resets = self._links[source, to]

        def arrive() -> None:
            if self._links[source, to] == resets:
                self._receive(source, to, action.body)

        self.after(LATENCY_US, arrive)

    def _group(self, source: NodeId, action: Group) -> None:
        if len(action.body) > GROUP_BODY_BYTES_MAX:
            return
        for to in self.machines:
            copies = 2 if self.reordering and self.random.random() < 0.1 else 1
            for _ in range(copies if to != source else 0):
                if self.random.random() >= self.loss:
                    delay_us = LATENCY_US + self.random.randrange(2_000 if self.reordering else 1)
                    self.after(delay_us, self._receive, source, to, action.body)

    def _receive(self, source: NodeId, to: NodeId, body: bytes) -> None:
        if to in self._crashed:
            return
        self.note(f"{to} receives {format_body(body)} from {source}")
        self.call(to, lambda each: each.on_message(source, body, self.now))

    def _deliver(self, to: NodeId, action: Deliver) -> None:
        self.note(f"{to} delivers {format_body(action.body)} from {action.source}")
        if not self._is_peer(to, action.source):
            problem = f"server {to} delivered its own message, or one from an unknown server"
            self.require(self.has_noise, problem)
            return
        self._delivered.setdefault((action.source, to), []).append(action.body)
        if isinstance(self.machines[action.source], Acknowledged):
            self._acknowledge(to, action)

    def _acknowledge(self, peer: NodeId, delivered: Deliver) -> None:
        """Acknowledge a message, as a server does once an entry is durable. The ack may be lost."""
        source, count = delivered.source, self._numbers.get((delivered.source, delivered.body), 0)

        def arrive() -> None:
            multicast = self.machines[source]
            assert isinstance(multicast, Acknowledged)
            self.call(source, lambda _: multicast.on_acknowledged(peer, count, self.now))

        if count and self.random.random() >= self.loss:
            self.after(self.durable_us, arrive)


def _are_prefixes(delivered: Sequence[bytes], parts: Sequence[Sequence[bytes]]) -> bool:
    """Return whether `delivered` can be built by cutting each list in `parts` short and joining
    them.

    A list may keep all, some or none of its leading elements.
    """
    reached = {0}
    for part in parts:
        follow = set(reached)
        for start in sorted(reached):
            for body in part:
                if start >= len(delivered) or delivered[start] != body:
                    break
                start += 1
                follow.add(start)
        reached = follow
    return len(delivered) in reached
