"""The steps of recording and applying a stocktake that `stocktake` shares with `migrations`.

Released logs replay through these functions. To change a rule, give the old protocols a copy first.
"""

from bisect import insort
from collections.abc import Callable, Iterable, Iterator
from operator import attrgetter

from msgspec.structs import replace

from distinv._util.long_work.signs_of_life import reporting_work
from distinv.inventory.apply import stocktake_rows
from distinv.inventory.apply.amounts import Amounts
from distinv.inventory.apply.holds import release
from distinv.inventory.apply.timeline import Count
from distinv.inventory.apply.transaction import (
    WEIGHT_FACTOR,
    OperationRejected,
    Transaction,
    check_overflow,
    first_shortage_rejection,
    shortage_rejection,
    shortages,
)
from distinv.inventory.apply.units import check_counted_unit, has_same_unit
from distinv.inventory.protocol.commands import (
    AddToCount,
    AnyApplyCount,
    ApplyCount,
    RecordCount,
)
from distinv.inventory.protocol.outcomes import (
    CountLineRow,
    CountRow,
    CountState,
    CurrentVersion,
    ReservationRow,
    State,
)
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell

type Variances = list[tuple[LevelCell, int]]
"""The change that a stocktake makes to each level."""

# --- recording --------------------------------------------------------------------------------


def record_lines(
    transaction: Transaction,
    operation: RecordCount | AddToCount,
    new_line: Callable[[LevelCell, int], CountLineRow],
    date_sum: Callable[[LevelCell, CountLineRow, int], CountLineRow] | None = None,
) -> None:
    """Put counted quantities into a stocktake.

    `new_line` compares a quantity with its level. `date_sum` may give another time to a line after
    a shelf with the given quantity has been added to it.
    """
    row = stocktake_rows.find_open(transaction, operation.count)
    counted: dict[str, int] = {}
    for line in operation.lines:  # The same SKU may be on two shelves.
        counted[line.sku] = counted.get(line.sku, 0) + line.quantity
    indexes = stocktake_rows.indexes_of(row, counted)
    old_lines = {row.lines[index].sku: row.lines[index] for index in indexes}
    new_lines: dict[str, CountLineRow] = {}
    transaction.tables.preload(counted, row.location)
    for sku in reporting_work(sorted(counted)):
        quantity = counted[sku]
        cell = transaction.tables.level(sku, row.location)
        if isinstance(operation, AddToCount) and sku in old_lines:
            summed = _with_units_added(transaction, old_lines[sku], cell, quantity)
            new_lines[sku] = date_sum(cell, summed, quantity) if date_sum else summed
        else:
            new_lines[sku] = new_line(cell, quantity)
    lines = list(row.lines)
    for index in indexes:
        lines[index] = new_lines[lines[index].sku]
    for sku, new in new_lines.items():
        if sku not in old_lines:
            insort(lines, new, key=attrgetter("sku"))
    if len(lines) > transaction.limits.lines_per_command:
        raise OperationRejected(Reason.COUNT_FULL, transaction.limits.lines_per_command)
    transaction.weight += len(lines)
    stocktake_rows.change(transaction, row, lines=tuple(lines))
    stocktake_rows.record_changed_lines(
        transaction, operation.kind, operation.about, row, new_lines.values()
    )


def _with_units_added(
    transaction: Transaction, line: CountLineRow, cell: LevelCell, quantity: int
) -> CountLineRow:
    """Add the units on another shelf to a line, which keeps its time and expected quantity."""
    check_counted_unit(line, cell.item)
    if line.superseded:
        raise OperationRejected(Reason.LINE_SUPERSEDED, line.sku)
    if line.counted + quantity > transaction.limits.level_max:
        raise OperationRejected(Reason.LEVEL_OVERFLOW, line.sku, cell.location.name)
    return replace(line, counted=line.counted + quantity)


# --- applying ---------------------------------------------------------------------------------


def find_reviewed(transaction: Transaction, operation: AnyApplyCount) -> CountRow:
    """Return the stocktake to apply. Reject the command if it has changed since its review."""
    row = stocktake_rows.find_open(transaction, operation.count)
    reviewed = None if isinstance(operation, ApplyCount) else operation.if_version
    if reviewed is not None and reviewed != row.version:
        values = row.id, row.version, reviewed
        raise OperationRejected(Reason.COUNT_VERSION, *values, detail=CurrentVersion(row.version))
    return row


