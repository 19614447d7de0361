"""Putting a numbered stream in order: segments that came early, and those that are missing."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Generic, TypeVar

import msgspec

Segment = TypeVar("Segment")


class Gap(msgspec.Struct):
    """A segment that exists and has not arrived."""

    ask_at: int
    """When to ask for it, the next time."""
    asked: int = 0


class Reordering(Generic[Segment]):
    """Invariant: each of the segments `next` .. `known - 1` is in one of `early` and `gaps`, and
    the numbers of `gaps` ascend.

    While nothing is missing, `next` is `known`, and whoever takes the next segment counts both up.
    """

    __slots__ = ("_bytes_max", "_size_of", "early", "early_bytes", "gaps", "known", "next")

    def __init__(self, first: int, size_of: Callable[[Segment], int], bytes_max: int) -> None:
        self.next = first
        """The segment that comes next in order."""
        self.known = first
        """All below it exist."""
        self.early: dict[int, Segment] = {}
        """What came before an earlier one."""
        self.early_bytes = 0
        self.gaps: dict[int, Gap] = {}
        self._size_of = size_of
        self._bytes_max = bytes_max

    def keep(self, number: int, segment: Segment, ask_at: int) -> None:
        """A segment has come before an earlier one: keep it, if there is room. Whatever it reveals
        to be missing is to be asked for at `ask_at`."""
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
        """All below `end` exist: what has not come of them is missing."""
        for number in range(self.known, end):
            self.gaps[number] = Gap(ask_at)
        self.known = max(self.known, end)

    def close_gap(self, segment: Segment) -> Iterator[Segment]:
        """The next segment, which was missing, has come: it, and those that waited for it."""
        del self.gaps[self.next]
        self.next += 1
        yield segment
        while self.next in self.early:
            segment = self.early.pop(self.next)
            self.early_bytes -= self._size_of(segment)
            self.next += 1
            yield segment

    def give_up(self) -> None:
        """Nothing more is kept or missed."""
        self.early, self.early_bytes, self.gaps = {}, 0, {}
        self.known = self.next

    def check(self) -> None:
        """Assert what always holds; for tests."""
        assert [*self.gaps] == sorted(self.gaps)
        assert sorted([*self.gaps, *self.early]) == [*range(self.next, self.known)]
        assert self.next not in self.early, "it could be taken"
        assert self.early_bytes == sum(map(self._size_of, self.early.values()))
        assert self.early_bytes <= self._bytes_max
