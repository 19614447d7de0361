"""The first screen: the list of items, with filters for low stock and for a location."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from starlette.responses import Response

from distinv.api.stock_copy import Selection, StockCopy
from distinv.model import MAIN, Item
from distinv.web.page.listing import ROWS, Row, Table, cooperatively, page_number
from distinv.web.page.visit import PageRoute, Visit

RECENT = 10
_SEARCH_CHARS_MAX = 100
_SELECTIONS: dict[str, Selection] = {"all": "all", "low": "reorder", "sold-out": "sold-out"}
_LAG_MAX = 1_000
"""Number of log entries that a server can be behind before the page reports it."""
_HEALTHY_ROLES = ("leader", "follower", "learner", "relay")


class Filter(NamedTuple):
    text: str
    show: str
    location: str

    def find(self, copy: StockCopy, start: int, count: int) -> tuple[int, list[Item]]:
        return copy.find(self.text, _SELECTIONS[self.show], start, count, self.location)


class Stock(NamedTuple):
    """One row of the list. The quantities are those at the chosen location, if there is one."""

    item: Item
    on_hand: int
    reserved: int
    waiting: int
    available: int
    available_anywhere: int
    reorder_point: int | None


def routes() -> list[PageRoute]:
    return [PageRoute("GET", "/", _overview, "stock")]


async def _overview(visit: Visit) -> Response:
    stock, copy, chosen = visit.stock, visit.stock.copy, _filter(visit)
    visit.stop_if_unchanged(copy.position)
    if (skus := copy.scanned(chosen.text)) and copy.find(chosen.text, "all", 0, 0)[0] == 1:
        return visit.redirect("/ui/article", sku=skus[0])
    totals = {show: chosen._replace(show=show).find(copy, 0, 0)[0] for show in _SELECTIONS}
    page, pages = page_number(visit, totals[chosen.show])
    items = chosen.find(copy, (page - 1) * ROWS, ROWS)[1]
    return visit.render(
        "overview",
        copy=copy,
        chosen=chosen,
        totals=totals,
        page=page,
        pages=pages,
        rows=[_stock_of(copy, item, chosen.location) for item in items],
        recent=list(islice((each for each in copy.recent() if each.lines), RECENT)),
        servers_are_well=stock.is_current
        and all(each.role in _HEALTHY_ROLES and not each.suspect for each in stock.servers)
        and all((each.lag or 0) <= _LAG_MAX for each in stock.servers),
    )


async def table(visit: Visit) -> Table:
    """Return the list for a download.

    No column named like a level's quantity holds a sum over locations, because uploading the file
    again would put that sum at one location.
    """
    _, copy, chosen = visit.language, visit.stock.copy, _filter(visit)
    items = chosen.find(copy, 0, len(copy.items))[1]

    def amounts(item: Item, *numbers: int | None) -> Row:
        return [None if each is None else item.from_units(each) for each in numbers]

    def levels() -> Iterator[Row]:
        for item in items:
            kept_at = [level.location for level in copy.levels(item.sku)] or [MAIN]
            for location in [chosen.location] if chosen.location else kept_at:
                stock = _stock_of(copy, item, location)
                numbers = stock.on_hand, stock.reserved, stock.waiting, stock.available
                row = amounts(item, *numbers, stock.reorder_point)
                yield [item.sku, item.name, item.unit, *row, location]

    def shortages() -> Iterator[Row]:
        for item in items:
            stock = _stock_of(copy, item, "")
            row = amounts(item, stock.available, stock.waiting, stock.reorder_point)
            yield [item.sku, item.name, item.unit, *row]

    headings = [_("SKU"), _("Name"), _("Unit")]
    if chosen.show == "all":
        headings += [_("On hand"), _("Reserved"), _("Backordered"), _("Available")]
        return Table(
            "stock", [*headings, _("Reorder point"), _("Location")], cooperatively(levels())
        )
    headings += [_("Available at all locations"), _("Backordered"), _("Reorder point")]
    return Table(f"stock-{chosen.show}", headings, cooperatively(shortages()))


def _filter(visit: Visit) -> Filter:
    show = visit.query.get("show", "")
    text = visit.query.get("q", "").strip()[:_SEARCH_CHARS_MAX]
    return Filter(text, show if show in _SELECTIONS else "all", visit.query.get("location", ""))


def _stock_of(copy: StockCopy, item: Item, location: str) -> Stock:
    levels = [copy.level(item.sku, location)] if location else copy.levels(item.sku)
    sellable = [
        each for each in levels if (at := copy.locations.get(each.location)) and at.sellable
    ]
    return Stock(
        item,
        sum(each.on_hand for each in levels),
        sum(each.reserved + each.committed for each in levels),
        sum(each.waiting for each in levels),
        sum(each.available for each in sellable),
        copy.available(item.sku),
        copy.reorder_points.get(item.sku),
    )
