"""The time of each line of a file under one reading of a column, and doubts about such a time."""

from __future__ import annotations

from array import array
from collections.abc import Iterable
from typing import NamedTuple

from distinv.config import SECOND
from distinv.files.reading.import_rows import ImportRow
from distinv.files.timing.choices import MONTH_FIRST
from distinv.files.timing.spellings import Period, read_time

DAY_US = 86_400 * SECOND
RECENT_US = 7 * DAY_US
"""Paperwork is usually entered within this time."""


class Doubt(NamedTuple):
    """A row whose time would change the stock."""

    row: ImportRow
    is_serious: bool
    """Whether the figures suggest that the time is meant. If not, the import only warns."""


class LineTimes:
    """The times of a column, by line number. Arrays keep this small for a million lines."""

    def __init__(self, texts: Iterable[tuple[int, str]], order: str) -> None:
        self.order = order
        self._starts_us = array("q")
        self._ends_us = array("q")
        period = Period(0, 0)
        previous = ""
        for line, text in texts:
            if text != previous:  # Neighboring lines often share their time.
                written = read_time(text, month_first=order == MONTH_FIRST)
                period = Period(0, 0) if written is None else written.period()
                previous = text
            while len(self._starts_us) <= line:
                self._starts_us.append(period.start_us)
                self._ends_us.append(period.end_us)
        self.earliest_us = min(filter(None, self._starts_us), default=0)
        self.latest_us = max(self._starts_us, default=0)

    def of(self, line: int) -> Period | None:
        """Return the time of a line, or None if it has no readable one."""
        start_us = self._starts_us[line]
        return Period(start_us, self._ends_us[line]) if start_us else None

    def are_recent(self, now_us: int) -> bool:
        return now_us - self.earliest_us <= RECENT_US and self.latest_us - now_us <= DAY_US

    def are_mostly_after(self, time_us: int) -> bool:
        dated = sum(map(bool, self._starts_us))
        later = sum(start_us > time_us for start_us in self._starts_us)
        return 2 * later > dated
