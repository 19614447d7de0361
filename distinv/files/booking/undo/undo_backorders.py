"""Undo what an import has done to the backorders of waiting orders.

Its new backorders are released. What it has released, and the shipments that the undo has reversed,
wait again. An order that it has converted stays reserved, because the early sale was the mistake.
"""

from collections import Counter
from collections.abc import Sequence

from distinv.files.booking.history.backorders import WaitingMemo, changing
from distinv.files.booking.history.import_history import ImportHistory
from distinv.inventory.protocol.commands import Metadata, Operation
from distinv.inventory.protocol.level_key import LevelKey


class BackorderUndo:
    """Create this before the undo's reversals, and call `references` and `plan` after them."""

    def __init__(self, history: ImportHistory, about: Metadata, *, dry_run: bool) -> None:
        self._history = history
        self._changes = history.run.backorders
        self._waiting = history.backorders.waiting
        self._about = about
        self._dry_run = dry_run
        movements = history.run.movements
        self._done_before = {seq: dict(movements[seq].done) for seq in self._changes.shipments}
        self._planned: dict[str, Counter[LevelKey]] = {}
        """The change of the units that each order waits for."""

    def references(self) -> list[str]:
        """Return the orders that may need a command."""
        changes = self._changes
        if self._dry_run:  # The history has no reversals that would add to `owed`.
            for seq, reference in changes.shipments.items():
                changes.orders[reference].owed.update(self._history.run.movements[seq].done)
                changes.orders[reference].owed.subtract(self._done_before[seq])
        return sorted(changes.orders.keys() | (changes.sold & self._waiting.keys()))

    def size_of(self, reference: str) -> int:
        change = self._changes.orders.get(reference)
        current = self._waiting.get(reference)
        return 1 + len(change.owed if change else ()) + len(current.units if current else ())

    async def plan(self, references: Sequence[str]) -> Sequence[Operation]:
        operations: list[Operation] = []
        for reference in references:
            if target := self._target(reference):
                units, memo = target
                current = self._waiting.get(reference)
                operations += changing(current, units, memo, self._about, reference=reference)
                self._planned[reference] = units.copy()
                self._planned[reference].subtract(current.units if current else ())
        return operations

    def _target(self, reference: str) -> tuple[Counter[LevelKey], WaitingMemo] | None:
        """Return the units and the memo that an order should have, or None to leave it."""
        current = self._waiting.get(reference)
        change = self._changes.orders.get(reference)
        if change is None or change.memo is None:
            if current and current.memo.import_id == self._history.import_id:
                return Counter(), current.memo
            return None
        if change.memo.import_id in self._history.run.undone_imports:
            return None
        has_own_memo = current is not None and current.memo == change.memo_after
        if not any(change.owed.values()) and not has_own_memo:
            return None
        units = current.units.copy() if current else Counter[LevelKey]()
        units.update(change.owed)
        return +units, change.memo

    def changes(self) -> Counter[LevelKey]:
        """Return the net change of the waiting units."""
        total: Counter[LevelKey] = Counter()
        for change in self._planned.values():
            total.update(change)
        return total
