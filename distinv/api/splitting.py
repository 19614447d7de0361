"""Send counted quantities in parts, if they need more work than one command may do.

Both `record_count` and the importer follow this procedure. They differ in their marks and in the
keys of their parts, which must never change, because a later release may repeat the call.

Invariant: a command's idempotency key is used for a *mark* before any of its parts is sent. The
whole command might fit on a second attempt, and would then count those parts again. The mark makes
that attempt fail, and leads it to the same parts, whose own keys are replayed.
"""

from typing import Protocol

from distinv.errors import DistinvError, IdempotencyKeyReused
from distinv.inventory.protocol.rejections import Reason, reason_of


class Splitter[Part](Protocol):
    """The steps of `send_in_parts` that depend on what is being sent."""

    def can_split(self, whole: Part, /) -> bool:
        """Return whether there are parts that a repetition would find again."""

    async def mark_split(self, whole: Part, /) -> None:
        """Use the key for a mark."""

    async def was_split(self, whole: Part, used: IdempotencyKeyReused, /) -> bool:
        """Return whether an earlier attempt has used the key for a mark."""

    async def send_halves(self, whole: Part, /) -> None:
        """Send each half, and pass it to `send_in_parts` if it is rejected."""


def is_too_much_work(error: DistinvError) -> bool:
    """Return whether a command with fewer lines might avoid this rejection."""
    reason, _ = reason_of(error)
    return reason in (Reason.HISTORY_TOO_LONG, Reason.TOO_MUCH_WORK)


async def send_in_parts[Part](
    splitter: Splitter[Part], whole: Part, rejection: DistinvError
) -> bool:
    """Send a rejected command in parts. Return False instead if its rejection stands."""
    if isinstance(rejection, IdempotencyKeyReused):
        if not await splitter.was_split(whole, rejection):
            return False
    elif is_too_much_work(rejection) and splitter.can_split(whole):
        await splitter.mark_split(whole)
    else:
        return False
    await splitter.send_halves(whole)
    return True
