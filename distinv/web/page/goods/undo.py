"""Taking a booking back: the "Booked" notice, a booking's page, Undo and partial returns."""

from collections import defaultdict
from contextlib import suppress
from functools import partial

from attrs import evolve
from starlette.responses import Response

from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.api.history.names import is_count
from distinv.api.many_lists import rows_of_each
from distinv.api.open_orders import obstacles_of
from distinv.errors import DistinvError, InsufficientStock, NotFound, QuantityExceeded
from distinv.model import Item, Line, Shortage
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.listing import ROWS, page_number
from distinv.web.page.frame.visit import PageRoute, Visit, new_key
from distinv.web.page.goods import header, reporting
from distinv.web.page.goods.booked_rows import SIDE_EFFECTS, BookedRow, combined
from distinv.web.page.goods.booking import Booking, read_booking, with_record
from distinv.web.page.goods.kits import in_parts
from distinv.web.page.goods.movements import (
    ItemPageRow,
    with_booked_items,
    with_items,
    with_reversals,
)


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/booking", _show, "history"),
        PageRoute("POST", "/ui/booking", _return, "history", fields_max=ROWS + 10, books=True),
        PageRoute("POST", "/ui/undo", _undo, books=True, is_repeatable=True),
    ]


async def booking_to_show(visit: Visit) -> Booking | None:
    """Return the command that the query parameter `booked` or `undone` refers to."""
    is_undone = bool(visit.number("undone"))
    seq = visit.number("undone" if is_undone else "booked")
    if not seq:
        return None
    if visit.stock.is_current:
        with suppress(DistinvError):
            booking = await read_booking(visit.client, seq, is_undone=is_undone)
            return await with_record(visit.client, await with_booked_items(visit, booking))
    return Booking(seq, is_undone=is_undone)


async def _show(visit: Visit) -> Response:
    visit.stop_if_unchanged()
    _ = visit.language
    booking = await read_booking(visit.client, visit.number("seq"))
    lines = await _lines_with_items(visit, booking)
    if not lines:
        raise NotFound(_("There is no such booking, or it has been archived."))
    # The booking itself knows only of the page's own undo.
    rows = await with_reversals(visit, [line.row for line in lines])
    is_used_up = all(row.is_reversed for row in rows)
    if is_used_up and rows[0].reversal and not rows[0].reversal.is_return:
        booking = evolve(booking, is_undone=True)
    page, pages = page_number(visit, len(lines))
    numbered = list(enumerate(zip(rows, [line.item for line in lines], strict=True)))
    shown = numbered[(page - 1) * ROWS : page * ROWS]
    return visit.render(
        "goods/booking",
        booking=booking,
        is_used_up=is_used_up,
        lines=shown,
        page=page,
        pages=pages,
    )


async def _lines_with_items(visit: Visit, booking: Booking) -> list[ItemPageRow]:
    """Return a row for each of `booking.lines`, and for each unit that the command used there.

    A sale never uses two, because a new unit starts without stock. Its lines keep their numbers.
    """
    levels: dict[tuple[Item, str], list[BookedRow]] = defaultdict(list)
    for row, item in await with_items(visit, booking.rows):
        if row.entry.kind not in SIDE_EFFECTS:
            levels[item, row.entry.location].append(row)
    numbers = {(line.sku, line.location): number for number, line in enumerate(booking.lines)}
    lines = [ItemPageRow(combined(rows), item) for (item, _), rows in levels.items()]
    return sorted(lines, key=lambda line: numbers[line.item.sku, line.row.entry.location])


async def _return(visit: Visit) -> Response:
    """Take back some goods of a sale. The servers know how many have come back before."""
    _ = visit.language
    booking = await read_booking(visit.client, visit.number("seq"))
    try:
        lines = _returned_lines(visit, await with_booked_items(visit, booking))
        if not lines:
            raise FormError(_("Enter a quantity above 0."))
        booked = await book_return(visit, booking, lines, visit.form.get("key") or new_key())
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _show(visit)
    return await booked.show(visit, visit.back("/ui/history"))


