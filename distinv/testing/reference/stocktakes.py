"""Stocktakes in the reference model.

Recording a line compares the counted quantity with the stock at the time of the count. Applying the
stocktake later adds the difference, called the *variance*, so that sales in between are kept. A
line is *superseded* once a newer figure for its level exists, and then changes nothing.
"""

from collections.abc import Mapping, Sequence

from distinv.config import SECOND
from distinv.model import MAIN, Line
from distinv.testing.reference.counting import (
    count_line,
    count_occurrence,
    note_applied,
    note_count,
    put_count,
    put_lines,
)
from distinv.testing.reference.declarations import Draw, command, query
from distinv.testing.reference.parts import measured, unknown, with_parts
from distinv.testing.reference.quantities import (
    LevelKey,
    Lines,
    Quantities,
    negated,
    quantities_of,
    sums,
)
from distinv.testing.reference.rejections import Rejection, check_enough, check_version, find
from distinv.testing.reference.reservations import end
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.shelf import Outcome, applied, compared, settle
from distinv.testing.reference.shortfalls import cover, missing_by_count
from distinv.testing.reference.state import Recording, State
from distinv.testing.reference.stock import list_levels
from distinv.testing.reference.timeline import LineParts, Occurrence
from distinv.wire.versions import Since

_DAY_US = 86_400 * SECOND


def _draw_count(draw: Draw, state: State) -> Row:
    return {"count": draw.id(state.counts)}


@command(lambda draw, state: {"location": draw.location()})
def open_count(state: State, location: str = MAIN) -> Row:
    find(state.locations, location, "unknown_location")
    if len(state.open_rows("counts")) >= state.limits.counts_max:
        raise Rejection("rejected")
    row = {
        "id": state.next_id("counts"),
        "location": location,
        "state": "open",
        "created_at": state.time_us,
        "reference": state.about["reference"],
        "lines": [],
    }
    return put_count(state, row, reported=[])


def _draw_recording(draw: Draw, state: State) -> Row:
    """Draw either arbitrary quantities, or one that is close to the books."""
    count = draw.id(state.counts)
    sku = draw.sku()
    stocktake = state.counts.get(count, {"location": MAIN})
    on_hand = state.on_hand((sku, stocktake["location"]))
    close = [Line(sku, max(0, on_hand + draw.one(-2, -1, 0, 1, 3)))]
    lines = draw.one(close, draw.lines((0, 0, 1, 2, 4, 9)))
    return {"count": count, "lines": lines} | draw.one({}, {}, {"add": True})


@command(_draw_recording, after="open_count")
def record_count(state: State, count: int, lines: Lines, add: bool = False) -> list[Row]:
    """Record counted quantities. They replace the lines of their SKUs, unless `add` is set."""
    stocktake = _open_stocktake(state, count)
    if state.protocol >= Since.ONE_OPEN_LINE:
        _check_not_counted_elsewhere(state, count, sums(lines, stocktake["location"]))
    old_lines = {line["sku"]: line for line in stocktake["lines"]}
    new_lines = []
    for (sku, location), counted in sorted(sums(lines, stocktake["location"]).items()):
        state.check_known([(sku, location)])
        if add and sku in old_lines:
            summed = _add_to_line(state, count, old_lines[sku], counted)
            if state.protocol >= Since.COUNT_PARTS:
                new_lines.append(_with_part(state, count, (sku, location), summed, counted))
            else:
                new_lines.append(_at_earliest_shelf(state, count, (sku, location), summed))
        else:
            new_lines.append(_record_line(state, count, (sku, location), counted))
    for line in new_lines:
        note_count(state, (line["sku"], stocktake["location"]))
    put_lines(state, stocktake, new_lines)
    return new_lines


def _check_not_counted_elsewhere(state: State, count: int, counted: Quantities) -> None:
    """Reject if another open stocktake has a valid line for a level, entered within a day."""
    entries = [
        _last_entry(state, state.recordings[other["id"], line["sku"]])
        for other in state.open_rows("counts")
        for line in matching(other["lines"], superseded=False)
        if other["id"] != count and (line["sku"], other["location"]) in counted
    ]
    if entries and state.time_us - max(entries).time_us < _DAY_US:
        raise Rejection("rejected")


