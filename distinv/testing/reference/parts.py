"""Stocktake lines that were counted in parts, in the reference model.

A line is *uncertain* if goods moved between its first and its last part. Empty shelves at its start
are parts only if goods arrived before the first shelf with units was counted.
"""

from collections import Counter
from collections.abc import Sequence

from distinv.testing.reference.history import Seen, happened_after, has_seen, readable
from distinv.testing.reference.quantities import LevelKey
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.rows import Row
from distinv.testing.reference.state import State
from distinv.testing.reference.timeline import Count, Event, LineParts, Occurrence


def measured(
    state: State, key: LevelKey, parts: LineParts, new: Occurrence | None = None
) -> LineParts:
    """Return the parts with the movements between them. `new` is a part that is being added."""

    def as_count(part: Occurrence) -> Count:
        count = Count.of(part, applied_seq=0)
        # A new part follows its command's earlier operations.
        return count._replace(seq=count.seq + 1) if part == new else count

    earliest = as_count(parts.earliest)
    events = _events_since(state, key, earliest)
    if events is None:
        return unknown(parts)
    early = _moved(state, key, events, earliest, as_count(parts.first))
    if any(units > 0 for units in early):
        parts = parts._replace(first=parts.earliest)
    moved = _moved(state, key, events, as_count(parts.first), as_count(parts.last))
    left = sum(-units for units in moved if units < 0)
    return parts._replace(left=left, arrived=sum(moved) + left, is_unknown=False)


def unknown(parts: LineParts) -> LineParts:
    """Return the parts of a line whose history the store cannot read."""
    return parts._replace(first=parts.earliest, is_unknown=True)


def is_between(state: State, key: LevelKey, parts: LineParts, events: Sequence[Event]) -> bool:
    """Return whether any of the events may be a movement between the parts."""
    earliest = Count.of(parts.earliest, applied_seq=0)
    return bool(_moved(state, key, events, earliest, Count.of(parts.last, applied_seq=0)))


def with_parts(state: State, count: int, line: Row, parts: LineParts | None) -> Row:
    """Store the parts of a line, and return the line as it shows them."""
    recording = state.recordings[count, line["sku"]]
    state.recordings[count, line["sku"]] = recording._replace(parts=parts)
    if parts is None or line["superseded"]:
        return line | {"uncertain": False, "left_between": 0, "arrived_between": 0}
    return line | {
        "uncertain": bool(parts.left or parts.arrived or parts.is_unknown),
        "left_between": parts.left,
        "arrived_between": parts.arrived,
    }


def _events_since(state: State, key: LevelKey, count: Count) -> list[Event] | None:
    """Return the events that were entered since a count, or None if the store lacks some."""
    unread = list(state.bookings.get(key, ()))
    events: list[Event] = []
    while not happened_after(state, count, unread):
        booking = unread.pop()
        if booking.seq <= state.archived_to:
            return None
        try:
            events += [readable(state, event) for event in booking.events]
        except Rejection:
            return None
    return events


def _moved(
    state: State, key: LevelKey, events: Sequence[Event], start: Count, end: Count
) -> list[int]:
    """Return the net units of each command, with its corrections, between two counts."""
    units: Counter[tuple[float, float]] = Counter()
    for event in events:
        if start == end or event.overwrites:
            continue
        if has_seen(state, key, start, event) is Seen.YES:
            continue
        if has_seen(state, key, end, event) is not Seen.NO:
            units[min((instant.time_us, instant.seq) for instant in event.instants)] += event.delta
    return list(units.values())
