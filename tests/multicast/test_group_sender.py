"""The sender of the `group` strategy, frame by frame."""

from collections.abc import Sequence
from random import Random

import pytest

from distinv.config import SECOND, Limits, Timing
from distinv.entry import NodeId
from distinv.multicast.api import Group, LogMessage, MulticastAction, MulticastContext, Unicast
from distinv.multicast.frames import (
    ACK,
    HEAD_BYTES,
    HEARD,
    LAST,
    PART,
    PROBE,
    Frame,
    encode_ranges,
    parse_frame_untrusted,
)
from distinv.multicast.group_sender import PROBES, REPAIRS_MAX, GroupSender
from distinv.wire.link import queue_capacity

TIMING = Timing()
LIMITS = Limits()
SMALL_WINDOW = Limits(link_window_fragments=8)
SEGMENT_BYTES = 10_000
GROUP = 0
"""Stands for the multicast group in a list of recipients."""


class Sender:
    """A `GroupSender` with a clock, whose invariants are checked after each call."""

    def __init__(self, peers: Sequence[int], limits: Limits = LIMITS) -> None:
        context = MulticastContext(NodeId(1), Random(1), TIMING, limits, HEAD_BYTES + SEGMENT_BYTES)
        self.sender = GroupSender(context)
        self.peers = [NodeId(peer) for peer in peers]
        self.now = 0

    def send(self, body: bytes = b"body", *, times: int = 1) -> list[MulticastAction]:
        actions = []
        for _ in range(times):
            actions += self._checked(self.sender.send(self.peers, body, self.now))
        return actions

    def respond(
        self, peer: int, number: int, kind: int = ACK, missing: Sequence[tuple[int, int]] = ()
    ) -> list[MulticastAction]:
        frame = Frame(kind, self.sender._stream, number, encode_ranges(missing))
        return self._checked(self.sender.on_response(NodeId(peer), frame, self.now))

    def wait(self, time_us: int) -> list[MulticastAction]:
        self.now += time_us
        return self._checked(self.sender.on_deadline(self.now))

    def _checked(self, actions: list[MulticastAction]) -> list[MulticastAction]:
        self.sender.check()
        return actions


def grouped(*peers: int, limits: Limits = LIMITS) -> Sender:
    """Return a sender whose peers all receive by multicast. Its next segment is number 0."""
    sender = Sender(peers, limits)
    sender.send()
    for peer in peers:
        sender.respond(peer, 0, HEARD)
        sender.respond(peer, 0)
    return sender


def sent(
    actions: Sequence[MulticastAction], kinds: Sequence[int] = (PART, LAST)
) -> list[tuple[int, int]]:
    """Return the recipient and the number of each frame of the given kinds."""
    found = []
    for action in actions:
        if isinstance(action, (Group, Unicast)):
            frame = parse_frame_untrusted(action.body)
            if frame is not None and frame.kind in kinds:
                found.append((action.to if isinstance(action, Unicast) else GROUP, frame.number))
    return found


# --- joining the group ------------------------------------------------------------------------


def test_unanswered_probes_back_off_and_cause_one_warning() -> None:
    sender = Sender([2, 3])
    actions = []
    for _ in range(PROBES + 8):
        actions += sender.send()
        sender.now += TIMING.retry_us
    assert len(sent(actions, [PROBE])) == PROBES + 3
    (warning,) = [action for action in actions if isinstance(action, LogMessage)]
    assert warning.text.startswith("no server responds on the cluster's multicast group")


def test_only_member_gets_its_segments_over_its_link() -> None:
    sender = Sender([2, 3])
    sender.send()
    sender.respond(2, 0, HEARD)
    sender.respond(2, 0)
    actions = sender.send(b"next")
    assert sent(actions) == [(2, 0)]
    assert Unicast(NodeId(3), b"next") in actions


def test_sole_recipient_is_not_invited_to_the_stream() -> None:
    sender = Sender([2])
    sender.send()
    assert sender.respond(2, 0, HEARD) == []
    assert sender.send(b"next") == [Unicast(NodeId(2), b"next")]


def test_lost_link_of_a_stranger_does_not_disturb_the_group() -> None:
    sender = grouped(2, 3)
    assert sender.sender.lose(NodeId(9), sender.now) == []
    assert sent(sender.send()) == [(GROUP, 0)]


# --- flow control -----------------------------------------------------------------------------


