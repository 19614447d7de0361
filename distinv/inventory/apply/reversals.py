"""Reversal of an earlier command, as a whole or in parts.

Invariant: at each level, the reversals of a command add up to at most what that command moved.

A reversal is either a *return*, in which goods really move, or a *correction* of an entry that was
wrong from the start. A correction takes effect at the moment of that entry, so a later physical
count already contains it; see `late`.
"""

from __future__ import annotations

from msgspec.structs import replace

from distinv.inventory.apply.amounts import (
    Amounts,
    added,
    amounts_of,
    check_within,
    lines_of,
    spread,
)
from distinv.inventory.apply.late import Moment, Timing, key_of, late_time, withdraw_counts
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    check_available,
    check_overflow,
)
from distinv.inventory.apply.units import check_reversible
from distinv.inventory.protocol.commands import (
    Kind,
    LineRow,
    Metadata,
    NeverLate,
    Reverse,
    ReverseLines,
)
from distinv.inventory.protocol.history import (
    NON_MOVING_KINDS,
    PartlyReversed,
    Record,
    Reversed,
    is_sale,
)
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell
from distinv.inventory.state.horizon import NEVER
from distinv.wire.versions import Since

RETURNED = "returned"
"""The reason that marks a reversal as a return."""


@applies(Reverse)
def _reverse(transaction: Transaction, operation: Reverse) -> None:
    _reverse_lines(transaction, ReverseLines(operation.seq, (), about=operation.about))


@applies(ReverseLines)
def _reverse_lines(transaction: Transaction, operation: ReverseLines) -> None:
    record, tables = _reversible(transaction, operation.seq), transaction.tables
    moved, is_new = _moved(record), transaction.protocol >= Since.ORDERS
    if not moved:
        raise OperationRejected(Reason.MOVED_NOTHING, record.seq)
    done = amounts_of(tables.partial_reversals.get(record.seq)) if is_new else {}
    about, is_return = (
        _classify(record, operation, bool(done)) if is_new else (operation.about, False)
    )
    transaction.weight += len(moved) // 4 if operation.lines else 0
    left = {key: abs(delta) - done.get(key, 0) for key, delta in moved.items()}
    wanted = _wanted(record, operation.lines, moved, left) if operation.lines else left
    changes: dict[LevelCell, int] = {}
    for sku, location, quantity in lines_of(wanted):
        cell = tables.level(sku, operation.destination or location)
        delta = -quantity if moved[sku, location] > 0 else quantity
        changes[cell] = changes.get(cell, 0) + (delta if operation.restock else 0)
    check_reversible(transaction, record, [cell.item for cell in changes])
    withdraw_counts(transaction, changes, record.seq)
    timing = Timing.of(transaction, about) if is_return else _timing_of(transaction, record, about)
    check_available(timing.uncounted([(cell, -delta) for cell, delta in changes.items()]))
    for cell, delta in changes.items():
        check_overflow(transaction, cell, delta)
    is_whole = all(wanted.get(key, 0) == quantity for key, quantity in left.items())
    total = None if is_whole else added(done, wanted)
    shifts = [(cell, delta, 0, 0) for cell, delta in changes.items()]
    timing.record(operation.kind, about, shifts, lambda: _remember(transaction, record.seq, total))


def _classify(record: Record, operation: ReverseLines, has_parts: bool) -> tuple[Metadata, bool]:
    """Return a reversal's metadata with defaults filled in, and whether it is a return."""
    about, is_elsewhere = (
        operation.about,
        operation.destination is not None or not operation.restock,
    )
    if not is_sale(record):
        if is_elsewhere:
            raise OperationRejected(Reason.NOT_A_SALE, record.seq)
        return about, about.reason == RETURNED
    default = RETURNED if operation.lines or is_elsewhere or has_parts else ""
    about = replace(
        about, reason=about.reason or default, reference=about.reference or _reference_of(record)
    )
    return about, is_elsewhere or about.reason not in ("", ReverseLines.reason)


