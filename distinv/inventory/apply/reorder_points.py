"""Sets and removes reorder points.

The point of a whole item is its *threshold*, which raises signals. A *rule* has the point of one
location, or the terms for the quantity to order, and only `list_reorders` reads it.
"""

from distinv.inventory.apply.incoming_records import check_no_partition
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    weigh_all_locations,
)
from distinv.inventory.protocol.commands import Kind, Metadata, SetReorderRule, SetThresholds
from distinv.inventory.protocol.incoming import ALL_LOCATIONS, ReorderRule
from distinv.inventory.protocol.outcomes import ThresholdRow
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import COUNT_MAX, ItemCell

_REMOVED = -1
"""The reorder point that stands for none in a `ThresholdRow`."""


@applies(SetThresholds)
def _set_thresholds(transaction: Transaction, operation: SetThresholds) -> None:
    cell = transaction.tables.item(operation.sku)
    if operation.reorder_point is not None and cell.components:
        raise OperationRejected(Reason.KIT_WITH_REORDER_POINT, cell.sku)
    set_threshold(transaction, cell, operation.reorder_point)
    point = _REMOVED if operation.reorder_point is None else operation.reorder_point
    if cell.threshold is None:
        # Only an item with a reorder point has a running total, so add up the levels.
        available = transaction.tables.sellable(cell.sku)
    else:
        available = transaction.tables.thresholds.available(cell.threshold)
    weigh_all_locations(transaction)
    subject = ThresholdRow(cell.sku, point, min(available, COUNT_MAX))
    transaction.record(operation.kind, operation.about, subject=subject)
    if operation.reorder_point is None and transaction.tables.rules.get((cell.sku, ALL_LOCATIONS)):
        _put_rule(transaction, ReorderRule(cell.sku, ALL_LOCATIONS, point=None), operation.about)


@applies(SetReorderRule)
def _set_reorder_rule(transaction: Transaction, operation: SetReorderRule) -> None:
    check_no_partition(transaction)
    sku = operation.sku
    if operation.location is None:
        _set_thresholds(transaction, SetThresholds(sku, operation.point, operation.about))
    else:
        item = transaction.tables.level(sku, operation.location).item
        if item.components and operation.point is not None:
            raise OperationRejected(Reason.KIT_WITH_REORDER_POINT, sku)
    key = sku, operation.location or ALL_LOCATIONS
    before = transaction.tables.rules.get(key) or ReorderRule(*key, point=None)
    up_to = before.up_to if operation.up_to is None else operation.up_to
    rule = ReorderRule(*key, operation.point, up_to, operation.multiple or before.multiple)
    _put_rule(transaction, rule, operation.about)


def _put_rule(transaction: Transaction, rule: ReorderRule, about: Metadata) -> None:
    rules = transaction.tables.rules
    key = rule.sku, rule.location
    transaction.add_undo(rules.put, key, rules.get(key))
    rules.put(key, None if rule.point is None else rule)
    transaction.record(Kind.SET_REORDER_RULE, about, subject=rule)


def set_threshold(transaction: Transaction, cell: ItemCell, reorder_point: int | None) -> None:
    """Set an item's reorder point, or remove it if `reorder_point` is None."""
    before = cell.threshold
    if before is None and reorder_point is None:
        return
    transaction.add_undo(setattr, cell, "threshold", before)
    thresholds = transaction.tables.thresholds
    if reorder_point is None:
        thresholds.change(cell.sku, _REMOVED, before)
        cell.threshold = None
    else:
        cell.threshold = thresholds.change(cell.sku, reorder_point, before)
