"""Look up the units of the quantities that a command prints.

The lookup follows the command itself, so its failure must never make that command fail.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import batched
from operator import attrgetter
from typing import Any

from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.query_builders import PreparedQuery
from distinv.errors import DistinvError, UnknownItem
from distinv.inventory.protocol.queries import EntryKey, FormerUnitsQuery
from distinv.model import (
    MAIN,
    Change,
    Count,
    CountLine,
    Incoming,
    Item,
    LedgerEntry,
    Level,
    Line,
    LowStock,
    Page,
    Receipt,
    Reorder,
    Reservation,
)

_NOW = 2**62
"""A seq that follows every change of an item."""
_TIMEOUT_S = 2
"""Timeout of each query. It is short, because the command's result is waiting to be printed."""
_SINGLE_ITEMS_MAX = 200
"""Largest number of items to request individually, instead of reading the whole catalog."""


class Units:
    """The items of a result, each with the unit and scale that it had at the time of its row."""

    def __init__(self, backend: Backend, read: str) -> None:
        self._backend = backend
        self._options: Any = {"read": read, "timeout": _TIMEOUT_S}
        self._items: dict[EntryKey, Item] = {}

    def item(self, sku: str, owner: object) -> Item | None:
        """Return the item for the quantities of `owner`, or None if the lookup has failed."""
        return self._items.get(_key(sku, owner))

    async def look_up(self, result: object) -> None:
        by_cluster: defaultdict[Backend, list[EntryKey]] = defaultdict(list)
        with suppress(DistinvError):
            for key in dict.fromkeys(_keys(result)):
                by_cluster[self._backend.cluster_of(key.sku)].append(key)
            for cluster, keys in by_cluster.items():
                await self._look_up_in(cluster, keys)

    async def _look_up_in(self, cluster: Backend, keys: list[EntryKey]) -> None:
        skus = {key.sku for key in keys}
        if len(skus) > _SINGLE_ITEMS_MAX:
            current = await self._from_catalog(cluster, skus)
        else:
            current = await self._individually(cluster, skus)
        changed = []
        for key in keys:
            item = current.get(key.sku)
            if item is not None and item.version < key.seq:
                self._items[key] = item
            elif key.seq != _NOW:
                changed.append(key)
        for part in batched(changed, paging.PAGE_ROWS):
            query = PreparedQuery(FormerUnitsQuery(part), attrgetter("measures"), self._options)
            for key, former in zip(part, await cluster.query(query), strict=True):
                if former:
                    self._items[key] = Item(key.sku, "", *former)
                elif key.sku in current:
                    self._items[key] = current[key.sku]

    async def _from_catalog(self, cluster: Backend, skus: set[str]) -> dict[str, Item]:
        items: dict[str, Item] = {}
        catalog = partial(query_builders.list_items, **self._options)
        async for page in paging.pages(cluster, catalog):
            items |= {item.sku: item for item in page if item.sku in skus}
            if len(items) == len(skus):
                break
        return items

    async def _individually(self, cluster: Backend, skus: Iterable[str]) -> dict[str, Item]:
        found = await cluster.run_each(self._current_item, skus)
        return {item.sku: item for item in found if item is not None}

    async def _current_item(self, cluster: Backend, sku: str) -> Item | None:
        try:
            return await cluster.query(query_builders.get_item(sku, **self._options))
        except UnknownItem:
            return None  # A deleted item has only a former unit.


def _key(sku: str, owner: object) -> EntryKey:
    """Return the point in the history whose unit applies to the quantities of `owner`."""
    match owner:
        case LedgerEntry():
            return EntryKey(owner.seq, sku, owner.location, owner.delta, owner.on_hand_after)
        case Incoming(version=seq):
            return EntryKey(seq + 1, sku, MAIN, 0, 0)
        case Level(as_of=seq) | Reservation(version=seq) | Count(version=seq) | Change(seq=seq):
            if seq:
                return EntryKey(seq + 1, sku, MAIN, 0, 0)
    return EntryKey(_NOW, sku, MAIN, 0, 0)


def _keys(result: object) -> Iterator[EntryKey]:
    """Yield a key for everything in a result that has quantities. A string is a SKU."""
    match result:
        case str():
            yield _key(result, None)
        case Level() | LedgerEntry() | LowStock() | Reorder() | CountLine() | Line():
            yield _key(result.sku, result)
        case Reservation():
            yield from (_key(line.sku, result) for line in (*result.lines, *result.fulfilled))
        case Count() | Incoming():
            yield from (_key(line.sku, result) for line in result.lines)
        case Change():
            signals = [subject for subject in result.subjects if isinstance(subject, LowStock)]
            yield from (_key(signal.sku, result) for signal in signals)
            yield from (_key(line.sku, result) for line in result.lines)
            yield from _keys(result.entries)
        case Receipt():
            yield from _keys([result.levels, result.reservations])
            yield from _keys([result.already_counted, result.superseded])
        case Page() | list() | tuple() | dict():
            for part in result:
                yield from _keys(part)
