"""The tables of the reference model, and the methods that several operations use.

A command runs on a copy of the state, so it may raise `Rejection` at any point. The copy is
shallow, so always replace a row instead of mutating it.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from attrs import Factory, define

from distinv.config import Limits
from distinv.model import MAIN
from distinv.testing.reference.quantities import (
    LevelKey,
    Lines,
    Parts,
    Quantities,
    quantities_of,
    sums,
)
from distinv.testing.reference.records import Record, RecordFigure
from distinv.testing.reference.rejections import Rejection, check_enough, find
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.timeline import (
    AppliedCounts,
    Booking,
    Event,
    Instant,
    LineParts,
    Occurrence,
)
from distinv.wire.versions import NEWEST_PROTOCOL

OPEN_STATES = ("held", "committed", "waiting", "open")
"""The states of the reservations and stocktakes that have not ended."""
DERIVED_KINDS = ("already_counted", "shortfall")
"""The kinds of the ledger entries that only follow from other movements."""


class Unit(NamedTuple):
    """An item's unit of measure."""

    name: str
    scale: int


class FormerUnit(NamedTuple):
    until_seq: int
    """The command that changed the unit or deleted the item."""
    unit: Unit


class KitUse(NamedTuple):
    """The parts for which a SKU stands, or has stood."""

    parts: list[str]
    since_seq: int


class DeletedKit(NamedTuple):
    """An item that was deleted after one of its parts had moved."""

    seq: int
    use: KitUse
    components: dict[str, int]


class Parcel(NamedTuple):
    """One `fulfill` of a reservation."""

    reservation: int
    reserved_us: int
    about: Row
    is_first: bool


class Recording(NamedTuple):
    """The circumstances in which a line of a stocktake was recorded."""

    unit: Unit
    occurrence: Occurrence
    parts: LineParts | None = None


class Signals(NamedTuple):
    """The conditions of an item that watches were last told about."""

    is_low: bool = False
    is_out: bool = False


class ReorderTerms(NamedTuple):
    up_to: int | None = None
    multiple: int = 1


class ReversedTotal(NamedTuple):
    """The units of a command that had been reversed when the command at `by_seq` ended."""

    by_seq: int
    units: Parts | None
    """None for the first reversal that left nothing."""
    reference: str | None
    """The reference of the reversal."""


class NominalUnits(NamedTuple):
    """The size of a count or reversal at each level, in case it changed no stock there.

    Such an operation can still be reversed, so it needs units to reverse.
    """

    reversed_seq: int | None
    """None for a count."""
    units: Quantities


class Origin(NamedTuple):
    """The command that a ledger entry reverses."""

    seq: int
    is_of_any_location: bool
    """Whether the ledger leaves open which location the returned goods had left."""


class PastLevels(NamedTuple):
    """The levels that a command or an expiry changed, as they were afterwards."""

    seq: int
    follows_seq: bool
    """Whether this is an expiry that shares the seq of the command before it."""
    time_us: int
    rows: dict[LevelKey, Row]


@define
class Effects:
    """The changes caused by one command, or by reservations that expire."""

    operations: list[Row] = Factory(list)
    """Kind and metadata of each operation that has started. The current operation comes last."""
    moved: Quantities = Factory(dict)
    """The change in `on_hand` of every level that was touched."""
    booked: Quantities = Factory(dict)
    """Like `moved`, but without the entries of the `DERIVED_KINDS`."""
    unsettled: dict[LevelKey, None] = Factory(dict)
    """The short levels that the current operation has touched, as an ordered set."""
    implied: list[Row] = Factory(list)
    """Like `operations`, for the movements that the store adds to a command."""
    given_reasons: list[str | None] = Factory(list)
    """The reason that the caller gave for each operation."""
    undone: list[int] = Factory(list)
    """The seqs of the commands whose allowance was changed."""
    nominal: list[NominalUnits] = Factory(list)
    """One entry for each operation that applied counts or reversed a command."""
    counted: set[LevelKey] = Factory(set)
    """The levels of the operations that applied or withdrew counts."""
    superseded: list[Row] = Factory(list)
    """The counted lines that the command skipped."""
    requeued: set[int] = Factory(set)
    """The ids of the reservations whose quantities were set or changed."""
    touched_by: set[int] = Factory(set)
    """The indexes of the operations that affected a stock level."""
    unit_changes: dict[str, int] = Factory(dict)
    """For each affected SKU, the number of unit changes before this command."""
    entries: list[Row] = Factory(list)
    """The ledger entries."""
    origins: dict[int, Origin] = Factory(dict)
    """The origin of each entry that a reversal made, by its index."""
    record_changes: dict[RecordFigure, Counter[str]] = Factory(dict)
    """The signed units of each SKU that the movements have added to the figures of records."""
    deliveries: dict[tuple[str, str], list[Counter[str]]] = Factory(dict)
    """The units of each operation that received goods, by its record and its own reference."""
    key: str = ""
    """The command's idempotency key."""
    parcels: list[Parcel] = Factory(list)
    has_direct_transfer: bool = False
    """Whether goods moved between two locations without being in transit."""
    subjects: list[tuple[str, Row]] = Factory(list)
    """The table and new value of each changed row other than a level. Watches report these too."""
    time_us: int = 0

    def has_operation(self, kind: str) -> bool:
        return any(operation["kind"] == kind for operation in self.operations)


