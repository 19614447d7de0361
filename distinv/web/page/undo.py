"""The "Booked" notice that follows every change of the stock, and its Undo button."""

from __future__ import annotations

from contextlib import suppress

from starlette.responses import Response

from distinv.errors import AlreadyExists, DistinvError, InsufficientStock
from distinv.web.page.booking import Booking, read_booking, undo_key
from distinv.web.page.visit import PageRoute, Visit


def routes() -> list[PageRoute]:
    return [PageRoute("POST", "/ui/undo", _undo)]


async def booking_to_show(visit: Visit) -> Booking | None:
    """Return the command that the query parameter `booked` or `undone` refers to."""
    is_undone = bool(visit.number("undone"))
    seq = visit.number("undone" if is_undone else "booked")
    if not seq:
        return None
    if visit.stock.is_current:
        with suppress(DistinvError):
            return await read_booking(visit.client, seq, is_undone=is_undone)
    return Booking(seq, is_undone=is_undone)


async def _may_be_counted(visit: Visit, booking: Booking) -> bool:
    client, seq = visit.client, booking.seq
    async for count in client.iter_counts():
        if count.state == "open" and count.location in booking.locations:
            return True
    for sold in booking.entries or ():
        async for entry in client.iter_ledger(sku=sold.sku, location=sold.location, since=seq):
            if entry.reason == "count" or entry.kind == "apply_count":
                return True
    return False


async def _undo(visit: Visit) -> Response:
    """Reverse a command as a mistake. Where it matters, first ask if sold goods came back."""
    seq, answer = visit.number("seq"), visit.form.get("returned")
    reason = "returned" if answer == "yes" else "correction"
    try:
        if not answer:
            if (booking := await read_booking(visit.client, seq)).is_undone:
                return visit.redirect(visit.back(), undone=seq)
            if booking.is_sale and await _may_be_counted(visit, booking):
                return visit.render("undo", shortages=(), may_retry=False)
        with suppress(AlreadyExists):
            receipt = await visit.client.reverse(seq, reason=reason, idempotency_key=undo_key(seq))
            await visit.catch_up(receipt.seq)
    except InsufficientStock as error:
        return visit.render("undo", 409, shortages=error.shortages, may_retry=False)
    except DistinvError as error:
        visit.fail(error)
        return visit.render("undo", shortages=(), may_retry=visit.is_temporary())
    return visit.redirect(visit.back(), undone=seq)
