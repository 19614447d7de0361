"""Give each row its span and its time, from the file's dates and the options."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from datetime import datetime, tzinfo
from itertools import chain

from msgspec.structs import replace

from distinv._util.messages import Message, text_of
from distinv._util.times import parse_time
from distinv._util.zones import local_zone_name
from distinv.api.arguments import time_us_of
from distinv.api.history.names import COUNT
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import is_blank, is_total
from distinv.files.formats.date_spellings import MONTH_FIRST, read_time, spelling_of, tidied
from distinv.files.questions import asking
from distinv.files.reading.rows.columns import positions_of
from distinv.files.reading.rows.date_choices import USE, Choice, answers_for, check_times
from distinv.files.reading.rows.date_columns import (
    TITLE,
    cells_of,
    note_use,
    time_columns,
    title_column,
)
from distinv.files.reading.rows.date_headings import is_departure, meaning_of, open_columns
from distinv.files.reading.rows.date_readings import DateMeaning, Reading, TimeColumn
from distinv.files.reading.rows.line_times import LineTimes, WrittenTimes
from distinv.files.reading.rows.row_reader import Row
from distinv.files.reading.rows.spans import DAY_US, NOW, OPEN, UNDATED, UNDATED_LINE, Span
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.reasons import meaning_of as meaning_of_reason
from distinv.layout import IGNORE
from distinv.model import Question, datetime_of

_NOT_YET = Span(OPEN, OPEN)
"""The span of an order's line that moves now, unless another of its lines has a time."""


def readings_of(table: Table, column: TimeColumn) -> list[Reading]:
    """Return a reading for each plausible order of day and month, the likelier one first."""
    known = table.dates.readings
    if column.key not in known:
        choices = [Choice(USE, order) for order in _plausible_orders(table, column)]
        meaning = meaning_of(table, column)
        known[column.key] = [
            Reading(column, choice, meaning, table.dates.spans, kind=table.kind)
            for choice in choices
        ]
    return known[column.key]


def _plausible_orders(table: Table, column: TimeColumn) -> Sequence[str | None]:
    written = WrittenTimes(cells_of(table, column))
    orders = written.spelling().orders
    if len(orders) > 1:
        now_us = table.dates.spans.now_us
        latest_us = {order: LineTimes(written, order).latest_us for order in orders}
        # Files list the past, and are mostly fresh.
        past = [order for order in orders if latest_us[order] <= now_us + DAY_US]
        orders = sorted(past or orders, key=lambda order: abs(now_us - latest_us[order]))
    return orders


def choices_for(table: Table, columns: list[TimeColumn]) -> dict[str, Choice]:
    """Return the choices that a person has made for these columns, by their labels in this file.

    A choice may come from a saved layout, whose file spelled the heading differently.
    """
    times = table.times
    labels = [column.label for column in columns]
    positions = positions_of(times, labels)
    return {labels[positions[name]]: Choice.of(times[name]) for name in times if name in positions}


def chosen_column(table: Table) -> TimeColumn | None:
    """Return the column that dates the lines. Of several, the latest answer counts."""
    wanted = [name for name, text in table.times.items() if Choice.of(text).use != IGNORE]
    if not wanted or table.kind == "items":
        return None
    columns = time_columns(table, wanted)
    if TITLE in wanted and (title := title_column(table)):
        columns.append(title)
    positions = positions_of(wanted, [column.label for column in columns])
    for name in reversed(wanted):
        if name in positions:
            return columns[positions[name]]
    table.notes.append(Message("the file has no dates under {label!r:.60}", label=wanted[-1]))
    return None


def dated_rows(table: Table) -> Iterator[Row]:
    """Return the table's rows with their times, and record their spans in `table.dates.spans`."""
    check_times(table.times)  # A layout may have been edited.
    if table.kind in ("items", "expect"):
        return table.rows()
    reading = _reading_for(table)
    table.dates.reading = reading
    if reading is None:
        return _completed(table, table.rows())
    note_use(table, reading.column)
    if table.wanted.subject == "stock":
        return _completed(table, _at_earliest_shelves(table, reading))
    return _completed(table, _with_times(table, reading))


