"""Foresee which lines of a list of items the servers would reject because of kits.

The servers still decide. This check lets a preview show the lines, and lets an import stop before
it has applied a part of the file. A change that needs a correction is a question.
"""

from collections.abc import Iterable, Iterator
from functools import partial

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.history.units import fixed_components
from distinv.errors import Rejected
from distinv.files.booking.report.tally import Tally
from distinv.files.booking.stock.item_details import ItemDetails, items_after_import
from distinv.files.booking.stock.names import scan_items
from distinv.files.booking.stock.part_units import with_converted_parts
from distinv.files.questions import answer
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.commands import Metadata, SetComponents
from distinv.inventory.protocol.outcomes import ItemRow, PartSet
from distinv.inventory.protocol.reasons import CORRECTION
from distinv.model import Question


class ComponentCheck:
    """Rejects the lines that would define an invalid kit."""

    def __init__(self, rows: Iterable[ImportRow], tally: Tally, details: ItemDetails) -> None:
        """`rows` are all rows of the list. Create this in a worker thread."""
        self._tally = tally
        self._details = details
        self._listed: set[str] = set()
        self._rows: list[ImportRow] = []
        """The rows that define a kit."""
        self._parts: dict[str, dict[str, int]] = {}
        """The components that items will have, by SKU."""
        for row in rows:
            if tally.is_excluded(row.line):
                continue
            self._listed.add(row.sku)
            if row.kit is not None:
                self._parts[row.sku] = row.kit.components
                if row.kit.components:
                    self._rows.append(row)
        self._wanted = set(self._parts).union(*self._parts.values())
        self._existing: dict[str, ItemRow] = {}
        self._all_parts: set[str] = set()
        self._changed: list[ImportRow] = []
        """The rows that need a correction, each with its kit's earlier parts."""

    async def read_catalog(self, backend: Backend) -> None:
        """Call this first, and then the other methods in their order."""
        if self._rows:
            await scan_items(backend, self._note)

    def converted_rows(self, table: Table, rows: Iterable[ImportRow]) -> list[ImportRow]:
        """Return the rows of kits, with their parts in the smallest units. This blocks."""
        items = items_after_import(self._wanted, self._existing, rows)
        self._rows = with_converted_parts(self._rows, table, items, self._tally)
        self._parts |= {row.sku: row.kit.components for row in self._rows if row.kit}
        return self._rows

    async def answered_rows(self, backend: Backend, choice: str | None) -> list[ImportRow]:
        """Return the rows that `changed_kits` replaces."""
        if choice == "correct":  # This covers unchanged kits too, so that a rerun sends the same.
            return [_with_kit(row, self._parts[row.sku], CORRECTION) for row in self._rows]
        found = await backend.run_each(self._with_kept_parts, self._rows)
        self._changed = [row for row in found if row is not None]
        if choice is None:
            return []
        kept = {row.sku: row.kit.components for row in self._changed if row.kit}
        self._parts |= kept
        self._rows = [row for row in self._rows if row.sku not in kept]
        return self._changed

    def question(self) -> Question | None:
        skus = [row.sku for row in self._changed if not self._tally.is_excluded(row.line)]
        text = Message(
            "the file changes kits whose parts have moved: {skus:.300} ({count} in all). Orders "
            "may contain them, so new contents need a new SKU",
            skus=", ".join(map(repr, skus)),
            count=len(skus),
        )
        keep = answer(Message("keep their earlier parts"), changed_kits="keep")
        correct = answer(Message("treat the old parts as a typing error"), changed_kits="correct")
        return Question("changed_kits", "", text, (keep, correct)) if skus else None

    async def reject_invalid(self, backend: Backend) -> None:
        self._all_parts.update(*self._parts.values())
        causes = await backend.run_each(self._cause, self._rows)
        for row, cause in zip(self._rows, causes, strict=True):
            if cause is not None:
                self._tally.reject(row.line, Rejected.code, cause)

    def _note(self, items: Iterable[ItemRow]) -> None:
        for item in items:
            if item.sku in self._wanted:
                self._existing[item.sku] = item
            if item.components:
                self._parts.setdefault(item.sku, dict(item.components))

    async def _with_kept_parts(self, backend: Backend, row: ImportRow) -> ImportRow | None:
        item = self._existing.get(row.sku)
        present = dict(item.components) if item else {}
        if present == self._parts[row.sku]:
            return None
        if item and item.part_set and await _has_moved(backend, item.part_set):
            return _with_kit(row, present)
        deleted = dict(await fixed_components(backend.cluster_of(row.sku), row.sku))
        if deleted and deleted != self._parts[row.sku]:
            return _with_kit(row, present if item else deleted)
        return None

    async def _cause(self, backend: Backend, row: ImportRow) -> Message | None:
        """Return the reason to reject the row of a kit, if it has one."""
        if cause := next(self._causes_in_catalog(row), None):
            return cause
        item = self._existing.get(row.sku)
        if item is None:
            return None
        if not item.components and await _has_stock(backend, row.sku):
            return Message(
                "{sku!r} has stock, and cannot become a kit; move that stock to its parts first",
                sku=row.sku,
            )
        return None

    def _causes_in_catalog(self, row: ImportRow) -> Iterator[Message]:
        assert row.item is not None
        scale = row.item.scale
        if scale is None and row.sku in self._existing:
            scale = self._existing[row.sku].scale
        if scale or self._details.has_reorder_point(row.sku):
            yield Message(
                "the kit {sku!r} cannot have decimals or a reorder point; remove them", sku=row.sku
            )
        if row.sku in self._all_parts:
            yield _nesting(row.sku)
        for part in self._parts[row.sku]:
            if self._parts.get(part):
                yield _nesting(part)
            elif part not in self._existing and part not in self._listed:
                yield Message(
                    "the part {part!r} is not an item; correct it, or add a line for it", part=part
                )


def _with_kit(row: ImportRow, components: dict[str, int], reason: str = "") -> ImportRow:
    return replace(row, kit=SetComponents(row.sku, components, Metadata(reason)))


def _nesting(sku: str) -> Message:
    return Message("{sku!r} cannot be both a kit and a part; list its parts instead", sku=sku)


async def _has_stock(backend: Backend, sku: str) -> bool:
    listing = partial(query_builders.list_levels, sku)
    async for level in paging.rows(backend, lambda after, limit: listing(after=after)):
        if level.sku != sku:  # An item comes first among those that have its SKU as a prefix.
            break
        if level.on_hand or level.shortfall:
            return True
    return False


async def _has_moved(backend: Backend, parts: PartSet) -> bool:
    """Return whether a part has moved since it became one. The servers see archives too."""
    for part in parts.skus:
        latest = await backend.query(query_builders.ledger(sku=part, limit=1, newest_first=True))
        if any(entry.seq >= parts.since_seq for entry in latest):
            return True
    return False
