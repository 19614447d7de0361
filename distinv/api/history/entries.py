"""Ledger entries as they were booked: with their own references, and in the units of that time."""

from collections.abc import Mapping, Sequence
from functools import cache, partial
from itertools import batched
from typing import Any

from msgspec.structs import replace

from distinv.api import paging, query_builders
from distinv.api.arguments import Timeout
from distinv.api.backend import Backend
from distinv.api.many_lists import rows_of_each
from distinv.api.query_builders import PreparedQuery
from distinv.api.values import ledger_entries_of
from distinv.inventory.protocol.queries import EntryKey, FormerUnitsQuery
from distinv.inventory.protocol.query_results import LedgerPage, Measure
from distinv.model import MAIN, Item, LedgerEntry, Page


def ledger_as_booked(**filters: Any) -> PreparedQuery[Page[LedgerEntry]]:
    """Like `ledger`, but without facts. An entry that only inherits a reference shows none."""

    def read(page: LedgerPage) -> Page[LedgerEntry]:
        return Page(ledger_entries_of(page.entries, ()), page.next, page.seq, page.archived_to)

    return replace(query_builders.ledger(**filters), read=read)


async def search_each(
    backend: Backend, filters: Sequence[Mapping[str, Any]], kind: str | None = None
) -> list[LedgerEntry]:
    """Return the entries of `ledger_as_booked` for each set of filters in turn.

    An inherited reference does not match.
    """
    found: list[list[LedgerEntry]] = [[] for _ in filters]
    ledgers = [partial(ledger_as_booked, **each) for each in filters]
    async for number, entry in rows_of_each(backend, ledgers):
        reference = filters[number].get("reference")
        if kind in (None, entry.kind) and reference in (None, entry.reference):
            found[number].append(entry)
    return [entry for entries in found for entry in entries]


async def items_at_booking(
    backend: Backend, entries: Sequence[LedgerEntry], items: Mapping[str, Item], timeout: Timeout
) -> list[Item]:
    """Return each entry's item, with its current name, and with the entry's unit and scale.

    `items` has the current items, and a deleted one with the version 0. A query is needed only if
    an item has changed since.
    """
    doubtful = [
        EntryKey(entry.seq, entry.sku, entry.location, entry.delta, entry.on_hand_after)
        for entry in entries
        if _has_changed(items[entry.sku], entry.seq)
    ]
    measures = iter(await _former_measures(backend, doubtful, timeout))
    former_item = cache(Item)
    booked = []
    for entry in entries:
        item = items[entry.sku]
        if _has_changed(item, entry.seq) and (measure := next(measures)):
            item = former_item(item.sku, item.name, *measure)
        booked.append(item)
    return booked


async def units_replaced_after(
    backend: Backend, skus: Sequence[str], seq: int, timeout: Timeout
) -> dict[str, str]:
    """Return the unit at `seq` of each item whose unit or scale has changed since."""
    keys = [EntryKey(seq + 1, sku, MAIN, 0, 0) for sku in skus]
    measures = await _former_measures(backend, keys, timeout)
    return {sku: measure[0] for sku, measure in zip(skus, measures, strict=True) if measure}


async def have_former_measures(backend: Backend, entries: Sequence[LedgerEntry]) -> list[bool]:
    """Return for each entry whether its item has since been deleted or given another measure."""
    keys = [EntryKey(entry.seq, entry.sku, MAIN, 0, 0) for entry in entries]
    return [measure is not None for measure in await _former_measures(backend, keys, None)]


def _has_changed(item: Item, seq: int) -> bool:
    is_deleted = not item.version
    return is_deleted or item.version >= seq


async def _former_measures(
    backend: Backend, keys: list[EntryKey], timeout: Timeout
) -> list[Measure | None]:
    """Return an element for each key."""
    measures: list[Measure | None] = []
    for part in batched(keys, paging.PAGE_ROWS):
        query = FormerUnitsQuery(part)
        measures += await backend.query(
            PreparedQuery(query, lambda answer: answer.measures, {"timeout": timeout})
        )
    return measures
