"""Numbers that a restored cluster never issues.

The history that a restore replaces went on after the backup, and applications remember its seqs,
reservation ids and stocktake ids. If these were issued again, an old cart could commit somebody
else's reservation. So a restored cluster skips them, and can recognize them as lost.

Nobody knows how far the lost history went, nor whether other restores were tried before. The clock
bounds all of them: numbering resumes where a cluster would be that had issued numbers at a high
rate since `_EPOCH_US`.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

SKIPS_SINCE = 3
"""The protocol since which servers honour skips."""
_EPOCH_US = 1_767_225_600_000_000
"""2026-01-01, in UTC."""
_PER_SECOND = 10_000, 250, 10
"""Seqs, reservations and stocktakes. Partitions have room for reservation ids until 2152."""
_FALLBACK = 1_000_000
"""So many are skipped if the store is already beyond the clock, which must then be wrong."""
_MARGIN = 1_000
"""The last skipped seqs do not count as lost: callers count back from a seq that they know."""


class Skip(msgspec.Struct, frozen=True, array_like=True):
    """One restore. New seqs and ids are greater than the last three fields."""

    after_seq: int
    """The last seq of the backup."""
    seq: int
    reservation: int
    count: int


def with_skip(
    skips: Sequence[Skip], seq: int, reservation: int, count: int, now_us: int
) -> tuple[Skip, ...]:
    """The skips after one more restore, of a store whose last numbers are given."""
    lasts = max([seq, *[each.seq for each in skips]]), reservation, count
    by_clock = [rate * (now_us - _EPOCH_US) // 1_000_000 for rate in _PER_SECOND]
    ends = [end if end > last else last + _FALLBACK for last, end in zip(lasts, by_clock)]
    new = Skip(seq, ends[0] + _MARGIN, ends[1], ends[2])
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
