"""Views of orders, which are reservations and backorders, and the buttons that advance one."""

import re
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from functools import cache, partial
from itertools import product
from typing import Literal, NamedTuple

from starlette.responses import Response

from distinv.api.backend import backend_of
from distinv.api.history.orders import read_movements, read_order
from distinv.errors import DistinvError, InvalidRequest, ReservationClosed, UnknownReservation
from distinv.inventory.protocol.checkout_references import is_of_checkout
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import MAIN, Cursor, Item, Level, Line, Page, Reservation, ReservationState
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.listing import (
    Fetch,
    FilteredRows,
    Row,
    page_number,
    read_all,
    read_screen,
)
from distinv.web.page.frame.rendering import macros
from distinv.web.page.frame.search import filtered
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit, new_key
from distinv.web.page.goods import header, queued, undo
from distinv.web.page.goods.booking import Booking
from distinv.web.page.goods.migrations.claims import check_not_claim
from distinv.web.page.goods.movements import movements_of

_LINES = 100
_QUERY_ROWS_MAX = 1_000
_REFILLS_MAX = 4
"""Maximum number of further queries for a page of orders that was filtered by location."""
_OPEN: tuple[ReservationState, ...] = ("held", "committed", "waiting")
_STATES: dict[str, tuple[ReservationState | None, ...]] = {
    "open": _OPEN,
    **{state: (state,) for state in _OPEN},
    "all": (None,),
}
_TITLE = re.compile(r"(?P<word>(?:order|auftrag)\s+)?(?P<name>.+)", re.IGNORECASE | re.DOTALL)
"""Matches an order's name, alone or as in the title of its page, such as "Order 6"."""
_NUMBER = re.compile(r"#?([0-9]{1,17})")


class OrderLine(NamedTuple):
    item: Item
    location: str
    open: int
    shipped: int
    cancelled: int
    missing: int
    """Units of a backorder that the free stock does not cover."""
    is_contested: bool
    """Whether the stock is too small for all backorders that wait for it."""
    is_short: bool
    """Whether the line is open at a level with a shortfall, so that its goods may be gone."""


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/orders", _orders, "orders"),
        PageRoute("GET", "/ui/order", _order, "orders"),
        PageRoute(
            "POST",
            "/ui/order",
            _advance,
            "orders",
            fields_max=LIMITS.lines_per_command + _LINES,
            books=lambda form: form.get("action") in ("ship", "return"),
            is_repeatable=True,
        ),
    ]


async def _orders(visit: Visit) -> Response:
    copy = visit.stock.copy
    position = copy.orders_position(searched_location(visit))
    visit.stop_if_unchanged(position, copy.short_levels)
    return visit.render(
        "goods/orders",
        show=_show(visit),
        is_by_reference=_is_by_reference(visit),
        screen=await read_screen(visit, _reservations),
        lines_of=partial(_lines_of, visit),
        goods_of=_goods_of,
    )


async def _order(visit: Visit) -> Response:
    visit.stop_if_unchanged(visit.stock.copy.position)
    order = await _read(visit)
    lines = _lines_of(visit, order)
    page, pages = page_number(visit, len(lines), _LINES)
    missing_first = sorted(lines, key=lambda line: not line.missing)
    locations = [line.location for line in order.lines]
    history = await read_order(backend_of(visit.client), order, READ_TIMEOUT_S)
    movements = await movements_of(visit, [*history.parcels, *history.returns])
    left = history.shipped - history.taken_back
    # The ledger names only parts, so any kit that they make can come back.
    kits = [sku for sku, kit in visit.stock.copy.kits.items() if Counter(kit.components) <= left]
    return visit.render(
        "goods/order",
        order=order,
        lines=missing_first[(page - 1) * _LINES : page * _LINES],
        history=history,
        movements=movements,
        booked_items={item.sku: item for _, item in movements},
        sale=Booking(order.version, history.parcels),
        returnable=dict.fromkeys([*sorted(kits), *left]),
        page=page,
        pages=pages,
        goods=_goods_of(lines),
        is_short=any(line.is_short for line in lines),
        oversold_at=_oversold_locations(visit, lines),
        can_report=queued.can_report(visit),
        may_advance=order.state in _OPEN and visit.may("sell", locations),
        is_of_checkout=is_of_checkout(order.reference),
    )


