"""An item's page, with its stock, its latest movements, and forms that book or count it."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from starlette.responses import Response

from distinv.errors import AnswerNeeded, DistinvError, Unavailable
from distinv.files.booking.documents.records import outstanding_of
from distinv.model import TRANSIT, Incoming, Item, LedgerEntry
from distinv.web.page.counting import late_counts
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.typed_quantities import typed_quantity
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit, new_key
from distinv.web.page.goods import header
from distinv.web.page.goods.deliveries import Delivery
from distinv.web.page.goods.kits import in_parts, kits_with
from distinv.web.page.goods.movements import EntryWithUnit, ItemPageRow, movements_of, newest_rows
from distinv.web.page.stock.chart import curve_of
from distinv.web.page.stock.item_supplier import named_supplier
from distinv.web.page.stock.overview import location_rules, reached_rules, shortage_of, stock_of

HISTORY = 200
_ROWS = 25
_LEVELS_ABOVE_FORMS = 5
"""A longer table of locations goes below the forms, so that a phone shows them early."""


class _History(NamedTuple):
    movements: Sequence[EntryWithUnit]
    """The entries for the chart."""
    rows: Sequence[ItemPageRow]
    has_older_rows: bool


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/article", _show, "stock"),
        PageRoute("POST", "/ui/article", _book, "stock", books=True),
    ]


async def _show(visit: Visit, delivery: Delivery | None = None) -> Response:
    copy, item = visit.stock.copy, visit.stock.get_item(visit.query.get("sku", ""))
    levels = copy.levels(item.sku)
    here = stock_of(copy, item, visit.location)
    available = here.available if visit.location else here.available_anywhere
    kept_at = {level.location for level in levels}
    stocks = {name: stock_of(copy, item, name) for name in visit.all_locations() if name in kept_at}
    if copy.level(item.sku, TRANSIT).on_hand:
        stocks[TRANSIT] = stock_of(copy, item, TRANSIT)
    quantities = [(each.version, each.available) for each in levels]
    part_stocks = [stock_of(copy, visit.item(sku), visit.location) for sku in item.components]
    enough_for = {
        sku: copy.can_be_made({sku: units}, visit.location)
        for sku, units in item.components.items()
    }
    kit_stocks = [stock_of(copy, kit, visit.location) for kit in kits_with(copy, item.sku)]
    visit.stop_if_unchanged(
        item.version,
        quantities,
        stocks,
        here,
        copy.ruled_at,
        part_stocks,
        enough_for,
        kit_stocks,
        copy.ordered_at if here.incoming else 0,
    )
    if visit.location:
        levels = [copy.level(item.sku, visit.location)]
    is_low = item.sku in await reached_rules(visit, visit.location)
    history = await _history(visit, item.sku)
    charted = _since_change_of_unit(history.movements if history else (), item)
    return visit.render(
        "stock/article",
        item=item,
        delivery=delivery,
        stocks=stocks,
        here=here,
        part_stocks=part_stocks,
        enough_for=enough_for,
        kit_stocks=kit_stocks,
        has_many_levels=len(stocks) > _LEVELS_ABOVE_FORMS,
        available=available,
        shortage=shortage_of(copy, item, visit.location) or ("low" if is_low else None),
        reorder_point=here.reorder_point,
        rules=[rule for rule in await location_rules(visit) if rule.sku == item.sku],
        correction=await _correction(visit, item),
        supplier=named_supplier(item),
        records=await _open_records(visit, item.sku, visit.location) if here.incoming else [],
        history=history,
        curve=curve_of(charted, levels, has_older=len(charted) == HISTORY) if charted else None,
    )


async def _book(visit: Visit) -> Response:
    item = visit.stock.get_item(visit.query.get("sku", ""))
    book = _count if visit.form.get("action") == "count" else _move
    try:
        quantity = typed_quantity(visit, visit.form.get("quantity", ""), item)
        return await book(visit, item.sku, quantity, header.location(visit))
    except AnswerNeeded as error:
        return late_counts.ask(visit, error, lines={})
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _show(visit)


async def _count(visit: Visit, sku: str, quantity: int, location: str) -> Response:
    async with visit.shared.counting_lock:
        receipt = await visit.client.set_on_hand(
            sku,
            quantity,
            location=location,
            force=True,
            moved=late_counts.answers(visit),
            reason="count",
            reference=header.reference(visit),
            occurred_at=header.time(visit),
            idempotency_key=visit.form.get("key"),
        )
    return await visit.booked(receipt, "/ui/article", sku=sku, superseded=bool(receipt.superseded))


async def _move(visit: Visit, sku: str, quantity: int, location: str) -> Response:
    _ = visit.language
    form = visit.form
    if not quantity:
        raise FormError(_("Enter a quantity above 0."))
    if form.get("action") != "adjust":
        return await _receive(visit, sku, quantity, location)
    if form.get("direction") != "add":
        quantity = -quantity
    send = partial(visit.client.adjust, {sku: quantity}, location=location, note=form.get("note"))
    moved = in_parts(visit.stock.copy, {sku: quantity})
    booked = await header.book(visit, send, form.get("key") or new_key(), moved, [location])
    return await booked.show(visit, "/ui/article", sku=sku)


async def _receive(visit: Visit, sku: str, quantity: int, location: str) -> Response:
    """Book a delivery. If the item is expected, the form returns and asks for the record."""
    delivery = Delivery.of(visit, visit.form, location, {sku: quantity}, header.reference(visit))
    time = header.time(visit)
    if time is not None:
        await visit.clock.synchronize(visit.client)
    try:
        booked = await delivery.book(visit.form.get("key") or new_key(), time)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _show(visit, delivery)
    return await booked.show(visit, "/ui/article", sku=sku)


async def _history(visit: Visit, sku: str) -> _History | None:
    """Return an item's history, newest first, or None if the cluster is unavailable."""
    if visit.stock.is_current:
        with suppress(Unavailable):
            page = await visit.client.ledger(
                sku=sku,
                location=visit.location or None,
                limit=HISTORY,
                newest_first=True,
                timeout=READ_TIMEOUT_S,
            )
            seqs = list(dict.fromkeys(entry.seq for entry in page))
            latest = [entry for entry in page if entry.seq in seqs[:_ROWS]]
            is_cut = page.next is not None
            rows = await newest_rows(visit, latest, incomplete=seqs[-1:] if is_cut else ())
            has_older_rows = is_cut or max(len(seqs), len(rows)) > _ROWS
            return _History(await movements_of(visit, page.items), rows[:_ROWS], has_older_rows)
        visit.version = ""  # Send no ETag, so that the next poll tries again.
    return None


