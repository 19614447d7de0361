"""Find the lines of a file without order numbers that repeat sales from other files.

Two customers can buy the same goods at the same time, so a match is only a doubt.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, time
from functools import lru_cache, partial
from typing import NamedTuple

from distinv._util.messages import Message
from distinv._util.times import DAY_END
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.config import SECOND
from distinv.files.checking.preview import Key
from distinv.files.doubts import REPEATED_SALES
from distinv.files.orders.booked_lines import BookedLines, Goods, SaleLine, lines_in
from distinv.files.orders.ledger import BookedOrders
from distinv.files.questions import answer
from distinv.files.timing.lines import DAY_US
from distinv.files.timing.spellings import read_time
from distinv.model import Question, datetime_of

SKIP_REPEATS = "skip-repeats"
BOOK_REPEATS = "book-repeats"
"""The values of `changed_orders` that answer the doubt. No layout saves that option."""
_MINUTE_US = 60 * SECOND
_EARLY_US = 2 * DAY_US
"""A sale can be booked before its time, for example if that is the end of the day."""


class Overlap(NamedTuple):
    repeats: dict[int, SaleLine]
    """The lines that this file has not booked, but another file has, by line number."""
    is_dated: bool
    was_left_out: bool
    """Whether an earlier import of this file has booked all lines except the repeats."""

    def doubt(self) -> Question:
        number, line = next(iter(self.repeats.items()))
        sku, _ = line.goods.level
        if self.is_dated:
            text = Message(
                "some lines have the time, item and quantity of sales that another file has booked "
                "({count} in all, such as {sku!r} in line {line}). If they are the same sales, "
                "booking them subtracts their units twice",
                count=len(self.repeats),
                sku=sku,
                line=number,
            )
        else:
            text = Message(
                "all lines have the items and quantities of another file that is booked. If they "
                "are the same sales, booking them subtracts their units twice"
            )
        skip = Message("leave out these lines, because they are booked")
        book = Message("book these lines too, because they are further sales")
        answers = (
            answer(skip, changed_orders=SKIP_REPEATS),
            answer(book, changed_orders=BOOK_REPEATS),
        )
        return Question(REPEATED_SALES, "", text, answers)


async def find_overlap(
    backend: Backend, lines: Mapping[int, SaleLine], ledger: BookedOrders, others: BookedLines
) -> Overlap:
    """Compare a file's lines, by number, with other files. `ledger` has its own bookings."""
    references = [line.reference for line in lines.values()]
    own_lines = await backend.run_blocking(partial(lines_in, ledger, references))
    own = {line.reference for line in own_lines}
    pending = {number: line for number, line in lines.items() if line.reference not in own}
    if not pending:
        return Overlap({}, is_dated=False, was_left_out=False)
    goods = Counter(line.goods for line in lines.values())
    since_us = await backend.run_blocking(partial(_search_times, lines.values()))
    matched: set[str] = set()
    if since_us:
        booked = await others.since(since_us, set(goods))
        # The pending lines go first, because they are the ones that an earlier run has left out.
        in_turn = [*pending.values(), *own_lines]
        matched = await backend.run_blocking(partial(_match, in_turn, booked))
    elif await others.has_equal_file(goods, max(lines)):
        matched = set(references)
    repeats = {number: line for number, line in pending.items() if line.reference in matched}
    was_left_out = False
    if own and own.isdisjoint(matched) and len(repeats) == len(pending):
        # Lines are booked in the order of the file, so an interruption leaves only the last ones.
        was_left_out = min(pending) < max(lines.keys() - pending.keys())
    return Overlap(repeats, is_dated=bool(since_us), was_left_out=was_left_out)


def _search_times(lines: Iterable[SaleLine]) -> dict[Key, int]:
    """Return the earliest time at which a dated line of each level can have been booked."""
    times_us: dict[Key, int] = {}
    for line in lines:
        time_us = line.time_us or _earliest_reading(line.day)
        if time_us is not None:
            level = line.goods.level
            since_us = time_us - _EARLY_US
            times_us[level] = min(since_us, times_us.get(level, since_us))
    return times_us


@lru_cache(256)
def _earliest_reading(day: str) -> int | None:
    """Return the start of a day that may begin with its month, or None if it is unreadable."""
    text = day.partition("; ")[0]
    times_us = []
    for month_first in False, True:
        written = read_time(text, month_first=month_first)
        if written is not None:
            times_us.append(time_us_of(datetime.combine(written.day, time.min).astimezone()))
    return min(times_us, default=None)


class _Pool:
    """Booked lines, which can be found under several times, but taken only once."""

    def __init__(self) -> None:
        self._references: defaultdict[tuple[Goods, int | str], list[str]] = defaultdict(list)
        self._taken: set[str] = set()

    def add(self, line: SaleLine, when: int | str) -> None:
        self._references[line.goods, when].append(line.reference)

    def take(self, line: SaleLine, when: int | str) -> bool:
        """Use up a booked line with the same goods, and return whether there was one."""
        references = self._references.get((line.goods, when), [])
        while references:
            reference = references.pop()
            if reference not in self._taken:
                self._taken.add(reference)
                return True
        return False


def _match(lines: Sequence[SaleLine], booked: Iterable[SaleLine]) -> set[str]:
    """Return the references of the lines that have a booked counterpart, each a different one."""
    pool = _Pool()
    for line in booked:
        if line.time_us is not None:
            pool.add(line, line.time_us)
            # A spreadsheet drops the seconds when it saves a file again.
            pool.add(line, line.time_us - line.time_us % _MINUTE_US)
        if line.day:
            pool.add(line, line.day)
        if line.day and not _has_clock(line):
            pool.add(line, _whole_day(line))
    matched = set()
    for line in lines:
        if line.time_us is not None and pool.take(line, line.time_us):
            matched.add(line.reference)
    # One of the imports may have ignored the dates, or have chosen the other end of the day.
    for line in lines:
        if line.reference in matched or not line.day:
            continue
        when = _whole_day(line) if _has_clock(line) else line.day
        if pool.take(line, when):
            matched.add(line.reference)
    return matched


def _whole_day(line: SaleLine) -> str:
    """Return the key of the booked lines that may be from any time of this line's day."""
    return f"*{line.day}"


def _has_clock(line: SaleLine) -> bool:
    """Return whether a line has a time of day, and not just a date."""
    if line.time_us is None:
        return False
    return datetime_of(line.time_us).astimezone().time() not in (time.min, DAY_END)
