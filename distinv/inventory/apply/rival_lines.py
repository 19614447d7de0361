"""The rule against counting one level in two open stocktakes, from protocol 11 on.

Only the later of two counts applies. If two people count 11 and 7 mugs on different shelves, each
in a stocktake of their own, the stock would therefore become 7.

Invariant: a stocktake gets no entry for a level while another open one has a line for it that is
not superseded, and was entered less than 24 hours ago. An older line has probably been abandoned,
so a new count may supersede it.
"""

from typing import NamedTuple

from distinv._util.long_work.signs_of_life import reporting_work
from distinv.inventory.apply.stocktake_rows import find_open, indexes_of
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.protocol.commands import AddToCount, RecordCount
from distinv.inventory.protocol.outcomes import CountLineRow
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.protocol.rules import ABANDONED_AFTER_US


class _Rival(NamedTuple):
    """A line of another stocktake. The fields are in sort order."""

    seq: int
    counted_us: int
    """The time of its last part, which may be back-dated."""
    sku: str
    stocktake: int


def check_no_rival(transaction: Transaction, operation: RecordCount | AddToCount) -> None:
    """Reject an entry that would break the invariant, and name the other stocktake."""
    own = find_open(transaction, operation.count)
    skus = dict.fromkeys([line.sku for line in operation.lines])
    rivals = []
    for row in reporting_work(transaction.tables.counts.live.values()):
        if row.location == own.location and row.id != own.id:
            lines = [row.lines[index] for index in indexes_of(row, skus)]
            rivals += [_rival_of(line, row.id) for line in lines if not line.superseded]
    if not rivals:
        return
    newest = max(rivals)  # Log time never decreases, so the other lines are at least as old.
    if transaction.time_us - _entered_us(transaction, newest) < ABANDONED_AFTER_US:
        raise OperationRejected(Reason.COUNTED_ELSEWHERE, newest.sku, newest.stocktake)


def _rival_of(line: CountLineRow, stocktake: int) -> _Rival:
    counted_us = line.parts.last.time_us if line.parts else line.time_us
    return _Rival(line.newest_seq, counted_us, line.sku, stocktake)


def _entered_us(transaction: Transaction, rival: _Rival) -> int:
    """Return when a line was entered, or when it was counted if its command is archived or lost."""
    if rival.seq == transaction.seq:
        return transaction.time_us
    return transaction.tables.ledger.time_of(rival.seq) or rival.counted_us
