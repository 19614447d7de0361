"""The count rule in the reference model.

A level is its latest valid count, plus the movements that happened after that count. The order in
which they were entered does not matter. A count is valid unless it has been reversed.

`on_shelf` states this rule over a level's whole history. The store reads back only as far as it
must, and rejects a command rather than guess. `_find_base` predicts these rejections, and the
figure from which the store continues after a plain `set_on_hand`. The store's
limit on the length of a history is not modelled.
"""

from collections.abc import Mapping, Sequence
from math import inf
from typing import NamedTuple

from distinv.testing.reference.counting import count_line, expecting, revise_open_lines, superseded
from distinv.testing.reference.history import Seen, happened_after, has_seen, readable
from distinv.testing.reference.parts import is_between, measured
from distinv.testing.reference.quantities import LevelKey
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.state import State
from distinv.testing.reference.timeline import (
    AppliedCount,
    AppliedCounts,
    Booking,
    Count,
    Event,
    Instant,
    LineParts,
    Occurrence,
)


class Outcome(NamedTuple):
    """The effect of new events on a level."""

    events: Sequence[Event]
    delta: int
    """The change in the net stock."""
    counts: AppliedCounts
    """The level's applied counts afterwards."""
    is_overwritten: bool = False
    """Whether a `set_on_hand` that is not a count has followed, which makes `delta` meaningless."""
    base_seq: int = 0
    """The level was recomputed from the commands after this seq."""


class _Base(NamedTuple):
    """A past figure of a level, from which its present stock can be computed."""

    net: int
    counts: AppliedCounts
    """The counts on which the figure is based."""
    events: list[Event]
    """The events that were entered since, including the new ones."""
    unread: Sequence[Booking]


# --- the rule ---------------------------------------------------------------------------------


def on_shelf(state: State, key: LevelKey, new: Sequence[Event]) -> int | None:
    """Return the latest valid count plus the later movements, with `new` added to the history.

    Return None if this rule does not determine the level.
    """
    events: list[Event] = []
    for booking in state.bookings.get(key, ()):
        events += booking.events
    events += new
    count = _latest_valid_count(events)
    net = count.quantity if count else 0
    for event in events:
        seen = has_seen(state, key, count, event)
        if seen is Seen.YES:
            continue
        if seen is Seen.UNCERTAIN:
            return None
        if event.is_overwrite or event.undoes_overwrite:
            return None  # A plain `set_on_hand` is neither a count nor a movement.
        net += event.delta
    return net


def _latest_valid_count(events: Sequence[Event]) -> Count | None:
    withdrawn_seqs = _withdrawn_seqs(events)
    latest = None
    for event in events:
        count = event.count
        if count is None or not event.is_overwrite or count.applied_seq in withdrawn_seqs:
            continue
        if latest is None or count.rank >= latest.rank:  # The one entered last wins a tie.
            latest = count
    return latest


def _withdrawn_seqs(events: Sequence[Event]) -> set[int]:
    """Return the commands whose counts end up reversed. Reversing the reversal restores them."""
    seqs: set[int] = set()
    for event in events:
        if event.count is None:
            continue
        if event.undoes_overwrite:
            seqs.add(event.count.applied_seq)
        else:
            seqs.discard(event.count.applied_seq)
    return seqs


def events_after(
    state: State, key: LevelKey, count: Count | None, events: Sequence[Event]
) -> list[Event]:
    """Return the events that a count does not contain, or reject if that is uncertain."""
    later = []
    for event in events:
        seen = has_seen(state, key, count, event)
        if seen is Seen.UNCERTAIN:
            raise Rejection("rejected")
        if seen is Seen.NO:
            later.append(event)
    return later


# --- the history that the store can read ------------------------------------------------------


def _find_base(state: State, key: LevelKey, new: Sequence[Event]) -> _Base:
    """Go back through a level's history to the newest figure that new events leave valid.

    That figure is a past net stock, or the quantity of the latest valid count. Reject the command
    if the search needs history that is archived or in another unit.
    """
    sku, _ = key
    unread = list(state.bookings.get(key, ()))
    events = list(new)
    net = state.net(key)
    counts = state.applied_counts.get(key, ())
    while not _is_still_valid(state, key, last_of(counts), events):
        latest = _latest_valid_count(events)
        if latest is not None and happened_after(state, latest, unread):
            return _Base(latest.quantity, _only(latest), events, unread)
        if not unread:
            return _Base(net, (), events, unread)  # The level has no valid count at all.
        booking = unread.pop()
        if booking.seq <= state.archived_to or not state.has_kept_unit(sku, booking.seq):
            raise Rejection("rejected")
        booked = [readable(state, event) for event in booking.events]
        events = booked + events
        net = booking.net_before
        if any(event.count for event in booked):
            counts = booking.counts_before
    return _Base(net, counts, events, unread)


def _is_still_valid(
    state: State, key: LevelKey, base_count: Count | None, since: Sequence[Event]
) -> bool:
    """Return whether a figure that is based on `base_count` survives the events since."""
    latest = _latest_valid_count(since)
    withdrawn = _withdrawn_older_counts(since)
    if base_count is None:
        return latest is None and not withdrawn
    if base_count.applied_seq in _withdrawn_seqs(since):
        return False
    undone_overwrites = [event for event in since if event.undoes_overwrite]
    for event in events_after(state, key, base_count, undone_overwrites):
        if event.instants[0].seq <= base_count.applied_seq:
            return False  # A `set_on_hand` that is now undone kept the count from taking effect.
    return latest is None or latest.rank < base_count.rank


