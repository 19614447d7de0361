"""Labels to print for an item, for the list in Stock, or for a delivery."""

from collections import Counter
from collections.abc import Iterator, Mapping

from anyio.lowlevel import checkpoint
from starlette.responses import Response

from distinv.api.backend import backend_of
from distinv.api.history.reversals import read_reversals
from distinv.files.booking.history.import_history import ImportHistory
from distinv.web.page.frame.listing import page_number
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit
from distinv.web.page.goods.booking import read_booking
from distinv.web.page.goods.movements import booked_items
from distinv.web.page.stock.label_codes import Label, label_for
from distinv.web.page.stock.overview import filter_of

_LABELS_PER_SHEET = {"a4": 21, "letter": 30, "roll": 1}
LABELS_PER_PAGE = 420
"""The labels that are shown and printed together. They fill whole sheets of each kind."""
_SHEET_COOKIE = "distinv-labels"
_SHEET_KEPT_S = 365 * 24 * 3600
_MEASURES = ("mg", "g", "kg", "t", "oz", "lb", "ml", "cl", "l", "mm", "cm", "m", "ft")
"""Units that do not count pieces, even if the item has no decimal places."""


def routes() -> list[PageRoute]:
    return [PageRoute("GET", "/ui/labels", _show, "stock")]


async def _show(visit: Visit) -> Response:
    visit.stop_if_unchanged()
    sheet = visit.query.get("sheet") or visit.request.cookies.get(_SHEET_COOKIE, "")
    if sheet not in _LABELS_PER_SHEET:
        sheet = "a4"
    used = min(visit.number("used"), _LABELS_PER_SHEET[sheet] - 1)
    counts = await _label_counts(visit)
    page, pages = page_number(visit, used + sum(counts.values()), LABELS_PER_PAGE)
    places: list[Label | None] = [None] * used if page == 1 else []
    left_out = []
    for sku, count in _on_page(counts, (page - 1) * LABELS_PER_PAGE - used):
        await checkpoint()  # Drawing a code takes up to a few milliseconds.
        if label := label_for(visit.stock.copy, visit.item(sku)):
            places += [label] * count
        else:
            left_out.append(sku)
    response = visit.render(
        "stock/labels",
        sheet=sheet,
        per_sheet=_LABELS_PER_SHEET[sheet],
        used=used,
        page=page,
        pages=pages,
        places=places,
        left_out=left_out,
    )
    visit.set_cookie(response, _SHEET_COOKIE, sheet, _SHEET_KEPT_S)
    return response


def _on_page(counts: Mapping[str, int], first: int) -> Iterator[tuple[str, int]]:
    """Yield the SKUs and counts for the page that begins with the label at the index `first`."""
    start = 0
    for sku, count in counts.items():
        shown = min(start + count, first + LABELS_PER_PAGE) - max(start, first)
        if shown > 0:
            yield sku, shown
        start += count


async def _label_counts(visit: Visit) -> Mapping[str, int]:
    copy, query = visit.stock.copy, visit.query
    if "if-none-match" in visit.headers:  # A live update shows only the state of the servers.
        return {}
    if "seq" in query or "import" in query:
        counts = await (_for_booking(visit) if "seq" in query else _for_import(visit))
        skus = [sku for sku in counts if counts[sku] > 0 and sku in copy.items]
        return {sku: 1 if query.get("per") == "item" else counts[sku] for sku in skus}
    if "sku" in query:
        items = [visit.stock.get_item(query["sku"])]
    else:
        _total, items = (await filter_of(visit)).find(copy, 0, len(copy.items))
    return dict.fromkeys([item.sku for item in items], visit.number("copies") or 1)


async def _for_booking(visit: Visit) -> Counter[str]:
    booking = await read_booking(visit.client, visit.number("seq"))
    items = await booked_items(visit, booking.entries or ())
    reversals = await read_reversals(backend_of(visit.client), [booking.seq], READ_TIMEOUT_S)
    counts = Counter[str]()
    for line in booking.lines:
        units = line.quantity
        if reversal := reversals.get(booking.seq):
            units -= reversal.units_at(line.sku, line.location or "", line.quantity)
        if units > 0:
            counts[line.sku] += _count_of_line(units, items[line.sku].unit, items[line.sku].scale)
    return counts


async def _for_import(visit: Visit) -> Counter[str]:
    history = await ImportHistory.read(backend_of(visit.client), visit.query["import"])
    counts = Counter[str]()
    for movement in history.run.movements.values():
        for sku, location in +movement.booked:  # The unary plus drops a shipment's source.
            item = visit.item(sku)
            unit, scale = history.run.units.get(sku) or (item.unit, item.scale)
            counts[sku] += _count_of_line(movement.left((sku, location)), unit, scale)
    return counts


def _count_of_line(units: int, unit: str, scale: int) -> int:
    """Return the number of labels: one for each piece, or one for all of a weight or length."""
    return min(units, 1) if scale or unit.lower() in _MEASURES else units
