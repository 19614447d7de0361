"""Recognize stock that was moved from another inventory, which has kept the ledger and the keys.

Only the files tell a move from a new shop, so the import that fills new partitions records it.
Without that record, an opening stock list may be either, and later imports can only warn.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

from distinv._util.messages import Message
from distinv.api import calls, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest, PermissionDenied, UnknownItem, VersionMismatch
from distinv.files.booking.marks import looks_marked
from distinv.files.export.exporting import COLUMNS
from distinv.files.reading.import_rows import ImportRow
from distinv.files.reading.table import Table
from distinv.inventory.protocol.history import KIND_NAMES, SALE_KINDS
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.model import LedgerEntry

SALES = [KIND_NAMES[kind] for kind in SALE_KINDS]

_LABEL = "moved-from-another-inventory"
"""A barcode of the layout record. Older clients would reject a change to its name or attributes."""
_KEEPER_SKU = "moved"
"""The partition that would own this SKU has the label."""
_RECENT_ENTRIES = 100
"""Number of ledger entries to search for an earlier import of orders."""
_FIRST_DAYS = timedelta(days=30)
"""How long after its opening stock list an inventory may get a warning."""


async def is_move(backend: Backend, path: Path, table: Table) -> bool:
    """Return whether an export is about to be imported into partitions that have no bookings."""
    if not backend.is_partitioned:
        return False
    if not await backend.run_blocking(lambda: _is_export(path, table)):
        return False
    return not await _entries(backend, 1)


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
    except (OSError, ValueError, LookupError, TypeError):
        return False


async def record_move(backend: Backend) -> None:
    """Label the layout record, unless it is missing, or the credential or a server forbids it."""
    with suppress(UnknownItem, PermissionDenied, InvalidRequest, VersionMismatch):
        if not await was_moved(backend):
            keeper = backend.cluster_of(_KEEPER_SKU)
            await keeper.send(calls.put_item(LAYOUT_SKU, barcodes=[_LABEL]), None)


async def was_moved(backend: Backend) -> bool:
    """Return whether a move was recorded. The partitions must have been set up."""
    keeper = backend.cluster_of(_KEEPER_SKU)
    record = await keeper.query(query_builders.get_item(LAYOUT_SKU))
    return _LABEL in record.barcodes


def is_from_stock_list(entry: LedgerEntry) -> bool:
    """Return whether a ledger entry looks like a line of a `set` import."""
    return entry.kind == "set_on_hand" and looks_marked(entry.note or "")


async def overlap_warning(
    backend: Backend, path: Path, kind: str, rows: Iterable[ImportRow]
) -> Message | None:
    """Return a warning if the opening stock list may already contain a file's movements."""
    if kind not in ("orders", "receive", "adjust"):
        return None
    oldest = await _entries(backend, 1)
    if not oldest or not is_from_stock_list(oldest[0]):
        return None
    opened_at = oldest[0].at
    recent = await _entries(backend, _RECENT_ENTRIES, newest_first=True)
    if any(entry.at > opened_at + _FIRST_DAYS for entry in recent):
        return None
    if kind == "orders" and backend.is_partitioned and await was_moved(backend):
        return None  # The import asks instead.
    may_overlap = await backend.run_blocking(lambda: _is_dated_before(rows, time_us_of(opened_at)))
    if may_overlap is None:
        if kind == "orders":  # Exports of orders overlap, so a new file can have old lines.
            may_overlap = not any(map(_is_imported_sale, recent))
        else:
            may_overlap = await backend.run_blocking(lambda: _is_older(path, opened_at.timestamp()))
    if not may_overlap:
        return None
    return Message(
        "this inventory began with an imported stock list; if that list already included lines "
        "of this file, they may count twice"
    )


def _is_dated_before(rows: Iterable[ImportRow], time_us: int) -> bool | None:
    """Return whether a row occurred before this time. Give up with None at an undated row."""
    for row in rows:
        if row.about.occurred_at_us is None:
            return None
        if row.about.occurred_at_us < time_us:
            return True
    return False


def _is_imported_sale(entry: LedgerEntry) -> bool:
    return entry.kind in SALES and looks_marked(entry.note or "")


def _is_older(path: Path, time_s: float) -> bool:
    try:
        return path.stat().st_mtime < time_s
    except OSError:
        return False


async def _entries(
    backend: Backend, limit: int, *, newest_first: bool = False
) -> tuple[LedgerEntry, ...]:
    page = await backend.query_page(
        lambda cursor: query_builders.ledger(after=cursor, limit=limit, newest_first=newest_first),
        None,
    )
    return tuple(page)
