"""Pair up sales without order numbers that have the same goods and the same time.

Two files can write one time differently: a spreadsheet reformats the dates and drops the seconds,
and one import may use the dates while the other ignores them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from datetime import date, time
from functools import lru_cache
from itertools import product
from typing import NamedTuple

from distinv._util.times import DAY_END
from distinv.config import SECOND
from distinv.files.timing.spellings import TimeSpan, WrittenTime, read_time
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import datetime_of

_MINUTE_US = 60 * SECOND


class Goods(NamedTuple):
    level: LevelKey
    quantity: int
    """The sold units. A return is negative."""


class SaleTime(NamedTuple):
    """The time of a sale, as precisely as it is known."""

    spans: tuple[TimeSpan, ...] = ()
    """One span, or two if the date may begin with its day or with its month."""
    text: str = ""
    """A date that cannot be read, such as `28 Dec`. It is compared as written."""

    def days(self) -> set[date | str]:
        """Return the days on which the sale may have happened."""
        if self.text:
            return {self.text}
        return {_local_day(span.start_us) for span in self.spans}

    def may_equal(self, other: SaleTime) -> bool:
        """Compare two times that share a day."""
        if self.text:
            return True
        pairs: Iterable[tuple[TimeSpan, TimeSpan]] = product(self.spans, other.spans)
        if len(self.spans) == len(other.spans):  # 01/02 is not 02/01, in whichever order.
            pairs = zip(self.spans, other.spans)
        return any(a.start_us < b.end_us and b.start_us < a.end_us for a, b in pairs)


class SaleLine(NamedTuple):
    """A line without an order number, either in the file or in the ledger."""

    reference: str
    goods: Goods
    time: SaleTime


@lru_cache(4_096)
def sale_time(day: str, used_us: int | None) -> SaleTime:
    """Combine a line's `day` with the time at which its import books it, if there is one."""
    text = day.partition("; ")[0]
    readings = [read_time(text, month_first=month_first) for month_first in (False, True)]
    spans = list(dict.fromkeys(reading.period() for reading in readings if reading))
    if used_us is None:
        return SaleTime(tuple(spans), "" if spans else text)
    used = _span_around(used_us)
    for span in spans:
        # The booked time shows which reading of the date was meant. Of the two, the shorter span is
        # kept, because 14:05 tells more sales apart than a whole day does.
        if span.start_us <= used_us < span.end_us:
            return SaleTime((min(span, used, key=lambda each: each.end_us - each.start_us),))
    if text:  # The import has stated one time for its whole file.
        return sale_time(day, None)
    return SaleTime((used,))


def days_of(lines: Iterable[SaleLine]) -> list[date]:
    """Return the readable days of one file in ascending order.

    For dates such as 03/02, the order of day and month is the one that gives the shorter period.
    """
    times = {line.time for line in lines if line.time.spans}
    if not times:
        return []
    day_first = sorted({_local_day(each.spans[0].start_us) for each in times})
    month_first = sorted({_local_day(each.spans[-1].start_us) for each in times})
    return min(day_first, month_first, key=lambda days: days[-1] - days[0])


def _span_around(time_us: int) -> TimeSpan:
    """Return the day, minute or second that an instant stands for."""
    local = datetime_of(time_us).astimezone()
    if local.time() in (time.min, DAY_END):
        return WrittenTime(local.date(), None).period()
    return TimeSpan(time_us, time_us + (SECOND if time_us % _MINUTE_US else _MINUTE_US))


@lru_cache(4_096)
def _local_day(time_us: int) -> date:
    return datetime_of(time_us).astimezone().date()


class SalePool:
    """Sales that can be looked up by their goods and time."""

    def __init__(self, lines: Iterable[SaleLine]) -> None:
        self._by_day: defaultdict[tuple[Goods, date | str], dict[SaleTime, list[str]]]
        self._by_day = defaultdict(dict)
        self._taken: set[str] = set()
        for line in lines:
            for day in line.time.days():
                self._by_day[line.goods, day].setdefault(line.time, []).append(line.reference)

    def has(self, line: SaleLine) -> bool:
        """Return whether any of the sales may be the same as this line."""
        return any(self._candidates(line, is_exact=False))

    def take(self, line: SaleLine, *, is_exact: bool) -> bool:
        """Use up one sale that may be the same as this line, and return whether there was one."""
        for references in self._candidates(line, is_exact=is_exact):
            while references:
                reference = references.pop()
                if reference not in self._taken:
                    self._taken.add(reference)
                    return True
        return False

    def _candidates(self, line: SaleLine, *, is_exact: bool) -> Iterator[list[str]]:
        for day in line.time.days():
            by_time = self._by_day.get((line.goods, day), {})
            yield by_time.get(line.time, [])
            if not is_exact:
                yield from (by_time[each] for each in by_time if line.time.may_equal(each))
