"""The tables of the reference model, and the helpers that several operations use.

A command runs on a copy of the state, so it may raise `Rejection` at any point. The copy is
shallow, so always replace a row instead of mutating it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from math import inf
from typing import Any, NamedTuple, TypeAlias, TypeVar

from attrs import Factory, define, frozen

from distinv.config import Limits
from distinv.model import MAIN, Line

T = TypeVar("T")

Row: TypeAlias = dict[str, Any]
LevelKey: TypeAlias = tuple[str, str]
"""The key of a stock level: its SKU and its location."""
Quantities: TypeAlias = dict[LevelKey, int]
Parts: TypeAlias = dict[tuple[LevelKey, bool], int]
"""Units of a command, by their level and by whether they were shipped."""
Unit: TypeAlias = tuple[str, int]
"""A unit of measure, as its name and its scale."""
Lines: TypeAlias = Mapping[str, int] | Sequence[Line]


OPEN_STATES = ("held", "committed", "waiting", "open")
"""The states of the reservations and stocktakes that have not ended."""


class Rejection(Exception):
    """The code and the attributes of the error that the client raises."""

    def __init__(self, code: str, **details: Any) -> None:
        super().__init__(code)
        self.error: Row = {"code": code, **details}


class Moment(NamedTuple):
    """When a movement or a physical count happened, in the log and by the clock."""

    seq: float = inf
    time_us: float = inf
    is_variance: bool = False
    """Whether this is when a stocktake was applied. It superseded the lines from before."""
    step: int = 0
    """The operation that entered a count, or 0 before protocol 4."""

    def precedes(self, other: Moment) -> bool:
        return self.is_variance or self.seq < other.seq or self.time_us < other.time_us


AppliedCounts: TypeAlias = tuple[tuple[int, Moment], ...]


class Instant(NamedTuple):
    """When something happened, followed by the command and operation that entered it."""

    time_us: float
    seq: float
    step: float
    is_late: bool = False
    count_step: float = inf


class Count(NamedTuple):
    time_us: float
    seq: float
    step: int
    applied_seq: int
    quantity: int = 0


@frozen
class Event:
    """A movement or a count of one level, which happened at one of its `instants`."""

    delta: int
    instants: tuple[Instant, ...]
    overwrites: int = 0
    """1 for a count or another `set_on_hand`, and -1 for its reversal."""
    count: Count | None = None
    corrects: tuple[tuple[int, Instant, bool], ...] = ()
    """Each corrected seq, when its correction was entered, and whether it had counts."""


class Booking(NamedTuple):
    """The events of one command at a level, with the stock and counts from before."""

    time_us: int
    seq: int
    protocol: int
    on_hand: int
    counts: AppliedCounts
    events: tuple[Event, ...] = ()


class PastLevels(NamedTuple):
    seq: int
    is_expiry: bool
    time_us: int
    protocol: int
    rows: dict[LevelKey, Row]


@define
class Effects:
    """The changes caused by one command, or by reservations that expire."""

    operations: list[Row] = Factory(list)
    """Kind and metadata of each operation that has started. The current operation comes last."""
    moved: Quantities = Factory(dict)
    """The change in `on_hand` of every level that was touched."""
    booked: Quantities = Factory(dict)
    """Like `moved`, but without the corrections of late movements."""
    moments: dict[LevelKey, Moment] = Factory(dict)
    """When the last movement of each level happened."""
    implied: list[Row] = Factory(list)
    """Like `operations`, for the movements that the store adds to a command."""
    given_reasons: list[str | None] = Factory(list)
    """The reason that the caller gave for each operation."""
    undone: list[int] = Factory(list)
    """The seqs of the commands whose allowance was changed."""
    unmoved: list[tuple[int, Quantities]] = Factory(list)
    """The units of each count or reversal where it moved nothing, with any reversed seq."""
    counted: set[LevelKey] = Factory(set)
    """The levels of the operations that applied or withdrew counts."""
    superseded: list[Row] = Factory(list)
    """The counted lines that the command skipped."""
    requeued: set[int] = Factory(set)
    """The ids of the reservations whose quantities were set or changed."""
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
    open_ids: dict[tuple[str, int], None] = Factory(dict)
    """The table and id of each open reservation or stocktake, oldest first."""
    last_ids: dict[str, int] = Factory(dict)
    """The last id issued for each table.

    The optional key "seq" is set by `skip`. The next command gets a higher seq than its value.
    """
    counted_in: dict[tuple[int, str], tuple[str | None, int]] = Factory(dict)
    """The unit name and scale of each stocktake line. The name is None under older protocol
    versions.
    """
    counted_at: dict[tuple[int, str], Moment] = Factory(dict)
    """When each stocktake line was counted."""
    entered_in: dict[tuple[int, str], int] = Factory(dict)
    """The protocol under which each stocktake line was recorded."""
    applied_counts: dict[LevelKey, AppliedCounts] = Factory(dict)
    """The physical counts of each level, each with the seq of the command that applied it."""
    count_steps: dict[tuple[LevelKey, float], list[int]] = Factory(dict)
    """The operations that counted a level, by the seq of their command."""
    bookings: dict[LevelKey, tuple[Booking, ...]] = Factory(dict)
    """The whole history of each level, including the archived part."""
    undone: dict[int, tuple[tuple[int, Parts | None], ...]] = Factory(dict)
    """The seq of each reversal of a command, and the total reversed by then. None means all."""
    caps: dict[int, int] = Factory(dict)
    """The `at_most` of each backorder that has one."""
    former_units: dict[str, tuple[tuple[int, Unit], ...]] = Factory(dict)
    reorder_points: dict[str, int] = Factory(dict)
    signals: dict[str, tuple[bool, bool]] = Factory(dict)
    """For each item, two flags from the last report: whether stock was low, and whether it had run
    out.
    """
    history: dict[int, Effects] = Factory(dict)
    """The effects of each accepted command, by seq.

    `copy` does not copy this dictionary. Sharing it is safe, because the model adds a command's
    effects only after the command has succeeded.
    """
    past: list[PastLevels] = Factory(list)
    """The levels that each accepted command or expiry changed. It is shared like `history`."""
    archived_to: int = 0
    archived_to_us: int = 0
    skipped: range = range(0)
    """The seqs that a restore has left out."""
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

    @property
    def about(self) -> Row:
        """The kind and the options of the current operation."""
        return self.effects.operations[-1]

    def report(self, table: str, row: Row) -> Row:
        """Record a changed row, so that watches report it as an effect of the current command."""
        self.effects.subjects.append((table, row))
        return row

    def put(self, table: str, row: Row) -> Row:
        """Store a reservation or stocktake, with the current seq as its version."""
        getattr(self, table)[row["id"]] = row = row | {"version": self.seq}
        self.open_ids[table, row["id"]] = None
        if row["state"] not in OPEN_STATES:
            del self.open_ids[table, row["id"]]
        return row

    def open_rows(self, table: str) -> list[Row]:
        return [getattr(self, table)[number] for name, number in self.open_ids if name == table]

    def next_id(self, table: str) -> int:
        self.last_ids[table] = self.last_ids.get(table, 0) + 1
        return self.last_ids[table]

    def unit(self, sku: str) -> Unit:
        return self.items[sku]["unit"], self.items[sku]["scale"]

    def has_kept_unit(self, sku: str, seq: int) -> bool:
        former = [unit for until, unit in self.former_units.get(sku, ()) if until >= seq]
        return sku in self.items and all(unit == self.unit(sku) for unit in former)

    def instant(self) -> Instant:
        return Instant(self.time_us, self.seq, len(self.effects.operations))

    def remember(self, key: LevelKey, *events: Event) -> None:
        """Add events to a level's history. Call this before changing the level."""
        past = self.bookings.get(key, ())
        if not past or past[-1].seq != self.seq:
            before = self.level(key)["on_hand"], self.applied_counts.get(key, ())
            past += (Booking(self.time_us, self.seq, self.protocol, *before),)
        self.bookings[key] = (*past[:-1], past[-1]._replace(events=past[-1].events + events))

    def level(self, key: LevelKey) -> Row:
        return self.levels.get(key) or level_row(key)

    def free(self, key: LevelKey) -> int:
        """Return the units that are neither held nor committed. Backorders may claim them."""
        row = self.level(key)
        return int(row["on_hand"] - row["reserved"] - row["committed"])

    def for_sale(self, key: LevelKey, keep: int = 0) -> int:
        """Return the units that a new order can get if it must leave `keep` units."""
        return max(0, int(self.level(key)["available"]) - keep) if self.is_sellable(key) else 0

    def is_sellable(self, key: LevelKey) -> bool:
        return bool(self.locations[key[1]]["sellable"])

    def held(self) -> list[Row]:
        """Return the held reservations, in the order in which they expire."""
        rows = matching(self.open_rows("reservations"), state="held")
        return sorted(rows, key=lambda row: (row["expires_at"], row["id"]))

    def threshold(self, sku: str) -> Row:
        free = sum(self.for_sale((sku, name)) for name in self.locations)
        return {"sku": sku, "available": free, "reorder_point": self.reorder_points.get(sku)}

    def check_known(self, keys: Iterable[LevelKey]) -> None:
        for sku, location in keys:
            find(self.items, sku, "unknown_item")
            find(self.locations, location, "unknown_location")

    def known_sums(self, lines: Lines, location: str) -> Quantities:
        quantities = sums(lines, location)
        self.check_known(quantities)
        return quantities

    def check_sellable(self, keys: Iterable[LevelKey]) -> None:
        if not all(map(self.is_sellable, keys)):
            raise Rejection("invalid_location")

    def check_for_sale(self, wanted: Quantities) -> None:
        self.check_sellable(wanted)
        check_enough(wanted, self.for_sale)

    def check_free(self, wanted: Quantities) -> None:
        check_enough(wanted, self.free)

    def move(self, deltas: Quantities, **about: Any) -> None:
        """Add to `on_hand`, with one ledger entry for each level. `about` overrides the options."""
        about = self.about | about
        del about["late"]
        for key, delta in deltas.items():
            entry = {
                "seq": self.seq,
                "at": self.time_us,
                "sku": key[0],
                "location": key[1],
                "delta": delta,
                "on_hand_after": self.touch(key, delta, about["kind"])["on_hand"],
                "actor": self.actor,
            }
            self.effects.entries.append(entry | about)

    def touch(self, key: LevelKey, delta: int = 0, kind: str = "") -> Row:
        """Add `delta` to a stock level, and recompute its other figures from the reservations."""
        units = {"held": 0, "committed": 0, "waiting": 0}
        for row in self.open_rows("reservations"):
            units[row["state"]] += quantities_of(row["lines"]).get(key, 0)
        on_hand = self.level(key)["on_hand"] + delta
        self.levels[key] = level_row(key, self.seq, on_hand, *units.values())
        effects = self.effects
        effects.moved[key] = effects.moved.get(key, 0) + delta
        if kind != "already_counted":
            effects.booked[key] = effects.booked.get(key, 0) + delta
        effects.touched_by.add(len(effects.operations) - 1)
        effects.former_units.setdefault(key[0], len(self.former_units.get(key[0], ())))
        return self.levels[key]


