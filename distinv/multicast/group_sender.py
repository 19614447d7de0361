"""Sends a server's messages to the multicast group, so that each message is sent only once.

A peer gets its messages over its own link until it has proved that it receives multicast datagrams.
A peer is in one of three states:

    stranger ── HEARD, then BEGIN ──► member, over its link ──── caught up ──────► grouped
       ▲                                  ▲                                            │
       └── its link was lost, or the core └── silent, or it is blocking the window ────┘
           no longer multicasts to it

A stranger receives ordinary messages without frames. A member receives all segments in order,
whichever path each segment takes. On a network without multicast, the only cost is an occasional
probe, which delays nothing.

When a member leaves, the segments in flight are resent over the links, and a new stream begins for
the remaining members. The former member still receives the datagrams of the new stream, but ignores
them.
"""

from collections import deque
from collections.abc import Sequence

import msgspec
from attrs import define

from distinv.entry import NodeId
from distinv.multicast.api import Group, LogMessage, MulticastAction, MulticastContext, Unicast
from distinv.multicast.frames import (
    ANNOUNCE,
    BEGIN,
    HEAD_BYTES,
    HEARD,
    LAST,
    PART,
    PROBE,
    Frame,
    encode_frame,
    encode_nodes,
    encode_plain,
    parse_ranges_untrusted,
)
from distinv.wire.link import queue_capacity

GROUPED_MIN = 2
"""Minimum number of peers for which multicast is used. For a single peer, the link is better."""
CAUGHT_UP = 64
"""A member may switch to multicast once it is at most this many segments behind."""
REPAIRS_MAX = 48
"""Maximum number of segments retransmitted per request. The next request covers the rest."""
PROBES = 10
"""Number of probes sent at a fixed interval before backing off. Random loss is very unlikely to
drop them all.
"""
EXCLUSION_DOUBLINGS = 3
"""Initial backoff exponent for excluding a slow peer from the group. The first exclusion lasts 0.8
s.
"""
_DOUBLINGS_MAX = 9
"""Maximum number of doublings of the probe interval and the exclusion time.

This caps each of them at about a minute.
"""


class _GroupSegment(msgspec.Struct):
    frame: bytes
    end: int
    """Total size of the stream up to and including this segment, in bytes."""
    asked_by: NodeId | None = None
    """The peer that last requested a retransmission, at time `asked_at`."""
    asked_at: int = 0
    repeated_at: int = -1_000_000_000
    """Time of the last retransmission to the group."""


class _MessageEnd(msgspec.Struct):
    """Relates a message, which the core acknowledges, to the segments that carry it."""

    message: int
    next_segment: int
    """Number of the first segment after the message."""


class _Exclusion(msgspec.Struct, frozen=True):
    """The record of a peer that was too slow for the group."""

    times: int = 0
    until: int = 0
    """End of the latest exclusion."""


_NEVER_EXCLUDED = _Exclusion()


@define
class _Member:
    """A peer that has been invited to the stream with a `BEGIN` frame."""

    acked: int = 0
    """Number of the first segment that must be kept for this member.

    Earlier segments have arrived or are on their way over the link. Used only while the member
    receives by multicast.
    """
    progressed_at: int = 0
    hears: bool = True
    """Whether the member has responded to a probe since it was last dropped from the group."""
    ready: bool = False
    """Whether the member hears the group and has caught up, so that it may be grouped."""
    grouped: bool = False
    """Whether the member receives its segments by multicast, and not over its link."""


