"""The `group` strategy: one send to the group, retransmission of gaps, and fallback to the links.

The requirements for every strategy are tested in tests/testing/test_conformance_multicast.py. These
tests cover the mechanisms specific to `group`, and check the invariants of sender and receiver
after every step.
"""

from collections import Counter
from collections.abc import Callable
from functools import partial
from random import Random

import pytest
from attrs import evolve
from support.sweeps import sweep

from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.multicast.api import (
    Deliver,
    Group,
    LogMessage,
    MulticastAction,
    MulticastContext,
    Unicast,
)
from distinv.multicast.fanout import Fanout
from distinv.multicast.frames import (
    ACK,
    ANNOUNCE,
    BEGIN,
    LAST,
    MARK,
    PART,
    PROBE,
    Frame,
    encode_frame,
    encode_ranges,
    parse_frame_untrusted,
    parse_ranges_untrusted,
    ranges_of,
)
from distinv.multicast.group import GroupMulticast, group
from distinv.multicast.group_receiver import GroupReceiver
from distinv.testing.conformance.multicast_harness import MulticastHarness

MS = 1_000
SECOND = 1_000 * MS
SENDER = NodeId(1)
SEGMENTS = (LAST, PART)


class Net(MulticastHarness):
    """A network that checks every server's invariants at each step, and counts what server 1
    sends.
    """

    def __init__(self, count: int, **settings: object) -> None:
        super().__init__(group, count, **settings)  # type: ignore[arg-type]
        self.out: Counter[str] = Counter()
        """Actions of server 1 by kind: "group", "group control", "link", "link control" and
        "tell".
        """
        self.asked: Counter[int] = Counter()
        """Number of retransmission requests from each server."""
        self.drop: Callable[[int, Frame], bool] = lambda to, frame: False
        """Predicate for the group frames that a receiver loses."""

    def group_machine(self, node: int) -> GroupMulticast:
        machine = self.machines[NodeId(node)]
        assert isinstance(machine, GroupMulticast)
        return machine

    def act(self, source: NodeId, actions: list[MulticastAction]) -> None:
        for action in actions:
            self._count(source, action)
        super().act(source, actions)
        machine = self.machines[source]
        if isinstance(machine, GroupMulticast):
            machine.check()

    def _count(self, source: NodeId, action: MulticastAction) -> None:
        if isinstance(action, LogMessage):
            self.out["tell"] += source == SENDER
        elif not isinstance(action, Deliver):
            frame = parse_frame_untrusted(action.body)
            if source == SENDER:
                way = "group" if isinstance(action, Group) else "link"
                self.out[way + " control" * (frame is not None and frame.kind not in SEGMENTS)] += 1
            elif frame is not None and frame.kind == ACK and frame.content:
                self.asked[source] += 1

    def _receive(self, source: NodeId, to: NodeId, body: bytes) -> None:
        frame = parse_frame_untrusted(body)
        if frame is None or not self.drop(to, frame):
            super()._receive(source, to, body)

    def settle(self) -> None:
        """Send a few messages, so that every server that can be grouped is grouped."""
        for number in range(3):
            self.send(1, b"hello %d" % number)
            self.run(self.now + 200 * MS)
        self.out.clear()
        self.asked.clear()


def lose_once(*, number: int, at: tuple[int, ...]) -> Callable[[int, Frame], bool]:
    """Return a filter that drops the first copy of a segment for the receivers in `at`."""
    left = list(at)

    def drop(to: int, frame: Frame) -> bool:
        if frame.kind in SEGMENTS and frame.number == number and to in left:
            left.remove(to)
            return True
        return False

    return drop


def next_number(net: Net) -> int:
    return net.group_machine(1).sender._next


# --- one send for all receivers ---------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("count", [3, 5, 7])
def test_each_message_is_sent_once(count: int) -> None:
    net = Net(count)
    net.settle()
    for number in range(100):
        net.at(net.now + number * MS, partial(net.send, 1, b"%d" % number))
    net.run(net.now + SECOND)
    net.check_complete()
    assert net.out["group"] == 100
    assert net.out["link"] == 0


