"""Record in the attributes of items that a list knows them by name, or has given them a SKU."""

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from distinv.api import calls
from distinv.api.backend import Backend
from distinv.files.booking.history.marks import NAMED, note_of_import
from distinv.files.booking.jobs.importing import in_parts
from distinv.files.booking.stock.named_items import KNOWN_BY_NAME, NEW_SKU, SHOP_ID
from distinv.files.booking.stock.names import Names, scan_items
from distinv.inventory.protocol.barcodes import BARCODES_MAX
from distinv.inventory.protocol.commands import Metadata, Operation, PutItem
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.rules import LIMITS

_ITEMS_PER_COMMAND = 50


class NameRecord(NamedTuple):
    attributes: dict[str, str | bool]
    new_name: str | None
    """The name of a product that was renamed. Its next orders will have that name."""


def records_of(names: Names, skus_by_name: Mapping[str, str]) -> dict[str, NameRecord]:
    """Return what a list says about each item that is known by name, by SKU."""
    if not names.creates:
        return {}
    named = names.file_names.products
    records = {}
    for code in [*named, *skus_by_name]:
        attributes: dict[str, str | bool] = {KNOWN_BY_NAME: True}
        if code not in named:
            attributes[NEW_SKU] = code
        elif shop_id := names.file_names.first[code].shop_id:
            attributes[SHOP_ID] = shop_id
        new_name = names.renamed[code][: LIMITS.name_chars] if code in names.renamed else None
        records[skus_by_name.get(code, code)] = NameRecord(attributes, new_name)
    return records


async def record_names(backend: Backend, records: Mapping[str, NameRecord], import_id: str) -> None:
    """Save these records, by SKU, in the items that exist and do not have them yet."""
    if not records:
        return
    if backend.claims is not None and not backend.claims.may("catalogue"):
        return  # The names still find the items, and a later import can record them.
    about = Metadata(NAMED, note=note_of_import(import_id))
    puts: list[Operation] = []

    def plan(items: Iterable[ItemRow]) -> None:
        for item in items:
            if item.sku in records:
                puts.extend(_changes(item, records[item.sku], about))

    await scan_items(backend, plan)
    for part in in_parts(puts, lambda put: 1, _ITEMS_PER_COMMAND):
        await backend.send(calls.together(part, None), None)


def _changes(item: ItemRow, record: NameRecord, about: Metadata) -> Iterator[Operation]:
    attributes = {**item.attributes, **record.attributes}
    if attributes != item.attributes or record.new_name not in (None, item.name):
        yield PutItem(item.sku, name=record.new_name, attributes=attributes, about=about)
    if attributes.get(NEW_SKU) != item.attributes.get(NEW_SKU):
        # As a barcode, the new SKU also finds the item in a scan or a search.
        barcodes = list(dict.fromkeys([*item.barcodes, str(attributes[NEW_SKU])]))
        yield from calls.put_item(
            item.sku, barcodes=barcodes[:BARCODES_MAX], reason=about.reason, note=about.note
        ).operations
