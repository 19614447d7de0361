"""The list for reordering: each item's sales, how long its stock lasts, and how much to order."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from decimal import Decimal
from fractions import Fraction
from functools import partial
from math import ceil, inf
from typing import NamedTuple

import anyio
from anyio.lowlevel import checkpoint
from attrs import evolve
from starlette.responses import Response

from distinv.api.backend import backend_of
from distinv.api.stock_copy import StockCopy
from distinv.client.client import InventoryClient
from distinv.client.live import LiveStock
from distinv.config import SECOND
from distinv.errors import DistinvError, InvalidRequest, Unavailable, UnknownLocation
from distinv.files.booking.history.backorders import waiting_orders
from distinv.inventory.protocol import incoming as stored
from distinv.model import MAIN, TRANSIT, Item, Reorder, datetime_of
from distinv.web.access import LOGGER
from distinv.web.downloads import while_connected
from distinv.web.page.buying.purchase_form import FIELDS_MAX, show_draft
from distinv.web.page.buying.recent_sales import (
    DAY_US,
    DAYS,
    DAYS_MIN,
    STEP_ITEMS,
    RecentSales,
    SalesReader,
    TooManyLines,
    count_recent_commands,
)
from distinv.web.page.frame.cluster_clock import ClusterClock
from distinv.web.page.frame.listing import ROWS, FilteredRows, Row, cooperatively, page_number
from distinv.web.page.frame.visit import PageRoute, Visit
from distinv.web.page.stock.item_supplier import suppliers_by_sku
from distinv.web.page.stock.overview import OverviewRow, location_rules, stock_of, stored_rules

_REUSE_US = 300 * SECOND
_QUIET_START_S = 2
"""The first requests after a start come before the reading ahead."""
_READ_AHEAD_EVERY_S = 900
_READ_AHEAD_RETRY_S = 60
_READ_AHEAD_COMMANDS_MAX = 50_000
_READ_AHEAD_LINES_MAX = 160_000
_READ_AHEAD_ITEMS_MAX = 25_000
"""A reading of this size keeps about 100 MB. More is spent only where somebody uses Reordering."""
_IDLE_DAYS_MAX = 2 * DAYS
"""Older sales say little about today, and would need much more of the history."""
_SEARCH_CHARS_MAX = 100
_ROWS_OF_ONE_SUPPLIER = 200
"""One supplier's list is longer than a usual page, so that all of an order can be typed."""
_NOTHING = Decimal(0)
_LOW_DAYS = Decimal(DAYS)
"""An item at its reorder point comes before all items that last longer than this."""


class ReorderRow(NamedTuple):
    """One row of the list."""

    days: Decimal | None
    """None for an item that is listed only because of its reorder point."""
    stock: OverviewRow
    sold: Decimal
    unsellable: dict[str, int]
    period: Decimal
    """The days on which the item was in stock or sold."""
    exact_period: Fraction
    sent: Decimal
    """The amount that a depot has sent to other locations."""
    unshipped: int
    """The units of imported orders that still wait. `sold` includes them."""


class Suggestion(NamedTuple):
    units: int
    rule: Reorder | None
    """The rule that gives the units. Without one, they follow from the sales."""


class _Demand(NamedTuple):
    """The facts besides the sales that decide which items are listed, and how fast they sell."""

    unshipped: Mapping[str, int] = {}
    """The units for which imported orders wait."""
    rules: Mapping[str, Reorder] = {}
    """The chosen location's own rules."""
    low: Collection[str] = ()
    """The SKUs that may have reached their reorder point."""
    reported_days: int | None = None
    """The days that the sales cover, if they come from reports without dates."""
    low_locations: Mapping[str, list[str]] = {}
    """In the list for all locations, those at which each SKU has reached their own point."""


class _Supply(NamedTuple):
    """The figures that determine an item's place in the list.

    The other figures of a `ReorderRow` are computed only for the rows that are shown.
    """

    item: Item
    days: Decimal | None
    urgency: Decimal
    """The days by which the list is sorted."""
    available: int
    sold: Decimal
    sent: Decimal
    period: Fraction
    unshipped: int


