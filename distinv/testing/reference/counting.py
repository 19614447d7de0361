"""The rules that relate movements to physical counts, and counts to each other.

A count sees every movement that happened before it, whenever that movement is booked. `shelf` has
the rule that protocol 4 applies to counts and corrections.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from distinv.testing.reference.state import (
    AppliedCounts,
    Event,
    Instant,
    LevelKey,
    Moment,
    Quantities,
    Row,
    State,
    matching,
)
from distinv.wire.versions import Since

NOW = Moment()
"""The moment of a movement that happens as it is booked, and so precedes no count."""
BEFORE_ALL = Moment(-1)
_LATE_AFTER_US = 5 * 60 * 1_000_000


def movement_moment(state: State) -> Moment:
    """Return when the current operation's movements happened."""
    at = state.about["occurred_at"]
    if at is None or state.time_us - at < _LATE_AFTER_US or state.about["late"] == "apply":
        return NOW
    return Moment(time_us=at)


def movement_instant(state: State) -> Instant:
    at = state.about["occurred_at"]
    if at is None or at >= state.time_us or state.about["late"] == "apply":
        return state.instant()
    return state.instant()._replace(time_us=at, is_late=movement_moment(state) != NOW)


def count_moment(state: State) -> Moment:
    """Return when the current operation's count happened. Older protocols do not record this."""
    if state.protocol < Since.ORDERS:
        return Moment(0, float("-inf"))
    at = state.about["occurred_at"]
    if state.protocol >= Since.ONE_COUNT_RULE and state.about["late"] == "apply":
        at = None
    step = len(state.effects.operations) if state.protocol >= Since.ONE_COUNT_RULE else 0
    return Moment(state.seq, state.time_us if at is None else min(at, state.time_us), step=step)


def note_count(state: State, key: LevelKey) -> None:
    """Record that the current operation counts a level."""
    steps = state.count_steps.get((key, state.seq), [])
    state.count_steps[key, state.seq] = [*steps, len(state.effects.operations)]


def is_counted(state: State, key: LevelKey, moment: Moment) -> bool:
    """Return whether an applied count has seen a movement."""
    counts = state.applied_counts.get(key, ())
    if moment.is_variance:
        return any(moment.seq < applied_seq for applied_seq, _ in counts)
    return moment != NOW and any(moment.precedes(count) for _, count in counts)


def uncounted(
    state: State, wanted: Quantities, moments: Mapping[LevelKey, Moment] | None = None
) -> Quantities:
    """Return the quantities that will change `on_hand`, and so must be in stock."""
    moments = moments or dict.fromkeys(wanted, movement_moment(state))
    return {key: each for key, each in wanted.items() if not is_counted(state, key, moments[key])}


def book(
    state: State, deltas: Quantities, moments: Mapping[LevelKey, Moment] | None = None
) -> None:
    """Book movements, which by default happened at the time that the operation states."""
    stated = movement_moment(state)
    when = moments or dict.fromkeys(deltas, stated)
    moving = uncounted(state, deltas, when)
    for key in () if moments else deltas:
        state.remember(key, Event(deltas[key], (movement_instant(state),)))
    move(state, deltas, moving)
    state.effects.moments |= dict.fromkeys(deltas, Moment(state.seq, stated.time_us))

    def revise(key: LevelKey, line: Row, counted: Moment) -> Row:
        is_seen = key in moving and when[key].precedes(counted)
        return expecting(line, moving[key]) if is_seen else line

    revise_open_lines(state, revise)


def move(state: State, deltas: Quantities, actual: Quantities) -> None:
    """Enter `deltas` in the ledger, with corrections so that the stock changes by `actual`."""
    corrections = {key: actual.get(key, 0) - each for key, each in deltas.items()}
    about = {"kind": "already_counted", "reason": "count", "note": None}
    # Units are added first, so that no ledger entry shows a negative stock.
    state.move({key: each for key, each in corrections.items() if each > 0}, **about)
    state.move(deltas)
    state.move({key: each for key, each in corrections.items() if each < 0}, **about)


def add_count(state: State, key: LevelKey, moment: Moment) -> None:
    """Record that a physical count has been applied to a level."""
    if moment.seq:
        state.applied_counts[key] = (*state.applied_counts.get(key, ()), (state.seq, moment))


def withdraw_count(state: State, key: LevelKey, seq: int) -> None:
    """Fall back to the earlier counts if the reversed command at `seq` was a level's last count.

    This works only once in a row. The earlier counts merge into one, and are withdrawn together.
    """
    counts = state.applied_counts.get(key, ())
    if counts and counts[-1][0] == seq:
        state.applied_counts[key] = without_last(counts)


def without_last(counts: AppliedCounts) -> AppliedCounts:
    earlier = [each for each in counts if each[0] != counts[-1][0]]
    return tuple((earlier[-1][0], moment) for _, moment in earlier)


# --- lines of open stocktakes -----------------------------------------------------------------


def count_line(sku: str, counted: int, expected: int) -> Row:
    row = {"sku": sku, "counted": counted, "expected": expected}
    return row | {"variance": counted - expected, "superseded": False}


def expecting(line: Row, more: int) -> Row:
    return count_line(line["sku"], line["counted"], line["expected"] + more)


def superseded(line: Row) -> Row:
    return line | {"superseded": True}


def revise_open_lines(
    state: State, revise: Callable[[LevelKey, Row, Moment], Row], superseded: bool | None = False
) -> None:
    """Pass each matching open line through `revise`, with its level and moment."""
    if state.protocol < Since.ORDERS:
        return
    for row in state.open_rows("counts"):
        revised = [
            revise((line["sku"], row["location"]), line, state.counted_at[row["id"], line["sku"]])
            for line in matching(row["lines"], superseded=superseded)
        ]
        if changed := [line for line in revised if line not in row["lines"]]:
            put_lines(state, row, changed)


def put_lines(state: State, count: Row, lines: list[Row]) -> None:
    """Add lines to a stocktake, or replace them."""
    by_sku = {line["sku"]: line for line in count["lines"] + lines}
    put_count(state, count | {"lines": [by_sku[sku] for sku in sorted(by_sku)]}, lines)


def put_count(state: State, row: Row, reported: list[Row]) -> Row:
    """Store a stocktake and notify watches, which see only the lines in `reported`."""
    return state.report("counts", state.put("counts", row) | {"lines": reported})
