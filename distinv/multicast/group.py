"""The built-in "group" strategy: IP multicast with retransmission on request.

A message is sent once, however many servers receive it (see `group_sender`). A server that misses a
segment requests it over its link (see `group_receiver`). If the network does not support multicast,
all peers are served over their links, as with "fanout". Both strategies can be mixed in one
cluster.

Gaps are reported by negative acknowledgements with a random delay, following S. Floyd et al., "A
Reliable Multicast Framework for Light-weight Sessions" (1995). Unlike in that paper, only the
sender retransmits: it has every segment, there are few servers, and their requests use reliable
links. The sender learns which segments have arrived from the acknowledgements of log entries, which
the core needs anyway.
"""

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
_RESPONSES = (ACK, HEARD)


class GroupMulticast:
    def __init__(self, context: MulticastContext) -> None:
        self._context = context
        self.sender = GroupSender(context)
        self.receivers: dict[NodeId, GroupReceiver] = {}
        """Maps each sender to the receiver for its stream. The newest stream comes last."""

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
        if kind in _RESPONSES:
            return self.sender.on_response(source, frame, now)
        if kind == PLAIN:
            return self._take_plain(source, frame.content)
        return self._on_control_frame(source, frame, now)

    def _take_plain(self, source: NodeId, body: bytes) -> Iterable[MulticastAction]:
        """Deliver a plain message, and stop receiving the sender's stream.

        A sender switches to plain messages only after it has sent the outstanding segments over the
        same FIFO link, so no segment is lost.
        """
        self.receivers.pop(source, None)
        return (Deliver(source, body),)

    def _on_control_frame(
        self, source: NodeId, frame: Frame, now: int
    ) -> Iterable[MulticastAction]:
        """Handle a `BEGIN`, `PROBE` or `ANNOUNCE` frame."""
        receiver = self.receivers.get(source)
        if frame.kind == BEGIN:
            return (self._begin(source, frame).acknowledge(),)
        if frame.kind == PROBE:
            if receiver is None:
                return (Unicast(source, encode_frame(HEARD, 0, 0)),)
            return (receiver.acknowledge(HEARD),)
        assert frame.kind == ANNOUNCE, "unexpected frame kind"
        if receiver is not None and receiver.stream == frame.stream:
            asked = names(frame.content, self._context.self_id)
            receiver.on_announce(frame.number, now, asked=asked)
        return ()

    def _begin(self, source: NodeId, frame: Frame) -> GroupReceiver:
        context = self._context
        known = self.receivers.get(source)
        if known is not None and known.stream == frame.stream and known.has(frame.number):
            return known  # The receiver has advanced since it sent its request.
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
        """Assert the invariants; used by tests."""
        self.sender.check()
        for receiver in self.receivers.values():
            receiver.check()


def group(context: MulticastContext) -> GroupMulticast:
    """Create the strategy that is registered as "group"."""
    return GroupMulticast(context)
