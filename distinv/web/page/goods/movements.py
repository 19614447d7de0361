"""Ledger entries with the units in which they were booked.

An item without stock can change its unit or scale, or be deleted. Its older entries keep their
integers, so the current item would show 1.5 kg as 0.015 kg or as 15.
"""

from collections.abc import Collection, Sequence
from datetime import datetime
from typing import NamedTuple

from attrs import evolve

from distinv.api.backend import backend_of
from distinv.api.history.entries import items_at_booking
from distinv.api.history.reversals import read_reversals
from distinv.model import Item, LedgerEntry
from distinv.web.page.frame.visit import READ_TIMEOUT_S, Visit
from distinv.web.page.goods.booked_rows import BookedRow, read_rows
from distinv.web.page.goods.booking import Booking


class EntryWithUnit(NamedTuple):
    entry: LedgerEntry
    item: Item
    """The item with its current name, and with the entry's unit and scale."""


async def movements_of(visit: Visit, entries: Sequence[LedgerEntry]) -> list[EntryWithUnit]:
    """Add their items to entries. This needs a query only if an item has changed since."""
    items = {sku: visit.item(sku) for sku in {entry.sku for entry in entries}}
    booked = await items_at_booking(backend_of(visit.client), entries, items, READ_TIMEOUT_S)
    return list(map(EntryWithUnit, entries, booked))


async def booked_items(visit: Visit, entries: Sequence[LedgerEntry]) -> dict[str, Item]:
    """Return the items of one command's entries by SKU, each with its last unit there."""
    return {entry.sku: item for entry, item in await movements_of(visit, entries)}


async def with_booked_items(visit: Visit, booking: Booking) -> Booking:
    return evolve(booking, items=await booked_items(visit, booking.entries or ()))


class ItemPageRow(NamedTuple):
    row: BookedRow
    item: Item
    """The item as in `EntryWithUnit`."""


async def with_items(visit: Visit, rows: Sequence[BookedRow]) -> list[ItemPageRow]:
    movements = await movements_of(visit, [row.entry for row in rows])
    return [ItemPageRow(row, movement.item) for row, movement in zip(rows, movements)]


async def newest_rows(
    visit: Visit, entries: Sequence[LedgerEntry], incomplete: Collection[int]
) -> list[ItemPageRow]:
    """Like `read_rows`, but with items, and both the entries and the rows are newest first."""
    cache = visit.shared.stocktakes
    rows = await read_rows(backend_of(visit.client), entries[::-1], incomplete, cache)
    return await with_items(visit, await with_reversals(visit, rows[::-1]))


async def with_reversals(visit: Visit, rows: Sequence[BookedRow]) -> list[BookedRow]:
    seqs = [row.entry.seq for row in rows]
    reversals = await read_reversals(backend_of(visit.client), seqs, READ_TIMEOUT_S)
    return [evolve(row, reversal=reversals.get(row.entry.seq)) for row in rows]


async def moved_since(visit: Visit, sku: str, location: str, since: datetime) -> list[LedgerEntry]:
    """Return a level's entries, except for changes of its shortfall, with which no goods move."""
    entries = visit.client.iter_ledger(sku=sku, location=location, since=since)
    return [entry async for entry in entries if entry.kind != "shortfall"]