class GroupSender:
    """Sender of one server's stream.

    Invariant: `_kept` holds the segments `_base` .. `_next - 1`, where `_base` is the first segment
    that some grouped member has not acknowledged. The segments from `_sent` onward are waiting for
    the window to open.
    """

    def __init__(self, context: MulticastContext) -> None:
        self._timing = context.timing
        self._limits = context.limits
        self._backlog_bytes_max = queue_capacity(context.limits) // 2
        self._segment_bytes = context.group_bytes - HEAD_BYTES
        self._stream = context.random.randrange(1, 1 << 63)
        self._audience: tuple[NodeId, ...] = ()
        """The recipients of the core's latest multicast."""
        self._members: dict[NodeId, _Member] = {}
        self._grouped: tuple[NodeId, ...] = ()
        self._direct: tuple[NodeId, ...] = ()
        self._strangers: tuple[NodeId, ...] = ()
        self._kept: deque[_GroupSegment] = deque()
        self._base = 0
        self._sent = 0
        self._next = 0
        self._messages = 0
        """Number of calls of `send`."""
        self._ends: deque[_MessageEnd] = deque()
        """The end of each message in `_kept`."""
        self._timed_message = 0
        """Number of the message that is used to measure the acknowledgement delay."""
        self._timed_since = 0
        self._timed_by: dict[NodeId, None] = {}
        """The members that have not yet acknowledged the timed message."""
        self._smoothed_us = 0
        """Moving average of the time that an acknowledgement takes to arrive when nothing is lost.
        This includes the peer's disk write.
        """
        self._bytes = 0
        """Total size of all segments so far."""
        self._acked_bytes = 0
        """Total size of the segments below `_base`."""
        self._window_full_at: int | None = None
        """Time since which the window has been full, or None."""
        self._next_check_at: int | None = None
        self._probes = 0
        """Number of probes sent since the last response from any peer."""
        self._probe_at = 0
        self._exclusions: dict[NodeId, _Exclusion] = {}
        self._logged_working: bool | None = None
        """Whether multicast was working according to the last log message. None means that nothing
        has been logged yet.
        """

    # --- sending ------------------------------------------------------------------------------

    def send(self, peers: Sequence[NodeId], body: bytes, now: int) -> list[MulticastAction]:
        """Send a message to `peers`, each by the path that its state calls for."""
        actions: list[MulticastAction] = []
        self._messages += 1
        audience = tuple(peers)
        if audience != self._audience:
            self._change_audience(audience, actions, now)
        if len(audience) >= GROUPED_MIN and now >= self._probe_at:
            self._probe(actions, now)
        if self._strangers:
            plain = encode_plain(body)
            actions += [Unicast(peer, plain) for peer in self._strangers]
        if self._grouped:
            self._queue(body, actions, now)
            self._pump(actions, now)
            if self._bytes - self._acked_bytes > self._backlog_bytes_max:
                # Give up on the group while the links can still take the whole backlog.
                self._serve_over_links(self._grouped, actions, now)
        elif self._direct:
            frame = encode_frame(LAST, self._stream, self._next, body)
            self._next += 1
            self._forget_all()
            actions += [Unicast(peer, frame) for peer in self._direct]
        return actions

    def _queue(self, body: bytes, actions: list[MulticastAction], now: int) -> None:
        """Split a message into segments that each fit in a datagram, and queue them."""
        size = self._segment_bytes
        for start in range(0, len(body) or 1, size):
            payload = body[start : start + size]
            kind = LAST if start + size >= len(body) else PART
            frame = encode_frame(kind, self._stream, self._next, payload)
            self._next += 1
            self._bytes += len(payload)
            self._kept.append(_GroupSegment(frame, self._bytes))
            for peer in self._direct:
                actions.append(Unicast(peer, frame))
        self._ends.append(_MessageEnd(self._messages, self._next))
        if not self._timed_by or now - self._timed_since > self._timing.quorum_us:
            # The last measurement is complete, or a member is not going to complete it.
            self._timed_message = self._messages
            self._timed_since = now
            self._timed_by = dict.fromkeys(self._grouped)
        if self._next_check_at is None:
            self._next_check_at = now + self._timeout_us
            for peer in self._grouped:
                # The member had nothing to acknowledge until now.
                self._members[peer].progressed_at = now

    def _pump(self, actions: list[MulticastAction], now: int) -> None:
        """Send queued segments until the window is full.

        The slowest multicast receiver determines how much room the window has.
        """
        limits = self._limits
        while self._sent < self._next:
            in_flight = self._sent - self._base
            segment = self._kept[in_flight]
            exceeds_window = (
                in_flight >= limits.link_window_fragments
                or segment.end - self._acked_bytes > limits.link_window_bytes
            )
            if exceeds_window and in_flight > 0:  # One segment may always be sent.
                if self._window_full_at is None:
                    self._window_full_at = now
                    self._next_check_at = now + self._timing.link_ack_us
                return
            actions.append(Group(segment.frame))
            self._sent += 1
        self._window_full_at = None

    # --- choice of delivery path --------------------------------------------------------------

    def _change_audience(
        self, audience: tuple[NodeId, ...], actions: list[MulticastAction], now: int
    ) -> None:
        """Adopt the core's new recipients. If too few remain for a group, all members leave."""
        self._audience = audience
        self._restart_probing(0)
        self._exclusions = {
            peer: exclusion for peer, exclusion in self._exclusions.items() if peer in audience
        }
        staying = audience if len(audience) >= GROUPED_MIN else ()
        self._leave([peer for peer in self._members if peer not in staying], actions, now)

    def lose(self, peer: NodeId, now: int) -> list[MulticastAction]:
        """Drop a peer whose link was reset, without resending its segments in flight."""
        actions: list[MulticastAction] = []
        self._restart_probing(0)
        member = self._members.get(peer)
        if member is not None:
            member.grouped = False
            self._leave([peer], actions, now)
        return actions

    def _leave(self, leaving: Sequence[NodeId], actions: list[MulticastAction], now: int) -> None:
        """Remove members, and begin a new stream so that the removed members ignore later
        segments.
        """
        if leaving:
            for peer, member in self._members.items():
                if member.grouped:
                    self._repeat_all(peer, member, actions)
            for peer in leaving:
                del self._members[peer]
            self._stream += 1
            begin = encode_frame(BEGIN, self._stream, self._next)
            for peer, member in self._members.items():
                member.ready = member.grouped = False
                actions.append(Unicast(peer, begin))
        self._arrange(actions, now)

    def _arrange(self, actions: list[MulticastAction], now: int) -> None:
        """Decide which members receive segments by multicast and which over their links.

        A member that switches loses no segments.
        """
        members = self._members
        ready = [peer for peer, member in members.items() if member.ready]
        grouped = ready if len(ready) >= GROUPED_MIN else []
        for peer, member in members.items():
            if member.grouped and peer not in grouped:
                self._repeat_all(peer, member, actions)
                member.grouped = False
            elif not member.grouped and peer in grouped:
                member.grouped = True
                member.acked = self._next  # All earlier segments were sent on its link.
                member.progressed_at = now
        self._grouped = tuple(grouped)
        self._direct = tuple([peer for peer in members if peer not in grouped])
        self._strangers = tuple([peer for peer in self._audience if peer not in members])
        self._free()

    def _repeat_all(self, peer: NodeId, member: _Member, actions: list[MulticastAction]) -> None:
        """Use the member's link to resend every segment that the member may lack."""
        for index in range(member.acked - self._base, len(self._kept)):
            actions.append(Unicast(peer, self._kept[index].frame))

    def _free(self) -> None:
        """Discard the segments that all multicast receivers have acknowledged."""
        if not self._grouped:
            self._forget_all()
            return
        least = min([self._members[peer].acked for peer in self._grouped])
        while self._base < least:
            self._acked_bytes = self._kept.popleft().end
            self._base += 1
        while self._ends and self._ends[0].next_segment <= least:
            self._ends.popleft()
        self._sent = max(self._sent, self._base)
        if self._base == self._next:
            self._window_full_at = self._next_check_at = None

    def _forget_all(self) -> None:
        self._kept.clear()
        self._ends.clear()
        self._base = self._sent = self._next
        self._acked_bytes = self._bytes
        self._window_full_at = self._next_check_at = None

    # --- probing ------------------------------------------------------------------------------

    def _restart_probing(self, first_at: int) -> None:
        """Reset the backoff, and probe with the first message from the time `first_at` on."""
        self._probes = 0
        self._probe_at = first_at

    def _probe(self, actions: list[MulticastAction], now: int) -> None:
        """Send a probe to the group, unless all peers are already served through it."""
        if self._segment_bytes <= 0:
            self._probe_at = now + (self._timing.retry_us << _DOUBLINGS_MAX)
            self._warn_once(_NO_GROUP, actions)
            return
        if len(self._grouped) == len(self._audience):
            self._probe_at = now + self._timing.retry_us
            return
        # Pad the probe to the maximum segment size, so that a path that drops large datagrams fails
        # the probe too.
        actions.append(Group(encode_frame(PROBE, self._stream, 0, bytes(self._segment_bytes))))
        self._probes += 1
        doublings = min(max(self._probes - PROBES, 0), _DOUBLINGS_MAX)
        self._probe_at = now + (self._timing.retry_us << doublings)
        if self._probes > PROBES and not any(member.hears for member in self._members.values()):
            self._warn_once(_NO_ANSWER, actions)

    def _warn_once(self, text: str, actions: list[MulticastAction]) -> None:
        if self._logged_working is not False:
            self._logged_working = False
            actions.append(LogMessage(f"{text}; sending to each server over its own link instead"))

    def on_response(self, source: NodeId, frame: Frame, now: int) -> list[MulticastAction]:
        """Handle an `ACK` or `HEARD` frame. Both tell how far a member has received the stream."""
        actions: list[MulticastAction] = []
        member = self._members.get(source)
        if frame.kind == HEARD and source in self._audience:
            self._on_heard(source, actions, now)
        if member is None:
            return actions  # The peer was a stranger when it sent the frame.
        if frame.stream != self._stream or frame.number > self._next:
            return actions  # The frame concerns an earlier stream, or segments that do not exist.
        if member.grouped:
            self._on_progress(member, frame.number, actions, now)
            if frame.content:  # The member lists the segments that it lacks.
                self._timed_by.pop(source, None)  # A loss would distort the measured delay.
                self._repair(source, frame.content, actions, now)
        elif member.hears and not member.ready and self._next - frame.number <= CAUGHT_UP:
            self._on_caught_up(member, actions, now)
        return actions

    def _on_heard(self, source: NodeId, actions: list[MulticastAction], now: int) -> None:
        """Handle a peer's proof that it receives multicasts. A stranger becomes a member."""
        member = self._members.get(source)
        if member is None:
            if len(self._audience) >= GROUPED_MIN:
                self._members[source] = _Member()
                actions.append(Unicast(source, encode_frame(BEGIN, self._stream, self._next)))
                self._arrange(actions, now)
        elif now >= self._exclusions.get(source, _NEVER_EXCLUDED).until:
            member.hears = True

    def _on_caught_up(self, member: _Member, actions: list[MulticastAction], now: int) -> None:
        """Let a member receive by multicast, as soon as enough members are ready for that."""
        member.ready = True
        self._arrange(actions, now)
        self._probes = 0
        if self._grouped and not self._logged_working:
            self._logged_working = True
            actions.append(
                LogMessage("sending each batch once, to the cluster's multicast group", "info")
            )

    def on_acknowledged(self, peer: NodeId, count: int, now: int) -> list[MulticastAction]:
        """Record that the peer has received the first `count` messages."""
        actions: list[MulticastAction] = []
        member = self._members.get(peer)
        if peer in self._timed_by and count >= self._timed_message:
            del self._timed_by[peer]
            delay_us = now - self._timed_since
            self._smoothed_us += (delay_us - self._smoothed_us) // 8
        if member is not None and member.grouped:
            next_segment = 0
            for end in self._ends:
                if end.message > count:
                    break
                next_segment = end.next_segment
            self._on_progress(member, next_segment, actions, now)
        return actions

    def _on_progress(
        self, member: _Member, number: int, actions: list[MulticastAction], now: int
    ) -> None:
        """Record that a member has all segments below `number`, which may open the window."""
        if number <= member.acked:
            return
        was_slowest = member.acked == self._base
        member.acked = number
        member.progressed_at = now
        if was_slowest:
            self._free()
            if self._sent < self._next:
                self._pump(actions, now)

    # --- repair -------------------------------------------------------------------------------

    def _repair(
        self, source: NodeId, content: bytes, actions: list[MulticastAction], now: int
    ) -> None:
        """Retransmit the segments that a peer has requested.

        The first peer that requests a segment gets it over its link. If a second peer requests the
        same segment, the segment is sent to the whole group.
        """
        repairs = 0
        ranges = parse_ranges_untrusted(content)
        if ranges and ranges[0][0] < self._members[source].acked:
            # These segments count as acknowledged, because they arrived by another path or after
            # the request was sent.
            acked = self._members[source].acked
            actions.append(Unicast(source, encode_frame(BEGIN, self._stream, acked)))
        for first, count in ranges:
            for number in range(max(first, self._base), min(first + count, self._sent)):
                segment = self._kept[number - self._base]
                if now - segment.repeated_at < self._timing.link_ack_us:
                    continue  # Already being retransmitted to the group.
                repairs += 1
                if repairs > REPAIRS_MAX:
                    return
                lately = now - segment.asked_at < self._timing.link_nak_us
                if segment.asked_by not in (None, source) and lately:
                    segment.repeated_at = now
                    actions.append(Group(segment.frame))
                else:
                    actions.append(Unicast(source, segment.frame))
                segment.asked_by, segment.asked_at = source, now

    # --- time ---------------------------------------------------------------------------------

    def deadline(self) -> int | None:
        return self._next_check_at

    def on_deadline(self, now: int) -> list[MulticastAction]:
        """Handle overdue acknowledgements."""
        actions: list[MulticastAction] = []
        if self._next_check_at is None or self._next_check_at > now:
            return actions
        slow = self._stragglers(now)
        if slow:
            self._serve_over_links(slow, actions, now)
            self._pump(actions, now)
        if self._next_check_at is not None:
            timeout_us = self._timeout_us
            progressed_at = {peer: self._members[peer].progressed_at for peer in self._grouped}
            late = [peer for peer in self._grouped if now - progressed_at[peer] >= timeout_us]
            if late:
                self._poll(late, actions)
                self._next_check_at = now + timeout_us
            else:
                self._next_check_at = min(progressed_at.values()) + timeout_us
        return actions

    @property
    def _timeout_us(self) -> int:
        """Time to wait for an acknowledgement before polling for it."""
        timing = self._timing
        return min(max(timing.link_nak_us, 2 * self._smoothed_us), timing.suspect_floor_us // 4)

    def _poll(self, late: Sequence[NodeId], actions: list[MulticastAction]) -> None:
        """Ask late members to acknowledge, and resend the last segment.

        Usually only the last segment was lost, so resending it right away saves a round trip.
        """
        last = self._kept[self._sent - 1 - self._base].frame
        announcement = encode_frame(ANNOUNCE, self._stream, self._sent, encode_nodes(late))
        actions += [Group(last), Group(announcement)]

    def _stragglers(self, now: int) -> list[NodeId]:
        """Return the members that are too slow for the group.

        A member is too slow if it has made no progress for a long time, or if it holds up most of
        the other members.
        """
        # A shorter silence may be mere packet loss or a busy machine.
        timeout_us = self._timing.suspect_floor_us
        members = [(peer, self._members[peer]) for peer in self._grouped]
        slow = []
        for peer, member in members:
            if member.acked >= self._next:
                member.progressed_at = now  # The member has nothing to acknowledge.
            elif now - member.progressed_at >= timeout_us:
                slow.append(peer)
        if (
            self._window_full_at is not None
            and now - self._window_full_at >= self._timing.link_ack_us
        ):
            half = self._base + (self._sent - self._base) // 2
            behind = [peer for peer, member in members if member.acked < half]
            if 2 * len(behind) <= len(members):
                slow += [peer for peer in behind if peer not in slow]
        return slow

    def _serve_over_links(
        self, slow: Sequence[NodeId], actions: list[MulticastAction], now: int
    ) -> None:
        """Exclude slow members from the multicast group for a while. The exclusion gets longer each
        time.
        """
        for peer in slow:
            member = self._members[peer]
            member.ready = member.hears = False
            last = self._exclusions.get(peer, _NEVER_EXCLUDED)
            times = last.times
            if now - last.until > self._timing.retry_us << _DOUBLINGS_MAX:
                times = 0  # The last exclusion was long ago.
            exclusion_us = self._timing.retry_us << min(EXCLUSION_DOUBLINGS + times, _DOUBLINGS_MAX)
            self._exclusions[peer] = _Exclusion(times + 1, now + exclusion_us)
            self._restart_probing(now + exclusion_us)
        self._arrange(actions, now)

    def check(self) -> None:
        """Assert the invariants; used by tests."""
        assert self._base <= self._sent <= self._next
        assert len(self._kept) == self._next - self._base
        acked = [self._members[peer].acked for peer in self._grouped]
        assert self._base == min(acked, default=self._next), (
            "the buffer must start at the lowest unacknowledged segment"
        )
        assert len(self._grouped) != 1, "multicast is in use for only one member"
        assert {*self._grouped, *self._direct} == {*self._members} <= {*self._audience}
        assert (self._next_check_at is None) == (self._base == self._next), (
            "the timer is running with no unacknowledged segments, or stopped with some left"
        )


_NO_GROUP = "the transport does not support multicast"
_NO_ANSWER = (
    "no server responds on the cluster's multicast group (the network does not support "
    "multicast, its MTU is too small, or the other servers use another strategy)"
)
