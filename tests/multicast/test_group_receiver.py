"""The receiver of the `group` strategy, frame by frame."""

from random import Random

from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.multicast.api import Deliver, MulticastAction, MulticastContext, Unicast
from distinv.multicast.frames import (
    ACK,
    ANNOUNCE,
    BEGIN,
    HEARD,
    LAST,
    MARK,
    PROBE,
    encode_frame,
    encode_nodes,
    encode_ranges,
)
from distinv.multicast.group import GroupMulticast, group

TIMING = Timing()
LIMITS = Limits()
SENDER = NodeId(1)
RECEIVER = NodeId(2)
STREAM = 7


def invited(limits: Limits = LIMITS) -> GroupMulticast:
    """Return a strategy that expects segment 0 of the stream."""
    multicast = group(MulticastContext(RECEIVER, Random(1), TIMING, limits, 1_000))
    receive(multicast, BEGIN, 0)
    return multicast


def receive(
    multicast: GroupMulticast, kind: int, number: int, content: bytes = b"", now: int = 0
) -> list[MulticastAction]:
    actions = list(multicast.on_message(SENDER, encode_frame(kind, STREAM, number, content), now))
    multicast.check()
    return actions


def at_deadline(multicast: GroupMulticast) -> list[MulticastAction]:
    due = multicast.deadline()
    assert due is not None
    return list(multicast.on_deadline(due))


def ack(number: int, *missing: tuple[int, int]) -> Unicast:
    return Unicast(SENDER, encode_frame(ACK, STREAM, number, encode_ranges(missing)))


def test_malformed_frame_is_ignored() -> None:
    multicast = invited()
    assert list(multicast.on_message(SENDER, MARK + b"short", 0)) == []
    assert receive(multicast, LAST, 0, b"a") == [Deliver(SENDER, b"a")]


def test_announcement_of_another_stream_is_ignored() -> None:
    multicast = invited()
    announcement = encode_frame(ANNOUNCE, STREAM + 1, 5, encode_nodes([RECEIVER]))
    assert list(multicast.on_message(SENDER, announcement, 0)) == []
    assert multicast.deadline() is None


def test_outdated_invitation_does_not_rewind_the_stream() -> None:
    multicast = invited()
    receive(multicast, LAST, 0)
    assert receive(multicast, BEGIN, 0) == [ack(1)]
    assert receive(multicast, LAST, 0) == []


def test_response_to_a_probe_acknowledges_the_stream() -> None:
    multicast = invited()
    receive(multicast, LAST, 0)
    assert receive(multicast, PROBE, 0) == [Unicast(SENDER, encode_frame(HEARD, STREAM, 1))]


def test_receiver_acknowledges_each_eighth_of_a_window() -> None:
    multicast = invited(Limits(link_window_fragments=16))
    assert receive(multicast, LAST, 0, b"a") == [Deliver(SENDER, b"a")]
    assert receive(multicast, LAST, 1, b"b") == [Deliver(SENDER, b"b"), ack(2)]


def test_announcement_reveals_the_loss_of_the_last_segments() -> None:
    multicast = invited()
    receive(multicast, ANNOUNCE, 2, encode_nodes([RECEIVER]))
    assert at_deadline(multicast) == [ack(0, (0, 2))]


def test_polled_receiver_acknowledges_once() -> None:
    multicast = invited()
    receive(multicast, ANNOUNCE, 0, encode_nodes([RECEIVER]))
    assert at_deadline(multicast) == [ack(0)]
    assert multicast.deadline() is None


def test_new_gap_does_not_postpone_an_acknowledgement() -> None:
    multicast = invited()
    receive(multicast, ANNOUNCE, 0, encode_nodes([RECEIVER]))
    due = multicast.deadline()
    assert due is not None
    receive(multicast, LAST, 1, now=due)
    assert multicast.deadline() == due
    assert at_deadline(multicast) == [ack(0)]
    assert at_deadline(multicast) == [ack(0, (0, 1))]


def test_duplicate_of_an_early_segment_is_delivered_once() -> None:
    multicast = invited()
    for _ in range(2):
        assert receive(multicast, LAST, 1, b"b") == []
    assert receive(multicast, LAST, 0, b"a") == [Deliver(SENDER, b"a"), Deliver(SENDER, b"b")]


def test_later_gap_is_requested_only_at_its_own_time() -> None:
    multicast = invited()
    receive(multicast, LAST, 1)
    due = multicast.deadline()
    assert due is not None
    receive(multicast, LAST, 3, now=due)
    receive(multicast, LAST, 0, now=due)
    assert list(multicast.on_deadline(due)) == []
    assert at_deadline(multicast) == [ack(2, (2, 1))]


def test_gap_is_not_requested_before_the_deadline() -> None:
    multicast = invited()
    receive(multicast, LAST, 1)
    due = multicast.deadline()
    assert due is not None
    assert list(multicast.on_deadline(due - 1)) == []
    assert at_deadline(multicast) == [ack(0, (0, 1))]