def _reading_for(table: Table) -> Reading | None:
    """Return the column that a person has chosen, or else the one with the clearest heading."""
    if column := chosen_column(table):
        choice = _settled(table, column, choices_for(table, [column])[column.label])
        return Reading(
            column, choice, DateMeaning.EVENT, table.dates.spans, kind=table.kind, is_chosen=True
        )
    if table.heading_for("occurred_at"):
        return None
    columns = open_columns(table)
    if any(column.label == "occurred_at" for column in columns):
        return None  # The keys of a JSON file get their roles only when its rows are read.
    date_heading = table.heading_for("date") or ""
    # Every order has the date on which it was placed, but not all have been shipped.
    columns.sort(key=lambda column: (is_departure(table, column), column.label != date_heading))
    for meaning in DateMeaning.EVENT, DateMeaning.EARLIEST:
        for column in columns:
            if meaning_of(table, column) is meaning:
                return readings_of(table, column)[0]
    return None


def _settled(table: Table, column: TimeColumn, choice: Choice) -> Choice:
    """Fit a choice to the way this file writes its dates. Ask if that leaves them ambiguous."""
    spelling = WrittenTimes(cells_of(table, column)).spelling()
    return _with_order(choice, column.label, spelling.orders)


def are_due_month_first(table: Table, days: Collection[str]) -> bool:
    """Return whether the due dates of purchase orders begin with the month. Raises AnswerNeeded."""
    label = table.heading_for("due") or "due"
    choice = Choice.of(table.times.get(label, USE))
    orders = spelling_of(filter(_depends_on_order, sorted(days))).orders
    if len(orders) > 1 and choice.order is None:  # The order date may show it.
        cells = (tidied(cell) for each in time_columns(table) for _, cell in cells_of(table, each))
        orders = spelling_of(filter(_depends_on_order, chain(days, cells))).orders
    return _with_order(choice, label, orders).order == MONTH_FIRST


def _depends_on_order(day: str) -> bool:
    return read_time(day) != read_time(day, month_first=True)


def _with_order(choice: Choice, label: str, possible: Sequence[str | None]) -> Choice:
    orders = [choice.order] if choice.order in possible else possible
    if len(orders) == 1:
        return Choice(choice.use, orders[0])
    text = Message(
        "the dates in column {label!r:.60} may start with the day or with the month", label=label
    )
    raise asking(Question("time", label, text, tuple(answers_for(label, orders))))


def _with_times(table: Table, reading: Reading) -> Iterator[Row]:
    """Yield the rows with the times of their lines. An unreadable time makes its row invalid."""
    cells = cells_of(table, reading.column)
    blank_span = _NOT_YET if is_departure(table, reading.column) else None
    line = 0
    cell = ""
    for row in table.rows():
        while line < row.line:  # A line can give no row, or several.
            line, cell = next(cells)
        if not row.problem and not row.skip:
            try:
                if span := reading.span_of(cell) or blank_span:
                    _place(table, row, span)
            except InvalidRequest as error:
                if not is_total(str(row.values.get("sku", "total"))):  # A footer needs no time.
                    row = Row(row.line, row.values, text_of(error))
        yield row


def _place(table: Table, row: Row, span: Span) -> None:
    """Give a row the time at which its span is booked."""
    if span.start_us == span.end_us != OPEN:
        row.values["occurred_at"] = datetime_of(span.end_us)
        return
    if table.wanted.subject == "stock":
        return  # A count needs its time of day.
    stated = table.options.occurred_at
    stated_us = time_us_of(stated) if isinstance(stated, datetime) else OPEN
    if stated is not None and (span is _NOT_YET or span.start_us <= stated_us <= span.end_us):
        return  # The option is more exact, and applies to the rows that are left without a time.
    table.dates.spans.record(row.line, span)
    if time_us := table.dates.spans.booking_time_us(span):
        row.values["occurred_at"] = datetime_of(time_us)


