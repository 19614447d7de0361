"""The count rule of protocol 4 in the reference model.

`on_shelf` states the rule over a level's whole history. `_needed` predicts when the store must
refuse, and the figure from which it continues if the history has not always followed the rule.
The store's limit on the length of a history is not modelled.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf
from typing import NamedTuple

from distinv.testing.reference.counting import (
    count_line,
    expecting,
    revise_open_lines,
    superseded,
    without_last,
)
from distinv.testing.reference.state import (
    AppliedCounts,
    Count,
    Event,
    Instant,
    LevelKey,
    Moment,
    Rejection,
    Row,
    State,
)
from distinv.wire.versions import Since


class Outcome(NamedTuple):
    """The effect of new events on a level."""

    events: Sequence[Event]
    delta: int
    counts: AppliedCounts
    is_overwritten: bool = False


def on_shelf(state: State, key: LevelKey, new: Sequence[Event]) -> int | None:
    """Return the latest valid count plus the later movements, or None if that is not the level."""
    bookings = state.bookings.get(key, ())
    events = [*(event for each in bookings for event in each.events), *new]
    count = _latest(events)
    later = [each for each in events if False in _seen(state, key, count, each)]
    is_old = any(each.protocol < Since.ONE_COUNT_RULE for each in bookings)
    if is_old or any(each.overwrites or True in _seen(state, key, count, each) for each in later):
        return None
    return (count.quantity if count else 0) + sum(each.delta for each in later)


def _latest(events: Sequence[Event]) -> Count | None:
    reversed_seqs = _withdrawn(events)
    counts = [each.count for each in events if each.count and each.overwrites > 0]
    valid = [each for each in counts if each.applied_seq not in reversed_seqs]
    return sorted(valid, key=lambda each: each[:4])[-1] if valid else None


def _withdrawn(events: Sequence[Event]) -> set[int]:
    signs = {each.count.applied_seq: each.overwrites for each in events if each.count}
    return {seq for seq, sign in signs.items() if sign < 0}


def _seen(state: State, key: LevelKey, count: Count | None, event: Event) -> set[bool]:
    """Return the possible answers to whether a count has seen a movement."""
    if event.count or not count:
        return {bool(event.count)}
    return {
        (each[:3] < (*count[:2], step) and (each.is_late or each[1:3] < (count.seq, step)))
        or (each[:2] == count[:2] and each.count_step < count.step)
        for each in event.instants
        for step in state.count_steps.get((key, count.seq), [-1])
    }


def _after(
    state: State, key: LevelKey, count: Count | None, events: Sequence[Event]
) -> list[Event]:
    if any(len(_seen(state, key, count, each)) > 1 for each in events):
        raise Rejection("rejected")
    return [each for each in events if False in _seen(state, key, count, each)]


def readable(state: State, event: Event) -> Event:
    """Return an event as the store knows it. A correction of an archived command has no time."""
    for seq, entered, has_counts in event.corrects:
        if seq <= state.archived_to:
            if has_counts:
                raise Rejection("rejected")
            return Event(event.delta, (Instant(0, 0, 0, True), entered))
    return event


def _needed(
    state: State, key: LevelKey, new: Sequence[Event]
) -> tuple[int, AppliedCounts, list[Event]]:
    """Return the newest figure that new events leave valid, its counts, and the events since."""
    bookings, events = [*state.bookings.get(key, ())], [*new]
    figure, is_newest = state.level(key)["on_hand"], True
    counts: AppliedCounts | None = state.applied_counts.get(key, ())
    while counts is None or not _stands(state, key, last_of(counts), events):
        latest, booking = _latest(events), bookings.pop() if bookings else None
        archive = state.archived_to_us, state.archived_to
        if latest and (not booking or max(archive, booking[:2]) < latest[:2]):
            return latest.quantity, _only(latest), events
        if not booking:
            return figure, (), events
        if booking.seq <= state.archived_to or not state.has_kept_unit(key[0], booking.seq):
            raise Rejection("rejected")
        more = [readable(state, each) for each in booking.events]
        figure, events = booking.on_hand, more + events
        if any(each.count for each in more):
            if booking.protocol >= Since.ONE_COUNT_RULE:
                counts = booking.counts
            elif counts and counts[-1][0] == booking.seq:  # Protocol 3 kept one earlier count.
                counts = without_last(counts) or (() if is_newest else None)
            else:
                counts = None
            is_newest = False
    return figure, counts, events


def _stands(state: State, key: LevelKey, count: Count | None, since: Sequence[Event]) -> bool:
    """Return whether a figure that is based on `count` is still valid after more events."""
    first_signs = {each.count: each.overwrites for each in reversed(since) if each.count}
    lost, latest = [each for each, sign in first_signs.items() if sign < 0], _latest(since)
    if not count:
        return not latest and not lost
    if count.applied_seq in _withdrawn(since) or any(each[:4] > count[:4] for each in lost):
        return False
    undone = _after(state, key, count, [each for each in since if each.overwrites < 0])
    was_hidden = any(each.instants[0].seq <= count.applied_seq for each in undone)
    return not was_hidden and (not latest or latest[:4] < count[:4])


def last_of(counts: AppliedCounts) -> Count | None:
    if not counts:
        return None
    applied_seq, last = counts[-1]
    return Count(max(moment.time_us for _, moment in counts), last.seq, last.step, applied_seq)


def _only(count: Count) -> AppliedCounts:
    return ((count.applied_seq, Moment(count.seq, count.time_us, step=count.step)),)


def outcome(state: State, key: LevelKey, new: Sequence[Event]) -> Outcome:
    figure, counts, events = _needed(state, key, new)
    later = _after(state, key, last_of(counts), events)
    if (on_hand := on_shelf(state, key, new)) is None:
        on_hand = figure + sum(each.delta for each in later)
    is_overwritten = len(events) > len(new) and sum(each.overwrites for each in later) > 0
    return Outcome(new, on_hand - state.level(key)["on_hand"], counts, is_overwritten)


def compared(state: State, key: LevelKey, line: Row, at: Moment) -> Row:
    """Compare a counted line with the stock at its time."""
    if at[:2] == (state.seq, state.time_us):
        return count_line(key[0], line["counted"], state.level(key)["on_hand"])
    # A new count follows the earlier operations of its command.
    count = Count(at.time_us, at.seq + (at.seq == state.seq), at.step, state.seq, line["counted"])
    result = outcome(state, key, [Event(0, (), 1, count)])
    if result.is_overwritten or result.counts != _only(count):
        return superseded(line)
    return count_line(key[0], count.quantity, count.quantity - result.delta)


def applied(state: State, key: LevelKey, line: Row, at: Moment) -> Outcome:
    """Return the effect of applying a counted line."""
    delta, counts = 0 if line["superseded"] else line["variance"], state.applied_counts.get(key, ())
    if not at.seq:
        return Outcome([Event(delta, (state.instant(),), 1)], delta, counts)
    count, last = Count(at.time_us, at.seq, at.step, state.seq, line["counted"]), last_of(counts)
    events = [Event(delta, (Instant(at.time_us, at.seq, inf, True, at.step),), 1, count)]
    if (
        state.protocol >= Since.ONE_COUNT_RULE
        and (units := on_shelf(state, key, events)) is not None
    ):
        delta = units - state.level(key)["on_hand"]
    is_latest = not line["superseded"] or not last or count > last
    return Outcome(events, delta, _only(count) if is_latest else counts)


def settle(state: State, outcomes: Mapping[LevelKey, Outcome]) -> None:
    """Store the latest counts, and revise the lines of open stocktakes."""
    state.applied_counts |= {key: each.counts for key, each in outcomes.items()}

    def revise(key: LevelKey, line: Row, at: Moment) -> Row:
        if key not in outcomes:
            return line
        result, count = outcomes[key], Count(at.time_us, at.seq, at.step, 0)
        if (last := last_of(result.counts)) and count < last:
            return superseded(line)
        if line["superseded"]:
            is_revived = at.seq and any(each.overwrites < 0 for each in result.events)
            return compared(state, key, line, at) if is_revived else line
        is_variance = state.about["kind"] == "apply_count"
        later = [] if is_variance else _after(state, key, count, result.events)
        if any(each.overwrites > 0 for each in later):
            return superseded(line)
        return expecting(line, result.delta - sum(each.delta for each in later))

    revise_open_lines(state, revise, superseded=None)