def _last_entry(state: State, recording: Recording) -> Occurrence:
    """Return the seq and time of a line's last entry. If that is archived, use the count's time."""
    own = recording.occurrence
    parts = recording.parts or LineParts(own, own, own)
    seq = int(max(parts.earliest.seq, parts.first.seq, parts.last.seq))
    if seq == state.seq:
        return Occurrence(seq, state.time_us)
    if seq <= state.archived_to:
        return Occurrence(seq, parts.last.time_us)
    return Occurrence(seq, state.history[seq].time_us)


def _add_to_line(state: State, count: int, line: Row, more: int) -> Row:
    """Return a line with the units of another shelf."""
    _check_unit(state, count, line["sku"])
    if line["superseded"]:
        raise Rejection("rejected")  # The new units would be ignored together with the old ones.
    return line | {"counted": line["counted"] + more, "variance": line["variance"] + more}


def _with_part(state: State, count: int, key: LevelKey, line: Row, added: int) -> Row:
    """Return a line, dated by its first part, after `added` units have joined it."""
    new = count_occurrence(state)
    _, own, parts = state.recordings[count, line["sku"]]
    parts = parts or LineParts(own, own, own)
    if parts.earliest.time_us == parts.last.time_us == new.time_us < state.time_us:
        return line  # All parts are from one back-dated sheet.
    first = parts.first
    if line["counted"] == added:  # The other parts are empty.
        first = max(first, new, key=_order)
    if added:
        first = min(first, new, key=_order)
    earliest = min(parts.earliest, new, key=_order)
    extended = parts._replace(earliest=earliest, first=first, last=max(parts.last, new, key=_order))
    parts = measured(state, key, extended, new)
    is_unmoved = _last_booking(state, key) < own.seq and state.net(key) == line["expected"]
    if parts.is_unknown and is_unmoved and new.time_us >= own.time_us:
        parts = extended
    try:
        dated = _dated(state, count, key, line, parts.first)
    except Rejection:
        if _order(own) < _order(parts.first):
            parts = unknown(parts)
        return with_parts(state, count, line, parts)
    if dated["superseded"]:
        return with_parts(state, count, line, parts)
    state.recordings[count, line["sku"]] = Recording(state.unit(line["sku"]), parts.first)
    return with_parts(state, count, dated, parts)


def _order(part: Occurrence) -> tuple[float, float, int]:
    return part.time_us, part.seq, part.step


def _last_booking(state: State, key: LevelKey) -> int:
    """Return the seq of a level's last movement or count, or 0."""
    bookings = state.bookings.get(key, ())
    return bookings[-1].seq if bookings else 0


def _dated(state: State, count: int, key: LevelKey, line: Row, part: Occurrence) -> Row:
    """Return a line that is compared with the stock at the time of one of its parts."""
    if part == state.recordings[count, line["sku"]].occurrence:
        return line
    if _last_booking(state, key) == state.seq == part.seq and part.step < state.step:
        raise Rejection("rejected")  # The store cannot order these within one command.
    return compared(state, key, line, part)


def _decide_sides(state: State, count: int, sides: Mapping[str, str]) -> None:
    """Date each uncertain line by its first part or its last, according to its side."""
    stocktake = state.counts[count]
    lines = {line["sku"]: line for line in stocktake["lines"]}
    decided = []
    for sku, side in sorted(sides.items()):
        line = find(lines, sku, "not_found")
        parts = state.recordings[count, sku].parts
        if parts is None or not line["uncertain"]:
            continue
        key = sku, stocktake["location"]
        state.check_known([key])
        _check_unit(state, count, sku)
        part = parts.first if side == "counted" else parts.last
        dated = _dated(state, count, key, line, part)
        state.recordings[count, sku] = Recording(state.unit(sku), part)
        decided.append(with_parts(state, count, dated, None))
    if decided:
        put_lines(state, stocktake, decided)