def test_single_peer_is_served_over_its_link_without_probes() -> None:
    net = Net(2)
    net.settle()
    net.send(1, b"to two")
    net.run(net.now + SECOND)
    net.check_complete()
    assert net.out == {"link": 1}


def test_large_message_is_split_into_datagrams() -> None:
    net = Net(5)
    net.settle()
    net.send(1, bytes(10_000))
    net.run(net.now + SECOND)
    net.check_complete()
    assert net.out["group"] == 10


# --- repair -----------------------------------------------------------------------------------


def test_missed_segment_is_retransmitted_over_the_link() -> None:
    net = Net(5)
    net.settle()
    net.drop = lose_once(number=next_number(net), at=(3,))
    for number in range(3):
        net.send(1, b"%d" % number)
    net.run(net.now + 10 * MS)
    net.check_complete()
    assert (net.out["group"], net.out["link"]) == (3, 1)
    assert net.asked == {3: 1}


@pytest.mark.slow
def test_segment_missed_by_all_is_retransmitted_to_the_group() -> None:
    """A switch drops a datagram for six receivers. Retransmitting to each separately would take six
    sends.
    """
    repeated, asked = [], []
    for seed in range(20):
        net = Net(7, seed=seed)
        net.settle()
        net.drop = lose_once(number=next_number(net), at=(2, 3, 4, 5, 6, 7))
        for number in range(3):
            net.send(1, b"%d" % number)
        net.run(net.now + 30 * MS)
        net.check_complete()
        repeated.append(net.out["group"] - 3 + net.out["link"])
        asked.append(net.asked.total())
    assert sum(repeated) / len(repeated) < 3.5
    assert sum(asked) / len(asked) < 5


def test_loss_of_the_last_segment_is_detected() -> None:
    """No later segment reveals the gap, so the sender must announce its position."""
    net = Net(3)
    net.settle()
    net.drop = lose_once(number=next_number(net), at=(2, 3))
    net.send(1, b"the last")
    net.run(net.now + 40 * MS)
    net.check_complete()


@pytest.mark.slow
def test_lost_retransmission_is_requested_again() -> None:
    for seed in range(5):
        net = Net(7, seed=seed, loss=0.5)
        net.settle()
        for number in range(50):
            net.at(net.now + number * MS, partial(net.send, 1, b"%d" % number))
        net.run(net.now + 3 * SECOND)
        net.check_complete()


@pytest.mark.slow
def test_more_gaps_than_fit_in_one_request_are_repaired() -> None:
    net = Net(3)
    net.settle()
    first = next_number(net)
    lost = {first + 2 * number: None for number in range(100)}

    def drop(to: int, frame: Frame) -> bool:
        return to == 3 and frame.kind in SEGMENTS and lost.pop(frame.number, "") is None

    net.drop = drop
    for number in range(201):
        net.send(1, b"%d" % number)
    net.run(net.now + SECOND)
    net.check_complete()
    assert not lost


# --- stability and flow control ---------------------------------------------------------------


@pytest.mark.slow
def test_sender_discards_segments_that_all_receivers_have() -> None:
    net = Net(4, loss=0.1)
    net.settle()
    sender = net.group_machine(1).sender
    kept = 0
    for number in range(2_000):
        net.at(net.now + number * 200, partial(net.send, 1, b"%d" % number))
    for _ in range(40):
        net.run(net.now + 10 * MS)
        kept = max(kept, len(sender._kept))
    net.run(net.now + SECOND)
    net.check_complete()
    assert kept < 500
    assert not sender._kept
    assert sender.deadline() is None


