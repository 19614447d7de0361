"""Stocktake lines that were counted in parts, such as shelves or single scans.

A line has one time, but its parts have several. If goods moved between them, the line is
*uncertain*. For example, 3 of 5 bowls are scanned, one is sold, and then one more is scanned. The
shop has 3 bowls if the customer took a scanned one, and otherwise 4.

Invariant: no uncertain line is applied. The caller must count it again, or state the *side* on
which the goods moved. If that is among the parts that were already counted, the sum is the stock at
the time of the first part. Otherwise, it is the stock at the time of the last. Adding a part is
never rejected for any of this.
"""

from msgspec.structs import astuple, replace

from distinv._util.long_work.signs_of_life import reporting_work
from distinv.inventory.apply import between_parts, counting, stocktake_rows
from distinv.inventory.apply.timeline import Timeline
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.apply.units import check_counted_unit, measure_of, step_of, with_step
from distinv.inventory.protocol.commands import NO_METADATA, ApplyCountWithSides, Kind
from distinv.inventory.protocol.outcomes import CountLineRow, CountParts, CountRow, PartTime
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell

_NAMED_LINES_MAX = 20
"""A rejection names this many uncertain lines, so that it fits into a session's result."""

# --- adding a part ----------------------------------------------------------------------------


def with_part(
    transaction: Transaction, time: PartTime, cell: LevelCell, line: CountLineRow, quantity: int
) -> CountLineRow:
    """Note the time of a part, whose `quantity` has already been added to the line."""
    if not line.seq:
        return line  # A line of protocol 2 has no seq or time.
    own = _time_of(line)
    parts = line.parts or CountParts(earliest=own, first=own, last=own)
    is_back_dated = time.time_us < transaction.time_us
    if is_back_dated and parts.earliest.time_us == parts.last.time_us == time.time_us:
        return line  # The figures of one count sheet were all true at the same time.
    parts = _extended(parts, time, is_empty=not quantity, were_empty=line.counted == quantity)
    measured = between_parts.measured(transaction, cell, parts)
    is_unmoved = cell.chain < line.seq and cell.net == line.expected
    # After an archive or in a huge command, the level itself can still show that nothing has moved.
    if measured.is_unknown and is_unmoved and time.time_us >= line.time_us:
        measured = parts
    return _at_first_part(transaction, cell, line, measured)


def _extended(parts: CountParts, time: PartTime, *, is_empty: bool, were_empty: bool) -> CountParts:
    """Add the time of a new part. `were_empty` says whether the other parts have no units."""
    first = parts.first
    if were_empty:
        first = max(first, time, key=astuple)
    if not is_empty:
        first = min(first, time, key=astuple)
    earliest = min(parts.earliest, time, key=astuple)
    return replace(parts, earliest=earliest, first=first, last=max(parts.last, time, key=astuple))


def _at_first_part(
    transaction: Transaction, cell: LevelCell, line: CountLineRow, parts: CountParts
) -> CountLineRow:
    """Give a line the time of its first part, unless the stock then is unknown or superseded."""
    line = replace(line, parts=parts)
    with Timeline.optional(transaction) as timeline:
        if timeline.is_exhausted and parts.first.time_us < transaction.time_us:
            return _without_new_time(line, parts)
        try:
            dated = _dated(transaction, cell, line, parts.first)
        except OperationRejected:
            return _without_new_time(line, parts)
    return line if dated.superseded else dated


def _without_new_time(line: CountLineRow, parts: CountParts) -> CountLineRow:
    """Return a line that cannot be compared with the stock at the time of its first part."""
    if astuple(_time_of(line)) >= astuple(parts.first):
        return line
    # The line keeps the time of an empty shelf, so it would subtract the sales since then twice.
    return replace(line, parts=between_parts.with_unknown_movements(parts))


def _time_of(line: CountLineRow) -> PartTime:
    return PartTime(line.time_us, line.seq, step_of(line))


def _dated(
    transaction: Transaction, cell: LevelCell, line: CountLineRow, time: PartTime
) -> CountLineRow:
    """Compare a line with the stock at the time of one of its parts."""
    if time == _time_of(line):
        return line
    has_moved_in_command = cell.chain == transaction.seq == time.seq
    # `compared` would take every movement of this command to precede the part.
    if has_moved_in_command and not between_parts.is_being_recorded(transaction, time):
        raise OperationRejected(Reason.HISTORY_UNCERTAIN, *cell.key)
    measure = with_step(measure_of(cell.item), time.step)
    line = replace(line, measure=measure, seq=time.seq, time_us=time.time_us)
    return counting.compared(transaction, cell, line)


# --- applying ---------------------------------------------------------------------------------


def with_sides(transaction: Transaction, row: CountRow, operation: ApplyCountWithSides) -> CountRow:
    """Date the uncertain lines by the sides that the caller states, which makes them certain."""
    lines = {line.sku: line for line in row.lines}
    on_counted_side = frozenset(operation.counted)
    decided = []
    for sku in reporting_work(sorted(on_counted_side.union(operation.uncounted))):
        if sku not in lines:
            raise OperationRejected(Reason.NOT_COUNTED, row.id, sku)
        line = lines[sku]
        if line.parts is None or not line.is_uncertain:
            continue
        cell = transaction.tables.level(sku, row.location)
        check_counted_unit(line, cell.item)
        time = line.parts.first if sku in on_counted_side else line.parts.last
        lines[sku] = _dated(transaction, cell, replace(line, parts=None), time)
        decided.append(lines[sku])
    if not decided:
        return row
    stocktake_rows.change(transaction, row, lines=tuple(lines.values()))
    stocktake_rows.record_changed_lines(transaction, Kind.REVISE_COUNT, NO_METADATA, row, decided)
    return stocktake_rows.find_open(transaction, row.id)


def check_certain(row: CountRow) -> None:
    """Reject a stocktake that has uncertain lines, and name them."""
    skus = [line.sku for line in row.lines if line.is_uncertain]
    if not skus:
        return
    names = ", ".join(skus[:_NAMED_LINES_MAX])
    if len(skus) > _NAMED_LINES_MAX:
        names += ", ..."
    raise OperationRejected(Reason.COUNT_UNCERTAIN, row.id, len(skus), names)
