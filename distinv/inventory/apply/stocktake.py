"""Stocktake operations.

Each counted quantity is compared with the stock that was on hand when the quantity was recorded,
and only the difference is applied. Sales, receipts and transfers between counting and applying are
therefore preserved, and the shop can stay open during a stocktake.

A difference must be applied only once, even if several stocktakes have found it. Applying a line
therefore supersedes the lines that other open stocktakes recorded earlier for its level, and
changes `expected` in those that they recorded later. See also `late`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec

from distinv.inventory.apply.holds import release
from distinv.inventory.apply.late import (
    Timing,
    count_time,
    expecting_more,
    mark_counted,
    revise_open_lines,
)
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    check_overflow,
    shortage_rejection,
    shortages,
)
from distinv.inventory.apply.units import check_counted_unit, measure_of
from distinv.inventory.protocol.commands import (
    AddToCount,
    ApplyCount,
    ApplyCountIfUnchanged,
    DiscardCount,
    OpenCount,
    RecordCount,
    RemoveFromCount,
)
from distinv.inventory.protocol.outcomes import (
    CountLineRow,
    CountRow,
    CountState,
    CurrentVersion,
    ReservationRow,
    ShortageRow,
    Shortages,
    State,
)
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell
from distinv.wire.versions import Since


@applies(OpenCount)
def _open_count(transaction: Transaction, operation: OpenCount) -> None:
    counts = transaction.tables.counts
    location = transaction.tables.location(operation.location)
    if len(counts.live) >= transaction.limits.counts_max:
        raise OperationRejected(Reason.COUNTS_FULL, transaction.limits.counts_max)
    about = operation.about
    row = CountRow(
        counts.last + 1,
        location.name,
        CountState.OPEN,
        (),
        transaction.time_us,
        about.reference,
        transaction.seq,
    )
    transaction.add_undo(counts.restore, row.id, None, counts.last)
    counts.put(row)
    transaction.record(operation.kind, about, subject=row)


def _record_count(transaction: Transaction, operation: RecordCount | AddToCount) -> None:
    row = _find(transaction, operation.count)
    recorded = {line.sku: line for line in row.lines}
    timing = Timing.of(transaction, operation.about)
    is_dated = transaction.protocol >= Since.ORDERS
    moment = (transaction.seq, count_time(transaction, operation.about)) if is_dated else (0, 0)
    counted: dict[str, int] = {}
    for line in operation.lines:  # The same SKU may be on two shelves.
        counted[line.sku] = counted.get(line.sku, 0) + line.quantity
    lines: dict[str, CountLineRow] = {}
    for sku, quantity in sorted(counted.items()):
        cell = transaction.tables.level(sku, row.location)
        if isinstance(operation, AddToCount) and (line_so_far := recorded.get(sku)) is not None:
            lines[sku] = _added(transaction, line_so_far, cell, quantity)
        else:
            measure = measure_of(transaction, cell.item)
            lines[sku] = CountLineRow(
                sku, quantity, cell.on_hand, measure, *moment, superseded=timing.is_counted(cell)
            )
    together = recorded | lines
    if len(together) > transaction.limits.lines_per_command:
        raise OperationRejected(Reason.COUNT_FULL, transaction.limits.lines_per_command)
    transaction.weight += len(together)
    _change(transaction, row, lines=tuple([together[sku] for sku in sorted(together)]))
    part = msgspec.structs.replace(row, version=transaction.seq, lines=tuple(lines.values()))
    transaction.record(operation.kind, operation.about, subject=part)


applies(RecordCount)(_record_count)
applies(AddToCount)(_record_count)


def _added(
    transaction: Transaction, line: CountLineRow, cell: LevelCell, quantity: int
) -> CountLineRow:
    """Add the units on another shelf to a line.

    The line keeps the expected quantity of the first shelf. If a unit was sold from the second
    shelf in between, the stock therefore ends too low rather than too high.
    """
    check_counted_unit(transaction, line, cell.item)
    if line.superseded:
        raise OperationRejected(Reason.LINE_SUPERSEDED, line.sku)
    if line.counted + quantity > transaction.limits.level_max:
        raise OperationRejected(Reason.LEVEL_OVERFLOW, line.sku, cell.location.name)
    return msgspec.structs.replace(line, counted=line.counted + quantity)


@applies(RemoveFromCount)
def _remove_from_count(transaction: Transaction, operation: RemoveFromCount) -> None:
    row = _find(transaction, operation.count)
    lines = {line.sku: line for line in row.lines}
    for sku in operation.skus:
        if sku not in lines:
            raise OperationRejected(Reason.NOT_COUNTED, row.id, sku)
    removed = tuple([lines.pop(sku) for sku in sorted(set(operation.skus))])
    transaction.weight += len(lines)
    _change(transaction, row, lines=tuple(lines.values()))
    part = msgspec.structs.replace(row, version=transaction.seq, lines=removed)
    transaction.record(operation.kind, operation.about, subject=part)


def _apply_count(transaction: Transaction, operation: ApplyCount | ApplyCountIfUnchanged) -> None:
    row = _find(transaction, operation.count)
    if isinstance(operation, ApplyCountIfUnchanged) and operation.if_version != row.version:
        values = row.id, row.version, operation.if_version
        raise OperationRejected(Reason.COUNT_VERSION, *values, detail=CurrentVersion(row.version))
    level = transaction.tables.level
    applied = {level(line.sku, row.location): line for line in row.lines if not line.superseded}
    changes = [(cell, line.counted - line.expected) for cell, line in applied.items()]
    for cell, line in applied.items():
        check_counted_unit(transaction, line, cell.item)
    _check_committed(transaction, changes)
    short = [(cell, -delta - cell.free) for cell, delta in changes if cell.free + delta < 0]
    if short and not operation.release_held:
        rows = tuple(
            ShortageRow(cell.item.sku, cell.location.name, cell.free + lack, cell.free)
            for cell, lack in short
        )
        raise shortage_rejection(rows)
    for cell, delta in changes:
        check_overflow(transaction, cell, delta)
    holds = _newest_holds(transaction, short)
    lines = sum([len(reservation.lines) for reservation in holds])
    if transaction.weight + lines > 4 * transaction.limits.lines_per_command:
        raise OperationRejected(Reason.RELEASES_TOO_MUCH, lines)
    for reservation in holds:
        release(transaction, reservation, operation.about)
    ended = _end(transaction, row, CountState.APPLIED)
    shifts = [(cell, delta, 0, 0) for cell, delta in changes]
    superseded = tuple([line for line in row.lines if line.superseded])
    subject = msgspec.structs.replace(ended, lines=superseded)
    transaction.record(operation.kind, operation.about, shifts, subject)
    _settle(transaction, applied)


applies(ApplyCount)(_apply_count)
applies(ApplyCountIfUnchanged)(_apply_count)


def _settle(transaction: Transaction, applied: dict[LevelCell, CountLineRow]) -> None:
    """Make applied lines the last counts of their levels, and revise other open stocktakes."""
    for cell, line in applied.items():
        if line.seq:
            mark_counted(transaction, cell, line.seq, line.time_us)

    def revise(cell: LevelCell, other: CountLineRow) -> CountLineRow:
        line = applied[cell]
        if other.seq < line.seq:
            return msgspec.structs.replace(other, superseded=True)
        return expecting_more(transaction, other, line.counted - line.expected)

    revise_open_lines(transaction, applied, revise)


def _check_committed(transaction: Transaction, changes: list[tuple[LevelCell, int]]) -> None:
    """Reject a stocktake that would reduce the stock below the committed quantity, or below 0."""
    if transaction.protocol >= Since.ORDERS:
        uncommitted = [(cell, -delta) for cell, delta in changes if not cell.committed]
        if lacking := shortages(uncommitted, lambda cell: cell.on_hand):
            first = lacking[0]
            values = first.requested, first.sku, first.location, first.available
            raise OperationRejected(Reason.COUNT_OUTDATED, *values, detail=Shortages(lacking))
    short = tuple(
        ShortageRow(cell.item.sku, cell.location.name, -delta, cell.on_hand - cell.committed)
        for cell, delta in changes
        if cell.on_hand + delta < cell.committed
    )
    if short:
        raise shortage_rejection(short, Reason.BELOW_COMMITTED, Reason.SEVERAL_BELOW_COMMITTED)


def _newest_holds(
    transaction: Transaction, short: Iterable[tuple[LevelCell, int]]
) -> list[ReservationRow]:
    """Choose held reservations to release, newest first, until every shortage is covered."""
    lacking = {(cell.item.sku, cell.location.name): lack for cell, lack in short}
    if not lacking:
        return []
    chosen = []
    for _, row in sorted(transaction.tables.reservations.rows.live.items(), reverse=True):
        if row.state == State.HELD and any(lacking.get(line[:2], 0) > 0 for line in row.lines):
            chosen.append(row)
            for sku, location, quantity in row.lines:
                if (sku, location) in lacking:
                    lacking[sku, location] -= quantity
    return chosen


@applies(DiscardCount)
def _discard_count(transaction: Transaction, operation: DiscardCount) -> None:
    ended = _end(transaction, _find(transaction, operation.count), CountState.DISCARDED)
    transaction.record(operation.kind, operation.about, subject=ended)


def _find(transaction: Transaction, number: int) -> CountRow:
    """Return an open stocktake, or reject the command."""
    row = transaction.tables.counts.get(number)
    if row is None:
        raise OperationRejected(*transaction.tables.counts.missing(number))
    if row.state != CountState.OPEN:
        applied = row.state == CountState.APPLIED
        reason = Reason.COUNT_APPLIED if applied else Reason.COUNT_DISCARDED
        raise OperationRejected(reason, number, row.version)
    return row


def _end(transaction: Transaction, row: CountRow, state: CountState) -> CountRow:
    """Close a stocktake, and return its row without the lines, for the ledger."""
    _change(transaction, row, state=state)
    return msgspec.structs.replace(row, version=transaction.seq, state=state, lines=())


def _change(transaction: Transaction, row: CountRow, **fields: Any) -> None:
    counts = transaction.tables.counts
    transaction.add_undo(counts.restore, row.id, row, counts.last)
    counts.put(msgspec.structs.replace(row, version=transaction.seq, **fields))