async def _advance(visit: Visit) -> Response:
    """Book a return. Or commit, ship or cancel an order, if it is as the visitor saw it."""
    _ = visit.language
    client = visit.client
    action = visit.form.get("action", "")
    commands = {"commit": client.commit, "cancel": client.release}
    order = await _read(visit)
    shown = visit.form.get("version", "")
    try:
        if action == "return" and order.reference:
            return await _return(visit, order.reference)
        if action not in (*commands, "ship"):
            raise FormError(_("Choose one of the buttons."))
        if is_of_checkout(order.reference):
            raise FormError(_("Nothing was booked, because the web shop manages this order."))
        if action != "cancel":
            check_not_claim(visit, order)
        # A form that is sent twice has changed the order itself. Its key replays the first result.
        is_repeated = order.state not in _OPEN or (action, order.state) == ("commit", "committed")
        if shown != str(order.version) and not is_repeated:
            raise FormError(_("The order has changed in the meantime. Check it, and try again."))
        # Live updates replace the form, so its key must not depend on when it was rendered.
        key = f"page-order-{order.id}-{shown[:20]}-{action}"
        if action == "ship":
            return await _ship(visit, order, key)
        order = await commands[action](order.id, idempotency_key=key)
    except ReservationClosed:
        visit.fail(FormError(_("Nothing was booked, because the order is no longer open.")))
        return await _order(visit)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _order(visit)
    await visit.catch_up(order.version)
    return visit.redirect("/ui/order", id=order.id)


async def _ship(visit: Visit, order: Reservation, key: str) -> Response:
    skus = {line.sku for line in order.lines}
    locations = {line.location or MAIN for line in order.lines}
    booked = await header.book(visit, partial(visit.client.fulfill, order.id), key, skus, locations)
    return await booked.show(visit, "/ui/order", id=order.id)


async def _return(visit: Visit, reference: str) -> Response:
    """Take back goods from any of an order's parcels. The servers know how many are left."""
    _ = visit.language
    lines = []
    for name, text in visit.form.items():
        sku = name.removeprefix("quantity.")
        if sku != name and (quantity := _.quantity(text.strip() or "0", visit.item(sku))):
            lines.append(Line(sku, quantity))
    if not lines:
        raise FormError(_("Enter a quantity above 0."))
    sale = Booking(0, (await read_movements(backend_of(visit.client), reference)).parcels)
    key = visit.form.get("key") or new_key()
    booked = await undo.book_return(visit, sale, lines, key, reference)
    return await booked.show(visit, visit.address(returning=""))


async def table(visit: Visit) -> FilteredRows:
    """Return the filtered orders for a download, with one row for each line of an order."""
    _ = visit.language
    fetch = _reservations(visit)
    state = cache(macros("frame/list_parts", _).state)

    async def rows() -> AsyncIterator[Row]:
        async for order in read_all(fetch):
            for line in _lines_of(visit, order):
                item = line.item
                numbers = (line.open, line.shipped, line.cancelled, line.missing)
                yield (
                    *(str(order.id or ""), order.reference, order.created_at),
                    *(str(state(order.state)), item.sku, item.name, line.location),
                    *map(item.from_units, numbers),
                    item.unit,
                )

    headings = [_("Order"), _("Reference"), _("Time"), _("State"), _("SKU"), _("Name")]
    headings += [_("Location"), _("Open"), _("Shipped"), _("Cancelled"), _("Missing"), _("Unit")]
    return FilteredRows("orders", headings, rows())


def _show(visit: Visit) -> str:
    """Return the chosen key of `_STATES`. A search for a reference also finds closed orders."""
    show = visit.query.get("show", "")
    if show in _STATES:
        return show
    return "all" if _is_by_reference(visit) else "open"


def _is_by_reference(visit: Visit) -> bool:
    return bool(visit.query.get("reference", "").strip())


