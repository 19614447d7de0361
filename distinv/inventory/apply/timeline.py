"""Read a level's ledger lines as events, each with the moment at which it happened.

The ledger is in the order of entry. A back-dated movement or count has its own time, and a
correction has the moments of what it corrects. `counting` computes levels from these events.

A command may read only a limited amount of history. The cost depends on the records alone, and not
on how a server has stored or cached them, so all servers reject the same commands.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import cached_property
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
_OVERWRITING = Kind.SET_ON_HAND, Kind.APPLY_COUNT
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


class Event(msgspec.Struct, frozen=True, gc=False):
    delta: int
    """The units that were booked. For a count, this is a variance, and nothing has moved."""
    moments: tuple[Moment, ...]
    """Several moments mean that the event happened at one of them."""
    overwrites: int = 0
    """1 for a count or another `set_on_hand`, and -1 for its reversal."""
    count: Count | None = None


class Booking:
    """A ledger record, indexed by level."""

    def __init__(self, record: Record) -> None:
        self.record = record
        self.events: dict[Key, list[Event]] = {}
        self.lines: dict[Key, list[tuple[int, Effect, int]]] = {}
        """Each line as the index of its effect, that effect, and its index in the effect."""
        self.counted_at: dict[Key, list[int]] = {}
        """The indexes of the effects that counted each level."""
        self.length = 0
        self.extend(record.effects)

    def extend(self, effects: Iterable[Effect]) -> None:
        self.events.clear()
        for effect in effects:
            subject, number = effect.subject, self.length
            self.length += 1
            if effect.kind not in NON_MOVING_KINDS:
                for at, line in enumerate(effect.lines):
                    key = line.sku, line.location
                    self.lines.setdefault(key, []).append((number, effect, at))
                    if type(subject) is Counted:
                        self.counted_at.setdefault(key, []).append(number)
            elif isinstance(subject, CountRow) and effect.kind == Kind.RECORD_COUNT:
                for each in subject.lines:
                    self.counted_at.setdefault((each.sku, subject.location), []).append(number)

    @cached_property
    def is_sale(self) -> bool:
        return is_sale(self.record)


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
        known = self._bookings[seq] = Booking(record)
        return known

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
        item, ledger, booking = cell.item, self._transaction.tables.ledger, self.booking(seq)
        self.charge(_EVENT_COST)
        if booking is None or seq < self._salvage.seq or key_of(cell) not in booking.lines:
            raise OperationRejected(Reason.HISTORY_MISSING, *key_of(cell))
        if item.version >= seq:
            self.charge(4 * _RECORD_COST)
            if ledger.had_other_unit(item.sku, item.unit, item.scale, seq):
                raise OperationRejected(Reason.HISTORY_UNCERTAIN, *key_of(cell))
        return booking

    def was_stocked(self, cell: LevelCell) -> bool:
        """Return whether a level may ever have had stock."""
        seq = cell.chain
        while seq and not cell.on_hand and (booking := self.booking(seq)):
            lines = [effect.lines[at] for _, effect, at in booking.lines.get(key_of(cell), ())]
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
        moments = tuple(dict.fromkeys([moment for each in events for moment in each.moments]))
        if is_last and any(each.count for each in events):
            return [*whole[::-1], Event(rest, moments)]
        return [Event(delta, moments)]

    def _read(self, booking: Booking, key: Key, depth: int) -> Iterator[Event]:
        record, counts = booking.record, booking.counted_at.get(key)
        for number, effect, at in booking.lines[key]:
            delta, subject, stated = effect.lines[at].delta, effect.subject, effect.about.occurred
            if type(stated) is int and stated < record.time_us and effect.kind in LATE_KINDS:
                own = Moment(stated, record.seq, late_time(effect.about, record.time_us) != NEVER)
            else:
                own = Moment(record.time_us, record.seq, False)
            moments: tuple[Moment, ...] = (own,)
            if counts and number < counts[-1]:  # It precedes a count in the same command.
                earlier = own._replace(seq=own.seq - 1)
                moments = (earlier,) if number < counts[0] else (earlier, own)
            if isinstance(subject, (Reversed, PartlyReversed)):
                yield from self._reversal(effect, subject.seq, at, moments, depth)
            elif effect.kind in _OVERWRITING:
                count = self._count(record, effect, at)
                yield Event(delta, (Moment(*count[:2], True),) if count else moments, 1, count)
            elif effect.kind != Kind.ALREADY_COUNTED:
                yield Event(delta, moments)

    def _reversal(
        self, effect: Effect, seq: int, at: int, moments: tuple[Moment, ...], depth: int
    ) -> list[Event]:
        line, reason = effect.lines[at], effect.about.reason
        key = line.sku, line.location
        moves = effect.is_return or reason == RETURNED or type(effect.about.occurred) is NeverLate
        if moves and not effect.recounts:
            return [Event(line.delta, moments)]
        if (original := self.booking(seq)) is None:
            if effect.recounts:
                raise OperationRejected(Reason.HISTORY_MISSING, *key)
            return [Event(line.delta, (Moment(0, 0, True), *moments))]
        # Protocol 3 did not record `is_return`.
        if key not in original.lines or (reason not in ("", "correction") and original.is_sale):
            return [Event(line.delta, moments)]
        if reason and effect.is_return is None and original.is_sale:
            # With a location, this "correction" was a return, and the ledger does not say so.
            sold = self.events(original, key, depth + 1) if line.delta else []
            return [Event(line.delta, (*moments, *[at for each in sold for at in each.moments]))]
        is_last = isinstance(effect.subject, Reversed)
        return self.correction(original, key, line.delta, depth + 1, is_last=is_last)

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
