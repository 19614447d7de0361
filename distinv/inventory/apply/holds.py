"""What is done with reservations: held, committed, fulfilled, released, expired.

Units that are set aside stay in on_hand and are no longer available. `fulfill` takes them out, and
cannot fail for want of stock.
"""

from __future__ import annotations

from typing import Any

import msgspec

from distinv.inventory.apply.transaction import (
    Refusal,
    Transaction,
    applies,
    check_for_sale,
)
from distinv.inventory.protocol.commands import (
    NOTHING,
    About,
    Commit,
    Extend,
    Fulfill,
    Release,
    Reserve,
)
from distinv.inventory.protocol.history import Kind
from distinv.inventory.protocol.outcomes import ClosedState, ReservationRow, State
from distinv.inventory.protocol.refusals import Reason
from distinv.inventory.state.tables import Shift


@applies(Reserve)
def _reserve(transaction: Transaction, operation: Reserve) -> None:
    reservations = transaction.tables.reservations
    wanted = transaction.tables.summed(operation.lines, operation.location)
    check_for_sale(wanted)
    if reservations.lines + len(wanted) > transaction.limits.reservations_max:
        raise Refusal(Reason.RESERVATIONS_FULL, reservations.lines)
    row = ReservationRow(
        reservations.rows.last + 1,
        State.HELD,
        tuple([(cell.item.sku, cell.place.name, quantity) for cell, quantity in wanted]),
        transaction.time_us + operation.ttl_us,
        transaction.time_us,
        operation.about.reference,
        transaction.actor,
        transaction.seq,
    )
    transaction.remember(reservations.restore, row.id, None, reservations.rows.last)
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
    if row.state in (State.RELEASED, State.EXPIRED):  # the units are back already
        transaction.record(operation.kind, operation.about, subject=row)
        return
    if row.state == State.FULFILLED:
        row = _open(transaction, operation.reservation)  # which says so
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


def release(transaction: Transaction, row: ReservationRow, about: About) -> None:
    """Give the units of an open reservation back."""
    held = row.state == State.HELD
    row = _change(transaction, row, state=State.RELEASED, deadline_us=0)
    transaction.record(Kind.RELEASE, about, _shifts(transaction, row, 0, -held, -(not held)), row)


def expire(transaction: Transaction, row: ReservationRow) -> None:
    """The time of a held one is over."""
    row = _change(transaction, row, state=State.EXPIRED, deadline_us=0)
    transaction.record(Kind.EXPIRE, NOTHING, _shifts(transaction, row, 0, -1, 0), row)


def _find(transaction: Transaction, number: int) -> ReservationRow:
    row = transaction.tables.reservations.rows.get(number)
    if row is None:
        raise Refusal(Reason.NO_RESERVATION, number)
    return row


def _open(transaction: Transaction, number: int) -> ReservationRow:
    """One that is held or committed."""
    row = _find(transaction, number)
    due = row.state == State.HELD and row.deadline_us <= transaction.time_us  # there were too many
    if row.state == State.EXPIRED or due:
        raise Refusal(Reason.RESERVATION_EXPIRED, number, detail=ClosedState(State.EXPIRED))
    if row.state >= State.FULFILLED:
        fulfilled = row.state == State.FULFILLED
        reason = Reason.RESERVATION_FULFILLED if fulfilled else Reason.RESERVATION_RELEASED
        raise Refusal(reason, number, detail=ClosedState(row.state))
    return row


def _change(transaction: Transaction, row: ReservationRow, **fields: Any) -> ReservationRow:
    reservations = transaction.tables.reservations
    transaction.remember(reservations.restore, row.id, row, reservations.rows.last)
    changed: ReservationRow = msgspec.structs.replace(row, version=transaction.seq, **fields)
    reservations.put(changed)
    return changed


def _shifts(
    transaction: Transaction, row: ReservationRow, on_hand: int, reserved: int, committed: int
) -> list[Shift]:
    """Each line's quantity so many times (-1, 0 or 1) to each count of its level."""
    level = transaction.tables.level
    return [
        (level(sku, place), on_hand * many, reserved * many, committed * many)
        for sku, place, many in row.lines
    ]
