"""Adapter between the engine and a multicast plugin. A faulty plugin can only cause delays.

If the plugin raises an exception or returns an invalid action, the adapter disables it. Messages
may have been lost, so the adapter also resets this server's links, which makes the core determine
each server's log position again. From then on, each peer gets its messages over its own link, in
order and without gaps.

Servers may use different strategies, so each follower names its own in every `HeartbeatAck`.

A switch replaces the strategy with a new *instance*. Two servers have the same instance if their
strategies have the same name and were selected by the same switch, or by none. Invariants:

1. A peer is passed to the strategy only if, since its link was last reset, its latest report named
   the same instance. Every other peer gets a plain `Append` over its link, which any server can
   read. So does every peer between its own switch and the leader's.
2. A strategy receives only the messages of the same instance. Others are dropped.
3. When the strategy stops serving a peer, the core probes that peer, in case the last message was
   dropped.
4. A peer that is down is not passed to the strategy, which could choose it as a relay.
5. If a peer misses an entry that was left to the strategy, the core resends it and the strategy
   gets `on_peer_lost`. If that keeps happening, a warning names the strategy.

Safety does not depend on this choice. If a message is lost or overtaken when a peer changes paths,
the follower rejects the next one, and the leader resends the entries.
"""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from random import Random
from zlib import crc32

from distinv._util.field_types import NUMBER_MAX
from distinv._util.plugin_errors.missing_results import required_result
from distinv._util.throttle import Throttle
from distinv.core import events
from distinv.entry import Ballot, NodeId
from distinv.errors import BadDatagram
from distinv.multicast.api import (
    Acknowledged,
    Deliver,
    Group,
    LogMessage,
    Multicast,
    MulticastAction,
    MulticastContext,
    MulticastFactory,
    OnlyLinks,
    Unicast,
    WatchesPeers,
)
from distinv.server.context import Context, plugin_random
from distinv.server.log.missed_entries import MISSES_MAX, MissedEntries
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.events import Incoming
from distinv.wire.messages import Append, AppendAck, AppendMismatch, HeartbeatAck, MulticastBody

WRAPPING_BYTES = len(encode(MulticastBody(bytes(1 << 16), NUMBER_MAX))) - (1 << 16)
"""Maximum number of bytes that encoding adds to a multicast body."""

_ACTIONS_MAX = 1_000_000
"""Maximum number of actions per call, so that an endless iterator is cut off. The limit is high
enough to send every segment of the largest message to every peer.
"""
_LEVELS = ("debug", "info", "warning", "error")
_NAME_CHARS_MAX = 64
"""Maximum length of a reported name, so that a `HeartbeatAck` fits in the smallest datagram."""


