"""The "Booked" notice that follows every change of the stock, and its Undo button."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from attrs import frozen
from starlette.responses import Response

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

    def may_undo(self, visit: Visit) -> bool:
        """Return whether there is anything to undo, and the visitor's credential allows it."""
        if self.is_undone or not may_change(visit, "read", self.locations):
            return False
        if self.entries is None:
            return visit.may("count")
        is_sale = all(entry.kind in ("ship", "fulfill") for entry in self.entries)
        return bool(self.entries) and (visit.may("count") or (is_sale and visit.may("sell")))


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
    counted = dict.fromkeys(each.sku for each in undone if each.kind == "already_counted")
    return Booking(seq, entries, True, list(counted))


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


async def _undo(visit: Visit) -> Response:
    """Reverse a command as a mistake, so that a level that was counted since stays unchanged."""
    seq = visit.number("seq")
    try:
        with suppress(AlreadyExists):
            receipt = await visit.client.reverse(
                seq, reason="correction", idempotency_key=_key_of(seq)
            )
            await visit.catch_up(receipt.seq)
    except InsufficientStock as error:
        return visit.render("undo", 409, shortages=error.shortages, may_retry=False)
    except DistinvError as error:
        visit.fail(error)
        return visit.render("undo", shortages=(), may_retry=visit.is_temporary())
    return visit.redirect(visit.back(), undone=seq)
