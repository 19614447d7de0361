"""The header of every booking: where and when it happened, and its reference.

`templates/goods/header.html` has the fields.
"""

from collections.abc import Awaitable, Callable, Collection
from datetime import datetime
from functools import partial

from distinv.model import Receipt, Reservation
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.typed_times import FIELD_CHARS, past_time
from distinv.web.page.frame.visit import Visit
from distinv.web.page.goods.reporting import Booked, Submission


def location(visit: Visit) -> str:
    """Return the form's location. Raises FormError if the form asked, and got no answer."""
    check_answered(visit, visit.form.get("location"))
    return visit.form.get("location") or visit.workplace or visit.locations()[0]


def check_answered(visit: Visit, name: str | None) -> None:
    """Raise FormError for an empty location. A form without that field passes None."""
    _ = visit.language
    if name == "" and visit.has_several_locations():
        raise FormError(_("Choose the location."))


def reference(visit: Visit) -> str | None:
    return visit.form.get("reference", "").strip() or None


def time(visit: Visit) -> datetime | None:
    """Return the form's time, if one was typed. Raises FormError."""
    _ = visit.language
    text = visit.form.get("arrived_at", "")
    if not text:
        return None
    problem = _("The time of the booking must be an unambiguous time in the past.")
    return past_time(visit, text + visit.form.get("utc_offset", ""), problem)


def time_fields(at: datetime | None) -> dict[str, str]:
    """Return the form fields for the time of an earlier booking, if that time was typed."""
    text = ""
    if at and not at.second and not at.microsecond:  # The field holds whole minutes.
        text = at.astimezone().isoformat(timespec="minutes")
    return {"arrived_at": text[:FIELD_CHARS], "utc_offset": text[FIELD_CHARS:]}


async def book(
    visit: Visit,
    send: Callable[..., Awaitable[Receipt | Reservation]],
    key: str,
    skus: Collection[str],
    locations: Collection[str],
) -> Booked:
    """Call `send` with the form's time and reference, to move `skus` at `locations`."""
    at = time(visit)
    if at is not None:
        await visit.clock.synchronize(visit.client)
    send = partial(send, reference=reference(visit))
    return await Submission(visit, send, key, skus, locations).book(at)
