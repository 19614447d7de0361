"""Adding a shelf to a stocktake line, which then keeps only the time of its earliest shelf.

Needed by: log entries of protocols 5 to 9.
"""

from collections.abc import Callable

from distinv.inventory.apply import stocktake_steps
from distinv.inventory.apply.timeline import Timeline
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.protocol.commands import AddToCount, RecordCount
from distinv.inventory.protocol.outcomes import CountLineRow
from distinv.inventory.state.cells import LevelCell


def record_lines(
    transaction: Transaction,
    operation: RecordCount | AddToCount,
    time_us: int,
    new_line: Callable[[LevelCell, int], CountLineRow],
) -> None:
    """Record lines that were counted at `time_us`.

    An earlier shelf leaves a line's time alone if the stock then is unknown, or if a newer figure
    has replaced it, because the later shelves would be lost too.
    """

    def date_sum(cell: LevelCell, line: CountLineRow, _: int) -> CountLineRow:
        if not line.seq or time_us >= line.time_us:  # A line of protocol 2 has no seq or time.
            return line
        with Timeline.optional(transaction) as timeline:
            if timeline.is_exhausted:
                return line
            try:
                earlier = new_line(cell, line.counted)
            except OperationRejected:
                return line
        return line if earlier.superseded else earlier

    stocktake_steps.record_lines(transaction, operation, new_line, date_sum)
