"""Stocktakes that were open during the upgrade to protocol 4.

Needed by: open stocktakes with lines that were recorded under protocols 1 to 3.
"""

from distinv.inventory.apply import counting, stocktake_rows, stocktake_steps
from distinv.inventory.apply.timeline import Timeline
from distinv.inventory.apply.transaction import (
    Transaction,
)
from distinv.inventory.apply.units import step_of
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    Kind,
)
from distinv.inventory.protocol.outcomes import CountLineRow, CountRow


def with_old_lines_compared(transaction: Transaction, row: CountRow) -> CountRow:
    """Bring the lines that were recorded before an upgrade to protocol 4 under the current rule.

    Protocol 3 compared a line with the stock when it was entered, and not when it was counted.
    """
    old_lines = [line for line in row.lines if not step_of(line)]  # Protocol 4 added the step.
    revised: dict[str, CountLineRow] = {}
    for cell, line in stocktake_steps.comparable_lines(transaction, row.location, old_lines):
        if not line.superseded and _was_entered_when_counted(transaction, line):
            continue  # Both rules agree about such a line.
        compared = counting.compared(transaction, cell, line)
        if compared != line:
            revised[line.sku] = compared
    if not revised:
        return row
    lines = tuple([revised.get(line.sku, line) for line in row.lines])
    stocktake_rows.change(transaction, row, lines=lines)
    stocktake_rows.record_changed_lines(
        transaction, Kind.REVISE_COUNT, NO_METADATA, row, revised.values()
    )
    return stocktake_rows.find_open(transaction, row.id)


def _was_entered_when_counted(transaction: Transaction, line: CountLineRow) -> bool:
    """Return whether the ledger shows that a line was not back-dated."""
    booking = Timeline.of(transaction).booking(line.seq)
    return booking is not None and booking.record.time_us == line.time_us
