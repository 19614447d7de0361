"""The built-in "fanout" strategy, which sends a copy to each peer over its reliable FIFO link.

The link already delivers each sender's messages in order and without gaps, so this strategy needs
no state and no timers.
"""

from collections.abc import Iterable, Sequence

from distinv.entry import NodeId
from distinv.multicast.api import Deliver, MulticastAction, MulticastContext, OnlyLinks, Unicast


class Fanout:
    uses_group = False

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> Iterable[MulticastAction]:
        return [Unicast(peer, body) for peer in peers]

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[MulticastAction]:
        return (Deliver(source, body),)

    def on_peer_lost(self, peer: NodeId, now: int) -> Iterable[MulticastAction]:
        return ()

    def on_deadline(self, now: int) -> Iterable[MulticastAction]:
        return ()

    def deadline(self) -> int | None:
        return None


class _Fanout(Fanout, OnlyLinks):
    """A `Fanout` that the server may bypass by sending directly over the links.

    The `OnlyLinks` marker is on this class because on `Fanout` it would make the server bypass
    subclasses and wrappers too.
    """


def fanout(context: MulticastContext) -> Fanout:
    """Create the strategy that is registered as "fanout"."""
    return _Fanout()
