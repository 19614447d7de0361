"""Options and argument types for points in time. A time without a zone is local time."""

from __future__ import annotations

import argparse
from datetime import date, datetime, time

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
    return _seq_or_time(text, time.min)


def seq_or_closing_time(text: str) -> int | datetime:
    """Parse a seq or an ISO 8601 time. A date alone means the end of that day."""
    # If the clocks go back at midnight, the day ends after the repeated hour.
    return _seq_or_time(text, time.max.replace(fold=1))


def exact_time(text: str) -> datetime:
    """Parse an ISO 8601 time that includes the time of day.

    A date alone would not say whether a movement came before or after a count on that day.
    """
    try:
        if _date_of(text) is None:
            return datetime.fromisoformat(text).astimezone()
    except (ValueError, OverflowError):
        pass
    raise argparse.ArgumentTypeError(
        f"{text!r} is not a date with a time of day, such as {_EXAMPLE}"
    )


def _seq_or_time(text: str, time_of_day: time) -> int | datetime:
    try:
        if text.isdigit():
            return int(text)
        day = _date_of(text)
        found = datetime.fromisoformat(text) if day is None else datetime.combine(day, time_of_day)
        return found.astimezone()
    except (ValueError, OverflowError):
        raise argparse.ArgumentTypeError(
            f"{text!r} is neither a seq nor a time such as {_EXAMPLE}"
        ) from None


def _date_of(text: str) -> date | None:
    try:
        return date.fromisoformat(text)
    except ValueError:
        return None
