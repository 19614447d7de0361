"""Recognize stock that was moved from another inventory, which has kept the ledger and the keys.

Only the files tell a move from a new shop, so the import that makes the move must act. It warns the
user, who can still prevent double bookings. Partitions also record the move, for order imports.
"""

import json
from contextlib import suppress
from functools import partial
from pathlib import Path

from distinv._util.messages import Message
from distinv.api import calls, paging, query_builders
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest, PermissionDenied, UnknownItem
from distinv.files.formats.export_columns import COLUMNS
from distinv.files.reading.rows.table import Table
from distinv.import_report import ImportReport
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.model import LedgerEntry, Page

LEAVES_HISTORY = Message(
    "exported stock comes without its history; if you import a file or an order that the old "
    "inventory has already booked, it may count twice"
)

_LABEL = "moved-from-another-inventory"
"""A barcode of the layout record, whose name and attributes clients require to stay the same."""
_KEEPER_SKU = "moved"
"""The partition that would own this SKU has the label."""


async def is_move(backend: Backend, path: Path, table: Table) -> bool:
    """Return whether an export is about to be imported into an inventory without bookings."""
    if table.kind == "items" and not backend.is_partitioned:
        return False  # There is no stock to warn of, and no record to label.
    if not await backend.run_blocking(lambda: _is_export(path, table)):
        return False
    # The oldest booking is slow to find, because the commands of the whole catalog precede it.
    latest = await end_of_ledger(backend, newest=True)
    # An empty ledger proves that nothing was booked only if nothing has been archived.
    return not latest and not latest.archived_to


async def end_of_ledger(backend: Backend, *, newest: bool) -> Page[LedgerEntry]:
    """Return a page with the newest or the oldest entry, which is empty only if there is none."""
    listing = partial(query_builders.ledger, limit=1, newest_first=newest)
    async for page in paging.pages(backend, lambda after, limit: listing(after=after)):
        if page:
            break
    return page


def _is_export(path: Path, table: Table) -> bool:
    """Tell items by their columns. Those of levels are too common, so they need their summary."""
    if table.kind == "items":
        exported = set(COLUMNS["items"])
        if table.is_json:
            exported -= {"name", "attributes", "discontinued"}  # These appear only with a value.
        return exported.issubset(table.headings)
    if table.kind != "set":
        return False
    try:
        summary = json.loads(path.with_name(f"{path.name}.json").read_bytes())
        # A new shop may have filled in its own empty export.
        return bool(summary["what"] == "levels" and summary["rows"])
    except OSError, ValueError, LookupError, TypeError:
        return False


async def record_move(backend: Backend, table: Table, report: ImportReport) -> None:
    """Label the layout record, unless it is missing, or the credential forbids it."""
    if not backend.is_partitioned:
        return
    if table.kind == "items" and not report.new_items:
        return  # A new shop has edited its own export.
    with suppress(UnknownItem, PermissionDenied, InvalidRequest):
        if not await was_moved(backend):
            keeper = backend.cluster_of(_KEEPER_SKU)
            await keeper.send(calls.put_item(LAYOUT_SKU, barcodes=[_LABEL]), None)


async def was_moved(backend: Backend) -> bool:
    """Return whether a move was recorded. The partitions must have been set up."""
    keeper = backend.cluster_of(_KEEPER_SKU)
    record = await keeper.query(query_builders.get_item(LAYOUT_SKU))
    return _LABEL in record.barcodes
