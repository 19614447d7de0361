"""Recognize the receipts that are really cancelled sales.

An import of orders receives cancelled goods as a correction where it cannot reverse their sale, as
with partitions. The ledger shows them as received, but a report must take them off the sales.
"""

from __future__ import annotations

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.files.booking.marks import PastCommand
from distinv.inventory.protocol.history import CORRECTION, Kind, PartlyReversed, Reversed
from distinv.inventory.protocol.queries import HistoryRow
from distinv.model import LedgerEntry


class Cancellations:
    """Classifies the entries of one command."""

    def __init__(self, backend: Backend, row: HistoryRow) -> None:
        self._backend = backend
        self._row = row
        self._verdicts: dict[int, bool] = {}
        """Whether the receipts of a command are cancellations, by seq."""

    async def includes(self, entry: LedgerEntry) -> bool:
        """Return whether an entry's received units cancel a sale, or undo such a cancellation."""
        if entry.reverses is not None:
            return await self._cancels(entry.reverses)
        return entry.reason == CORRECTION and await self._cancels(entry.seq)

    async def _cancels(self, seq: int) -> bool:
        if seq not in self._verdicts:
            self._verdicts[seq] = await self._has_cancellation(await self._command(seq))
        return self._verdicts[seq]

    async def _has_cancellation(self, command: PastCommand) -> bool:
        """An import of orders books no deliveries, so one operation speaks for its command."""
        sender = command.sender()
        for effect in command.effects:
            about = effect.about
            if effect.kind == Kind.RECEIVE and about.reason == CORRECTION and about.reference:
                return sender.writes_marks and sender.has_signed(about.note)
        for effect in command.effects:
            undone = effect.subject
            if isinstance(undone, (Reversed, PartlyReversed)) and await self._cancels(undone.seq):
                return True
        return False

    async def _command(self, seq: int) -> PastCommand:
        if seq == self._row.seq:
            return PastCommand.of(self._row)
        history = await self._backend.query(query_builders.command_at(seq))
        if not history.rows:  # The command is archived.
            return PastCommand((), "")
        return PastCommand.of(history.rows[0])
