"""Plan the deletion of the items and locations that an import has created.

Only those are deleted that no other command has mentioned. If one does so at the same moment, the
servers refuse to delete an edited item, a kit's part, and anything with stock or orders. They do
not check stocktakes, reorder points, past movements or the edit of a location. The history shows
such a use, and the undo's next command restores the item or the location.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from distinv.api.history.mentions import Subject
from distinv.files.booking.history.created_history import Deleted
from distinv.files.booking.history.import_history import ImportHistory
from distinv.files.booking.stock.item_details import with_barcodes
from distinv.inventory.protocol.commands import (
    DeleteItem,
    DeleteLocation,
    Metadata,
    Operation,
    PutItem,
    PutLocation,
    SetComponents,
    SetReorderRule,
    SetThresholds,
)
from distinv.inventory.protocol.incoming import ALL_LOCATIONS
from distinv.inventory.protocol.outcomes import LocationRow
from distinv.model import Remainder


class CreatedUndo:
    """Call `unused` and `plan` after the stock and the other items have been changed back."""

    def __init__(self, history: ImportHistory, about: Metadata) -> None:
        self._history = history
        self._created = history.created
        self._about = about
        self.planned: set[Subject] = set()
        """All that a plan has deleted, for the report of a dry run."""
        self.rejected: set[Subject] = set()
        """All that the inventory would not delete."""

    def unused(self, remainders: Iterable[Remainder], reverted: Collection[str]) -> list[Subject]:
        """Return all that can be deleted, kits first. The `reverted` kits need no new parts."""
        items = self._history.items
        needed = set(self._created.used)
        for remainder in remainders:
            needed.add(Subject("item", remainder.sku))
            needed.add(Subject("location", remainder.location))
        kits = {Subject("item", sku): item for sku, item in items.items() if item.components}
        for kit, item in kits.items():
            stays = kit in needed or kit not in self._created.existing
            if stays and kit.name not in reverted:
                needed.update(Subject("item", sku) for sku, _ in item.components)
        unused = self._created.existing.keys() - needed
        return sorted(unused, key=lambda subject: (subject not in kits, subject))

    async def plan(self, subjects: Sequence[Subject]) -> Sequence[Operation]:
        """Plan one command that deletes those of the subjects that are still unused."""
        created = self._created
        if created.to_restore:
            return list(self._restoring(created.to_restore.values()))
        operations: list[Operation] = []
        for subject in subjects:
            is_needed = subject in created.used or subject in self.rejected
            if is_needed or subject not in created.existing:
                continue
            self.planned.add(subject)
            if subject.kind == "location":
                operations.append(DeleteLocation(subject.name, self._about))
            else:
                operations += self._removal_of_terms(subject.name)
                version = self._history.items[subject.name].version
                operations.append(DeleteItem(subject.name, version, self._about))
        return operations

    def _removal_of_terms(self, sku: str) -> Iterator[Operation]:
        """Remove the reorder terms that a stock list has set, since they prevent a deletion."""
        rule = self._history.rules.get((sku, ALL_LOCATIONS))
        if rule is not None and rule.point is not None:
            yield SetReorderRule(sku, None, None, None, None, self._about)

    def _restoring(self, deleted: Iterable[Deleted]) -> Iterator[Operation]:
        about = self._about
        kits = []
        for row, reorder_point in deleted:
            if isinstance(row, LocationRow):
                yield PutLocation(row.name, row.sellable, about)
                continue
            # Version 0 protects an item that somebody has just created under this SKU.
            put = PutItem(
                row.sku, row.name, row.unit, row.scale, row.attributes, row.discontinued, 0, about
            )
            yield with_barcodes(put, row.barcodes)
            if reorder_point >= 0:
                yield SetThresholds(row.sku, reorder_point, about)
            if row.components:
                kits.append(SetComponents(row.sku, dict(row.components), about))
        yield from kits  # Their parts must exist.