def _at_earliest_shelves(table: Table, reading: Reading) -> Iterator[Row]:
    """Yield a sheet's rows, each at the earliest time of its level.

    An item's shelves are added up to one count, which has one time. With the earliest, a sale
    between two shelves leaves the stock too low rather than too high. A stocktake asks about such a
    sale instead, so its rows keep any time of their own.
    """
    keeps_times = table.kind == "count"
    table.dates.has_dated_parts = keeps_times
    earliest: dict[tuple[str, str], datetime] = {}
    for row in _with_times(table, reading):
        counted_at = row.values.get("occurred_at")
        if isinstance(counted_at, datetime):
            level = _level_of(row)
            earliest[level] = min(counted_at, earliest.get(level, counted_at))
    has_several_times = False
    for row in _with_times(table, reading):
        counted_at = earliest.get(_level_of(row))
        if counted_at is not None and keeps_times:
            row.values.setdefault("occurred_at", counted_at)
        elif counted_at is not None:
            has_several_times |= row.values.get("occurred_at") != counted_at
            row.values["occurred_at"] = counted_at
        yield row
    if has_several_times:
        table.notes.append(Message("the lines of each item have the earliest of their times"))


def _level_of(row: Row) -> tuple[str, str]:
    """Return the SKU and location, by which the shelves of one item are grouped."""
    return str(row.values.get("sku")), str(row.values.get("location"))


def _completed(table: Table, rows: Iterator[Row]) -> Iterator[Row]:
    """Give a time to the rows without a date, if the options have one, and mark the counts.

    A `set` row that is no count would drop its time, and so undo the sales since then.
    """
    spans = table.dates.spans
    default = _default_time(table)
    is_count = table.kind == "set" and table.options.occurred_at == NOW
    has_times = False
    has_orders = table.kind == "orders" and not table.options.unnumbered_sales
    dated_order = None
    order_span = _NOT_YET
    for row in rows:
        values = row.values
        if isinstance(values.get("occurred_at"), str):
            _read_written_time(row, spans.zone)
        span = spans.of_line(row.line)
        is_dated = "occurred_at" in values or (span and span.name != UNDATED)
        if is_dated:
            has_times = True
            if has_orders:
                dated_order = values.get("reference", dated_order)
                order_span = span or _NOT_YET
        elif dated_order and values.get("reference", dated_order) == dated_order:
            spans.record(row.line, order_span)  # The order's lines share the time of its first.
        else:
            dated_order = None
            if default:
                values["occurred_at"] = default
            if default and table.options.occurred_at is None:
                spans.record(row.line, UNDATED_LINE)
        if is_count or (table.kind == "set" and "occurred_at" in values):
            _mark_as_count(row)
        yield row
    if has_times and table.dates.names_zone:
        zone = str(spans.zone or local_zone_name())
        table.notes.append(Message("the file's times are read in the time zone {zone}", zone=zone))


def _read_written_time(row: Row, zone: tzinfo | None) -> None:
    """Drop a blank time, and read any other in the file's time zone, if it has one."""
    written = row.values["occurred_at"]
    if is_blank(written):
        del row.values["occurred_at"]
    elif zone:
        with suppress(ValueError, OverflowError):  # Parsing the row reports this.
            row.values["occurred_at"] = parse_time(written, zone=zone)


def _default_time(table: Table) -> datetime | None:
    """Return the time of the rows that have no date, or None for the servers' present."""
    stated = table.options.occurred_at
    spans = table.dates.spans
    if isinstance(stated, datetime):
        return stated
    if stated == NOW:
        return None if spans.open_end_us == OPEN else datetime_of(spans.open_end_us)
    if table.wanted.subject == "stock":
        return None
    time_us = spans.booking_time_us(replace(spans.undated, start_us=0))
    return None if time_us is None else datetime_of(time_us)


def _mark_as_count(row: Row) -> None:
    """Give a row the only reason with which `set_on_hand` uses a time. Its own goes to the note."""
    reason = row.values.get("reason", COUNT)
    if meaning_of_reason(str(reason)) != COUNT:
        row.values["note"] = f"{reason} {row.values.get('note', '')}".strip()
    row.values["reason"] = COUNT
