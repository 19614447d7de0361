"""Stocktake operations.

Each counted quantity is compared with the stock that was on hand when the quantity was recorded,
and only the difference is applied. Sales, receipts and transfers between counting and applying are
therefore preserved, and the shop can stay open during a stocktake.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec

from distinv.inventory.apply.holds import release
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    check_overflow,
    shortage_rejection,
)
from distinv.inventory.apply.units import check_counted_unit, measure_of
from distinv.inventory.protocol.commands import ApplyCount, DiscardCount, OpenCount, RecordCount
from distinv.inventory.protocol.outcomes import (
    CountLineRow,
    CountRow,
    CountState,
    ReservationRow,
    ShortageRow,
    State,
)
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell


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


@applies(RecordCount)
def _record_count(transaction: Transaction, operation: RecordCount) -> None:
    row = _find(transaction, operation.count)
    counted: dict[str, int] = {}
    for line in operation.lines:  # The same SKU may be on two shelves.
        counted[line.sku] = counted.get(line.sku, 0) + line.quantity
    lines: dict[str, CountLineRow] = {}
    for sku, quantity in sorted(counted.items()):
        cell = transaction.tables.level(sku, row.location)
        lines[sku] = CountLineRow(sku, quantity, cell.on_hand, measure_of(transaction, cell.item))
    together = {line.sku: line for line in row.lines} | lines
    if len(together) > transaction.limits.lines_per_command:
        raise OperationRejected(Reason.COUNT_FULL, transaction.limits.lines_per_command)
    transaction.weight += len(together)
    _change(transaction, row, lines=tuple([together[sku] for sku in sorted(together)]))
    part = msgspec.structs.replace(row, version=transaction.seq, lines=tuple(lines.values()))
    transaction.record(operation.kind, operation.about, subject=part)


@applies(ApplyCount)
def _apply_count(transaction: Transaction, operation: ApplyCount) -> None:
    row = _find(transaction, operation.count)
    changes = [
        (transaction.tables.level(line.sku, row.location), line.counted - line.expected)
        for line in row.lines
    ]
    for line, (cell, _) in zip(row.lines, changes):
        check_counted_unit(transaction, line, cell.item)
    _check_committed(changes)
    short = [
        (cell, -delta - cell.available) for cell, delta in changes if cell.available + delta < 0
    ]
    if short and not operation.release_held:
        rows = tuple(
            ShortageRow(cell.item.sku, cell.location.name, cell.available + lack, cell.available)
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
    transaction.record(operation.kind, operation.about, shifts, ended)


def _check_committed(changes: Iterable[tuple[LevelCell, int]]) -> None:
    """Reject a stocktake that would reduce the stock below the committed quantity."""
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
