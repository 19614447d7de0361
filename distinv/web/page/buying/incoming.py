"""The view Incoming: the list of purchase orders and shipments, a record's page, and Close."""

import re
from collections.abc import Iterable
from datetime import date, datetime, timedelta
from typing import Literal

from starlette.responses import Response

from distinv import calls
from distinv._util.collation import folded, natural_key
from distinv.api.backend import backend_of
from distinv.api.history.surplus import count_with_surplus
from distinv.api.sending import send
from distinv.errors import DistinvError, InvalidRequest, UnknownIncoming
from distinv.model import Incoming, Level, Receipt
from distinv.web.idempotency import is_stored
from distinv.web.page.buying.record_movements import movements_of
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.listing import ROWS, FilteredRows, Row, cooperatively, page_number
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit, new_key
from distinv.web.page.goods import header, queued, reporting
from distinv.web.page.goods.counted_deliveries import ANSWER_FIELD

RECORD = "/ui/incoming/record"
_FILE_NAME_CHARS = 60

type _Goods = Literal["lost", "returned"]


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/incoming", _list, "incoming"),
        PageRoute("GET", RECORD, _show, "incoming"),
        PageRoute("POST", RECORD, _close, "incoming"),
    ]


async def _list(visit: Visit) -> Response:
    copy = visit.stock.copy
    today = _today(visit)
    shows_finished = visit.query.get("show") == "finished"
    if shows_finished:
        visit.stop_if_unchanged()  # This list only grows, and is too long to read after each sale.
        records = [each for each in await _matching(visit, None) if each.state != "open"]
        records.sort(key=lambda record: record.version, reverse=True)
    else:
        visit.stop_if_unchanged(copy.position, today)
        records = await _matching(visit, "open")
        records.sort(key=lambda record: (record.due or date.max, natural_key(record.reference)))
    waiting = [key for key in copy.waiting_levels if visit.location in ("", key[1])]
    page, pages = page_number(visit, len(records))
    return visit.render(
        "buying/incoming",
        records=records[(page - 1) * ROWS : page * ROWS],
        shows_finished=shows_finished,
        uncovered=_uncovered(visit, waiting),
        today=today,
        page=page,
        pages=pages,
    )


async def _matching(visit: Visit, state: Literal["open"] | None) -> list[Incoming]:
    """Return the records that match the search, and go to or come from the shown location."""
    text = folded(visit.query.get("q", "").strip())
    records = []
    async for record in visit.client.iter_incoming(state, timeout=READ_TIMEOUT_S):
        if visit.location not in ("", record.location, record.source):
            continue
        if text in folded(f"{record.reference} {record.supplier or ''}"):
            records.append(record)
    return records


def _uncovered(visit: Visit, keys: Iterable[tuple[str, str]]) -> list[Level]:
    """Return the levels among `keys` whose backorders wait for goods that nobody has ordered."""
    copy = visit.stock.copy
    levels = [copy.level(*key) for key in sorted(copy.waiting_levels.intersection(keys))]
    return [level for level in levels if level.uncovered]


def _today(visit: Visit) -> date:
    return visit.now().astimezone().date()


async def read_record(visit: Visit) -> Incoming:
    """Return the record that the address names."""
    _ = visit.language
    reference = visit.query.get("reference", "")
    try:
        return await visit.client.get_incoming(reference, timeout=READ_TIMEOUT_S)
    except InvalidRequest, UnknownIncoming:
        problem = _("There is no such purchase order or shipment, or it has been archived.")
        raise UnknownIncoming(problem) from None


async def is_outdated(visit: Visit, record: Incoming, key: str) -> bool:
    """Return whether someone else has changed the record since the form was shown."""
    if visit.form.get("version") == str(record.version):
        return False
    # A form that is sent twice has changed the record itself. Its key replays the first result.
    return not await is_stored(visit.client, key)


