"""Corrections, which leave the levels as if a mistaken command had never been entered.

A correction happens at the time of its mistake. If a count has followed the mistake, that count has
already put the level right, and `on_hand` stays as it is.
"""

from collections.abc import Sequence

from distinv.testing.reference import allowances
from distinv.testing.reference.counting import enter_in_ledger
from distinv.testing.reference.history import readable
from distinv.testing.reference.overwrites import with_overwrites
from distinv.testing.reference.quantities import LevelKey, Part, negated
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.reversal_plan import Reversal
from distinv.testing.reference.rows import matching
from distinv.testing.reference.shelf import outcome, settle
from distinv.testing.reference.shortfalls import cover, cover_or_check
from distinv.testing.reference.state import State
from distinv.testing.reference.timeline import Correction, Event, Instant
from distinv.wire.versions import Since


def reverses_counts(reversal: Reversal) -> bool:
    """Return whether a reversal concerns a command that applied or withdrew counts."""
    if reversal.of_sale:
        return False  # Only the command's shipments are reversed.
    return bool(reversal.original.counted) or reversal.original.has_operation("apply_count")


def book_correction(state: State, reversal: Reversal) -> None:
    """Book a correction by the count rule of protocol 4."""
    has_counts = reverses_counts(reversal)
    outcomes = {}
    for key in reversal.deltas:
        _check_distinct_from_whole(state, reversal, key)
        outcomes[key] = outcome(state, key, correcting_events(state, reversal, key, has_counts))
        if state.protocol >= Since.ABSORBING_OVERWRITES:
            mistakes = events_of(state, reversal.seq, key)
            outcomes[key] = with_overwrites(state, key, reversal.seq, mistakes, outcomes[key])
        if outcomes[key].is_overwritten and outcomes[key].delta:
            # Nobody knows whether the later `set_on_hand` has already made up for the mistake.
            raise Rejection("rejected")
    actual = {key: level_outcome.delta for key, level_outcome in outcomes.items()}
    cover(state, {key: -actual[key] for key in actual if _may_fall_short(state, reversal, key)})
    cover_or_check(state, negated(actual))
    for key, level_outcome in outcomes.items():
        state.remember(key, *level_outcome.events)
        if has_counts or any(event.count for event in level_outcome.events):
            state.effects.counted.update(reversal.deltas)
    enter_in_ledger(state, reversal.deltas, actual)
    settle(state, outcomes)


def _may_fall_short(state: State, reversal: Reversal, key: LevelKey) -> bool:
    """Return whether a level is short, or the mistake has changed its shortfall."""
    if state.shortfall(key):
        return True
    sku, location = key
    return bool(matching(reversal.original.entries, kind="shortfall", sku=sku, location=location))


def events_of(state: State, seq: int, key: LevelKey) -> list[Event]:
    """Return the events of a command at one level, as the store knows them."""
    booking = next(booking for booking in state.bookings[key] if booking.seq == seq)
    return [readable(state, event) for event in booking.events]


def _check_distinct_from_whole(state: State, reversal: Reversal, key: LevelKey) -> None:
    """Reject a partial correction that the ledger could not tell from the whole one.

    If a level has two parts, some of their units may add up to its net change. The ledger would
    read that as the whole, which matters unless all of the events are movements at one time.
    """
    sizes = allowances.sizes(state, reversal.seq)
    parts = Part(key, is_shipped=True), Part(key, is_shipped=False)
    if any(part not in sizes for part in parts):
        return
    if all(reversal.wanted.get(part) == sizes[part] for part in parts):
        return
    events = events_of(state, reversal.seq, key)
    if reversal.deltas[key] != -sum(event.delta for event in events):
        return
    movements = [event for event in events if event.delta]
    times = {instant.time_us for event in movements for instant in event.instants}
    if len(times) > 1 or any(event.overwrites for event in events):
        raise Rejection("rejected")


def correcting_events(
    state: State, reversal: Reversal, key: LevelKey, has_counts: bool
) -> list[Event]:
    """Return the events that correct a mistaken command at one level.

    A whole correction mirrors each event of the mistake. A partial one is a single movement.
    """
    delta = reversal.deltas[key]
    mistakes = events_of(state, reversal.seq, key)[::-1]  # The last one is undone first.
    link = Correction(reversal.seq, state.instant(), has_counts)
    mirrored = [_mirrored(mistake, link) for mistake in mistakes]
    excess = delta - sum(event.delta for event in mirrored)
    if excess == 0:
        return mirrored
    if _is_last_part(state, reversal) and any(mistake.count for mistake in mistakes):
        # The last part withdraws the count, and so must also cancel the earlier parts.
        return [*mirrored, _partial_correction(excess, mistakes, link)]
    return [_partial_correction(delta, mistakes, link)]


def _is_last_part(state: State, reversal: Reversal) -> bool:
    """Return whether a reversal is the first to leave nothing of its original."""
    if allowances.completed_by(state, reversal.seq):
        return False
    return not any(reversal.left_after.values())


def _mirrored(mistake: Event, link: Correction) -> Event:
    """Return the event that cancels another, at the same time."""
    return Event(
        delta=-mistake.delta,
        instants=mistake.instants,
        overwrites=-mistake.overwrites,
        count=mistake.count,
        corrects=(link, *mistake.corrects),
    )


def _partial_correction(delta: int, mistakes: Sequence[Event], link: Correction) -> Event:
    """Return a movement that may belong to any of the mistaken events, and so has their times."""
    instants: list[Instant] = []
    corrects = [link]
    for mistake in mistakes:
        corrects += mistake.corrects
        if not _is_replaced_count(mistake, mistakes):
            instants += mistake.instants
    return Event(delta, tuple(dict.fromkeys(instants)), corrects=tuple(corrects))


def _is_replaced_count(event: Event, events: Sequence[Event]) -> bool:
    """Return whether a later operation of the same command counted again, for the same time.

    Of several counts at one instant, a partial correction can only mean the one that prevailed.
    """
    count = event.count
    if count is None:
        return False
    others = [other.count for other in events if other.count is not None]
    return any(other.when == count.when and other.step > count.step for other in others)
