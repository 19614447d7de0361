"""The times that a visitor types for a count or a movement."""

from datetime import UTC, datetime, timedelta, tzinfo

from distinv._util.times import UnknownZone, parse_time
from distinv.model import datetime_of
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import Visit

_CLOCK_AHEAD = timedelta(minutes=5)
"""A typed time may lie this far in the future, because the visitor's clock may be ahead."""
FIELD_CHARS = len("2026-12-31T23:59")


def past_time(visit: Visit, text: str, problem: str, zone: tzinfo | None = None) -> datetime:
    """Parse a time. Raises FormError with `problem` if the time is unclear or in the future."""
    try:
        time = parse_time(text, zone=zone)
    except UnknownZone as error:
        raise FormError(visit.explain(error)) from None
    except ValueError, OverflowError:
        raise FormError(problem) from None
    latest = max(datetime.now(UTC), visit.now()) + _CLOCK_AHEAD
    if not datetime_of(0) < time < latest:
        raise FormError(problem)
    return time
