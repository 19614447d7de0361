"""The built-in multicast "group": IP multicast, repaired where somebody asks for it.

A message leaves once, however many servers hear it (`group_sender`); who misses a part of it asks
for that over its link (`group_receiver`). Where the network carries no multicast, everybody is
served over the links, as by "fanout", and both may run in one cluster.

Gaps are asked for by negative acknowledgements with a random delay, after S. Floyd and others, "A
Reliable Multicast Framework for Light-weight Sessions" (1995), but only the sender repairs, which
has everything: there are few servers, and they ask over links that lose nothing. What all have is
known by the acknowledgements of entries, which the core wants anyway.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from distinv.entry import NodeId
from distinv.multicast.api import Deliver, MulticastAction, MulticastContext, Unicast
from distinv.multicast.frames import (
    ACK,
    ANNOUNCE,
    BEGIN,
    HEARD,
    LAST,
    MARK,
    PART,
    PLAIN,
    PROBE,
    Frame,
    encode_frame,
    names,
    parse_frame_untrusted,
)
from distinv.multicast.group_receiver import GroupReceiver
from distinv.multicast.group_sender import GroupSender

_SEGMENTS = (LAST, PART)
_ANSWERS = (ACK, HEARD)


class GroupMulticast:
    def __init__(self, context: MulticastContext) -> None:
        self._context = context
        self.sender = GroupSender(context)
        self.receivers: dict[NodeId, GroupReceiver] = {}
        """Of those that have begun a stream, the one heard of last at the end."""

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Iterable[MulticastAction]:
        return self.sender.send(peers, body, now)

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[MulticastAction]:
        if body[:1] != MARK:
            return self._take_plain(source, body)
        frame = parse_frame_untrusted(body)
        if frame is None:
            return ()
        kind = frame.kind
        if kind in _SEGMENTS:
            receiver = self.receivers.get(source)
            if receiver is None or receiver.stream != frame.stream:
                return ()
            return receiver.on_segment(frame, now)
        if kind in _ANSWERS:
            return self.sender.on_answer(source, frame, now)
        if kind == PLAIN:
            return self._take_plain(source, frame.content)
        return self._on_word(source, frame, now)

    def _take_plain(self, source: NodeId, body: bytes) -> Iterable[MulticastAction]:
        """It came over the link, behind all that was for this server: a stream has ended."""
        self.receivers.pop(source, None)
        return (Deliver(source, body),)

    def _on_word(self, source: NodeId, frame: Frame, now: int) -> Iterable[MulticastAction]:
        """What a sender says about its stream."""
        receiver = self.receivers.get(source)
        if frame.kind == BEGIN:
            return (self._begin(source, frame).acknowledge(),)
        if frame.kind == PROBE:
            if receiver is None:
                return (Unicast(source, encode_frame(HEARD, 0, 0)),)
            return (receiver.acknowledge(HEARD),)
        assert frame.kind == ANNOUNCE, "all others were looked at"
        if receiver is not None and receiver.stream == frame.stream:
            asked = names(frame.content, self._context.self_id)
            receiver.on_announce(frame.number, now, asked=asked)
        return ()

    def _begin(self, source: NodeId, frame: Frame) -> GroupReceiver:
        context = self._context
        known = self.receivers.get(source)
        if known is not None and known.stream == frame.stream and known.has(frame.number):
            return known  # it has come further since it asked
        self.receivers.pop(source, None)
        if len(self.receivers) >= context.limits.servers_max:
            del self.receivers[next(iter(self.receivers))]
        receiver = self.receivers[source] = GroupReceiver(
            source, frame.stream, frame.number, context.random, context.timing, context.limits
        )
        return receiver

    def on_acknowledged(self, peer: NodeId, count: int, now: int) -> Iterable[MulticastAction]:
        return self.sender.on_acknowledged(peer, count, now)

    def on_peer_lost(self, peer: NodeId, now: int) -> Iterable[MulticastAction]:
        return self.sender.lose(peer, now)

    def on_deadline(self, now: int) -> Iterable[MulticastAction]:
        actions = self.sender.on_deadline(now)
        for receiver in self.receivers.values():
            due = receiver.deadline()
            if due is not None and due <= now:
                actions += receiver.on_deadline(now)
        return actions

    def deadline(self) -> int | None:
        first = self.sender.deadline()
        for receiver in self.receivers.values():
            due = receiver.deadline()
            if due is not None and (first is None or due < first):
                first = due
        return first

    def check(self) -> None:
        """Assert what always holds; for tests."""
        self.sender.check()
        for receiver in self.receivers.values():
            receiver.check()


def group(context: MulticastContext) -> GroupMulticast:
    """The factory that is registered under the name "group"."""
    return GroupMulticast(context)
