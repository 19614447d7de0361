"""Ledger entries with the units in which they were booked.

An item without stock can change its unit or scale, or be deleted. Its older entries keep their
integers, so the current item would show 1.5 kg as 0.015 kg or as 15.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from distinv.api.backend import backend_of
from distinv.api.paging import PAGE_ROWS
from distinv.api.query_builders import PreparedQuery
from distinv.errors import InvalidRequest, VersionMismatch
from distinv.inventory.protocol.queries import EntryKey, FormerUnitsQuery, Measure
from distinv.model import Item, LedgerEntry
from distinv.web.page.visit import READ_TIMEOUT_S, Visit


class Movement(NamedTuple):
    entry: LedgerEntry
    item: Item
    """The item with its current name, and with the entry's unit and scale."""


async def movements_of(visit: Visit, entries: Sequence[LedgerEntry]) -> list[Movement]:
    """Add their items to entries. This needs a query only if an item has changed since."""
    items = {sku: visit.item(sku) for sku in {entry.sku for entry in entries}}
    doubtful = [entry for entry in entries if _has_changed(items[entry.sku], entry.seq)]
    measures = iter(await _former_measures(visit, doubtful))
    former_item = cache(Item)
    movements = []
    for entry in entries:
        item = items[entry.sku]
        if _has_changed(item, entry.seq) and (measure := next(measures, None)):
            item = former_item(item.sku, item.name, *measure)
        movements.append(Movement(entry, item))
    return movements


def _has_changed(item: Item, seq: int) -> bool:
    is_deleted = not item.version
    return is_deleted or item.version >= seq


async def _former_measures(visit: Visit, entries: list[LedgerEntry]) -> list[Measure | None]:
    """Return an element for each entry. The list ends early at a server older than release 0.5."""
    keys = [
        EntryKey(entry.seq, entry.sku, entry.location, entry.delta, entry.on_hand_after)
        for entry in entries
    ]
    measures: list[Measure | None] = []
    with suppress(InvalidRequest, VersionMismatch):
        for start in range(0, len(keys), PAGE_ROWS):
            query = FormerUnitsQuery(tuple(keys[start : start + PAGE_ROWS]))
            measures += await backend_of(visit.client).query(
                PreparedQuery(query, lambda answer: answer.measures, {"timeout": READ_TIMEOUT_S})
            )
    return measures
