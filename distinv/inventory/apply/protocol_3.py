"""The rules for counts and corrections up to protocol 3, which old logs need. Never change them.

`counting` has the current rule.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from distinv.inventory.apply.late import (
    Moment,
    Timing,
    expecting_more,
    key_of,
    late_time,
    revise_open_lines,
)
from distinv.inventory.apply.transaction import Transaction
from distinv.inventory.protocol.history import LATE_KINDS, NON_MOVING_KINDS, Kind, LastCount, Record
from distinv.inventory.protocol.outcomes import CountLineRow
from distinv.inventory.state.cells import LevelCell
from distinv.inventory.state.horizon import NEVER
from distinv.wire.versions import Since


def mark_counted(transaction: Transaction, cell: LevelCell, seq: int, time_us: int) -> None:
    """Remember that the count recorded at `seq` has been applied to a level."""
    last_counts, key = transaction.tables.last_counts, key_of(cell)
    before = last_counts.get(key)
    transaction.add_undo(last_counts.put, key, before)
    last_counts.put(key, LastCount(seq, time_us, transaction.seq).after(before))


def withdraw_counts(transaction: Transaction, cells: Iterable[LevelCell], applied_seq: int) -> None:
    """Fall back to the earlier counts, because the command at `applied_seq` is reversed."""
    last_counts = transaction.tables.last_counts
    for key in map(key_of, cells) if transaction.protocol >= Since.ORDERS else ():
        if (before := last_counts.get(key)) is not None and before.applied_seq == applied_seq:
            transaction.add_undo(last_counts.put, key, before)
            last_counts.put(key, before.earlier())


def settle(transaction: Transaction, applied: dict[LevelCell, CountLineRow]) -> None:
    """Make applied lines the last counts of their levels, and revise other open stocktakes."""
    for cell, line in applied.items():
        if line.seq:
            mark_counted(transaction, cell, line.seq, line.time_us)

    def revise(cell: LevelCell, other: CountLineRow) -> CountLineRow:
        line = applied[cell]
        if other.seq < line.seq:
            return replace(other, superseded=True)
        return expecting_more(transaction, other, line.counted - line.expected)

    revise_open_lines(transaction, applied, revise)


def timing_of(transaction: Transaction, record: Record) -> Timing:
    """Return the timing of a correction, which is that of the command that it corrects."""
    moments = {
        (line.sku, line.location): Moment(
            record.seq,
            late_time(effect.about, record.time_us) if effect.kind in LATE_KINDS else NEVER,
            is_stocktake=effect.kind == Kind.APPLY_COUNT,
        )
        for effect in record.effects
        if effect.kind not in NON_MOVING_KINDS and effect.kind != Kind.ALREADY_COUNTED
        for line in effect.lines
    }
    for effect in record.effects:
        if effect.kind == Kind.ALREADY_COUNTED:  # The entry never moved these levels.
            moments |= {(line.sku, line.location): Moment(-1, NEVER) for line in effect.lines}
    return Timing(transaction, lambda cell: moments[key_of(cell)])
