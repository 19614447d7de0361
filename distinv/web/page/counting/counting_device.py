"""The cookies in which a browser remembers its part in a stocktake. They work without JavaScript.

A browser can have thousands of scanned items, which no cookie could hold. It therefore only keeps a
random id, and each of its counts has that id as its note.
"""

import secrets
from urllib.parse import quote, unquote

from starlette.responses import Response

from distinv.web.page.frame.visit import Visit

_ID_COOKIE = "distinv-device"
_ID_CHARS = 16
_DAY_S = 24 * 3600
_ID_AGE_S = 365 * _DAY_S
SETTING_AGE_S = 60 * _DAY_S
"""Each stocktake has its own cookie. These must expire before they fill a request's headers."""
PAUSE_S = 3600
"""After a pause of this length, a typed time must be confirmed, because the next entry may come
from a shelf instead of from the same sheet of paper."""


def note(visit: Visit) -> str:
    """Return the note that marks this device's counts, or "" if it keeps no cookies."""
    device = visit.request.cookies.get(_ID_COOKIE, "")
    if len(device) == _ID_CHARS and device.isalnum():
        return f"device {device} {visit.claims.name if visit.claims else ''}".strip()
    return ""


def name_in(device_note: str) -> str:
    """Return the name of the person who was signed in at the device, or ""."""
    match device_note.split(" ", 2):
        case ["device", _, name]:
            return name
    return ""


def identify(visit: Visit, response: Response) -> None:
    """Give the device an id, unless it has one."""
    if not note(visit):
        visit.set_cookie(response, _ID_COOKIE, secrets.token_hex(_ID_CHARS // 2), _ID_AGE_S)


def cookie_name(visit: Visit) -> str:
    """Name the time's cookie. Two clusters on one host share cookies, and stocktake numbers."""
    return f"distinv-time-{visit.stock.copy.cluster:x}-{visit.number('id')}"


def in_use_cookie_name(visit: Visit) -> str:
    """Name the cookie that each entry with a typed time renews, and that expires in a pause."""
    return f"{cookie_name(visit)}-in-use"


def has_lapsed(visit: Visit, value: str) -> bool:
    """Return whether `value` is the remembered time, and has not been used since a pause."""
    is_in_use = in_use_cookie_name(visit) in visit.request.cookies
    return bool(value) and value == recall(visit) and not is_in_use


def recall(visit: Visit) -> str:
    """Return the device's typed time for the stocktake in the address, or ""."""
    return unquote(visit.request.cookies.get(cookie_name(visit), ""))


def remember(visit: Visit, response: Response, value: str) -> None:
    """Store the typed time, or forget it if `value` is empty."""
    if value:
        visit.set_cookie(response, in_use_cookie_name(visit), "yes", PAUSE_S, is_for_scripts=True)
    if value == recall(visit):
        return
    visit.set_cookie(
        response,
        cookie_name(visit),
        quote(value, safe=""),
        SETTING_AGE_S if value else 0,
        is_for_scripts=True,  # `static/stocktake.js` stores a time as it is typed.
    )
