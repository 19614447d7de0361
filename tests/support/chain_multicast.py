"""Multicasts that pass each message from peer to peer. They use only the interface of 0.7."""

from collections import Counter
from collections.abc import Sequence

import msgspec

from distinv.entry import NodeId
from distinv.multicast.api import Deliver, MulticastAction, MulticastContext, Unicast


class Parcel(msgspec.Struct):
    sender: int
    route: list[int]
    numbers: dict[int, int]
    """The number of the message for each recipient. A stream starts with 0."""
    body: bytes


class Chain:
    """Routes through the recipients. After a gap, a recipient stalls until the next stream."""

    uses_group = False

    def __init__(self, context: MulticastContext) -> None:
        self.self_id = context.self_id
        self.sent: Counter[int] = Counter()
        self.expected: dict[int, int] = {}

    def route(self, peers: Sequence[NodeId]) -> list[int]:
        return sorted(peers)

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> list[MulticastAction]:
        numbers = {peer: self.sent[peer] for peer in peers}
        self.sent.update(peers)
        return self.pass_on(Parcel(self.self_id, self.route(peers), numbers, body))

    def pass_on(self, parcel: Parcel) -> list[MulticastAction]:
        if not parcel.route:
            return []
        hop = NodeId(parcel.route.pop(0))
        return [Unicast(hop, msgspec.msgpack.encode(parcel))]

    def on_message(self, source: NodeId, body: bytes, now: int) -> list[MulticastAction]:
        parcel = msgspec.msgpack.decode(body, type=Parcel)
        actions = self.pass_on(parcel)
        number = parcel.numbers.get(self.self_id, -1)
        if number in (0, self.expected.get(parcel.sender)):
            self.expected[parcel.sender] = number + 1
            actions.append(Deliver(NodeId(parcel.sender), parcel.body))
        return actions

    def on_peer_lost(self, peer: NodeId, now: int) -> list[MulticastAction]:
        self.sent[peer] = 0
        return []

    def deadline(self) -> None:
        return None


class FixedChain(Chain):
    """Routes through every peer that it has ever seen."""

    def route(self, peers: Sequence[NodeId]) -> list[int]:
        return sorted(self.sent)