def level_row(
    key: LevelKey,
    version: int = 0,
    on_hand: int = 0,
    reserved: int = 0,
    committed: int = 0,
    waiting: int = 0,
) -> Row:
    return {
        "sku": key[0],
        "location": key[1],
        "on_hand": on_hand,
        "reserved": reserved,
        "committed": committed,
        "waiting": waiting,
        "version": version,
        "available": max(0, on_hand - reserved - committed - waiting),
    }


# --- quantities -------------------------------------------------------------------------------


def sums(lines: Lines, location: str) -> Quantities:
    """Sum lines by level. `location` is the default for lines without one."""
    if isinstance(lines, Mapping):
        return {(sku, location): quantity for sku, quantity in lines.items()}
    quantities: Quantities = {}
    for line in lines:
        key = line.sku, line.location or location
        quantities[key] = quantities.get(key, 0) + line.quantity
    return quantities


def negated(quantities: Quantities) -> Quantities:
    return {key: -quantity for key, quantity in quantities.items()}


def added(quantities: Quantities, more: Quantities) -> Quantities:
    """Return the sum of two sets of quantities, without the levels at which it is 0."""
    total = {key: quantities.get(key, 0) + more.get(key, 0) for key in quantities | more}
    return {key: quantity for key, quantity in total.items() if quantity}


