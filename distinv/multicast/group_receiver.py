"""What one server hears of another one's stream: in order, without gaps, each segment once.

By which way a segment comes, from the group or over the link, makes no difference. What is
missing is asked for over the link after a short random time: if several miss the same, the first
two that ask make the sender repeat it to all, and the others need not ask any more.
"""

from __future__ import annotations

from random import Random

from distinv._util.reordering import Reordering
from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.multicast.api import Deliver, MulticastAction, Unicast
from distinv.multicast.frames import ACK, LAST, Frame, encode_frame, encode_ranges, ranges_of

ACKS_PER_WINDOW = 8
"""For what is larger than the window. Else the server's own acknowledgements tell enough, and
when they are late, the sender asks."""
_DOUBLINGS_MAX = 2
"""A gap is asked for at least every four `link_nak_us`: all that follows waits for it."""


def _size_of(frame: Frame) -> int:
    return len(frame.content)


class GroupReceiver:
    """One stream of one sender."""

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
        self._ask_at: int | None = None
        """Not later than the first of the gaps wants to be asked for."""
        self._ack_at: int | None = None
        self._unacknowledged = 0
        self._unacknowledged_bytes = 0
        self._message: list[bytes] = []
        """The beginning of a message whose end has not come."""
        self._message_bytes = 0
        self.broken = False
        """It sent a message that is too long: nothing more of this stream is believed."""

    def has(self, number: int) -> bool:
        """All below `number`."""
        return self._order.next >= number

    # --- what comes in ------------------------------------------------------------------------

    def on_segment(self, frame: Frame, now: int) -> list[MulticastAction]:
        """A segment of this stream."""
        order, number = self._order, frame.number
        offset = number - order.next
        if self.broken or not 0 <= offset < self._limits.link_window_fragments:
            return []
        if offset:
            known = order.known
            ask_at = now if number < known else self._some_time_after(now)
            order.keep(number, frame, ask_at)
            if order.known > known:
                self._miss(known, number, ask_at)
            return []
        actions: list[MulticastAction] = []
        if number == order.known:
            order.next = order.known = number + 1
            self._take(frame, actions)
        else:
            for segment in order.close_gap(frame):
                self._take(segment, actions)
            if not order.gaps:
                self._ask_at = None
        limits = self._limits
        if (
            self._unacknowledged * ACKS_PER_WINDOW >= limits.link_window_fragments
            or self._unacknowledged_bytes * ACKS_PER_WINDOW >= limits.link_window_bytes
        ):
            actions.append(self.acknowledge())
        return actions

    def on_announce(self, end: int, now: int, *, asked: bool) -> None:
        """Everything below `end` was sent, a while ago; the sender asks how far it is."""
        if self.broken:
            return
        order = self._order
        end = min(end, order.next + self._limits.link_window_fragments)
        if end > order.known:
            known, ask_at = order.known, self._some_time_after(now)
            order.reveal(end, ask_at)
            self._miss(known, end, ask_at)
        if asked and not order.gaps:
            # Others are asked, too, and need not answer at the same moment.
            soon = now + self._random.randrange(self._timing.link_ack_us)
            self._ack_at = soon if self._ack_at is None else min(self._ack_at, soon)

    def _some_time_after(self, now: int) -> int:
        """When to ask for what is missing: others may miss it, too."""
        spread_us = self._timing.link_ack_us
        return now + spread_us // 4 + self._random.randrange(spread_us)

    def _miss(self, first: int, end: int, ask_at: int) -> None:
        """Segments `first` .. `end - 1` are known to be missing from now on."""
        if first < end and (self._ask_at is None or ask_at < self._ask_at):
            self._ask_at = ask_at

    def _take(self, frame: Frame, actions: list[MulticastAction]) -> None:
        """The next segment in order."""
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
        """What waits is not delivered, and what is missing is not asked for."""
        self.broken = True
        self._order.give_up()
        self._ask_at = self._ack_at = None

    # --- what goes out ------------------------------------------------------------------------

    def acknowledge(self, kind: int = ACK, missing: bytes = b"") -> Unicast:
        """How far it has come."""
        self._ack_at = None
        self._unacknowledged = self._unacknowledged_bytes = 0
        return Unicast(self._source, encode_frame(kind, self.stream, self._order.next, missing))

    # --- time ---------------------------------------------------------------------------------

    def deadline(self) -> int | None:
        ask_at, ack_at = self._ask_at, self._ack_at
        if ask_at is None or ack_at is None:
            return ack_at if ask_at is None else ask_at
        return ask_at if ask_at < ack_at else ack_at

    def on_deadline(self, now: int) -> list[MulticastAction]:
        if self._ask_at is not None and self._ask_at <= now:
            ranges = self._take_due_gaps(now)
            if ranges:
                return [self.acknowledge(missing=encode_ranges(ranges))]
        if self._ack_at is not None and self._ack_at <= now:
            return [self.acknowledge()]
        return []

    def _take_due_gaps(self, now: int) -> list[tuple[int, int]]:
        """What to ask for now: with the gaps that are due those that were never asked for."""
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
        self._ask_at = max(now + 1, min(gap.ask_at for gap in gaps.values()))
        return ranges

    def check(self) -> None:
        """Assert what always holds; for tests."""
        self._order.check()
        assert bool(self._order.gaps) == (self._ask_at is not None), "what is missing is asked for"