async def _show(visit: Visit) -> Response:
    today = _today(visit)
    record = await read_record(visit)
    uncovered = _uncovered(visit, [(line.sku, record.location) for line in record.lines])
    # A sale must not repeat the search for the deliveries.
    items = [visit.item(line.sku).version for line in record.lines]
    visit.stop_if_unchanged(record.version, items, [level.version for level in uncovered], today)
    backend = backend_of(visit.client)
    may_receive = visit.may("receive", [record.location])
    choices = _closing_choices(visit, record)
    may_close = record.state == "open" and (bool(choices) if record.source else may_receive)
    is_closing = may_close and "close" in visit.query
    surplus_at_destination = None
    surplus_at_source = None
    if is_closing:
        surplus_at_destination = await count_with_surplus(backend, record, record.location)
        if record.source and "returned" in choices:
            surplus_at_source = await count_with_surplus(backend, record, record.source)
    return visit.render(
        "buying/incoming_record",
        record=record,
        movements=await movements_of(visit, record),
        shop=backend.cluster_name,
        uncovered=uncovered,
        today=today,
        may_receive=may_receive,
        may_close=may_close,
        is_closing=is_closing,
        choices=choices,
        surplus_at_destination=surplus_at_destination,
        surplus_at_source=surplus_at_source,
    )


def _closing_choices(visit: Visit, record: Incoming) -> list[_Goods]:
    """Return what the visitor may report about the rest of a shipment."""
    choices: list[_Goods] = []
    if record.source is None:
        return choices
    if visit.may("count", [record.location]):
        choices.append("lost")
    if visit.may("receive", [record.source]):
        choices.append("returned")
    return choices


async def _close(visit: Visit) -> Response:
    _ = visit.language
    record = await read_record(visit)
    key = visit.form.get("key") or new_key()
    try:
        if await is_outdated(visit, record, key):
            raise FormError(_("Not closed: this has changed in the meantime. Check it first."))
        receipt = await _send_close(visit, record, key)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _show(visit)
    if record.source is not None:  # Goods have moved, so the notice can offer Undo.
        return await visit.booked(receipt, RECORD, reference=record.reference)
    await visit.catch_up(receipt.seq)
    return visit.redirect(RECORD, reference=record.reference)


async def _send_close(visit: Visit, record: Incoming, key: str) -> Receipt:
    _ = visit.language
    close = visit.client.close_incoming
    if record.source is None:
        return await close(record.reference, idempotency_key=key)
    goods = visit.form.get("goods")
    if goods == "lost":
        return await close(record.reference, goods="lost", idempotency_key=key)
    if goods != "returned":
        raise FormError(_("Say what has happened to the goods."))
    time = await _time_of_return(visit, record, record.source)
    call = calls.close_incoming(
        record.reference, goods="returned", occurred_at=time, idempotency_key=key
    )
    return await send(backend_of(visit.client), call, None)  # The method would ask again.


async def _time_of_return(visit: Visit, record: Incoming, source: str) -> datetime | None:
    """Return a time before the count that included the returned goods, or else the typed one."""
    _ = visit.language
    count = await count_with_surplus(backend_of(visit.client), record, source)
    answer = visit.form.get(ANSWER_FIELD)
    if count is None or answer == "no":
        return header.time(visit)
    if answer != "yes":
        raise FormError(_("Nothing was booked. First answer the question about the count."))
    # Closing has no option `happened`, so the servers ignore a time that is only minutes old.
    if queued.grace_left(visit, count.time_before) > timedelta(0):
        raise reporting.counted_since(visit, count.time_before)
    return count.time_before


async def table(visit: Visit) -> FilteredRows:
    """Return the lines of one record for a download."""
    _ = visit.language
    record = await read_record(visit)
    about = record.reference, record.source or record.supplier, record.location, record.due
    rows: list[Row] = []
    for line in record.lines:
        item = visit.item(line.sku)
        amounts = map(item.from_units, (line.expected, line.received, line.outstanding))
        rows.append((*about, item.sku, item.name, *amounts, _.unit_name(item.unit)))
    origin = _("From") if record.source else _("Supplier")
    expected = _("Sent") if record.source else _("Ordered")
    headings = [_("Reference"), origin, _("Location"), _("Due"), _("SKU"), _("Name")]
    headings += [expected, _("Arrived"), _("Outstanding"), _("Unit")]
    name = re.sub("[^A-Za-z0-9]+", "-", record.reference)[:_FILE_NAME_CHARS].strip("-")
    return FilteredRows(name or "incoming", headings, cooperatively(rows))