@pytest.mark.slow
def test_receiver_with_a_slow_disk_is_not_polled_repeatedly() -> None:
    """A 25 ms sync must not be mistaken for loss, except for the first few messages."""
    net = Net(5)
    net.settle()
    net.durable_us = 25 * MS
    for number in range(300):
        net.at(net.now + number * 30 * MS, partial(net.send, 1, b"%d" % number))
    net.run(net.now + 10 * SECOND)
    net.check_complete()
    assert net.out["group control"] < 15
    assert net.out["link"] == 0


@pytest.mark.slow
def test_data_in_flight_is_limited_by_the_window() -> None:
    net = Net(3)
    net.settle()
    sender = net.group_machine(1).sender
    net.send(1, bytes(1 << 20))
    assert net.out["group"] <= Limits().link_window_bytes // 1_000
    assert sender._sent < sender._next
    net.run(net.now + SECOND)
    net.check_complete()
    assert net.out["link"] == 0, "no receiver may be treated as a straggler"


@pytest.mark.slow
def test_straggler_does_not_delay_the_other_receivers() -> None:
    """One server stalls under heavy traffic. The others continue immediately, and it is served over
    its link.
    """
    net = Net(5)
    net.settle()
    asleep = {"now": True}
    net.drop = lambda to, frame: asleep["now"] and to == 3 and frame.kind in (*SEGMENTS, ANNOUNCE)
    bodies = [b"%d " % number + bytes(900) for number in range(1_000)]
    for number, body in enumerate(bodies):
        net.at(net.now + number * 50, partial(net.send, 1, body))
    net.run(net.now + 70 * MS)
    for peer in (2, 4, 5):
        net.check_arrived(1, peer, bodies)
    # Its link traffic is dropped here too, so only the other servers are complete.
    asleep["now"] = False
    assert net.group_machine(1).sender._direct == (3,)


@pytest.mark.slow
def test_peer_that_loses_multicast_uses_its_link_and_later_rejoins() -> None:
    """Some switches forget group memberships after a few minutes."""
    net = Net(4)
    net.settle()
    deaf = {"now": True}

    def send_to_group(source: NodeId, action: Group) -> None:
        for to in net.machines:
            if to != source and not (deaf["now"] and to == 4):
                net.at(net.now + 300, partial(net._receive, source, to, action.body))

    net._group = send_to_group  # type: ignore[method-assign]
    for number in range(600):
        net.at(net.now + number * 5 * MS, partial(net.send, 1, b"%d" % number))
    net.run(net.now + SECOND)
    assert net.group_machine(1).sender._direct == (4,)
    deaf["now"] = False
    net.run(net.now + 4 * SECOND)
    net.check_complete()
    assert net.group_machine(1).sender._direct == ()


# --- without multicast ------------------------------------------------------------------------


@pytest.mark.slow
def test_group_falls_back_to_links_without_multicast_and_warns_once() -> None:
    net = Net(4, loss=1.0)
    for number in range(3_000):
        net.at(number * 10 * MS, partial(net.send, 1, b"%d" % number))
    net.run(31 * SECOND)
    net.check_complete()
    assert net.out["link"] == 3 * 3_000
    assert net.out["group"] == 0
    assert net.out["tell"] == 1
    assert net.out["group control"] < 25, "the probes must back off"


def test_no_probe_is_sent_if_the_transport_has_no_group() -> None:
    context = MulticastContext(SENDER, Random(1), Timing(), Limits(), group_bytes=0)
    multicast = group(context)
    peers = [NodeId(2), NodeId(3)]
    first = list(multicast.on_send(peers, b"a", 0))
    assert [type(action) for action in first] == [LogMessage, Unicast, Unicast]
    later = list(multicast.on_send(peers, b"b", 100 * SECOND))
    assert later == [Unicast(peer, b"b") for peer in peers]


class FanoutPeer(Fanout):
    """`fanout` as the engine sees it: anything that is not a core message is dropped."""

    def on_message(self, source: NodeId, body: bytes, now: int) -> list[MulticastAction]:
        return [] if body[:1] == MARK else [Deliver(source, body)]


