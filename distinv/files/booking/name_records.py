"""Record in the attributes of items that a list knows them by name, or has given them a SKU."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from distinv.api import calls
from distinv.api.backend import Backend
from distinv.files.booking.importing import in_parts
from distinv.files.checking.names import scan_items
from distinv.inventory.protocol.commands import Operation, PutItem
from distinv.inventory.protocol.outcomes import ItemRow

_ITEMS_PER_COMMAND = 50


async def record_names(backend: Backend, records: Mapping[str, Mapping[str, str | bool]]) -> None:
    """Add these attributes, by SKU, to the items that exist and do not have them yet."""
    if not records:
        return
    if backend.claims is not None and not backend.claims.may("catalogue"):
        return  # The names still find the items, and a later import can record them.
    puts: list[Operation] = []

    def plan(items: Iterable[ItemRow]) -> None:
        for item in items:
            attributes = {**item.attributes, **records.get(item.sku, {})}
            if attributes != item.attributes:
                puts.append(PutItem(item.sku, attributes=attributes))

    await scan_items(backend, plan)
    for part in in_parts(puts, lambda put: 1, _ITEMS_PER_COMMAND):
        await backend.send(calls.together(part, None), None)
