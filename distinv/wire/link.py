"""The reliable FIFO link between two processes: one class for each direction, without I/O.

A link carries a stream of messages (see `stream`) cut into numbered segments: many small
messages share one, a large one takes many, and a segment is the unit of repair. The receiver
puts segments in order, names those that are missing (NAK) and acknowledges all below a number
(cumulatively). The sender keeps what is not acknowledged, within a fixed window of segments and
bytes.

What repairs what:

- a lost segment in the middle: three later datagrams, or `link_nak_us`, and it is asked for
  again, then with back-off and jitter;
- a lost last segment: a sender that fell silent sends it again and announces how far it has
  sent (a tail loss probe, RFC 8985, section 7);
- a lost announcement or acknowledgement: the sender's time-out (RFC 6298), which sends the
  oldest segment again and halves the byte window; acknowledgements widen it again step by step.

A stream belongs to an *epoch*, numbered upwards by the sending process and never used twice.
A sender that gives up what it has queued goes on under the next epoch from segment 0. A
receiver never goes back to an earlier epoch, so nothing of an abandoned stream arrives late.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from random import Random

import msgspec
from attrs import frozen

from distinv._util.reordering import Reordering
from distinv.config import Limits, Timing
from distinv.wire.events import Stats
from distinv.wire.frame import (
    DATA_BYTES,
    RANGES_MAX,
    SPEAKS,
    Ack,
    Announce,
    Data,
    encode_ack,
    encode_announce,
    encode_data,
    encode_refuse,
    room_after,
)
from distinv.wire.stream import StreamReader, StreamWriter

WINDOW_FLOOR_SEGMENTS = 4
"""The byte window never shrinks below this."""
_BACKOFF_DOUBLINGS_MAX = 2
"""A gap is asked for at least every four `link_nak_us`: all that follows waits for it."""
_TIMEOUT_DOUBLINGS_MAX = 10
"""By then the wait has long reached its ceiling."""
_WINDOW_STEP_PART = 16
"""A halved window is whole again after eight acknowledgements."""
_SLIVER_PART = 4
"""A segment of less than a quarter waits for the next datagram, unless it is all there is."""


NEVER = 1 << 62
"""Later than every time."""


def jittered(random: Random, duration_us: int) -> int:
    """Between three and five quarters of a duration, so that peers do not act in step."""
    return duration_us * 3 // 4 + random.randrange(duration_us // 2 + 1)


@frozen
class LinkContext:
    """What all links of a process share."""

    timing: Timing
    limits: Limits
    random: Random
    segment_bytes: int
    """The largest payload of one Data chunk."""
    next_epoch: Callable[[], int]
    """Counts upwards over all peers, so that no epoch comes twice, even when a peer was forgotten
    and came back."""
    stats: Stats
    speaks: tuple[int, int] = SPEAKS


class _Segment(msgspec.Struct):
    payload: bytes
    sent_at: int
    repeated: bool = False


class LinkSender:
    """The sending direction.

    A user pushes messages; whoever packs datagrams takes chunks at every flush. Invariant:
    segments `_base` .. `_base + len(_flight) - 1` are sent and not acknowledged.
    """

    def __init__(self, epoch: int, context: LinkContext) -> None:
        self.epoch = epoch
        self._segment_bytes = context.segment_bytes
        self._timing = context.timing
        self._limits = context.limits
        self._random = context.random
        self._stats = context.stats
        self._stream = StreamWriter(self._limits.link_queue_bytes)
        """What waits behind the window."""
        self.push = self._stream.push
        """Queue a message; False when the queue has no room for it."""
        self._base = 0
        self._flight: deque[_Segment] = deque()
        self._flight_bytes = 0
        self._window_bytes = self._limits.link_window_bytes
        self._repairs: dict[int, None] = {}
        """Segments to send again, in the order they were asked for."""
        self._repair_at = 0
        """Not before this time: after a whole window of repetitions comes a pause."""
        self._announce = False
        self._probe_at = NEVER
        self._timeout_at = NEVER
        self.wake_at = NEVER
        """When it next has something to do, by what was sent and acknowledged; 0: chunks may be
        ready. What is pushed does not show here."""
        self._doublings = 0
        self._smoothed_us = 0
        self._variance_us = 0

    @property
    def _next(self) -> int:
        return self._base + len(self._flight)

    @property
    def idle(self) -> bool:
        """Everything pushed has been acknowledged."""
        return not self._stream.waiting_bytes and not self._flight

    @property
    def repairing(self) -> bool:
        """Segments are taken for lost, and wait to be sent again."""
        return bool(self._repairs)

    @property
    def timeouts(self) -> int:
        """Time-outs in a row, since something was last acknowledged."""
        return self._doublings

    # --- what goes out ----------------------------------------------------------------------

    def announce(self) -> None:
        """Say how far this epoch has got, at the next flush."""
        self._announce = True

    def take_chunks(self, room: int, room_bytes: int, now: int) -> list[bytes]:
        """What is to be sent now, cut so that it fills datagrams.

        The first one has `room` bytes left, and each after it `room_bytes`, which is at least
        `segment_bytes + DATA_BYTES`.
        """
        chunks: list[bytes] = []
        if self._announce or self._repairs:
            chunks = self._take_repeated(now)
            room = room_after(chunks, room, room_bytes)
        stream, flight, segment_bytes = self._stream, self._flight, self._segment_bytes
        seq = first = self._base + len(flight)
        end = self._base + self._limits.link_window_fragments
        while (size := stream.waiting_bytes) and seq < end:
            if size > segment_bytes:
                size = segment_bytes
            if self._flight_bytes + size > self._window_bytes:
                break
            rest = room - DATA_BYTES
            if size > rest:
                if rest < segment_bytes // _SLIVER_PART:
                    room = room_bytes
                else:
                    size = rest
            payload = stream.cut(size)
            chunks.append(encode_data(self.epoch, seq, payload))
            room -= DATA_BYTES + size
            flight.append(_Segment(payload, now))
            self._flight_bytes += size
            seq += 1
        if seq > first:
            self._probe_at = now + max(self._timing.link_nak_us, 2 * self._smoothed_us)
            if self._timeout_at == NEVER:
                self._arm_timeout(now)
        self.wake_at = min(self._timeout_at, self._probe_at)
        if self._repairs:
            self.wake_at = min(self.wake_at, self._repair_at)
        return chunks

    def _take_repeated(self, now: int) -> list[bytes]:
        chunks: list[bytes] = []
        if self._announce:
            self._announce = False
            chunks.append(encode_announce(self.epoch, self._next))
        budget = self._window_bytes if self._repair_at <= now else 0
        while self._repairs and budget > 0:
            seq = next(iter(self._repairs))
            del self._repairs[seq]
            segment = self._flight[seq - self._base]
            segment.sent_at = now
            segment.repeated = True
            self._stats.repaired_segments += 1
            chunks.append(encode_data(self.epoch, seq, segment.payload))
            budget -= len(segment.payload)
            if budget <= 0:
                self._repair_at = now + self._timing.link_ack_us
        return chunks

    # --- what comes in ----------------------------------------------------------------------

    def on_ack(self, ack: Ack, now: int) -> None:
        if ack.epoch != self.epoch:
            # It still waits for an abandoned stream: tell it.
            if ack.epoch < self.epoch:
                self._announce = True
                self.wake_at = 0
            return
        if not self._base <= ack.next_seq <= self._base + len(self._flight):
            return  # overtaken by a later one, or of something never sent
        if ack.next_seq > self._base:
            self._acknowledge(ack.next_seq, now)
        for first, count in ack.missing:
            self._repeat(first, count, now)
        if self._flight:
            # The receiver lives, and asks for what it misses.
            self._arm_timeout(now)
        else:
            self._timeout_at = self._probe_at = NEVER
        unsent = self._announce or self._repairs or self._stream.waiting_bytes
        self.wake_at = 0 if unsent else min(self._timeout_at, self._probe_at)

    def _acknowledge(self, next_seq: int, now: int) -> None:
        self._doublings = 0
        repeated = False
        while self._base < next_seq:
            segment = self._flight.popleft()
            self._flight_bytes -= len(segment.payload)
            self._repairs.pop(self._base, None)
            self._base += 1
            repeated |= segment.repeated
        # Karn's rule: of a repetition one cannot tell which copy was answered. Nor of what
        # waited behind one.
        if not repeated:
            sample_us = now - segment.sent_at
            if self._smoothed_us:
                self._variance_us += (abs(sample_us - self._smoothed_us) - self._variance_us) // 4
                self._smoothed_us += (sample_us - self._smoothed_us) // 8
            else:
                self._smoothed_us, self._variance_us = sample_us, sample_us // 2
        whole_bytes = self._limits.link_window_bytes
        if self._window_bytes < whole_bytes:
            step_bytes = max(whole_bytes // _WINDOW_STEP_PART, self._segment_bytes)
            self._window_bytes = min(self._window_bytes + step_bytes, whole_bytes)

    def _repeat(self, first: int, count: int, now: int) -> None:
        # A repetition that can still be under way is not repeated.
        settled = now - max(self._timing.link_nak_us // 2, self._smoothed_us)
        for seq in range(max(first, self._base), min(first + count, self._next)):
            segment = self._flight[seq - self._base]
            if not segment.repeated or segment.sent_at <= settled:
                self._repairs[seq] = None

    # --- time -------------------------------------------------------------------------------

    def on_deadline(self, now: int) -> None:
        if self._timeout_at <= now:
            self._time_out(now)
        elif self._probe_at <= now:
            self._probe_at = NEVER
            self._announce = True
            # Most often just the last one was lost: that saves a round trip.
            self._repairs[self._next - 1] = None

    def _time_out(self, now: int) -> None:
        self._stats.timeouts += 1
        self._probe_at = NEVER
        self._announce = True
        self._repairs[self._base] = None
        self._window_bytes = max(
            self._window_bytes // 2, WINDOW_FLOOR_SEGMENTS * self._segment_bytes
        )
        self._doublings = min(self._doublings + 1, _TIMEOUT_DOUBLINGS_MAX)
        self._arm_timeout(now)

    def _arm_timeout(self, now: int) -> None:
        first_us = max(self._timing.link_retransmit_us, self._smoothed_us + 4 * self._variance_us)
        wait_us = min(first_us << self._doublings, self._timing.link_retransmit_ceiling_us)
        self._timeout_at = now + jittered(self._random, wait_us)

    def check(self) -> None:
        """Assert what always holds; for tests."""
        assert self._flight_bytes == sum(len(segment.payload) for segment in self._flight)
        assert self._flight_bytes <= self._limits.link_window_bytes
        assert len(self._flight) <= self._limits.link_window_fragments
        assert all(self._base <= seq < self._next for seq in self._repairs)
        assert bool(self._flight) == (self._timeout_at < NEVER), "what is sent is watched"


class LinkReceiver:
    """The receiving direction of one epoch."""

    def __init__(self, epoch: int, context: LinkContext) -> None:
        self.epoch = epoch
        self._timing = context.timing
        self._limits = context.limits
        self._random = context.random
        self._stats = context.stats
        self._order = Reordering[bytes](0, len, self._limits.link_reorder_bytes)
        self._unasked: deque[tuple[int, int]] = deque()
        """Gaps revealed lately: (segment, number of the datagram that revealed it)."""
        self._datagrams = 0
        self.ask_at = NEVER
        """When to ask for what is missing."""
        self.ack_at = NEVER
        """When to acknowledge what has arrived since the last time; it may go with other chunks
        before."""
        self._unacknowledged_bytes = 0
        self._stream = StreamReader(self._limits.message_bytes)

    # --- what comes in ----------------------------------------------------------------------

    def on_data(self, data: Data, now: int, bodies: list[bytes]) -> None:
        """Take one segment; messages that became complete are appended to `bodies`."""
        seq, payload = data.seq, data.payload
        self._unacknowledged_bytes += len(payload)
        # Not so late that the sender waits with a full window.
        at_once = self._unacknowledged_bytes * 4 >= self._limits.link_window_bytes
        ack_at = now if at_once else now + self._timing.link_ack_us
        if ack_at < self.ack_at:
            self.ack_at = ack_at
        order, stream = self._order, self._stream
        offset = seq - order.next
        if stream.broken or not 0 <= offset < self._limits.link_window_fragments:
            return
        if offset:
            known, ask_at = order.known, now + self._timing.link_nak_us
            order.keep(seq, payload, ask_at)
            if order.known > known:
                self._miss(known, seq, ask_at)
            return
        if order.known == seq:
            order.next = order.known = seq + 1
            stream.feed(payload, bodies)
            return
        for segment in order.close_gap(payload):
            stream.feed(segment, bodies)
        if not order.gaps:
            self.ask_at = NEVER
            self._unasked.clear()

    def on_announce(self, announce: Announce, now: int) -> None:
        """The sender fell silent: what has not arrived by now is lost."""
        self.ack_at = now
        order = self._order
        known, end = order.known, order.next + self._limits.link_window_fragments
        order.reveal(min(announce.next_seq, end), now)
        self._miss(known, order.known, now)

    def _miss(self, first: int, end: int, ask_at: int) -> None:
        """Segments `first` .. `end - 1` are known to be missing from now on."""
        if first < end:
            self._unasked.extend([(seq, self._datagrams) for seq in range(first, end)])
            self.ask_at = min(self.ask_at, ask_at)

    def end_datagram(self, now: int) -> None:
        """A datagram with data has been taken: the third one after a gap makes it a loss.

        Only while there are gaps, which is when `ask_at` is set.
        """
        self._datagrams += 1
        while self._unasked and self._unasked[0][1] + 3 <= self._datagrams:
            seq, _ = self._unasked.popleft()
            gap = self._order.gaps.get(seq)
            if gap is not None and not gap.asked:
                gap.ask_at = self.ask_at = now

    # --- what goes out ----------------------------------------------------------------------

    def take_ack(self, now: int) -> bytes:
        """The acknowledgement chunk, with the gaps that should be filled now."""
        self.ack_at = NEVER
        self._unacknowledged_bytes = 0
        if self._stream.broken:
            self.ask_at = NEVER
            return encode_refuse(self.epoch)
        missing = self._ask(now) if self.ask_at <= now else ()
        return encode_ack(self.epoch, self._order.next, missing)

    def _ask(self, now: int) -> list[tuple[int, int]]:
        ranges: list[tuple[int, int]] = []
        # Gaps asked for together are due together, and what is nearly due goes along: a peer that
        # never fills a thousand gaps must not cost a datagram for each.
        again_at: dict[int, int] = {}
        soon = now + self._timing.link_ack_us
        for seq, gap in self._order.gaps.items():
            if gap.ask_at > (soon if gap.asked else now):
                continue
            first, count = ranges[-1] if ranges else (seq, 0)
            if ranges and first + count == seq:
                ranges[-1] = (first, count + 1)
            elif len(ranges) < RANGES_MAX:
                ranges.append((seq, 1))
            else:
                break  # the rest stays due
            doublings = min(gap.asked, _BACKOFF_DOUBLINGS_MAX)
            if doublings not in again_at:
                wait_us = self._timing.link_nak_us << doublings
                again_at[doublings] = now + jittered(self._random, wait_us)
            gap.ask_at = again_at[doublings]
            gap.asked += 1
            self._stats.asked_segments += 1
        self.ask_at = min(gap.ask_at for gap in self._order.gaps.values())
        return ranges

    def check(self) -> None:
        """Assert what always holds; for tests."""
        order = self._order
        order.check()
        assert order.known - order.next <= self._limits.link_window_fragments
        assert bool(order.gaps) == (self.ask_at < NEVER) or self._stream.broken