def test_group_and_fanout_strategies_work_together() -> None:
    """Both strategies are in use while a cluster switches between them."""
    net = Net(5)
    net.machines[NodeId(3)] = FanoutPeer()
    net.settle()
    for source in (1, 3):
        for number in range(20):
            net.send(source, b"%d of %d" % (number, source))
    net.run(net.now + SECOND)
    net.check_complete()
    assert (net.out["group"], net.out["link"]) == (20, 20)


# --- membership -------------------------------------------------------------------------------


def test_message_is_not_delivered_to_peers_outside_the_audience() -> None:
    """The core multicasts only to the followers that keep up, but the others still receive group
    datagrams.
    """
    net = Net(4)
    net.settle()
    net.send(1, b"for two and three", peers=(2, 3))
    net.run(net.now + 100 * MS)
    net.send(1, b"for all")
    net.run(net.now + 100 * MS)
    net.check()
    net.check_complete()


def test_peer_ignores_the_multicast_stream_after_its_link_is_reset() -> None:
    net = Net(4)
    net.settle()
    net.send(1, b"before")
    net.reset(1, 4)
    for number in range(50):
        net.at(net.now + number * MS, partial(net.send, 1, b"%d" % number))
    net.run(net.now + SECOND)
    net.check()
    net.check_arrived(1, 4, [b"%d" % number for number in range(50)])


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(40), default=5))
def test_delivery_stays_ordered_and_live_under_random_faults(seed: int) -> None:
    """Packet loss, link resets, recipients and message sizes are all random."""
    random = Random(seed)
    count = random.choice((3, 4, 5, 7))
    loss = random.choice((0.0, 0.05, 0.2, 0.5, 1.0))
    net = Net(count, seed=seed, loss=loss, reordering=random.random() < 0.5)
    if random.random() < 0.2:
        net.machines[NodeId(2)] = FanoutPeer()
    all_nodes = range(1, count + 1)
    recipients = {1: list(all_nodes), 2: list(all_nodes)}
    number = 0
    for _ in range(30):
        what, source = random.random(), random.choice((1, 1, 1, 2))
        if what < 0.1:
            recipients[source] = sorted(random.sample(all_nodes, random.randrange(count + 1)))
        elif what < 0.15:
            net.reset(random.choice(all_nodes), random.choice(all_nodes))
        else:
            for _ in range(random.choice((1, 1, 3, 20))):
                number += 1
                body = b"%d " % number + bytes(random.choice((0, 10, 3_000)))
                net.send(source, body, recipients[source])
        net.run(net.now + random.choice((0, 100, MS, 20 * MS, 200 * MS)))
    net.run(net.now + 3 * SECOND)
    net.check()
    for source in recipients:
        net.send(source, b"the end of %d" % source)
    net.run(net.now + 2 * SECOND)
    net.check()
    for source in recipients:
        for to in all_nodes:
            if to != source:
                net.check_arrived(source, to, [b"the end of %d" % source])


# --- encoding and untrusted input -------------------------------------------------------------


@pytest.mark.parametrize("count", [2, 3])
def test_message_may_begin_with_the_frame_marker(count: int) -> None:
    net = Net(count)
    for _ in range(3):
        net.send(1, MARK)
        net.send(1, encode_frame(PROBE, 0, 0))
        net.run(net.now + 100 * MS)
    net.check_complete()


def test_endless_message_is_not_buffered() -> None:
    limits = evolve(Limits(), message_bytes=1_000)
    multicast = group(MulticastContext(NodeId(2), Random(1), Timing(), limits, 1_000))
    multicast.on_message(SENDER, encode_frame(BEGIN, 7, 0), 0)
    for number in range(10):
        part = encode_frame(PART, 7, number, bytes(300))
        assert list(multicast.on_message(SENDER, part, 0)) == []
    last = encode_frame(LAST, 7, 4, b"the end")
    assert list(multicast.on_message(SENDER, last, 0)) == []
    assert multicast.receivers[SENDER]._message == []