def quantities_of(lines: Iterable[Row]) -> Quantities:
    return {(line["sku"], line["location"]): line["quantity"] for line in lines}


def lines_of(quantities: Quantities) -> list[Row]:
    return [
        {"sku": sku, "quantity": quantity, "location": location}
        for (sku, location), quantity in quantities.items()
    ]


def split_lines(lines: Quantities) -> tuple[Quantities, Counter[str]]:
    """Separate the lines that name a location from those whose location is ""."""
    loose = Counter({sku: quantity for (sku, location), quantity in lines.items() if not location})
    return {key: quantity for key, quantity in lines.items() if key[1]}, loose


def placed(lines: Quantities, earlier: Quantities, default: str) -> Quantities:
    """Give each line without a location those of an earlier order, filling them up in turn.

    Any excess goes to the SKU's last location in that order, or to `default` if it has none.
    """
    result, loose = split_lines(lines)
    for key, quantity in earlier.items():
        if (share := min(loose[key[0]], quantity - result.get(key, 0))) > 0:
            result[key] = result.get(key, 0) + share
            loose[key[0]] -= share
    for sku, excess in (+loose).items():
        *_, key = (sku, default), *(each for each in earlier if each[0] == sku)
        result[key] = result.get(key, 0) + excess
    return result


# --- look-ups and checks ----------------------------------------------------------------------


def find(table: Mapping[Any, T], key: object, code: str) -> T:
    if key not in table:
        raise Rejection(code)
    return table[key]


def matching(rows: Iterable[Row], /, **filters: object) -> list[Row]:
    """Return the rows that match all filters. A filter of None matches every row."""
    given = [(name, value) for name, value in filters.items() if value is not None]
    return [row for row in rows if all(row[name] == value for name, value in given)]


def shortages(wanted: Quantities, supply: Callable[[LevelKey], int]) -> list[Row]:
    return [
        {"sku": key[0], "location": key[1], "requested": quantity, "available": supply(key)}
        for key, quantity in wanted.items()
        if supply(key) < quantity
    ]


def check_enough(
    wanted: Quantities, supply: Callable[[LevelKey], int], code: str = "insufficient_stock"
) -> None:
    if short := shortages(wanted, supply):
        raise Rejection(code, shortages=short)


def check_within(wanted: Quantities, left: Quantities) -> None:
    check_enough(wanted, lambda key: left.get(key, 0), "quantity_exceeded")


def check_version(row: Row, version: int | None) -> None:
    if version not in (None, row.get("version", 0)):
        raise Rejection("stale_version", current=row.get("version", 0))
