"""Record that a partitioned inventory began with the exported items of another inventory.

Only the file's columns tell such a move from a new shop, and the history does not keep them.
"""

from __future__ import annotations

from contextlib import suppress

from distinv.api import calls, query_builders
from distinv.api.backend import Backend
from distinv.errors import UnknownItem
from distinv.files.export.exporting import COLUMNS
from distinv.files.reading.table import Table
from distinv.inventory.protocol.ownership import LAYOUT_SKU, MOVED

_KEEPER_SKU = "moved"
"""The partition that would own this SKU keeps the fact in its layout record."""


async def record_move(backend: Backend, table: Table) -> None:
    """Record a move if the imported items are an export, and no stock has been booked yet."""
    exported = set(COLUMNS["items"])
    if table.is_json:
        exported -= {"name", "attributes", "discontinued"}  # These keys appear only with a value.
    if not exported.issubset(table.headings):
        return
    booked = await backend.query_page(
        lambda cursor: query_builders.ledger(after=cursor, limit=1), None
    )
    if booked.items:
        return
    keeper = backend.cluster_of(_KEEPER_SKU)
    with suppress(UnknownItem):  # An empty file sets up no partitions.
        record = await keeper.query(query_builders.get_item(LAYOUT_SKU))
        if record.scale != MOVED:
            await keeper.send(calls.put_item(LAYOUT_SKU, scale=MOVED), None)


async def was_moved(backend: Backend) -> bool:
    """Return whether a move was recorded. The partitions must have been set up."""
    keeper = backend.cluster_of(_KEEPER_SKU)
    record = await keeper.query(query_builders.get_item(LAYOUT_SKU))
    return record.scale == MOVED
