"""The error for shortages that a client has computed itself."""

from collections.abc import Sequence

from attrs import astuple

from distinv.errors import InsufficientStock
from distinv.inventory.protocol.rejections import Reason, message_of, with_reason
from distinv.model import Shortage


def shortage_error(shortages: Sequence[Shortage], *hint: str, seq: int | None) -> InsufficientStock:
    """Build the error that a server would return for these shortages, with an optional hint."""
    if not shortages:  # The rejection was too large to be stored with its details.
        return InsufficientStock(seq=seq)
    sku, location, requested, available = astuple(shortages[0])
    if len(shortages) == 1:
        reason = Reason.TOO_FEW
        values = (requested, sku, location, available, *hint)
    else:  # The message describes the first shortage, and counts the others.
        reason = Reason.SEVERAL_TOO_FEW
        values = (requested, sku, location, available, len(shortages) - 1, *hint)
    error = InsufficientStock(message_of(reason, values), shortages=tuple(shortages), seq=seq)
    return with_reason(error, reason, values)