def _withdrawn_older_counts(events: Sequence[Event]) -> list[Count]:
    """Return the counts that were applied before these events, and are withdrawn by one of them."""
    first_mentions: dict[Count, Event] = {}
    for event in events:
        if event.count is not None:
            first_mentions.setdefault(event.count, event)
    return [count for count, event in first_mentions.items() if event.undoes_overwrite]


# --- a level's applied counts -----------------------------------------------------------------


def last_of(counts: AppliedCounts) -> Count | None:
    """Return the count that was applied last, without its quantity."""
    if not counts:
        return None
    last = counts[-1]
    return Count.of(last.occurrence, last.applied_seq)


def is_seen_by_any_count(state: State, key: LevelKey, event: Event) -> bool:
    """Return whether a level's last count or one of its open lines may contain an event."""
    sku, location = key
    counts = [last_of(state.applied_counts.get(key, ()))]
    for stocktake in matching(state.open_rows("counts"), location=location):
        if matching(stocktake["lines"], sku=sku, superseded=False):
            counts.append(Count.of(state.recordings[stocktake["id"], sku].occurrence, 0))
    return any(has_seen(state, key, count, event) is not Seen.NO for count in counts)


def _only(count: Count) -> AppliedCounts:
    """Return the applied counts of a level that is based on this count alone."""
    occurrence = Occurrence(count.seq, count.time_us, step=count.step)
    return (AppliedCount(count.applied_seq, occurrence),)


# --- applying the rule ------------------------------------------------------------------------


def outcome(state: State, key: LevelKey, new: Sequence[Event]) -> Outcome:
    """Return the effect that new events would have on a level, without changing anything."""
    base = _find_base(state, key, new)
    later = events_after(state, key, last_of(base.counts), base.events)
    net = on_shelf(state, key, new)
    if net is None:
        net = base.net + sum(event.delta for event in later)
    has_read_history = len(base.events) > len(new)
    overwrites_in_force = sum(event.overwrites for event in later)
    is_overwritten = has_read_history and overwrites_in_force > 0
    base_seq = base.unread[-1].seq if base.unread else 0
    return Outcome(new, net - state.net(key), base.counts, is_overwritten, base_seq)


def compared(state: State, key: LevelKey, line: Row, occurrence: Occurrence) -> Row:
    """Return a counted line whose variance is the change that applying it now would make.

    The line is superseded if a later count or a plain `set_on_hand` has replaced its figure.
    """
    sku, _ = key
    count = Count.of(occurrence, state.seq, line["counted"])
    if count.seq == state.seq:
        if count.time_us == state.time_us:  # Nothing has happened since the count.
            return count_line(sku, count.quantity, expected=state.net(key))
        count = count._replace(seq=count.seq + 1)  # It follows its command's earlier operations.
    trial = outcome(state, key, [Event(0, (), overwrites=1, count=count)])
    if trial.is_overwritten or trial.counts != _only(count):
        return superseded(line)
    return count_line(sku, count.quantity, expected=count.quantity - trial.delta)


def applied(state: State, key: LevelKey, line: Row, occurrence: Occurrence) -> Outcome:
    """Return the effect of applying a counted line, without changing anything."""
    delta = 0 if line["superseded"] else line["variance"]
    counts = state.applied_counts.get(key, ())
    # A plain `set_on_hand` is undated.
    if not occurrence.is_dated:
        return Outcome([Event(delta, (state.instant(),), overwrites=1)], delta, counts)
    count = Count.of(occurrence, state.seq, line["counted"])
    instant = Instant(count.time_us, count.seq, step=inf, is_late=True, count_step=count.step)
    events = [Event(delta, (instant,), overwrites=1, count=count)]
    # The store trusts the line's variance. The model prefers the rule, which tests that trust.
    net = on_shelf(state, key, events)
    if net is not None:
        delta = net - state.net(key)
    # A line that only a plain `set_on_hand` has superseded is still the level's latest count.
    last = last_of(counts)
    if not line["superseded"] or last is None or count > last:
        counts = _only(count)
    return Outcome(events, delta, counts)


def settle(state: State, outcomes: Mapping[LevelKey, Outcome]) -> None:
    """Store the latest counts, and revise the lines of open stocktakes, after a booking."""
    for key, level_outcome in outcomes.items():
        state.applied_counts[key] = level_outcome.counts

    def revise(key: LevelKey, line: Row, occurrence: Occurrence) -> Row:
        if key not in outcomes:
            return line
        return _revised_line(state, key, line, occurrence, outcomes[key])

    def revise_parts(key: LevelKey, line: Row, parts: LineParts) -> LineParts:
        if key not in outcomes:
            return parts
        if line["superseded"] or is_between(state, key, parts, outcomes[key].events):
            return measured(state, key, parts)
        return parts

    revise_open_lines(state, revise, revise_parts, with_superseded=True)


def _revised_line(
    state: State, key: LevelKey, line: Row, occurrence: Occurrence, booked: Outcome
) -> Row:
    """Return an open stocktake line as it must be after a count or correction of its level."""
    count = Count.of(occurrence, applied_seq=0)
    last = last_of(booked.counts)
    if last is not None and count < last:
        return superseded(line)
    if line["superseded"]:
        if occurrence.is_dated and any(event.undoes_overwrite for event in booked.events):
            return compared(state, key, line, occurrence)  # The newer figure may be gone now.
        return line
    if state.about["kind"] == "apply_count":
        return expecting(line, booked.delta)  # A variance is no movement, even if it is undated.
    later = events_after(state, key, count, booked.events)
    if any(event.is_overwrite for event in later):
        return superseded(line)
    # The variance keeps the movements after the line's count, and offsets the rest of the change.
    return expecting(line, booked.delta - sum(event.delta for event in later))
