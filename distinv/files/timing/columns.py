"""Find the columns of a file that hold times, by their cells and whatever their headings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from itertools import islice
from typing import NamedTuple

from attrs import frozen

from distinv.files.parsing.cells import CellRow
from distinv.files.reading.cell_formats import clean, is_blank
from distinv.files.reading.table import Table
from distinv.files.timing.choices import DAY_FIRST, MONTH_FIRST
from distinv.files.timing.spellings import WrittenTime, is_clock, is_time, read_time

_SAMPLE_ROWS = 200
"""The first rows decide which columns hold times, so that other files are not read again."""


class Spelling(NamedTuple):
    """The way in which a whole column writes its times."""

    orders: list[str]
    """The possible orders of day and month, or `[""]` if the order makes no difference."""
    has_clock: bool


@frozen
class TimeColumn:
    """A column of dates, together with any separate column for their times of day."""

    table: Table
    label: str
    day_place: int | str | None
    """The position or JSON key of the dates, or None if the file has only times of day."""
    clock_place: int | str | None = None

    def texts(self) -> Iterator[tuple[int, str]]:
        """Yield the number and the written time of every line. A blank cell gives ""."""
        for row in _raw_rows(self.table):
            text = _text_at(row, self.day_place)
            if self.clock_place is not None:
                text = f"{text} {_text_at(row, self.clock_place)}".strip()
            yield row.line, text

    def spelling(self) -> Spelling:
        """Read the column until it shows the order of day and month, and a time of day."""
        orders = [""]
        is_order_known = False
        has_clock = False
        for _, text in self.texts():
            day_first = read_time(text)
            month_first = read_time(text, month_first=True)
            written = day_first or month_first
            if written is None:
                continue
            has_clock |= written.clock is not None
            if not is_order_known:
                # The orders agree about a date such as 03/03, so that one proves nothing.
                is_order_known = _shows_order(day_first, month_first)
                if day_first != month_first:
                    readings = {DAY_FIRST: day_first, MONTH_FIRST: month_first}
                    orders = [order for order, reading in readings.items() if reading]
            if is_order_known and has_clock:
                break
        return Spelling(orders, has_clock)


def _shows_order(day_first: WrittenTime | None, month_first: WrittenTime | None) -> bool:
    """Return whether the two readings of a cell leave only one way to read its column."""
    if day_first is None or month_first is None:
        return True
    return day_first == month_first and day_first.day.day != day_first.day.month


def time_columns(table: Table) -> list[TimeColumn]:
    """Return the columns of dates. If there are none, return those with times of day."""
    samples = _samples(table)
    labels: dict[int | str, str] = dict(enumerate(table.labels(table.headings)))
    days = [place for place, texts in samples.items() if _are_mostly(is_time, texts)]
    clocks = [place for place, texts in samples.items() if _are_mostly(is_clock, texts)]
    if not days:
        return [TimeColumn(table, labels.get(place, str(place)), None, place) for place in clocks]
    places = list(samples)
    columns = []
    for place in days:
        # With several dates, a time of day belongs only to the one right before it.
        partners = clocks if len(days) == 1 else places[places.index(place) + 1 :][:1]
        clock_place = None
        if partners and partners[0] in clocks and _are_mostly(_is_bare_day, samples[place]):
            clock_place = partners[0]
        columns.append(TimeColumn(table, labels.get(place, str(place)), place, clock_place))
    return columns


def _samples(table: Table) -> dict[int | str, list[str]]:
    """Return the first filled cells of each column, by position or JSON key."""
    samples: dict[int | str, list[str]] = defaultdict(list)
    for row in islice(_raw_rows(table), _SAMPLE_ROWS):
        for place in row.cells if table.is_json else range(len(table.headings)):
            texts = samples[place]
            if text := _text_at(row, place):
                texts.append(text)
    return samples


def _are_mostly(test: Callable[[str], bool], texts: list[str]) -> bool:
    """Return whether at least half of the first cells pass. A sheet may have typos or a footer."""
    first = texts[:20]
    return bool(first) and 2 * sum(map(test, first)) >= len(first)


def _is_bare_day(text: str) -> bool:
    """Return whether a date lacks a time of day, which shows in that one can be appended."""
    return is_time(f"{text} 00:00")


def _raw_rows(table: Table) -> Iterator[CellRow]:
    """Return the rows below the headings. Unlike `cell_rows`, this needs no known JSON keys."""
    return table.source(table.heading_line, len(table.headings))


def _text_at(row: CellRow, place: int | str | None) -> str:
    """Return a cell with its spaces normalized, or "" if it is blank or missing."""
    if place is None:
        return ""
    try:
        cell = row.cells[place]
    except LookupError:
        return ""
    if is_blank(cell):
        return ""
    return " ".join(clean(str(cell)).split())
