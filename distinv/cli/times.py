"""Options and argument types for points in time. A time without a zone is local time."""

from __future__ import annotations

import argparse
import sys
from datetime import datetime, time
from typing import TYPE_CHECKING

from distinv._util.times import (
    DAY_END,
    DAY_START,
    UnclearTime,
    UnknownZone,
    parse_time,
)
from distinv.cli.output import say

if TYPE_CHECKING:
    from distinv.api.backend import Backend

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


async def warn_of_years(options: argparse.Namespace, backend: Backend | None) -> None:
    """Say how an option such as `--since 2025` is understood."""
    from distinv.api.periods import year_warnings

    for text in await year_warnings(backend, vars(options), spelling="--{} {}", needs_time=False):
        say(f"warning: {text}", to=sys.stderr)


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


def _seq_or_time(text: str, date_means: time) -> int | datetime:
    return int(text) if text.isdecimal() else _time(text, date_means, "neither a seq nor a time")


def _time(text: str, date_means: time | None, problem: str) -> datetime:
    try:
        return parse_time(text, date_means).astimezone()
    except (UnclearTime, UnknownZone) as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    except (ValueError, OverflowError, OSError):  # Windows has no local time before 1970.
        raise argparse.ArgumentTypeError(f"{text!r} is {problem} such as {_EXAMPLE}") from None
