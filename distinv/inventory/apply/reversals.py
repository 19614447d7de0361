"""Reversal of an earlier command, as a whole or in parts.

A reversal is either a *return*, in which goods really move, or a *correction* of an entry that was
wrong from the start. A correction takes effect at the moment of that entry, so a later physical
count already contains it; see `counting`. `allowances` limits the quantities.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from typing import TypeAlias

from msgspec.structs import replace

from distinv.inventory.apply import counting, protocol_3
from distinv.inventory.apply.allowances import Allowance, Totals
from distinv.inventory.apply.amounts import Amounts, check_within, spread
from distinv.inventory.apply.late import Timing, already_counted, key_of
from distinv.inventory.apply.timeline import Timeline
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    check_available,
    check_overflow,
)
from distinv.inventory.apply.units import check_reversible, has_kept_unit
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
    RETURNED,
    SALE_KINDS,
    Record,
    is_count,
    is_sale,
    takes_back,
)
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell
from distinv.inventory.state.tables import Shift
from distinv.wire.versions import Since

Deltas: TypeAlias = dict[LevelCell, int]


@applies(Reverse)
def _reverse(transaction: Transaction, operation: Reverse) -> None:
    _reverse_lines(transaction, ReverseLines(operation.seq, (), about=operation.about))


@applies(ReverseLines)
def _reverse_lines(transaction: Transaction, operation: ReverseLines) -> None:
    record, tables = _reversible(transaction, operation.seq), transaction.tables
    is_new = transaction.protocol >= Since.ONE_COUNT_RULE
    of_sale = takes_back(operation, record) if is_new else is_sale(record)
    allowance = Allowance(transaction, record)
    if not allowance.lines:
        raise OperationRejected(Reason.MOVED_NOTHING, record.seq)
    if is_new and of_sale:
        _withdraw_correction(transaction, operation, allowance)
    done = allowance.done(transaction.seq)
    left = allowance.left(done)
    if not any(left.values()) and (by_seq := tables.ledger.reverser_of(record.seq)):
        raise OperationRejected(Reason.ALREADY_REVERSED, record.seq, by_seq)
    about, is_return = operation.about, False
    if transaction.protocol >= Since.ORDERS:
        about, is_return = _classify(record, operation, of_sale=of_sale, has_parts=bool(done))
    transaction.weight += len(left) // 4 if operation.lines else 0
    wanted = _wanted(allowance, operation.lines, left, of_sale=of_sale)
    deltas = _deltas(transaction, operation, allowance, wanted)
    total = done | {key: done.get(key, 0) + units for key, units in wanted.items()}
    is_movement = is_return or isinstance(about.occurred, NeverLate)
    has_counts = not of_sale and any(each.recounts or is_count(each) for each in record.effects)
    if is_new and (has_counts or not is_movement):
        _check_parts(transaction, record, deltas, allowance.split_levels(wanted))
        _correct(transaction, allowance, about, deltas, total, has_counts=has_counts)
    else:
        if not is_new:
            protocol_3.withdraw_counts(transaction, deltas, record.seq)
        timing = Timing.of(transaction, about)
        if not is_movement:
            timing = protocol_3.timing_of(transaction, record)
        _check(transaction, deltas, timing.uncounted(deltas.items()))
        is_marked = is_new and is_return and (about.reason != RETURNED or operation.is_elsewhere)
        store = partial(allowance.store, total)
        timing.record(Kind.REVERSE, about, _shifts(deltas), store, is_return=is_marked or None)
    for subject in allowance.give_back(done, total) if is_new else ():
        transaction.record(Kind.REVERSE, about, subject=subject)


def _check_parts(
    transaction: Transaction, record: Record, deltas: Deltas, split: set[tuple[str, str]]
) -> None:
    """Reject a part that equals a level's net change, where reading it as the whole is wrong."""
    timeline = Timeline.of(transaction)
    for cell in [each for each in deltas if key_of(each) in split] if split else ():
        events = timeline.events(timeline.index(record), key_of(cell))
        times = {at.time_us for each in events if each.delta for at in each.moments}
        is_net = deltas[cell] == -sum([each.delta for each in events])
        if is_net and (len(times) > 1 or any(each.overwrites for each in events)):
            raise OperationRejected(Reason.HISTORY_UNCERTAIN, *key_of(cell))


def _correct(
    transaction: Transaction,
    allowance: Allowance,
    about: Metadata,
    deltas: Deltas,
    total: Totals,
    *,
    has_counts: bool,
) -> None:
    """Book a correction, so that the levels are as if the mistake had never been entered."""
    timeline = Timeline.of(transaction)
    mistake = timeline.index(allowance.record)
    is_last = allowance.is_completed_by(total)
    changes: dict[LevelCell, counting.Change] = {}
    for cell, delta in deltas.items():
        events = timeline.correction(mistake, key_of(cell), delta, is_last=is_last)
        known = counting.undo_last_count(transaction, cell, mistake, events)
        changes[cell] = known or counting.resolve(transaction, cell, events)
        if changes[cell].is_overwritten and changes[cell].delta:
            raise OperationRejected(Reason.HISTORY_UNCERTAIN, *key_of(cell))
    _check(transaction, deltas, [(cell, change.delta) for cell, change in changes.items()])
    counted = {cell: deltas[cell] - change.delta for cell, change in changes.items()}
    with already_counted(transaction, about, counted):
        transaction.record(Kind.REVERSE, about, _shifts(deltas), allowance.store(total))
        if has_counts or any(each.count for change in changes.values() for each in change.events):
            transaction.annotate(counting.store_counts(transaction, changes))
        elif about.reason == ReverseLines.reason:
            transaction.annotate((), is_return=False)
    counting.update_open_lines(transaction, changes)


