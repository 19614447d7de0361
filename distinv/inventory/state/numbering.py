"""Numbers that a restored cluster never issues.

The history that a restore replaces went on after the backup, and applications remember its seqs,
reservation ids and stocktake ids. If these were issued again, an old cart could commit somebody
else's reservation. So a restored cluster skips them, and can recognize them as lost.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

SKIPS_SINCE = 3
"""The protocol since which servers honour skips."""
SKIPPED_MIN = 1_000_000
SKIPPED_PER_SECOND = 100
"""Of the backup's age. So a second restore of one backup also skips what the first has issued."""
_MARGIN = 1_000
"""The last skipped seqs do not count as lost: callers count back from a seq that they know."""


class Skip(msgspec.Struct, frozen=True, array_like=True):
    """One restore. New seqs and ids are greater than the last three fields."""

    after_seq: int
    """The last seq of the backup."""
    seq: int
    reservation: int
    count: int


NO_SKIP = Skip(0, 0, 0, 0)


def with_skip(
    skips: Sequence[Skip], seq: int, reservation: int, count: int, age_us: int
) -> tuple[Skip, ...]:
    """The skips after one more restore, of a store whose last numbers are given."""
    size = SKIPPED_MIN + SKIPPED_PER_SECOND * max(0, age_us) // 1_000_000
    last_seq = max([seq, *[each.seq for each in skips]])
    new = Skip(seq, last_seq + size + _MARGIN, reservation + size, count + size)
    return (*[each for each in skips if each.after_seq < seq], new)


def is_lost(skips: Sequence[Skip], seq: int) -> bool:
    """Whether only a replaced history can have issued this seq."""
    return any(each.after_seq < seq <= each.seq - _MARGIN for each in skips)


def count_back(skips: Sequence[Skip], seq: int, commands: int) -> int:
    """The seq that lies so many commands before `seq`; at least 0."""
    earlier = seq - commands
    for each in reversed(skips):
        if earlier <= each.seq < seq:
            earlier -= each.seq - each.after_seq
    return max(0, earlier)
