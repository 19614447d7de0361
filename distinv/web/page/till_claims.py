"""Views of the goods that are sold, but not in the books: shortfalls, and the claims of tills."""

from __future__ import annotations

from starlette.responses import Response

from distinv.model import Reservation
from distinv.web.page.listing import ROWS, page_number
from distinv.web.page.visit import PageRoute, Visit


def routes() -> list[PageRoute]:
    return [PageRoute("GET", "/ui/claims", _list, "stock")]


async def _list(visit: Visit) -> Response:
    copy = visit.stock.copy
    visit.stop_if_unchanged(copy.position)
    sku = visit.query.get("sku", "")
    short_levels = copy.short_levels
    if sku:
        short_levels = [(each, location) for each, location in short_levels if each == sku]
    if visit.location:
        short_levels = [(each, place) for each, place in short_levels if place == visit.location]
    rows = [*short_levels, *copy.till_claims.oldest_first(sku, visit.location)]
    page, pages = page_number(visit, len(rows))
    shown = rows[(page - 1) * ROWS : page * ROWS]
    return visit.render(
        "claims",
        short_levels=[copy.level(*row) for row in shown if isinstance(row, tuple)],
        claims=[row for row in shown if isinstance(row, Reservation)],
        page=page,
        pages=pages,
    )
