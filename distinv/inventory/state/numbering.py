"""Ranges of seqs and ids that a restored cluster skips.

The original cluster kept running after the backup, and applications still remember the seqs,
reservation ids and stocktake ids that it issued. If they were issued again, an old shopping cart
could commit another customer's reservation. A restored cluster therefore skips these numbers, and
recognizes them as lost.

The length of the lost history is unknown, and there may have been earlier restore attempts. The
clock gives an upper bound for all of them: numbering resumes at the value that a cluster would have
reached by issuing numbers at a high rate since `_EPOCH_US`.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

SKIPS_SINCE = 3
"""The protocol version that introduced skips."""
_EPOCH_US = 1_767_225_600_000_000
"""Midnight UTC on 2026-01-01."""
_PER_SECOND = 10_000, 250, 10
"""Assumed number of seqs, reservation ids and stocktake ids issued per second.

At these rates, the reservation ids of a partitioned inventory last until the year 2152.
"""
_FALLBACK = 1_000_000
"""Amount to skip if the store is already past the clock-based bound, which implies a bad clock."""
_MARGIN = 1_000
"""Number of seqs at the end of a skipped range that are not treated as lost.

Callers may arrive at these seqs by counting back from a seq that they know.
"""


class Skip(msgspec.Struct, frozen=True, array_like=True):
    """The range of numbers skipped by one restore.

    New seqs, reservation ids and stocktake ids start above `seq`, `reservation` and `count`.
    """

    after_seq: int
    """The last seq of the backup."""
    seq: int
    reservation: int
    count: int


def with_skip(
    skips: Sequence[Skip], seq: int, reservation: int, count: int, now_us: int
) -> tuple[Skip, ...]:
    """Return `skips` with a range added for a new restore, given the store's last seq and ids."""
    lasts = max([seq, *[each.seq for each in skips]]), reservation, count
    by_clock = [rate * (now_us - _EPOCH_US) // 1_000_000 for rate in _PER_SECOND]
    ends = [end if end > last else last + _FALLBACK for last, end in zip(lasts, by_clock)]
    new = Skip(seq, ends[0] + _MARGIN, ends[1], ends[2])
    return (*[each for each in skips if each.after_seq < seq], new)


def is_lost(skips: Sequence[Skip], seq: int) -> bool:
    """Return whether this seq can only have been issued by a replaced history."""
    return any(each.after_seq < seq <= each.seq - _MARGIN for each in skips)


def count_back(skips: Sequence[Skip], seq: int, commands: int) -> int:
    """Return the seq that is `commands` commands before `seq`, but at least 0."""
    earlier = seq - commands
    for each in reversed(skips):
        if earlier <= each.seq < seq:
            earlier -= each.seq - each.after_seq
    return max(0, earlier)
