"""A reordering buffer for numbered segments, which tracks early and missing ones."""

from collections.abc import Callable, Iterator

import msgspec


class Gap(msgspec.Struct):
    """A segment that was sent but has not arrived."""

    ask_at: int
    """Time of the next request to retransmit the segment."""
    asked: int = 0


class Reordering[Segment]:
    """Buffers out-of-order segments and tracks the gaps between them.

    Invariant: every segment from `next` to `known - 1` is either buffered (in `early`) or missing
    (in `gaps`). The keys of `gaps` are in ascending order.

    If there are no gaps, `next` equals `known`. The caller then consumes segments directly, and
    increments both numbers.
    """

    __slots__ = ("_bytes_max", "_size_of", "early", "early_bytes", "gaps", "known", "next")

    def __init__(self, first: int, size_of: Callable[[Segment], int], bytes_max: int) -> None:
        self.next = first
        """Number of the next segment to deliver."""
        self.known = first
        """All segments below this number are known to have been sent."""
        self.early: dict[int, Segment] = {}
        """Segments that arrived out of order, by number."""
        self.early_bytes = 0
        self.gaps: dict[int, Gap] = {}
        self._size_of = size_of
        self._bytes_max = bytes_max

    def keep(self, number: int, segment: Segment, ask_at: int) -> None:
        """Buffer an out-of-order segment, if there is space.

        If earlier segments turn out to be missing, they will be requested at the time `ask_at`.
        """
        size = self._size_of(segment)
        if number in self.early or self.early_bytes + size > self._bytes_max:
            return
        self.early[number] = segment
        self.early_bytes += size
        if number < self.known:
            del self.gaps[number]
        else:
            self.reveal(number, ask_at)
            self.known = number + 1

    def reveal(self, end: int, ask_at: int) -> None:
        """Record that the peer has sent all segments below `end`.

        Segments that have not arrived are marked as missing.
        """
        for number in range(self.known, end):
            self.gaps[number] = Gap(ask_at)
        self.known = max(self.known, end)

    def close_gap(self, segment: Segment) -> Iterator[Segment]:
        """Fill the first gap with `segment`, and yield all segments that can now be delivered in
        order.
        """
        del self.gaps[self.next]
        self.next += 1
        yield segment
        while self.next in self.early:
            segment = self.early.pop(self.next)
            self.early_bytes -= self._size_of(segment)
            self.next += 1
            yield segment

    def give_up(self) -> None:
        """Discard all buffered segments and gaps."""
        self.early, self.early_bytes, self.gaps = {}, 0, {}
        self.known = self.next

    def check(self) -> None:
        """Assert the invariants (used by tests)."""
        assert [*self.gaps] == sorted(self.gaps)
        assert sorted([*self.gaps, *self.early]) == [*range(self.next, self.known)]
        assert self.next not in self.early, (
            "the next segment should have been delivered, but it is still in the buffer"
        )
        assert self.early_bytes == sum(map(self._size_of, self.early.values()))
        assert self.early_bytes <= self._bytes_max
