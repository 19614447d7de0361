"""Quantities that outlive a change of their item's unit or scale.

Unit and scale change only while there is no stock, and so no open reservation. Three things can
still hold a quantity then: a reorder point, a line of an open stocktake, and a ledger entry that is
reversed later. Each is converted or rejected, from protocol 3 on.
"""

from __future__ import annotations

from collections.abc import Iterable
from zlib import crc32

from distinv.inventory.apply.transaction import Refusal, Transaction
from distinv.inventory.protocol.commands import PutItem
from distinv.inventory.protocol.history import Record
from distinv.inventory.protocol.outcomes import CountLineRow, CurrentVersion
from distinv.inventory.protocol.refusals import Reason
from distinv.inventory.state.cells import ItemCell

UNITS_SINCE = 3
"""The protocol since which these rules hold."""
_SCALES = 256
"""`CountLineRow.measure` has the scale in its lowest byte."""


def converted_reorder_point(
    transaction: Transaction, item: ItemCell, change: PutItem
) -> int | None:
    """The reorder point after a change of unit or scale; None if there is nothing to convert.

    Rounding down is exact: a whole number is at most 20.5 if and only if it is at most 20.
    """
    if item.threshold is None or transaction.protocol < UNITS_SINCE:
        return None
    if change.unit not in (None, item.unit) or change.scale is None:
        raise Refusal(Reason.UNIT_HAS_REORDER_POINT, item.sku, item.unit)
    point: int = item.threshold.reorder_point * 10**change.scale // 10**item.scale
    return min(point, transaction.limits.level_max)


def retire_unit(transaction: Transaction, item: ItemCell) -> None:
    """Note that the item's unit and scale end with this command, by a change or a deletion."""
    if transaction.protocol >= UNITS_SINCE:
        ledger = transaction.tables.ledger
        transaction.remember(ledger.drop_former_unit, item.sku)
        ledger.add_former_unit(item.sku, item.unit, item.scale, transaction.seq)


def check_reversible(transaction: Transaction, record: Record, items: Iterable[ItemCell]) -> None:
    """Reject the reversal if one of the items has had another unit or scale since it was moved."""
    moved: set[str] = set()
    put_after_moving: set[str] = set()
    for effect in record.effects:
        moved.update([line.sku for line in effect.lines])
        if effect.item is not None and effect.item.sku in moved:
            put_after_moving.add(effect.item.sku)
    ledger = transaction.tables.ledger
    for item in items:
        since = record.seq if item.sku in put_after_moving else record.seq + 1
        if item.version >= since and ledger.had_other_unit(item.sku, item.unit, item.scale, since):
            detail = CurrentVersion(item.version)
            raise Refusal(Reason.UNIT_CHANGED_SINCE, item.sku, record.seq, detail=detail)


def measure_of(transaction: Transaction, item: ItemCell) -> int:
    """The `CountLineRow.measure` of a line that is recorded now."""
    if transaction.protocol < UNITS_SINCE:
        return item.scale
    return item.scale + _SCALES * (1 + crc32(item.unit.encode()))


def check_counted_unit(transaction: Transaction, line: CountLineRow, item: ItemCell) -> None:
    """Reject the stocktake if the line was counted in another unit or scale."""
    if line.measure % _SCALES != item.scale:
        raise Refusal(Reason.SCALE_CHANGED, item.sku, detail=CurrentVersion(item.version))
    if line.measure >= _SCALES and line.measure != measure_of(transaction, item):
        raise Refusal(Reason.UNIT_CHANGED, item.sku, detail=CurrentVersion(item.version))
