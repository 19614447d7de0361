"""The results that a search for a reference keeps for later pages; see `ledger_references`."""

from __future__ import annotations

from bisect import bisect_left, bisect_right

_SEQ_BYTES = 40


class Findings:
    """The reversals that may inherit one reference.

    Invariant: in the ranges that have been searched, every command that inherits the reference is
    listed here or in the reference index. New commands and archiving cannot change that.
    """

    def __init__(self) -> None:
        self._reversals: list[int] = []
        self._edges: list[int] = []
        """The first seq of each searched range and the seq after its last, in ascending order."""
        self.first_use = 0
        """A seq before which no command has the reference, or 0 until that is known."""
        self.followed_to = 0
        self.followed_as_of = 0
        """The commands up to `followed_to` have all their reversals up to this seq listed."""

    @property
    def size_bytes(self) -> int:
        return _SEQ_BYTES * (len(self._reversals) + len(self._edges))

    def add(self, first: int, last: int, reversals: set[int]) -> None:
        """Record the search of a range. `reversals` may include later ones."""
        if reversals:
            self._reversals = sorted(reversals.union(self._reversals))
        start = bisect_left(self._edges, first)
        end = bisect_right(self._edges, last + 1)
        edges = []
        if start % 2 == 0:  # Otherwise, an earlier range reaches this one.
            edges.append(first)
        if end % 2 == 0:
            edges.append(last + 1)
        self._edges[start:end] = edges

    def reversals(self, first: int, last: int) -> list[int]:
        seqs = self._reversals
        return seqs[bisect_left(seqs, first) : bisect_right(seqs, last)]

    def is_searched(self, seq: int) -> bool:
        return bisect_right(self._edges, seq) % 2 == 1

    def split(self, first: int, last: int) -> list[tuple[int, int]]:
        """Divide a range into parts that have been searched either completely or not at all."""
        inner = self._edges[bisect_right(self._edges, first) : bisect_right(self._edges, last)]
        lasts = [edge - 1 for edge in inner]
        return list(zip([first, *inner], [*lasts, last]))
