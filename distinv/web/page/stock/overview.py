"""The first screen: the list of items, with filters for low stock and for a location."""

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from itertools import islice
from typing import NamedTuple, get_args
from weakref import WeakKeyDictionary

from attrs import evolve
from starlette.responses import Response

from distinv.api.stock_copy import Order, Selection, StockCopy
from distinv.errors import DistinvError
from distinv.model import MAIN, Change, ChangeLine, Item, Reorder
from distinv.web.page.frame.listing import ROWS, FilteredRows, Row, cooperatively, page_number
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit
from distinv.web.page.goods.booked_rows import SIDE_EFFECTS
from distinv.web.page.stock import backups
from distinv.web.page.uploads import woocommerce

RECENT = 10
_SEARCH_CHARS_MAX = 100
_SELECTIONS: dict[str, Selection] = {"all": "all", "low": "reorder", "sold-out": "sold-out"}
_ORDERS: dict[str, Order] = {order: order for order in get_args(Order)}
_LAG_MAX = 1_000
"""Number of log entries that a server can be behind before the page reports it."""
_HEALTHY_ROLES = ("leader", "follower", "learner", "relay")
_STATUS_TIMEOUT_S = 0.25
"""A status query waits for every server, so one that is down must not delay the page for long."""
_RULES = WeakKeyDictionary[StockCopy, dict[str, tuple[int, dict[str, Reorder]]]]()
"""Each location's result of `stored_rules`, and the `ruled_at` for which it holds."""


class Filter(NamedTuple):
    text: str
    show: str
    location: str
    order: Order = "sku"
    reached_rules: Mapping[str, list[Reorder]] = {}

    @property
    def compares_with_total(self) -> bool:
        """Whether one location is shown, but its items are selected by their stock everywhere."""
        return self.show == "low" and bool(self.location)

    def find(self, copy: StockCopy, start: int, count: int) -> tuple[int, list[Item]]:
        """Return the number of matching items, and `count` of them from `start` on."""
        find = partial(copy.find, location=self.location, order=self.order if count else "sku")
        if self.show != "low" or not self.reached_rules:
            return find(self.text, _SELECTIONS[self.show], start, count)
        _total, low = find("", "reorder", 0, len(copy.items))
        skus = {item.sku for item in low}.union(self.reached_rules)
        # Any text, even a blank one, also finds the items that the location has run out of.
        _total, matches = find(self.text or " ", "all", 0, len(copy.items))
        items = [item for item in matches if item.sku in skus]
        return len(items), items[start : start + count]

    def total(self, copy: StockCopy) -> int:
        total, _items = self.find(copy, 0, 0)
        return total


class OverviewRow(NamedTuple):
    """One row of the list. The quantities are those at the chosen location, if there is one."""

    item: Item
    on_hand: int
    reserved: int
    waiting: int
    oversold: int
    """Units that are sold, but not in the books: the shortfalls."""
    available: int
    available_anywhere: int
    reorder_point: int | None
    unsellable: int
    """The part of `on_hand` that is at locations that are not sellable."""
    incoming: int


def routes() -> list[PageRoute]:
    return [PageRoute("GET", "/", _overview, "stock")]


async def _overview(visit: Visit) -> Response:
    elections = await _elections(visit)
    copy = visit.stock.copy
    backup_status = backups.status_of(visit)
    is_backup_overdue = backup_status is not None and backup_status.is_overdue(datetime.now(UTC))
    link_waits = woocommerce.needs_somebody(visit)
    visit.stop_if_unchanged(copy.position, elections, backup_status, is_backup_overdue, link_waits)
    chosen = await filter_of(visit)
    scanned = copy.scanned(chosen.text)
    # A scan into the search field opens its item, unless the text also matches other items.
    if scanned and Filter(chosen.text, "all", "").total(copy) == 1:
        return visit.redirect("/ui/article", sku=scanned[0])
    totals = {show: chosen._replace(show=show).total(copy) for show in _SELECTIONS}
    page, pages = page_number(visit, totals[chosen.show])
    _total, items = chosen.find(copy, (page - 1) * ROWS, ROWS)
    return visit.render(
        "stock/overview",
        copy=copy,
        chosen=chosen,
        totals=totals,
        page=page,
        pages=pages,
        rows=[stock_of(copy, item, chosen.location) for item in items],
        recent=list(islice(_recent_changes(copy, chosen.location), RECENT)),
        shortage_of=shortage_of,
        moved_lines=_moved_lines,
        states_stock=_states_stock,
        servers_are_well=_are_servers_well(visit),
        elections=elections,
        backup_status=backup_status,
        backup_problem=backups.problem_of(visit, backup_status),
        is_backup_overdue=is_backup_overdue,
        may_back_up=backups.may_back_up(visit),
        link_waits=link_waits,
    )