class ReorderingView:
    """The view and its download. Visitors share one reading of the history at a time."""

    def __init__(self) -> None:
        self._lock = anyio.Lock()
        self._reader = SalesReader()
        self._latest: RecentSales | None = None
        self._earlier_reader = SalesReader()
        """Reads a period that has ended some time ago."""
        self._earlier: RecentSales | None = None
        self._cluster = 0
        """The cluster of `_latest`. A restore changes it, and reuses seqs."""
        self._reading_ahead: anyio.CancelScope | None = None
        self._has_too_many_lines = False

    def routes(self) -> list[PageRoute]:
        post = partial(PageRoute, "POST", fields_max=FIELDS_MAX, is_repeatable=True)
        return [
            PageRoute("GET", "/ui/reorder", self._show, "stock"),
            post("/ui/incoming/draft", self._order, "incoming"),
        ]

    async def read_ahead(self, client: InventoryClient, stock: LiveStock) -> None:
        """Read the history now and then, so that a visit finds little left. Runs until cancelled.

        No figure is kept for a visitor, who finishes the reading with their own credential.
        """
        await anyio.sleep(_QUIET_START_S)
        while True:
            pause_s = _READ_AHEAD_EVERY_S
            try:
                with anyio.CancelScope() as self._reading_ahead:
                    await self._read_slowly(client, stock)
            except TooManyLines:
                self._has_too_many_lines = True
                self._reader = SalesReader()  # This frees the memory.
            except DistinvError as error:
                LOGGER.debug("cannot read ahead for Reordering yet: %s", error)
                pause_s = _READ_AHEAD_RETRY_S
            except Exception:
                LOGGER.exception("reading ahead for Reordering failed")
            await anyio.sleep(pause_s)

    async def _read_slowly(self, client: InventoryClient, stock: LiveStock) -> None:
        await stock.wait()
        clock = ClusterClock()
        await clock.synchronize(client)
        backend = backend_of(client)
        lines_max = inf
        if self._latest is None:  # Nobody has visited Reordering yet.
            lines_max = _READ_AHEAD_LINES_MAX
            if self._has_too_many_lines or len(stock.copy.items) > _READ_AHEAD_ITEMS_MAX:
                return
            if await count_recent_commands(backend, clock.now_us()) > _READ_AHEAD_COMMANDS_MAX:
                return
        async with self._lock:
            await self._reader.read(backend, clock.now_us(), slowly=True, lines_max=lines_max)

    def _stop_reading_ahead(self) -> None:
        """Cancel a slow reading ahead, so that the visit can continue its work at full speed."""
        if self._reading_ahead is not None:
            self._reading_ahead.cancel()

    async def _show(self, visit: Visit) -> Response:
        visit.stop_if_unchanged()
        if "if-none-match" in visit.headers:
            # A live update takes only the notices. The rows stay put while someone orders by them.
            return visit.render("buying/reorder", groups=None, text=_search_text(visit))
        return await while_connected(visit.request.receive, partial(self._render, visit))

    async def _render(self, visit: Visit) -> Response:
        latest = await self._sales(visit)
        sales = await self._until_last_sale(visit, latest)
        copy = visit.stock.copy
        location = visit.location
        demand = await _demand(visit, sales)
        ranked = await _ranked(copy, sales, location, _search_text(visit), demand)
        suppliers = await suppliers_by_sku(visit)
        ranked = [each for each in ranked if _is_chosen(visit, suppliers.get(each.item.sku, ""))]
        rows_per_page = _ROWS_OF_ONE_SUPPLIER if visit.query.get("supplier") else ROWS
        page, pages = page_number(visit, len(ranked), rows_per_page)
        shown = ranked[(page - 1) * rows_per_page : page * rows_per_page]
        groups: dict[str, list[tuple[ReorderRow, Suggestion]]] = {}
        for row in await _rows(copy, shown, location):
            suggestion = await _suggestion(visit, row, demand.rules)
            groups.setdefault(suppliers.get(row.stock.item.sku, ""), []).append((row, suggestion))
        return visit.render(
            "buying/reorder",
            groups=groups,
            low_locations=demand.low_locations,
            group_sizes=Counter(suppliers.get(supply.item.sku, "") for supply in ranked),
            may_order=visit.may("receive", [location] if location else ())
            and not visit.is_partitioned,
            text=_search_text(visit),
            page=page,
            pages=pages,
            days=_in_tenths(sales.days(location)),
            reported_days=demand.reported_days,
            full_days=DAYS,
            read_at=datetime_of(latest.until_us),
            idle_days=(latest.until_us - sales.until_us) // DAY_US,
            ended_at=datetime_of(sales.until_us),
        )

    async def _all_pages(self, visit: Visit) -> list[tuple[ReorderRow, str, int]]:
        """Return each row that matches the filters, with its supplier and the units to order."""
        sales = await self._until_last_sale(visit, await self._sales(visit))
        text = _search_text(visit)
        demand = await _demand(visit, sales)
        suppliers = await suppliers_by_sku(visit)
        found = []
        for row in await supplies(visit.stock.copy, sales, visit.location, text, demand):
            supplier = suppliers.get(row.stock.item.sku, "")
            if _is_chosen(visit, supplier):
                await checkpoint()
                units, _rule = await _suggestion(visit, row, demand.rules)
                found.append((row, supplier, 0 if row.stock.item.discontinued else units))
        return found

    async def _order(self, visit: Visit) -> Response:
        """Draft an order of the typed quantities, and of those suggested on the other pages."""
        further_lines = {}
        if "has_other_pages" in visit.form:
            for row, _supplier, units in await self._all_pages(visit):
                item = row.stock.item
                if f"shown:{item.sku}" not in visit.form:
                    further_lines[item.sku] = visit.language.entry(units, item)
        return await show_draft(visit, further_lines)

    async def table(self, visit: Visit) -> FilteredRows:
        _ = visit.language
        found = await self._all_pages(visit)
        has_incoming = any(row.stock.incoming for row, _supplier, _units in found)

        def rows() -> Iterator[Row]:
            for (days, stock, sold, unsellable, period, *_details), supplier, to_order in found:
                item = stock.item
                units = [stock.available, sum(unsellable.values()), stock.waiting, stock.oversold]
                if has_incoming:
                    units.append(stock.incoming)
                labels = item.sku, item.name, item.unit, visit.location, supplier
                yield (
                    *labels,
                    item.from_units(to_order),
                    days,
                    sold,
                    period,
                    *map(item.from_units, units),
                )

        headings = [_("SKU"), _("Name"), _("Unit"), _("Location"), _("Supplier"), _("To order")]
        headings += [_("Days of supply"), _("Sold"), _("Days of sales")]
        headings += [_("Available") if visit.location else _("Available at all locations")]
        headings += [_("Not sellable"), _("Awaiting shipment"), _("Sold, but not in the books")]
        if has_incoming:
            headings.append(_("Incoming"))
        return FilteredRows("reorder", headings, cooperatively(rows()))

    async def _sales(self, visit: Visit) -> RecentSales:
        if not visit.stock.is_current:
            raise Unavailable
        await visit.clock.synchronize(visit.client)
        cluster = visit.stock.copy.cluster
        # Turning a page continues the same list, even if the tills have sold more since.
        needed_seq = 0 if visit.number("page") else visit.stock.copy.seq
        self._stop_reading_ahead()
        async with self._lock:
            now_us = visit.clock.now_us()
            latest = self._latest if cluster == self._cluster else None
            if latest is None or latest.seq < needed_seq or now_us - latest.until_us > _REUSE_US:
                latest = await self._reader.read(backend_of(visit.client), now_us)
                self._latest = latest
                self._cluster = cluster
            return latest

    async def _until_last_sale(self, visit: Visit, latest: RecentSales) -> RecentSales:
        """End the period on the location's last day with a sale. Later ones may not be imported."""
        location = visit.location
        idle_days = latest.idle_days(location)
        if not 0 < idle_days <= _IDLE_DAYS_MAX:
            return latest
        if await _sent_by_depot(visit.stock.copy, latest, location):
            return latest
        end_us = latest.until_us - idle_days * DAY_US
        is_archived = latest.until_us - latest.since_us < DAYS * DAY_US
        if is_archived or idle_days < DAYS_MIN:  # No earlier days can be read, or enough remain.
            return evolve(latest, until_us=end_us) if end_us > latest.since_us else latest
        self._stop_reading_ahead()
        async with self._lock:
            earlier = self._earlier
            if earlier is None or (earlier.seq, earlier.until_us) != (latest.seq, end_us):
                try:
                    earlier = await self._earlier_reader.read(backend_of(visit.client), end_us)
                except InvalidRequest:  # That whole period is archived.
                    return latest
                self._earlier = evolve(earlier, seq=latest.seq)
            return earlier


