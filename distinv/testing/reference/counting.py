"""Movements, and their relation to physical counts and to the lines of open stocktakes.

A count has *seen* every movement that happened before it, whenever that movement is entered. Such a
movement must not change `on_hand` again. `shelf` has the rule for counts and corrections.
"""

from collections.abc import Callable

from distinv.testing.reference.parts import measured, with_parts
from distinv.testing.reference.quantities import LevelKey, Quantities
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.state import NominalUnits, State
from distinv.testing.reference.timeline import NOW, Event, Instant, LineParts, Occurrence

LATE_AFTER_US = 5 * 60 * 1_000_000
"""A younger request always changes `on_hand`, so that a slow clock cannot hide a sale."""


# --- when the current operation happened ------------------------------------------------------


def _stated_time(state: State) -> int | None:
    """Return the operation's `occurred_at`, unless `late="apply"` says that it happens now."""
    if state.about["late"] == "apply":
        return None
    occurred_us: int | None = state.about["occurred_at"]
    return occurred_us


def movement_occurrence(state: State) -> Occurrence:
    """Return when the current operation's movements happened, which is `NOW` unless it is late."""
    occurred_us = _stated_time(state)
    if occurred_us is None:
        return NOW
    if state.time_us - occurred_us < LATE_AFTER_US and not state.has_happened:
        return NOW
    return Occurrence(time_us=occurred_us)


def movement_instant(state: State) -> Instant:
    """Return the instant of the current operation's movements, for the history of their levels.

    A movement that is too young to be late keeps its stated time here, because a count that is
    entered afterwards may be dated between that time and now.
    """
    occurred_us = _stated_time(state)
    if occurred_us is None or occurred_us >= state.time_us:
        return state.instant()
    is_late = movement_occurrence(state) != NOW
    return Instant(occurred_us, state.seq, state.step, is_late)


def count_occurrence(state: State) -> Occurrence:
    """Return when the current operation's count happened."""
    occurred_us = _stated_time(state)
    if occurred_us is None or occurred_us > state.time_us:  # A count cannot lie in the future.
        occurred_us = state.time_us
    return Occurrence(state.seq, occurred_us, step=state.step)


# --- counts -----------------------------------------------------------------------------------


def note_count(state: State, key: LevelKey) -> None:
    """Record that the current operation counts a level, to order it within its command."""
    steps = state.count_steps.get((key, state.seq), [])
    state.count_steps[key, state.seq] = [*steps, state.step]


def note_applied(state: State, keys: list[LevelKey]) -> None:
    """Record that the current operation applies counts, so that a reversal can withdraw them."""
    state.effects.counted.update(keys)
    state.effects.nominal.append(NominalUnits(None, dict.fromkeys(keys, 1)))


def is_counted(state: State, key: LevelKey, movement: Occurrence) -> bool:
    """Return whether an applied count has seen a movement."""
    counts = state.applied_counts.get(key, ())
    if movement == NOW:
        return False
    return any(movement.precedes(count.occurrence) for count in counts)


# --- movements --------------------------------------------------------------------------------


def uncounted(state: State, wanted: Quantities) -> Quantities:
    """Return the current operation's quantities that no count has seen.

    Only these change `on_hand`, and so only these must be in stock.
    """
    movement = movement_occurrence(state)
    return {key: units for key, units in wanted.items() if not is_counted(state, key, movement)}


def book(state: State, deltas: Quantities) -> None:
    """Book movements that happened at the time that the current operation states."""
    for key, delta in deltas.items():
        state.remember(key, Event(delta, (movement_instant(state),)))
    actual = uncounted(state, deltas)
    enter_in_ledger(state, deltas, actual)
    movement = movement_occurrence(state)

    def expect_movement(key: LevelKey, line: Row, counted: Occurrence) -> Row:
        # A movement from before an open line was counted explains a part of its variance.
        if key in actual and movement.precedes(counted):
            return expecting(line, actual[key])
        return line

    def revise_parts(key: LevelKey, _: Row, parts: LineParts) -> LineParts:
        has_moved = bool(actual.get(key))  # The lines of an adjustment can cancel each other.
        if has_moved and movement.precedes(parts.last) and not movement.precedes(parts.earliest):
            return measured(state, key, parts)
        return parts

    revise_open_lines(state, expect_movement, revise_parts)


def enter_in_ledger(state: State, deltas: Quantities, actual: Quantities) -> None:
    """Enter `deltas` in the ledger, but change the stock only by `actual`.

    An `already_counted` entry makes up the difference at each level.
    """
    additions: Quantities = {}
    removals: Quantities = {}
    for key, delta in deltas.items():
        difference = actual.get(key, 0) - delta
        if difference > 0:
            additions[key] = difference
        elif difference < 0:
            removals[key] = difference
    # Units are added first, so that no ledger entry shows a negative stock.
    state.move(additions, kind="already_counted", reason="count", note=None)
    state.move(deltas)
    state.move(removals, kind="already_counted", reason="count", note=None)


# --- lines of open stocktakes -----------------------------------------------------------------


def count_line(sku: str, counted: int, expected: int) -> Row:
    return {
        "sku": sku,
        "counted": counted,
        "expected": expected,
        "variance": counted - expected,
        "superseded": False,
        "uncertain": False,
        "left_between": 0,
        "arrived_between": 0,
    }


def expecting(line: Row, more: int) -> Row:
    """Return a line that expects `more` additional units, and so has a smaller variance."""
    return count_line(line["sku"], line["counted"], line["expected"] + more)


def superseded(line: Row) -> Row:
    """Return a line that will change nothing, because a newer figure has replaced it."""
    return line | {"superseded": True}


def revise_open_lines(
    state: State,
    revise: Callable[[LevelKey, Row, Occurrence], Row],
    revise_parts: Callable[[LevelKey, Row, LineParts], LineParts] = lambda key, line, parts: parts,
    *,
    with_superseded: bool = False,
) -> None:
    """Replace each line of the open stocktakes by `revise(level, line, when it was counted)`.

    `revise_parts` gets the former line and its parts, if the new line is not superseded.
    """
    for stocktake in state.open_rows("counts"):
        lines = stocktake["lines"]
        if not with_superseded:
            lines = matching(lines, superseded=False)
        changed = []
        for line in lines:
            key = line["sku"], stocktake["location"]
            recording = state.recordings[stocktake["id"], line["sku"]]
            revised = revise(key, line, recording.occurrence)
            parts = recording.parts
            if parts is not None and not revised["superseded"]:
                parts = revise_parts(key, line, parts)
            revised = with_parts(state, stocktake["id"], revised, parts)
            if revised != line or parts != recording.parts:
                changed.append(revised)
        if changed:
            put_lines(state, stocktake, changed)


def put_lines(state: State, stocktake: Row, lines: list[Row]) -> None:
    """Add lines to a stocktake, or replace them. Its lines stay sorted by SKU."""
    by_sku = {line["sku"]: line for line in stocktake["lines"] + lines}
    all_lines = [by_sku[sku] for sku in sorted(by_sku)]
    put_count(state, stocktake | {"lines": all_lines}, reported=lines)


def put_count(state: State, stocktake: Row, reported: list[Row]) -> Row:
    """Store a stocktake and notify watches, which see only the lines in `reported`."""
    stored = state.put("counts", stocktake)
    return state.report("counts", stored | {"lines": reported})
