"""Recognize the receipts that are really cancelled sales.

An import of orders receives cancelled goods as a correction where it cannot reverse their sale, as
with partitions. The ledger shows them as received, but a report must take them off the sales.
"""

from distinv.api.history.commands import PastCommand
from distinv.api.history.movements import LedgerMovement
from distinv.api.history.names import CORRECTION, Kind
from distinv.api.history.originals import Originals
from distinv.files.booking.history.marks import sender_of
from distinv.inventory.protocol.causes import RECEIVED, SOLD


async def count_cancellations_as_sales(
    originals: Originals, command: PastCommand, movements: list[LedgerMovement]
) -> None:
    """Change the cause of the received units that cancel a sale, or undo such a cancellation."""
    verdicts: dict[int, bool] = {}
    for movement in movements:
        breakdown = movement.breakdown
        if RECEIVED not in breakdown:
            continue
        effect = movement.effect
        if not effect.reverses and effect.about.reason != CORRECTION:
            continue
        seq = effect.reverses or command.seq
        if seq not in verdicts:
            receipt = await originals.read(seq) if effect.reverses else command
            verdicts[seq] = await _has_cancellation(originals, receipt)
        if verdicts[seq]:
            breakdown[SOLD] = breakdown.get(SOLD, 0) + breakdown.pop(RECEIVED)


async def _has_cancellation(originals: Originals, command: PastCommand | None) -> bool:
    """An import of orders books no deliveries, so one operation speaks for its command."""
    if command is None:  # The command is archived.
        return False
    for effect in command.effects:
        about = effect.about
        if effect.kind == Kind.RECEIVE and about.reason == CORRECTION and about.reference:
            sender = sender_of(command)
            return sender.writes_marks and sender.has_signed(about.note)
    seqs = {effect.reverses for effect in command.effects if effect.reverses and effect.lines}
    for seq in sorted(seqs):
        if await _has_cancellation(originals, await originals.read(seq)):
            return True
    return False
