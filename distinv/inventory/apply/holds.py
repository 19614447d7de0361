"""Reservation operations: reserve, extend, commit, fulfill, release and expire.

Reserved units remain in `on_hand` but are no longer available. `fulfill` removes them, so it can
never fail for lack of stock.
"""

from __future__ import annotations

from typing import Any

import msgspec

from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    check_for_sale,
)
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    Commit,
    Extend,
    Fulfill,
    Metadata,
    Release,
    Reserve,
)
from distinv.inventory.protocol.history import Kind
from distinv.inventory.protocol.outcomes import ClosedState, ReservationRow, State
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.tables import Shift


@applies(Reserve)
def _reserve(transaction: Transaction, operation: Reserve) -> None:
    reservations = transaction.tables.reservations
    wanted = transaction.tables.summed(operation.lines, operation.location)
    check_for_sale(wanted)
    if reservations.lines + len(wanted) > transaction.limits.reservations_max:
        raise OperationRejected(Reason.RESERVATIONS_FULL, reservations.lines)
    row = ReservationRow(
        reservations.rows.last + 1,
        State.HELD,
        tuple([(cell.item.sku, cell.location.name, quantity) for cell, quantity in wanted]),
        transaction.time_us + operation.ttl_us,
        transaction.time_us,
        operation.about.reference,
        transaction.actor,
        transaction.seq,
    )
    transaction.add_undo(reservations.restore, row.id, None, reservations.rows.last)
    reservations.put(row)
    shifts = [(cell, 0, quantity, 0) for cell, quantity in wanted]
    transaction.record(operation.kind, operation.about, shifts, row)


@applies(Extend)
def _extend(transaction: Transaction, operation: Extend) -> None:
    row = _open(transaction, operation.reservation)
    deadline_us = max(row.deadline_us, transaction.time_us + operation.ttl_us)
    if row.state == State.HELD:
        row = _change(transaction, row, deadline_us=deadline_us)
    transaction.record(operation.kind, operation.about, subject=row)


@applies(Commit)
def _commit(transaction: Transaction, operation: Commit) -> None:
    row = _open(transaction, operation.reservation)
    shifts = []
    if row.state == State.HELD:
        row = _change(transaction, row, state=State.COMMITTED, deadline_us=0)
        shifts = _shifts(transaction, row, 0, -1, 1)
    transaction.record(operation.kind, operation.about, shifts, row)


@applies(Release)
def _release(transaction: Transaction, operation: Release) -> None:
    row = _find(transaction, operation.reservation)
    if row.state in (State.RELEASED, State.EXPIRED):  # The units were already returned.
        transaction.record(operation.kind, operation.about, subject=row)
        return
    if row.state == State.FULFILLED:
        row = _open(transaction, operation.reservation)  # This raises the appropriate rejection.
    release(transaction, row, operation.about)


@applies(Fulfill)
def _fulfill(transaction: Transaction, operation: Fulfill) -> None:
    row = _open(transaction, operation.reservation)
    held = row.state == State.HELD
    row = _change(transaction, row, state=State.FULFILLED, deadline_us=0)
    shifts = _shifts(transaction, row, -1, -held, -(not held))
    about = operation.about
    if row.reference and not about.reference:
        about = msgspec.structs.replace(about, reference=row.reference)
    transaction.record(operation.kind, about, shifts, row)


def release(transaction: Transaction, row: ReservationRow, about: Metadata) -> None:
    """Release an open reservation, making its units available again."""
    held = row.state == State.HELD
    row = _change(transaction, row, state=State.RELEASED, deadline_us=0)
    transaction.record(Kind.RELEASE, about, _shifts(transaction, row, 0, -held, -(not held)), row)


def expire(transaction: Transaction, row: ReservationRow) -> None:
    """Expire a held reservation whose deadline has passed."""
    row = _change(transaction, row, state=State.EXPIRED, deadline_us=0)
    transaction.record(Kind.EXPIRE, NO_METADATA, _shifts(transaction, row, 0, -1, 0), row)


def _find(transaction: Transaction, number: int) -> ReservationRow:
    row = transaction.tables.reservations.rows.get(number)
    if row is None:
        raise OperationRejected(*transaction.tables.reservations.rows.missing(number))
    return row


def _open(transaction: Transaction, number: int) -> ReservationRow:
    """Return a held or committed reservation, or reject the command."""
    row = _find(transaction, number)
    # An overdue reservation can still be in the held state if too many were due to expire at once.
    due = row.state == State.HELD and row.deadline_us <= transaction.time_us
    if row.state == State.EXPIRED or due:
        raise OperationRejected(
            Reason.RESERVATION_EXPIRED, number, detail=ClosedState(State.EXPIRED)
        )
    if row.state >= State.FULFILLED:
        fulfilled = row.state == State.FULFILLED
        reason = Reason.RESERVATION_FULFILLED if fulfilled else Reason.RESERVATION_RELEASED
        raise OperationRejected(reason, number, detail=ClosedState(row.state))
    return row


def _change(transaction: Transaction, row: ReservationRow, **fields: Any) -> ReservationRow:
    reservations = transaction.tables.reservations
    transaction.add_undo(reservations.restore, row.id, row, reservations.rows.last)
    changed: ReservationRow = msgspec.structs.replace(row, version=transaction.seq, **fields)
    reservations.put(changed)
    return changed


def _shifts(
    transaction: Transaction, row: ReservationRow, on_hand: int, reserved: int, committed: int
) -> list[Shift]:
    """Return the stock change for each line of a reservation.

    `on_hand`, `reserved` and `committed` are factors (-1, 0 or 1) for the line's quantity.
    """
    level = transaction.tables.level
    return [
        (level(sku, location), on_hand * quantity, reserved * quantity, committed * quantity)
        for sku, location, quantity in row.lines
    ]
