"""A walk backward along the chains of a SKU's levels, which can be continued by a later request."""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from heapq import heappop, heappush
from operator import neg

from distinv.errors import StoreDamaged
from distinv.inventory.ledger.ledger_lines import Excerpt

_LEVEL_BYTES = 250
_SEQ_BYTES = 8


class Walk:
    """Collects the seqs of the commands up to `last` that moved a SKU, newest first.

    Invariant: once `unstarted` is empty, all those after `next_seq` have been found. Later commands
    cannot change that.
    """

    def __init__(self, last: int, heads: list[tuple[str, int]], salvaged: int) -> None:
        self.last = last
        self.unstarted = heads
        """The location and latest movement of each level that is not being followed yet."""
        self._levels = len(heads)
        self._salvaged = salvaged
        self._heads: list[tuple[int, str]] = []
        """A heap with the negated seq that each location visits next."""
        self.next_seq = 0
        """The seq to visit next, or 0 at the end. It mirrors the top of the heap."""
        self._found = array("q")

    @property
    def size_bytes(self) -> int:
        return _LEVEL_BYTES * self._levels + _SEQ_BYTES * len(self._found)

    def found(self, first: int, last: int) -> Sequence[int]:
        """Return the seqs found so far, from `last` down to `first`."""
        start = bisect_left(self._found, -last, key=neg)
        end = bisect_right(self._found, -first, key=neg)
        return self._found[start:end]

    def follow(self, location: str, seq: int) -> None:
        """Continue a level's chain at `seq`. A chain ends with 0."""
        if seq:
            heappush(self._heads, (-seq, location))
        self.next_seq = -self._heads[0][0] if self._heads else 0

    def visit(self, excerpt: Excerpt) -> None:
        """Follow the links of the command at `next_seq`."""
        seq = excerpt.seq
        links: dict[str, int] = {}
        for found in excerpt.lines:
            if found.is_movement:
                # A command may move a level twice. Only the first line links to an earlier command.
                links.setdefault(found.line.location, found.line.previous)
        # Where a link was lost, try each earlier command until the chain resumes.
        without_link = seq - 1 if seq < self._salvaged else 0
        while self.next_seq == seq:
            _, location = heappop(self._heads)
            previous = links.get(location, without_link)
            if previous >= seq:
                raise StoreDamaged(f"the ledger is damaged: cycle at seq {seq}")
            self.follow(location, previous)
        # A walk may start after `last`, at a sample or at a level's latest movement.
        if seq <= self.last:
            self._found.append(seq)

    def skip_missing(self, earlier: int) -> None:
        """Continue at the command before `next_seq`, whose own row is missing."""
        if self.next_seq >= self._salvaged:
            raise StoreDamaged(
                f"the ledger is damaged: a line links to seq {self.next_seq}, which is missing"
            )
        while self.next_seq > earlier:
            _, location = heappop(self._heads)
            self.follow(location, earlier)
