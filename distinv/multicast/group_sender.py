"""One server's stream to the group: each message sent once, however many hear it.

Everybody is served over the links until it has proved that it hears the group:

    stranger ── HEARD, then BEGIN ──► member, over its link ── it has caught up ──► grouped
       ▲                                  ▲                                            │
       └── its link was lost, or the core └── silent, or it keeps the window shut ─────┘
           does not multicast to it any more

So a network without multicast costs a probe now and then, and nothing waits for it. A member gets
all segments in order, whichever way each one takes; a stranger gets the messages as they are.

Whenever somebody leaves, another stream begins for those who stay, after what was under way has
been repeated over their links: who has left hears that stream, and does not take it for its own.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

import msgspec
from attrs import define

from distinv.entry import NodeId
from distinv.multicast.api import Group, MulticastAction, MulticastContext, Tell, Unicast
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

GROUPED_MIN = 2
"""One alone is served better over its link."""
CAUGHT_UP = 64
"""Segments that may be on their way over its link when a member is grouped."""
REPAIRS_MAX = 48
"""Segments repeated for one question; the next one asks for the rest."""
PROBES = 10
"""So many are sent at an even pace; nobody misses them all by chance."""
REST_DOUBLINGS = 3
"""Who was taken out of the group rests for 0.8 s, and for twice as long the next time."""
_DOUBLINGS_MAX = 9
"""Probes become rarer, and rests longer, up to a minute."""


class _GroupSegment(msgspec.Struct):
    frame: bytes
    end: int
    """How many bytes of the stream have gone by with it."""
    asked_by: NodeId | None = None
    """Who got it repeated last, and when."""
    asked_at: int = 0
    repeated_at: int = -1_000_000_000
    """When it was repeated to the group."""


@define
class _Member:
    """A server that has been told where the stream begins."""

    acked: int = 0
    """While grouped: it has all segments below, or they are on its link."""
    progressed_at: int = 0
    hears: bool = True
    """It has answered a probe since it was served over its link for a reason."""
    ready: bool = False
    grouped: bool = False


class GroupSender:
    """Invariant: `_kept` are the segments `_base` .. `_next` - 1, and `_base` is the least that a
    grouped member has acknowledged; those from `_sent` on wait for the window."""

    def __init__(self, context: MulticastContext) -> None:
        self._timing = context.timing
        self._limits = context.limits
        self._room_bytes = context.group_bytes - HEAD_BYTES
        self._stream = context.random.randrange(1, 1 << 63)
        self._audience: tuple[NodeId, ...] = ()
        """To whom the core multicast last."""
        self._members: dict[NodeId, _Member] = {}
        self._grouped: tuple[NodeId, ...] = ()
        self._direct: tuple[NodeId, ...] = ()
        self._strangers: tuple[NodeId, ...] = ()
        self._kept: deque[_GroupSegment] = deque()
        self._base = 0
        self._sent = 0
        self._next = 0
        self._messages = 0
        """Calls of `send`."""
        self._ends: deque[tuple[int, int]] = deque()
        """Of the messages in `_kept`: which call it was, and the segment after its last."""
        self._timed = (0, 0)
        """A message, and when it was sent…"""
        self._timed_by: dict[NodeId, None] = {}
        """… and who has not acknowledged it yet."""
        self._smoothed_us = 0
        """What that takes when nothing was missed: a message is durable by then."""
        self._bytes = 0
        """Of all segments so far."""
        self._acked_bytes = 0
        """Of those below `_base`."""
        self._shut_at: int | None = None
        """Since when the window is shut."""
        self._look_at: int | None = None
        self._probes = 0
        """Since somebody was found to hear the group."""
        self._probe_at = 0
        self._rests: dict[NodeId, tuple[int, int]] = {}
        """Who was taken out of the group: how often, and until when for this time."""
        self._told: bool | None = None
        """Whether people believe that the group is heard."""

    # --- sending ------------------------------------------------------------------------------

    def send(self, peers: Sequence[NodeId], body: bytes, now: int) -> list[MulticastAction]:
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
            if self._bytes - self._acked_bytes > self._limits.link_queue_bytes // 2:
                self._serve_over_links(self._grouped, actions, now)
        elif self._direct:
            frame = encode_frame(LAST, self._stream, self._next, body)
            self._next += 1
            self._forget_all()
            actions += [Unicast(peer, frame) for peer in self._direct]
        return actions

    def _queue(self, body: bytes, actions: list[MulticastAction], now: int) -> None:
        """Cut it into segments that a datagram holds."""
        room = self._room_bytes
        for start in range(0, len(body) or 1, room):
            payload = body[start : start + room]
            kind = LAST if start + room >= len(body) else PART
            frame = encode_frame(kind, self._stream, self._next, payload)
            self._next += 1
            self._bytes += len(payload)
            self._kept.append(_GroupSegment(frame, self._bytes))
            for peer in self._direct:
                actions.append(Unicast(peer, frame))
        self._ends.append((self._messages, self._next))
        if not self._timed_by or now - self._timed[1] > self._timing.quorum_us:
            self._timed, self._timed_by = (self._messages, now), dict.fromkeys(self._grouped)
        if self._look_at is None:
            self._look_at = now + self._patience_us
            for peer in self._grouped:
                self._members[peer].progressed_at = now  # until now there was nothing to answer

    def _pump(self, actions: list[MulticastAction], now: int) -> None:
        """Send what waits, as far as the window of the slowest that is grouped allows."""
        limits, kept, base = self._limits, self._kept, self._base
        while self._sent < self._next:
            segment = kept[self._sent - base]
            in_flight = self._sent - base
            if in_flight and (
                in_flight >= limits.link_window_fragments
                or segment.end - self._acked_bytes > limits.link_window_bytes
            ):
                if self._shut_at is None:
                    self._shut_at = now
                    self._look_at = now + self._timing.link_ack_us
                return
            actions.append(Group(segment.frame))
            self._sent += 1
        self._shut_at = None

    # --- who is served how --------------------------------------------------------------------

    def _change_audience(
        self, audience: tuple[NodeId, ...], actions: list[MulticastAction], now: int
    ) -> None:
        self._audience = audience
        self._probes, self._probe_at = 0, 0
        self._rests = {peer: rest for peer, rest in self._rests.items() if peer in audience}
        staying = audience if len(audience) >= GROUPED_MIN else ()
        self._leave([peer for peer in self._members if peer not in staying], actions, now)

    def lose(self, peer: NodeId, now: int) -> list[MulticastAction]:
        """What was under way to it is gone, and will not be repeated."""
        actions: list[MulticastAction] = []
        self._probes, self._probe_at = 0, 0
        member = self._members.get(peer)
        if member is not None:
            member.grouped = False
            self._leave([peer], actions, now)
        return actions

    def _leave(self, leaving: Sequence[NodeId], actions: list[MulticastAction], now: int) -> None:
        """End the stream, so that nobody who leaves takes for its own what others are sent."""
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
        """Decide who is served by the group, and see to it that nobody misses anything."""
        members = self._members
        ready = [peer for peer, member in members.items() if member.ready]
        grouped = ready if len(ready) >= GROUPED_MIN else []
        for peer, member in members.items():
            if member.grouped and peer not in grouped:
                self._repeat_all(peer, member, actions)
                member.grouped = False
            elif not member.grouped and peer in grouped:
                member.grouped = True
                member.acked = self._next  # all before is on its link
                member.progressed_at = now
        self._grouped = tuple(grouped)
        self._direct = tuple([peer for peer in members if peer not in grouped])
        self._strangers = tuple([peer for peer in self._audience if peer not in members])
        self._free()

    def _repeat_all(self, peer: NodeId, member: _Member, actions: list[MulticastAction]) -> None:
        """All that it may lack, over its link."""
        for index in range(member.acked - self._base, len(self._kept)):
            actions.append(Unicast(peer, self._kept[index].frame))

    def _free(self) -> None:
        """Forget what every grouped member has."""
        if not self._grouped:
            self._forget_all()
            return
        least = min([self._members[peer].acked for peer in self._grouped])
        while self._base < least:
            self._acked_bytes = self._kept.popleft().end
            self._base += 1
        while self._ends and self._ends[0][1] <= least:
            self._ends.popleft()
        self._sent = max(self._sent, self._base)
        if self._base == self._next:
            self._shut_at = self._look_at = None

    def _forget_all(self) -> None:
        self._kept.clear()
        self._ends.clear()
        self._base = self._sent = self._next
        self._acked_bytes = self._bytes
        self._shut_at = self._look_at = None

    # --- who hears the group ------------------------------------------------------------------

    def _probe(self, actions: list[MulticastAction], now: int) -> None:
        """Ask who hears the group, if there is somebody of whom that is not known."""
        if self._room_bytes <= 0:
            self._probe_at = now + (self._timing.retry_us << _DOUBLINGS_MAX)
            self._tell(_NO_GROUP, actions)
            return
        if len(self._grouped) == len(self._audience):
            self._probe_at = now + self._timing.retry_us
            return
        # As long as the longest segment: a path that drops those must not pass for one that works.
        actions.append(Group(encode_frame(PROBE, self._stream, 0, bytes(self._room_bytes))))
        self._probes += 1
        doublings = min(max(self._probes - PROBES, 0), _DOUBLINGS_MAX)
        self._probe_at = now + (self._timing.retry_us << doublings)
        if self._probes > PROBES and not any(each.hears for each in self._members.values()):
            self._tell(_NO_ANSWER, actions)

    def _tell(self, text: str, actions: list[MulticastAction]) -> None:
        if self._told is not False:
            self._told = False
            actions.append(Tell(f"{text}: every server is served over its own link, as by fanout"))

    def on_answer(self, source: NodeId, frame: Frame, now: int) -> list[MulticastAction]:
        """An `ACK`, or a `HEARD`."""
        actions: list[MulticastAction] = []
        member = self._members.get(source)
        if frame.kind == HEARD and source in self._audience:
            resting = self._rests.get(source, (0, 0))[1] > now
            if member is None and len(self._audience) >= GROUPED_MIN:
                self._members[source] = _Member()
                actions.append(Unicast(source, encode_frame(BEGIN, self._stream, self._next)))
                self._arrange(actions, now)
            elif member is not None and not resting:
                member.hears = True
        if member is None or frame.stream != self._stream or frame.number > self._next:
            return actions
        if member.grouped:
            self._on_progress(member, frame.number, actions, now)
            if frame.content:
                self._timed_by.pop(source, None)
                self._repair(source, frame.content, actions, now)
        elif member.hears and not member.ready and self._next - frame.number <= CAUGHT_UP:
            member.ready = True
            self._arrange(actions, now)
            self._probes = 0
            if self._grouped and not self._told:
                self._told = True
                actions.append(Tell("batches go to the cluster's multicast group, once", "info"))
        return actions

    def on_acknowledged(self, peer: NodeId, count: int, now: int) -> list[MulticastAction]:
        """The peer has the messages of the first `count` calls of `send`."""
        actions: list[MulticastAction] = []
        member = self._members.get(peer)
        if peer in self._timed_by and count >= self._timed[0]:
            del self._timed_by[peer]
            self._smoothed_us += (now - self._timed[1] - self._smoothed_us) // 8
        if member is not None and member.grouped:
            number = 0
            for message, end in self._ends:
                if message > count:
                    break
                number = end
            self._on_progress(member, number, actions, now)
        return actions

    def _on_progress(
        self, member: _Member, number: int, actions: list[MulticastAction], now: int
    ) -> None:
        if number <= member.acked:
            return
        before, member.acked = member.acked, number
        member.progressed_at = now
        if before == self._base:
            self._free()
            if self._sent < self._next:
                self._pump(actions, now)

    # --- repair -------------------------------------------------------------------------------

    def _repair(
        self, source: NodeId, content: bytes, actions: list[MulticastAction], now: int
    ) -> None:
        """Over the link to who asks first; to the group when a second one asks for the same."""
        repairs = 0
        ranges = parse_ranges_untrusted(content)
        if ranges and ranges[0][0] < self._members[source].acked:
            # It is said to have that: by another way, or since it has asked.
            acked = self._members[source].acked
            actions.append(Unicast(source, encode_frame(BEGIN, self._stream, acked)))
        for first, count in ranges:
            for number in range(max(first, self._base), min(first + count, self._sent)):
                segment = self._kept[number - self._base]
                if now - segment.repeated_at < self._timing.link_ack_us:
                    continue  # under way to all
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
        return self._look_at

    def on_deadline(self, now: int) -> list[MulticastAction]:
        """Something is not acknowledged yet."""
        actions: list[MulticastAction] = []
        if self._look_at is None or self._look_at > now:
            return actions
        slow = self._stragglers(now)
        if slow:
            self._serve_over_links(slow, actions, now)
            self._pump(actions, now)
        if self._look_at is not None:
            patience_us = self._patience_us
            since = [(self._members[peer].progressed_at, peer) for peer in self._grouped]
            late = [peer for at, peer in since if now - at >= patience_us]
            if late:
                self._ask(late, actions)
            self._look_at = (now if late else min(since)[0]) + patience_us
        return actions

    @property
    def _patience_us(self) -> int:
        """How long an acknowledgement is waited for before it is asked for."""
        timing = self._timing
        return min(max(timing.link_nak_us, 2 * self._smoothed_us), timing.suspect_floor_us // 4)

    def _ask(self, late: Sequence[NodeId], actions: list[MulticastAction]) -> None:
        """How far are they? Most often just the last segment was lost: that saves a round trip."""
        last = self._kept[self._sent - 1 - self._base].frame
        announcement = encode_frame(ANNOUNCE, self._stream, self._sent, encode_nodes(late))
        actions += [Group(last), Group(announcement)]

    def _stragglers(self, now: int) -> list[NodeId]:
        """Who has not moved for too long, and who keeps the window shut for most of the others."""
        patience_us = self._timing.suspect_floor_us  # a shorter silence is loss, or a busy machine
        members = [(peer, self._members[peer]) for peer in self._grouped]
        slow = []
        for peer, member in members:
            if member.acked >= self._next:
                member.progressed_at = now  # there is nothing for it to answer
            elif now - member.progressed_at >= patience_us:
                slow.append(peer)
        if self._shut_at is not None and now - self._shut_at >= self._timing.link_ack_us:
            half = self._base + (self._sent - self._base) // 2
            behind = [peer for peer, member in members if member.acked < half]
            if 2 * len(behind) <= len(members):
                slow += [peer for peer in behind if peer not in slow]
        return slow

    def _serve_over_links(
        self, slow: Sequence[NodeId], actions: list[MulticastAction], now: int
    ) -> None:
        """For a while, and for longer each time."""
        for peer in slow:
            member = self._members[peer]
            member.ready = member.hears = False
            times, until = self._rests.get(peer, (0, 0))
            if now - until > self._timing.retry_us << _DOUBLINGS_MAX:
                times = 0  # that was long ago
            rest_us = self._timing.retry_us << min(REST_DOUBLINGS + times, _DOUBLINGS_MAX)
            self._rests[peer] = (times + 1, now + rest_us)
            self._probes, self._probe_at = 0, now + rest_us
        self._arrange(actions, now)

    def check(self) -> None:
        """Assert what always holds; for tests."""
        assert self._base <= self._sent <= self._next
        assert len(self._kept) == self._next - self._base
        acked = [self._members[peer].acked for peer in self._grouped]
        assert self._base == min(acked, default=self._next), "keeps what somebody may lack"
        assert len(self._grouped) != 1, "one alone is served over its link"
        assert {*self._grouped, *self._direct} == {*self._members} <= {*self._audience}
        assert (self._look_at is None) == (self._base == self._next), "what is sent is watched"


_NO_GROUP = "the transport has no way to send to a group"
_NO_ANSWER = (
    "nobody answers on the cluster's multicast group: the network does not carry it, its MTU is "
    "too small, or the others run another strategy"
)
