"""Reversals of transfers into a location that is not sellable, such as a truck.

A shortfall there lowers no stock for sale. If the goods have been unloaded, moving them back would
thus put them on sale twice. Like a reported transfer, the reversal therefore needs the stock.

The check is made when the command ends, because a later operation may reverse the arrival too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from distinv.inventory.apply.allowances import Allowance, Totals
from distinv.inventory.apply.transaction import Overdraft, Transaction, shortage_rejection
from distinv.inventory.protocol.history import Kind, Record
from distinv.inventory.protocol.outcomes import ShortageRow
from distinv.inventory.state.cells import LevelCell, LevelKey
from distinv.wire.versions import Since


def note_overdrafts(
    transaction: Transaction,
    allowance: Allowance,
    totals_after: Totals,
    changes: Collection[tuple[LevelCell, int]],
) -> None:
    """Note the unsellable levels that lack the units that a reversal is about to move back."""
    if transaction.protocol < Since.REPORTED_MOVES:
        return
    unsellable = [(cell, -delta) for cell, delta in changes if not cell.location.sellable]
    if not unsellable:
        return
    moved = _changes(allowance.record, Kind.TRANSFER, Kind.REVERSE)
    skus_with_source = {sku for (sku, _), delta in moved.items() if delta < 0}
    # A shortfall that the transfer has paid off may come back, with the last units to be reversed.
    restorable = -_changes(allowance.record, Kind.SHORTFALL)
    for line_id, units in allowance.left(totals_after).items():
        restorable[line_id.level] -= units
    overdrafts = []
    for cell, units in unsellable:
        is_destination = moved[cell.key] > 0 and cell.item.sku in skus_with_source
        restored = max(0, restorable[cell.key])
        if is_destination and units > cell.free + restored:
            shortage = ShortageRow(*cell.key, units, cell.free)
            shortfall_max = cell.shortfall + restored
            overdrafts.append(Overdraft(cell, shortfall_max, shortage, transaction.operation_index))
    transaction.overdrafts += tuple(overdrafts)


def check_overdrafts(transaction: Transaction) -> None:
    """Reject a command that has not made up for its overdrafts."""
    unpaid = [each for each in transaction.overdrafts if each.cell.shortfall > each.shortfall_max]
    if unpaid:
        transaction.operation_index = unpaid[0].operation_index
        raise shortage_rejection(tuple([each.shortage for each in unpaid]))


def _changes(record: Record, *kinds: Kind) -> Counter[LevelKey]:
    """Return the change of each level by a command's effects of these kinds."""
    changes: Counter[LevelKey] = Counter()
    for effect in record.effects:
        if effect.kind in kinds:
            for line in effect.lines:
                changes[line.sku, line.location] += line.delta
    return changes
