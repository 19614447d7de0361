"""Read dates and times as people and spreadsheets write them."""

import re
from collections.abc import Iterable
from datetime import date, datetime, time, timedelta
from functools import lru_cache
from typing import NamedTuple

from distinv._util.zones import local_offsets
from distinv.config import SECOND
from distinv.files.formats.cell_formats import clean, is_blank
from distinv.files.words import MONTH_NAMES, words_for

DAY_FIRST = "dmy"
MONTH_FIRST = "mdy"
CELL_CHARS_MAX = 60
"""A longer cell is prose, even if it mentions a date."""
_CLOCK = re.compile(
    r"""(?:^|[ T]) (?P<hour>\d\d?) [:.h] (?P<minute>\d\d) (?:[:.] (?P<second>\d\d(?:[.,]\d+)?))?
    \s* (?:(?P<half>[ap])\.?m\.?|uhr|h\b)?
    \s* (?P<zone>[a-z]{1,5})? (?P<offset>[+-]\d\d(?::?\d\d)?)? $""",
    re.VERBOSE | re.IGNORECASE,
)
_WEEKDAY = r"(?:[^\W\d]{2,10}\.?,? )??"
_NAME = r"(?P<month>[^\W\d]{3,10})\.?"
_YEAR = r"(?P<year>(?:\d\d){1,2})"
_DAY_FORMS = (
    r"(?P<year>\d{4})[-/.年] ?(?P<month>\d\d?)[-/.月] ?(?P<day>\d\d?)[.日]?",
    r"(?P<year>20\d\d)(?P<month>\d\d)(?P<day>\d\d)",
    r"(?P<day>\d\d?)\. ?(?P<month>\d\d?)\. ?" + _YEAR,
    r"(?P<day>\d\d?)(?P<either_order>[-/])(?P<month>\d\d?)[-/]" + _YEAR,
    r"(?P<day>\d\d?)[a-z]{0,2}[-./ ]+(?:de )?" + _NAME + r"[-,/ ]+(?:de )?" + _YEAR,
    _NAME + r"[- ](?P<day>\d\d?)[a-z]{0,2}[-, ]+" + _YEAR,
)
_DAYS = [re.compile(_WEEKDAY + form) for form in _DAY_FORMS]
_MONTH_PREFIXES = [
    tuple(name.removesuffix("*") for name in words_for(month).exact) for month in MONTH_NAMES
]
_YEARS = range(1971, 3000)
"""Other years are placeholders for "never", or parts of codes."""
_OFFSETS = {
    "Z": "Z",
    "UTC": "Z",
    "GMT": "Z",
    "CET": "+01",
    "CEST": "+02",
    "PST": "-08",
    "PDT": "-07",
}
"""The zones that shops name in their exports. Many other abbreviations have several meanings."""


class Clock(NamedTuple):
    """A time of day."""

    time: time
    precision_us: int
    zone_name: str
    """An abbreviation such as CST, which does not determine an offset, or else empty."""


class TimeSpan(NamedTuple):
    """The instants that a cell can mean: a second, a minute or a whole day."""

    start_us: int
    end_us: int


class WrittenTime(NamedTuple):
    day: date
    clock: Clock | None

    def period(self) -> TimeSpan:
        """Return all instants that the cell can mean, since a count may fall within its day."""
        if self.clock is None:
            following = self.day + timedelta(days=1)
            return TimeSpan(_instant_us(self.day, time.min), _instant_us(following, time.min))
        start_us = _instant_us(self.day, self.clock.time)
        return TimeSpan(start_us, start_us + self.clock.precision_us)


def _instant_us(day: date, clock: time) -> int:
    """Convert to microseconds since 1970. A time without an offset is local."""
    return int(datetime.combine(day, clock).timestamp() * SECOND)


def tidied(cell: str) -> str:
    """Return a cell with its spaces normalized, or "" for a placeholder such as N/A."""
    return "" if is_blank(cell) else " ".join(clean(cell).split())


def read_time(text: str, *, month_first: bool = False) -> WrittenTime | None:
    """Read a date with an optional time of day. `month_first` settles one such as 03/02/2026."""
    if len(text) > CELL_CHARS_MAX:
        return None
    found = _CLOCK.search(text, pos=len("1.1.26"))  # A date such as 02.03.26 resembles a time.
    if found is None:
        day = _read_day(text, month_first)
        return None if day is None else WrittenTime(day, None)
    day = _read_day(text[: found.start()], month_first)
    clock = _clock_of(found)
    if day is None or clock is None:
        return None
    return WrittenTime(day, clock)


