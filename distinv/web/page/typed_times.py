"""The times that a visitor types for a count or a delivery."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from distinv._util.times import UnknownZone, parse_time
from distinv.api.history.features import Feature
from distinv.model import datetime_of
from distinv.web.page.language import FormError
from distinv.web.page.visit import Visit

_CLOCK_AHEAD = timedelta(minutes=5)
"""A typed time may lie this far in the future, because the visitor's clock may be ahead."""
FIELD_CHARS = len("2026-12-31T23:59")


def past_time(visit: Visit, text: str, problem: str) -> datetime:
    """Parse a time. Raises FormError with `problem` if the time is unclear or in the future."""
    try:
        time = parse_time(text)
    except UnknownZone as error:
        raise FormError(visit.explain(error)) from None
    except (ValueError, OverflowError):
        raise FormError(problem) from None
    latest = max(datetime.now(UTC), visit.now()) + _CLOCK_AHEAD
    if not datetime_of(0) < time < latest:
        raise FormError(problem)
    return time


def arrival(visit: Visit) -> datetime | None:
    """Return the form's time of a delivery, if one was typed. Raises FormError."""
    _ = visit.language
    text = visit.form.get("arrived_at", "")
    if not text:
        return None
    if visit.has_server_before(Feature.DATED_COUNTS):
        raise FormError(_("The servers need an upgrade to accept the time of a delivery."))
    problem = _("The time of the delivery must be an unambiguous time in the past.")
    return past_time(visit, text + visit.form.get("utc_offset", ""), problem)


def arrival_fields(time: datetime | None) -> dict[str, str]:
    """Return the form fields for the time of a booked delivery, if that time was typed."""
    text = ""
    if time and not time.second and not time.microsecond:  # The field holds whole minutes.
        text = time.astimezone().isoformat(timespec="minutes")
    return {"arrived_at": text[:FIELD_CHARS], "utc_offset": text[FIELD_CHARS:]}
