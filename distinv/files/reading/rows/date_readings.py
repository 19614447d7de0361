"""A column of dates, and the ways in which its cells can be read as spans."""

from contextlib import suppress
from datetime import date, datetime, time, timedelta, tzinfo
from enum import Enum, auto
from functools import cache, lru_cache
from typing import TypeAlias

from attrs import frozen

from distinv._util.messages import Message
from distinv._util.times import DAY_END as LAST_INSTANT
from distinv._util.times import UnclearTime, on_local_day, parse_time
from distinv._util.zones import local_offsets
from distinv.api.arguments import time_us_of
from distinv.errors import InvalidRequest
from distinv.files.formats.cells import CellRow
from distinv.files.formats.date_spellings import MONTH_FIRST, WrittenTime, read_time, tidied
from distinv.files.reading.rows.date_choices import DAY_END, DAY_START, Choice
from distinv.files.reading.rows.spans import BELIEVED_US, DAY_US, Span, Spans

_CACHED_CELLS = 1_024

ColumnKey: TypeAlias = tuple[str, int | str | None, int | str | None]


@frozen
class TimeColumn:
    """A column of dates, together with any separate column for their times of day."""

    label: str
    day_place: int | str | None
    """The position or JSON key of the dates, or None if the file has only times of day."""
    clock_place: int | str | None = None
    title_time: str = ""
    title_words: str = ""
    """For the `TITLE`, its date and the rest of its text."""

    @property
    def heading(self) -> str:
        return self.title_words if self.title_time else self.label

    @property
    def key(self) -> ColumnKey:
        """The source of the cells. A label may be read with or without a column of clocks."""
        return self.label, self.day_place, self.clock_place

    def cell_in(self, row: CellRow) -> str:
        cell = self.title_time or cell_at(row, self.day_place)
        if self.clock_place is None:
            return cell
        return f"{cell} {cell_at(row, self.clock_place)}"


def cell_at(row: CellRow, place: int | str | None) -> str:
    """Return a cell as text, or "" if a short row or a JSON object lacks it."""
    if place is None:
        return ""
    try:
        return str(row.cells[place] or "")
    except LookupError:
        return ""


class DateMeaning(Enum):
    EVENT = auto()
    """The goods moved or were counted then."""
    EARLIEST = auto()
    """The goods moved then or later, as after the date of an order."""
    UNKNOWN = auto()
    """Only a person can tell."""
    UNRELATED = auto()
    """An expiry date, or that of the last edit."""


class Reading:
    """One way to get spans from a column. Unless a person chose it, it skips unreadable cells."""

    def __init__(
        self,
        column: TimeColumn,
        choice: Choice,
        meaning: DateMeaning,
        spans: Spans,
        *,
        kind: str,
        is_chosen: bool = False,
    ) -> None:
        self.column = column
        self.choice = choice
        self.meaning = meaning
        self.is_chosen = is_chosen
        self._spans = spans
        self._steady_zone = cache(_steady_zone)
        # `departures` asks again for the date of every order, and keeps the spans anyway.
        cached_cells = None if kind == "orders" else _CACHED_CELLS
        self.span_of = lru_cache(cached_cells)(self._span_of)

    def _span_of(self, cell: str) -> Span | None:
        """Return what a cell says, or None if nothing. A chosen reading raises InvalidRequest."""
        text = tidied(cell)
        if not text:
            return None
        written = read_time(text, month_first=self.choice.order == MONTH_FIRST)
        if written is None and self.is_chosen:
            raise InvalidRequest(Message("{text!r:.60} is not a date; correct it", text=text))
        if written is None:
            return None
        span = self._period_of(written, text)
        if span.start_us > self._spans.now_us + BELIEVED_US and not self.is_chosen:
            return None
        lasts_until_now = span.name and span.end_us >= self._spans.now_us
        if lasts_until_now or self.meaning is DateMeaning.EARLIEST:
            return Span(span.start_us, self._spans.open_end_us, str(written.day))
        return span

    def _period_of(self, written: WrittenTime, text: str) -> Span:
        if written.clock is not None and (instant := self._instant_of(written)):
            time_us = time_us_of(instant)
            return Span(time_us, time_us)
        start_us = self._edge_us(written.day, time.min)
        end_us = self._edge_us(written.day, LAST_INSTANT)
        if written.clock is None:
            if self.choice.use == DAY_START:
                return Span(start_us, start_us)
            if self.choice.use == DAY_END:
                return Span(end_us, end_us)
            return Span(start_us, end_us, str(written.day))
        if not self.is_chosen:  # In any zone, the time is within a day of the written date.
            return Span(start_us - DAY_US, end_us + DAY_US, str(written.day))
        raise InvalidRequest(
            Message(
                "the time {text!r:.60} is ambiguous; write it with an offset such as +01:00",
                text=text,
            )
        )

    def _edge_us(self, day: date, edge: time) -> int:
        if zone := self._spans.zone or self._steady_zone(day):
            return time_us_of(datetime.combine(day, edge, zone))
        return time_us_of(on_local_day(day, edge))

    def _instant_of(self, written: WrittenTime) -> datetime | None:
        """Return the exact time, or None if its zone or a change of the clocks leaves it open."""
        assert written.clock is not None
        clock = written.clock.time
        zone_name = written.clock.zone_name
        if zone_name and zone_name not in local_offsets():
            return None
        if self._spans.zone and not clock.tzinfo and not zone_name:
            first = datetime.combine(written.day, clock, self._spans.zone)
            return first if first.utcoffset() == first.replace(fold=1).utcoffset() else None
        if zone := clock.tzinfo or self._steady_zone(written.day):
            return datetime.combine(written.day, clock, zone)
        with suppress(UnclearTime):
            return parse_time(f"{written.day} {clock}")
        return None


def _steady_zone(day: date) -> tzinfo | None:
    """Return the local offset of a day, or None near a change of the clocks."""
    zone = on_local_day(day - timedelta(days=1), time.min).tzinfo
    next_zone = on_local_day(day + timedelta(days=1), LAST_INSTANT).tzinfo
    return zone if zone == next_zone else None
