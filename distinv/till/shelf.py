"""The catalog, stock and counts that decide which units a till can book now."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum

from attrs import Factory, frozen

from distinv.api import paging, query_builders
from distinv.api.history.counts import LatestCount, latest_counts
from distinv.config import SECOND
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import Level
from distinv.till.context import Context

_PROMPT_US = 60 * SECOND
_LATE_US = GRACE_US + 10 * SECOND


class Age(IntEnum):
    """The servers compare a movement with the counts only once it is five minutes old."""

    PROMPT = 0
    """The receipt is booked at once, except for items that have already been counted since."""
    DELAYED = 1
    """The receipt waits, because a count that was taken since may be entered only later."""
    LATE = 2

    @classmethod
    def of(cls, age_us: int) -> Age:
        if age_us < _PROMPT_US:
            return cls.PROMPT
        return cls.DELAYED if age_us < _LATE_US else cls.LATE


@frozen
class Shelf:
    is_sellable: bool | None
    """Whether the till's location is sellable, or None if it does not exist."""
    levels: dict[str, Level] = Factory(dict)
    """The level of each item that exists."""
    discontinued: set[str] = Factory(set)
    counts: dict[str, LatestCount] = Factory(dict)

    def free(self, sku: str) -> int:
        """Return the units that can leave without breaking a cart or a committed order."""
        level = self.levels[sku]
        return level.on_hand - level.reserved - level.committed


async def read_shelf(context: Context, skus: Iterable[str]) -> Shelf:
    backend = context.backend
    locations = await backend.query(query_builders.list_locations())
    shelf = Shelf({each.name: each.sellable for each in locations}.get(context.location))
    if shelf.is_sellable is None:
        return shelf
    wanted = sorted(set(skus))
    for start in range(0, len(wanted), paging.PAGE_ROWS):
        batch = wanted[start : start + paging.PAGE_ROWS]
        names = await backend.query(query_builders.unknown(batch))
        shelf.discontinued.update(names.discontinued)
        keys = [(sku, context.location) for sku in sorted(set(batch) - set(names.skus))]
        if keys:
            levels = await backend.query(query_builders.levels(keys))
            shelf.levels.update({level.sku: level for level in levels})
    shelf.counts.update(await read_counts(context, shelf.levels))
    return shelf


async def read_counts(context: Context, skus: Iterable[str]) -> dict[str, LatestCount]:
    counts = await latest_counts(context.backend, [(sku, context.location) for sku in skus])
    return {count.sku: count for count in (counts or {}).values()}
