"""The lines of a list of items that change a kit whose parts have moved.

The servers accept such a change only as a correction, so the import asks whether it is one.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.units import fixed_components
from distinv.files.checking.names import scan_items
from distinv.files.questions import answer
from distinv.files.reading.import_rows import ImportRow
from distinv.inventory.protocol.commands import Metadata, SetComponents
from distinv.inventory.protocol.outcomes import ItemRow, PartSet
from distinv.inventory.protocol.reasons import CORRECTION
from distinv.model import Question

_SKUS_SHOWN = 10


def corrected(row: ImportRow) -> ImportRow:
    assert row.kit is not None
    return replace(row, kit=replace(row.kit, about=Metadata(CORRECTION)))


async def changed_rows(backend: Backend, rows: Sequence[ImportRow]) -> list[ImportRow]:
    """Return those rows of kits that need a correction, each with the kit's earlier parts."""
    if not rows:
        return []
    skus = {row.sku for row in rows}
    items: dict[str, ItemRow] = {}

    def note(page: Iterable[ItemRow]) -> None:
        items.update({item.sku: item for item in page if item.sku in skus})

    await scan_items(backend, note)
    found = await backend.run_each(partial(_with_kept_parts, items), rows)
    return [row for row in found if row is not None]


async def _with_kept_parts(
    items: Mapping[str, ItemRow], backend: Backend, row: ImportRow
) -> ImportRow | None:
    assert row.kit is not None
    item = items.get(row.sku)
    kept = item.components if item else ()
    if dict(kept) == row.kit.components:
        return None
    if not (item and item.part_set and await _has_moved(backend, item.part_set)):
        deleted = await fixed_components(backend.cluster_of(row.sku), row.sku)
        if not deleted or dict(deleted) == row.kit.components:
            return None
        if item is None:
            kept = deleted
    return replace(row, kit=SetComponents(row.sku, dict(kept)))


def question_about(skus: Sequence[str]) -> Question:
    text = Message(
        "the file changes kits whose parts have moved: {skus} ({count} in all). Orders may "
        "contain them, so new contents need a new SKU",
        skus=", ".join(map(repr, skus[:_SKUS_SHOWN])),
        count=len(skus),
    )
    answers = (
        answer(Message("keep their earlier parts"), changed_kits="keep"),
        answer(Message("treat the earlier parts as a typing error"), changed_kits="correct"),
    )
    return Question("changed_kits", "", text, answers)


async def _has_moved(backend: Backend, parts: PartSet) -> bool:
    """Return whether a part has moved since it became one. The servers see archives too."""
    for part in parts.skus:
        latest = await backend.query(query_builders.ledger(sku=part, limit=1, newest_first=True))
        if any(entry.seq >= parts.since_seq for entry in latest):
            return True
    return False