def _withdraw_correction(
    transaction: Transaction, operation: ReverseLines, sale: Allowance
) -> None:
    """Let a return replace a plain `reverse(seq)` that restocked nothing because of a count."""
    ledger = transaction.tables.ledger
    by_seq = operation.about.reason == RETURNED and ledger.reverser_of(sale.record.seq)
    if not by_seq or any(sale.left(sale.done(transaction.seq)).values()):
        return
    if (
        is_sale(sale.record)
        and (record := ledger.record(by_seq))
        and not ledger.reverser_of(by_seq)
    ):
        moves = [each for each in record.effects if each.kind not in NON_MOVING_KINDS]
        kinds = [each.kind for each in moves]
        if kinds == [Kind.REVERSE, Kind.ALREADY_COUNTED] and not moves[0].about.reason:
            about = Metadata("", moves[0].about.reference)
            _reverse_lines(transaction, ReverseLines(by_seq, operation.lines, about=about))


def _check(
    transaction: Transaction, deltas: Deltas, changes: Collection[tuple[LevelCell, int]]
) -> None:
    """Reject the command unless the booked `deltas` and the actual `changes` are possible."""
    check_available([(cell, -delta) for cell, delta in changes])
    for cell, delta in [*deltas.items(), *changes]:
        check_overflow(transaction, cell, delta)


def _shifts(deltas: Deltas) -> list[Shift]:
    return [(cell, delta, 0, 0) for cell, delta in deltas.items()]


def _deltas(
    transaction: Transaction, operation: ReverseLines, allowance: Allowance, wanted: Totals
) -> Deltas:
    """Return the change to book at each level."""
    tables, record = transaction.tables, allowance.record
    deltas: Deltas = {}
    for key, units in wanted.items():
        sku, location, direction = *key[:2], allowance.lines[key].direction
        # A line that changed nothing must not prevent the reversal of the others.
        if direction or (tables.find_location(location) and has_kept_unit(tables, sku, record.seq)):
            cell = tables.level(sku, operation.destination or location)
            deltas[cell] = deltas.get(cell, 0) - direction * units * operation.restock
    check_reversible(transaction, record, [cell.item for cell in deltas])
    return deltas


def _classify(
    record: Record, operation: ReverseLines, *, of_sale: bool, has_parts: bool
) -> tuple[Metadata, bool]:
    """Return a reversal's metadata with defaults filled in, and whether it is a return."""
    about, is_elsewhere = operation.about, operation.is_elsewhere
    if not of_sale:
        if is_elsewhere:
            raise OperationRejected(Reason.NOT_A_SALE, record.seq)
        return about, about.reason == RETURNED
    default = RETURNED if operation.lines or is_elsewhere or has_parts else ""
    about = replace(
        about, reason=about.reason or default, reference=about.reference or _reference_of(record)
    )
    return about, is_elsewhere or about.reason not in ("", ReverseLines.reason)


def _wanted(
    allowance: Allowance, lines: tuple[LineRow, ...], left: Totals, *, of_sale: bool
) -> Totals:
    """Return the units to reverse of each line, or reject the command if too few are left."""
    record, moved = allowance.record, allowance.lines
    keys = [key for key in left if moved[key].is_shipped or not of_sale]
    if not lines:
        if wanted := {key: left[key] for key in keys if left[key]}:
            return wanted
        raise OperationRejected(Reason.NOT_RETURNABLE, record.seq)
    is_transfer = not of_sale and any(effect.kind == Kind.TRANSFER for effect in record.effects)
    if is_transfer and any(line.location is not None for line in lines):
        raise OperationRejected(Reason.TRANSFER_LINE)
    # Where a level has two lines, the one that was not shipped comes last.
    by_level = {key[:2]: key for key in keys}
    directions = {level: moved[key].direction for level, key in by_level.items()}
    units = {level: left[key] for level, key in by_level.items()}
    matched = _matched(record.seq, lines, directions, units)
    return {by_level[level]: quantity for level, quantity in matched.items()}


def _reversible(transaction: Transaction, seq: int) -> Record:
    """Return the record of a command that can be reversed, or reject the command."""
    ledger = transaction.tables.ledger
    if seq <= ledger.horizon.seq:
        raise OperationRejected(Reason.SEQ_ARCHIVED, seq, ledger.horizon.seq)
    salvage = transaction.tables.database.state.salvage
    if seq <= salvage.irreversible_to or salvage.has_lost(seq):
        raise OperationRejected(Reason.SEQ_LOST, seq)
    record = ledger.record(seq) if seq < transaction.seq else None
    if record is None:
        raise OperationRejected(Reason.NOT_ACCEPTED, seq)
    return record


def _matched(seq: int, lines: tuple[LineRow, ...], moved: Amounts, left: Amounts) -> Amounts:
    """Return the units to reverse at each level, or reject the command if too few are left.

    A line without a location applies both to the units that left and to those that arrived, so that
    a part of a transfer is reversed at both ends.
    """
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
    check_within(wanted, left, Reason.NOT_RETURNABLE, seq)
    return wanted


def _reference_of(record: Record) -> str:
    """Return the reference of a sale, or "" if its operations have different references."""
    references = {each.about.reference for each in record.effects if each.kind in SALE_KINDS}
    return references.pop() if len(references) == 1 else ""
