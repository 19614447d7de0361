"""The lines that must wait on servers before release 0.8, which treat a sale as a request.

They refuse what the stock does not cover, and ignore a time that is under five minutes old.
"""

from __future__ import annotations

from distinv.api import paging, query_builders
from distinv.api.query_builders import UnknownNames
from distinv.config import SECOND
from distinv.inventory.protocol.rules import GRACE_US
from distinv.till import claims
from distinv.till.clock import date
from distinv.till.context import Context
from distinv.till.records import Entry, Wait
from distinv.till.steps import Plan

_PROMPT_US = 60 * SECOND
_LATE_US = GRACE_US + 10 * SECOND

_TOO_EARLY = Wait(
    "time", "on servers before release 0.8, this waits five minutes, in case a count includes it."
)
_NO_STOCK = Wait(
    "stock",
    "sold, but not in the books, or reserved for others. Upgrade the servers, enter the missing "
    "delivery, or count the stock.",
)
_DISCONTINUED = Wait("catalog", "discontinued. Upgrade the servers, or reactivate the item.")
_UNSELLABLE = Wait("catalog", "the location is not sellable. Upgrade the servers, or change that.")


async def early_items(context: Context, entry: Entry) -> list[str]:
    """Return the items that the servers would now book although a count may include them."""
    now = context.clock.stamp()
    time_us = date(entry, now).time_us
    if now.time_us - time_us >= _LATE_US:
        return []
    if now.time_us - time_us >= _PROMPT_US:  # A count may have been taken, and not yet entered.
        return list(entry.missing)
    counts = await context.latest_counts(entry.missing)
    return [count.sku for count in counts if count.time_us > time_us]


async def hold_lines(context: Context, plan: Plan, entry: Entry, catalog: UnknownNames) -> None:
    if not entry.sale.is_return:
        await _hold_uncovered(context, plan, entry)
    elif not entry.needs_original:
        plan.hold(sorted(entry.missing.keys() & catalog.discontinued), _DISCONTINUED)
    plan.hold(await early_items(context, entry), _TOO_EARLY)


async def _hold_uncovered(context: Context, plan: Plan, entry: Entry) -> None:
    wanted = plan.ready(entry.missing)
    time_us = date(entry, context.clock.stamp()).time_us
    for count in await context.latest_counts(wanted):
        if count.applied_seq and count.time_us > time_us:
            del wanted[count.sku]  # The sale changes no stock.
    keys = [(sku, context.location) for sku in wanted]
    for start in range(0, len(keys), paging.PAGE_ROWS):
        query = query_builders.levels(keys[start : start + paging.PAGE_ROWS])
        for level in await context.backend.query(query):
            if claims.usable_units(entry, level) < wanted[level.sku]:
                plan.hold([level.sku], _NO_STOCK)
            else:
                plan.versions.append(level.version)
    if wanted:
        for location in await context.backend.query(query_builders.list_locations()):
            if location.name == context.location and not location.sellable:
                plan.obstacles.update(dict.fromkeys(wanted, _UNSELLABLE))
