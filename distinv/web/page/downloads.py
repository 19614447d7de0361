"""Download of a list with the filters that the visitor has set."""

from __future__ import annotations

from codecs import BOM_UTF8
from functools import partial

from starlette.responses import Response

from distinv.web.guards import ConcurrencyLimit
from distinv.web.page import history, orders, overview, report, stocktakes
from distinv.web.page.language import FormError
from distinv.web.page.listing import Table
from distinv.web.page.spreadsheets import attachment, csv_line
from distinv.web.page.upload_store import cannot_store
from distinv.web.page.visit import PageRoute, Visit
from distinv.web.problems import RequestError
from distinv.web.temporary import StoredFile

TABLES = {
    "stock": overview.table,
    "orders": orders.table,
    "history": history.table,
    "report": report.table,
    "stocktake": stocktakes.table,
}
"""The lists that can be downloaded. Each function reads its filters from the visit's query."""
DOWNLOADS_MAX = 4
"""Maximum number of lists that are being written at the same time."""
ROWS_MAX = 1_048_575
"""Number of rows that a spreadsheet can open. It would drop any further rows."""


def routes() -> list[PageRoute]:
    limit = ConcurrencyLimit(DOWNLOADS_MAX, "downloads")
    return [PageRoute("GET", "/ui/download", partial(_download, limit))]


async def _download(limit: ConcurrencyLimit, visit: Visit) -> Response:
    _, build = visit.language, TABLES.get(visit.query.get("table", ""))
    if build is None:
        raise RequestError(404, "not_found", _("There is no such list."))
    try:
        with limit:
            table = await build(visit)
            # The file is complete before it is sent, so an outage cannot leave a shortened list.
            return attachment(await _write(visit, table), table.name)
    except FormError as error:
        raise RequestError(400, "invalid_request", str(error)) from None
    except OSError as error:
        raise cannot_store(_, error) from None


async def _write(visit: Visit, table: Table) -> StoredFile:
    _, stored, count = visit.language, StoredFile(), 0
    stored.file.write(BOM_UTF8 + csv_line(table.headings, _))
    async for row in table.rows:
        if (count := count + 1) > ROWS_MAX:
            raise FormError(_("This list is too long for a spreadsheet. Filter it first."))
        stored.file.write(csv_line(row, _))
    stored.finish()
    return stored