async def _demand(visit: Visit, sales: RecentSales) -> _Demand:
    copy = visit.stock.copy
    rules = {}
    with suppress(UnknownLocation):
        # The only location has no name in the address, and may have rules nevertheless.
        if location := visit.location or ("" if visit.has_several_locations() else MAIN):
            rules = {rule.sku: rule async for rule in visit.client.iter_reorders("", location)}
    low_locations = await _low_locations(visit)
    low = {sku for sku, rule in rules.items() if rule.suggested} | low_locations.keys()
    if copy.reorder_points and _shows_whole_items(visit):
        low |= copy.at_reorder_point()
    reported_days = sales.reported_days(visit.location)
    if reported_days is not None:
        reported_days = visit.number("days") or reported_days
    return _Demand(await _unshipped(visit), rules, low, reported_days, low_locations)


async def _low_locations(visit: Visit) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    if visit.location or not visit.has_several_locations():
        return found
    for rule in await location_rules(visit):
        level = visit.stock.copy.level(rule.sku, rule.location or "")
        if _suggested(rule, level.projected):
            found.setdefault(rule.sku, []).append(level.location)
    return found


async def _suggestion(visit: Visit, row: ReorderRow, rules: Mapping[str, Reorder]) -> Suggestion:
    """Return the units that the item's rule asks for, or else those that last `DAYS`."""
    item = row.stock.item
    if rule := rules.get(item.sku):
        return Suggestion(rule.suggested, rule)
    is_whole = _shows_whole_items(visit)
    projected = _projected(visit.stock.copy, item.sku, "" if is_whole else visit.location)
    if is_whole and (rule := (await stored_rules(visit, stored.ALL_LOCATIONS)).get(item.sku)):
        return Suggestion(_suggested(rule, projected), rule)
    units_per_day = Fraction(row.sold + row.sent) * 10**item.scale / row.exact_period
    return Suggestion(max(0, ceil(DAYS * units_per_day) - projected), None)


