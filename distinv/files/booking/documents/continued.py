"""Give the rows that change a booked document their spans, which follow from its own."""

from msgspec.structs import replace

from distinv.files.booking.counts.moved import span_of
from distinv.files.booking.documents.plan import Plan
from distinv.files.reading.rows.spans import OPEN, UNDATED, Span
from distinv.files.reading.rows.table import Table


def continue_spans(table: Table, plan: Plan) -> None:
    """Record the spans of the plan's differences, unless a row has an exact time of its own."""
    spans = table.dates.spans
    for line, (booked, is_later) in plan.continued.items():
        rows = plan.rest_of(line)
        if not rows:
            continue
        own = span_of(table, rows[0])
        if is_later and own.name:
            # The further sales of a later report happened after the earlier report.
            start_us = min(max(own.start_us, booked.moved_us), own.end_us)
            spans.record(line, replace(own, start_us=start_us))
        elif not is_later and (own.name or own.start_us == OPEN):
            # Anything else corrects or completes the original, and so has its span.
            since_us = booked.mark.document.since_us
            original = Span(booked.moved_us, booked.moved_us)
            if since_us is not None:
                original = Span(since_us, booked.moved_us, own.name or UNDATED)
            spans.record(line, original)
            time_us: int | None = booked.moved_us
            if original.name:  # The servers would take a very recent time for the present.
                time_us = spans.booking_time_us(original)
            rows[:] = [replace(row, about=replace(row.about, occurred=time_us)) for row in rows]
