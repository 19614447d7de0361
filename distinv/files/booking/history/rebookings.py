"""Rebookings, which carry an imported row to the other side of a count that has included it.

A delivery of 5 is booked as of 15:00, but a count of 12:00 turns out to include it. Its rebooking
is a pair of adjustments: +5 just before 12:00, and -5 at 15:00. A correction of the delivery takes
effect at 15:00 too, and would take 5 of the counted goods away. An undo therefore cancels as many
units of the rebooking as it corrects, in the same command.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from distinv.api.arguments import all_happened
from distinv.api.history.commands import PastCommand
from distinv.api.history.names import CORRECTION, Kind
from distinv.files.booking.history.marks import ImportMark, read_mark
from distinv.inventory.protocol.commands import Adjust, LineRow, Metadata, Operation
from distinv.inventory.protocol.level_key import LevelKey

_REFERENCE = "moved-before-count:"
"""The start of the adjustments' reference. The name of the booked span follows."""


def span_name(mark: ImportMark) -> str:
    """Return the name of the span of time in which a row's goods have moved."""
    return f"{mark.import_id}@{mark.document.since_us}"


def is_rebooking(reference: str | None) -> bool:
    """Return whether an adjustment with this reference books or cancels a rebooking."""
    return (reference or "").startswith(_REFERENCE)


def reference_of(span: str) -> str:
    """Return the reference of the adjustments that rebook the rows of a span."""
    return _REFERENCE + span


class Rebooking(NamedTuple):
    """The move of a span's rows at one level, from the time `moved_us` to `before_us`."""

    reference: str
    level: LevelKey
    before_us: int
    moved_us: int

    def adjustments(self, units: int) -> tuple[Adjust, Adjust]:
        """Return the increase and the decrease that rebook a change. Its opposite cancels them."""
        before = self._adjustment(units, self.before_us)
        moved = self._adjustment(-units, self.moved_us)
        return (before, moved) if units > 0 else (moved, before)

    def _adjustment(self, change: int, time_us: int) -> Adjust:
        sku, location = self.level
        about = Metadata(CORRECTION, self.reference, occurred=time_us)
        return Adjust((LineRow(sku, change),), location, about)


type Rebooked = dict[Rebooking, int]
"""The change of stock that each rebooking has carried before its count."""


def with_cancellations(correction: Operation, rebooked: Mapping[Rebooking, int]) -> list[Operation]:
    """Return the operations of a command that corrects rows, and cancels their rebookings."""
    pairs = [rebooking.adjustments(-units) for rebooking, units in rebooked.items()]
    # The correction comes between the two, so that it can use the units of either kind of row.
    increases = all_happened([increase for increase, _ in pairs], True)
    decreases = all_happened([decrease for _, decrease in pairs], True)
    return [*increases, correction, *decreases]


class _Cancellation(NamedTuple):
    """The rebookings that have ended with a correction of the command at `seq`."""

    seq: int
    rebooked: Rebooked


class Rebookings:
    """Follows the rebookings of some commands through the history."""

    def __init__(self) -> None:
        self._rows: dict[tuple[str, LevelKey], Counter[int]] = {}
        """The watched changes, by the reference that a rebooking would have, level and seq."""
        self._booked: Counter[tuple[int, LevelKey]] = Counter()
        """The whole change by each watched command, by seq and level."""
        self._latest_us: dict[int, int] = {}
        """The latest time at which a row of each watched command takes effect."""
        self._rebooked: dict[tuple[int, LevelKey], Rebooked] = {}
        """The rebookings that have not been cancelled, by the rows' seq and level."""
        self._cancellations: dict[int, _Cancellation] = {}
        """The cancellations by their own seq. The reversal of one has the opposite units."""

    def levels(self) -> list[LevelKey]:
        """Return the levels with a rebooking that has not been cancelled."""
        return [level for (_, level), rebooked in self._rebooked.items() if any(rebooked.values())]

    def watch(self, command: PastCommand) -> None:
        """Remember the rows of a command that may be corrected."""
        stated_us = [effect.about.occurred_at_us or 0 for effect in command.operations]
        self._latest_us[command.seq] = max([command.time_us, *stated_us])
        for effect in command.operations:
            mark = read_mark(effect.about.note)
            for line in effect.lines_outside_transit:
                level = line.sku, line.location
                self._booked[command.seq, level] += line.delta
                if mark.import_id:
                    place = reference_of(span_name(mark)), level
                    self._rows.setdefault(place, Counter())[command.seq] += line.delta

    def read(self, command: PastCommand) -> None:
        """Record the rebookings that a later command books or cancels."""
        if not self._rows:
            return
        reversed_seq = next((effect.reverses for effect in command.effects if effect.reverses), 0)
        rebooked = _rebookings_in(command)
        if earlier := self._cancellations.get(reversed_seq):
            self._cancel_opposite(command.seq, earlier.seq, earlier.rebooked)
        elif not reversed_seq:
            self._add(rebooked)
        elif rebooked:
            self._cancel_opposite(command.seq, reversed_seq, rebooked)

    def _add(self, rebooked: Iterable[Rebooking]) -> None:
        """Record new rebookings, each of which carries its span's rows from its own time on."""
        for rebooking in rebooked:
            rows = self._rows.get((rebooking.reference, rebooking.level), Counter())
            for seq, change in rows.items():
                if self._latest_us[seq] >= rebooking.moved_us:
                    self._rebooked.setdefault((seq, rebooking.level), {})[rebooking] = change

    def _cancel_opposite(self, own_seq: int, rows_seq: int, changes: Rebooked) -> None:
        cancelled = {rebooking: -units for rebooking, units in changes.items()}
        self._cancellations[own_seq] = _Cancellation(rows_seq, cancelled)
        self.assume_cancelled(rows_seq, cancelled)

    def assume_cancelled(self, seq: int, cancelled: Mapping[Rebooking, int]) -> None:
        """Record the cancellations that have accompanied a correction, or would in a dry run."""
        for rebooking, units in cancelled.items():
            rebooked = self._rebooked.get((seq, rebooking.level), {})
            if rebooking in rebooked:
                rebooked[rebooking] -= units

    def to_cancel(self, seq: int, level: LevelKey, units: int) -> Rebooked:
        """Return the rebookings that end if this many of a command's units are corrected."""
        booked = self._booked[seq, level]
        is_whole = units == abs(booked)
        cancelled = {}
        for rebooking, change in self._rebooked.get((seq, level), {}).items():
            if is_whole:  # All rows are corrected, whatever their signs.
                cancelled[rebooking] = change
            elif change * booked > 0:
                share = min(units, abs(change))
                cancelled[rebooking] = share if change > 0 else -share
                units -= share
        return {rebooking: change for rebooking, change in cancelled.items() if change}


def _rebookings_in(command: PastCommand) -> Rebooked:
    """Return a command's pairs of adjustments. A cancellation has the opposite of a row's sign."""
    pairs: defaultdict[tuple[str, LevelKey], dict[int, int]] = defaultdict(dict)
    for effect in command.effects:
        time_us = effect.about.occurred_at_us
        if effect.kind == Kind.ADJUST and time_us and is_rebooking(effect.about.reference):
            for line in effect.lines:
                pairs[effect.about.reference, (line.sku, line.location)][time_us] = line.delta
    return {
        Rebooking(reference, level, min(changes), max(changes)): changes[min(changes)]
        for (reference, level), changes in pairs.items()
    }
