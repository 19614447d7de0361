"""Read a level's ledger lines as events, each with the moment at which it happened.

The ledger is in the order of entry. A back-dated movement or count has its own time, and a
correction has the moments of what it corrects. `counting` computes levels from these events.

A command may read only a limited amount of history. The cost depends on the records alone, and not
on how a server has stored or cached them, so all servers reject the same commands. A server sends
no heartbeats meanwhile, so the budget must take well under `Timing.suspect_floor_us` to spend.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple, TypeAlias

import msgspec

from distinv.inventory.apply.late import key_of, late_time
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.apply.units import step_of
from distinv.inventory.protocol.commands import Kind, NeverLate
from distinv.inventory.protocol.history import (
    LATE_KINDS,
    NON_MOVING_KINDS,
    RETURNED,
    Counted,
    Effect,
    LineEffect,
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
_OVERWRITING = Kind.SET_ON_HAND, Kind.APPLY_COUNT
_PLAIN = LATE_KINDS - {Kind.REVERSE}
_DEPTH_MAX = 50
"""Maximum length of a series of reversals in which each reverses the one before."""


class Moment(msgspec.Struct, frozen=True, gc=False):
    time_us: int
    seq: int
    is_late: bool
    """Whether a count that was entered earlier can contain the event."""
    step: int = NEVER
    """For the moment of a count, its `Count.step`."""

    def is_in(self, count: Count) -> bool:
        """Return whether a count contains the event. Equal times go by the order of entry."""
        if self.seq < count.seq or (self.seq == count.seq and self.step < count.step):
            return self.time_us <= count.time_us
        return self.is_late and self.time_us < count.time_us


class Count(NamedTuple):
    """A physical count of one level. Counts compare by the order in which they happened."""

    time_us: int
    seq: int
    step: int
    """The position of the count's effect in the command at `seq`, from 1. 0 before protocol 4."""
    applied_seq: int
    quantity: int = 0

    @classmethod
    def of_line(cls, line: CountLineRow, applied_seq: int) -> Count:
        return cls(line.time_us, line.seq, step_of(line), applied_seq, line.counted)


class Event(msgspec.Struct, frozen=True, gc=False):
    delta: int
    """The units that were booked. For a count, this is a variance, and nothing has moved."""
    moments: tuple[Moment, ...]
    """Several moments mean that the event happened at one of them."""
    overwrites: int = 0
    """1 for a count or another `set_on_hand`, and -1 for its reversal."""
    count: Count | None = None


class Line(msgspec.Struct, frozen=True, gc=False):
    """A line of a ledger record."""

    effect: Effect
    number: int
    """The index of the effect in its record."""
    at: int
    """The index of the line in its effect."""
    row: LineEffect
    moments: tuple[Moment]


class Booking(msgspec.Struct, gc=False):
    """A ledger record, indexed by level."""

    record: Record
    lines: dict[Key, tuple[Line, ...]] = {}
    events: dict[Key, list[Event]] = {}
    counted_at: dict[Key, list[int]] = {}
    """The indexes of the effects that counted each level."""
    length: int = 0

    def extend(self, effects: Iterable[Effect]) -> None:
        self.events.clear()
        for number, effect in enumerate(effects, self.length):
            subject, self.length = effect.subject, number + 1
            if effect.kind not in NON_MOVING_KINDS:
                moments = (_moment_of(self.record, effect),)
                for at, row in enumerate(effect.lines):
                    key, line = (row.sku, row.location), Line(effect, number, at, row, moments)
                    self.lines[key] = (*self.lines[key], line) if key in self.lines else (line,)
                    if type(subject) is Counted:
                        self.counted_at.setdefault(key, []).append(number)
            elif type(subject) is CountRow and effect.kind == Kind.RECORD_COUNT:
                for each in subject.lines:
                    self.counted_at.setdefault((each.sku, subject.location), []).append(number)


def _moment_of(record: Record, effect: Effect) -> Moment:
    stated = effect.about.occurred
    if type(stated) is int and stated < record.time_us and effect.kind in LATE_KINDS:
        return Moment(stated, record.seq, late_time(effect.about, record.time_us) != NEVER)
    return Moment(record.time_us, record.seq, False)