def _suggested(rule: Reorder, projected: int) -> int:
    terms = rule.reorder_point, rule.up_to, rule.multiple
    return stored.ReorderRow(rule.sku, *terms, projected, incoming=0).suggested


def _shows_whole_items(visit: Visit) -> bool:
    """Return whether the list has all sellable stock, to which an item's own point refers."""
    copy = visit.stock.copy
    sellable = [name for name in copy.locations if copy.is_sellable(name)]
    return not visit.location or sellable == [visit.location]


def _projected(copy: StockCopy, sku: str, location: str) -> int:
    """Return the figure of `Reorder.projected` for one location, or for the whole item."""
    if location:
        return copy.level(sku, location).projected
    return sum(
        level.projected if copy.is_sellable(level.location) else level.incoming - level.in_transit
        for level in copy.levels(sku)
    )


async def _unshipped(visit: Visit) -> Counter[str]:
    """Return the units of each SKU for which imported orders wait at the chosen location."""
    units: Counter[str] = Counter()
    for order in await waiting_orders(backend_of(visit.client)):
        for (sku, location), quantity in order.units.items():
            if visit.location in ("", location):
                units[sku] += quantity
    return units


def _is_chosen(visit: Visit, supplier: str) -> bool:
    # A link cannot have an empty parameter, so the name follows a prefix.
    return visit.query.get("supplier", "").casefold() in ("", f":{supplier.casefold()}")


def _search_text(visit: Visit) -> str:
    return visit.query.get("q", "").strip()[:_SEARCH_CHARS_MAX]


async def supplies(
    copy: StockCopy,
    sales: RecentSales,
    location: str,
    text: str = "",
    demand: _Demand | None = None,
) -> list[ReorderRow]:
    """Return the items in demand that match a text: the shortest supply first, then by sales."""
    ranked = await _ranked(copy, sales, location, text, demand or _Demand())
    return await _rows(copy, ranked, location)


async def _rows(copy: StockCopy, ranked: list[_Supply], location: str) -> list[ReorderRow]:
    closed = _unsellable_locations(copy)
    rows = []
    for number, supply in enumerate(ranked):
        if not number % STEP_ITEMS:
            await checkpoint()
        stock = stock_of(copy, supply.item, location)
        row = ReorderRow(
            days=supply.days,
            # A sale may have arrived since the ranking, and this figure must match the days.
            stock=stock._replace(available=supply.available),
            sold=supply.sold,
            unsellable=_unsellable_units(copy, supply.item.sku, closed),
            period=_in_tenths(supply.period),
            exact_period=supply.period,
            sent=supply.sent,
            unshipped=supply.unshipped,
        )
        rows.append(row)
    return rows


