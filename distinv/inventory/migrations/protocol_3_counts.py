"""The rules for physical counts up to protocol 3, which old logs need. Never change them.

Needed by: log entries of protocols 1 to 3.

`counting` and `stocktake` have the current rules. Here, a count is compared with the stock when it
is entered, even if it is back-dated. Protocols 1 and 2 knew no time of a count at all. Protocol 3
remembers each level's last count, and the one before it.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from distinv.inventory.apply import stocktake_steps
from distinv.inventory.apply.late import MovementRecorder
from distinv.inventory.apply.stocktake_rows import expecting_more, revise_open_lines
from distinv.inventory.apply.transaction import Transaction, check_available, on_hand_shifts
from distinv.inventory.apply.units import measure_of
from distinv.inventory.protocol.commands import (
    AddToCount,
    ApplyCount,
    ApplyCountIfUnchanged,
    Metadata,
    RecordCount,
    SetOnHand,
)
from distinv.inventory.protocol.history import COUNT, Counted, LastCount
from distinv.inventory.protocol.outcomes import CountLineRow
from distinv.inventory.state.cells import LevelCell
from distinv.wire.versions import Since


def set_on_hand(transaction: Transaction, operation: SetOnHand, cell: LevelCell) -> None:
    """Overwrite a level. A count differs only in that later entries can be late against it."""
    delta = operation.quantity - cell.on_hand
    check_available([(cell, -delta)])
    shifts = on_hand_shifts([(cell, delta)])
    if transaction.protocol < Since.ORDERS:
        transaction.record(operation.kind, operation.about, shifts)
        return
    counted = None
    if operation.about.reason == COUNT:
        counted = Counted(_count_time(transaction, operation.about))
        _mark_counted(transaction, cell, transaction.seq, counted.time_us)
    transaction.record(operation.kind, operation.about, shifts, counted)
    revise_open_lines(transaction, [cell], lambda _, line: replace(line, superseded=True))


def record_count(transaction: Transaction, operation: RecordCount | AddToCount) -> None:
    """Record stocktake lines, each of which expects the stock that its level has now."""
    recorder = MovementRecorder.of(transaction, operation.about)

    def new_line(cell: LevelCell, quantity: int) -> CountLineRow:
        if transaction.protocol < Since.ORDERS:
            return CountLineRow(cell.item.sku, quantity, cell.on_hand, measure=cell.item.scale)
        return CountLineRow(
            cell.item.sku,
            counted=quantity,
            expected=cell.on_hand,
            measure=measure_of(cell.item),
            seq=transaction.seq,
            time_us=_count_time(transaction, operation.about),
            superseded=recorder.is_counted(cell),
        )

    stocktake_steps.record_lines(transaction, operation, new_line)


def apply_count(transaction: Transaction, operation: ApplyCount | ApplyCountIfUnchanged) -> None:
    """Apply the variances of a stocktake's valid lines, and forget its superseded lines."""
    row = stocktake_steps.find_reviewed(transaction, operation)
    lines = stocktake_steps.valid_lines(transaction, row)
    variances = stocktake_steps.variances_of(lines)
    if transaction.protocol >= Since.ORDERS:
        stocktake_steps.check_not_outdated(variances)
    stocktake_steps.free_missing_units(transaction, operation, variances)
    subject = stocktake_steps.close_as_applied(transaction, row)
    transaction.record(operation.kind, operation.about, on_hand_shifts(variances), subject)
    if transaction.protocol >= Since.ORDERS:
        _settle(transaction, lines)


def withdraw_counts(transaction: Transaction, cells: Iterable[LevelCell], applied_seq: int) -> None:
    """Fall back to the earlier counts, because the command at `applied_seq` is reversed."""
    last_counts = transaction.tables.last_counts
    for cell in cells:
        last = last_counts.get(cell.key)
        if last is not None and last.applied_seq == applied_seq:
            transaction.add_undo(last_counts.put, cell.key, last)
            last_counts.put(cell.key, last.earlier())


def _count_time(transaction: Transaction, about: Metadata) -> int:
    """Return the time of a count. Unlike protocol 4, this also uses the time in a `NeverLate`."""
    if about.occurred_at_us is None:
        return transaction.time_us
    return min(about.occurred_at_us, transaction.time_us)


def _mark_counted(transaction: Transaction, cell: LevelCell, seq: int, time_us: int) -> None:
    """Remember that the count recorded at `seq` has been applied to a level."""
    last_counts = transaction.tables.last_counts
    before = last_counts.get(cell.key)
    transaction.add_undo(last_counts.put, cell.key, before)
    last_counts.put(cell.key, LastCount(seq, time_us, transaction.seq).after(before))


def _settle(transaction: Transaction, applied: dict[LevelCell, CountLineRow]) -> None:
    """Make applied lines the last counts of their levels, and revise other open stocktakes."""
    for cell, line in applied.items():
        if line.seq:  # A line of protocol 2 has no seq or time.
            _mark_counted(transaction, cell, line.seq, line.time_us)

    def revise(cell: LevelCell, open_line: CountLineRow) -> CountLineRow:
        line = applied[cell]
        if open_line.seq < line.seq:
            return replace(open_line, superseded=True)
        # The later line has found the same variance, which must not be applied twice.
        return expecting_more(transaction, open_line, line.counted - line.expected)

    revise_open_lines(transaction, applied, revise)
