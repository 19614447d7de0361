"""The fanout strategy sends one unicast to each peer, in order, and delivers every message that
arrives.
"""

from random import Random

from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.multicast.api import Deliver, Multicast, MulticastContext, MulticastFactory, Unicast
from distinv.multicast.fanout import fanout

FACTORY: MulticastFactory = fanout
PEERS = [NodeId(7), NodeId(3), NodeId(5)]


def make() -> Multicast:
    return FACTORY(
        MulticastContext(self_id=NodeId(1), random=Random(1), timing=Timing(), limits=Limits())
    )


def test_fanout_sends_one_unicast_to_each_peer() -> None:
    multicast = make()
    assert list(multicast.on_send(PEERS, b"body", 0)) == [Unicast(peer, b"body") for peer in PEERS]
    assert list(multicast.on_send([], b"body", 0)) == []


def test_fanout_delivers_each_message_once() -> None:
    assert list(make().on_message(NodeId(7), b"body", 0)) == [Deliver(NodeId(7), b"body")]


def test_fanout_has_no_deadline() -> None:
    multicast = make()
    list(multicast.on_send(PEERS, b"body", 0))
    assert list(multicast.on_peer_lost(NodeId(7), 1)) == []
    assert list(multicast.on_deadline(2)) == []
    assert multicast.deadline() is None