class Multicaster:
    """Calls one engine's multicast strategy and executes its actions."""

    def __init__(self, context: Context, on_failed: Callable[[int], None]) -> None:
        """`on_failed(now)` is called if the strategy is disabled, and must reset the links."""
        self._context = context
        self._endpoint = context.endpoint
        self._body_bytes_max = context.limits.message_bytes - WRAPPING_BYTES
        self._on_failed = on_failed
        self._down: tuple[NodeId, ...] = ()
        self._called_at = -1
        """Time of the last `on_deadline` call to the strategy."""
        self.failed_in_turn = False
        """Whether the strategy failed in this turn. If so, the remaining multicast messages of the
        turn are dropped, because they may be meant for the strategy.
        """
        strategy = self.create(context.multicast, plugin_random(context.random))
        self._use(strategy, context.settings.multicast_label, 0)

    def create(self, factory: MulticastFactory, random: Random) -> Multicast:
        """Create a strategy for this server, without using it."""
        context, endpoint = self._context, self._endpoint
        group_bytes = 0 if context.group is None else endpoint.unordered_bytes - WRAPPING_BYTES
        return factory(
            MulticastContext(endpoint.self_id, random, context.timing, context.limits, group_bytes)
        )

    def _use(self, strategy: Multicast | None, name: str, switches: int) -> None:
        self.strategy: Multicast | None = None if isinstance(strategy, OnlyLinks) else strategy
        """The multicast strategy, or None if messages are sent directly over the links.

        The value is None for "fanout", which needs no strategy object, and after a strategy has
        failed.
        """
        self.failed = False
        """Whether the strategy has been disabled after an error."""
        self.uses_group = (
            self._context.group is not None
            and self.strategy is not None
            and getattr(strategy, "uses_group", True)
        )
        """Whether the strategy sends to a group that receivers must join."""
        label = (f"{name}#{switches}" if switches else name)[-_NAME_CHARS_MAX:]
        self.report = "" if self.strategy is None else label
        """The value of `HeartbeatAck.multicast`, unless the strategy fails."""
        self._label = label
        """The report of the peers that the strategy serves."""
        self._instance = (switches << 32 | crc32(name.encode())) & NUMBER_MAX
        self._reported: dict[NodeId, str | None] = {}
        """The latest `HeartbeatAck.multicast` from each connected peer."""
        self._ack_strategy = strategy if isinstance(strategy, Acknowledged) else None
        self._stability = Stability()
        self._watching_strategy = strategy if isinstance(strategy, WatchesPeers) else None
        self._name = name
        self._missed = MissedEntries(self._context.timing)
        self._warnings = Throttle(self._context.timing.alarm_us, 1)

    # --- calls from the engine -----------------------------------------------------------------

    def replace(self, strategy: Multicast | None, name: str, switches: int, now: int) -> None:
        """Continue with a new instance, or over the links if `strategy` is None."""
        served = [peer for peer, report in self._reported.items() if report == self._label]
        try:
            self._use(strategy, name, switches)
        except Exception as error:  # Even a plugin's attributes can raise.
            self._use(None, name, switches)
            self.strategy = strategy
            self._disable_strategy(error, now)
        for peer in served:
            self._context.step(events.MulticastEnded(peer), now)
        if self._down:
            self._report_down(now)

    def on_peers_down(self, peers: tuple[NodeId, ...], now: int) -> None:
        """Learn which followers do not respond to this leader."""
        if peers == self._down:
            return
        served = [peer for peer in peers if self._serves(peer)]
        self._down = peers
        self._report_down(now)
        for peer in served:
            self._missed.on_down(peer)
            self._context.step(events.MulticastEnded(peer), now)

    def _report_down(self, now: int) -> None:
        strategy = self._watching_strategy
        if strategy is not None:
            self._call_strategy(
                "on_peers_down", lambda: strategy.on_peers_down(self._down, now), now
            )

    def _serves(self, peer: NodeId) -> bool:
        return self._reported.get(peer) == self._label and peer not in self._down

    def send(self, peers: Sequence[NodeId], message: Append, now: int) -> None:
        body = encode(message)
        if self.strategy is not None:
            self._send_with(self.strategy, peers, message, body, now)
        else:
            for peer in peers:
                self._endpoint.send(peer, body, now)

    def _send_with(
        self, strategy: Multicast, peers: Sequence[NodeId], message: Append, body: bytes, now: int
    ) -> None:
        audience = []
        for peer in peers:
            if self._serves(peer):
                audience.append(peer)
            else:
                self._endpoint.send(peer, body, now)
        if audience:
            self._missed.on_sent(audience, message)
            if self._ack_strategy is not None:
                self._stability.on_sent(message)
            self._call_strategy(
                "on_send", lambda: strategy.on_send(tuple(audience), body, now), now
            )

    def receive(self, incoming: Incoming, message: MulticastBody, now: int) -> None:
        """Handle a peer's multicast message. It arrived over the link if `incoming.fresh` is true,
        and otherwise from the group.
        """
        strategy, body = self.strategy, message.body
        if message.instance != self._instance:
            return  # Invariant 2.
        if strategy is not None:
            self._call_strategy(
                "on_message", lambda: strategy.on_message(incoming.peer, body, now), now
            )
        elif incoming.fresh and not self.failed_in_turn:
            # Without a strategy, only the link keeps the order, so bodies from the group are
            # dropped.
            self._deliver_body(incoming.peer, body, now)

    def observe(self, peer: NodeId, message: object, now: int) -> None:
        """Learn from a peer's message to the core which strategy it uses and what it received."""
        if type(message) is AppendAck:
            self._on_ack(peer, message, now)
        elif type(message) is HeartbeatAck:
            was_served = self._reported.get(peer) == self._label
            self._reported[peer] = message.multicast
            if was_served and message.multicast != self._label:
                # Invariant 3: the peer has changed its strategy, and may have dropped the last
                # message.
                self._context.step(events.MulticastEnded(peer), now)
        elif type(message) is AppendMismatch:
            self._on_mismatch(peer, message, now)

    def _on_mismatch(self, peer: NodeId, mismatch: AppendMismatch, now: int) -> None:
        if not self._missed.on_mismatch(peer, mismatch, now):
            return
        misses = self._missed.misses_of(peer)
        self._report_lost(peer, now)
        if misses > MISSES_MAX and self._warnings.allows("", now):
            self._context.log(
                f"the multicast {self._name!r} has failed {misses} times to deliver entries to "
                f"{self._context.node.name_of(peer)}. The core resends them, but commands may be "
                "slow. Repair the plugin, or select another with `distinv switch --multicast`",
                "warning",
            )

    def _on_ack(self, peer: NodeId, ack: AppendAck, now: int) -> None:
        ack_strategy = self._ack_strategy
        if ack_strategy is not None and (count := self._stability.on_ack(ack)):
            self._call_strategy(
                "on_acknowledged", lambda: ack_strategy.on_acknowledged(peer, count, now), now
            )

    def on_peer_lost(self, peer: NodeId, now: int) -> None:
        self._reported.pop(peer, None)  # The peer may have restarted with another strategy.
        self._missed.forget(peer)
        self._report_lost(peer, now)

    def _report_lost(self, peer: NodeId, now: int) -> None:
        strategy = self.strategy
        if strategy is not None:
            self._call_strategy("on_peer_lost", lambda: strategy.on_peer_lost(peer, now), now)

    def deadline(self) -> int | None:
        """Return the time at which to call `on_deadline`.

        If the strategy's deadline is still overdue after a call, a short pause is added to avoid a
        busy loop.
        """
        try:
            due = None if self.strategy is None else self.strategy.deadline()
            if due is None or due > self._called_at:
                return due
            return self._called_at + self._context.timing.link_ack_us
        except Exception as error:
            # `on_deadline` repeats the call, and disables the strategy only if it fails again.
            line = events.LogMessage("debug", "the multicast failed in deadline()", error)
            self._context.lines.append(line)
            return self._called_at

    def on_deadline(self, now: int) -> None:
        strategy, at = self.strategy, self.deadline()
        if strategy is None or at is None or at > now:
            return
        self._called_at = now

        def call() -> Iterable[MulticastAction]:
            # `at` may come from a `deadline()` that raised. If it raises here too, the strategy is
            # disabled.
            due = strategy.deadline()
            return () if due is None or due > now else strategy.on_deadline(now)

        self._call_strategy("on_deadline", call, now)

    # --- actions of the strategy ---------------------------------------------------------------

    def _call_strategy(
        self, method: str, call: Callable[[], Iterable[MulticastAction]], now: int
    ) -> None:
        try:
            returned = required_result("multicast", method, call())
            actions = [self._checked(action) for action in islice(returned, _ACTIONS_MAX)]
        except Exception as error:  # A plugin can raise anything.
            self._disable_strategy(error, now)
        else:
            self._execute(actions, now)

    def _checked(self, action: MulticastAction) -> MulticastAction:
        """Validate an action from the plugin, so that executing it cannot fail."""
        if isinstance(action, Unicast):
            valid = isinstance(action.to, int) and self._fits(action.body)
        elif isinstance(action, Deliver):
            valid = isinstance(action.source, int) and self._fits(action.body)
        elif isinstance(action, Group):
            valid = self._fits(action.body)
        else:
            valid = isinstance(action, LogMessage) and action.level in _LEVELS
        if not valid:
            raise TypeError(
                f"the strategy returned {action!r:.200}, which is not a multicast action"
            )
        return action

    def _fits(self, body: bytes) -> bool:
        return isinstance(body, bytes | bytearray) and len(body) <= self._body_bytes_max

    def _execute(self, actions: Sequence[MulticastAction], now: int) -> None:
        endpoint, group, instance = self._endpoint, self._context.group, self._instance
        wrapped, body = None, b""
        for action in actions:
            if self.strategy is None:
                # The strategy failed during a delivery, so the remaining actions are obsolete.
                return
            if isinstance(action, Unicast):
                if action.body is not wrapped:  # The same body usually goes to many peers.
                    wrapped, body = action.body, encode(MulticastBody(action.body, instance))
                endpoint.send(action.to, body, now)
            elif isinstance(action, Group):
                if group is not None:
                    endpoint.send_to(group, encode(MulticastBody(action.body, instance)), now)
            elif isinstance(action, Deliver):
                self._deliver_body(action.source, action.body, now)
            else:
                self._context.log(action.text, action.level)

    def _deliver_body(self, source: NodeId, body: bytes, now: int) -> None:
        """Deliver a multicast body if it is an `Append`, the only message allowed on this path."""
        try:
            message = decode_untrusted(body)
        except BadDatagram:
            return
        if isinstance(message, Append):
            self._context.step(events.Received(source, message), now)

    def _disable_strategy(self, error: Exception, now: int) -> None:
        if self.strategy is None:
            return
        name = self.strategy.__class__.__name__  # `type` would name a proxy of the plugin.
        self.strategy = self._ack_strategy = self._watching_strategy = None
        self.failed = self.failed_in_turn = True
        text = (
            f"the multicast strategy {name} failed and has been disabled: {error!r}. This server "
            "will send over its links instead until it is restarted or the multicast is switched"
        )
        self._context.lines.append(events.LogMessage("error", text, error))
        self._on_failed(now)


