"""Overwrites, and the corrections that they absorb from protocol 10 on.

An overwrite sets a level without being a count. Only the importer and older clients send one.
"""

from collections.abc import Sequence

from distinv.testing.reference import allowances
from distinv.testing.reference.history import readable
from distinv.testing.reference.quantities import LevelKey
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.rows import matching
from distinv.testing.reference.shelf import Outcome, events_after, last_of
from distinv.testing.reference.state import State
from distinv.testing.reference.timeline import Event


def with_overwrites(
    state: State, key: LevelKey, seq: int, mistakes: Sequence[Event], outcome: Outcome
) -> Outcome:
    """Return the outcome of correcting the `mistakes` of the command at `seq`."""
    if any(event.count for event in outcome.events):
        _check_recount(state, key, outcome)
        return outcome
    overwrite_seqs = [_origin(event) for event in mistakes if event.overwrites and not event.count]
    if not outcome.delta and not overwrite_seqs:
        return outcome
    origins: list[float] = [seq]
    if _is_offset_reversal(state, key, seq):
        origins = [instant.seq for event in outcome.events for instant in event.instants]
    last = _last_overwrite(state, key)
    if min(origins) < last < max(origins):
        raise Rejection("rejected")
    if min(origins) < last:
        return outcome._replace(delta=0, is_overwritten=False)
    if overwrite_seqs:
        released = _released(state, key, outcome, min(overwrite_seqs))
        return outcome._replace(delta=outcome.delta + released)
    return outcome


def check_not_overwritten(state: State, key: LevelKey, seq: int) -> None:
    """Reject if a level has been overwritten since the command at `seq`."""
    if _last_overwrite(state, key) > seq:
        raise Rejection("rejected")


def _released(state: State, key: LevelKey, outcome: Outcome, overwrite_seq: float) -> int:
    """Return the change by the corrections that an overwrite stops or starts to absorb."""
    count = last_of(outcome.counts)
    is_counted_since = count is not None and count.applied_seq >= overwrite_seq
    corrections = _offset_corrections(state, key, overwrite_seq)
    if not is_counted_since:
        corrections = events_after(state, key, count, corrections)
    before = _last_overwrite(state, key)
    after = _last_overwrite(state, key, outcome.events)
    affected = [
        event
        for event in corrections
        if (_origin(event) < before) != (_origin(event) < after) and _origin(event) != overwrite_seq
    ]
    if not _has_effect(affected):
        return 0
    if is_counted_since or any(event.overwrites for event in affected):
        raise Rejection("rejected")
    units = sum(event.delta for event in affected)
    return units if after < before else -units


def _check_recount(state: State, key: LevelKey, outcome: Outcome) -> None:
    """Reject if the level was recomputed from a history with absorbed corrections."""
    last = _last_overwrite(state, key)
    corrections = _offset_corrections(state, key, outcome.base_seq)
    uncounted = events_after(state, key, last_of(outcome.counts), corrections)
    if _has_effect([event for event in uncounted if _origin(event) < last]):
        raise Rejection("rejected")


def _last_overwrite(state: State, key: LevelKey, new: Sequence[Event] = ()) -> int:
    """Return the seq of the newest overwrite that is not archived or wholly corrected, or 0."""
    bookings = state.bookings.get(key, ())
    events = [*[event for booking in bookings for event in booking.events], *new]
    for booking in reversed(bookings):
        own = [event for event in booking.events if _origin(event) == booking.seq]
        is_overwrite = any(event.overwrites and not event.count for event in own)
        if not is_overwrite or booking.seq <= state.archived_to:
            continue
        related = [event for event in events if _origin(event) == booking.seq]
        is_withdrawn = sum(event.overwrites for event in related if not event.count) <= 0
        if _has_effect(own):
            is_used_up = not _has_effect(related)
        else:
            is_used_up = bool(allowances.completed_by(state, booking.seq))
        if not is_withdrawn and not is_used_up:
            return booking.seq
    return 0


def _offset_corrections(state: State, key: LevelKey, after: float) -> list[Event]:
    """Return the corrections after a seq that did not move the stock as they were booked."""
    corrections = []
    for booking in state.bookings.get(key, ()):
        if booking.seq > after and _is_offset_reversal(state, key, booking.seq):
            events = [readable(state, event) for event in booking.events]
            corrections += [event for event in events if _origin(event) < booking.seq]
    return [event for event in corrections if not event.count]


def _is_offset_reversal(state: State, key: LevelKey, seq: int) -> bool:
    effects = state.effects if seq == state.seq else state.history[seq]
    sku, location = key
    kinds = {entry["kind"] for entry in matching(effects.entries, sku=sku, location=location)}
    return {"reverse", "already_counted"} <= kinds


def _origin(event: Event) -> float:
    """Return the seq of the command that entered an event, or the mistake that it corrects."""
    return min(instant.seq for instant in event.instants)


def _has_effect(events: Sequence[Event]) -> bool:
    """Return whether the events of any one origin add up to a change."""
    totals: dict[float, int] = {}
    for event in events:
        totals[_origin(event)] = totals.get(_origin(event), 0) + event.delta
    return any(totals.values())