def _unsellable_locations(copy: StockCopy) -> list[str]:
    return sorted(name for name in copy.locations if not copy.is_sellable(name))


async def _ranked(
    copy: StockCopy, sales: RecentSales, location: str, text: str, demand: _Demand
) -> list[_Supply]:
    closed = _unsellable_locations(copy)
    longest = sales.longest_period()
    booked_days = max(sales.days(location), Fraction(DAYS_MIN))
    sent_by_sku = await _sent_by_depot(copy, sales, location)
    awaited = {sku for sku, place in copy.waiting_levels if location in ("", place)}
    skus = list(
        dict.fromkeys([*sales.by_sku, *sent_by_sku, *awaited, *demand.unshipped, *demand.low])
    )
    if text:
        _total, matches = copy.find(text, "all", 0, len(copy.items))
        skus = list({item.sku for item in matches}.intersection(skus))
    found = []
    for number, sku in enumerate(skus):
        if not number % STEP_ITEMS:
            await checkpoint()
        item = copy.items.get(sku)
        if item is None or item.components:  # A kit may have sales from before it became one.
            continue
        ordered = demand.unshipped.get(sku, 0)
        sold = sales.amount(item, location)
        if ordered:
            sold += item.from_units(ordered)
        sent = sent_by_sku.get(sku, _NOTHING)
        is_in_demand = bool(sold or sent) or sku in awaited
        is_low = sku in demand.low
        if not (is_in_demand or is_low) or (item.discontinued and sku not in awaited):
            continue
        period = _period(copy, sales, sku, location, closed, longest)
        if demand.reported_days is not None:
            share_on_sale = min(period / booked_days, Fraction(1))
            period = max(share_on_sale * demand.reported_days, Fraction(DAYS_MIN))
        available, incoming = copy.supply(sku, location)
        # A depot can send its goods even if it may not sell them.
        if location and not (sent or copy.is_sellable(location)):
            available = 0
        days = None
        urgency = _LOW_DAYS
        if is_in_demand:
            days = _days_of_supply(item, available + incoming, sold + sent, period)
            urgency = min(days, _LOW_DAYS) if is_low else days
        found.append(_Supply(item, days, urgency, available, sold, sent, period, ordered))
    return sorted(found, key=lambda supply: (supply.urgency, -supply.sold, supply.item.sku))


async def _sent_by_depot(copy: StockCopy, sales: RecentSales, location: str) -> dict[str, Decimal]:
    """Return a location's outgoing transfers by SKU, if it sends more than it sells.

    A branch that passes on some spare goods does not need them again.
    """
    if location not in sales.senders:
        return {}
    sent = {}
    sold = _NOTHING
    for number, sku in enumerate(sales.availability):
        if not number % STEP_ITEMS:
            await checkpoint()
        if item := copy.items.get(sku):
            sent[sku] = sales.sent(item, location)
            sold += sales.amount(item, location)
    return sent if sum(sent.values()) > sold else {}


def _period(
    copy: StockCopy,
    sales: RecentSales,
    sku: str,
    location: str,
    closed: list[str],
    longest: Fraction,
) -> Fraction:
    """Return the days by which an item's sales are divided."""
    ignored = () if location else closed
    moved = sales.availability.get(sku, {})
    for name in [location] if location else copy.locations_of(sku):
        if name not in moved and name not in ignored and copy.has_stock(sku, name):
            return longest
    return sales.days_on_sale(sku, location, ignored)


def _days_of_supply(item: Item, available: int, demand: Decimal, period: Fraction) -> Decimal:
    if not demand:  # Customers are waiting for the item.
        return _NOTHING
    # Integers are several times faster than arithmetic with fractions.
    numerator, denominator = demand.as_integer_ratio()
    supply = available * denominator * period.numerator
    tenths = 10 * supply // (numerator * 10**item.scale * period.denominator)
    return Decimal(tenths).scaleb(-1)


def _unsellable_units(copy: StockCopy, sku: str, closed: list[str]) -> dict[str, int]:
    """Return the units by location. Nothing records which branch they are meant for."""
    levels = [copy.level(sku, location) for location in closed if location != TRANSIT]
    return {level.location: level.on_hand for level in levels if level.on_hand}


def _in_tenths(days: Fraction) -> Decimal:
    """Round down, so that less than a week never reads as 7 days."""
    return Decimal(10 * days.numerator // days.denominator).scaleb(-1)
