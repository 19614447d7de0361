"""The location at which a visitor works.

The choice is the query parameter `location`, which `Visit.url` adds to every link and form. Two
tabs can therefore work at different locations. A cookie only supplies the choice for an address
that was typed or bookmarked without one.
"""

from __future__ import annotations

from urllib.parse import quote, unquote

from starlette.responses import Response

from distinv.model import MAIN
from distinv.web.page.visit import Visit

_COOKIE = "distinv-location"
_YEAR_S = 365 * 24 * 3600


def choose(visit: Visit) -> None:
    """Set the location of an admitted visitor."""
    if not visit.stock.is_loaded:
        return
    in_form = visit.form.get("location")
    if visit.form.get("kind") == "move":  # Its field is the source, which can be another branch.
        visit.location = visit.query.get("location", usual(visit))
    elif in_form and in_form != visit.booking_location():
        visit.location = in_form
    elif "location" not in visit.query and _is_arriving(visit):
        visit.location = usual(visit)
    is_only_location = visit.location == MAIN and not visit.has_several_locations()
    if is_only_location and visit.route.section == "scan":
        visit.location = ""  # That screen names the location even if there is nothing to choose.


def _is_arriving(visit: Visit) -> bool:
    """Return whether a view was opened from outside the page."""
    if visit.route.method != "GET" or visit.route.section is None:
        return False
    return visit.headers.get("sec-fetch-site") != "same-origin"


def usual(visit: Visit) -> str:
    """Return the browser's last choice if the visitor may book there, or their only location."""
    if not visit.has_several_locations():
        return ""
    allowed = visit.locations()
    if len(allowed) == 1:
        return allowed[0]
    remembered = unquote(visit.request.cookies.get(_COOKIE, ""))
    return remembered if remembered in allowed else ""


def remember(visit: Visit, response: Response) -> None:
    """Store the location that the request has named, for the next tab."""
    if "if-none-match" in visit.headers:
        return  # A live update is not a choice.
    fields = visit.form if visit.route.method == "POST" else visit.request.query_params
    if "location" not in fields:
        return
    value = quote(visit.location, safe="")
    if value != visit.request.cookies.get(_COOKIE, ""):
        visit.set_cookie(response, _COOKIE, value, _YEAR_S if value else 0)