def _recent_changes(copy: StockCopy, location: str) -> Iterator[Change]:
    """Yield the latest changes with their lines at a location. A move keeps both of its ends."""
    for change in copy.recent(location):
        lines = tuple(line for line in change.lines if location in ("", line.location))
        if lines:
            yield change if change.kind == "transfer" else evolve(change, lines=lines)


def _moved_lines(change: Change) -> list[ChangeLine]:
    """Return a change's lines with the units that moved, which a shortfall or count can hide."""
    if not any(entry.kind in SIDE_EFFECTS for entry in change.entries):
        return list(change.lines)
    # The reversal of a count is described by its net change.
    ignored = ("shortfall",) if change.kind == "reverse" else SIDE_EFFECTS
    covered: Counter[tuple[str, str]] = Counter()
    for entry in change.entries:
        if entry.kind in ignored:
            covered[entry.sku, entry.location] += entry.delta
    return [
        evolve(line, delta=line.delta - covered[line.sku, line.location]) for line in change.lines
    ]


def _states_stock(change: Change, line: ChangeLine) -> bool:
    """Return whether a line was counted or set, so that nobody has entered its `delta`."""
    return any(
        entry.kind in ("set_on_hand", "apply_count")
        for entry in change.entries
        if entry.sku == line.sku and entry.location == line.location
    )


async def _elections(visit: Visit) -> list[str]:
    """Return the names of the elections in use: normally one, and none on a shared log.

    This takes a request to each server, so it is done only for a visitor who opened their list.
    """
    if not visit.query.get("servers") or not visit.stock.is_current:
        return []
    try:
        replies = await visit.client.status(digest=False, timeout=_STATUS_TIMEOUT_S)
    except DistinvError:
        return []
    return sorted({reply.election for reply in replies if reply.log is None})


def _are_servers_well(visit: Visit) -> bool:
    """Return whether the page is up to date, and every server is healthy and keeps up."""
    if not visit.stock.is_current:
        return False
    for server in visit.stock.servers:
        if server.role not in _HEALTHY_ROLES or server.suspect:
            return False
        if server.lag is not None and server.lag > _LAG_MAX:
            return False
    return True


async def table(visit: Visit) -> FilteredRows:
    """Return the list for a download.

    No column named like a level's quantity holds a sum over locations, because uploading the file
    again would put that sum at one location. Kits are left out, because a column's sum would count
    their parts twice.
    """
    _ = visit.language
    copy = visit.stock.copy
    chosen = await filter_of(visit)
    _total, matches = chosen.find(copy, 0, len(copy.items))
    items = [item for item in matches if not item.components]
    is_oversold = bool(copy.short_levels)
    oversold_headings = [_("Sold, but not in the books")] if is_oversold else []

    def amounts(item: Item, *numbers: int | None) -> Row:
        return [None if number is None else item.from_units(number) for number in numbers]

    def oversold(stock: OverviewRow) -> Row:
        return amounts(stock.item, stock.oversold) if oversold_headings else []

    def levels() -> Iterator[Row]:
        for item in items:
            for location in _locations_to_list(copy, item, chosen):
                stock = stock_of(copy, item, location)
                numbers = stock.on_hand, stock.reserved, stock.waiting, stock.available
                row = [*amounts(item, *numbers, stock.reorder_point), location]
                if chosen.compares_with_total:
                    row += amounts(item, stock.available_anywhere)
                yield [item.sku, item.name, item.unit, *row, *oversold(stock)]

    def shortages() -> Iterator[Row]:
        for item in items:
            stock = stock_of(copy, item, "")
            row = amounts(item, stock.available, stock.waiting, stock.reorder_point)
            yield [item.sku, item.name, item.unit, *row, *oversold(stock)]

    headings = [_("SKU"), _("Name"), _("Unit")]
    name = "stock" if chosen.show == "all" else f"stock-{chosen.show}"
    if chosen.show == "all" or chosen.location:
        headings += [_("On hand"), _("Reserved"), _("Awaiting shipment"), _("Available")]
        headings += [_("Reorder point"), _("Location")]
        if chosen.compares_with_total:
            headings.append(_("Available at all locations"))
        return FilteredRows(name, headings + oversold_headings, cooperatively(levels()))
    headings += [_("Available at all locations"), _("Awaiting shipment"), _("Reorder point")]
    return FilteredRows(name, headings + oversold_headings, cooperatively(shortages()))