def _at_earliest_shelf(state: State, count: int, key: LevelKey, line: Row) -> Row:
    """Date a line by the shelf that is being added, if that is earlier, as protocol 9 does."""
    occurrence = count_occurrence(state)
    if occurrence.time_us >= state.recordings[count, line["sku"]].occurrence.time_us:
        return line
    try:
        if compared(state, key, line, occurrence)["superseded"]:
            return line
    except Rejection:
        return line
    return _record_line(state, count, key, line["counted"])


def _record_line(state: State, count: int, key: LevelKey, counted: int) -> Row:
    """Note how and when a level was counted, and return its line."""
    sku, _ = key
    occurrence = count_occurrence(state)
    state.recordings[count, sku] = Recording(state.unit(sku), occurrence)
    line = count_line(sku, counted, expected=state.net(key))
    return compared(state, key, line, occurrence)


def _draw_removal(draw: Draw, state: State) -> Row:
    """Draw two SKUs, which usually have lines in the stocktake."""
    count = draw.id(state.counts)
    stocktake = state.counts.get(count, {"lines": []})
    likely_skus = [line["sku"] for line in stocktake["lines"]] * 3
    skus = [draw.one(*likely_skus, draw.sku()) for _ in range(2)]
    return {"count": count, "skus": skus} | draw.one({}, {"quantity": 2})


@command(_draw_removal, after="record_count")
def remove_from_count(
    state: State, count: int, skus: Sequence[str], quantity: int | None = None
) -> None:
    stocktake = _open_stocktake(state, count)
    lines = {line["sku"]: line for line in stocktake["lines"]}
    removed = []
    lowered = []
    for sku in sorted(set(skus)):
        line = find(lines, sku, "not_found")
        if quantity is not None and line["counted"] > quantity:
            less = {"counted": line["counted"] - quantity, "variance": line["variance"] - quantity}
            lowered.append(line | less)
        else:
            removed.append(lines.pop(sku))
    put_count(state, stocktake | {"lines": list(lines.values())}, reported=removed)
    if lowered:
        put_lines(state, state.counts[count], lowered)


def _draw_application(draw: Draw, state: State) -> Row:
    count = draw.id(state.counts)
    version = state.counts.get(count, {"version": 1})["version"]
    arguments: Row = {"count": count, "on_shortage": draw.one("release_held", "reject")}
    stocktake = state.counts.get(count, {"lines": []})
    uncertain = matching(stocktake["lines"], uncertain=True)
    skus = [line["sku"] for line in uncertain] or [draw.sku()]
    if draw.random.random() < (0.7 if uncertain else 0.1):
        side = draw.one("counted", "uncounted")
        arguments["sides"] = dict.fromkeys(skus, side)
    return arguments | draw.one({}, {}, {}, {"if_version": version}, {"if_version": version - 1})


@command(_draw_application, reason="count", after="record_count")
def apply_count(
    state: State,
    count: int,
    on_shortage: str = "reject",
    if_version: int | None = None,
    sides: Mapping[str, str] | None = None,
) -> None:
    """Add the variances of a stocktake to the stock, and end the stocktake."""
    check_version(_open_stocktake(state, count), if_version)
    _decide_sides(state, count, sides or {})
    stocktake = state.counts[count]
    if matching(stocktake["lines"], uncertain=True):
        raise Rejection("rejected")
    valid_lines = matching(stocktake["lines"], superseded=False)
    superseded_lines = matching(stocktake["lines"], superseded=True)
    variances = {(line["sku"], stocktake["location"]): line["variance"] for line in valid_lines}
    state.check_known(variances)
    for sku, _ in variances:
        _check_unit(state, count, sku)
    missing = {
        key: missing_by_count(state, key, line["counted"], line["variance"])
        for key, line in zip(variances, valid_lines, strict=True)
    }
    _free_missing_units(state, missing, on_shortage)
    cover(state, negated(variances))

    # A superseded count enters the history too, and applies if the newer figure is reversed.
    usable_lines = [line for line in superseded_lines if _is_usable(state, stocktake, line)]
    outcomes = _book_lines(state, stocktake, valid_lines + usable_lines)
    put_count(state, stocktake | {"state": "applied"}, reported=superseded_lines)
    state.effects.superseded += superseded_lines
    settle(state, outcomes)


