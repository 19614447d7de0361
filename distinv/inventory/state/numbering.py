"""Ranges of seqs and ids that a restored cluster skips.

The original cluster kept issuing seqs, reservation ids and stocktake ids after the backup was made.
Applications may still remember those numbers. If the restored cluster issued them again, an old
shopping cart could commit another customer's reservation. The restored cluster therefore skips
these numbers, and reports them as lost.

The backup does not show how many numbers were issued after it, whether by the original cluster or
by previously restored clusters. The clock provides an upper bound: numbering resumes at the value
that a very busy cluster would have reached by running since `_EPOCH_US`.
"""

from collections.abc import Sequence

import msgspec

_EPOCH_US = 1_767_225_600_000_000
"""Midnight UTC on 2026-01-01."""
_PER_SECOND = 10_000, 250, 10
"""Upper estimates of how many seqs, reservation ids and stocktake ids a cluster issues per second.

Higher rates would use up the ids sooner. With these rates, a partitioned inventory has enough
reservation ids until the year 2152.
"""
_FALLBACK = 1_000_000
"""Number of seqs or ids to skip when a wrong clock makes the time-based estimate too low."""
_MARGIN = 1_000
"""Number of seqs at the end of a skipped range that are not reported as lost.

Callers often request recent history from a position such as `seq - 100`. Right after a restore,
that position is in the skipped range, and would be reported as lost without this margin.
"""


class SkippedRange(msgspec.Struct, frozen=True, array_like=True):
    """The range of numbers skipped by one restore.

    `seq`, `reservation` and `count` are the highest skipped seq, reservation id and stocktake id.
    """

    after_seq: int
    """The last seq of the backup."""
    seq: int
    reservation: int
    count: int


def with_skipped_range(
    skipped_ranges: Sequence[SkippedRange], seq: int, reservation: int, count: int, now_us: int
) -> tuple[SkippedRange, ...]:
    """Return `skipped_ranges` plus the range that a new restore must skip.

    `seq`, `reservation` and `count` are the last numbers that the store issued.
    """
    lasts = max([seq, *[each.seq for each in skipped_ranges]]), reservation, count
    by_clock = [rate * (now_us - _EPOCH_US) // 1_000_000 for rate in _PER_SECOND]
    ends = [end if end > last else last + _FALLBACK for last, end in zip(lasts, by_clock)]
    new = SkippedRange(seq, ends[0] + _MARGIN, ends[1], ends[2])
    return (*[each for each in skipped_ranges if each.after_seq < seq], new)


def is_lost(skipped_ranges: Sequence[SkippedRange], seq: int) -> bool:
    """Return whether `seq` was lost when the cluster was restored from a backup."""
    return any(each.after_seq < seq <= each.seq - _MARGIN for each in skipped_ranges)


def count_back(skipped_ranges: Sequence[SkippedRange], seq: int, commands: int) -> int:
    """Count back `commands` commands from `seq`, and return the resulting seq (at least 0).

    Seqs that a restore skipped are not counted.
    """
    earlier = seq - commands
    for each in reversed(skipped_ranges):
        if earlier <= each.seq < seq:
            earlier -= each.seq - each.after_seq
    return max(0, earlier)
