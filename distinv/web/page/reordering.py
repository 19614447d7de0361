"""The list for reordering: each item's recent sales, and the days for which its stock will last."""

from __future__ import annotations

from collections.abc import Iterator
from decimal import Decimal
from fractions import Fraction
from functools import partial
from math import floor
from typing import NamedTuple

import anyio
from anyio.lowlevel import checkpoint
from starlette.responses import Response

from distinv.api.backend import backend_of
from distinv.api.stock_copy import StockCopy
from distinv.config import SECOND
from distinv.errors import Unavailable
from distinv.model import datetime_of
from distinv.web.downloads import while_connected
from distinv.web.page.listing import ROWS, Row, Table, cooperatively, page_number
from distinv.web.page.overview import Stock, stock_of
from distinv.web.page.recent_sales import DAYS, STEP_ITEMS, RecentSales, SalesReader
from distinv.web.page.visit import PageRoute, Visit

_REUSE_US = 300 * SECOND


class Supply(NamedTuple):
    """One row of the list."""

    days: Decimal
    stock: Stock
    sold: Decimal
    unsellable: dict[str, int]


class Reordering:
    """The view and its download. Visitors share one reading of the history at a time."""

    def __init__(self) -> None:
        self._lock = anyio.Lock()
        self._reader = SalesReader()
        self._latest: RecentSales | None = None
        self._cluster = 0
        """The cluster of `_latest`. A restore changes it, and reuses seqs."""

    def routes(self) -> list[PageRoute]:
        return [PageRoute("GET", "/ui/reorder", self._show, "stock")]

    async def _show(self, visit: Visit) -> Response:
        visit.stop_if_unchanged()
        if "if-none-match" in visit.headers:
            # A live update takes only the notices. The rows stay put while someone orders by them.
            return visit.render("reorder", rows=None)
        return await while_connected(visit.request.receive, partial(self._render, visit))

    async def _render(self, visit: Visit) -> Response:
        sales = await self._sales(visit)
        rows = await supplies(visit.stock.copy, sales, visit.location)
        page, pages = page_number(visit, len(rows))
        return visit.render(
            "reorder",
            rows=rows[(page - 1) * ROWS : page * ROWS],
            page=page,
            pages=pages,
            days=_in_tenths(sales.days(visit.location)),
            full_days=DAYS,
            read_at=datetime_of(sales.until_us),
        )

    async def table(self, visit: Visit) -> Table:
        _ = visit.language
        sales = await self._sales(visit)
        found = await supplies(visit.stock.copy, sales, visit.location)
        period = _in_tenths(sales.days(visit.location))

        def rows() -> Iterator[Row]:
            for days, stock, sold, unsellable in found:
                item = stock.item
                units = stock.available, sum(unsellable.values()), stock.waiting, stock.oversold
                labels = item.sku, item.name, item.unit, visit.location
                yield *labels, days, sold, period, *map(item.from_units, units)

        headings = [_("SKU"), _("Name"), _("Unit"), _("Location")]
        headings += [_("Days of supply"), _("Sold"), _("Days of sales")]
        headings += [_("Available") if visit.location else _("Available at all locations")]
        headings += [_("Not sellable"), _("Backordered"), _("Sold, but not in the books")]
        return Table("reorder", headings, cooperatively(rows()))

    async def _sales(self, visit: Visit) -> RecentSales:
        if not visit.stock.is_current:
            raise Unavailable
        await visit.clock.synchronize(visit.client)
        cluster = visit.stock.copy.cluster
        # Turning a page continues the same list, even if the tills have sold more since.
        needed_seq = 0 if visit.number("page") else visit.stock.copy.seq
        async with self._lock:
            now_us = visit.clock.now_us()
            latest = self._latest if cluster == self._cluster else None
            if latest is None or latest.seq < needed_seq or now_us - latest.until_us > _REUSE_US:
                latest = await self._reader.read(backend_of(visit.client), now_us)
                self._latest = latest
                self._cluster = cluster
            return latest


async def supplies(copy: StockCopy, sales: RecentSales, location: str) -> list[Supply]:
    """Return the items that were sold: the shortest supply first, and then the best seller."""
    period = sales.days(location)
    closed = sorted(name for name in copy.locations if not copy.is_sellable(name))
    rows = []
    for number, sku in enumerate(sales.by_sku):
        if not number % STEP_ITEMS:
            await checkpoint()
        item = copy.items.get(sku)
        if item is None or item.discontinued:
            continue
        sold = sales.amount(item, location)
        if not sold:
            continue
        stock = stock_of(copy, item, location)
        days = period * Fraction(item.from_units(stock.available)) / Fraction(sold)
        rows.append(Supply(_in_tenths(days), stock, sold, _unsellable_units(copy, sku, closed)))
    return sorted(rows, key=lambda row: (row.days, -row.sold, row.stock.item.sku))


def _unsellable_units(copy: StockCopy, sku: str, closed: list[str]) -> dict[str, int]:
    """Return the units by location. Nothing records which branch they are meant for."""
    levels = [copy.level(sku, location) for location in closed]
    return {level.location: level.on_hand for level in levels if level.on_hand}


def _in_tenths(days: Fraction) -> Decimal:
    """Round down, so that less than a week never reads as 7 days."""
    return Decimal(floor(days * 10)).scaleb(-1)
