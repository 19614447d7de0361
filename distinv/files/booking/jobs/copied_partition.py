"""Keep the export of one partition from turning the inventory that imports it into a partition."""

from collections.abc import Iterable
from contextlib import suppress

from distinv.api import calls, query_builders
from distinv.api.backend import Backend
from distinv.errors import UnknownItem
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.inventory.protocol.ownership import LAYOUT_SKU


async def suspend_ownership(backend: Backend, rows: Iterable[ImportRow]) -> None:
    """Discontinue the layout record before `rows` bring that of another cluster.

    A merge would otherwise reject the items of all partitions but one. The record is still
    imported, because the copy may replace its partition.
    """
    records = (row.item for row in rows if row.sku == LAYOUT_SKU)
    copied = await backend.run_blocking(lambda: next(records, None))
    # The record's name says which SKUs a partition owns, so a row without one changes nothing.
    if copied is None or copied.name is None:
        return
    with suppress(UnknownItem):
        own = await backend.query(query_builders.get_item(LAYOUT_SKU))
        if own.name == copied.name:
            return  # A partition imports its own export.
    await backend.send(calls.put_item(LAYOUT_SKU, discontinued=True), None)
