"""The rules for reversals up to protocol 3, which old logs need. Never change them.

Needed by: log entries of protocols 1 to 3.

`reversals` has the current rules. Here, a command has one allowance per level, which is its net
change there, and reversing a reversal restores no allowance. Protocol 3 added partial reversals,
returns and late movements.
"""

from functools import partial
from typing import NamedTuple

from distinv.inventory.apply.amounts import Amounts, added, amounts_of, lines_of
from distinv.inventory.apply.late import MovementRecorder
from distinv.inventory.apply.reversal_steps import (
    Deltas,
    check_stock,
    check_transfer_lines,
    classify,
    match_lines,
    net_changes,
    reversible_record,
    store_partial,
    store_whole,
)
from distinv.inventory.apply.timeline import late_time
from distinv.inventory.apply.transaction import OperationRejected, Transaction, on_hand_shifts
from distinv.inventory.apply.units import check_reversible
from distinv.inventory.migrations.protocol_3_counts import withdraw_counts
from distinv.inventory.protocol.commands import Kind, NeverLate, ReverseLines
from distinv.inventory.protocol.history import (
    LATE_KINDS,
    NON_MOVING_KINDS,
    LastCount,
    PartlyReversed,
    Record,
    Reversed,
    is_sale,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import CountLineRow, PartTime
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.horizon import NEVER
from distinv.wire.versions import Since


def reverse(transaction: Transaction, operation: ReverseLines) -> None:
    """Reverse the named lines of an earlier command, or all that is left of it."""
    record = reversible_record(transaction, operation.seq)
    moved = {level: change for level, change in net_changes(record).items() if change}
    if not moved:
        raise OperationRejected(Reason.MOVED_NOTHING, record.seq)
    done = _reversed_so_far(transaction, record.seq)
    about = operation.about
    is_return = False
    if transaction.protocol >= Since.ORDERS:
        about, is_return = classify(
            record, operation, of_sale=is_sale(record), was_partly_reversed=bool(done)
        )
    wanted = _wanted_units(transaction, operation, record, moved, done)
    deltas = _deltas(transaction, operation, moved, wanted)
    check_reversible(transaction, record, [cell.item for cell in deltas])
    if transaction.protocol < Since.ORDERS:
        recorder = MovementRecorder.never_late(transaction)
    else:
        withdraw_counts(transaction, deltas, record.seq)
        # Goods that really move do so at their own time, and a correction at that of the mistake.
        if is_return or isinstance(about.occurred, NeverLate):
            recorder = MovementRecorder.of(transaction, about)
        else:
            recorder = _correction_recorder(transaction, record)
    check_stock(transaction, deltas, recorder.uncounted(deltas.items()))
    store = partial(_store, transaction, record.seq, moved, added(done, wanted))
    recorder.record(Kind.REVERSE, about, on_hand_shifts(deltas.items()), store)


def _reversed_so_far(transaction: Transaction, seq: int) -> Amounts:
    """Return the units that partial reversals have taken. Reject a command that has none left."""
    done: Amounts = {}
    if transaction.protocol >= Since.ORDERS:
        _, stored = transaction.tables.partial_reversals.get(seq, transaction.seq)
        done = amounts_of(stored)
    completed_by = transaction.tables.ledger.reverser_of(seq)
    if completed_by:
        raise OperationRejected(Reason.ALREADY_REVERSED, seq, completed_by)
    return done


def _left(moved: Amounts, done: Amounts) -> Amounts:
    return {level: abs(change) - done.get(level, 0) for level, change in moved.items()}


def _wanted_units(
    transaction: Transaction, operation: ReverseLines, record: Record, moved: Amounts, done: Amounts
) -> Amounts:
    """Return the units to reverse at each level, or reject the command if too few are left."""
    left = _left(moved, done)
    if not operation.lines:
        return {level: units for level, units in left.items() if units}
    transaction.weight += len(left) // 4  # Even one line is matched against all of them.
    check_transfer_lines(record, operation.lines)
    return match_lines(record.seq, operation.lines, moved, left)


def _deltas(
    transaction: Transaction, operation: ReverseLines, moved: Amounts, wanted: Amounts
) -> Deltas:
    """Return the change to book at each level, which is opposite to what the original `moved`."""
    deltas: Deltas = {}
    for (sku, location), units in wanted.items():
        cell = transaction.tables.level(sku, operation.destination or location)
        if not operation.restock:
            delta = 0
        elif moved[sku, location] > 0:
            delta = -units
        else:
            delta = units
        deltas[cell] = deltas.get(cell, 0) + delta
    return deltas


def _store(
    transaction: Transaction, seq: int, moved: Amounts, done: Amounts
) -> Reversed | PartlyReversed:
    """Store how much of the command at `seq` is now reversed, and return the effect's subject."""
    if any(_left(moved, done).values()):
        return store_partial(transaction, seq, lines_of(done))
    return store_whole(transaction, seq)


class _MistakeTime(NamedTuple):
    """The point at which the movement that is being corrected happened at one level."""

    seq: int
    late_us: int
    """The movement's own time if it was back-dated, and otherwise `NEVER`."""
    is_stocktake: bool = False
    """Whether the movement is the variance of a stocktake that was applied at `seq`."""

    def precedes(self, count: LastCount | CountLineRow | PartTime) -> bool:
        """Return whether an applied count, or a line of an open stocktake, came later."""
        if self.is_stocktake:
            if not isinstance(count, LastCount):
                return True  # The stocktake has superseded all lines that came before it.
            return self.seq < count.applied_seq
        if self.seq < count.seq:
            return True
        is_dated = count.seq > 0  # A line of protocol 2 has no seq or time.
        return is_dated and self.late_us < count.time_us


_BEFORE_EVERY_COUNT = _MistakeTime(-1, NEVER)


def _correction_recorder(transaction: Transaction, mistake: Record) -> MovementRecorder:
    """Return a recorder that books a correction at the time of the command that it corrects.

    If the mistake precedes a level's last count, an `ALREADY_COUNTED` effect cancels the correction
    there.
    """
    times: dict[LevelKey, _MistakeTime] = {}
    for effect in mistake.effects:
        if effect.kind in NON_MOVING_KINDS or effect.kind == Kind.ALREADY_COUNTED:
            continue
        late_us = late_time(effect.about, mistake.time_us) if effect.kind in LATE_KINDS else NEVER
        time = _MistakeTime(mistake.seq, late_us, is_stocktake=effect.kind == Kind.APPLY_COUNT)
        for line in effect.lines:
            times[line.sku, line.location] = time
    for effect in mistake.effects:
        if effect.kind == Kind.ALREADY_COUNTED:  # The mistake never moved these levels.
            for line in effect.lines:
                times[line.sku, line.location] = _BEFORE_EVERY_COUNT
    return MovementRecorder(transaction, lambda cell, count: times[cell.key].precedes(count))