# --- stability --------------------------------------------------------------------------------
# Track which multicast messages have arrived, based on the acknowledgements of entries.
#
# A strategy that keeps messages for retransmission must know when to discard them. It cannot see
# ballots or the log, so it is given the number of its messages that a follower has received.


_TRACKED_MAX = 1_024
"""Number of recent messages to track. Forgetting older messages is harmless, because
acknowledgements are cumulative.
"""


class Stability:
    """Works out how many multicast messages a follower has received, based on the log index that it
    acknowledges.

    The count continues across leader changes.
    """

    def __init__(self) -> None:
        self._ballot: Ballot | None = None
        self._count = 0
        self._last_entries: deque[tuple[int, int]] = deque(maxlen=_TRACKED_MAX)
        """Recently sent messages, oldest first, as (index of the last entry, message number)."""

    def on_sent(self, message: Append) -> None:
        self._count += 1
        if message.ballot != self._ballot:
            self._ballot = message.ballot
            self._last_entries.clear()
        if message.entries:
            self._last_entries.append((message.entries[-1].index, self._count))

    def on_ack(self, ack: AppendAck) -> int:
        """Return the number of messages that `ack` confirms, or 0 if unknown."""
        found = 0
        if ack.ballot == self._ballot:
            for index, count in reversed(self._last_entries):
                if index <= ack.verified:
                    found = count
                    break
        return found
