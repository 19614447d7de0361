"""Find the movements that happened between the parts of a stocktake line.

Invariant: the `CountParts` of an open line that is not superseded add up the movements between its
parts, in whatever order those were entered. A movement that has been corrected is none.

A shelf that was empty cannot have lost goods. Empty shelves at the start of a line therefore count
as parts only once goods have arrived between them and the first shelf with units.
"""

from collections import Counter
from collections.abc import Iterable

from msgspec.structs import replace

from distinv.inventory.apply.timeline import Count, LevelEvent, Timeline
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.protocol.outcomes import CountParts, PartTime
from distinv.inventory.state.cells import LevelCell


def measured(transaction: Transaction, cell: LevelCell, parts: CountParts) -> CountParts:
    """Return the parts with the movements between them. This never rejects the command."""
    earliest = _as_count(transaction, parts.earliest)
    events = _events_since(transaction, cell, earliest)
    if events is None:
        return with_unknown_movements(parts)
    first = _as_count(transaction, parts.first)
    if any(units > 0 for units in _movements_between(events, earliest, first)):
        parts = _with_empty_shelves(parts)
        first = earliest
    movements = _movements_between(events, first, _as_count(transaction, parts.last))
    left = -sum([units for units in movements if units < 0])
    arrived = sum([units for units in movements if units > 0])
    most = transaction.limits.level_max  # The sums must stay in a range that encodes.
    return replace(parts, left=min(left, most), arrived=min(arrived, most), is_unknown=False)


def with_unknown_movements(parts: CountParts) -> CountParts:
    """Return the parts of a line whose history cannot be read, so that anything may have moved."""
    return replace(_with_empty_shelves(parts), is_unknown=True)


def has_movement_between(
    transaction: Transaction, parts: CountParts, events: Iterable[LevelEvent]
) -> bool:
    """Return whether any of these events may be a movement between the parts."""
    earliest = _as_count(transaction, parts.earliest)
    last = _as_count(transaction, parts.last)
    return any(_may_lie_between(event, earliest, last) for event in events)


def is_being_recorded(transaction: Transaction, time: PartTime) -> bool:
    """Return whether a part belongs to the current operation, which has no effect yet."""
    return time.seq == transaction.seq and time.step > len(transaction.effects)


def _with_empty_shelves(parts: CountParts) -> CountParts:
    """Treat the empty shelves at the start of a line like any other part."""
    return replace(parts, first=parts.earliest)


def _as_count(transaction: Transaction, time: PartTime) -> Count:
    seq = time.seq
    if is_being_recorded(transaction, time):
        seq += 1  # The part follows the earlier operations of its command.
    return Count(time.time_us, seq, time.step, applied_seq=0)


def _events_since(
    transaction: Transaction, cell: LevelCell, count: Count
) -> list[LevelEvent] | None:
    """Return a level's events that were entered since a count, or None if they cannot be read."""
    events: list[LevelEvent] = []
    with Timeline.optional(transaction) as timeline:
        if timeline.is_exhausted:
            return None
        seq = cell.chain
        try:
            while seq and not timeline.is_before(seq, count):
                booking = timeline.booking_in_chain(cell, seq)
                events += timeline.events(booking, cell.key)
                seq = booking.lines[cell.key][0].row.previous
        except OperationRejected:
            return None
    return events


def _movements_between(events: Iterable[LevelEvent], start: Count, end: Count) -> list[int]:
    """Return the units that each command moved between two parts, after its corrections."""
    by_command: Counter[tuple[int, int]] = Counter()
    for event in events:
        if _may_lie_between(event, start, end):
            # A correction has the times of its mistake, so the two cancel each other.
            command = min([(time.time_us, time.command_seq) for time in event.times])
            by_command[command] += event.delta
    return list(by_command.values())


def _may_lie_between(event: LevelEvent, start: Count, end: Count) -> bool:
    if start == end or event.overwrites:  # A count or a `set_on_hand` moves no goods.
        return False
    may_follow_start = not all(time.is_in(start) for time in event.times)
    return may_follow_start and any(time.is_in(end) for time in event.times)
