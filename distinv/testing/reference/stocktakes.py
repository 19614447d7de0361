"""Stocktakes in the reference model."""

from __future__ import annotations

from collections.abc import Sequence

from distinv.model import MAIN, Line
from distinv.testing.reference.counting import (
    add_count,
    count_line,
    count_moment,
    expecting,
    is_counted,
    movement_moment,
    note_count,
    put_count,
    put_lines,
    revise_open_lines,
    superseded,
)
from distinv.testing.reference.declarations import Draw, command, query
from distinv.testing.reference.reservations import end
from distinv.testing.reference.shelf import applied, compared, last_of, settle
from distinv.testing.reference.state import (
    LevelKey,
    Lines,
    Moment,
    Rejection,
    Row,
    State,
    check_enough,
    check_version,
    find,
    matching,
    negated,
    quantities_of,
    sums,
)
from distinv.testing.reference.stock import level, list_levels
from distinv.wire.versions import Since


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
    }
    return put_count(state, row | {"lines": []}, [])


def _draw_recording(draw: Draw, state: State) -> Row:
    """Draw either arbitrary quantities, or one that is close to the books."""
    number, sku = draw.id(state.counts), draw.sku()
    on_hand = state.level((sku, state.counts.get(number, {}).get("location", MAIN)))["on_hand"]
    close = [Line(sku, max(0, on_hand + draw.one(-2, -1, 0, 1, 3)))]
    lines = draw.one(close, draw.lines((0, 0, 1, 2, 4, 9)))
    return {"count": number, "lines": lines} | draw.one({}, {}, {"add": True})


@command(_draw_recording, after="open_count")
def record_count(state: State, count: int, lines: Lines, add: bool = False) -> list[Row]:
    row = _open_count(state, count)
    new = []
    for (sku, location), counted in sorted(sums(lines, row["location"]).items()):
        expected = level(state, sku, location)["on_hand"]
        if add and (found := matching(row["lines"], sku=sku)):
            _check_unit(state, count, sku)
            if found[0]["superseded"]:
                raise Rejection("rejected")
            new.append(found[0] | {at: found[0][at] + counted for at in ("counted", "variance")})
            continue
        unit, scale = state.unit(sku)
        state.counted_in[count, sku] = unit if state.protocol >= Since.UNITS else None, scale
        state.counted_at[count, sku] = count_moment(state)
        state.entered_in[count, sku] = state.protocol
        key, line = (sku, location), count_line(sku, counted, expected)
        if state.protocol >= Since.ONE_COUNT_RULE:
            new.append(compared(state, key, line, count_moment(state)))
        else:
            new.append(line | {"superseded": is_counted(state, key, movement_moment(state))})
    for line in new:
        note_count(state, (line["sku"], row["location"]))
    put_lines(state, row, new)
    return new


def _draw_removal(draw: Draw, state: State) -> Row:
    number = draw.id(state.counts)
    skus = [line["sku"] for line in state.counts.get(number, {}).get("lines", ())]
    return {"count": number, "skus": [draw.one(*skus * 3, draw.sku()) for _ in range(2)]}


@command(_draw_removal, after="record_count")
def remove_from_count(state: State, count: int, skus: Sequence[str]) -> None:
    row = _open_count(state, count)
    kept = {line["sku"]: line for line in row["lines"]}
    removed = [find(kept, sku, "not_found") for sku in sorted({*skus})]
    put_count(state, row | {"lines": [kept[sku] for sku in kept if sku not in skus]}, removed)


def _draw_application(draw: Draw, state: State) -> Row:
    number = draw.id(state.counts)
    version = state.counts.get(number, {}).get("version", 1)
    arguments = {"count": number, "on_shortage": draw.one("release_held", "reject")}
    return arguments | draw.one({}, {}, {}, {"if_version": version}, {"if_version": version - 1})