def valid_lines(transaction: Transaction, row: CountRow) -> dict[LevelCell, CountLineRow]:
    """Return the lines that are not superseded. Reject the command if a unit has changed."""
    skus = [line.sku for line in row.lines if not line.superseded]
    transaction.tables.preload(skus, row.location)
    level = transaction.tables.level
    lines = {level(line.sku, row.location): line for line in row.lines if not line.superseded}
    for cell, line in reporting_work(lines.items()):
        check_counted_unit(line, cell.item)
    return lines


def variances_of(lines: dict[LevelCell, CountLineRow]) -> Variances:
    return [(cell, line.counted - line.expected) for cell, line in lines.items()]


def check_not_outdated(variances: Variances) -> None:
    """Reject a stocktake that would make a level negative, because more has left than it found.

    A level with committed units is left to `free_missing_units`, whose rejection names them.
    """
    losses = [(cell, -variance) for cell, variance in variances if not cell.committed]
    short = shortages(losses, lambda cell: cell.on_hand)
    if short:
        raise first_shortage_rejection(Reason.COUNT_OUTDATED, short)


def free_missing_units(
    transaction: Transaction, operation: AnyApplyCount, variances: Variances
) -> None:
    """Make sure that no reservation holds units that the stocktake removes, or reject the command.

    Held reservations are released if the operation allows that. Committed ones never are.
    """
    losses = [(cell, -variance) for cell, variance in variances]
    below_committed = shortages(losses, lambda cell: cell.on_hand - cell.committed)
    if below_committed:
        raise shortage_rejection(
            below_committed, Reason.BELOW_COMMITTED, Reason.SEVERAL_BELOW_COMMITTED
        )
    short = shortages(losses, lambda cell: cell.free)
    if short and not operation.release_held:
        raise shortage_rejection(short)
    for cell, variance in variances:
        check_overflow(transaction, cell, variance)
    lacking = {(row.sku, row.location): row.requested - row.available for row in short}
    holds = _newest_holds(transaction, lacking)
    released_lines = sum([len(hold.lines) for hold in holds])
    if transaction.weight + released_lines > WEIGHT_FACTOR * transaction.limits.lines_per_command:
        raise OperationRejected(Reason.RELEASES_TOO_MUCH, released_lines)
    for hold in holds:
        release(transaction, hold, operation.about)


def _newest_holds(transaction: Transaction, lacking: Amounts) -> list[ReservationRow]:
    """Choose held reservations to release, newest first, until they cover the `lacking` units."""
    if not lacking:
        return []
    uncovered = dict(lacking)
    chosen = []
    for _, row in sorted(transaction.tables.reservations.rows.live.items(), reverse=True):
        if row.state != State.HELD:
            continue
        helps = any(uncovered.get((sku, location), 0) > 0 for sku, location, _ in row.lines)
        if not helps:
            continue
        chosen.append(row)
        for sku, location, quantity in row.lines:
            if (sku, location) in uncovered:
                uncovered[sku, location] -= quantity
    return chosen


def close_as_applied(transaction: Transaction, row: CountRow) -> CountRow:
    """Close a stocktake. Return the effect's subject, which reports the superseded lines."""
    closed = stocktake_rows.close(transaction, row, CountState.APPLIED)
    return replace(closed, lines=tuple([line for line in row.lines if line.superseded]))


def comparable_lines(
    transaction: Transaction, location: str, lines: Iterable[CountLineRow]
) -> Iterator[tuple[LevelCell, CountLineRow]]:
    """Yield the lines that can be placed in the history of their level, each with that level."""
    tables = transaction.tables
    # Since a line was counted, its location or item may have been deleted, or its unit changed.
    if tables.find_location(location) is None:
        return
    for line in reporting_work(lines):
        if not line.seq:
            continue  # A line of protocol 2 has no seq or time.
        item = tables.find_item(line.sku)
        if item is None:
            continue
        last = tables.last_counts.get((line.sku, location))
        if last is not None and Count.of_line(line).is_tied_with(Count.of_last(last)):
            continue  # Protocol 3 did not record the order of the counts within one command.
        if has_same_unit(line, item):
            yield tables.level(line.sku, location), line