def _reversible(transaction: Transaction, seq: int) -> Record:
    """Return the record of a command that has not been reversed in full, or reject the command."""
    ledger = transaction.tables.ledger
    if seq <= ledger.horizon.seq:
        raise OperationRejected(Reason.SEQ_ARCHIVED, seq, ledger.horizon.seq)
    salvage = transaction.tables.database.state.salvage
    if seq <= salvage.irreversible_to or salvage.has_lost(seq):
        raise OperationRejected(Reason.SEQ_LOST, seq)
    record = ledger.record(seq) if seq < transaction.seq else None
    if record is None:
        raise OperationRejected(Reason.NOT_ACCEPTED, seq)
    if (by := ledger.reverser_of(seq)) is not None:
        raise OperationRejected(Reason.ALREADY_REVERSED, seq, by)
    return record


def _moved(record: Record) -> Amounts:
    """Return the signed quantities that a command's operations moved, leaving out zeros."""
    sums: Amounts = {}
    for effect in record.effects:
        for line in effect.lines if effect.kind != Kind.ALREADY_COUNTED else ():
            key = line.sku, line.location
            sums[key] = sums.get(key, 0) + line.delta
    return {key: delta for key, delta in sums.items() if delta}


def _wanted(record: Record, lines: tuple[LineRow, ...], moved: Amounts, left: Amounts) -> Amounts:
    """Return the units to reverse at each level, or reject the command if too few are left.

    A line without a location applies both to the units that left and to those that arrived, so that
    a part of a transfer is reversed at both ends.
    """
    is_transfer = any(effect.kind == Kind.TRANSFER for effect in record.effects)
    if is_transfer and any(line.location is not None for line in lines):
        raise OperationRejected(Reason.TRANSFER_LINE)
    wanted: Amounts = {}
    unmatched = set(range(len(lines)))
    default_location = next(iter(moved))[1]
    for has_left in (True, False):
        side = {key: each for key, each in left.items() if (moved[key] < 0) == has_left}
        names = {*side, *[(sku, None) for sku, _ in side]}
        own = {at: line for at, line in enumerate(lines) if (line.sku, line.location) in names}
        unmatched -= own.keys()
        wanted |= spread(own.values(), side, default_location)
    wanted |= spread([lines[at] for at in sorted(unmatched)], {}, default_location)
    check_within(wanted, left, Reason.NOT_RETURNABLE, record.seq)
    return wanted


def _timing_of(transaction: Transaction, record: Record, about: Metadata) -> Timing:
    """Return the timing of a correction, which is that of the command that it corrects."""
    if isinstance(about.occurred, NeverLate):
        return Timing(transaction, None)
    moments = {
        (line.sku, line.location): Moment(
            record.seq,
            late_time(effect.about, record.time_us) if effect.kind in _DATED else NEVER,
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


_DATED = (Kind.RECEIVE, Kind.SHIP, Kind.ADJUST, Kind.TRANSFER, Kind.FULFILL, Kind.REVERSE)
"""The kinds of movements that can be late."""


def _reference_of(record: Record) -> str:
    """Return the reference of a sale, or "" if its operations have different references."""
    kinds = Kind.SHIP, Kind.FULFILL
    references = {each.about.reference for each in record.effects if each.kind in kinds}
    return references.pop() if len(references) == 1 else ""


def _remember(
    transaction: Transaction, seq: int, done: Amounts | None
) -> Reversed | PartlyReversed:
    """Store how much of a command has been reversed. `done` is None if nothing is left."""
    tables = transaction.tables
    if done is None:
        transaction.add_undo(tables.ledger.unmark_reversed, seq)
        tables.ledger.mark_reversed(seq, transaction.seq)
        return Reversed(seq)
    lines = lines_of(done)
    before = tables.partial_reversals.put(seq, transaction.seq, lines)
    transaction.add_undo(tables.partial_reversals.put, seq, transaction.seq, before)
    return PartlyReversed(seq, lines)