@define(slots=False)
class State:
    """The tables of the reference model, with helper methods that several operations use."""

    limits: Limits
    protocol: int = NEWEST_PROTOCOL
    seq: int = 0
    time_us: int = 0
    actor: str = ""
    books_once: bool = False
    """Whether the command meets the refusals of protocol 12, which a client of 3.0 does not."""
    items: dict[str, Row] = Factory(dict)
    locations: dict[str, Row] = Factory(
        lambda: {MAIN: {"name": MAIN, "sellable": True, "version": 0}}
    )
    levels: dict[LevelKey, Row] = Factory(dict)
    reservations: dict[int, Row] = Factory(dict)
    counts: dict[int, Row] = Factory(dict)
    """The stocktakes, by id."""
    records: dict[str, Record] = Factory(dict)
    """The purchase orders and shipments, by reference."""
    open_ids: dict[tuple[str, int], None] = Factory(dict)
    """The table and id of each open reservation or stocktake, oldest first."""
    last_ids: dict[str, int] = Factory(dict)
    """The last id issued for each table.

    The optional key "seq" is set by `skip`. The next command gets a higher seq than its value.
    """
    recordings: dict[tuple[int, str], Recording] = Factory(dict)
    """How each stocktake line was recorded, by the stocktake's id and the SKU."""
    applied_counts: dict[LevelKey, AppliedCounts] = Factory(dict)
    """The physical counts of each level. Protocol 4 keeps only the latest valid one."""
    count_steps: dict[tuple[LevelKey, float], list[int]] = Factory(dict)
    """The operations that counted a level, by the level and the seq of their command."""
    bookings: dict[LevelKey, tuple[Booking, ...]] = Factory(dict)
    """The whole history of each level, including the archived part."""
    reversed_totals: dict[int, tuple[ReversedTotal, ...]] = Factory(dict)
    """For each reversed command, by seq, the total after each of its reversals."""
    caps: dict[int, int | str] = Factory(dict)
    """The `at_most` of each backorder that has one."""
    former_units: dict[str, tuple[FormerUnit, ...]] = Factory(dict)
    kit_uses: dict[str, KitUse] = Factory(dict)
    deleted_kits: dict[str, DeletedKit] = Factory(dict)
    last_moved: dict[str, int] = Factory(dict)
    """The seq of each item's last ledger entry."""
    reorder_points: dict[str, int] = Factory(dict)
    local_points: Quantities = Factory(dict)
    """The reorder points of single locations."""
    reorder_terms: dict[tuple[str, str | None], ReorderTerms] = Factory(dict)
    """The terms of each point that has a location or was given any, by its SKU and location."""
    signals: dict[str, Signals] = Factory(dict)
    history: dict[int, Effects] = Factory(dict)
    """The effects of each accepted command, and of each expiry with a seq of its own, by seq.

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
    """The seqs of the commands whose idempotency keys are too recent to be archived."""
    effects: Effects = Factory(Effects)

    def copy(self) -> State:
        """Return a copy of the state, with empty `effects`, on which the next command can run."""
        fields = dict(vars(self))
        for name, value in vars(self).items():
            if type(value) is dict and name != "history":
                fields[name] = value.copy()
        fields["effects"] = Effects()
        return State(**fields)

    # --- the current operation ----------------------------------------------------------------

    @property
    def about(self) -> Row:
        """The kind and the options of the current operation."""
        return self.effects.operations[-1]

    @property
    def has_happened(self) -> bool:
        """Whether the current operation reports a movement, instead of requesting one."""
        return bool(self.about["happened"])

    @property
    def step(self) -> int:
        """The position of the current operation in its command, from 1."""
        return len(self.effects.operations)

    def instant(self) -> Instant:
        """Return the instant at which the current operation is entered."""
        return Instant(self.time_us, self.seq, self.step)

    def report(self, table: str, row: Row) -> Row:
        """Record a changed row, so that watches report it as an effect of the current command."""
        self.effects.subjects.append((table, row))
        return row

    # --- reservations and stocktakes ----------------------------------------------------------

    def table(self, name: str) -> dict[int, Row]:
        """Return the table "reservations" or "counts"."""
        rows: dict[int, Row] = getattr(self, name)
        return rows

    def put(self, table: str, row: Row) -> Row:
        """Store a reservation or stocktake, with the current seq as its version."""
        stored = row | {"version": self.seq}
        self.table(table)[row["id"]] = stored
        if row["state"] in OPEN_STATES:
            self.open_ids[table, row["id"]] = None
        else:
            self.open_ids.pop((table, row["id"]), None)
        return stored

    def open_rows(self, table: str) -> list[Row]:
        """Return the open reservations or stocktakes, oldest first."""
        rows = self.table(table)
        return [rows[row_id] for name, row_id in self.open_ids if name == table]

    def next_id(self, table: str) -> int:
        self.last_ids[table] = self.last_ids.get(table, 0) + 1
        return self.last_ids[table]

    def held(self) -> list[Row]:
        """Return the held reservations, in the order in which they expire."""
        rows = matching(self.open_rows("reservations"), state="held")
        return sorted(rows, key=lambda row: (row["expires_at"], row["id"]))

    # --- items --------------------------------------------------------------------------------

    def unit(self, sku: str) -> Unit:
        return Unit(self.items[sku]["unit"], self.items[sku]["scale"])

    def components(self, sku: str) -> dict[str, int]:
        """Return the units of each part of a kit, and nothing for any other SKU."""
        return dict(self.items[sku]["components"]) if sku in self.items else {}

    def has_moved(self, use: KitUse) -> bool:
        return any(self.last_moved.get(part, 0) >= use.since_seq for part in use.parts)

    def has_kept_unit(self, sku: str, seq: int) -> bool:
        """Return whether an item exists, and its quantities since `seq` are all in today's unit."""
        if sku not in self.items:
            return False
        since = [former for former in self.former_units.get(sku, ()) if former.until_seq >= seq]
        return all(former.unit == self.unit(sku) for former in since)

    def threshold(self, sku: str) -> Row:
        """Return an item's reorder point, with its available units at all sellable locations."""
        available = sum(self.for_sale((sku, location)) for location in self.locations)
        return {"sku": sku, "available": available, "reorder_point": self.reorder_points.get(sku)}

    # --- reading levels -----------------------------------------------------------------------

    def level(self, key: LevelKey) -> Row:
        """Return a stock level, which is empty if it has never been used."""
        return self.levels.get(key) or level_row(key)

    def on_hand(self, key: LevelKey) -> int:
        return int(self.level(key)["on_hand"])

    def shortfall(self, key: LevelKey) -> int:
        return int(self.level(key)["shortfall"])

    def net(self, key: LevelKey) -> int:
        """Return the signed stock, on which movements and counts act."""
        return self.on_hand(key) - self.shortfall(key)

    def free(self, key: LevelKey) -> int:
        """Return the units that are neither held nor committed. Backorders may claim them."""
        row = self.level(key)
        return int(row["on_hand"] - row["reserved"] - row["committed"])

    def for_sale(self, key: LevelKey, keep: int = 0) -> int:
        """Return the units that a new order can get if it must leave `keep` units."""
        if not self.is_sellable(key):
            return 0
        return max(0, int(self.level(key)["available"]) - keep)

    def is_sellable(self, key: LevelKey) -> bool:
        _, location = key
        return bool(self.locations[location]["sellable"])

    # --- checks -------------------------------------------------------------------------------

    def check_known(self, keys: Iterable[LevelKey]) -> None:
        for sku, location in keys:
            find(self.items, sku, "unknown_item")
            find(self.locations, location, "unknown_location")

    def known_sums(self, lines: Lines, location: str) -> Quantities:
        """Sum lines by level, and reject unknown items and locations."""
        quantities = sums(lines, location)
        self.check_known(quantities)
        return quantities

    def check_no_kit(self, sku: str) -> None:
        if self.components(sku):
            raise Rejection("rejected")

    def check_sellable(self, keys: Iterable[LevelKey]) -> None:
        if not all(self.is_sellable(key) for key in keys):
            raise Rejection("invalid_location")

    def check_for_sale(self, wanted: Quantities) -> None:
        """Reject unless a new order could get these units."""
        self.check_sellable(wanted)
        check_enough(wanted, self.for_sale)

    def check_free(self, wanted: Quantities) -> None:
        """Reject unless these units can leave without breaking a reservation."""
        check_enough(wanted, self.free)

    # --- changing levels ----------------------------------------------------------------------

    def remember(self, key: LevelKey, *events: Event) -> None:
        """Add events to a level's history. Call this before changing the level."""
        bookings = self.bookings.get(key, ())
        if bookings and bookings[-1].seq == self.seq:  # Each command has one booking.
            earlier = bookings[:-1]
            booking = bookings[-1]
        else:
            earlier = bookings
            counts = self.applied_counts.get(key, ())
            booking = Booking(self.time_us, self.seq, self.net(key), counts)
        self.bookings[key] = (*earlier, booking._replace(events=booking.events + events))

    def move(self, deltas: Quantities, **overrides: Any) -> None:
        """Add to `on_hand`, with one ledger entry for each level.

        The entries have the kind and options of the current operation, except for `overrides`.
        """
        about = self.about | overrides
        for option in ("late", "happened"):  # The ledger does not show these.
            about.pop(option, None)
        for (sku, location), delta in deltas.items():
            level = self.touch((sku, location), delta, about["kind"])
            self.last_moved[sku] = self.seq
            entry = {
                "seq": self.seq,
                "at": self.time_us,
                "sku": sku,
                "location": location,
                "delta": delta,
                "on_hand_after": level["on_hand"],
                "actor": self.actor,
            }
            self.effects.entries.append(entry | about)

    def touch(self, key: LevelKey, delta: int = 0, kind: str = "") -> Row:
        """Add `delta` to a stock level, and recompute the figures that follow from other rows."""
        units_by_state = {"held": 0, "committed": 0, "waiting": 0}
        for row in self.open_rows("reservations"):
            units_by_state[row["state"]] += quantities_of(row["lines"]).get(key, 0)
        sku, location = key
        records = [record for record in self.records.values() if record.location == location]
        self.levels[key] = level_row(
            key,
            version=self.seq,
            on_hand=self.on_hand(key) + delta,
            reserved=units_by_state["held"],
            committed=units_by_state["committed"],
            waiting=units_by_state["waiting"],
            shortfall=self.shortfall(key),
            incoming=sum(record.outstanding(sku) for record in records),
            in_transit=sum(record.outstanding(sku) for record in records if record.source),
        )
        self._note_touch(key, delta, kind)
        return self.levels[key]

    def _note_touch(self, key: LevelKey, delta: int, kind: str) -> None:
        """Record a change of a level for the receipt, for watches and for a later reversal."""
        sku, _ = key
        effects = self.effects
        effects.moved[key] = effects.moved.get(key, 0) + delta
        if self.shortfall(key):
            effects.unsettled[key] = None
        if kind not in DERIVED_KINDS:
            effects.booked[key] = effects.booked.get(key, 0) + delta
        effects.touched_by.add(len(effects.operations) - 1)
        effects.unit_changes.setdefault(sku, len(self.former_units.get(sku, ())))


def level_row(
    key: LevelKey,
    version: int = 0,
    on_hand: int = 0,
    reserved: int = 0,
    committed: int = 0,
    waiting: int = 0,
    shortfall: int = 0,
    incoming: int = 0,
    in_transit: int = 0,
) -> Row:
    sku, location = key
    projected = on_hand + incoming - reserved - committed - waiting - shortfall
    return {
        "sku": sku,
        "location": location,
        "on_hand": on_hand,
        "reserved": reserved,
        "committed": committed,
        "waiting": waiting,
        "shortfall": shortfall,
        "incoming": incoming,
        "in_transit": in_transit,
        "projected": projected,
        "uncovered": min(waiting, max(0, -projected)),
        "version": version,
        "available": max(0, on_hand - reserved - committed - waiting),
    }
