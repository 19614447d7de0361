"""Values that describe what happened at a stock level, and when.

Things are not always entered in the order in which they happened. Each value therefore has both a
time and a place in the log, which decides between equal times. That place is the seq of a command
and a *step*, which is the position of an operation in its command, counted from 1.
"""

from math import inf
from typing import NamedTuple, TypeAlias

from attrs import frozen


class Occurrence(NamedTuple):
    """When a movement or a physical count happened, as a place in the log and by the clock.

    The default for both is infinity, which precedes nothing.
    """

    seq: float = inf
    time_us: float = inf
    step: int = 0
    """The operation that entered a count."""

    @property
    def is_dated(self) -> bool:
        """False for a plain `set_on_hand`."""
        return self.seq != 0

    def precedes(self, count: Occurrence) -> bool:
        """Return whether this was entered before a count, or is dated before it."""
        return self.seq < count.seq or self.time_us < count.time_us


NOW = Occurrence()
"""The occurrence of a movement that happens as it is booked, and so precedes no count."""
UNDATED = Occurrence(seq=0)
"""The occurrence of a new quantity that is not a physical count."""


class LineParts(NamedTuple):
    """When the parts of a stocktake line were counted, and what moved between them."""

    earliest: Occurrence
    first: Occurrence
    """The first part that is not passed over as an empty shelf."""
    last: Occurrence
    left: int = 0
    arrived: int = 0
    is_unknown: bool = False


class AppliedCount(NamedTuple):
    applied_seq: int
    """The command that applied the count. A stocktake line is recorded by an earlier command."""
    occurrence: Occurrence


AppliedCounts: TypeAlias = tuple[AppliedCount, ...]


class Instant(NamedTuple):
    """When an event happened, followed by the command and operation that entered it."""

    time_us: float
    seq: float
    step: float
    is_late: bool = False
    """Whether a count that was entered earlier can have seen the event."""
    count_step: float = inf
    """For the instant of a count, the operation that recorded the count."""


class Count(NamedTuple):
    """A physical count of one level. Counts compare by the order in which they happened."""

    time_us: float
    seq: float
    step: int
    applied_seq: int
    quantity: int = 0

    @classmethod
    def of(cls, occurrence: Occurrence, applied_seq: int, quantity: int = 0) -> Count:
        return cls(occurrence.time_us, occurrence.seq, occurrence.step, applied_seq, quantity)

    @property
    def when(self) -> tuple[float, float]:
        """The time and the command, which the counts of several operations can share."""
        return self.time_us, self.seq

    @property
    def rank(self) -> tuple[float, float, int, int]:
        """The place among the level's counts. The highest is the latest."""
        return self.time_us, self.seq, self.step, self.applied_seq


class Correction(NamedTuple):
    """A link from an event to the mistaken command that it corrects."""

    mistake_seq: int
    entered: Instant
    has_counts: bool
    """Whether the mistaken command applied or withdrew counts."""


@frozen
class Event:
    """A movement or a count of one level, which happened at one of its `instants`."""

    delta: int
    instants: tuple[Instant, ...]
    overwrites: int = 0
    """1 for a count or another `set_on_hand`, -1 for its reversal, and 0 for a movement."""
    count: Count | None = None
    corrects: tuple[Correction, ...] = ()
    """The corrected command, followed by any commands that it corrected itself."""

    @property
    def is_overwrite(self) -> bool:
        return self.overwrites > 0

    @property
    def undoes_overwrite(self) -> bool:
        return self.overwrites < 0


class Booking(NamedTuple):
    """The events of one command at a level, with the stock and counts from before."""

    time_us: int
    seq: int
    net_before: int
    counts_before: AppliedCounts
    events: tuple[Event, ...] = ()
