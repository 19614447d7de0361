"""The "Booked" notice that follows every change of the stock, and its Undo button."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

from attrs import frozen
from starlette.responses import Response

from distinv.api.corrections import SALES
from distinv.errors import AlreadyExists, DistinvError, InsufficientStock
from distinv.model import LedgerEntry, Receipt
from distinv.web.page.listing import may_change
from distinv.web.page.routes import PageRoute
from distinv.web.page.visit import READ_TIMEOUT_S, Visit

_PAGE_ROWS = 250


@frozen
class Booking:
    """A command, as the notice describes it."""

    seq: int
    entries: Sequence[LedgerEntry] | None = None
    """The command's movements, or None if they cannot be read."""
    is_undone: bool = False
    counted_since: Sequence[str] = ()
    """SKUs whose stock the undo left unchanged, because a later count had corrected it."""

    @property
    def skus(self) -> list[str]:
        return list(dict.fromkeys(entry.sku for entry in self.entries or ()))

    @property
    def locations(self) -> list[str]:
        """The locations, with the source of a transfer first."""
        entries = sorted(self.entries or (), key=lambda entry: entry.delta > 0)
        return list(dict.fromkeys(entry.location for entry in entries))

    @property
    def is_sale(self) -> bool:
        return bool(self.entries) and all(entry.kind in SALES for entry in self.entries or ())

    def may_undo(self, visit: Visit) -> bool:
        """Return whether there is anything to undo, and the visitor's credential allows it."""
        if self.is_undone or not may_change(visit, "read", self.locations):
            return False
        if self.entries is None:
            return visit.may("count")
        return bool(self.entries) and (visit.may("count") or (self.is_sale and visit.may("sell")))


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
            return await read_booking(visit, seq, is_undone=is_undone)
    return Booking(seq, is_undone=is_undone)


async def read_booking(visit: Visit, seq: int, *, is_undone: bool = False) -> Booking:
    """Read a command from the ledger. Its notice may be reopened after the command was undone."""
    entries = [each for each in await _entries(visit, seq) if each.kind != "already_counted"]
    reversal = await visit.client.resolve(_key_of(seq), timeout=READ_TIMEOUT_S)
    if not isinstance(reversal, Receipt):
        return Booking(seq, entries, is_undone)
    undone = await _entries(visit, reversal.seq)
    counted = [(each.sku, each.location) for each in undone if each.kind == "already_counted"]
    # A reversed count can have such an entry, and still change the stock.
    changes: Counter[tuple[str, str]] = Counter()
    for each in undone:
        changes[each.sku, each.location] += each.delta
    kept = dict.fromkeys(sku for sku, location in counted if not changes[sku, location])
    return Booking(seq, entries, True, list(kept))


async def _entries(visit: Visit, seq: int) -> list[LedgerEntry]:
    # Servers of earlier releases do not know `until`.
    entries: list[LedgerEntry] = []
    after = None
    while True:
        page = await visit.client.ledger(
            since=seq, after=after, limit=_PAGE_ROWS, timeout=READ_TIMEOUT_S
        )
        entries += [entry for entry in page if entry.seq == seq]
        if (after := page.next) is None or any(entry.seq > seq for entry in page):
            return entries


def _key_of(seq: int) -> str:
    """Return the idempotency key of a command's undo. All visitors use the same key."""
    return f"page-undo-{seq}"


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
            if (booking := await read_booking(visit, seq)).is_undone:
                return visit.redirect(visit.back(), undone=seq)
            if booking.is_sale and await _may_be_counted(visit, booking):
                return visit.render("undo", shortages=(), may_retry=False)
        with suppress(AlreadyExists):
            receipt = await visit.client.reverse(seq, reason=reason, idempotency_key=_key_of(seq))
            await visit.catch_up(receipt.seq)
    except InsufficientStock as error:
        return visit.render("undo", 409, shortages=error.shortages, may_retry=False)
    except DistinvError as error:
        visit.fail(error)
        return visit.render("undo", shortages=(), may_retry=visit.is_temporary())
    return visit.redirect(visit.back(), undone=seq)