def test_segments_wait_until_the_slowest_member_opens_the_window() -> None:
    sender = grouped(2, 3, limits=SMALL_WINDOW)
    assert sent(sender.send(times=10)) == [(GROUP, number) for number in range(8)]
    assert sender.respond(2, 8) == []
    assert sent(sender.respond(3, 1)) == [(GROUP, 8)]


def test_acknowledged_message_frees_only_its_own_segments() -> None:
    sender = grouped(2, 3, limits=SMALL_WINDOW)
    sender.send(bytes(2 * SEGMENT_BYTES), times=6)
    count = 2  # The first message was the one with which `grouped` probed.
    assert sender.sender.on_acknowledged(NodeId(2), count, sender.now) == []
    actions = sender.sender.on_acknowledged(NodeId(3), count, sender.now)
    assert sent(actions) == [(GROUP, 8), (GROUP, 9)]


def test_member_that_blocks_the_window_is_served_over_its_link() -> None:
    sender = grouped(2, 3, 4, limits=SMALL_WINDOW)
    sender.send(times=9)
    sender.respond(2, 8)
    sender.respond(3, 8)
    over_link = [(4, number) for number in range(9)]
    assert sent(sender.wait(TIMING.link_ack_us)) == [*over_link, (GROUP, 8)]
    assert sent(sender.send()) == [(4, 9), (GROUP, 9)]


def test_no_member_is_excluded_if_most_block_the_window() -> None:
    sender = grouped(2, 3, 4, limits=SMALL_WINDOW)
    sender.send(times=9)
    sender.respond(2, 8)
    assert sender.wait(TIMING.link_ack_us) == []


def test_backlog_moves_to_the_links_while_they_can_still_take_it() -> None:
    sender = grouped(2, 3)
    count = queue_capacity(LIMITS) // 2 // SEGMENT_BYTES
    assert {to for to, _ in sent(sender.send(bytes(SEGMENT_BYTES), times=count))} == {GROUP}
    actions = sender.send(bytes(SEGMENT_BYTES))
    assert sent(actions) == [(peer, number) for peer in (2, 3) for number in range(count + 1)]


# --- silent members ---------------------------------------------------------------------------


def silence(sender: Sender, number: int) -> list[MulticastAction]:
    """Send segment `number`, and let server 3 stay silent until it is excluded."""
    assert sent(sender.send()) == [(GROUP, number)]
    sender.respond(2, number + 1)
    return sender.wait(TIMING.suspect_floor_us)


def test_sender_does_nothing_before_its_deadline() -> None:
    sender = grouped(2, 3)
    sender.send()
    assert sender.wait(TIMING.link_nak_us - 1) == []
    assert sent(sender.wait(1)) == [(GROUP, 0)]


def test_silent_member_gets_the_segments_in_flight_over_its_link() -> None:
    sender = grouped(2, 3)
    assert sent(silence(sender, 0)) == [(3, 0)]
    assert sender.sender.deadline() is None
    assert sent(sender.send()) == [(2, 1), (3, 1)], "one member is too few for the group"


@pytest.mark.parametrize(("pause_us", "doublings"), [(0, 4), (60 * SECOND, 3)])
def test_exclusion_doubles_unless_the_last_one_was_long_ago(pause_us: int, doublings: int) -> None:
    sender = grouped(2, 3)
    silence(sender, 0)
    sender.now += (TIMING.retry_us << 3) + pause_us
    sender.respond(3, 1, HEARD)
    silence(sender, 1)

    sender.now += (TIMING.retry_us << doublings) - 1
    sender.respond(3, 2, HEARD)
    assert sent(sender.send()) == [(2, 2), (3, 2)]
    sender.now += 1
    sender.respond(3, 3, HEARD)
    assert sent(sender.send()) == [(GROUP, 3)]


# --- repair -----------------------------------------------------------------------------------


def test_second_request_for_a_segment_is_answered_once_for_the_whole_group() -> None:
    sender = grouped(2, 3, 4)
    sender.send()
    assert sent(sender.respond(2, 0, missing=[(0, 1)])) == [(2, 0)]
    assert sent(sender.respond(3, 0, missing=[(0, 1)])) == [(GROUP, 0)]
    assert sender.respond(4, 0, missing=[(0, 1)]) == []


def test_retransmissions_per_request_are_limited() -> None:
    sender = grouped(2, 3)
    sender.send(times=REPAIRS_MAX + 5)
    actions = sender.respond(2, 0, missing=[(0, REPAIRS_MAX + 5)])
    assert sent(actions) == [(2, number) for number in range(REPAIRS_MAX)]
