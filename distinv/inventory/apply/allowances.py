"""The units of a command that can still be reversed.

Invariant: the reversals of a line, less the reversals of those reversals, add up to at most what
the line moved.

The units that a command shipped at a level are one line, and its other movements there are another.
Protocol 3 knew only their sum. Totals are only ever appended, so that an archive or a restore can
drop them together with their commands.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple, TypeAlias

from distinv.inventory.apply.timeline import Timeline
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.protocol.commands import Kind
from distinv.inventory.protocol.history import (
    NON_MOVING_KINDS,
    Effect,
    PartlyReversed,
    Record,
    Reversed,
    is_count,
    is_sale,
    shipped_by,
)
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.side_tables import Quantities
from distinv.wire.versions import Since

LineId: TypeAlias = tuple[str, str, int]
"""A SKU, a location, and -1 for the smaller of a level's two lines or else 1."""
Totals: TypeAlias = dict[LineId, int]


class Line(NamedTuple):
    units: int
    direction: int
    """The sign of the line's change of stock. A count or a return may have changed nothing."""
    is_shipped: bool


class Allowance:
    def __init__(self, transaction: Transaction, record: Record) -> None:
        self._transaction = transaction
        self.record = record
        self.lines = self._find_lines()

    def _find_lines(self) -> dict[LineId, Line]:
        is_new = self._transaction.protocol >= Since.ONE_COUNT_RULE
        if is_new:
            _charge(self._transaction, self.record)
        shipped = shipped_by(self.record) if is_new or is_sale(self.record) else {}
        unmoved: Counter[tuple[str, str]] = Counter()
        totals: dict[int, Quantities] = {}
        for effect in self.record.effects if is_new else ():
            if effect.kind == Kind.REVERSE or is_count(effect):
                unmoved.update(self._unmoved(effect, totals))
            if isinstance(effect.subject, PartlyReversed):
                totals[effect.subject.seq] = effect.subject.lines
        lines: dict[LineId, Line] = {}
        for key, delta in _moved(self.record).items():
            sold = shipped.get(key, 0)
            other, rank = delta + sold, 1 if delta > 0 or not sold else -1
            if sold:
                lines[*key, -rank] = Line(sold, -1, True)
            if units := abs(other) or unmoved[key]:
                lines[*key, rank] = Line(units, (other > 0) - (other < 0), False)
        return lines

    def _unmoved(self, effect: Effect, totals: dict[int, Quantities]) -> Counter[tuple[str, str]]:
        """Return the units that an effect has where it did not change the stock. A count has 1.

        `totals` has the totals that earlier effects of the command stored, by reversed seq.
        """
        subject = effect.subject
        units = Counter([(each.sku, each.location) for each in effect.lines])
        if not isinstance(subject, Reversed | PartlyReversed):
            return units
        if {each.delta for each in effect.lines} == {0} and (sale := self._record(subject.seq)):
            _charge(self._transaction, sale)
            after = Counter(shipped_by(sale))
            if isinstance(subject, PartlyReversed):
                after &= _returned(sale, subject.lines)
            _, before = self._transaction.tables.partial_reversals.get(
                sale.seq, self.record.seq - 1
            )
            returned = after - _returned(sale, totals.get(sale.seq, before))
            units |= Counter({key: returned[key] for key in units})
        return units

    def _record(self, seq: int) -> Record | None:
        """Return a command that this one has reversed, unless it can no longer be reversed."""
        if seq <= self._transaction.tables.database.state.salvage.irreversible_to:
            return None
        booking = Timeline.of(self._transaction).booking(seq)
        return booking.record if booking else None

    def done(self, until: int) -> Totals:
        """Return the units that were reversed after the command at the seq `until`."""
        tables, seq = self._transaction.tables, self.record.seq
        by_seq, lines = 0, Quantities()
        if self._transaction.protocol >= Since.ORDERS:
            by_seq, lines = tables.partial_reversals.get(seq, until)
        if by_seq <= (tables.ledger.reverser_of(seq) or -1) <= until:
            return {key: line.units for key, line in self.lines.items()}
        done = {(sku, place, 1 if units > 0 else -1): abs(units) for sku, place, units in lines}
        for key, line in self.lines.items() if done else ():
            # Protocol 3 stored one total for both lines of a level, and a line without a change
            # of stock shrinks when its sale is archived.
            if (excess := done.get(key, 0) - line.units) > 0:
                done[key] = line.units
                if line.is_shipped:
                    done[*key[:2], -1] = excess
        return done

    def left(self, done: Totals) -> Totals:
        return {key: line.units - done.get(key, 0) for key, line in self.lines.items()}

    def is_completed_by(self, done: Totals) -> bool:
        """Return whether these totals are the first that leave nothing to reverse."""
        by_seq = self._transaction.tables.ledger.reverser_of(self.record.seq)
        return not by_seq and not any(self.left(done).values())

    def store(self, done: Totals) -> Reversed | PartlyReversed:
        """Store new totals, and return the subject of the effect that records them."""
        transaction, seq = self._transaction, self.record.seq
        ledger, parts = transaction.tables.ledger, transaction.tables.partial_reversals
        if (by_seq := ledger.reverser_of(seq)) == transaction.seq:
            raise OperationRejected(Reason.ALREADY_REVERSED, seq, by_seq)
        if self.is_completed_by(done):
            transaction.add_undo(ledger.unmark_reversed, seq)
            ledger.mark_reversed(seq, transaction.seq)
            return Reversed(seq)
        lines = tuple([(*key[:2], key[2] * units) for key, units in done.items() if units])
        transaction.add_undo(
            parts.put, seq, transaction.seq, parts.put(seq, transaction.seq, lines)
        )
        return PartlyReversed(seq, lines)

    def give_back(self, before: Totals, after: Totals) -> list[Reversed | PartlyReversed]:
        """Undo the command's use of other allowances, as far as its own totals have now grown."""
        transaction, own = self._transaction, self.record.seq
        if not (seqs := _reversed_by(self.record.effects)):
            return []
        pools = self._pool(before), self._pool(after)
        places = {key[0]: key[1] for key, line in self.lines.items() if not line.is_shipped}
        levels = {
            key[:2]: each.direction for key, each in self.lines.items() if not each.is_shipped
        }
        if pools[0] != pools[1]:
            self._check_redo(is_whole=pools[1].units is None)
        stored = []
        for record in filter(None, map(self._record, seqs)):
            _charge(transaction, record)
            other = Allowance(transaction, record)
            earlier, later, now = other.done(own - 1), other.done(own), other.done(transaction.seq)
            new, depth = dict(now), len(seqs.keys() & _reversed_by(record.effects))
            for key, line in other.lines.items():
                used = later.get(key, 0) - earlier.get(key, 0)
                # A return may have put the goods at another location.
                source = key[0], key[1] if key[:2] in levels else places.get(key[0], "")
                twin, net = (*key[:2], -key[2]), levels.get(source, 0)
                has_twin = later.get(twin, 0) != earlier.get(twin, 0)
                is_opposed = used * line.direction * net > 0 if net else has_twin
                taken = [pool.take(source, depth, used, is_opposed=is_opposed) for pool in pools]
                if share := taken[1] - taken[0]:
                    new[key] = max(0, now.get(key, 0) - share)
                    if new[key] > line.units:
                        raise OperationRejected(Reason.NOT_RETURNABLE, record.seq)
            if new != now:
                stored.append(other.store(new))
        return stored

    def _check_redo(self, *, is_whole: bool) -> None:
        """Reject the reversal of an undo if its effect on other allowances cannot be traced.

        Which units of a mixed reversal count as undone depends on the order of the undos. They
        can therefore only be reversed as a whole, and newest first.
        """
        own, effects = self.record.seq, self.record.effects
        given = _reversed_by([each for each in effects if not each.lines])
        if given and not is_whole and _is_mixed_reversal(self.record):
            raise OperationRejected(Reason.REDO_UNCERTAIN, own, own)
        for seq in _reversed_by(effects):
            record = self._record(seq)
            if record is None and seq in given:  # Another return may have used it since.
                raise OperationRejected(Reason.REDO_UNCERTAIN, own, seq)
            if record and _is_mixed_reversal(record):
                other = Allowance(self._transaction, record)
                times = own - 1, own, self._transaction.seq
                earlier, later, now = [other._pool(other.done(at)) for at in times]
                if earlier != later and not (is_whole and later == now):
                    raise OperationRejected(Reason.REDO_UNCERTAIN, own, seq)

    def split_levels(self, wanted: Totals) -> set[tuple[str, str]]:
        """Return the levels with two lines that a reversal does not take completely."""
        partial = [key for key, line in self.lines.items() if wanted.get(key) != line.units]
        return {key[:2] for key in partial if (*key[:2], -key[2]) in self.lines}

    def _pool(self, done: Totals) -> _Pool:
        own = {key: done.get(key, 0) for key, line in self.lines.items() if not line.is_shipped}
        is_whole = all(units == self.lines[key].units for key, units in own.items())
        return _Pool(
            None if is_whole else {key[:2]: units for key, units in own.items()}, Counter()
        )


