"""Give rows the times that the options `times` and `occurred_at` select."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime, time, timedelta, tzinfo
from functools import cache

from distinv._util.messages import Message, text_of
from distinv._util.times import DAY_END as LAST_INSTANT
from distinv._util.times import UnclearTime, on_local_day, parse_time
from distinv._util.zones import local_offsets
from distinv.api.history.names import COUNT
from distinv.errors import InvalidRequest
from distinv.files.questions import asking
from distinv.files.reading.cell_formats import is_blank, is_total
from distinv.files.reading.columns import positions_of
from distinv.files.reading.row_reader import Row
from distinv.files.reading.table import Table
from distinv.files.timing.choices import DAY_END, MONTH_FIRST, USE, Choice, answers_for, check_times
from distinv.files.timing.columns import TimeColumn, time_columns
from distinv.files.timing.lines import WrittenTimes
from distinv.files.timing.spellings import read_time, tidied
from distinv.layout import IGNORE
from distinv.model import Question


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
    positions = positions_of(wanted, [column.label for column in columns])
    for name in reversed(wanted):
        if name in positions:
            return columns[positions[name]]
    table.notes.append(Message("the file has no dates under {label!r:.60}", label=wanted[-1]))
    return None


def dated_rows(table: Table) -> Iterator[Row]:
    """Return the table's rows, with an `occurred_at` wherever the options give one."""
    check_times(table.times)  # A layout may have been edited.
    column = chosen_column(table)
    if column is None and table.options.occurred_at is None:
        return table.rows()
    if column is None:
        return _completed(table, table.rows())
    choice = _settled(column, choices_for(table, [column])[column.label])
    if table.wanted.subject == "stock":
        return _completed(table, _at_earliest_shelves(column, choice))
    return _completed(table, _with_times(column, choice))


def _settled(column: TimeColumn, choice: Choice) -> Choice:
    """Fit a choice to the way this file writes its dates. Ask if that leaves them ambiguous.

    A saved choice may no longer fit: "use" does not say whether a line with only a day came before
    or after that day's count.
    """
    spelling = WrittenTimes(column.cells()).spelling()
    orders = [choice.order] if choice.order in spelling.orders else spelling.orders
    if len(orders) > 1:
        text = Message(
            "the dates in column {label!r:.60} may start with the day or with the month",
            label=column.label,
        )
    elif choice.use == USE and spelling.has_dates and not spelling.has_clock:
        text = Message("the dates in column {label!r:.60} have no time of day", label=column.label)
    else:
        return Choice(choice.use, orders[0])
    answers = answers_for(column.label, orders, has_clock=spelling.has_clock)
    raise asking(Question("time", column.label, text, answers))


def _with_times(column: TimeColumn, choice: Choice) -> Iterator[Row]:
    """Yield the rows with the times of their lines. An unreadable time makes its row invalid."""
    cells = column.cells()
    zone_on = cache(_steady_zone)
    line = 0
    text = ""
    for row in column.table.rows():
        while line < row.line:  # A line can give no row, or several.
            line, cell = next(cells)
            text = tidied(cell)
        if text and not row.problem and not row.skip:
            try:
                row.values["occurred_at"] = _instant_of(text, choice, zone_on)
            except InvalidRequest as error:
                if not is_total(str(row.values.get("sku", "total"))):  # A footer needs no time.
                    row = Row(row.line, row.values, text_of(error))
        yield row


def _steady_zone(day: date) -> tzinfo | None:
    """Return the local offset of a day, or None near a change of the clocks."""
    zone = on_local_day(day - timedelta(days=1), time.min).tzinfo
    next_zone = on_local_day(day + timedelta(days=1), LAST_INSTANT).tzinfo
    return zone if zone == next_zone else None


def _instant_of(text: str, choice: Choice, zone_on: Callable[[date], tzinfo | None]) -> datetime:
    """Convert a cell to an exact time. Raises InvalidRequest.

    An unclear zone is rejected, because a wrong hour can put a sale on the wrong side of a count.
    """
    written = read_time(text, month_first=choice.order == MONTH_FIRST)
    if written is None:
        raise InvalidRequest(Message("{text!r:.60} is not a date; correct it", text=text))
    if written.clock is None:  # Among cells with times, this is how a workbook gives midnight.
        return parse_time(str(written.day), LAST_INSTANT if choice.use == DAY_END else time.min)
    if not written.clock.zone_name or written.clock.zone_name in local_offsets():
        if zone := written.clock.time.tzinfo or zone_on(written.day):
            return datetime.combine(written.day, written.clock.time, zone)
        with suppress(UnclearTime):
            return parse_time(f"{written.day} {written.clock.time}")
    raise InvalidRequest(
        Message(
            "the time {text!r:.60} is ambiguous; write it with an offset such as +01:00", text=text
        )
    )


def _at_earliest_shelves(column: TimeColumn, choice: Choice) -> Iterator[Row]:
    """Yield a sheet's rows, each at the earliest time of its level.

    An item's shelves are added up to one count, which has one time. With the earliest, a sale
    between two shelves leaves the stock too low rather than too high. A stocktake asks about such a
    sale instead, so its rows keep any time of their own.
    """
    keeps_times = column.table.kind == "count"
    column.table.has_dated_parts = keeps_times
    earliest: dict[tuple[str, str], datetime] = {}
    for row in _with_times(column, choice):
        counted_at = row.values.get("occurred_at")
        if isinstance(counted_at, datetime):
            level = _level_of(row)
            earliest[level] = min(counted_at, earliest.get(level, counted_at))
    has_several_times = False
    for row in _with_times(column, choice):
        counted_at = earliest.get(_level_of(row))
        if counted_at is not None and keeps_times:
            row.values.setdefault("occurred_at", counted_at)
        elif counted_at is not None:
            has_several_times |= row.values.get("occurred_at") != counted_at
            row.values["occurred_at"] = counted_at
        yield row
    if has_several_times:
        column.table.notes.append(
            Message("the lines of each item have the earliest of their times")
        )


def _level_of(row: Row) -> tuple[str, str]:
    """Return the SKU and location, by which the shelves of one item are grouped."""
    return str(row.values.get("sku")), str(row.values.get("location"))


def _completed(table: Table, rows: Iterator[Row]) -> Iterator[Row]:
    """Give the option `occurred_at` to rows without a time, and make dated `set` rows counts.

    A `set` row that is no count would drop its time, and so undo the sales since then.
    """
    default = table.options.occurred_at
    undated_line = 0
    for row in rows:
        values = row.values
        if default is not None and is_blank(values.get("occurred_at")):
            values["occurred_at"] = default
        if "occurred_at" not in values:
            if not undated_line and not row.problem and not row.skip:
                undated_line = row.line
        elif table.kind == "set":
            _mark_as_count(row)
        yield row
    shares_times = table.kind == "orders" and not table.options.unnumbered_sales
    if undated_line and not shares_times:
        note = Message(
            "lines without a time are booked as of now (see line {line})", line=undated_line
        )
        table.notes.append(note)


def _mark_as_count(row: Row) -> None:
    """Give a row the only reason with which `set_on_hand` uses a time. Its own goes to the note."""
    reason = row.values.get("reason", COUNT)
    if reason != COUNT:
        row.values["note"] = f"{reason} {row.values.get('note', '')}".strip()
    row.values["reason"] = COUNT