async def book_return(
    visit: Visit, sale: Booking, lines: list[Line] | None, key: str, order: str | None = None
) -> reporting.Booked:
    """Take back `lines`, or all that is left, of a sale or of its whole `order`."""
    to = visit.form.get("to", "")  # This is "at LOCATION", "nowhere", or else the original place.
    location = to.removeprefix("at ") if to.startswith("at ") else None
    header.check_answered(visit, location)
    if order and not to and len(sale.locations) == 1:
        location = sale.locations[0]  # A credential for some locations must name one.
    client = visit.client
    command = partial(client.take_back, order) if order else partial(client.reverse, sale.seq)
    send = partial(command, lines, location=location, restock=to != "nowhere", reason="returned")
    # An item that has become a kit since the sale comes back as its parts.
    asked = in_parts(visit.stock.copy, {line.sku: line.quantity for line in lines or sale.lines})
    locations = [location] if location else sale.locations
    try:
        return await header.book(visit, send, key, asked, locations)
    except QuantityExceeded as error:
        if order:  # The servers name only an item's last location, but the clerk needs the total.
            error.shortages = tuple(_in_total(short, asked[short.sku]) for short in error.shortages)
        raise


def _in_total(short: Shortage, asked: int) -> Shortage:
    return evolve(short, available=short.available + max(0, asked - short.requested))


def _returned_lines(visit: Visit, booking: Booking) -> list[Line]:
    """Return the lines of a sale for which the form has a quantity. Raises FormError."""
    if not booking.is_sale:
        return []
    returned = []
    for index, line in enumerate(booking.lines):
        text = visit.form.get(f"quantity.{index}", "").strip() or "0"
        sold = booking.items[line.sku]
        item = visit.item(line.sku)
        if text != "0" and (sold.unit, sold.scale) != (item.unit, item.scale):
            raise FormError(visit.language.irreversible_unit_change())
        quantity = visit.language.quantity(text, sold)
        if quantity:
            returned.append(Line(line.sku, quantity, line.location))
    return returned


async def _may_be_counted(visit: Visit, booking: Booking) -> bool:
    """Return whether the booking's stock was counted or overwritten since, or is being counted.

    Only then does it matter whether an undo is a return or a correction: a count already includes
    goods that never left, but not goods that came back after it.
    """
    client = visit.client
    async for count in client.iter_counts():
        if count.state == "open" and count.location in booking.locations:
            return True
    ledgers = [
        partial(query_builders.ledger, sku=sold.sku, location=sold.location, since=booking.seq)
        for sold in booking.lines
    ]
    async for _, entry in rows_of_each(backend_of(client), ledgers):
        if is_count(entry) or entry.kind == "set_on_hand":
            return True
    return False


def _is_move_off_sale(visit: Visit, booking: Booking) -> bool:
    """Return whether a booking moved goods to a location that is not sellable, such as a truck.

    If the truck has been unloaded, undoing its dispatch would put the goods on sale twice.
    """
    for entry in booking.entries or ():
        if entry.kind == "transfer" and entry.delta > 0:
            destination = visit.stock.copy.locations.get(entry.location)
            if destination is None or not destination.sellable:
                return True
    return False


async def _undo(visit: Visit) -> Response:
    """Reverse a command as a mistake. First warn of an order, or ask if sold goods came back."""
    _ = visit.language
    seq = visit.number("seq")
    answer = visit.form.get("returned")
    needs_recount = False
    try:
        booking = await read_booking(visit.client, seq)
        if booking.is_undone:
            return visit.redirect(visit.back(), undone=seq)
        ships_order = any(entry.kind == "fulfill" for entry in booking.entries or ())
        visit.template_values["ships_order"] = ships_order
        if not answer and booking.is_sale and await _may_be_counted(visit, booking):
            return visit.render("goods/undo", shortages=(), may_retry=False, sale=booking)
        if ships_order and not answer and not visit.form.get("warned"):
            return visit.render("goods/undo", shortages=(), may_retry=False, must_confirm=True)
        key = booking.undo_key or new_key()
        if answer == "yes":
            returned = await book_return(visit, booking, None, key)
            undo_seq, needs_recount = returned.seq, returned.needs_recount
        else:
            receipt = await visit.client.reverse(
                seq,
                reason="correction",
                happened=reporting.is_confirmed(visit),
                idempotency_key=key,
            )
            undo_seq = receipt.seq
        await visit.catch_up(undo_seq)
    except FormError as error:
        visit.fail(error)
        return visit.render("goods/undo", shortages=(), may_retry=False, sale=booking)
    except InsufficientStock as error:
        if not _is_move_off_sale(visit, booking):
            reporting.offer(visit, error.shortages, _("Was the whole booking a mistake?"))
        is_ordered = len(obstacles_of(error)) == len(error.shortages)
        return visit.render(
            "goods/undo", 409, shortages=error.shortages, is_ordered=is_ordered, may_retry=False
        )
    except DistinvError as error:
        visit.fail(error)
        return visit.render("goods/undo", shortages=(), may_retry=visit.is_temporary())
    return visit.redirect(visit.back(), undone=seq, recount=needs_recount)
