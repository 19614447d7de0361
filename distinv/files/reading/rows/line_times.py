"""The time of each line of a file under one reading of a column."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from sys import intern

from distinv.config import SECOND
from distinv.files.formats.date_spellings import (
    CELL_CHARS_MAX,
    MONTH_FIRST,
    Spelling,
    TimeSpan,
    read_time,
    spelling_of,
    tidied,
)

_MINUTES = re.compile(r"([^:+]{1,50}):(\d\d(?::\d\d)?)(?:[.,]\d+)?(.{0,20})$")
"""Captures the text up to the hour, the minutes with any seconds, and a suffix such as PM."""


class WrittenTimes:
    """The cells of a column by line number, each split into a full hour and the minutes after it.

    Parsing every cell would cost as much as the import itself, but a file has few distinct hours.
    """

    def __init__(self, cells: Iterable[tuple[int, str]]) -> None:
        """`cells` has ascending line numbers. A line that it omits gets the next line's cell."""
        self._hours: list[str] = []
        self._minutes: list[str] = []
        hour = ""
        minutes = ""
        previous = ""
        for line, cell in cells:
            if cell != previous:  # Neighboring lines often share their time.
                previous = cell
                found = _MINUTES.match(cell)
                # Interning leaves two pointers per line, which is little even for a million lines.
                hour = intern(f"{found[1]}:00{found[3]}" if found else cell[: CELL_CHARS_MAX + 1])
                minutes = intern(found[2]) if found else ""
            while len(self._hours) <= line:
                self._hours.append(hour)
                self._minutes.append(minutes)
        self.lines_by_hour = Counter(self._hours)

    def spelling(self) -> Spelling:
        """Find how the column writes times. Its distinct hours suffice, and are far fewer."""
        return spelling_of(map(tidied, self.lines_by_hour))

    def period_of(self, line: int, hours: Mapping[str, TimeSpan]) -> TimeSpan | None:
        """Return the time of a line, given the meaning of each hour that is readable."""
        hour = hours.get(self._hours[line])
        minutes = self._minutes[line]
        if hour is None or not minutes:
            return hour
        minute, _, second = minutes.partition(":")
        start_us = hour.start_us + (60 * int(minute) + int(second or 0)) * SECOND
        return TimeSpan(start_us, start_us + (SECOND if second else 60 * SECOND))


class LineTimes:
    """The times of a column, read in one order of day and month."""

    def __init__(self, written: WrittenTimes, order: str | None) -> None:
        self.order = order
        self._written = written
        self._hours: dict[str, TimeSpan] = {}
        for hour in written.lines_by_hour:
            time = read_time(tidied(hour), month_first=order == MONTH_FIRST)
            if time is not None:
                self._hours[hour] = time.period()
        starts_us = [period.start_us for period in self._hours.values()]
        self.latest_us = max(starts_us, default=0)
        """The last time, rounded down to the hour."""

    def of(self, line: int) -> TimeSpan | None:
        """Return the time of a line, or None if it has no readable one."""
        return self._written.period_of(line, self._hours)
