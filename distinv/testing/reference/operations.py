"""The commands and queries of the reference model, each with a generator of random arguments.

Each function has the name and arguments of the client's method, and returns that method's result as
dictionaries and lists, with times in microseconds. Its decorator supplies the generator. This is
the only place in the test kit where a new operation must be added.

A command runs on a copy of the state, so it may raise `Rejection` at any point. The copy is
shallow, so always replace a row instead of mutating it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from hashlib import sha256
from random import Random
from typing import Any, TypeAlias, TypeVar

from attrs import Factory, define, evolve, frozen

from distinv.config import Limits
from distinv.model import MAIN, Line

T = TypeVar("T")

Row: TypeAlias = dict[str, Any]
LevelKey: TypeAlias = tuple[str, str]
"""The key of a stock level: its SKU and its location."""
Quantities: TypeAlias = dict[LevelKey, int]
Unit: TypeAlias = tuple[str, int]
"""A unit of measure, as its name and its scale."""
Lines: TypeAlias = Mapping[str, int] | Sequence[Line]

_UNITS_SINCE = 3
"""First protocol version in which reorder points, stocktakes and reversals take changes of an
item's unit into account.
"""


class Rejection(Exception):
    """The code and the attributes of the error that the client raises."""

    def __init__(self, code: str, **details: Any) -> None:
        super().__init__(code)
        self.error: Row = {"code": code, **details}


# --- state ------------------------------------------------------------------------------------


@define
class Effects:
    """The changes caused by one command, or by reservations that expire."""

    operations: list[Row] = Factory(list)
    """Kind and metadata of each operation that has started. The current operation comes last."""
    moved: Quantities = Factory(dict)
    """The change in `on_hand` of every level that was touched."""
    touched_by: set[int] = Factory(set)
    """The indexes of the operations that affected a stock level."""
    former_units: dict[str, int] = Factory(dict)
    """For each affected SKU, the number of unit changes before this command."""
    entries: list[Row] = Factory(list)
    """The ledger entries."""
    subjects: list[tuple[str, Row]] = Factory(list)
    """Changed rows other than stock levels, as (table name, row) pairs. Watches report these rows
    too.
    """
    time_us: int = 0


@define(slots=False)
class State:
    """The tables of the reference model, with helper methods that several operations use."""

    limits: Limits
    protocol: int
    seq: int = 0
    time_us: int = 0
    actor: str = ""
    items: dict[str, Row] = Factory(dict)
    locations: dict[str, Row] = Factory(
        lambda: {MAIN: {"name": MAIN, "sellable": True, "version": 0}}
    )
    levels: dict[LevelKey, Row] = Factory(dict)
    reservations: dict[int, Row] = Factory(dict)
    counts: dict[int, Row] = Factory(dict)
    last_ids: dict[str, int] = Factory(dict)
    """The last id issued for each table.

    The optional key "seq" is set by `skip`. The next command gets a higher seq than its value.
    """
    counted_in: dict[tuple[int, str], tuple[str | None, int]] = Factory(dict)
    """The unit name and scale of each stocktake line. The name is None under older protocol
    versions.
    """
    former_units: dict[str, tuple[Unit, ...]] = Factory(dict)
    reorder_points: dict[str, int] = Factory(dict)
    signals: dict[str, tuple[bool, bool]] = Factory(dict)
    """For each item, two flags from the last report: whether stock was low, and whether it had run
    out.
    """
    reversed: dict[int, int] = Factory(dict)
    """Maps the seq of a reversed command to the seq of its reversal."""
    history: dict[int, Effects] = Factory(dict)
    """The effects of each accepted command, by seq.

    `copy` does not copy this dictionary. Sharing it is safe, because the model adds a command's
    effects only after the command has succeeded.
    """
    archived_to: int = 0
    key_seqs: Sequence[int] = ()
    """The seqs of the commands whose idempotency keys have not expired."""
    effects: Effects = Factory(Effects)

    def copy(self) -> State:
        """Return a copy of the state on which the next command can run. The copy starts with empty
        `effects`.
        """
        fields: Row = {
            name: value.copy() if type(value) is dict and name != "history" else value
            for name, value in vars(self).items()
        }
        fields["effects"] = Effects()
        return State(**fields)

    def report(self, table: str, row: Row) -> Row:
        """Record a changed row, so that watches report it as an effect of the current command."""
        self.effects.subjects.append((table, row))
        return row

    def next_id(self, table: str) -> int:
        self.last_ids[table] = self.last_ids.get(table, 0) + 1
        return self.last_ids[table]

    def unit(self, sku: str) -> Unit:
        return self.items[sku]["unit"], self.items[sku]["scale"]

    def level(self, key: LevelKey) -> Row:
        return self.levels.get(key) or _level_row(key, 0, 0, 0, 0)

    def held(self) -> list[Row]:
        """Return the held reservations, in the order in which they expire."""
        rows = [row for row in self.reservations.values() if row["state"] == "held"]
        return sorted(rows, key=lambda row: (row["expires_at"], row["id"]))

    def threshold(self, sku: str) -> Row:
        free = available(self, sku)
        return {"sku": sku, "available": free, "reorder_point": self.reorder_points.get(sku)}

    def check_known(self, keys: Iterable[LevelKey]) -> None:
        for sku, location in keys:
            _find(self.items, sku, "unknown_item")
            _find(self.locations, location, "unknown_location")

    def known_sums(self, lines: Lines, location: str) -> Quantities:
        quantities = sums(lines, location)
        self.check_known(quantities)
        return quantities

    def check_for_sale(self, wanted: Quantities) -> None:
        if not all(self.locations[location]["sellable"] for _, location in wanted):
            raise Rejection("invalid_location")
        self.check_available(wanted)

    def check_available(self, wanted: Quantities) -> None:
        _check_enough(wanted, lambda key: self.level(key)["available"], "insufficient_stock")

    def move(self, deltas: Quantities) -> None:
        """Add to `on_hand`, with one ledger entry for each level."""
        for key, delta in deltas.items():
            entry = {
                "seq": self.seq,
                "at": self.time_us,
                "sku": key[0],
                "location": key[1],
                "delta": delta,
                "on_hand_after": self.touch(key, delta)["on_hand"],
                "actor": self.actor,
            }
            self.effects.entries.append(entry | self.effects.operations[-1])

    def touch(self, key: LevelKey, delta: int = 0) -> Row:
        """Add `delta` to a stock level, and recompute its reserved quantities from the
        reservations.
        """
        units = {"held": 0, "committed": 0}
        for row in self.reservations.values():
            if row["state"] in units:
                units[row["state"]] += _quantities(row).get(key, 0)
        on_hand = self.level(key)["on_hand"] + delta
        self.levels[key] = _level_row(key, on_hand, units["held"], units["committed"], self.seq)
        effects = self.effects
        effects.moved[key] = effects.moved.get(key, 0) + delta
        effects.touched_by.add(len(effects.operations) - 1)
        effects.former_units.setdefault(key[0], len(self.former_units.get(key[0], ())))
        return self.levels[key]


def sums(lines: Lines, location: str) -> Quantities:
    """Sum lines by level. `location` is the default for lines without one."""
    if isinstance(lines, Mapping):
        return {(sku, location): quantity for sku, quantity in lines.items()}
    quantities: Quantities = {}
    for line in lines:
        key = line.sku, line.location or location
        quantities[key] = quantities.get(key, 0) + line.quantity
    return quantities


def _negated(quantities: Quantities) -> Quantities:
    return {key: -quantity for key, quantity in quantities.items()}


def _quantities(reservation: Row) -> Quantities:
    return {(line["sku"], line["location"]): line["quantity"] for line in reservation["lines"]}


def _level_row(key: LevelKey, on_hand: int, reserved: int, committed: int, version: int) -> Row:
    return {
        "sku": key[0],
        "location": key[1],
        "on_hand": on_hand,
        "reserved": reserved,
        "committed": committed,
        "version": version,
        "available": on_hand - reserved - committed,
    }


def _find(table: Mapping[Any, T], key: object, code: str) -> T:
    if key not in table:
        raise Rejection(code)
    return table[key]


def _check_enough(wanted: Quantities, free: Callable[[LevelKey], int], code: str) -> None:
    shortages = [
        {"sku": key[0], "location": key[1], "requested": quantity, "available": free(key)}
        for key, quantity in wanted.items()
        if free(key) < quantity
    ]
    if shortages:
        raise Rejection(code, shortages=shortages)


# --- declarations and random arguments --------------------------------------------------------


@frozen
class Draw:
    """A source of random arguments. A name that is listed twice is drawn twice as often."""

    random: Random
    skus: Sequence[str] = ("A", "A", "B", "B", "C")
    locations: Sequence[str] = (MAIN, MAIN, MAIN, MAIN, "back", "back", "hidden")
    ttls: Sequence[float] = (1, 3, 5, 60, 60, 60)

    def arguments(self, name: str, state: State) -> Row:
        """Generate random arguments for a command or query, so that it is likely to succeed in
        `state`.
        """
        if name in QUERIES:
            return QUERIES[name].draw(self, state)
        arguments = COMMANDS[name].draw(self, state)
        if self.one(False, True):
            arguments["reference"] = self.reference()
            arguments["reason"] = self.one(None, "damaged")
            arguments["note"] = self.one(None, "by hand")
            arguments["occurred_at"] = self.one(None, None, datetime(2020, 1, 2, tzinfo=UTC))
        return arguments

    def one(self, *choices: T) -> T:
        return self.random.choice(choices)

    def sku(self) -> str:
        return self.one(*self.skus)

    def location(self) -> str:
        return self.one(*self.locations)

    def ttl(self) -> float:
        return self.one(*self.ttls)

    def reference(self) -> str | None:
        return self.one(None, "order", "invoice")

    def lines(self, quantities: Sequence[int] = (1, 2, 3), *, located: bool = False) -> list[Line]:
        """Generate a few random order lines. If `located` is true, some lines name their own
        location.
        """
        return [
            Line(
                self.sku(),
                self.one(*quantities),
                self.one(None, self.location()) if located else None,
            )
            for _ in range(self.one(1, 1, 2, 3))
        ]

    def id(self, table: Mapping[int, Row]) -> int:
        """Draw the id of a reservation or stocktake, usually one that is open."""
        ids = [*table]
        live = [each for each in ids if table[each]["state"] in ("held", "committed", "open")]
        others = [*ids, max(ids, default=0) + 1]
        return self.one(*self.one(live, live, live, others) or others)


Drawer: TypeAlias = Callable[[Draw, State], Row]
Function = TypeVar("Function", bound=Callable[..., Any])


@frozen
class Definition:
    """One command or query of the model."""

    run: Callable[..., Any]
    draw: Drawer
    reason: str = ""
    """The reason to record in the ledger if the caller gives none."""
    after: str = "receive"
    """The prerequisite command, which creates the object that this command acts on."""
    implied: Row = Factory(dict)
    """Default options, if this command is a shorthand for another command."""


COMMANDS: dict[str, Definition] = {}
QUERIES: dict[str, Definition] = {}


def command(
    draw: Drawer, *, reason: str = "", after: str = "receive"
) -> Callable[[Function], Function]:
    """Return a decorator that registers a function as the model of a command.

    The function returns the command's result, or None if the result is just a receipt.
    """

    def declare(run: Function) -> Function:
        COMMANDS[run.__name__] = Definition(run, draw, reason, after)
        return run

    return declare


def query(draw: Drawer = lambda draw, state: {}) -> Callable[[Function], Function]:
    """Declare a query. For a paged query, the function returns the rows of all pages."""

    def declare(run: Function) -> Function:
        QUERIES[run.__name__] = Definition(run, draw)
        return run

    return declare


# --- catalog ----------------------------------------------------------------------------------


def _draw_item(draw: Draw, state: State) -> Row:
    empty = [sku for sku in state.items if not _has_stock(state, sku=sku)]
    sku = draw.one(*empty, *empty, *draw.skus)
    version = state.items.get(sku, {}).get("version", 0)
    return {"sku": sku, "if_version": draw.one(None, None, version, 1)}


def _draw_item_change(draw: Draw, state: State) -> Row:
    changes: list[Row] = [
        {},
        {"discontinued": True},
        {"discontinued": False},
        {"scale": 2},
        {"scale": 0},
        {"unit": "kg"},
        {"name": "mug", "attributes": {"size": 3, "colour": "red", "brand": None}},
    ]
    return _draw_item(draw, state) | draw.one(*changes)


@command(_draw_item_change)
def put_item(state: State, sku: str, if_version: int | None = None, **fields: Any) -> Row:
    new = {"name": "", "unit": "each", "scale": 0, "attributes": {}, "discontinued": False}
    before: Row = state.items.get(sku, new)
    _check_version(before, if_version)
    given = {name: fields[name] for name in new if fields.get(name) is not None}
    after = {"sku": sku, **before, **given, "version": state.seq}
    if sku in state.items and state.unit(sku) != (after["unit"], after["scale"]):
        _retire_unit(state, sku)
        if sku in state.reorder_points and state.protocol >= _UNITS_SINCE:
            if before["unit"] != after["unit"]:
                raise Rejection("rejected")
            point = state.reorder_points[sku]
            state.reorder_points[sku] = point * 10 ** after["scale"] // 10 ** before["scale"]
    state.items[sku] = after
    return state.report("items", after)


@command(_draw_item, after="put_item")
def delete_item(state: State, sku: str, if_version: int | None = None) -> None:
    _check_version(state.items.get(sku, {}), if_version)
    state.report("items", _find(state.items, sku, "unknown_item"))
    _retire_unit(state, sku)
    state.reorder_points.pop(sku, None)
    state.signals.pop(sku, None)
    del state.items[sku]


@command(lambda draw, state: {"name": draw.location(), "sellable": draw.one(None, True, False)})
def put_location(state: State, name: str, sellable: bool | None = True) -> Row:
    if sellable is not None or name not in state.locations:
        row = {"name": name, "sellable": sellable is not False, "version": state.seq}
        state.locations[name] = row
    return state.report("locations", state.locations[name])


def _draw_empty_location(draw: Draw, state: State) -> Row:
    empty = [name for name in state.locations if not _has_stock(state, location=name)]
    return {"name": draw.one(*empty, *empty, *dict.fromkeys(draw.locations))}


@command(_draw_empty_location, after="put_location")
def delete_location(state: State, name: str) -> None:
    if name == MAIN:
        raise Rejection("invalid_location")
    state.report("locations", _find(state.locations, name, "unknown_location"))
    if _has_stock(state, location=name):
        raise Rejection("item_not_empty")
    del state.locations[name]


@command(lambda draw, state: {"sku": draw.sku(), "reorder_point": draw.one(None, 0, 2, 5)})
def set_thresholds(state: State, sku: str, reorder_point: int | None) -> None:
    _find(state.items, sku, "unknown_item")
    if reorder_point is None:
        state.reorder_points.pop(sku, None)
        state.signals.pop(sku, None)
    else:
        state.reorder_points[sku] = reorder_point
    state.report("thresholds", state.threshold(sku))


def _check_version(item: Row, version: int | None) -> None:
    if version not in (None, item.get("version", 0)):
        raise Rejection("stale_version", current=item.get("version", 0))


def _has_stock(state: State, **filters: str) -> bool:
    return any(row["on_hand"] for row in _matching(state.levels.values(), **filters))


def _retire_unit(state: State, sku: str) -> None:
    if _has_stock(state, sku=sku):
        raise Rejection("item_not_empty")
    if state.protocol >= _UNITS_SINCE:
        state.former_units[sku] = (*state.former_units.get(sku, ()), state.unit(sku))


# --- stock ------------------------------------------------------------------------------------


def _draw_order(draw: Draw, state: State) -> Row:
    return {"lines": draw.lines(located=True), "location": draw.location()}


def _all_available(state: State, location: str) -> list[Line]:
    """Return order lines for all available stock at a location.

    Removing that stock makes it possible to delete the location or its items.
    """
    rows = _matching(list_levels(state), location=location)
    return [Line(row["sku"], row["available"]) for row in rows if row["available"]]


@command(_draw_order, reason="received", after="put_item")
def receive(state: State, lines: Lines, location: str = MAIN) -> None:
    quantities = state.known_sums(lines, location)
    if any(state.items[sku]["discontinued"] for sku, _ in quantities):
        raise Rejection("item_discontinued")
    state.move(quantities)


def _draw_shipment(draw: Draw, state: State) -> Row:
    order = _draw_order(draw, state)
    everything = _all_available(state, order["location"])
    return order | {"lines": draw.one([], [], [], everything) or order["lines"]}


@command(_draw_shipment, reason="other")
def ship(state: State, lines: Lines, location: str = MAIN) -> None:
    wanted = state.known_sums(lines, location)
    state.check_for_sale(wanted)
    state.move(_negated(wanted))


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
    state.check_available(_negated(deltas))
    state.move(deltas)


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
    return arguments | draw.one(*conditions)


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
    deltas = {(sku, location): quantity - row["on_hand"]}
    state.check_available(_negated(deltas))
    state.move(deltas)


def _draw_transfer(draw: Draw, state: State) -> Row:
    source = draw.location()
    destination = draw.one(*[each for each in draw.locations if each != source])
    lines = draw.one([], _all_available(state, source)) or draw.lines()
    return {"lines": lines, "source": source, "destination": destination}


@command(_draw_transfer, reason="transfer")
def transfer(state: State, lines: Lines, source: str, destination: str) -> None:
    wanted = state.known_sums(lines, source)
    state.check_known((sku, destination) for sku, _ in wanted)
    state.check_available(wanted)
    for (sku, _), quantity in wanted.items():
        state.move({(sku, source): -quantity, (sku, destination): quantity})


def _draw_seq(draw: Draw, state: State) -> Row:
    moving = [seq for seq, effects in state.history.items() if any(effects.moved.values())]
    return {"seq": draw.one(*moving, max(1, state.seq), state.seq + 1)}


@command(_draw_seq, reason="correction")
def reverse(state: State, seq: int) -> None:
    original = _find(state.history, seq, "not_found")
    if seq in state.reversed:
        raise Rejection("already_exists")
    moved = {key: delta for key, delta in original.moved.items() if delta}
    state.check_known(moved)
    if not moved:
        raise Rejection("invalid_request")
    for sku, _ in moved:
        since = state.former_units.get(sku, ())[original.former_units[sku] :]
        if any(unit != state.unit(sku) for unit in since):
            raise Rejection("stale_version", current=state.items[sku]["version"])
    state.check_available(moved)
    state.reversed[seq] = state.seq
    state.move(_negated(moved))


# --- reservations -----------------------------------------------------------------------------


def _draw_reservation(draw: Draw, state: State) -> Row:
    return {"reservation": draw.id(state.reservations)}


@command(lambda draw, state: _draw_order(draw, state) | {"ttl": draw.ttl()})
def reserve(state: State, lines: Lines, ttl: float = 900, location: str = MAIN) -> Row:
    wanted = state.known_sums(lines, location)
    state.check_for_sale(wanted)
    live = [row for row in state.reservations.values() if row["state"] in ("held", "committed")]
    if sum(len(row["lines"]) for row in live) + len(wanted) > state.limits.reservations_max:
        raise Rejection("rejected")
    row = {
        "id": state.next_id("reservations"),
        "lines": [
            {"sku": key[0], "quantity": quantity, "location": key[1]}
            for key, quantity in wanted.items()
        ],
        "created_at": state.time_us,
        "reference": state.effects.operations[-1]["reference"],
        "actor": state.actor,
    }
    return settle(state, row, "held", _deadline(state, ttl))


@command(lambda draw, state: _draw_reservation(draw, state) | {"ttl": draw.ttl()}, after="reserve")
def extend(state: State, reservation: int, ttl: float = 900) -> Row:
    row = _open_reservation(state, reservation)
    if row["state"] == "held":
        expires_at = max(row["expires_at"], _deadline(state, ttl))
        row = state.reservations[reservation] = row | {
            "expires_at": expires_at,
            "version": state.seq,
        }
    return state.report("reservations", row)


@command(_draw_reservation, after="reserve")
def commit(state: State, reservation: int) -> Row:
    row = _open_reservation(state, reservation)
    if row["state"] == "committed":
        return state.report("reservations", row)
    return settle(state, row, "committed")


@command(_draw_reservation, after="reserve")
def release(state: State, reservation: int) -> Row:
    row = get_reservation(state, reservation)
    if row["state"] == "fulfilled":
        raise Rejection("reservation_closed", state="fulfilled")
    if row["state"] in ("released", "expired"):
        return state.report("reservations", row)
    return settle(state, row, "released")


@command(_draw_reservation, reason="sold", after="reserve")
def fulfill(state: State, reservation: int) -> Row:
    row = settle(state, _open_reservation(state, reservation), "fulfilled")
    about = state.effects.operations[-1]
    about["reference"] = about["reference"] or row["reference"]
    state.move(_negated(_quantities(row)))
    return row


def settle(state: State, row: Row, new_state: str, expires_at: int | None = None) -> Row:
    """Change the state of a reservation, and update the stock levels that it affects."""
    row = row | {"state": new_state, "expires_at": expires_at, "version": state.seq}
    state.reservations[row["id"]] = row
    for key in _quantities(row):
        state.touch(key)
    return state.report("reservations", row)


def _deadline(state: State, ttl: float) -> int:
    return state.time_us + round(ttl * 1_000_000)


def _open_reservation(state: State, reservation: int) -> Row:
    """Return a reservation, or raise Rejection if it is closed or expired.

    A reservation counts as expired as soon as its expiry time has passed.
    """
    row = get_reservation(state, reservation)
    overdue = row["state"] == "held" and row["expires_at"] <= state.time_us
    if overdue or row["state"] == "expired":
        raise Rejection("reservation_expired", state="expired")
    if row["state"] in ("fulfilled", "released"):
        raise Rejection("reservation_closed", state=row["state"])
    return row


# --- stocktakes -------------------------------------------------------------------------------


def _draw_count(draw: Draw, state: State) -> Row:
    return {"count": draw.id(state.counts)}


@command(lambda draw, state: {"location": draw.location()})
def open_count(state: State, location: str = MAIN) -> Row:
    _find(state.locations, location, "unknown_location")
    if len(_matching(state.counts.values(), state="open")) >= state.limits.counts_max:
        raise Rejection("rejected")
    row = {
        "id": state.next_id("counts"),
        "location": location,
        "state": "open",
        "created_at": state.time_us,
        "reference": state.effects.operations[-1]["reference"],
    }
    return _put_count(state, row | {"lines": []})


@command(
    lambda draw, state: _draw_count(draw, state) | {"lines": draw.lines((0, 0, 1, 2, 4, 9))},
    after="open_count",
)
def record_count(state: State, count: int, lines: Lines) -> list[Row]:
    row = _open_count(state, count)
    new = []
    for (sku, location), counted in sorted(sums(lines, row["location"]).items()):
        expected = level(state, sku, location)["on_hand"]
        unit, scale = state.unit(sku)
        state.counted_in[count, sku] = unit if state.protocol >= _UNITS_SINCE else None, scale
        variance = counted - expected
        new.append({"sku": sku, "counted": counted, "expected": expected, "variance": variance})
    by_sku = {line["sku"]: line for line in row["lines"] + new}
    _put_count(state, row | {"lines": [by_sku[sku] for sku in sorted(by_sku)]}, new)
    return new


@command(
    lambda draw, state: (
        _draw_count(draw, state) | {"on_shortage": draw.one("release_held", "reject")}
    ),
    reason="count",
    after="record_count",
)
def apply_count(state: State, count: int, on_shortage: str = "reject") -> None:
    row = _open_count(state, count)
    variances = {(line["sku"], row["location"]): line["variance"] for line in row["lines"]}
    state.check_known(variances)
    for sku, _ in variances:
        unit, scale = state.unit(sku)
        if state.counted_in[count, sku] not in ((unit, scale), (None, scale)):
            raise Rejection("stale_version", current=state.items[sku]["version"])
    missing = _negated(variances)
    _check_enough(
        missing,
        lambda key: state.level(key)["on_hand"] - state.level(key)["committed"],
        "count_below_committed",
    )
    if on_shortage == "release_held":
        for held in sorted(state.held(), key=lambda each: -each["id"]):
            if any(
                state.level(key)["available"] < missing.get(key, 0) for key in _quantities(held)
            ):
                settle(state, held, "released")
    state.check_available(missing)
    state.move(variances)
    _put_count(state, row | {"state": "applied"})


@command(_draw_count, after="open_count")
def discard_count(state: State, count: int) -> None:
    _put_count(state, _open_count(state, count) | {"state": "discarded"})


def _open_count(state: State, count: int) -> Row:
    row = get_count(state, count)
    if row["state"] != "open":
        raise Rejection("already_exists")
    return row


def _put_count(state: State, row: Row, recorded: Sequence[Row] = ()) -> Row:
    """Store a stocktake and notify watches. Only the lines in `recorded` are sent to the
    watches.
    """
    state.counts[row["id"]] = row = row | {"version": state.seq}
    return state.report("counts", row | {"lines": [*recorded]})


# --- queries ----------------------------------------------------------------------------------


def _matching(rows: Iterable[Row], /, **filters: object) -> list[Row]:
    """Return the rows that match all filters. A filter of None matches every row."""
    given = [(name, value) for name, value in filters.items() if value is not None]
    return [row for row in rows if all(row[name] == value for name, value in given)]


def _draw_prefix(draw: Draw, state: State) -> Row:
    return {"prefix": draw.one("", "", draw.sku()[:1])}


def _draw_search(draw: Draw, state: State) -> Row:
    sku = draw.one(None, draw.sku())
    return {"sku": sku, "reference": draw.reference(), "newest_first": draw.one(False, True)}


@query(lambda draw, state: {"sku": draw.sku()})
def get_item(state: State, sku: str) -> Row:
    return _find(state.items, sku, "unknown_item")


@query(_draw_prefix)
def list_items(state: State, prefix: str = "") -> list[Row]:
    return [state.items[sku] for sku in sorted(state.items) if sku.startswith(prefix)]


@query()
def list_locations(state: State) -> list[Row]:
    return [state.locations[name] for name in sorted(state.locations)]


@query(lambda draw, state: {"sku": draw.sku(), "location": draw.location()})
def level(state: State, sku: str, location: str = MAIN) -> Row:
    state.check_known([(sku, location)])
    return state.level((sku, location))


@query(lambda draw, state: {"keys": [(draw.sku(), draw.location()) for _ in range(2)]})
def levels(state: State, keys: Iterable[LevelKey]) -> list[Row]:
    return [level(state, *key) for key in keys]


@query(lambda draw, state: {"sku": draw.sku(), "location": draw.one(None, draw.location())})
def available(state: State, sku: str, location: str | None = None) -> int:
    return sum(
        row["available"]
        for row in levels(
            state, [(sku, name) for name in ([location] if location else state.locations)]
        )
        if state.locations[row["location"]]["sellable"]
    )


@query(
    lambda draw, state: (
        _draw_prefix(draw, state)
        | {"location": draw.one(None, draw.location()), "below": draw.one(None, 3)}
    )
)
def list_levels(
    state: State, prefix: str = "", location: str | None = None, below: int | None = None
) -> list[Row]:
    if location is not None:
        _find(state.locations, location, "unknown_location")
    return [
        row
        for (sku, name), row in sorted(state.levels.items())
        if sku in state.items and sku.startswith(prefix)
        if name in state.locations and location in (None, name)
        if below is None or row["available"] < below
    ]


@query(_draw_prefix)
def list_low_stock(state: State, prefix: str = "") -> list[Row]:
    rows = [state.threshold(sku) for sku in sorted(state.reorder_points) if sku.startswith(prefix)]
    return [row for row in rows if row["available"] <= row["reorder_point"]]


@query(
    lambda draw, state: _draw_search(draw, state) | {"location": draw.one(None, draw.location())}
)
def ledger(state: State, newest_first: bool = False, **filters: str | None) -> list[Row]:
    entries = [entry for effects in state.history.values() for entry in effects.entries]
    return _matching(entries[::-1] if newest_first else entries, **filters)


@query(_draw_reservation)
def get_reservation(state: State, reservation: int) -> Row:
    return _find(state.reservations, reservation, "unknown_reservation")


@query(
    lambda draw, state: (
        _draw_search(draw, state)
        | {"state": draw.one(None, "held", "committed", "fulfilled", "released", "expired")}
    )
)
def list_reservations(
    state: State, /, sku: str | None = None, newest_first: bool = False, **filters: str | None
) -> list[Row]:
    rows = [row for row in state.reservations.values() if _matching(row["lines"], sku=sku)]
    return _matching(rows[::-1] if newest_first else rows, **filters)


@query(_draw_count)
def get_count(state: State, count: int) -> Row:
    return _find(state.counts, count, "unknown_count")


@query()
def list_counts(state: State) -> list[Row]:
    return [row | {"lines": []} for row in state.counts.values()]


@query()
def digest(state: State) -> Row:
    on_hand: dict[str, int] = {}
    for (sku, _), row in state.levels.items():
        on_hand[sku] = on_hand.get(sku, 0) + row["on_hand"]
    rows = sorted([sku, quantity] for sku, quantity in on_hand.items() if quantity)
    return {"seq": state.seq, "value": sha256(json.dumps(rows).encode()).hexdigest()[:16]}
