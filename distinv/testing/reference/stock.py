"""Stock movements, levels and the ledger in the reference model."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from hashlib import sha256

from attrs import evolve

from distinv.model import EPOCH, MAIN, Line
from distinv.testing.reference.counting import (
    add_count,
    book,
    count_line,
    count_moment,
    movement_moment,
    note_count,
    revise_open_lines,
    superseded,
    uncounted,
)
from distinv.testing.reference.declarations import COMMANDS, Draw, command, query
from distinv.testing.reference.shelf import applied, compared, settle
from distinv.testing.reference.sourcing import allocate, draw_sourced_order
from distinv.testing.reference.state import (
    LevelKey,
    Lines,
    Moment,
    Quantities,
    Rejection,
    Row,
    State,
    find,
    level_row,
    matching,
    negated,
)
from distinv.wire.versions import Since


def _all_available(state: State, location: str) -> list[Line]:
    """Return order lines for all available stock at a location.

    Removing that stock makes it possible to delete the location or its items.
    """
    rows = matching(list_levels(state), location=location)
    return [Line(row["sku"], row["available"]) for row in rows if row["available"]]


@command(lambda draw, state: draw.order(), reason="received", after="put_item")
def receive(state: State, lines: Lines, location: str = MAIN) -> None:
    quantities = state.known_sums(lines, location)
    if any(state.items[sku]["discontinued"] for sku, _ in quantities):
        raise Rejection("item_discontinued")
    book(state, quantities)


def _draw_shipment(draw: Draw, state: State) -> Row:
    location = draw.location()
    if everything := draw.one([], [], [], _all_available(state, location)):
        return {"lines": everything, "location": location}
    return draw_sourced_order(draw, state)


@command(_draw_shipment, reason="other", is_sale=True)
def ship(
    state: State,
    lines: Lines,
    location: str = MAIN,
    locations: Sequence[str] | None = None,
    split: bool = True,
    keep: int = 0,
) -> None:
    taken = allocate(state, lines, location, locations, split, keep, movement_moment(state))
    book(state, negated(taken))


COMMANDS["purchase"] = evolve(COMMANDS["ship"], implied={"reason": "sold"})


@command(
    lambda draw, state: {
        "lines": draw.lines((-3, -2, -1, 1, 2, 3, 4)),
        "location": draw.location(),
    },
    reason="correction",
)
def adjust(state: State, lines: Lines, location: str = MAIN) -> None:
    deltas = state.known_sums(lines, location)
    state.check_free(uncounted(state, negated(deltas)))
    book(state, deltas)


def _draw_new_level(draw: Draw, state: State) -> Row:
    row = state.level((draw.sku(), draw.location()))
    conditions: list[Row] = [
        {"force": True},
        {"if_version": row["version"]},
        {"if_version": 1},
        {"if_on_hand": row["on_hand"]},
        {"if_on_hand": 3},
    ]
    arguments = {"sku": row["sku"], "location": row["location"], "quantity": draw.one(*range(10))}
    count: Row = {"reason": "count"}
    dated = count | {"occurred_at": draw.time(state)}
    return arguments | draw.one(*conditions) | draw.one({}, count, dated)


@command(_draw_new_level, reason="correction")
def set_on_hand(
    state: State,
    sku: str,
    quantity: int,
    location: str = MAIN,
    if_version: int | None = None,
    if_on_hand: int | None = None,
    force: bool = False,
) -> None:
    row = level(state, sku, location)
    if if_version not in (None, row["version"]) or if_on_hand not in (None, row["on_hand"]):
        raise Rejection("stale_version", current=row)
    key = sku, location
    at = count_moment(state) if state.about["reason"] == "count" else Moment(0)
    is_by_rule = at.seq and state.protocol >= Since.ONE_COUNT_RULE
    line = count_line(sku, quantity, row["on_hand"])
    line = compared(state, key, line, at) if is_by_rule else line
    if at.seq:
        note_count(state, key)
        state.effects.counted.add(key)
        state.effects.unmoved.append((0, {key: 1}))
    result = applied(state, key, line, at)
    state.check_free({key: -result.delta})
    state.remember(key, *result.events)
    state.move({key: result.delta})
    if is_by_rule:
        state.effects.superseded += [line] if line["superseded"] else []
        settle(state, {key: result})
        return
    state.effects.moments[key] = Moment(state.seq)
    add_count(state, key, at)
    revise_open_lines(state, lambda each, line, _: superseded(line) if each == key else line)


def _draw_transfer(draw: Draw, state: State) -> Row:
    source = draw.location()
    destination = draw.one(*[each for each in draw.locations if each != source])
    lines = draw.one([], _all_available(state, source)) or draw.lines()
    return {"lines": lines, "source": source, "destination": destination}


@command(_draw_transfer, reason="transfer")
def transfer(state: State, lines: Lines, source: str, destination: str) -> None:
    wanted = state.known_sums(lines, source)
    state.check_known((sku, destination) for sku, _ in wanted)
    state.check_free(uncounted(state, wanted))
    deltas: Quantities = {}
    for (sku, _), quantity in wanted.items():
        deltas |= {(sku, source): -quantity, (sku, destination): quantity}
    book(state, deltas)


# --- queries ----------------------------------------------------------------------------------


def _limit(state: State, point: int | datetime) -> tuple[str, int]:
    """Return the field that a seq or time limits, "seq" or "at", and its highest value."""
    if isinstance(point, int):
        if not state.archived_to <= point <= state.seq or point in state.skipped:
            raise Rejection("invalid_request")
        return "seq", point
    time_us = (point - EPOCH) // timedelta(microseconds=1)
    if time_us < state.archived_to_us:
        raise Rejection("invalid_request")
    return "at", time_us


def _levels_at(state: State, point: int | datetime | None) -> dict[LevelKey, Row]:
    if point is None:
        return state.levels
    field, most = _limit(state, point)
    rows: dict[LevelKey, Row] = {}
    for each in state.past:
        # An expiry has the seq of the command before it.
        if (each.seq + each.is_expiry if field == "seq" else each.time_us) <= most:
            rows |= each.rows
    return rows


def _draw_at(draw: Draw, state: State) -> int | datetime | None:
    """Draw `at`, unless the history is of an older protocol, where only `on_hand` is exact."""
    is_old = any(each.rows and each.protocol < Since.ORDERS for each in state.past)
    return None if is_old else draw.point(state)


def _draw_level(draw: Draw, state: State) -> Row:
    key = draw.sku(), draw.location()
    # Whether a name was known at an earlier time is defined only if it has had stock.
    is_defined = key in state.levels or (key[0] in state.items and key[1] in state.locations)
    return {"sku": key[0], "location": key[1], "at": _draw_at(draw, state) if is_defined else None}


@query(_draw_level)
def level(state: State, sku: str, location: str = MAIN, at: int | datetime | None = None) -> Row:
    if at is None:
        state.check_known([(sku, location)])
    return _levels_at(state, at).get((sku, location)) or level_row((sku, location))


@query(lambda draw, state: {"keys": [(draw.sku(), draw.location()) for _ in range(2)]})
def levels(state: State, keys: Iterable[LevelKey]) -> list[Row]:
    return [level(state, *key) for key in keys]


def _draw_offer(draw: Draw, state: State) -> Row:
    where: list[Row] = [{}, {"location": draw.location()}, {"locations": [draw.location(), MAIN]}]
    return {"sku": draw.sku(), "keep": draw.one(0, 2)} | draw.one(*where)


@query(_draw_offer)
def available(
    state: State,
    sku: str,
    location: str | None = None,
    locations: Sequence[str] | None = None,
    keep: int = 0,
) -> int:
    keys = [(sku, name) for name in ([location] if location else locations or state.locations)]
    state.check_known(keys)
    return sum(state.for_sale(key, keep) for key in {*keys})


def _draw_listing(draw: Draw, state: State) -> Row:
    location = draw.one(None, draw.location())
    is_defined = location in (None, *state.locations, *(name for _, name in state.levels))
    at = _draw_at(draw, state) if is_defined else None
    return draw.prefix() | {"location": location, "below": draw.one(None, 3), "at": at}


@query(_draw_listing)
def list_levels(
    state: State,
    prefix: str = "",
    location: str | None = None,
    below: int | None = None,
    at: int | datetime | None = None,
) -> list[Row]:
    if location is not None and at is None:
        find(state.locations, location, "unknown_location")
    return [
        row
        for (sku, name), row in sorted(_levels_at(state, at).items())
        if sku.startswith(prefix) and location in (None, name)
        if row["on_hand"] or row["waiting"] or (sku in state.items and name in state.locations)
        if below is None or row["available"] < below
    ]


def _draw_ledger(draw: Draw, state: State) -> Row:
    return draw.search() | {"location": draw.one(None, draw.location()), "until": draw.point(state)}


@query(_draw_ledger)
def ledger(
    state: State,
    newest_first: bool = False,
    until: int | datetime | None = None,
    **filters: str | None,
) -> list[Row]:
    field, most = _limit(state, state.seq if until is None else until)
    entries = [entry for effects in state.history.values() for entry in effects.entries]
    entries = [entry for entry in entries if entry[field] <= most]
    return matching(entries[::-1] if newest_first else entries, **filters)


@query()
def digest(state: State) -> Row:
    on_hand: dict[str, int] = {}
    for (sku, _), row in state.levels.items():
        on_hand[sku] = on_hand.get(sku, 0) + row["on_hand"]
    rows = sorted([sku, quantity] for sku, quantity in on_hand.items() if quantity)
    return {"seq": state.seq, "value": sha256(json.dumps(rows).encode()).hexdigest()[:16]}