def latest_instant_us(text: str) -> int | None:
    """Return the latest instant that a cell can mean, or None if it is no time in a known zone."""
    ends_us = []
    for month_first in False, True:
        written = read_time(text, month_first=month_first)
        if written is None:
            continue
        zone_name = written.clock.zone_name if written.clock else ""
        if zone_name and zone_name not in local_offsets():
            return None
        ends_us.append(written.period().end_us)
    return max(ends_us, default=None)


def is_time(text: str) -> bool:
    """Return whether a cell is a date in either order of day and month.

    This finds the columns of dates, before their order is known.
    """
    return read_time(text) is not None or read_time(text, month_first=True) is not None


def is_clock(text: str) -> bool:
    """Return whether a cell is a time of day alone. Without a colon, it could be a price."""
    if len(text) > CELL_CHARS_MAX or ":" not in text:
        return False
    found = _CLOCK.match(text)
    return found is not None and _clock_of(found) is not None


def _clock_of(found: re.Match[str]) -> Clock | None:
    """Convert a match of `_CLOCK`. Return None if its numbers are out of range."""
    hour = int(found["hour"])
    if found["half"]:
        hour %= 12
        if found["half"] in "pP":
            hour += 12
    zone_name = (found["zone"] or "").upper()
    offset = found["offset"] or _offset_of(zone_name)
    if offset:
        zone_name = ""
    second = found["second"]
    try:
        clock = time.fromisoformat(f"{hour:02}:{found['minute']}:{second or '00'}{offset}")
    except ValueError:
        return None
    return Clock(clock, SECOND if second else 60 * SECOND, zone_name)


def _offset_of(zone_name: str) -> str:
    """Return the offset of a well-known zone, or "" if the name needs the local zone's rules."""
    offset = _OFFSETS.get(zone_name, "")
    if offset in ("", "Z"):
        return offset
    local = local_offsets().get(zone_name)
    if local is not None and local != timedelta(hours=int(offset)):
        return ""  # In Manila, PST is the local zone, and not that of California.
    return offset


@lru_cache(maxsize=4096)
def _read_day(text: str, month_first: bool) -> date | None:
    """Read a date without a time. The lines of a file share few days, so this is cached."""
    for pattern in _DAYS:
        found = pattern.fullmatch(text.strip(" ,-"))
        if found is None:
            continue
        day = int(found["day"])
        month = _month_of(found["month"])
        if month_first and "either_order" in pattern.groupindex:
            day, month = month, day
        year = int(found["year"])
        if len(found["year"]) == 2:
            year += 2000
        try:
            return date(year, month, day) if year in _YEARS else None
        except ValueError:
            return None
    return None


def _month_of(text: str) -> int:
    """Return the number of a month that is given by number or name, or 0 for another word."""
    if text.isdecimal():
        return int(text)
    for number, prefixes in enumerate(_MONTH_PREFIXES, 1):
        if text.lower().startswith(prefixes):
            return number
    return 0


class Spelling(NamedTuple):
    """The way in which a whole column writes its times."""

    orders: list[str | None]
    """The possible orders of day and month, or `[None]` if the order makes no difference."""
    has_dates: bool
    has_clock: bool


def spelling_of(texts: Iterable[str]) -> Spelling:
    """Read a column until it shows the order of day and month, and a time of day.

    One cell such as 03/02/2026 is ambiguous, but a 13/02/2026 elsewhere in its column settles it.
    """
    orders: list[str | None] = [None]
    is_order_known = False
    has_dates = False
    has_clock = False
    for text in texts:
        day_first = read_time(text)
        month_first = read_time(text, month_first=True)
        written = day_first or month_first
        if written is None:
            continue
        has_dates = True
        has_clock |= written.clock is not None
        if not is_order_known:
            # The orders agree about a date such as 03/03, so that one proves nothing.
            is_order_known = _shows_order(day_first, month_first)
            if day_first != month_first:
                readings = {DAY_FIRST: day_first, MONTH_FIRST: month_first}
                orders = [order for order, reading in readings.items() if reading]
        if is_order_known and has_clock:
            break
    return Spelling(orders, has_dates=has_dates, has_clock=has_clock)


def _shows_order(day_first: WrittenTime | None, month_first: WrittenTime | None) -> bool:
    """Return whether the two readings of a cell leave only one way to read its column.

    13/02/2026 has only one reading, and 2026-03-02 has a form in which the order is fixed.
    """
    if day_first is None or month_first is None:
        return True
    return day_first == month_first and day_first.day.day != day_first.day.month
