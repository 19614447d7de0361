"""Parse and print times. The parser never guesses, and accepts every printed time."""

import os
import re
from datetime import UTC, date, datetime, time, tzinfo

from distinv._util.messages import Message
from distinv._util.zones import is_local_zone_known
from distinv.errors import InvalidRequest

DAY_START = time.min
DAY_END = time.max.replace(fold=1)
"""If the clocks go back at midnight, the day ends after the repeated hour."""
LIKE_A_DATE = re.compile(r"(?P<year>199\d|20\d\d)((?P<month>0[1-9]|1[0-2])(?P<day>[0-3]\d)?)?")
"""Matches a year, or a month or day without hyphens."""
SEQ_PREFIX = "seq:"

# `fromisoformat` alone reads "2026-01-31+01:00" as 01:00, and "08.30" as a fraction of a second.
_FORM = re.compile(
    r"""(?P<day> \d{4} -? (\d\d -? \d\d | W\d\d (-?\d)?))
    ([^\d+-] (?P<clock> \d\d (:?\d\d (:?\d\d ([.,:]\d+)?)?)?)
    [ ]? (?P<offset> Z | UTC | [+-]\d\d (:?[0-5]\d){0,2})?)?""",
    re.VERBOSE,
)


class UnclearTime(ValueError):
    """A local time that the clocks repeat or skip. The message offers both readings."""


class UnknownZone(InvalidRequest):
    """A local date or time cannot be interpreted, because TZ names no time zone."""


def check_local_zone() -> None:
    """Raise UnknownZone if TZ is misspelled, or names a zone that is not installed."""
    if not is_local_zone_known():
        raise UnknownZone(
            Message(
                "unknown time zone {zone!r:.60} in the environment variable TZ; set it to a name "
                "such as Europe/Berlin, and check that the system package tzdata is installed",
                zone=os.environ["TZ"],
            )
        )


def on_local_day(day: date, edge: time) -> datetime:
    """Return the `DAY_START` or the `DAY_END` of a local day. Raises UnknownZone."""
    check_local_zone()
    return _readings(datetime.combine(day, edge))[edge.fold]


def parse_time(
    text: str, date_means: time | None = None, *, zone: tzinfo | None = None, local: bool = True
) -> datetime:
    """Parse an ISO 8601 time. Raises UnclearTime, UnknownZone, or ValueError for other text.

    A date alone is accepted only with `date_means`. A time without an offset is in `zone`, or else
    in local time if `local` allows that.
    """
    form = _FORM.fullmatch(text.strip())
    if form is None:
        raise ValueError("invalid time")
    offset = (form["offset"] or "").replace("UTC", "Z")
    clock = time.fromisoformat(form["clock"] + offset) if form["clock"] else date_means
    if clock is None or not (offset or local):
        raise ValueError("incomplete time")
    at = datetime.combine(date.fromisoformat(form["day"]), clock, clock.tzinfo or zone)
    if at.tzinfo is not None:
        return at
    if not form["clock"]:
        return on_local_day(at.date(), clock)
    check_local_zone()
    first, second = _readings(at)
    if first != second:
        problem = "occurs twice" if first < second else "does not exist"
        raise UnclearTime(
            f"the local time {at} {problem}, because the clocks change; give an offset, as in "
            f"{first.isoformat()} or {second.isoformat()}"
        )
    return first


def _readings(naive: datetime) -> list[datetime]:
    """Interpret a local time by the offsets before and after any clock change at that time."""
    try:
        seconds = [naive.replace(microsecond=0, fold=fold).timestamp() for fold in (0, 1)]
        moments = [datetime.fromtimestamp(each, UTC).astimezone() for each in seconds]
    except ValueError, OverflowError, OSError:
        return [naive.replace(tzinfo=UTC)] * 2  # Dates such as 9999-12-31 have no local time.
    return [each.replace(microsecond=naive.microsecond) for each in moments]


def format_time(at: datetime) -> str:
    """Return the exact local time, with its offset."""
    try:
        return str(at.astimezone())
    except ValueError, OverflowError, OSError:
        return str(at)


def format_short_time(at: datetime, timespec: str = "seconds") -> str:
    """Return the local time, with an offset only if the time would otherwise be ambiguous."""
    naive = at.astimezone().replace(tzinfo=None)
    first, second = _readings(naive)
    return (naive if first == second else at.astimezone()).isoformat(" ", timespec)
