"""The lines that must wait on servers before release 0.8, which treat a sale as a request.

They refuse what the stock does not cover, and ignore a time that is under five minutes old.
"""

from __future__ import annotations

from distinv.api import query_builders
from distinv.config import SECOND
from distinv.inventory.protocol.rules import GRACE_US
from distinv.till.clock import date
from distinv.till.compat import claims
from distinv.till.context import TillContext
from distinv.till.records import JournalEntry, Stamp, Wait
from distinv.till.steps import ReceiptPlan, Shelf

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


async def is_early(context: TillContext, entry: JournalEntry) -> bool:
    now = context.clock.stamp()
    shelf = Shelf()
    if now.time_us - date(entry, now).time_us < _PROMPT_US:
        shelf.counts = await context.latest_counts(entry.missing)
    return bool(_early_items(entry, shelf, now))


def _early_items(entry: JournalEntry, shelf: Shelf, now: Stamp) -> list[str]:
    """Return the items that the servers would now book although a count may include them."""
    time_us = date(entry, now).time_us
    if now.time_us - time_us >= _LATE_US:
        return []
    if now.time_us - time_us >= _PROMPT_US:  # A count may have been taken, and not yet entered.
        return list(entry.missing)
    counted = sorted(entry.missing.keys() & shelf.counts)
    return [sku for sku in counted if shelf.counts[sku].time_us > time_us]


async def read_stock(context: TillContext, shelf: Shelf, skus: list[str]) -> None:
    query = query_builders.levels([(sku, context.location) for sku in skus])
    for level in await context.backend.query(query):
        shelf.levels[level.sku] = level
    for location in await context.backend.query(query_builders.list_locations()):
        if location.name == context.location:
            shelf.is_sellable = location.sellable


def hold_lines(plan: ReceiptPlan, entry: JournalEntry, shelf: Shelf, now: Stamp) -> None:
    if not entry.sale.is_return:
        _hold_uncovered(plan, entry, shelf, date(entry, now).time_us)
    elif not entry.needs_original:
        plan.hold(sorted(entry.missing.keys() & shelf.discontinued), _DISCONTINUED)
    plan.hold(_early_items(entry, shelf, now), _TOO_EARLY)


def _hold_uncovered(plan: ReceiptPlan, entry: JournalEntry, shelf: Shelf, time_us: int) -> None:
    for sku, wanted in plan.ready(entry.missing).items():
        count = shelf.counts.get(sku)
        if count is not None and count.applied_seq and count.time_us > time_us:
            continue  # The sale changes no stock.
        if not shelf.is_sellable:
            plan.hold([sku], _UNSELLABLE)
        elif claims.usable_units(entry, shelf.levels[sku]) < wanted:
            plan.hold([sku], _NO_STOCK)
        else:
            plan.versions.append(shelf.levels[sku].version)
