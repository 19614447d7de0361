"""Give returns their spans, for the checks in `counts/`."""

from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.books.take_back import PLANNED_SEQ, TakeBack
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.reading.order import FileOrder, earliest_time
from distinv.files.reading.rows.import_rows import WAITING
from distinv.files.reading.rows.spans import (
    NEW_RETURNS,
    OPEN,
    PARTLY,
    RETURN_OF,
    Span,
    Spans,
    answered_span,
)


def date_stated_returns(order: FileOrder, plan: OrderPlan, spans: Spans) -> None:
    """Give each return the time in its column `returned_at`, but none before that of its sale."""
    for index, back in enumerate(plan.back):
        if back.adds_stock and back.returned_us:
            span = _stated_span(order, plan, back)
            plan.back[index] = back._replace(span=span, moved_us=spans.booking_time_us(span))


def _stated_span(order: FileOrder, plan: OrderPlan, back: TakeBack) -> Span:
    sold_us = back.sold_us or 0
    if back.seq == PLANNED_SEQ:
        rows = [row for row in plan.dated_sale() if row.sku == back.sku]
        sold_us = max(row.about.occurred_at_us or OPEN for row in rows)
    if sold_us <= back.returned_us:
        return Span(back.returned_us, back.returned_us)
    left = [row for row in order.of("sold") if row.sku == back.sku and row.stage != WAITING]
    if len({row.about.occurred for row in left}) == 1:
        return Span(sold_us, sold_us)  # The units never left, so no count may part sale and return.
    # The units may have come back from an earlier parcel.
    return Span(back.returned_us, sold_us, RETURN_OF + order.reference)


def date_returns(
    order: FileOrder,
    plan: OrderPlan,
    ledger: BookedOrders,
    spans: Spans,
    import_id: str,
    since_us: int,
) -> None:
    """Give each return without a time of its own the span from its sale until now.

    The goods of an order that an earlier import has sold have not come back before `since_us`.
    """
    for index, back in enumerate(plan.back):
        if not back.adds_stock or back.returned_us or not _is_undated_return(back):
            continue
        sale = (order.sale_of(back.row) if back.row else None) or order.reference
        if back.seq == PLANNED_SEQ:
            sold_us = _planned_sale_us(plan, spans)
            is_new = True
        else:
            sold_us = back.sold_us or _first_sale_us(ledger, sale) or order.occurred_us
            # An order is planned again once its sale has been sent.
            is_new = all(each.import_id == import_id for each in ledger.balance(sale).sold_by)
        if not sold_us:
            continue
        # The answer about all new orders must not put a return before its sale.
        fits_answer = sold_us <= answered_span(spans.answers.get(NEW_RETURNS, PARTLY)).end_us
        name = RETURN_OF + order.reference
        # An order that has waited is no old history, although its sale is new.
        has_own_answer = name in spans.answers or order.reference in ledger.waiting
        if is_new and fits_answer and not has_own_answer:
            name = NEW_RETURNS
        span = Span(sold_us if is_new else max(sold_us, since_us), OPEN, name)
        plan.back[index] = back._replace(span=span, moved_us=spans.booking_time_us(span))


def _planned_sale_us(plan: OrderPlan, spans: Spans) -> int | None:
    """A sale that may have happened until now has no time, so its span must do."""
    placed = [spans.of_line(row.line) for row in plan.sale if row.is_placed]
    starts_us = [spans.narrowed(span).start_us for span in placed if span and span.name]
    return earliest_time(plan.sale) or min(starts_us, default=None)


def _is_undated_return(back: TakeBack) -> bool:
    """Cancelled goods are no return: they have the time of their sale."""
    if back.row is None:
        return back.cause == "returned"
    return bool(back.row.column) and back.row.about.occurred is None


def _first_sale_us(ledger: BookedOrders, reference: str) -> int | None:
    """Return the time of an order for a return that reverses no sale, as after an undo."""
    sales = ledger.balance(reference).sold_by
    return min([sale.happened_us for sale in sales], default=None)
