"""The rules for counts and reversals up to protocol 3. Old logs need them, so they never change.

Histories of releases up to 0.3 need this module.

These protocols did not recompute a level from its history. They kept a list of its counts, and
asked whether any of them had seen a movement. `shelf` and `corrections` have today's rules.
"""

from __future__ import annotations

from distinv.testing.reference.corrections import correcting_events
from distinv.testing.reference.counting import (
    book,
    book_at,
    expecting,
    movement_instant,
    movement_occurrence,
    revise_open_lines,
    superseded,
    uncounted,
    uncounted_at,
)
from distinv.testing.reference.quantities import LevelKey, Quantities, negated
from distinv.testing.reference.reversal_plan import Reversal
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.shelf import without_last
from distinv.testing.reference.state import Effects, State
from distinv.testing.reference.timeline import AppliedCount, Correction, Event, Occurrence

_BEFORE_ALL = Occurrence(seq=-1)
"""The occurrence of a movement that every count has seen."""


# --- counts -----------------------------------------------------------------------------------


def add_count(state: State, key: LevelKey, occurrence: Occurrence) -> None:
    """Record that the current command has applied a dated count to a level."""
    earlier = state.applied_counts.get(key, ())
    state.applied_counts[key] = (*earlier, AppliedCount(state.seq, occurrence))


def settle_stocktake(state: State, count: int, variances: Quantities) -> None:
    """Record the counts of a stocktake that has been applied, and revise the other open ones."""
    occurrences = {}
    for sku, location in variances:
        occurrences[sku, location] = state.recordings[count, sku].occurrence
    for key, occurrence in occurrences.items():
        if occurrence.is_dated:
            add_count(state, key, occurrence)
        state.effects.occurrences[key] = Occurrence(state.seq, is_variance=True)

    def revise(key: LevelKey, line: Row, counted: Occurrence) -> Row:
        if key not in variances:
            return line
        if counted.seq < occurrences[key].seq:
            return superseded(line)
        # The line was recorded later, so it found the same variance, which must not apply twice.
        return expecting(line, variances[key])

    revise_open_lines(state, revise)


def _withdraw_counts(state: State, reversal: Reversal) -> None:
    """Fall back to the earlier counts wherever the reversed command was a level's last count."""
    for key in reversal.deltas:
        counts = state.applied_counts.get(key, ())
        if counts and counts[-1].applied_seq == reversal.seq:
            state.applied_counts[key] = without_last(counts)


# --- reversals --------------------------------------------------------------------------------


def book_reversal(state: State, reversal: Reversal) -> None:
    """Book a return or a correction.

    The events in the history do not affect the result. Protocol 4 reads them after an upgrade.
    """
    is_ambiguous = _is_ambiguous(state, reversal)
    if reversal.is_movement and not is_ambiguous:
        _book_plain_return(state, reversal)
        return
    deltas = reversal.deltas
    for key in deltas:
        if is_ambiguous:
            state.remember(key, _ambiguous_event(state, reversal, key))
        else:
            state.remember(key, *correcting_events(state, reversal, key, has_counts=False))
    _withdraw_counts(state, reversal)
    if reversal.is_movement:
        occurrences = dict.fromkeys(deltas, movement_occurrence(state))
    else:
        occurrences = _occurrences_of_mistake(reversal.original)
    state.check_free(uncounted_at(state, negated(deltas), occurrences))
    book_at(state, deltas, occurrences)


def _book_plain_return(state: State, reversal: Reversal) -> None:
    """Book a reversal that is known to be a movement. It withdraws a count like any other."""
    _withdraw_counts(state, reversal)
    state.check_free(uncounted(state, negated(reversal.deltas)))
    book(state, reversal.deltas)


def _occurrences_of_mistake(mistake: Effects) -> dict[LevelKey, Occurrence]:
    """Return when a correction happens at each level, which is when the mistake happened.

    Where the mistake did not change `on_hand`, neither does the correction.
    """
    occurrences = dict(mistake.occurrences)
    for entry in matching(mistake.entries, kind="already_counted"):
        occurrences[entry["sku"], entry["location"]] = _BEFORE_ALL
    return occurrences


def _is_ambiguous(state: State, reversal: Reversal) -> bool:
    """Return whether the ledger of protocol 3 may not show if this reversal moved goods.

    That ledger has only the reason and the option `late`, but a `location` also makes a return.
    """
    if not reversal.of_sale or state.about["late"] == "apply":
        return False
    return state.effects.given_reasons[-1] not in (None, "returned")


def _ambiguous_event(state: State, reversal: Reversal, key: LevelKey) -> Event:
    """Return the event of a reversal that may have happened at its own time or at the sale's."""
    delta = reversal.deltas[key]
    instants = [movement_instant(state)]
    if delta and state.about["reason"] == "correction":
        sales = [booking for booking in state.bookings.get(key, ()) if booking.seq == reversal.seq]
        for sale in sales:
            for event in sale.events:
                instants += event.instants
    link = Correction(reversal.seq, state.instant(), has_counts=False)
    return Event(delta, tuple(instants), corrects=(link,))