def _free_missing_units(state: State, missing: Quantities, on_shortage: str) -> None:
    """Make sure that no reservation relies on units that a stocktake found missing, or reject.

    Held reservations may be released for this, newest first. Committed ones never are.
    """

    def uncommitted(key: LevelKey) -> int:
        return int(state.on_hand(key) - state.level(key)["committed"])

    # The error blames commitments only where there are some.
    without_commitments = {
        key: units for key, units in missing.items() if not state.level(key)["committed"]
    }
    check_enough(without_commitments, uncommitted)
    check_enough(missing, uncommitted, "count_below_committed")
    if on_shortage == "release_held":
        for held in sorted(state.held(), key=lambda row: row["id"], reverse=True):
            if any(state.free(key) < missing.get(key, 0) for key in quantities_of(held["lines"])):
                end(state, held, "released")
    state.check_free(missing)


def _book_lines(state: State, stocktake: Row, lines: list[Row]) -> dict[LevelKey, Outcome]:
    """Enter counted lines in the history and the ledger, and return their effect on each level."""
    outcomes = {}
    for line in lines:
        key = line["sku"], stocktake["location"]
        recording = state.recordings[stocktake["id"], line["sku"]]
        outcome = applied(state, key, line, recording.occurrence)
        state.remember(key, *outcome.events)
        state.move({key: outcome.delta})
        outcomes[key] = outcome
    note_applied(state, list(outcomes))
    return outcomes


def _is_usable(state: State, stocktake: Row, line: Row) -> bool:
    """Return whether the count rule can place a line in the history of its level.

    The level must still exist in the same unit.
    """
    sku = line["sku"]
    location = stocktake["location"]
    if sku not in state.items or location not in state.locations:
        return False
    return state.recordings[stocktake["id"], sku].unit == state.unit(sku)


@command(_draw_count, after="open_count")
def discard_count(state: State, count: int) -> None:
    stocktake = _open_stocktake(state, count)
    put_count(state, stocktake | {"state": "discarded"}, reported=[])


def _open_stocktake(state: State, count: int) -> Row:
    """Return a stocktake, or reject if it has already been applied or discarded."""
    stocktake = get_count(state, count)
    if stocktake["state"] != "open":
        raise Rejection("already_exists")
    return stocktake


def _check_unit(state: State, count: int, sku: str) -> None:
    """Reject if an item's unit has changed since its line was recorded, or it is a kit now."""
    state.check_no_kit(sku)
    if state.recordings[count, sku].unit != state.unit(sku):
        raise Rejection("stale_version", current=state.items[sku]["version"])


# --- queries ----------------------------------------------------------------------------------


@query(_draw_count)
def get_count(state: State, count: int) -> Row:
    return find(state.counts, count, "unknown_count")


@query()
def list_counts(state: State) -> list[Row]:
    """Return all stocktakes, without their lines."""
    return [row | {"lines": []} for row in state.counts.values()]


@query(lambda draw, state: _draw_count(draw, state) | draw.prefix())
def list_uncounted(state: State, count: int, prefix: str = "") -> list[Row]:
    """Return the levels at a stocktake's location that need a count but have no line yet."""
    stocktake = get_count(state, count)
    counted_skus = {line["sku"] for line in stocktake["lines"]}
    levels = list_levels(state, prefix, stocktake["location"])
    needs_several = sum(1 for row in levels if row["on_hand"]) > state.limits.lines_per_command
    if needs_several and not prefix and state.last_ids["counts"] > 1:
        raise Rejection("invalid_request")
    uncounted = [row for row in levels if row["sku"] not in counted_skus]
    return [row for row in uncounted if row["on_hand"] or row["shortfall"]]
