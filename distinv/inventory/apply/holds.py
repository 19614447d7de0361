"""Reservation operations: create, amend, extend, commit, fulfill, release and expire.

Held and committed units remain in `on_hand` but are no longer available. `fulfill` removes them, so
it cannot fail for lack of stock. The units of a waiting reservation (a backorder) need not exist
yet. They are checked when the reservation is committed or fulfilled.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import msgspec

from distinv.inventory.apply.amounts import (
    Amounts,
    added,
    amounts_of,
    check_within,
    lines_of,
    spread,
)
from distinv.inventory.apply.late import Timing
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    check_available,
    check_for_sale,
    shortages,
)
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    Amend,
    Backorder,
    Commit,
    Extend,
    Fulfill,
    FulfillLines,
    Metadata,
    Operation,
    Release,
    ReleaseIfHeld,
    ReleaseLines,
    Reserve,
)
from distinv.inventory.protocol.history import Kind
from distinv.inventory.protocol.outcomes import (
    ClosedState,
    CurrentVersion,
    ReservationRow,
    Shortages,
    State,
)
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell
from distinv.inventory.state.side_tables import Quantities
from distinv.inventory.state.tables import Shift


@applies(Reserve)
def _reserve(transaction: Transaction, operation: Reserve) -> None:
    wanted = transaction.tables.summed(operation.lines, operation.location)
    check_for_sale(wanted)
    create(transaction, operation, wanted, State.HELD, operation.ttl_us)


@applies(Backorder)
def _backorder(transaction: Transaction, operation: Backorder) -> None:
    wanted = transaction.tables.summed(operation.lines, operation.location)
    _check_may_wait(transaction, wanted, operation.at_most)
    create(transaction, operation, wanted, State.WAITING, None, operation.at_most)


def create(
    transaction: Transaction,
    operation: Operation,
    wanted: Collection[tuple[LevelCell, int]],
    state: State,
    ttl_us: int | None,
    at_most: int | None = None,
) -> None:
    """Create a reservation. The caller must have checked the stock."""
    reservations = transaction.tables.reservations
    _check_room(transaction, len(wanted))
    row = ReservationRow(
        reservations.rows.last + 1,
        state,
        tuple([(cell.item.sku, cell.location.name, quantity) for cell, quantity in wanted]),
        0 if ttl_us is None else transaction.time_us + ttl_us,
        transaction.time_us,
        operation.about.reference,
        transaction.actor,
        transaction.seq,
        at_most=at_most,
    )
    transaction.add_undo(reservations.restore, row.id, None, reservations.rows.last)
    reservations.put(row)
    if state == State.WAITING:
        _change_waiting(transaction, row.id, (), row.lines)
    held, committed = state == State.HELD, state == State.COMMITTED
    shifts = [(cell, 0, held * quantity, committed * quantity) for cell, quantity in wanted]
    transaction.record(operation.kind, operation.about, shifts, row)


@applies(Amend)
def _amend(transaction: Transaction, operation: Amend) -> None:
    row, limits = _open(transaction, operation.reservation), transaction.limits
    if operation.if_version is not None and operation.if_version != row.version:
        values = row.id, row.version, operation.if_version
        raise OperationRejected(
            Reason.RESERVATION_VERSION, *values, detail=CurrentVersion(row.version)
        )
    before = amounts_of(row.lines)
    after = dict.fromkeys(before, 0) | spread(operation.lines, before, row.lines[0][1])
    changes, lines = lines_of(added(after, before, -1)), lines_of(after)
    increases = [(cell, more) for cell, more in _cells(transaction, changes) if more > 0]
    if row.state == State.WAITING:
        _check_may_wait(transaction, increases, row.at_most)
    else:
        check_for_sale(increases)
    _check_room(transaction, len(lines) - len(row.lines))
    # Ending a reservation cannot be rejected, so its ledger row must be certain to fit.
    whole = added(amounts_of(lines), amounts_of(row.fulfilled))
    if len(whole) > limits.lines_per_command:
        raise OperationRejected(Reason.TOO_MANY_LINES, limits.lines_per_command, len(whole))
    if len(msgspec.msgpack.encode(list(whole))) > limits.effects_bytes // 2:
        raise OperationRejected(Reason.TOO_MUCH_WORK)
    shifts = _shifts(transaction, changes, 0, row.state, +1)
    transaction.record(
        operation.kind, operation.about, shifts, _change(transaction, row, lines=lines)
    )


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
    if row.state != State.COMMITTED:
        wanted, held = _cells(transaction, row.lines), row.state == State.HELD
        if not held:
            _check_arrived(wanted)
        row = _change(transaction, row, state=State.COMMITTED, deadline_us=0)
        shifts = [(cell, 0, -held * quantity, quantity) for cell, quantity in wanted]
    else:
        reservations = transaction.tables.reservations
        transaction.add_undo(setattr, reservations, "repeated", reservations.repeated)
        reservations.count_repeated_commit(row.id)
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


@applies(ReleaseIfHeld)
def _release_if_held(transaction: Transaction, operation: ReleaseIfHeld) -> None:
    row = _open(transaction, operation.reservation)
    if not transaction.tables.reservations.has_at_most(operation.commits, row):
        raise OperationRejected(Reason.RESERVATION_NOT_HELD, row.id)
    release(transaction, row, operation.about)


@applies(ReleaseLines)
def _release_lines(transaction: Transaction, operation: ReleaseLines) -> None:
    row = _open(transaction, operation.reservation)
    # The last locations are the least preferred, so they are released first.
    part = _part(row, operation, dict(reversed(amounts_of(row.lines).items())))
    shifts = _shifts(transaction, lines_of(part), 0, row.state, -1)
    row = _change(transaction, row, **_remainder(row, part, State.RELEASED))
    transaction.record(operation.kind, operation.about, shifts, row)


@applies(Fulfill)
def _fulfill(transaction: Transaction, operation: Fulfill) -> None:
    row = _open(transaction, operation.reservation)
    if row.fulfilled:
        _ship_part(transaction, row, operation.about, amounts_of(row.lines))
    else:
        _ship(transaction, row, operation.about, row.lines, state=State.FULFILLED, deadline_us=0)


@applies(FulfillLines)
def _fulfill_lines(transaction: Transaction, operation: FulfillLines) -> None:
    row = _open(transaction, operation.reservation)
    _ship_part(transaction, row, operation.about, _part(row, operation, amounts_of(row.lines)))


def _ship_part(
    transaction: Transaction, row: ReservationRow, about: Metadata, part: Amounts
) -> None:
    fulfilled = added(amounts_of(row.fulfilled), part)
    if max(fulfilled.values()) > transaction.limits.level_max:
        raise OperationRejected(Reason.LEVEL_OVERFLOW, *max(fulfilled, key=fulfilled.__getitem__))
    fields = _remainder(row, part, State.FULFILLED)
    _ship(transaction, row, about, lines_of(part), fulfilled=lines_of(fulfilled), **fields)


def _ship(
    transaction: Transaction,
    row: ReservationRow,
    about: Metadata,
    lines: Quantities,
    /,
    **fields: Any,
) -> None:
    """Ship some or all open lines, and change the given fields of the reservation."""
    timing = Timing.of(transaction, about)
    if row.state == State.WAITING:
        _check_arrived(timing.uncounted(_cells(transaction, lines)))
    if row.reference and not about.reference:
        about = msgspec.structs.replace(about, reference=row.reference)
    shifts = _shifts(transaction, lines, -1, row.state, -1)
    timing.record(Kind.FULFILL, about, shifts, lambda: _change(transaction, row, **fields))


def release(transaction: Transaction, row: ReservationRow, about: Metadata) -> None:
    """Release an open reservation, making its units available again."""
    _end(transaction, row, Kind.RELEASE, about, State.RELEASED)


def expire(transaction: Transaction, row: ReservationRow) -> None:
    """Expire a held reservation whose deadline has passed."""
    _end(transaction, row, Kind.EXPIRE, NO_METADATA, State.EXPIRED)


def postpone(transaction: Transaction, row: ReservationRow, delay_us: int) -> None:
    """Extend an overdue reservation, because a damaged level keeps it from expiring."""
    row = _change(transaction, row, deadline_us=transaction.time_us + delay_us)
    transaction.record(Kind.EXTEND, NO_METADATA, subject=row)


def _end(
    transaction: Transaction, row: ReservationRow, kind: Kind, about: Metadata, state: State
) -> None:
    shifts = _shifts(transaction, row.lines, 0, row.state, -1)
    lines = () if row.fulfilled else row.lines
    row = _change(transaction, row, state=state, deadline_us=0, lines=lines)
    transaction.record(kind, about, shifts, row)


def _part(row: ReservationRow, operation: FulfillLines | ReleaseLines, left: Amounts) -> Amounts:
    """Return the part of the open lines that an operation names, or reject the command."""
    part = spread(operation.lines, left, row.lines[0][1])
    check_within(part, left, Reason.NOT_OPEN, row.id)
    return part


def _remainder(row: ReservationRow, part: Amounts, last_state: State) -> dict[str, Any]:
    """Return the fields of a reservation that change when `part` is no longer open."""
    lines = lines_of(added(amounts_of(row.lines), part, -1))
    return {"lines": lines} if lines else {"lines": (), "state": last_state, "deadline_us": 0}


def _check_room(transaction: Transaction, lines: int) -> None:
    used = transaction.tables.reservations.lines
    if lines > 0 and used + lines > transaction.limits.reservations_max:
        raise OperationRejected(Reason.RESERVATIONS_FULL, used)


def _check_may_wait(
    transaction: Transaction, wanted: Collection[tuple[LevelCell, int]], at_most: int | None
) -> None:
    for cell, _ in wanted:
        if not cell.location.sellable:
            raise OperationRejected(Reason.NOT_SELLABLE, cell.location.name)
        if cell.item.discontinued:
            raise OperationRejected(Reason.DISCONTINUED, cell.item.sku)
    most = transaction.limits.level_max if at_most is None else at_most
    if short := shortages(wanted, lambda cell: max(0, most - cell.waiting)):
        values = short[0].requested, short[0].sku, short[0].location, short[0].available
        raise OperationRejected(Reason.WAITING_FULL, *values, detail=Shortages(short))


def _check_arrived(wanted: Collection[tuple[LevelCell, int]]) -> None:
    """Reject the command unless the goods of a backorder are there.

    Other backorders do not count, because the caller decides which order to serve first.
    """
    for cell, _ in wanted:
        if not cell.location.sellable:
            raise OperationRejected(Reason.NOT_SELLABLE, cell.location.name)
    check_available(wanted)


def _find(transaction: Transaction, number: int) -> ReservationRow:
    row = transaction.tables.reservations.rows.get(number)
    if row is None:
        raise OperationRejected(*transaction.tables.reservations.rows.missing(number))
    return row


def _open(transaction: Transaction, number: int) -> ReservationRow:
    """Return an open reservation, or reject the command."""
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
    if row.state == State.WAITING:
        after = changed.lines if changed.state == State.WAITING else ()
        _change_waiting(transaction, row.id, row.lines, after)
    return changed


def _change_waiting(
    transaction: Transaction, number: int, old_lines: Quantities, new_lines: Quantities
) -> None:
    tables, before, after = transaction.tables, amounts_of(old_lines), amounts_of(new_lines)
    for key in before | after:
        cell, old, new = tables.level(*key), before.get(key, 0), after.get(key, 0)
        if old != new:
            transaction.add_undo(
                tables.restore_waiting, cell, cell.item, cell.location, number, new, old
            )
            tables.put_waiting(cell, number, old, new)


def _cells(transaction: Transaction, lines: Quantities) -> list[tuple[LevelCell, int]]:
    level = transaction.tables.level
    return [(level(sku, location), quantity) for sku, location, quantity in lines]


def _shifts(
    transaction: Transaction, lines: Quantities, on_hand: int, state: int, sign: int
) -> list[Shift]:
    """Return the stock change for each line of a reservation in the given state.

    `on_hand` and `sign` are factors (-1, 0 or 1) for the line's quantity. `sign` applies to the
    reserved or committed units, depending on the state.
    """
    level = transaction.tables.level
    reserved, committed = sign * (state == State.HELD), sign * (state == State.COMMITTED)
    return [
        (level(sku, location), on_hand * quantity, reserved * quantity, committed * quantity)
        for sku, location, quantity in lines
    ]
