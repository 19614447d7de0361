"""Options and argument types for points in time. A time without a zone is local time."""

import argparse
import calendar
import re
from datetime import date, datetime, time

from distinv._util.times import (
    DAY_END,
    DAY_START,
    LIKE_A_DATE,
    SEQ_PREFIX,
    UnclearTime,
    UnknownZone,
    parse_time,
)

_EXAMPLE = "2026-01-31T08:00"


def add_moment(parser: argparse.ArgumentParser, option: str, text: str) -> None:
    """Add an option for the last seq or time to include. `text` starts its help."""
    parser.add_argument(
        option,
        metavar="SEQ|TIME",
        type=seq_or_closing_time,
        help=f"{text} this seq or booking time; a date such as 2026-01-31 means the end of that "
        "day in local time (default: now)",
    )


def seq_or_time(text: str) -> int | datetime:
    """Parse a seq or an ISO 8601 time. A date alone means the start of that day."""
    return _seq_or_time(text, DAY_START)


def seq_or_closing_time(text: str) -> int | datetime:
    """Parse a seq or an ISO 8601 time. A date alone means the end of that day."""
    return _seq_or_time(text, DAY_END)


def opening_time(text: str) -> datetime:
    """Parse an ISO 8601 time. A date alone means the start of that day."""
    return _time(text, DAY_START, "not a time")


def exact_time(text: str) -> datetime:
    """Parse an ISO 8601 time that includes the time of day.

    A date alone would not say whether a movement came before or after a count on that day.
    """
    return _time(text, None, "not a date with a time of day,")


def day(text: str) -> date:
    try:
        return date.fromisoformat(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not a date such as 2026-01-31") from None


def _seq_or_time(text: str, date_means: time) -> int | datetime:
    if found := LIKE_A_DATE.fullmatch(text):
        day = _day_meant(found, date_means)
        raise argparse.ArgumentTypeError(
            f"{text} could be a date or a seq; write {day} for the date, or "
            f"{SEQ_PREFIX}{text} for the seq"
        )
    number = text.removeprefix(SEQ_PREFIX)
    if number.isdecimal():
        return int(number)
    return _time(text, date_means, "neither a seq nor a time")


def _day_meant(found: re.Match[str], date_means: time) -> str:
    """Return the first or the last day of the year, month or day that `LIKE_A_DATE` has found."""
    is_start = date_means == DAY_START
    year = int(found["year"])
    month = int(found["month"] or (1 if is_start else 12))
    _, last_day = calendar.monthrange(year, month)
    day = int(found["day"] or (1 if is_start else last_day))
    return f"{year}-{month:02}-{day:02}"


def _time(text: str, date_means: time | None, problem: str) -> datetime:
    try:
        return parse_time(text, date_means).astimezone()
    except (UnclearTime, UnknownZone) as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    except ValueError, OverflowError, OSError:  # Windows has no local time before 1970.
        raise argparse.ArgumentTypeError(f"{text!r} is {problem} such as {_EXAMPLE}") from None