@command(_draw_application, reason="count", after="record_count")
def apply_count(
    state: State, count: int, on_shortage: str = "reject", if_version: int | None = None
) -> None:
    row = _open_count(state, count)
    check_version(row, if_version)
    if changed := [new for old in row["lines"] if (new := _upgraded(state, row, old)) != old]:
        put_lines(state, row, changed)
        row = state.counts[count]
    lines = matching(row["lines"], superseded=False)
    variances = {(line["sku"], row["location"]): line["variance"] for line in lines}
    state.check_known(variances)
    for sku, _ in variances:
        _check_unit(state, count, sku)
    missing = negated(variances)

    def uncommitted(key: LevelKey) -> int:
        return int(state.level(key)["on_hand"] - state.level(key)["committed"])

    if state.protocol >= Since.ORDERS:  # Commitments are blamed only where there are some.
        without = {key: each for key, each in missing.items() if not state.level(key)["committed"]}
        check_enough(without, uncommitted)
    check_enough(missing, uncommitted, "count_below_committed")
    if on_shortage == "release_held":
        for held in sorted(state.held(), key=lambda each: -each["id"]):
            if any(state.free(key) < missing.get(key, 0) for key in quantities_of(held["lines"])):
                end(state, held, "released")
    state.check_free(missing)
    is_by_rule, outcomes = state.protocol >= Since.ONE_COUNT_RULE, {}
    outdated = matching(row["lines"], superseded=True)
    for line in lines + [each for each in outdated if is_by_rule and _comparable(state, row, each)]:
        key = line["sku"], row["location"]
        outcomes[key] = applied(state, key, line, state.counted_at[count, key[0]])
        state.remember(key, *outcomes[key].events)
        state.move({key: outcomes[key].delta})
    state.effects.counted |= outcomes.keys()
    state.effects.unmoved.append((0, dict.fromkeys(outcomes, 1)))
    put_count(state, row | {"state": "applied"}, outdated)
    state.effects.superseded += outdated
    if is_by_rule:
        settle(state, outcomes)
        return
    for key in variances:
        add_count(state, key, state.counted_at[count, key[0]])
        state.effects.moments[key] = Moment(state.seq, is_variance=True)

    def revise(key: LevelKey, line: Row, counted: Moment) -> Row:
        if key not in variances:
            return line
        is_earlier = counted.seq < state.counted_at[count, key[0]].seq
        return superseded(line) if is_earlier else expecting(line, variances[key])

    revise_open_lines(state, revise)


def _upgraded(state: State, count: Row, line: Row) -> Row:
    """Compare a line of protocol 3 again if it is superseded, or may be back-dated."""
    own = count["id"], line["sku"]
    at, is_old = (
        state.counted_at[own],
        state.entered_in[own] < Since.ONE_COUNT_RULE <= state.protocol,
    )
    is_prompt = at.seq in state.history and state.history[int(at.seq)].time_us == at.time_us
    if is_old and (line["superseded"] or not is_prompt) and _comparable(state, count, line):
        return compared(state, (line["sku"], count["location"]), line, at)
    return line


def _comparable(state: State, count: Row, line: Row) -> bool:
    """Return whether a line has a moment of its own, and its level exists in the same unit."""
    sku, location = line["sku"], count["location"]
    at, last = (
        state.counted_at[count["id"], sku],
        last_of(state.applied_counts.get((sku, location), ())),
    )
    if not at.seq or sku not in state.items or location not in state.locations:
        return False
    is_tied = last and last[:3] == (at.time_us, at.seq, at.step)
    return not is_tied and state.counted_in[count["id"], sku] == state.unit(sku)


@command(_draw_count, after="open_count")
def discard_count(state: State, count: int) -> None:
    put_count(state, _open_count(state, count) | {"state": "discarded"}, [])


def _open_count(state: State, count: int) -> Row:
    row = get_count(state, count)
    if row["state"] != "open":
        raise Rejection("already_exists")
    return row


def _check_unit(state: State, count: int, sku: str) -> None:
    unit, scale = state.unit(sku)
    if state.counted_in[count, sku] not in ((unit, scale), (None, scale)):
        raise Rejection("stale_version", current=state.items[sku]["version"])


# --- queries ----------------------------------------------------------------------------------


@query(_draw_count)
def get_count(state: State, count: int) -> Row:
    return find(state.counts, count, "unknown_count")


@query()
def list_counts(state: State) -> list[Row]:
    return [row | {"lines": []} for row in state.counts.values()]


@query(lambda draw, state: _draw_count(draw, state) | draw.prefix())
def list_uncounted(state: State, count: int, prefix: str = "") -> list[Row]:
    row = get_count(state, count)
    return [
        each
        for each in list_levels(state, prefix, row["location"])
        if each["on_hand"] and not matching(row["lines"], sku=each["sku"])
    ]
