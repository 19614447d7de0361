"""List the lines of planned orders with their times, for the checks in `timing.included`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from distinv.files.orders.ledger import BookedOrders
from distinv.files.orders.order import PLANNED_SEQ, FileOrder, OrderPlan, TakeBack, earliest_time
from distinv.files.timing.included import TimedLine, dated_lines


def dated_order_lines(
    planned: Iterable[tuple[FileOrder, OrderPlan]], plain_sales: Iterable[FileOrder]
) -> Iterator[TimedLine]:
    """Yield the sales and returns that will be booked with a time."""
    for _, plan in planned:
        yield from dated_lines(plan.sale, earliest_time(plan.sale))
        for back in plan.back:
            if back.row and (time_us := back.row.about.occurred_at_us):
                yield TimedLine(back.row.line, (back.sku, back.location), time_us)
    for order in plain_sales:
        rows = order.rows["sold"]
        yield from dated_lines(rows, earliest_time(rows))


def undated_returns(
    planned: Sequence[tuple[FileOrder, OrderPlan]], ledger: BookedOrders
) -> list[TimedLine]:
    """Return the returns that will be booked as of now, if their sales have an earlier time."""
    new_sales_us = {order.reference: earliest_time(plan.sale) for order, plan in planned}
    lines = []
    for order, plan in planned:
        by_status = {row.sku: row for row in order.of("returned")}
        for back in plan.back:
            if not _is_undated_return(back):
                continue
            row = back.row or by_status[back.sku]
            sale = order.sale_of(row) or order.reference
            if back.seq == PLANNED_SEQ:
                sold_us = new_sales_us.get(sale)
            else:
                sold_us = back.sold_us or _first_sale_us(ledger, sale)
            if sold_us:
                lines.append(TimedLine(row.line, (back.sku, back.location), sold_us))
    return lines


def cancellations(
    planned: Sequence[tuple[FileOrder, OrderPlan]], ledger: BookedOrders
) -> list[TimedLine]:
    """Return the lines that cancel or reduce a booked sale, each with the time of that sale."""
    lines = []
    for order, plan in planned:
        corrections = [back for back in plan.back if back.is_correction and back.seq != PLANNED_SEQ]
        if not corrections:
            continue
        line_of = {row.sku: row.line for row in order.of("sold", "cancelled")}
        first_line = order.lines[0]  # A changed order may no longer list the item.
        for back in corrections:
            if sold_us := back.sold_us or _first_sale_us(ledger, order.reference):
                line = line_of.get(back.sku, first_line)
                lines.append(TimedLine(line, (back.sku, back.location), sold_us))
    return lines


def _is_undated_return(back: TakeBack) -> bool:
    """Cancelled goods are no return: they have the time of their sale."""
    if back.row is None:
        return back.cause == "returned"
    return back.row.about.occurred is None


def _first_sale_us(ledger: BookedOrders, reference: str) -> int | None:
    """Return the time of an order for a return that reverses no sale, as after an undo."""
    sales = ledger.balance(reference).sold_by
    return min([sale.occurred_us or sale.time_us for sale in sales], default=None)
