"""The items and locations that an import has created, and whether anything else has used them."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from distinv.api.history.commands import PastCommand
from distinv.api.history.mentions import Subject, mentioned_by
from distinv.api.history.names import Kind
from distinv.inventory.protocol.outcomes import ItemRow, LocationRow


class Deleted(NamedTuple):
    """An item or a location as it was when the undo deleted it."""

    row: ItemRow | LocationRow
    reorder_point: int = -1


class CreatedHistory:
    def __init__(self) -> None:
        self.existing: dict[Subject, None] = {}
        """All that the import has created, and that has not been deleted."""
        self.used: set[Subject] = set()
        """Those that a command of neither the import nor its undo has mentioned."""
        self.deleted: dict[Subject, Deleted] = {}
        """Those that the undo has deleted, and that nobody has created again."""
        self.to_restore: dict[Subject, Deleted] = {}
        """Those of `deleted` that were used between the undo's plan and its command."""
        self._parts: dict[Subject, list[Subject]] = {}
        """The parts of each created kit."""
        self._kits: dict[Subject, list[Subject]] = {}
        """The created kits that contain each part."""

    def read_own(self, command: PastCommand, known_items: Mapping[str, ItemRow] | None) -> None:
        """Read a command of the import. `known_items` is None if it may lack an existing item."""
        for effect in command.effects:
            if effect.location is not None and effect.location.version == command.seq:
                self._add(Subject("location", effect.location.name))
            if effect.item is None:
                continue
            item = Subject("item", effect.item.sku)
            if known_items is not None and item.name not in known_items:
                self._add(item)
            if effect.item.components and item in self.existing:
                self._parts[item] = [Subject("item", sku) for sku, _ in effect.item.components]
                for part in self._parts[item]:
                    self._kits.setdefault(part, []).append(item)

    def _add(self, subject: Subject) -> None:
        self.existing[subject] = None
        self.used.discard(subject)
        self._forget_deletion(subject)

    def _forget_deletion(self, subject: Subject) -> None:
        self.deleted.pop(subject, None)
        self.to_restore.pop(subject, None)

    def read_undo(self, command: PastCommand, points: Mapping[str, int]) -> None:
        """Read a command of the import's undo. `points` has the reorder points before it."""
        for effect in command.effects:
            if effect.item is not None:
                subject = Subject("item", effect.item.sku)
                state = Deleted(effect.item, points.get(subject.name, -1))
            elif effect.location is not None:
                subject = Subject("location", effect.location.name)
                state = Deleted(effect.location)
            else:
                continue
            if effect.kind in (Kind.DELETE_ITEM, Kind.DELETE_LOCATION):
                self.existing.pop(subject, None)
                self.deleted[subject] = state
                if subject in self.used:
                    self.to_restore[subject] = state
            elif subject in self.deleted:
                self.existing[subject] = None
                self._forget_deletion(subject)

    def read_other(self, command: PastCommand) -> None:
        """Read any other command."""
        if not self.existing and not self.deleted:
            return
        for effect in command.effects:
            for subject in mentioned_by(effect):
                self._forget_deletion(subject)  # Somebody has created it again.
                # The history names only the parts of a kit that was sold or reserved.
                self.keep([subject, *self._kits.get(subject, ())])
            if effect.item is not None and effect.kind == Kind.DELETE_ITEM:
                self.existing.pop(Subject("item", effect.item.sku), None)

    def keep(self, subjects: Iterable[Subject]) -> None:
        """Treat these items and locations as used, and with a kit also its parts."""
        for subject in subjects:
            if subject in self.existing and subject not in self.used:
                self.used.add(subject)
                self.keep(self._parts.get(subject, ()))
