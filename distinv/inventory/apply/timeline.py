"""Read a level's ledger lines as events, each with the moment at which it happened.

The ledger is in the order of entry. A back-dated movement or count has its own time, and a
correction has the moments of what it corrects. `counting` computes levels from these events.

A command may read only a limited amount of history. The cost depends on the records alone, and not
on how a server has stored or cached them, so all servers reject the same commands.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple, TypeAlias

import msgspec

from distinv.inventory.apply.late import key_of, late_time
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.protocol.commands import Kind, NeverLate
from distinv.inventory.protocol.history import (
    LATE_KINDS,
    NON_MOVING_KINDS,
    RETURNED,
    Counted,
    Effect,
    PartlyReversed,
    Record,
    Reversed,
    decode_effects,
    is_sale,
)
from distinv.inventory.protocol.outcomes import CountLineRow, CountRow
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell
from distinv.inventory.state.horizon import NEVER
from distinv.inventory.state.ledger_blocks import Row

Key: TypeAlias = tuple[str, str]

BUDGET = 200_000
"""The history that one command may read, in decoded lines. The costs below use the same unit."""
_RECORD_COST, _EVENT_COST, _BLOCK_COST = 4, 4, 80
_BLOCK_SEQS = 64
_DEPTH_MAX = 50
"""Maximum length of a series of reversals in which each reverses the one before."""


class Moment(NamedTuple):
    time_us: int
    seq: int
    is_late: bool
    """Whether a count that was entered earlier can contain the event."""


class Count(NamedTuple):
    """A physical count of one level. Counts compare by the order in which they happened."""

    time_us: int
    seq: int
    applied_seq: int
    quantity: int = 0


class Event(msgspec.Struct, frozen=True):
    delta: int
    """The units that were booked. For a count, this is a variance, and nothing has moved."""
    moments: tuple[Moment, ...]
    """Several moments mean that the event happened at one of them."""
    overwrites: int = 0
    """1 for a count or another `set_on_hand`, and -1 for its reversal."""
    count: Count | None = None


class Booking:
    """A ledger record, indexed by level."""

    __slots__ = ("counted_at", "events", "lines", "record")

    def __init__(self, record: Record) -> None:
        self.record = record
        self.events: dict[Key, list[Event]] = {}
        self.lines: dict[Key, list[tuple[int, Effect, int]]] = {}
        """Each line as the index of its effect, that effect, and its index in the effect."""
        self.counted_at: dict[Key, int] = {}
        """The index of the last effect that counted each level."""
        for number, effect in enumerate(record.effects):
            subject = effect.subject
            if effect.kind not in NON_MOVING_KINDS:
                for at, line in enumerate(effect.lines):
                    key = line.sku, line.location
                    self.lines.setdefault(key, []).append((number, effect, at))
                    if isinstance(subject, Counted):
                        self.counted_at[key] = number
            elif isinstance(subject, CountRow) and effect.kind == Kind.RECORD_COUNT:
                self.counted_at |= {(each.sku, subject.location): number for each in subject.lines}


class Timeline:
    """The history as one command reads it."""

    def __init__(self, transaction: Transaction) -> None:
        self._transaction = transaction
        self._left = BUDGET
        self._bookings: dict[int, Booking] = {}
        self._rows: dict[int, Row] = {}
        self._blocks: set[int] = set()
        self._stocktakes: dict[int, dict[str, CountLineRow]] = {}
        self._earlier: dict[int, int] = {}
        """The highest seq that is known to be older than each time."""

    @classmethod
    def of(cls, transaction: Transaction) -> Timeline:
        if not isinstance(transaction.timeline, cls):
            transaction.timeline = cls(transaction)
        return transaction.timeline

    def charge(self, cost: int) -> None:
        self._left -= cost
        if self._left < 0:
            raise OperationRejected(Reason.HISTORY_TOO_LONG)

    def booking(self, seq: int) -> Booking | None:
        """Return a command, or None if it is archived or lost. The current one is included."""
        transaction, known = self._transaction, self._bookings.get(seq)
        if seq == transaction.seq:
            if known and len(known.record.effects) == len(transaction.effects):
                return known
            effects = decode_effects(seq, msgspec.msgpack.encode(transaction.effects))
            record: Record | None = Record(seq, transaction.time_us, "", effects)
        elif known:
            return known
        else:
            record = transaction.tables.ledger.record(seq, self._rows)
        if record is None:
            return None
        cost = 0 if seq // _BLOCK_SEQS in self._blocks else _BLOCK_COST
        self._blocks.add(seq // _BLOCK_SEQS)
        for effect in record.effects:
            if effect.kind != Kind.KEY:  # Servers that began with schema 2 disagree about keys.
                cost += _RECORD_COST + len(effect.lines) + len(getattr(effect.subject, "lines", ()))
        self.charge(cost)
        known = self._bookings[seq] = Booking(record)
        return known

    def is_before(self, seq: int, count: Count) -> bool:
        """Return whether the command at `seq` was certainly entered before a count happened."""
        if seq <= self._earlier.get(count.time_us, 0):
            return True
        tables = self._transaction.tables
        for end in tables.ledger.horizon, tables.database.state.salvage:
            if seq <= end.seq and (end.time_us, end.seq) < count[:2]:
                return True
        if (booking := self.booking(seq)) is None:
            return False
        if booking.record.time_us < count.time_us:
            self._earlier[count.time_us] = seq
        return (booking.record.time_us, seq) < count[:2]

    def step(self, cell: LevelCell, seq: int) -> Booking:
        """Return a command in a level's chain, or reject the command if it cannot be used."""
        item, ledger, booking = cell.item, self._transaction.tables.ledger, self.booking(seq)
        self.charge(_EVENT_COST)
        if booking is None or key_of(cell) not in booking.lines:
            raise OperationRejected(Reason.HISTORY_MISSING, *key_of(cell))
        if item.version >= seq:
            self.charge(4 * _RECORD_COST)
            if ledger.had_other_unit(item.sku, item.unit, item.scale, seq):
                raise OperationRejected(Reason.HISTORY_UNCERTAIN, *key_of(cell))
        return booking

    def events(self, booking: Booking, key: Key, depth: int = 0) -> list[Event]:
        """Return the events of a command at one level, in order."""
        if depth > _DEPTH_MAX:
            raise OperationRejected(Reason.HISTORY_TOO_LONG)
        if key not in booking.events:
            booking.events[key] = list(self._read(booking, key, depth))
        self.charge(len(booking.events[key]))
        return booking.events[key]

    def correction(self, booking: Booking, key: Key, delta: int, depth: int = 0) -> list[Event]:
        """Return the events that correct a command by `delta` at one level."""
        events = self.events(booking, key, depth)
        if delta + sum([each.delta for each in events]):
            moments = dict.fromkeys([moment for each in events for moment in each.moments])
            return [Event(delta, tuple(moments))]
        return [
            Event(-each.delta, each.moments, -each.overwrites, each.count)
            for each in reversed(events)
        ]

    def _read(self, booking: Booking, key: Key, depth: int) -> Iterator[Event]:
        record = booking.record
        for number, effect, at in booking.lines[key]:
            delta, subject, stated = effect.lines[at].delta, effect.subject, effect.about.occurred
            # A movement precedes a count that the same command makes later.
            seq = record.seq - (number < booking.counted_at.get(key, 0))
            if type(stated) is int and stated < record.time_us and effect.kind in LATE_KINDS:
                moment = Moment(stated, seq, late_time(effect.about, record.time_us) != NEVER)
            else:
                moment = Moment(record.time_us, seq, False)
            if isinstance(subject, Reversed | PartlyReversed):
                yield from self._reversal(effect, self.booking(subject.seq), at, moment, depth)
            elif effect.kind in (Kind.SET_ON_HAND, Kind.APPLY_COUNT):
                count = self._count(record, effect, at)
                yield Event(delta, (Moment(*count[:2], True) if count else moment,), 1, count)
            elif effect.kind != Kind.ALREADY_COUNTED:
                yield Event(delta, (moment,))

    def _reversal(
        self, effect: Effect, original: Booking | None, at: int, moment: Moment, depth: int
    ) -> list[Event]:
        line, reason = effect.lines[at], effect.about.reason
        key = line.sku, line.location
        moves = effect.is_return or reason == RETURNED or type(effect.about.occurred) is NeverLate
        if original is None:
            if effect.recounts:
                raise OperationRejected(Reason.HISTORY_MISSING, *key)
            return [Event(line.delta, (moment,) if moves else (Moment(0, 0, True), moment))]
        # Protocol 3 did not record `is_return`.
        moves = moves or (reason not in ("", "correction") and is_sale(original.record))
        if key not in original.lines or (moves and not effect.recounts):
            return [Event(line.delta, (moment,))]
        return self.correction(original, key, line.delta, depth + 1)

    def _count(self, record: Record, effect: Effect, at: int) -> Count | None:
        """Return the physical count behind a line. Protocols 1 and 2 did not record any."""
        subject, line = effect.subject, effect.lines[at]
        if isinstance(subject, Counted):
            recount = effect.recounts[at] if effect.recounts else None
            quantity = recount.quantity if recount else line.on_hand
            return Count(subject.time_us, record.seq, record.seq, quantity)
        if not isinstance(subject, CountRow):
            return None
        if subject.id not in self._stocktakes:
            row = self._transaction.tables.counts.get(subject.id) or subject
            self.charge(len(row.lines))
            self._stocktakes[subject.id] = {each.sku: each for each in row.lines}
        if (found := self._stocktakes[subject.id].get(line.sku)) is None:
            raise OperationRejected(Reason.HISTORY_MISSING, line.sku, line.location)
        return Count(found.time_us, found.seq, record.seq, found.counted) if found.seq else None
