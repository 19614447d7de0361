"""Views of orders, which are reservations and backorders, and the buttons that advance one."""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import cache, partial
from typing import Literal, NamedTuple

from starlette.responses import Response

from distinv.errors import DistinvError, InvalidRequest, ReservationClosed, UnknownReservation
from distinv.model import MAIN, Cursor, Item, Page, Reservation, ReservationState
from distinv.web.page.language import FormError
from distinv.web.page.listing import (
    Fetch,
    Row,
    Table,
    page_number,
    read_all,
    read_screen,
    sku_filter,
)
from distinv.web.page.visit import READ_TIMEOUT_S, PageRoute, Visit, macros
from distinv.wire.versions import Since

_LINES = 100
_OPEN: tuple[ReservationState, ...] = ("held", "committed", "waiting")
_STATES: dict[str, tuple[ReservationState | None, ...]] = {
    "open": _OPEN,
    **{state: (state,) for state in _OPEN},
    "all": (None,),
}


class OrderLine(NamedTuple):
    item: Item
    location: str
    open: int
    shipped: int
    cancelled: int
    missing: int
    """Units that have to arrive before the line can be shipped."""
    is_contested: bool
    """Whether the stock is too small for all backorders that wait for it."""


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/orders", _orders, "orders"),
        PageRoute("GET", "/ui/order", _order, "orders"),
        PageRoute("POST", "/ui/order", _advance, "orders"),
    ]


async def _orders(visit: Visit) -> Response:
    visit.stop_if_unchanged(visit.stock.copy.position)
    return visit.render(
        "orders",
        show=_show(visit),
        screen=await read_screen(visit, _reservations),
        lines_of=partial(_lines_of, visit),
        goods_of=_goods_of,
    )


async def _order(visit: Visit) -> Response:
    visit.stop_if_unchanged(visit.stock.copy.position)
    order = await _read(visit)
    lines = _lines_of(visit, order)
    page, pages = page_number(visit, len(lines), _LINES)
    locations = [line.location for line in order.lines]
    return visit.render(
        "order",
        order=order,
        lines=sorted(lines, key=lambda line: not line.missing)[(page - 1) * _LINES : page * _LINES],
        page=page,
        pages=pages,
        goods=_goods_of(lines),
        may_advance=order.state in _OPEN and visit.may("sell", locations),
    )


async def _advance(visit: Visit) -> Response:
    """Commit, ship or cancel an order, unless it has changed since the visitor saw it."""
    _, client, action = visit.language, visit.client, visit.form.get("action", "")
    commands = {"commit": client.commit, "ship": client.fulfill, "cancel": client.release}
    order, shown = await _read(visit), visit.form.get("version", "")
    try:
        if action not in commands:
            raise FormError(_("Choose one of the buttons."))
        is_repeated = order.state not in _OPEN or (action, order.state) == ("commit", "committed")
        if shown != str(order.version) and not is_repeated:
            raise FormError(_("The order has changed in the meantime. Check it, and try again."))
        # Live updates replace the form, so its key must not depend on when it was rendered.
        key = f"page-order-{order.id}-{shown[:20]}-{action}"
        order = await commands[action](order.id, idempotency_key=key)
    except ReservationClosed:
        visit.fail(FormError(_("Nothing was booked, because the order is no longer open.")))
        return await _order(visit)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _order(visit)
    await visit.catch_up(order.version)
    return visit.redirect("/ui/order", id=order.id, booked=action == "ship" and order.version)


async def table(visit: Visit) -> Table:
    _, fetch = visit.language, _reservations(visit)
    state = cache(macros("list_parts", _).state)

    async def rows() -> AsyncIterator[Row]:
        async for order in read_all(fetch):
            for line in _lines_of(visit, order):
                item, numbers = line.item, (line.open, line.shipped, line.cancelled, line.missing)
                yield (
                    *(str(order.id), order.reference, order.created_at, str(state(order.state))),
                    *(item.sku, item.name, line.location),
                    *map(item.from_units, numbers),
                    item.unit,
                )

    headings = [_("Order"), _("Reference"), _("Time"), _("State"), _("SKU"), _("Name")]
    headings += [_("Location"), _("Open"), _("Shipped"), _("Cancelled"), _("Missing"), _("Unit")]
    return Table("orders", headings, rows())


def _show(visit: Visit) -> str:
    show = visit.query.get("show", "")
    return show if show in _STATES else "all" if visit.query.get("reference") else "open"


async def _read(visit: Visit) -> Reservation:
    _ = visit.language
    try:
        return await visit.client.get_reservation(visit.number("id"), timeout=READ_TIMEOUT_S)
    except (InvalidRequest, UnknownReservation):
        raise UnknownReservation(_("There is no such order.")) from None


def _reservations(visit: Visit) -> Fetch[Reservation]:
    """List open orders oldest first, as they are worked on, and all orders newest first."""
    show, sku = _show(visit), sku_filter(visit)

    async def fetch(after: Cursor | None, limit: int) -> Page[Reservation]:
        pages: list[Page[Reservation]] = []
        for state in _STATES[show]:
            try:
                page = await visit.client.list_reservations(
                    state,
                    sku=sku,
                    reference=visit.query.get("reference", "").strip() or None,
                    after=after,
                    # The additional row shows whether there is another page.
                    limit=min(limit + 1, 1_000),
                    newest_first=show == "all",
                    timeout=READ_TIMEOUT_S,
                )
            except InvalidRequest:
                # Servers before protocol 3 know no backorders.
                if state != "waiting" or not visit.has_server_before(Since.ORDERS):
                    raise
            else:
                pages.append(page)
        # Beyond the lowest cursor, the orders in one of the states have not been read yet.
        end = min([page.next for page in pages if isinstance(page.next, int)], default=None)
        by_id = {order.id: order for page in pages for order in page}
        ids = [*by_id] if show == "all" else sorted(n for n in by_id if end is None or n <= end)
        orders = tuple(by_id[each] for each in ids[:limit])
        return Page(orders, orders[-1].id if len(ids) > limit else end)

    return fetch


def _lines_of(visit: Visit, order: Reservation) -> list[OrderLine]:
    copy = visit.stock.copy
    left = {(line.sku, line.location or MAIN): line.quantity for line in order.lines}
    shipped = {(line.sku, line.location or MAIN): line.quantity for line in order.fulfilled}
    if order.state == "fulfilled":
        left, shipped = {}, shipped or left
    lines = []
    for sku, location in sorted(left | shipped):
        quantity, level = left.get((sku, location), 0), copy.level(sku, location)
        waits = order.state == "waiting" and quantity > 0
        is_sellable = location in copy.locations and copy.locations[location].sellable
        free = level.on_hand - level.reserved - level.committed if is_sellable else 0
        line = OrderLine(
            visit.item(sku),
            location,
            open=quantity if order.state in _OPEN else 0,
            shipped=shipped.get((sku, location), 0),
            cancelled=0 if order.state in _OPEN else quantity,
            missing=max(0, quantity - free) if waits else 0,
            is_contested=waits and free < level.waiting,
        )
        lines.append(line)
    return lines


def _goods_of(lines: list[OrderLine]) -> Literal["missing", "contested", "there", ""]:
    """Return whether the goods for the open lines are there, or "" if no line is open."""
    if any(line.missing for line in lines):
        return "missing"
    if any(line.is_contested for line in lines):
        return "contested"
    return "there" if any(line.open for line in lines) else ""
