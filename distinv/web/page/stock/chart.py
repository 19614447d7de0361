"""The chart of an item's stock, with each movement at the time at which it happened."""

from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import NamedTuple

from distinv.api.history.names import COUNT, RETURNED
from distinv.model import LedgerEntry, Level
from distinv.web.page.frame.entry_facts import happened_at


class CountMarker(NamedTuple):
    """A count on the curve."""

    x: float
    y: float
    at: datetime


class Curve(NamedTuple):
    """Chart of an item's total stock over time: the units on hand, minus any shortfall."""

    path: str
    """SVG path data for a 100 by 100 view box."""
    lowest: int
    highest: int
    start: datetime
    end: datetime
    zero: float
    """The y coordinate of a stock of 0."""
    counts: list[CountMarker]


class _Step(NamedTuple):
    """A place on the time axis. Both halves of a transfer share one, and so cancel out."""

    at: datetime
    seq: int


def curve_of(
    entries: Sequence[LedgerEntry], levels: Sequence[Level], *, has_older: bool = False
) -> Curve:
    """Build the chart from ledger entries. `entries` is sorted newest first and is never empty.

    `levels` supplies the stock at locations that the entries do not mention, and the shortfalls.
    They must have been read before the entries. `has_older` says that entries were left out.
    """
    timeline = _Timeline(entries[::-1])
    changes = timeline.changes()
    steps = sorted(changes)
    if has_older:  # The stock around an earlier step depends on the missing entries.
        known_since = min(happened_at(entries[-1]), steps[-1].at)
        steps = [step for step in steps if step.at >= known_since]
    totals = [_stock_after(entries, levels) - sum(changes[step] for step in steps)]
    for step in steps:
        totals.append(totals[-1] + changes[step])
    if not has_older:
        _backdate_openings(totals, steps, timeline.openings)
    start = steps[0].at
    end = steps[-1].at
    bottom = min(0, *totals)
    span = max(0, *totals) - bottom or 1

    def y_of(quantity: int) -> float:
        return round(100 - 100 * (quantity - bottom) / span, 1)

    path = f"M0 {y_of(totals[0])}"
    counted = {step for step, _location in timeline.counts}
    marks = []
    for step, after in zip(steps, totals[1:], strict=True):
        x = 2 + 96 * ((step.at - start) / (end - start)) if end > start else 2
        path += f"H{x:.2f}V{y_of(after)}"
        if step in counted:
            marks.append(CountMarker(round(x, 2), y_of(after), step.at))
    return Curve(f"{path}H100", min(totals), max(totals), start, end, y_of(0), marks)


def _backdate_openings(totals: list[int], steps: list[_Step], openings: dict[str, _Step]) -> None:
    """Start the curve with a location's first stock if older sales, entered later, needed it.

    A shop enters its stock first, and then imports past sales. The goods were there all along.
    `totals[n]` is the stock before `steps[n]`.
    """
    before = totals[0]
    for index, opening in enumerate(steps):
        units = totals[index + 1] - totals[index]
        if units <= 0 or opening not in openings.values():
            continue
        earlier = zip(steps[:index], totals[1:], strict=False)
        if any(step.seq > opening.seq and after < 0 for step, after in earlier):
            for position in range(index + 1):
                totals[position] += units
    if totals[0] != before:
        steps.insert(0, _Step(steps[0].at, 0))
        totals.insert(0, before)


class _Timeline:
    """Places entries so that the curve passes through each count, and ends at today's stock."""

    def __init__(self, oldest_first: Sequence[LedgerEntry]) -> None:
        self._entries = oldest_first
        self._steps: dict[tuple[int, str], _Step] = {}
        """The step of each command so far, by seq and location."""
        self.counts: set[tuple[_Step, str]] = set()
        """The step and the location of each count that has not been undone."""
        self._undone: set[tuple[_Step, str]] = set()
        self.openings: dict[str, _Step] = {}
        """The step of each location's first entry."""

    def changes(self) -> Counter[_Step]:
        changes: Counter[_Step] = Counter()
        unabsorbed: Counter[_Step] = Counter()
        for entry in self._entries:
            booking = _Step(entry.at, entry.seq)
            if entry.kind == "already_counted":
                unabsorbed[booking] += entry.delta
            elif entry.kind != "shortfall":
                step = self._place(entry)
                self.openings.setdefault(entry.location, step)
                changes[step] += entry.delta
                if count := min(self._counts_after(step, entry.location), default=None):
                    # The count contains the movement. If no "already counted" entry cancels it,
                    # the books changed anyway when it was entered.
                    changes[count] -= entry.delta
                    unabsorbed[booking] += entry.delta
        changes.update({step: units for step, units in unabsorbed.items() if units})
        return changes or Counter({booking: 0})

    def _place(self, entry: LedgerEntry) -> _Step:
        step = _Step(happened_at(entry), entry.seq)
        is_return = entry.reason == RETURNED or entry.breakdown.get(RETURNED, 0) > 0
        if entry.reverses and not is_return:  # The mistake never happened on the shelf.
            step = self._steps.get((entry.reverses, entry.location), step)
            count = step, entry.location
            if count in self.counts:
                self.counts.remove(count)
                self._undone.add(count)
            elif count in self._undone:
                self.counts.add(count)
        elif entry.kind == "apply_count" or (entry.kind, entry.reason) == ("set_on_hand", COUNT):
            self.counts.add((step, entry.location))
        self._steps[entry.seq, entry.location] = step
        return step

    def _counts_after(self, step: _Step, location: str) -> Iterator[_Step]:
        return (count for count, place in self.counts if place == location and count > step)


def _stock_after(entries: Sequence[LedgerEntry], levels: Sequence[Level]) -> int:
    """Return the total stock after the entries, some of which may be newer than the levels."""
    on_hand = {level.location: level.on_hand for level in levels}
    on_hand |= {entry.location: entry.on_hand_after for entry in reversed(entries)}
    versions = {level.location: level.version for level in levels}
    shortfall = sum(level.shortfall for level in levels)
    for entry in entries:
        if entry.kind == "shortfall" and entry.seq > versions.get(entry.location, 0):
            shortfall += entry.delta
    return sum(on_hand.values()) - shortfall