def _locations_to_list(copy: StockCopy, item: Item, chosen: Filter) -> list[str]:
    """Return the locations that get a row for an item. An item without any level gets one too."""
    if chosen.location:
        return [chosen.location]
    return [level.location for level in copy.levels(item.sku)] or [MAIN]


async def filter_of(visit: Visit) -> Filter:
    show = visit.query.get("show", "")
    text = visit.query.get("q", "").strip()[:_SEARCH_CHARS_MAX]
    order = _ORDERS.get(visit.query.get("sort", ""), "sku")
    location = visit.query.get("location", "")
    reached = await reached_rules(visit, location)
    return Filter(text, show if show in _SELECTIONS else "all", location, order, reached)


async def stored_rules(visit: Visit, location: str) -> dict[str, Reorder]:
    """Return a location's last known rules, or the whole items'. Their `projected` is outdated."""
    version = visit.stock.copy.ruled_at
    cache = _RULES.setdefault(visit.stock.copy, {})
    known_version, rules = cache.get(location, (None, {}))
    if version != known_version and (visit.stock.is_current or not location):
        listing = visit.client.iter_reorders("", location or None, timeout=READ_TIMEOUT_S)
        rules = {rule.sku: rule async for rule in listing}
        cache[location] = version, rules
    return rules


async def location_rules(visit: Visit, location: str = "") -> list[Reorder]:
    """Return the own rules of a location, or of each, as far as they can be read."""
    rules: list[Reorder] = []
    if not visit.is_partitioned:
        with suppress(DistinvError):
            for name in [location] if location else visit.all_locations():
                rules += (await stored_rules(visit, name)).values()
    return rules


async def reached_rules(visit: Visit, location: str) -> dict[str, list[Reorder]]:
    """Return by SKU those `location_rules` to whose point the available stock has fallen."""
    reached: dict[str, list[Reorder]] = {}
    for rule in await location_rules(visit, location):
        level = visit.stock.copy.level(rule.sku, rule.location or "")
        if level.available <= rule.reorder_point and not visit.item(rule.sku).discontinued:
            reached.setdefault(rule.sku, []).append(rule)
    return reached


def shortage_of(copy: StockCopy, item: Item, location: str) -> Selection | None:
    """Like `StockCopy.shortage`, but a kit is sold out if its parts make none."""
    if not item.components or item.discontinued:
        return copy.shortage(item.sku, location)
    selling_at = location if copy.is_sellable(location) else ""
    return None if copy.can_be_made(item.components, selling_at) else "sold-out"


def stock_of(copy: StockCopy, item: Item, location: str) -> OverviewRow:
    """Return the stock of an item at a location, or at all locations if `location` is ""."""
    levels = [copy.level(item.sku, location)] if location else copy.levels(item.sku)
    available = sum(level.available for level in levels if copy.is_sellable(level.location))
    if item.components:
        available = copy.can_be_made(item.components, location)
    return OverviewRow(
        item,
        sum(level.on_hand for level in levels),
        sum(level.reserved + level.committed for level in levels),
        sum(level.waiting for level in levels),
        sum(level.shortfall for level in levels),
        available,
        copy.can_be_made(item.components) if item.components else copy.available(item.sku),
        copy.reorder_points.get(item.sku),
        sum(level.on_hand for level in levels if not copy.is_sellable(level.location)),
        sum(level.incoming for level in levels),
    )
