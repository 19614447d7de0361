"""The check that a replayed command does not promise units that are on sale again.

A replay reports the success of the first attempt. If the reservation has been released or has
expired since, the caller would take a payment for goods that anyone can buy.
"""

from collections.abc import Sequence

from distinv.api.arguments import Timeout
from distinv.api.backend import Backend
from distinv.api.query_builders import get_reservation
from distinv.api.values import closed_error, reading_replayed_result
from distinv.inventory.protocol.commands import Kind, Operation
from distinv.inventory.protocol.declarations import OfReservation
from distinv.model import Receipt, Reservation

_PROMISING_KINDS = (Kind.RESERVE, Kind.BACKORDER, Kind.COMMIT)
_OPEN_STATES = ("held", "committed", "waiting")


def check_replayed_reservation(operations: Sequence[Operation], current: Reservation) -> None:
    """Raise ReservationClosed if a command has promised units that the reservation has lost."""
    if current.state in ("released", "expired") and _promises_units(operations):
        raise closed_error(current)


async def check_replayed_receipt(
    backend: Backend, operations: Sequence[Operation], receipt: Receipt, timeout: Timeout
) -> None:
    """Check each reservation that a replayed `execute` has created or committed, and left open."""
    if not _promises_units(operations):
        return
    final_states = {reservation.id: reservation.state for reservation in receipt.reservations}
    only_changed = _ids_only_changed(operations)
    queries = [
        get_reservation(number, timeout=timeout)
        for number, state in final_states.items()
        if state in _OPEN_STATES and number not in only_changed
    ]
    with reading_replayed_result(receipt.idempotency_key):
        reservations = await backend.query_each(queries)
    for current in reservations:
        check_replayed_reservation(operations, current)


def _promises_units(operations: Sequence[Operation]) -> bool:
    return any(operation.kind in _PROMISING_KINDS for operation in operations)


def _ids_only_changed(operations: Sequence[Operation]) -> set[int]:
    """Return the existing reservations that a command changes without committing them."""
    changed: set[int] = set()
    committed: set[int] = set()
    for operation in operations:
        for target in operation.touches():
            if isinstance(target, OfReservation):
                changed.add(target.id)
                if operation.kind == Kind.COMMIT:
                    committed.add(target.id)
    return changed - committed
