"""The list of shortfalls: goods that are removed or sold, but not in the books."""

from starlette.responses import Response

from distinv.web.page.frame.listing import ROWS, page_number
from distinv.web.page.frame.visit import PageRoute, Visit


def routes() -> list[PageRoute]:
    return [PageRoute("GET", "/ui/shortfalls", _list, "stock")]


async def _list(visit: Visit) -> Response:
    copy = visit.stock.copy
    visit.stop_if_unchanged(copy.position)
    sku = visit.query.get("sku", "")
    short_levels = copy.short_levels
    if sku:
        short_levels = [(each, location) for each, location in short_levels if each == sku]
    if visit.location:
        short_levels = [(each, place) for each, place in short_levels if place == visit.location]
    page, pages = page_number(visit, len(short_levels))
    shown = short_levels[(page - 1) * ROWS : page * ROWS]
    return visit.render(
        "stock/shortfalls",
        short_levels=[copy.level(*key) for key in shown],
        page=page,
        pages=pages,
    )