async def _correction(visit: Visit, kit: Item) -> tuple[list[str], list[Incoming]]:
    """Return the parts that a kit's form has just corrected, and the records to check."""
    parts = visit.query.get("recount", "").splitlines() if visit.number("saved") else []
    records: dict[str, Incoming] = {}
    for sku in {*parts, *kit.components} if parts else ():
        records |= {record.reference: record for record, _units in await _open_records(visit, sku)}
    return parts, [records[reference] for reference in sorted(records)]


async def _open_records(visit: Visit, sku: str, location: str = "") -> list[tuple[Incoming, int]]:
    """Return the first records that still expect an item, each with its outstanding units."""
    if visit.stock.is_current:
        with suppress(Unavailable):
            page = await visit.client.list_incoming(
                sku=sku, location=location or None, timeout=READ_TIMEOUT_S
            )
            return [(record, units) for record in page if (units := outstanding_of(record)[sku])]
        visit.version = ""  # Send no ETag, so that the next poll tries again.
    return []


def _since_change_of_unit(movements: Sequence[EntryWithUnit], item: Item) -> list[LedgerEntry]:
    """Return the newest entries that have the current unit and scale. A chart has only one axis."""
    entries = []
    for entry, then in movements:
        if (then.unit, then.scale) != (item.unit, item.scale):
            break
        entries.append(entry)
    return entries
