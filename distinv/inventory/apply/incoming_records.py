"""Changes the *records* of incoming goods, which are purchase orders and shipments.

Invariants:

1. A level's `incoming` is the sum of what its open records have outstanding.
2. An item's stock at `TRANSIT` is the sum of its levels' `in_transit`.
3. A record changes before the movement that belongs to it, so each ledger line has the new figures.
"""

from collections import Counter
from collections.abc import Container, Iterable, Mapping

from msgspec.structs import replace

from distinv.inventory.apply.amounts import check_within
from distinv.inventory.apply.kits import check_no_kit
from distinv.inventory.apply.transaction import OperationRejected, Transaction, on_hand_shifts
from distinv.inventory.protocol.commands import NO_METADATA, Kind, Metadata
from distinv.inventory.protocol.incoming import (
    NO_LINE,
    Figure,
    IncomingChange,
    IncomingLineRow,
    IncomingRow,
    IncomingState,
    IncomingUnits,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.ownership import is_partition
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell

_COPIED_LINES_PER_WEIGHT = 200
"""Copying this many lines of a record costs about as much as booking one."""
_LOGGED_LINES_PER_WEIGHT = 10
"""So does writing this many to the ledger."""


def new_record(transaction: Transaction, reference: str, location: str) -> IncomingRow:
    return IncomingRow(
        reference,
        IncomingState.OPEN,
        location,
        lines={},
        created_us=transaction.time_us,
        created_seq=transaction.seq,
        version=transaction.seq,
    )


def find_record(transaction: Transaction, reference: str) -> IncomingRow:
    row = transaction.tables.incoming.get(reference)
    if row is None:
        raise OperationRejected(Reason.NO_INCOMING, reference)
    return row


def state_of(lines: Mapping[str, IncomingLineRow]) -> IncomingState:
    if any(line.left > 0 for line in lines.values()):
        return IncomingState.OPEN
    has_received = any(line.received for line in lines.values())
    if has_received and not any(line.removed for line in lines.values()):
        return IncomingState.RECEIVED
    return IncomingState.CLOSED


def add_to_record(
    transaction: Transaction,
    before: IncomingRow,
    figure: Figure,
    units: Mapping[str, int],
    booked: Container[LevelCell] = (),
) -> None:
    """Add signed units to one figure of a record. The `booked` levels get a ledger line next."""
    changed = {}
    for sku, delta in units.items():
        line = before.lines.get(sku, NO_LINE)
        total = getattr(line, figure) + delta
        if not 0 <= total <= transaction.limits.level_max:
            raise OperationRejected(Reason.RECORD_CHANGED, before.reference)
        changed[sku] = replace(line, **{figure: total})
    if before.is_shipment:
        _check_in_transit(before, figure, units)
    lines = before.lines | changed
    _check_length(transaction, len(lines))
    is_closed_order = before.state == IncomingState.CLOSED and not before.is_shipment
    state = before.state if is_closed_order else state_of(lines)
    row = replace(before, state=state, lines=lines, version=transaction.seq)
    cells = _store(transaction, before, row, changed)
    # An archive forgets a finished record, so the next command that changes it repeats all lines.
    is_whole = not before.lines or before.was_finished_before(transaction.seq)
    logged = row if is_whole else replace(row, lines=changed)
    shifts = on_hand_shifts([(cell, 0) for cell in cells if cell not in booked])
    subject = IncomingChange(logged, is_whole, figure, dict(units))
    transaction.record(Kind.REVISE_INCOMING, NO_METADATA, shifts, subject)


def _check_in_transit(shipment: IncomingRow, figure: Figure, units: Mapping[str, int]) -> None:
    """Reject a change that takes more out of transit than this shipment has there."""
    leaving = {}
    in_transit = {}
    for sku, delta in units.items():
        leaving[sku, shipment.location] = -delta if figure == "expected" else delta
        in_transit[sku, shipment.location] = shipment.outstanding(sku)
    check_within(leaving, in_transit, Reason.TOO_FEW_IN_TRANSIT, shipment.reference)


def replace_record(
    transaction: Transaction, before: IncomingRow, row: IncomingRow, kind: Kind, about: Metadata
) -> None:
    """Replace a whole record, and record that as the effect of the operation."""
    row = replace(row, version=transaction.seq)
    cells = _store(transaction, before, row, before.lines | row.lines)
    shifts = on_hand_shifts([(cell, 0) for cell in cells])
    transaction.record(kind, about, shifts, IncomingChange(row, is_whole=True))
    transaction.weight += len(row.lines) // _LOGGED_LINES_PER_WEIGHT


def _store(
    transaction: Transaction, before: IncomingRow, row: IncomingRow, skus: Iterable[str]
) -> list[LevelCell]:
    """Store a record, in which only these SKUs have changed. Return the levels that follow."""
    tables = transaction.tables
    table = tables.incoming
    deltas: Counter[LevelKey] = Counter()
    for sku in skus:
        deltas[sku, before.location] -= before.outstanding(sku)
        deltas[sku, row.location] += row.outstanding(sku)
    tables.preload_levels(key for key, delta in deltas.items() if delta)
    changes = {tables.level(*key): delta for key, delta in deltas.items() if delta}
    for cell, delta in changes.items():
        check_no_kit(cell.item)
        if cell.incoming + delta > transaction.limits.level_max:
            raise OperationRejected(Reason.LEVEL_OVERFLOW, *cell.key)
        transaction.add_undo(table.put_level, cell, IncomingUnits(cell.incoming, cell.in_transit))
        in_transit = cell.in_transit + delta if row.is_shipment else cell.in_transit
        table.put_level(cell, IncomingUnits(cell.incoming + delta, in_transit))
    transaction.add_undo(table.put, row.reference, table.stored(row.reference))
    table.put(row.reference, row)
    transaction.weight += len(row.lines) // _COPIED_LINES_PER_WEIGHT
    return list(changes)


def check_room(transaction: Transaction, reference: str, lines: int) -> None:
    """Reject a record with this many lines if it, or all open records together, are too long."""
    table = transaction.tables.incoming
    _check_length(transaction, lines)
    added = lines
    if reference in table.open:
        added -= len(table.open[reference].lines)
    if added > 0 and table.open_lines + added > transaction.limits.reservations_max:
        raise OperationRejected(Reason.INCOMING_FULL, table.open_lines)


def _check_length(transaction: Transaction, lines: int) -> None:
    if lines > transaction.limits.lines_per_command:
        raise OperationRejected(Reason.TOO_MANY_LINES, transaction.limits.lines_per_command, lines)


def check_no_partition(transaction: Transaction) -> None:
    record = transaction.tables.layout_record()
    if record is not None and is_partition(record.row(), transaction.tables.sorted_skus()):
        raise OperationRejected(Reason.INCOMING_IN_PARTITION)
