"""An item's page, with its stock, its latest movements, and forms to receive and correct."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import NamedTuple

from starlette.responses import Response

from distinv.errors import DistinvError, Unavailable
from distinv.model import Item, LedgerEntry, Level
from distinv.web.page import queued, typed_times
from distinv.web.page.language import FormError
from distinv.web.page.movements import Movement, movements_of
from distinv.web.page.overview import stock_of
from distinv.web.page.visit import READ_TIMEOUT_S, PageRoute, Visit, new_key

HISTORY = 200
_LEVELS_ABOVE_FORMS = 5
"""A longer table of locations goes below the forms, so that a phone shows them early."""


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/article", _show, "stock"),
        PageRoute("POST", "/ui/article", _book, "stock"),
    ]


async def _show(visit: Visit) -> Response:
    copy, item = visit.stock.copy, visit.stock.get_item(visit.query.get("sku", ""))
    levels = copy.levels(item.sku)
    here = stock_of(copy, item, visit.location)
    available = here.available if visit.location else here.available_anywhere
    shortage = copy.shortage(item.sku, visit.location)
    kept_at = {level.location for level in levels}
    stocks = {name: stock_of(copy, item, name) for name in visit.all_locations() if name in kept_at}
    quantities = [(each.version, each.available) for each in levels]
    reorder_point = copy.reorder_points.get(item.sku)
    visit.stop_if_unchanged(item.version, quantities, stocks, available, shortage, reorder_point)
    if visit.location:
        levels = [copy.level(item.sku, visit.location)]
    entries = await _history(visit, item.sku)
    charted = _since_change_of_unit(entries or (), item)
    return visit.render(
        "article",
        item=item,
        stocks=stocks,
        here=here,
        has_many_levels=len(stocks) > _LEVELS_ABOVE_FORMS,
        available=available,
        shortage=shortage,
        reorder_point=reorder_point,
        entries=entries,
        curve=curve_of(charted, levels) if charted else None,
    )


async def _book(visit: Visit) -> Response:
    _, form, client = visit.language, visit.form, visit.client
    item = visit.stock.get_item(visit.query.get("sku", ""))
    adjusts = form.get("action") == "adjust"
    location = visit.booking_location()
    key = form.get("key") or new_key()
    needs_recount = False
    try:
        quantity = visit.quantity(form.get("quantity", ""), item)
        if not quantity:
            raise FormError(_("Enter a quantity above 0."))
        time = typed_times.arrival(visit)
        send = partial(
            client.adjust if adjusts else client.receive,
            {item.sku: -quantity if adjusts and form.get("direction") != "add" else quantity},
            location=location,
            reference=form.get("reference"),
            note=form.get("note"),
            occurred_at=time,
            idempotency_key=key,
        )
        if time is None:
            receipt = await send()
        else:
            await visit.clock.synchronize(client)
            movement = queued.QueuedMovement(visit, time, [item.sku], [location])
            receipt = await movement.book(key, send)
            needs_recount = await movement.needs_recount(receipt)
    except queued.Postponed as postponed:
        visit.fail(postponed.as_form_error(visit))
        return await _show(visit)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _show(visit)
    return await visit.booked(receipt, "/ui/article", sku=item.sku, recount=needs_recount)


async def _history(visit: Visit, sku: str) -> Sequence[Movement] | None:
    """Return an item's ledger entries, newest first, or None if the cluster is unavailable."""
    if visit.stock.is_current:
        with suppress(Unavailable):
            page = await visit.client.ledger(
                sku=sku,
                location=visit.location or None,
                limit=HISTORY,
                newest_first=True,
                timeout=READ_TIMEOUT_S,
            )
            return await movements_of(visit, page.items)
        visit.version = ""  # Send no ETag, so that the next poll tries again.
    return None


def _since_change_of_unit(movements: Sequence[Movement], item: Item) -> list[LedgerEntry]:
    """Return the newest entries that have the current unit and scale. A chart has only one axis."""
    entries = []
    for entry, then in movements:
        if (then.unit, then.scale) != (item.unit, item.scale):
            break
        entries.append(entry)
    return entries


class Curve(NamedTuple):
    """Chart of an item's total stock over time: the units on hand, minus any shortfall."""

    path: str
    """SVG path data for a 100 by 100 view box."""
    lowest: int
    highest: int
    start: datetime
    end: datetime
    zero: float
    """The y coordinate of a stock of 0."""


def curve_of(entries: Sequence[LedgerEntry], levels: Sequence[Level]) -> Curve:
    """Build the chart from ledger entries. `entries` is sorted newest first and is never empty.

    `levels` supplies the stock at locations that the entries do not mention, and the shortfalls.
    They must have been read before the entries.
    """
    on_hand = {level.location: level.on_hand for level in levels}
    on_hand |= {entry.location: entry.on_hand_after for entry in reversed(entries)}
    total = sum(on_hand.values()) - _shortfall_after(entries, levels)
    # Steps are keyed by seq, so that a transfer is a single step of zero height.
    steps: dict[int, tuple[datetime, int]] = {}
    for entry in entries:
        steps.setdefault(entry.seq, (entry.at, total))
        if entry.kind != "shortfall":
            total -= entry.delta
    totals = [total, *[after for _, after in steps.values()]]
    start = entries[-1].at
    end = entries[0].at
    bottom = min(0, *totals)
    span = max(0, *totals) - bottom or 1

    def y_of(quantity: int) -> float:
        return round(100 - 100 * (quantity - bottom) / span, 1)

    path = f"M0 {y_of(total)}"
    for at, after in reversed(steps.values()):
        x = 2 + 96 * (at - start) / (end - start) if end > start else 2
        path += f"H{x:.2f}V{y_of(after)}"
    return Curve(f"{path}H100", min(totals), max(totals), start, end, y_of(0))


def _shortfall_after(entries: Sequence[LedgerEntry], levels: Sequence[Level]) -> int:
    """Return the total shortfall after the entries, some of which may be newer than the levels."""
    versions = {level.location: level.version for level in levels}
    shortfall = sum(level.shortfall for level in levels)
    for entry in entries:
        if entry.kind == "shortfall" and entry.seq > versions.get(entry.location, 0):
            shortfall += entry.delta
    return shortfall
