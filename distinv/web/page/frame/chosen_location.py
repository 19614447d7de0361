"""The workplace, at which a visitor books, and the location that a view shows.

The query parameter `location` names both, unless the address also has `workplace`. `Visit.url` and
the search forms add that parameter, so looking at another location never changes the workplace.

Two tabs can work at different locations. A cookie only supplies the workplace for an address that
was typed or bookmarked without one.
"""

from urllib.parse import quote, unquote

from starlette.responses import Response

from distinv.model import MAIN
from distinv.web.page.frame.visit import Visit

_COOKIE = "distinv-location"
_YEAR_S = 365 * 24 * 3600


def choose(visit: Visit) -> None:
    """Set the workplace of an admitted visitor."""
    if not visit.stock.is_loaded:
        return
    is_in_address = "location" in visit.query or bool(visit.workplace)
    is_move = visit.form.get("kind") == "move"
    in_form = visit.form.get("location")
    if is_move or visit.route.section in ("files", "incoming"):
        in_form = None  # A move, a file or a purchase order can name another branch.
    proposed = visit.booking_location()
    if visit.route.path == "/ui/article":  # An item's forms book at the location that is shown.
        proposed = visit.location or proposed
    if in_form and in_form != proposed:
        visit.work_at(in_form)
    elif not is_in_address and (is_move or _is_arriving(visit)):
        visit.work_at(usual(visit))
    if visit.route.section == "scan":
        # That screen shows only the workplace, and names it even if there is nothing to choose.
        is_only_location = visit.workplace == MAIN and not visit.has_several_locations()
        visit.work_at("" if is_only_location else visit.workplace)


def _is_arriving(visit: Visit) -> bool:
    """Return whether a view was opened from outside the page."""
    if visit.route.method != "GET" or visit.route.section is None:
        return False
    site = visit.headers.get("sec-fetch-site")
    if site is not None:
        return site != "same-origin"
    # Over plain HTTP, a browser sends that header only to its own machine.
    referring_host = visit.headers.get("referer", "").partition("://")[2].partition("/")[0]
    return referring_host != visit.headers.get("host")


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
    """Store the workplace that the request has named, for the next tab."""
    if "if-none-match" in visit.headers:
        return  # A live update is not a choice.
    fields = visit.form if visit.route.method == "POST" else visit.request.query_params
    if "location" not in fields:
        return
    value = quote(visit.workplace, safe="")
    if value != visit.request.cookies.get(_COOKIE, ""):
        visit.set_cookie(response, _COOKIE, value, _YEAR_S if value else 0)
