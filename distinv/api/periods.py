"""Tell a caller how the seqs and times that limit a report or a query were understood."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from typing import Literal

from distinv._util.times import format_time
from distinv._util.zones import local_zone_name, zone_name_of
from distinv.api.backend import Backend
from distinv.api.history.reading import commands_after
from distinv.errors import InvalidRequest, PermissionDenied, VersionMismatch
from distinv.model import Period, datetime_of

_NEARBY_COMMANDS = 8
"""Both ends of a period of up to this many commands are looked up with one query."""


async def period_of(
    backend: Backend,
    since: int | datetime | None,
    until: int | datetime | None,
    dated_by: Literal["booking", "event"] = "booking",
) -> Period:
    """Describe the period between two valid ends, and look up the times of those that are seqs."""
    zones = [zone_name_of(end) for end in (since, until) if isinstance(end, datetime)]
    since_seq = _seq_of(since)
    until_seq = _seq_of(until)
    times = await _booking_times(backend, [seq for seq in (since_seq, until_seq) if seq])
    return Period(
        since=_time_of(since, times),
        until=_time_of(until, times),
        since_seq=since_seq,
        until_seq=until_seq,
        time_zone=" to ".join(dict.fromkeys(zones)) or local_zone_name(),
        dated_by=dated_by,
    )


def _seq_of(end: int | datetime | None) -> int | None:
    if end is None or isinstance(end, datetime):
        return None
    return int(end)


def _time_of(end: int | datetime | None, times: Mapping[int, datetime]) -> datetime | None:
    if end is None or isinstance(end, datetime):
        return end
    return times.get(int(end))


async def _booking_times(backend: Backend, seqs: list[int]) -> dict[int, datetime]:
    """Return the local times of ascending seqs, as far as the caller finds them in the history."""
    times: dict[int, datetime] = {}
    for seq in seqs:
        if seq in times:
            continue
        limit = min(seqs[-1] - seq + 1, _NEARBY_COMMANDS)
        # The caller's own query decides whether the seq is acceptable.
        with suppress(InvalidRequest, PermissionDenied, VersionMismatch):
            for command in await commands_after(backend, seq - 1, limit):
                times[command.seq] = datetime_of(command.time_us).astimezone()
    return times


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
