"""Mark the reversals that are only assumed to concern a sale.

Taking back a write-off is booked exactly like taking back a sale. Once the shipment is archived or
lost, the ledger assumes a sale. That is usually right, so the report keeps the figure, and counts
the entry as unknown.
"""

from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand
from distinv.api.history.movements import LedgerMovement
from distinv.api.history.originals import Originals
from distinv.api.history.reading import is_known_whole
from distinv.inventory.protocol.causes import RETURNED, SOLD, UNKNOWN

ASSUMED = "assumed"
"""The mark in a movement's breakdown. It always has 0 units."""


class AssumedSales:
    """Follows all commands after a seq, in order."""

    def __init__(self, backend: Backend, after_seq: int) -> None:
        self._backend = backend
        self._after_seq = after_seq
        self._is_history_whole: bool | None = None
        self._marked: set[int] = set()
        """The seqs of the followed commands that have a mark, which their reversals inherit."""

    async def mark(
        self, originals: Originals, command: PastCommand, movements: list[LedgerMovement]
    ) -> None:
        if not any(effect.reverses for effect in command.effects):
            return
        verdicts: dict[int, bool] = {}
        for movement in movements:
            original = movement.effect.reverses
            breakdown = movement.breakdown
            if not original or breakdown.keys().isdisjoint((SOLD, RETURNED)):
                continue
            if original not in verdicts:
                verdicts[original] = await self._lacks_origin(originals, original)
            if verdicts[original]:
                self._marked.add(command.seq)
                if UNKNOWN not in breakdown:  # Otherwise the entry is already counted.
                    breakdown[ASSUMED] = 0

    async def _lacks_origin(self, originals: Originals, seq: int) -> bool:
        """Return whether a command is gone, or leads by reversals to one that is gone."""
        if seq > self._after_seq:
            return seq in self._marked
        if self._is_history_whole is None:
            self._is_history_whole = await is_known_whole(self._backend)
        if self._is_history_whole:
            return False
        pending = {seq}
        while pending:
            latest = max(pending)
            pending.remove(latest)
            command = await originals.read(latest)
            if command is None:
                return True
            pending.update(effect.reverses for effect in command.effects if effect.reverses)
        return False