def searched_location(visit: Visit) -> str:
    """Return the location whose orders or movements are listed, or "" for all."""
    # A customer can ask about an order at any branch.
    return "" if _is_by_reference(visit) else visit.location


async def _read(visit: Visit) -> Reservation:
    _ = visit.language
    try:
        if reference := visit.query.get("reference"):
            reserved = await visit.client.list_reservations(reference=reference, newest_first=True)
            if order := next(iter(reserved), None) or await _sale(visit, reference):
                return order
        return await visit.client.get_reservation(visit.number("id"), timeout=READ_TIMEOUT_S)
    except InvalidRequest, UnknownReservation:
        raise UnknownReservation(_("There is no such order.")) from None


async def _sale(visit: Visit, reference: str) -> Reservation | None:
    """Return the parcels under a reference as a completed order, with the id 0."""
    parcels = (await read_movements(backend_of(visit.client), reference)).parcels
    if not parcels:
        return None
    lines = tuple(Line(entry.sku, -entry.delta, entry.location) for entry in parcels)
    return Reservation(0, "fulfilled", lines, None, parcels[0].at, reference, parcels[0].actor)


def _spellings(reference: str) -> list[str]:
    """Return an order's number with and without "#", which shops print but need not export."""
    other = reference.replace("#", "") if "#" in reference else f"#{reference}"
    return [reference, other] if 0 < len(other) <= LIMITS.reference_chars else [reference]


def _reservations(visit: Visit) -> Fetch[Reservation]:
    """List open orders oldest first, as they are worked on, and all orders newest first."""
    show = _show(visit)
    newest_first = show == "all"
    location = searched_location(visit)

    async def by_reference(
        sku: str | None, reference: str | None, after: Cursor | None, limit: int
    ) -> Page[Reservation]:
        pages: list[Page[Reservation]] = []
        sales = []
        spellings = _spellings(reference) if reference else [reference]
        for state, spelling in product(_STATES[show], spellings):  # A query takes one of each.
            query = partial(
                visit.client.list_reservations,
                state,
                sku=sku,
                reference=spelling,
                newest_first=newest_first,
                timeout=READ_TIMEOUT_S,
            )
            # The additional row shows whether there is another page.
            wanted = min(limit + 1, _QUERY_ROWS_MAX)
            pages.append(await _orders_at(location, query, after, wanted))
            if spelling and show == "all" and after is None and not pages[-1].items:
                sale = await _sale(visit, spelling)
                if sale is not None and _matches(sale, show, sku):
                    sales.append(sale)
        merged = _merged(pages, limit, newest_first=newest_first)
        return Page((*sales, *merged.items), merged.next)

    async def search(
        sku: str | None, reference: str | None, after: Cursor | None, limit: int
    ) -> Page[Reservation]:
        page = await by_reference(sku, reference, after, limit)
        title = _TITLE.fullmatch(reference or "")
        if title is None:
            return page
        if title["word"] and not page.items:
            page = await by_reference(sku, title["name"], after, limit)
        order = await _numbered(visit, title["name"]) if after is None else None
        if order is None or not _matches(order, show, sku):
            return page
        # A shop's order number must not find another order, whose id happens to be the same.
        if order.reference and (page.items or not title["word"]):
            return page
        return Page((order, *page.items), page.next)

    return filtered(visit, search)


async def _numbered(visit: Visit, name: str) -> Reservation | None:
    """Return the order whose id is `name`, if there is one."""
    number = _NUMBER.fullmatch(name)
    if number is None:
        return None
    try:
        return await visit.client.get_reservation(int(number[1]), timeout=READ_TIMEOUT_S)
    except InvalidRequest, UnknownReservation:
        return None


def _matches(order: Reservation, show: str, sku: str | None) -> bool:
    if show != "all" and order.state not in _STATES[show]:
        return False
    return sku is None or any(line.sku == sku for line in (*order.lines, *order.fulfilled))


