"""Recognize an order that was booked under another answer about the file's dates."""

from collections.abc import Iterable
from functools import cached_property
from itertools import product

from distinv.config import SECOND
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.reading.rows.date_columns import cells_of, time_columns
from distinv.files.reading.rows.dating import choices_for
from distinv.files.reading.rows.line_times import LineTimes, WrittenTimes
from distinv.files.reading.rows.spans import DAY_US
from distinv.files.reading.rows.table import Table


class AlternativeDates:
    """The times in all columns that the option `times` names. They are read on first use."""

    def __init__(self, table: Table) -> None:
        self._table = table

    @cached_property
    def _readings(self) -> list[LineTimes]:
        if not self._table.times:
            return []
        columns = time_columns(self._table)
        choices = choices_for(self._table, columns)
        readings = []
        for column in columns:
            if column.label not in choices:
                continue
            written = WrittenTimes(cells_of(self._table, column))
            orders = written.spelling().orders
            chosen = choices[column.label].order
            # `order` is that of day and month. Unless the user has chosen one that fits the column,
            # an earlier import may have used any of them.
            for order in [chosen] if chosen in orders else orders:
                readings.append(LineTimes(written, order))
        return readings

    def give_any(self, order: FileOrder, times_us: Iterable[int]) -> bool:
        """Return whether some answer would give a line of the order one of these times."""
        table = self._table
        is_stated = table.options.occurred_at is not None or table.heading_for("occurred_at")
        if not is_stated and not (table.dates.reading and table.dates.reading.is_chosen):
            return True  # Shops change the dates of their orders, so only `days` compares those.
        lines = [*order.lines, *order.dating_lines]
        periods = {reading.of(line) for reading, line in product(self._readings, lines)}
        for period, time_us in product(filter(None, periods), times_us):
            # A period has no fractions of a second, and a day can be booked at any instant.
            if 0 <= time_us - period.start_us < SECOND:
                return True
            is_day = period.end_us - period.start_us > DAY_US // 2
            if is_day and period.start_us <= time_us < period.end_us:
                return True
        return False
