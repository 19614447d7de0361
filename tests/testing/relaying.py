"""A multicast that relays messages, and trusts every id that it reads from them."""

from collections import Counter
from collections.abc import Iterable, Sequence
from struct import Struct

from distinv.entry import NodeId
from distinv.multicast.api import Deliver, MulticastAction, MulticastContext, Unicast

HEADER = Struct(">QQQQ")
"""The sender, the recipient, the stream, and the message's number in the stream."""
SENDERS_MAX = 64


class Relaying:
    """Sends through the first peer. After a gap, a recipient stalls until the next stream."""

    uses_group = False

    def __init__(self, context: MulticastContext) -> None:
        self.self_id = context.self_id
        self.streams: Counter[NodeId] = Counter()
        self.sent: Counter[NodeId] = Counter()
        self.expected: dict[NodeId, tuple[int, int]] = {}

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Iterable[MulticastAction]:
        for peer in peers:
            header = HEADER.pack(self.self_id, peer, self.streams[peer], self.sent[peer])
            self.sent[peer] += 1
            yield Unicast(peers[0], header + body)

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[MulticastAction]:
        if len(body) < HEADER.size:
            return ()
        sender, recipient, stream, number = HEADER.unpack_from(body)
        if recipient != self.self_id:
            return [Unicast(recipient, body)]
        if number > 0 and self.expected.get(sender) != (stream, number):
            return ()
        if len(self.expected) > SENDERS_MAX:
            self.expected.clear()
        self.expected[sender] = (stream, number + 1)
        return [Deliver(sender, body[HEADER.size :])]

    def on_peer_lost(self, peer: NodeId, now: int) -> Iterable[MulticastAction]:
        self.streams[peer] += 1
        self.sent[peer] = 0
        return ()

    def on_deadline(self, now: int) -> Iterable[MulticastAction]:
        return ()

    def deadline(self) -> int | None:
        return None