async def _orders_at(
    location: str,
    query: Callable[..., Awaitable[Page[Reservation]]],
    after: Cursor | None,
    wanted: int,
) -> Page[Reservation]:
    """Read a page of orders, and read further if others took their places. It may get longer."""
    orders: list[Reservation] = []
    limit = wanted
    for _query in range(1 + _REFILLS_MAX):
        page = await query(after=after, limit=limit)
        listed = [order for order in page if _is_listed(order, location)]
        orders += listed
        after = page.next
        if after is None or len(orders) >= wanted or len(listed) == len(page.items):
            break
        limit = _QUERY_ROWS_MAX
    return Page(tuple(orders), after)


def _is_listed(order: Reservation, location: str) -> bool:
    """Return whether an order has a line at `location`, or anywhere for ""."""
    if not location:
        return True
    return any((line.location or MAIN) == location for line in (*order.lines, *order.fulfilled))


def _merged(pages: list[Page[Reservation]], limit: int, *, newest_first: bool) -> Page[Reservation]:
    """Merge the pages of several states or spellings into one."""
    cursors = [page.next for page in pages if isinstance(page.next, int)]
    sign = -1 if newest_first else 1
    end = min(cursors, key=lambda cursor: sign * cursor, default=None)
    # An order whose state changed between two queries can be on both pages.
    by_id = {order.id: order for page in pages for order in page}
    orders = sorted(by_id.values(), key=lambda order: sign * order.id)
    if end is not None:
        # Beyond the nearest cursor, the orders of one of the queries have not been read yet.
        orders = [order for order in orders if sign * order.id <= sign * end]
    if len(orders) > limit:
        orders = orders[:limit]
        end = orders[-1].id
    return Page(tuple(orders), end)


def _lines_of(visit: Visit, order: Reservation) -> list[OrderLine]:
    """Return one line for each level of an order, with its open, shipped and cancelled units."""
    unshipped = _quantities(order.lines)
    shipped = _quantities(order.fulfilled)
    if order.state == "fulfilled":
        # An order that was shipped at once does not list its shipments separately.
        shipped = shipped or unshipped
        unshipped = {}
    is_open = order.state in _OPEN
    lines = []
    for sku, location in sorted(unshipped | shipped):
        quantity = unshipped.get((sku, location), 0)
        level = visit.stock.copy.level(sku, location)
        missing = 0
        is_contested = False
        if order.state == "waiting" and quantity > 0:
            free = _free_units(visit, level, location)
            missing = max(0, quantity - max(0, free))
            is_contested = free < level.waiting
        line = OrderLine(
            visit.item(sku),
            location,
            open=quantity if is_open else 0,
            shipped=shipped.get((sku, location), 0),
            cancelled=0 if is_open else quantity,
            missing=missing,
            is_contested=is_contested,
            is_short=is_open and quantity > 0 and level.shortfall > 0,
        )
        lines.append(line)
    return lines


def _oversold_locations(visit: Visit, lines: list[OrderLine]) -> list[str]:
    """Return the locations at which the order's goods are sold, but not in the books."""
    locations = set()
    for line in lines:
        level = visit.stock.copy.level(line.item.sku, line.location)
        if line.is_short or (line.missing and level.shortfall > 0):
            locations.add(line.location)
    return sorted(locations)


def _quantities(lines: Iterable[Line]) -> dict[tuple[str, str], int]:
    """Return the quantities by SKU and location."""
    units = Counter[tuple[str, str]]()
    for line in lines:
        units[line.sku, line.location or MAIN] += line.quantity
    return dict(units)


def _free_units(visit: Visit, level: Level, location: str) -> int:
    """Return the units of a level that backorders can take."""
    known = visit.stock.copy.locations.get(location)
    if known is None or not known.sellable:
        return 0
    return level.on_hand - level.reserved - level.committed


def _goods_of(lines: list[OrderLine]) -> Literal["missing", "contested", "doubtful", "there", ""]:
    """Return whether the goods for the open lines are there, or "" if no line is open."""
    if any(line.missing for line in lines):
        return "missing"
    if any(line.is_contested for line in lines):
        return "contested"
    if any(line.is_short for line in lines):
        return "doubtful"
    return "there" if any(line.open for line in lines) else ""
