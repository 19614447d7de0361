"""Plan the operations that undo an import's changes to the catalog.

An item is reverted only if it is still as the import left it, so that no later edit is lost. Items
that the import created are left to `undo_created`.
"""

from collections.abc import Sequence
from functools import partial

from msgspec import msgpack

from distinv._util.messages import Message
from distinv.files.booking.history.import_history import ImportHistory, is_same
from distinv.files.booking.jobs.importing import BATCH_BYTES
from distinv.files.booking.stock.item_details import with_barcodes
from distinv.inventory.protocol.commands import (
    Metadata,
    Operation,
    PutItem,
    SetComponents,
    SetReorderRule,
    SetThresholds,
)
from distinv.inventory.protocol.incoming import ALL_LOCATIONS
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.model import Remainder

_NO_POINT = -1
"""The history's value for an item without a reorder point."""


class ItemUndo:
    """Plans the reverting of items, and explains which of them stay as they are."""

    def __init__(self, history: ImportHistory, about: Metadata, *, dry_run: bool) -> None:
        self._history = history
        self._about = about
        self._dry_run = dry_run
        self.planned: set[str] = set()
        """SKUs of the items that a plan has reverted, for the report of a dry run."""
        self.rejected: dict[str, str] = {}
        """The error for each item that the inventory would not revert."""
        self._obstacles: dict[str, str] = {}

    async def plan(self, skus: Sequence[str]) -> Sequence[Operation]:
        """Plan one command for these items. Those that do not fit are left to the next plan."""
        operations: list[Operation] = []
        size_bytes = 0
        for sku in skus:
            if size_bytes >= BATCH_BYTES and not self._dry_run:  # A dry run plans only once.
                break
            planned = self._plan_rules(sku) + self._plan_item(sku)
            operations += planned
            size_bytes += len(msgpack.encode(planned))
        return operations

    def _plan_rules(self, sku: str) -> list[Operation]:
        """Return the operations that revert an item's reorder rules, but keep its own point."""
        history = self._history
        operations: list[Operation] = []
        for location, (old, imported) in history.run.rules.get(sku, {}).items():
            if old == imported:
                continue
            if sku in self.rejected:
                self._obstacles[sku] = self.rejected[sku]
            elif history.rules[sku, location] != imported:
                self._obstacles[sku] = Message("the item has been changed or deleted since")
            elif old is None and history.archived_to:
                self._obstacles[sku] = Message("any earlier reorder point has been archived")
            else:
                self.planned.add(sku)
                # Only removing a point clears its terms.
                setting = partial(SetReorderRule, sku, location or None, about=self._about)
                operations.append(setting(None, None, None))
                if old is not None and old.point is not None:
                    up_to = None if old.up_to is None else max(old.up_to, old.point)
                    operations.append(setting(old.point, up_to, old.multiple))
                if location == ALL_LOCATIONS:
                    operations.append(SetThresholds(sku, history.points[sku], self._about))
        return operations

    def _plan_item(self, sku: str) -> list[Operation]:
        """Return the operations that revert an item, or record why it cannot be reverted."""
        history = self._history
        old, imported = history.run.items[sku]
        if old is None:
            if history.archived_to:  # The item may not be new.
                self._obstacles[sku] = Message("any earlier values of the item have been archived")
            return []
        point_to_restore = self._point_to_restore(sku)
        # This test follows `_point_to_restore`, so that a repeated undo still reports an archived
        # reorder point.
        if sku in history.run.reverted:
            return []
        current = history.items.get(sku)
        current_point = history.points.get(sku, _NO_POINT)
        # Barcodes and reorder points are compared only if the import has changed them.
        barcodes = old.barcodes != imported.barcodes
        old_point = current_point if point_to_restore is None else point_to_restore
        point_change = history.run.points.get(sku)
        imported_point = current_point if point_change is None else point_change.after
        if is_same(old, imported, barcodes=barcodes) and old_point == imported_point:
            return []  # The import changed nothing.
        if is_same(old, current, barcodes=barcodes) and old_point == current_point:
            return []  # Somebody has changed the item back.
        if sku in self.rejected:
            self._obstacles[sku] = self.rejected[sku]
            return []
        is_untouched = (
            is_same(imported, current, barcodes=barcodes) and imported_point == current_point
        )
        if current is None or not is_untouched:
            self._obstacles[sku] = Message("the item has been changed or deleted since")
            return []
        self.planned.add(sku)
        if old.components == imported.components:
            return self._reverting(old, current.version, point_to_restore, barcodes=barcodes)
        # The components come first or last, because a kit can have no decimals or reorder point.
        guard = PutItem(sku, if_version=current.version, about=self._about)
        kit = SetComponents(sku, dict(old.components), self._about)
        others = self._reverting(old, None, point_to_restore, barcodes=barcodes)
        return [guard, *others, kit] if old.components else [guard, kit, *others]

    def _point_to_restore(self, sku: str) -> int | None:
        """Return the reorder point from before the import, or None to keep the current one.

        If the earlier one may have been archived, this is recorded for the report.
        """
        change = self._history.run.points.get(sku)
        if change is None:
            return None
        if change.before is not None:
            return change.before
        if self._history.archived_to:
            self._obstacles[sku] = Message("any earlier reorder point has been archived")
            return None
        return _NO_POINT

    def _reverting(
        self, old: ItemRow, if_version: int | None, point: int | None, *, barcodes: bool
    ) -> list[Operation]:
        """Build the operations that restore an item, and optionally its point and its barcodes."""
        item = PutItem(
            old.sku,
            old.name,
            old.unit,
            old.scale,
            old.attributes,
            old.discontinued,
            if_version,
            self._about,
        )
        put: Operation = with_barcodes(item, old.barcodes) if barcodes else item
        if point is None:
            return [put]
        if point == _NO_POINT:  # The unit cannot change while the item has a reorder point.
            return [SetThresholds(old.sku, None, self._about), put]
        return [put, SetThresholds(old.sku, point, self._about)]

    def remainders(self) -> list[Remainder]:
        """Return the items that were not reverted in full. They have no location or quantity."""
        return [Remainder(sku, "", 0, reason) for sku, reason in self._obstacles.items()]