class _Pool(NamedTuple):
    """The reversed units of a reversal. They count once for each step of a series of reversals."""

    units: dict[tuple[str, str], int] | None
    """The units by level, or None for all."""
    taken: Counter[object]

    def take(self, level: tuple[str, str], depth: int, wanted: int, *, is_opposed: bool) -> int:
        """Take as much of a signed quantity as is left.

        Units that moved against the level's net change are only undone with the whole reversal.
        """
        if self.units is None:
            return wanted
        if is_opposed:
            return 0
        step = depth, wanted > 0
        share = min(abs(wanted), self.units.get(level, 0) - self.taken[level, step])
        self.taken[level, step] += share
        return share if wanted > 0 else -share


def _reversed_by(effects: Iterable[Effect]) -> dict[int, None]:
    """Return the seqs whose totals the effects have changed, in order."""
    subjects = [each.subject for each in effects]
    return {each.seq: None for each in subjects if isinstance(each, Reversed | PartlyReversed)}


def _is_mixed_reversal(record: Record) -> bool:
    """Return whether a command has a reversal and another movement, as an exchange does."""
    ignored = {*NON_MOVING_KINDS, Kind.ALREADY_COUNTED}
    kinds = [each.kind for each in record.effects if each.lines and each.kind not in ignored]
    return Kind.REVERSE in kinds and len(kinds) > 1


def _moved(record: Record) -> Counter[tuple[str, str]]:
    moved: Counter[tuple[str, str]] = Counter()
    for effect in record.effects:
        for line in effect.lines if effect.kind != Kind.ALREADY_COUNTED else ():
            moved[line.sku, line.location] += line.delta
    return moved


def _returned(sale: Record, totals: Quantities) -> Counter[tuple[str, str]]:
    """Return the stored totals of the shipped lines, which are negated where more arrived."""
    moved = _moved(sale)
    own = [each for each in totals if (each[2] < 0) == (moved[each[:2]] > 0)]
    return Counter({(sku, location): abs(units) for sku, location, units in own})


def _charge(transaction: Transaction, record: Record) -> None:
    """Charge a pass over a record, which each operation of a command may repeat."""
    sizes = [1 + len(each.lines) for each in record.effects if each.kind != Kind.KEY]
    Timeline.of(transaction).charge(sum(sizes))
