"""Stocktake operations.

Each counted quantity is compared with the stock at the time of the count, and only the difference
is applied, so the shop can stay open. `counting` keeps that difference current until then.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from msgspec.structs import replace

from distinv.inventory.apply import counting, protocol_3
from distinv.inventory.apply.holds import release
from distinv.inventory.apply.late import Timing, count_time
from distinv.inventory.apply.timeline import Count, Timeline
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    check_overflow,
    shortage_rejection,
    shortages,
)
from distinv.inventory.apply.units import (
    check_counted_unit,
    has_same_unit,
    measure_of,
    step_of,
    with_step,
)
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    AddToCount,
    ApplyCount,
    ApplyCountIfUnchanged,
    DiscardCount,
    Kind,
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
            new = CountLineRow(sku, quantity, cell.on_hand, measure, *moment)
            if transaction.protocol >= Since.ONE_COUNT_RULE:
                new = replace(new, measure=with_step(measure, len(transaction.effects) + 1))
                lines[sku] = counting.compared(transaction, cell, new)
            else:
                lines[sku] = replace(new, superseded=timing.is_counted(cell))
    together = recorded | lines
    if len(together) > transaction.limits.lines_per_command:
        raise OperationRejected(Reason.COUNT_FULL, transaction.limits.lines_per_command)
    transaction.weight += len(together)
    _change(transaction, row, lines=tuple([together[sku] for sku in sorted(together)]))
    part = replace(row, version=transaction.seq, lines=tuple(lines.values()))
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
    return replace(line, counted=line.counted + quantity)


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
    part = replace(row, version=transaction.seq, lines=removed)
    transaction.record(operation.kind, operation.about, subject=part)


def _apply_count(transaction: Transaction, operation: ApplyCount | ApplyCountIfUnchanged) -> None:
    row = _find(transaction, operation.count)
    if isinstance(operation, ApplyCountIfUnchanged) and operation.if_version != row.version:
        values = row.id, row.version, operation.if_version
        raise OperationRejected(Reason.COUNT_VERSION, *values, detail=CurrentVersion(row.version))
    if transaction.protocol >= Since.ONE_COUNT_RULE:
        row = _with_old_lines_revised(transaction, row)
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
    subject = replace(ended, lines=superseded)
    if transaction.protocol < Since.ONE_COUNT_RULE:
        transaction.record(operation.kind, operation.about, shifts, subject)
        protocol_3.settle(transaction, applied)
        return
    # A superseded line applies if its successor is reversed.
    applied.update(_comparable(transaction, row.location, superseded))
    results = {cell: _change_of(transaction, cell, line) for cell, line in applied.items()}
    shifts = [(cell, change.delta, 0, 0) for cell, change in results.items()]
    transaction.record(operation.kind, operation.about, shifts, subject)
    transaction.annotate(counting.store_counts(transaction, results))
    counting.update_open_lines(transaction, results)


applies(ApplyCount)(_apply_count)
applies(ApplyCountIfUnchanged)(_apply_count)


def _with_old_lines_revised(transaction: Transaction, row: CountRow) -> CountRow:
    """Compare the back-dated and superseded lines of protocol 3, which ignored their times."""
    old, revised = [line for line in row.lines if not step_of(line)], {}
    for cell, line in _comparable(transaction, row.location, old):
        entered = None if line.superseded else Timeline.of(transaction).booking(line.seq)
        is_right = entered and entered.record.time_us == line.time_us
        if not is_right and (new := counting.compared(transaction, cell, line)) != line:
            revised[line.sku] = new
    if revised:
        _change(transaction, row, lines=tuple([revised.get(each.sku, each) for each in row.lines]))
        part = replace(row, version=transaction.seq, lines=tuple(revised.values()))
        transaction.record(Kind.REVISE_COUNT, NO_METADATA, subject=part)
    return _find(transaction, row.id)


def _comparable(
    transaction: Transaction, location: str, lines: Iterable[CountLineRow]
) -> Iterator[tuple[LevelCell, CountLineRow]]:
    """Yield the lines that have a moment of their own, and whose level exists in the same unit."""
    tables = transaction.tables
    for line in lines if tables.find_location(location) else ():
        if line.seq and (item := tables.find_item(line.sku)):
            last = tables.last_counts.get((line.sku, location))
            is_tied = last and Count.of_line(line, 0)[:3] == counting.count_of(last)[:3]
            if not is_tied and has_same_unit(transaction, line, item):
                yield tables.level(line.sku, location), line


def _change_of(transaction: Transaction, cell: LevelCell, line: CountLineRow) -> counting.Change:
    count = Count.of_line(line, transaction.seq)
    delta = None if line.superseded else line.counted - line.expected
    return counting.counted(transaction, cell, count, delta)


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
    return replace(row, version=transaction.seq, state=state, lines=())


def _change(transaction: Transaction, row: CountRow, **fields: Any) -> None:
    counts = transaction.tables.counts
    transaction.add_undo(counts.restore, row.id, row, counts.last)
    counts.put(replace(row, version=transaction.seq, **fields))