class Timeline:
    """The history as one command reads it."""

    def __init__(self, transaction: Transaction) -> None:
        self._transaction = transaction
        self._salvage = transaction.tables.database.state.salvage
        self._left = BUDGET
        current = Record(transaction.seq, transaction.time_us, "", ())
        self._bookings = {current.seq: Booking(current)}
        self._rows: dict[int, Row] = {}
        self._blocks: set[int] = set()
        self._sales: dict[int, bool] = {}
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
        if known and seq == transaction.seq and (new := transaction.effects[known.length :]):
            known.extend(decode_effects(seq, msgspec.msgpack.encode(new)))
        if known or (record := transaction.tables.ledger.record(seq, self._rows)) is None:
            return known
        cost = 0 if seq // _BLOCK_SEQS in self._blocks else _BLOCK_COST
        self._blocks.add(seq // _BLOCK_SEQS)
        for effect in record.effects:
            if effect.kind != Kind.KEY:  # Servers that began with schema 2 disagree about keys.
                cost += _RECORD_COST + len(effect.lines) + len(getattr(effect.subject, "lines", ()))
        self.charge(cost)
        return self.index(record)

    def index(self, record: Record) -> Booking:
        """Return the booking of a record that has been read and charged."""
        if (booking := self._bookings.get(record.seq)) is None:
            booking = self._bookings[record.seq] = Booking(record)
            booking.extend(record.effects)
        return booking

    def is_before(self, seq: int, count: Count) -> bool:
        """Return whether the command at `seq` was certainly entered before a count happened."""
        if seq < self._salvage.seq:  # A salvaged level may lack its last commands.
            return (self._salvage.time_us, self._salvage.seq) < count[:2]
        if seq <= self._earlier.get(count.time_us, 0):
            return True
        if seq <= (horizon := self._transaction.tables.ledger.horizon).seq:
            return (horizon.time_us, horizon.seq) < count[:2]
        if (booking := self.booking(seq)) is None:
            return False
        if booking.record.time_us < count.time_us:
            self._earlier[count.time_us] = seq
        return (booking.record.time_us, seq) < count[:2]

    def step(self, cell: LevelCell, seq: int) -> Booking:
        """Return a command in a level's chain, or reject the command if it cannot be used."""
        booking = self.booking(seq)
        self.charge(_EVENT_COST)
        if booking is None or seq < self._salvage.seq or key_of(cell) not in booking.lines:
            raise OperationRejected(Reason.HISTORY_MISSING, *key_of(cell))
        return booking

    def skip_movements(self, cell: LevelCell, seq: int, count: Count | None) -> list[Line]:
        """Return the run of ordinary movements from `seq` back that were entered after a count.

        Most of a history consists of these, and none of them can end the search for a count.
        """
        key, run = key_of(cell), []
        since_us = count.time_us if count else -1
        floor = max(self._salvage.seq, self._earlier.get(since_us, 0))
        while seq > floor and (booking := self.booking(seq)) and booking.record.time_us > since_us:
            lines = booking.lines.get(key, ())
            if len(lines) != 1 or booking.counted_at or lines[0].effect.kind not in _PLAIN:
                break
            self.charge(_EVENT_COST)
            run.append(lines[0])
            seq = lines[0].row.previous
        return run

    def was_stocked(self, cell: LevelCell) -> bool:
        """Return whether a level may ever have had stock."""
        seq = cell.chain
        while seq and not cell.on_hand and (booking := self.booking(seq)):
            lines = [each.row for each in booking.lines.get(key_of(cell), ())]
            self.charge(len(lines))
            if not lines or any(line.delta for line in lines):
                break
            seq = lines[0].previous
        return bool(seq)

    def events(self, booking: Booking, key: Key, depth: int = 0) -> list[Event]:
        """Return the events of a command at one level, in order."""
        if depth > _DEPTH_MAX:
            raise OperationRejected(Reason.HISTORY_TOO_LONG)
        if key not in booking.events:
            booking.events[key] = list(self._read(booking, key, depth))
        self.charge(len(booking.events[key]))
        return booking.events[key]

    def correction(
        self, booking: Booking, key: Key, delta: int, depth: int = 0, *, is_last: bool
    ) -> list[Event]:
        """Return the events that correct a command by `delta` at one level.

        The last part of a reversal replaces the earlier parts of a count, and withdraws it.
        """
        events = self.events(booking, key, depth)
        whole = [Event(-each.delta, each.moments, -each.overwrites, each.count) for each in events]
        if not (rest := delta + sum([each.delta for each in events])):
            return whole[::-1]
        self.charge(sum([len(each.moments) for each in events]))
        # Of several counts at one instant, a part can only mean the one that prevailed.
        last = {
            each[:2]: each.step for each in sorted([each.count for each in events if each.count])
        }
        meant = [
            each for each in events if not each.count or each.count.step == last[each.count[:2]]
        ]
        moments = tuple(dict.fromkeys([moment for each in meant for moment in each.moments]))
        if is_last and any(each.count for each in events):
            return [*whole[::-1], Event(rest, moments)]
        return [Event(delta, moments)]

    def _read(self, booking: Booking, key: Key, depth: int) -> Iterator[Event]:
        record, counts = booking.record, booking.counted_at.get(key)
        for line in booking.lines[key]:
            effect, delta, (own,) = line.effect, line.row.delta, line.moments
            moments: tuple[Moment, ...] = line.moments
            if counts and line.number < counts[-1]:  # It precedes a count in the same command.
                earlier = Moment(own.time_us, own.seq - 1, own.is_late)
                moments = (earlier,) if line.number < counts[0] else (earlier, own)
            if isinstance(effect.subject, (Reversed, PartlyReversed)):
                yield from self._reversal(record, line, effect.subject.seq, moments, depth)
            elif effect.kind in _OVERWRITING:
                if count := self._count(record, line):
                    moments = (Moment(count.time_us, count.seq, True, count.step),)
                yield Event(delta, moments, 1, count)
            elif effect.kind != Kind.ALREADY_COUNTED:
                yield Event(delta, moments)

    def _reversal(
        self, record: Record, booked: Line, seq: int, moments: tuple[Moment, ...], depth: int
    ) -> list[Event]:
        effect, line, reason = booked.effect, booked.row, booked.effect.about.reason
        key = line.sku, line.location
        moves = effect.is_return or reason == RETURNED or type(effect.about.occurred) is NeverLate
        if moves and not effect.recounts:
            return [Event(line.delta, moments)]
        if (original := self.booking(seq)) is None:
            if effect.recounts:
                raise OperationRejected(Reason.HISTORY_MISSING, *key)
            # The mistake precedes the entry of its correction, whatever time that states.
            entered = [Moment(record.time_us, each.seq, False) for each in moments]
            return [Event(line.delta, (Moment(0, 0, True), *entered))]
        if seq not in self._sales:
            self._sales[seq] = is_sale(original.record)
        # Protocol 3 did not record `is_return`.
        if key not in original.lines or (reason not in ("", "correction") and self._sales[seq]):
            return [Event(line.delta, moments)]
        if reason and effect.is_return is None and self._sales[seq]:
            # With a location, this "correction" was a return, and the ledger does not say so.
            sold = self.events(original, key, depth + 1) if line.delta else []
            return [Event(line.delta, (*moments, *[at for each in sold for at in each.moments]))]
        is_last = isinstance(effect.subject, Reversed)
        return self.correction(original, key, line.delta, depth + 1, is_last=is_last)

    def _count(self, record: Record, booked: Line) -> Count | None:
        """Return the physical count behind a line. Protocols 1 and 2 did not record any."""
        subject, recounts, line = booked.effect.subject, booked.effect.recounts, booked.row
        if isinstance(subject, Counted):
            step = booked.number + 1 if recounts else 0
            quantity = recounts[booked.at].quantity if recounts else line.on_hand
            return Count(subject.time_us, record.seq, step, record.seq, quantity)
        if not isinstance(subject, CountRow):
            return None
        if subject.id not in self._stocktakes:
            row = self._transaction.tables.counts.get(subject.id) or subject
            self.charge(len(row.lines))
            self._stocktakes[subject.id] = {each.sku: each for each in row.lines}
        if (found := self._stocktakes[subject.id].get(line.sku)) is None:
            raise OperationRejected(Reason.HISTORY_MISSING, line.sku, line.location)
        return Count.of_line(found, record.seq) if found.seq else None
