"""Tell a caller how the seqs and times that limit a report or a query were understood."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Literal

from distinv._util.times import format_time
from distinv._util.zones import local_zone_name, zone_name_of
from distinv.api.backend import Backend
from distinv.api.history.reading import read_command
from distinv.errors import InvalidRequest, PermissionDenied, VersionMismatch
from distinv.model import Period, datetime_of

_LIKE_A_DATE = re.compile(r"(?P<year>199\d|20\d\d)((0[1-9]|1[0-2])([0-3]\d)?)?")
"""Matches a year, or a month or day without hyphens."""


async def period_of(
    backend: Backend,
    since: int | datetime | None,
    until: int | datetime | None,
    dated_by: Literal["booking", "event"] = "booking",
) -> Period:
    """Describe the period between two valid ends, and look up the times of those that are seqs."""
    zones = [zone_name_of(end) for end in (since, until) if isinstance(end, datetime)]
    return Period(
        since=await _time_of(backend, since),
        until=await _time_of(backend, until),
        since_seq=_seq_of(since),
        until_seq=_seq_of(until),
        time_zone=" to ".join(dict.fromkeys(zones)) or local_zone_name(),
        dated_by=dated_by,
    )


def _seq_of(end: int | datetime | None) -> int | None:
    if end is None or isinstance(end, datetime):
        return None
    return int(end)


async def _time_of(backend: Backend, end: int | datetime | None) -> datetime | None:
    if end is None or isinstance(end, datetime):
        return end
    return await _booking_time(backend, int(end))


async def _booking_time(backend: Backend, seq: int) -> datetime | None:
    """Return the local time of a command, or None if the caller cannot find it in the history."""
    try:
        command = await read_command(backend, seq)
    except (InvalidRequest, PermissionDenied, VersionMismatch):
        return None  # The caller's own query decides whether the seq is acceptable.
    if command is None:
        return None
    return datetime_of(command.time_us).astimezone()


def describe_period(period: Period) -> str:
    """Return one line with both ends, the time zone and the kind of date."""
    first = _describe_end(period.since, period.since_seq) or "the start of the history"
    last = _describe_end(period.until, period.until_seq) or "the latest booking"
    return f"from {first} to {last}, {_describe_dates(period)}"


def describe_moment(period: Period) -> str:
    """Like `describe_period`, for the stock at the end of the period."""
    return f"at {_describe_end(period.until, period.until_seq)}, {_describe_dates(period)}"


def _describe_dates(period: Period) -> str:
    return f"time zone {period.time_zone}, by {period.dated_by} date"


def _describe_end(at: datetime | None, seq: int | None) -> str:
    if seq is None:
        return str(at or "")
    if at is None:
        return f"seq {seq}"
    return f"seq {seq} (booked {format_time(at)})"


async def year_warnings(
    backend: Backend | None, arguments: Mapping[str, object], *, spelling: str, needs_time: bool
) -> list[str]:
    """Return a warning for each seq in `at`, `since` or `until` that looks like a year or a date.

    `spelling` is the template of an option, with its name and value. `needs_time` is true if the
    interface accepts no date alone. Without a backend, the warnings lack the time of the booking.
    """
    warnings = []
    for name in ("at", "since", "until"):
        seq = arguments.get(name)
        if not isinstance(seq, int) or not (found := _LIKE_A_DATE.fullmatch(str(seq))):
            continue
        booked_at = None
        if backend is not None and arguments.get("read") != "local":  # The lookup needs a leader.
            booked_at = await _booking_time(backend, seq)
        year = found["year"]
        edge = f"{year}-01-01T00:00Z" if name == "since" else f"{year}-12-31T23:59:59.999999Z"
        if not needs_time:
            edge = edge.partition("T")[0]
        warnings.append(
            f"{spelling.format(name, seq)} was read as {_describe_end(booked_at, seq)}, not as a "
            f"date. For the year {year}, write {spelling.format(name, edge)}"
        )
    return warnings
