"""The history: the ledger, newest first, with filters for a reference, item, location and dates."""

from collections.abc import AsyncIterator
from datetime import datetime, time
from functools import cache

from starlette.responses import Response

from distinv._util.times import DAY_END, DAY_START, UnknownZone, parse_time
from distinv.api.paging import PAGE_ROWS
from distinv.inventory.protocol.causes import NOT_RESTOCKED
from distinv.model import Cursor, LedgerEntry, Page
from distinv.web.page.frame.entry_facts import happened_at, shown_note, shown_reference
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.listing import Fetch, FilteredRows, Row, read_all, read_screen
from distinv.web.page.frame.rendering import macros
from distinv.web.page.frame.search import filtered
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit
from distinv.web.page.goods.booked_rows import SIDE_EFFECTS
from distinv.web.page.goods.movements import EntryWithUnit, ItemPageRow, movements_of, newest_rows
from distinv.web.page.goods.orders import searched_location


def routes() -> list[PageRoute]:
    return [PageRoute("GET", "/ui/history", _history, "history")]


async def _history(visit: Visit) -> Response:
    is_live = not visit.query.get("after")  # Older screens have no new entries.
    # A search by location can be expensive, so a sale elsewhere must not repeat it.
    location = searched_location(visit)
    visit.stop_if_unchanged(is_live and visit.stock.copy.orders_position(location))
    return visit.render("stock/history", location=location, screen=await read_screen(visit, _rows))


async def table(visit: Visit) -> FilteredRows:
    _, fetch = visit.language, _movements(visit)
    kind = cache(macros("frame/parts", _).kind)

    async def rows() -> AsyncIterator[Row]:
        async for entry, item in read_all(fetch):
            label = str(kind(entry.kind, entry.reason, entry.delta < 0))
            if entry.kind == "shortfall":  # Users' spreadsheets filter by this label.
                label = _("Sold, but not in the books")
            note = shown_note(entry)
            if units := abs(entry.breakdown.get(NOT_RESTOCKED, 0)):
                note = f"{_('Not restocked')}: {_.number(units, item)} {note}".strip()
            yield (
                *(entry.at, item.sku, item.name, entry.location),
                *(item.from_units(entry.delta), item.from_units(entry.on_hand_after), item.unit),
                *(label, entry.reason, shown_reference(entry.reference, _), note),
                *(entry.actor, happened_at(entry)),
            )

    headings = [_("Time"), _("SKU"), _("Name"), _("Location"), _("Change"), _("On hand"), _("Unit")]
    headings += [_("Movement"), _("Reason"), _("Reference"), _("Note"), _("By"), _("Happened at")]
    return FilteredRows("history", headings, rows())


def _entries(visit: Visit) -> Fetch[LedgerEntry]:
    since, until = chosen_days(visit)

    async def search(
        sku: str | None, reference: str | None, after: Cursor | None, limit: int
    ) -> Page[LedgerEntry]:
        return await visit.client.ledger(
            sku=sku,
            location=searched_location(visit) or None,
            reference=reference,
            since=since,
            until=until,
            after=after,
            limit=limit,
            newest_first=True,
            timeout=2 * READ_TIMEOUT_S,
        )

    return filtered(visit, search)


def _rows(visit: Visit) -> Fetch[ItemPageRow]:
    fetch_entries = _entries(visit)

    async def fetch(after: Cursor | None, limit: int) -> Page[ItemPageRow]:
        page = await _fill_page(fetch_entries, after, limit)
        seqs = [entry.seq for entry in page]
        incomplete: set[int] = set()
        if after is not None:
            incomplete.update(seqs[:1])
        if page.next is not None:
            incomplete.update(seqs[-1:])
        if visit.query.get("reference"):  # The entries of a shortfall have no reference.
            incomplete.update(seqs)
        rows = await newest_rows(visit, page.items, incomplete)
        return Page(tuple(rows), page.next, page.as_of, page.archived_to)

    return fetch


async def _fill_page(
    fetch: Fetch[LedgerEntry], after: Cursor | None, limit: int
) -> Page[LedgerEntry]:
    """Read up to `limit` entries, not counting side effects, which get no rows of their own."""
    page = await fetch(after, limit)
    if page.next is None or not any(entry.kind in SIDE_EFFECTS for entry in page):
        return page
    for size in (min(4 * limit, PAGE_ROWS), PAGE_ROWS):
        page = await fetch(after, size)
        positions = [index for index, entry in enumerate(page) if entry.kind not in SIDE_EFFECTS]
        if len(positions) > limit:
            return await fetch(after, positions[limit])  # Only a server can supply the cursor.
        if page.next is None:
            break
    return page


def _movements(visit: Visit) -> Fetch[EntryWithUnit]:
    fetch_entries = _entries(visit)

    async def fetch(after: Cursor | None, limit: int) -> Page[EntryWithUnit]:
        page = await fetch_entries(after, limit)
        movements = await movements_of(visit, page.items)
        return Page(tuple(movements), page.next, page.as_of, page.archived_to)

    return fetch


def chosen_days(visit: Visit) -> tuple[datetime | None, datetime | None]:
    """Return the start of the day `from` and the end of the day `to`. Raises FormError."""
    _ = visit.language
    since = _moment(visit, "from", DAY_START)
    until = _moment(visit, "to", DAY_END)
    if since and until and since > until:
        raise FormError(_("The first day is after the last day."))
    return since, until


def _moment(visit: Visit, name: str, of_day: time) -> datetime | None:
    """Return a time on the day in a parameter, in the time zone of the web server."""
    _, text = visit.language, visit.query.get(name, "").strip()
    try:
        return parse_time(text, of_day) if text else None
    except UnknownZone as error:
        raise FormError(visit.explain(error)) from None
    except ValueError:
        raise FormError(_("Enter a date such as 2026-12-31.")) from None
