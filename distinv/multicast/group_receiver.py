"""Receives another server's stream, and delivers each segment once, in order and without gaps.

Segments are treated alike whether they arrive from the group or over the link. A missing segment is
requested over the link after a short random delay. Once two servers have requested the same
segment, the sender retransmits it to the whole group, which saves any other servers from requesting
it.
"""

from random import Random

from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.multicast.api import Deliver, MulticastAction, Unicast
from distinv.multicast.frames import ACK, LAST, Frame, encode_frame, encode_ranges, ranges_of
from distinv.wire.reorder_buffer import Reordering

ACKS_PER_WINDOW = 8
"""Number of acknowledgements that a receiver sends per window.

These acknowledgements matter only for very large messages, which would otherwise stall the window.
For ordinary messages, the sender can rely on the acknowledgements of log entries.
"""
_DOUBLINGS_MAX = 2
"""Maximum number of times that the delay between retransmission requests doubles.

The delay starts at `link_nak_us`. It must stay short, because a missing segment blocks all later
segments.
"""


def _size_of(frame: Frame) -> int:
    return len(frame.content)


class GroupReceiver:
    """Receiver of one stream from one sender."""

    def __init__(
        self,
        source: NodeId,
        stream: int,
        first: int,
        random: Random,
        timing: Timing,
        limits: Limits,
    ) -> None:
        self.stream = stream
        self._source = source
        self._random = random
        self._timing = timing
        self._limits = limits
        self._order = Reordering[Frame](first, _size_of, 2 * limits.link_window_bytes)
        self._request_at: int | None = None
        """Time of the next check for missing segments. No request is due before this time."""
        self._ack_at: int | None = None
        self._unacknowledged = 0
        self._unacknowledged_bytes = 0
        self._message: list[bytes] = []
        """The segments of a message that is not complete yet."""
        self._message_bytes = 0
        self.broken = False
        """Whether the stream is ignored because a message exceeded the size limit."""

    def has(self, number: int) -> bool:
        """Return whether all segments below `number` have arrived."""
        return self._order.next >= number

    # --- input --------------------------------------------------------------------------------

    def on_segment(self, frame: Frame, now: int) -> list[MulticastAction]:
        """Handle a segment of this stream."""
        order, number = self._order, frame.number
        offset = number - order.next
        if self.broken or not 0 <= offset < self._limits.link_window_fragments:
            return []
        if offset:
            known = order.known
            ask_at = now if number < known else self._request_time(now)
            order.keep(number, frame, ask_at)
            if order.known > known:
                self._schedule_request(known, number, ask_at)
            return []
        actions: list[MulticastAction] = []
        if number == order.known:
            order.next = order.known = number + 1
            self._take(frame, actions)
        else:
            for segment in order.close_gap(frame):
                self._take(segment, actions)
            if not order.gaps:
                self._request_at = None
        limits = self._limits
        if (
            self._unacknowledged * ACKS_PER_WINDOW >= limits.link_window_fragments
            or self._unacknowledged_bytes * ACKS_PER_WINDOW >= limits.link_window_bytes
        ):
            actions.append(self.acknowledge())
        return actions

    def on_announce(self, end: int, now: int, *, asked: bool) -> None:
        """Handle an announcement that all segments below `end` have been sent.

        If `asked` is true, the sender wants an acknowledgement.
        """
        if self.broken:
            return
        order = self._order
        end = min(end, order.next + self._limits.link_window_fragments)
        if end > order.known:
            known, ask_at = order.known, self._request_time(now)
            order.reveal(end, ask_at)
            self._schedule_request(known, end, ask_at)
        if asked and not order.gaps:
            # Add a random delay, so that the polled servers do not all respond at once.
            soon = now + self._random.randrange(self._timing.link_ack_us)
            self._ack_at = soon if self._ack_at is None else min(self._ack_at, soon)

    def _request_time(self, now: int) -> int:
        """Return a random time at which to request missing segments.

        The randomness keeps servers that miss the same segments from all requesting them at once.
        """
        spread_us = self._timing.link_ack_us
        return now + spread_us // 4 + self._random.randrange(spread_us)

    def _schedule_request(self, first: int, end: int, ask_at: int) -> None:
        """Schedule a request for the newly missing segments `first` .. `end - 1`."""
        if first < end and (self._request_at is None or ask_at < self._request_at):
            self._request_at = ask_at

    def _take(self, frame: Frame, actions: list[MulticastAction]) -> None:
        """Consume the next segment in order, and deliver its message if it is complete."""
        self._unacknowledged += 1
        self._unacknowledged_bytes += len(frame.content)
        if frame.kind == LAST and not self._message:
            actions.append(Deliver(self._source, frame.content))
            return
        self._message.append(frame.content)
        self._message_bytes += len(frame.content)
        if self._message_bytes > self._limits.message_bytes:
            self._break()
        elif frame.kind != LAST:
            return
        else:
            actions.append(Deliver(self._source, b"".join(self._message)))
        self._message, self._message_bytes = [], 0

    def _break(self) -> None:
        """Abandon the stream, and stop delivering and requesting its segments."""
        self.broken = True
        self._order.give_up()
        self._request_at = self._ack_at = None

    # --- output -------------------------------------------------------------------------------

    def acknowledge(self, kind: int = ACK, missing: bytes = b"") -> Unicast:
        """Return an acknowledgement of all segments received in order so far."""
        self._ack_at = None
        self._unacknowledged = self._unacknowledged_bytes = 0
        return Unicast(self._source, encode_frame(kind, self.stream, self._order.next, missing))

    # --- time ---------------------------------------------------------------------------------

    def deadline(self) -> int | None:
        ask_at, ack_at = self._request_at, self._ack_at
        if ask_at is None or ack_at is None:
            return ack_at if ask_at is None else ask_at
        return ask_at if ask_at < ack_at else ack_at

    def on_deadline(self, now: int) -> list[MulticastAction]:
        if self._request_at is not None and self._request_at <= now:
            ranges = self._take_due_gaps(now)
            if ranges:
                return [self.acknowledge(missing=encode_ranges(ranges))]
        if self._ack_at is not None and self._ack_at <= now:
            return [self.acknowledge()]
        return []

    def _take_due_gaps(self, now: int) -> list[tuple[int, int]]:
        """Return the ranges to request: the gaps whose retry is due, and those that have never been
        requested.
        """
        gaps = self._order.gaps
        missing: list[int] = []
        if any(gap.ask_at <= now for gap in gaps.values()):
            missing = [number for number, gap in gaps.items() if not gap.asked or gap.ask_at <= now]
        ranges = ranges_of(missing)
        for number in missing[: sum(count for _, count in ranges)]:
            gap = gaps[number]
            wait_us = self._timing.link_nak_us << min(gap.asked, _DOUBLINGS_MAX)
            gap.ask_at = now + wait_us * 3 // 4 + self._random.randrange(wait_us // 2)
            gap.asked += 1
        self._request_at = max(now + 1, min(gap.ask_at for gap in gaps.values()))
        return ranges

    def check(self) -> None:
        """Assert the invariants; used by tests."""
        self._order.check()
        assert bool(self._order.gaps) == (self._request_at is not None), (
            "a retransmission request must be scheduled if and only if segments are missing"
        )
