"""Read and compare the days of orders, to tell apart receipts whose numbers restart."""

import re
from collections import Counter
from functools import lru_cache

from distinv.files.formats.date_spellings import CELL_CHARS_MAX, is_time
from distinv.files.words import words_for

_TIME = re.compile(r"[ T,]*\d\d?:\d\d.*|[();]")
"""Matches the time of day, and the characters that delimit a day in the ledger."""
_WORD = re.compile(r"[^\W\d]+")
_NUMBER = re.compile(r"\d+")
_PADDING = re.compile(r"\b(20(?=\d\d\b)|)0*")
"""Matches the leading zeros of a number, and the century of a year."""


def day_of(date: object, statuses: dict[str, object]) -> str:
    """Return a line's day as in "1.3.2026; paid", or "" if the line has no usable date.

    The date stays as written, because its format is unknown. The statuses follow, because some
    shops change an order's date along with its status.
    """
    if not date:
        return ""
    return _day_of_texts(str(date)[:40], str(list(statuses.values()))[:80])


@lru_cache(1)
def _day_of_texts(date: str, statuses: str) -> str:
    """Cache the last result, because the lines of an order repeat its date."""
    return _day_with_statuses(_TIME.sub("", date).strip(), statuses)


def with_clock(day: str, written: str) -> str:
    """Put the whole written time into a `day`, for a sale that has no number to identify it."""
    text = re.sub("[();]", "", written[:CELL_CHARS_MAX])
    # The result goes into a ledger note, from which `moment_of` must be able to read it again.
    if not day or not text.isprintable() or not is_time(text):
        return day
    _, separator, statuses = day.partition("; ")
    return f"{text}{separator}{statuses}"


def date_in(day: str) -> str:
    """Return a `day` without its time of day and its statuses."""
    return _TIME.sub("", day.partition("; ")[0])


def statuses_in(day: str) -> str:
    """Return the words of the statuses in a `day`."""
    return day.partition("; ")[2]


def says_shipped(day: str) -> bool:
    """Return whether the statuses in a `day` show that the whole order had been shipped."""
    return not says_unshipped(day) and words_for("status_picked").occurs_in(statuses_in(day))


def says_unshipped(day: str) -> bool:
    """Return whether the statuses in a `day` show that goods of the order were still waiting."""
    return words_for("status_unshipped").occurs_in(statuses_in(day))


@lru_cache(256)
def _day_with_statuses(day: str, statuses: str) -> str:
    """Do the work of `day_of`. It is cached, because many orders have the same day."""
    if not re.search(r"\w", day) or not day.isprintable():
        return ""
    words = " ".join(_WORD.findall(statuses.lower()))
    return f"{day}; {words}" if words else day


def may_be_same_order(day: str, other_day: str, *, is_fixed: bool) -> bool:
    """Compare two results of `day_of`. One may be empty, or reformatted by a spreadsheet.

    `is_fixed` means that the file's dates do not change with the status.
    """
    date, statuses = date_in(day), statuses_in(day)
    other_date, other_statuses = date_in(other_day), statuses_in(other_day)
    if statuses != other_statuses and not is_fixed:  # The date may be that of the latest status.
        return True
    if _format_of(date) == _format_of(other_date):
        return _PADDING.sub("", date) == _PADDING.sub("", other_date)
    # Another format may reorder the numbers, or lack one because it spells out the month.
    numbers = _numbers_in(date)
    other_numbers = _numbers_in(other_date)
    return numbers <= other_numbers or other_numbers <= numbers


def _format_of(date: str) -> str:
    """Return the shape of a date, such as "0-a-0" for "17-Mar-26".

    Only dates of one shape can be compared as text. A spreadsheet may have reformatted the others.
    """
    return _WORD.sub("a", _NUMBER.sub("0", date))


def _numbers_in(date: str) -> Counter[int]:
    """Return the numbers of a date by their last two digits, so that 2026 equals 26."""
    return Counter([int(digits[-2:]) for digits in _NUMBER.findall(date)])
