"""The warning for a replayed command that succeeds although its units are on sale again."""

from __future__ import annotations

import warnings

from distinv.api.caller_warnings import collector, frames_to_caller
from distinv.inventory.protocol.commands import Kind, Operation
from distinv.model import Reservation


class ReservationEndedWarning(UserWarning):
    """A replayed `reserve`, `backorder` or `commit` returned a released or expired reservation.

    No units are reserved, so do not take a payment. Use a new idempotency key for each attempt at
    a checkout, and pass the order number as `reference`.
    """


def warn_if_ended(operation: Operation, replayed: Reservation) -> None:
    """Warn if the caller of a replayed operation may wrongly believe that it has the units."""
    if operation.kind not in (Kind.RESERVE, Kind.BACKORDER, Kind.COMMIT):
        return
    if replayed.state not in ("released", "expired"):
        return
    message = (
        f"The idempotency key was already used for reservation {replayed.id}, which is "
        f"{replayed.state}, so no units are reserved. Use a new key for each attempt, and the "
        "order number as the reference."
    )
    collected = collector.get()
    if collected is None:
        warnings.warn(message, ReservationEndedWarning, stacklevel=frames_to_caller())
    else:
        collected.append(message)