def test_segments_buffered_after_an_oversized_message_are_dropped() -> None:
    """The end of the message arrives before its beginning, and must not be delivered as a separate
    message.
    """
    limits = evolve(Limits(), message_bytes=100)
    receiver = GroupReceiver(SENDER, 5, 0, Random(1), Timing(), limits)
    for number, kind in ((2, LAST), (5, LAST), (1, PART)):
        assert receiver.on_segment(Frame(kind, 5, number, bytes(60)), 0) == []
    assert receiver.deadline() is not None, "the receiver must request the gaps"
    assert receiver.on_segment(Frame(PART, 5, 0, bytes(60)), 0) == []
    receiver.check()
    assert receiver.broken
    receiver.on_announce(9, 0, asked=True)
    assert receiver.deadline() is None, "the receiver must request nothing more"
    assert receiver.on_segment(Frame(LAST, 5, 2, b"later"), 0) == []


def test_number_of_received_streams_is_bounded() -> None:
    limits = evolve(Limits(), servers_max=3)
    multicast = group(MulticastContext(SENDER, Random(1), Timing(), limits, 1_000))
    for source in range(2, 9):
        multicast.on_message(NodeId(source), encode_frame(BEGIN, 7, 0), 0)
    assert list(multicast.receivers) == [6, 7, 8]


def test_ack_for_segments_that_were_never_sent_is_ignored() -> None:
    net = Net(3)
    net.settle()
    sender = net.group_machine(1).sender
    too_far = encode_frame(ACK, sender._stream, sender._next + 1)
    everything = encode_ranges([(0, 65_535)] * 32)
    repeat = encode_frame(ACK, sender._stream, 0, everything)
    begin = encode_frame(BEGIN, sender._stream, sender._next)
    for body, answers in (
        (too_far, []),
        (encode_frame(ACK, sender._stream, 0, b"no ranges"), []),
        (repeat, [Unicast(NodeId(2), begin)]),
    ):
        assert net.call(1, lambda each: each.on_message(NodeId(2), body, net.now)) == answers  # noqa: B023


def test_receiver_skips_a_lost_segment_if_the_entry_arrived_another_way() -> None:
    """An entry can reach a server by another path. The sender then discards the segment and cannot
    retransmit it.
    """
    net = Net(4)
    net.settle()
    number = next_number(net)
    net.drop = lambda to, frame: to == 3 and frame.kind in SEGMENTS and frame.number == number
    net.send(1, b"by another way")
    count = net._calls[1]
    for peer in (2, 3, 4):
        net.call(1, lambda each: each.on_acknowledged(NodeId(peer), count, net.now))  # type: ignore[attr-defined]  # noqa: B023
    net.send(1, b"next")
    net.run(net.now + 100 * MS)
    net.check_arrived(1, 3, [b"next"])
    assert net.group_machine(1).sender.deadline() is None


def test_ranges_are_built_encoded_and_parsed() -> None:
    assert ranges_of([]) == []
    assert ranges_of([3, 4, 5, 9, 11, 12]) == [(3, 3), (9, 1), (11, 2)]
    assert len(ranges_of(range(0, 200, 2))) == 32
    assert ranges_of(range(70_000)) == [(0, 65_535), (65_535, 4_465)]
    assert parse_ranges_untrusted(encode_ranges([(3, 3), (9, 1)])) == [(3, 3), (9, 1)]
    assert parse_ranges_untrusted(b"123") == []
    assert parse_ranges_untrusted(bytes(330)) == []


@pytest.mark.parametrize("body", [b"", MARK, MARK + bytes(16), MARK + b"\x08" + bytes(16)])
def test_malformed_frame_parses_as_none(body: bytes) -> None:
    assert parse_frame_untrusted(body) is None
