"""Combine the outcomes or errors of several partitions. This module does no I/O."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from attrs import astuple
from msgspec.structs import replace

from distinv.errors import DistinvError, IdempotencyKeyReused, InsufficientStock
from distinv.inventory.protocol.commands import Operation
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.rejections import (
    Reason,
    hint_in,
    message_of,
    reason_of,
    with_reason,
)
from distinv.model import Shortage

NO_SEQ = 0
"""Placeholder seq for a result from several partitions. No real command has this seq."""


def merged(outcomes: Collection[Accepted]) -> Accepted:
    return Accepted(
        NO_SEQ,
        max(each.time_us for each in outcomes),
        tuple(row for each in outcomes for row in each.levels),
        tuple(row for each in outcomes for row in each.items),
        tuple(replace(row, version=NO_SEQ) for each in outcomes for row in each.locations),
        all(each.replayed for each in outcomes),
        tuple(row for each in outcomes for row in each.reservations),
        tuple(row for each in outcomes for row in each.counts),
        already_counted=tuple(row for each in outcomes for row in each.already_counted),
    )


def in_line_order(accepted: Accepted, operations: Sequence[Operation]) -> Accepted:
    """Return `accepted` with its lines sorted in the order of the command's SKUs."""
    positions: dict[str, int] = {}
    for operation in operations:
        for line in getattr(operation, "lines", (operation,)):
            positions.setdefault(getattr(line, "sku", ""), len(positions))
    return replace(
        accepted,
        levels=tuple(sorted(accepted.levels, key=lambda row: positions[row.sku])),
        already_counted=tuple(sorted(accepted.already_counted, key=lambda row: positions[row[0]])),
    )


def combine_errors(errors: Collection[DistinvError]) -> DistinvError:
    """Combine the errors of several partitions into one error.

    If all errors are InsufficientStock, the result lists all their shortages. Otherwise, the result
    is the first error of another type.
    """
    shortages: list[Shortage] = []
    for error in errors:
        if not isinstance(error, InsufficientStock):
            return error
        shortages += error.shortages
    hints = [hint for error in errors for hint in hint_in(*reason_of(error))]
    combined = shortage_error(shortages, *hints[:1])
    combined.operation = min(error.operation for error in errors)
    return combined


def shortage_error(shortages: Sequence[Shortage], *hint: str) -> InsufficientStock:
    if not shortages:  # The rejection was too large to be stored with its details.
        return InsufficientStock(seq=NO_SEQ)
    sku, location, requested, available = astuple(shortages[0])
    more = [len(shortages) - 1] if len(shortages) > 1 else []
    reason = Reason.SEVERAL_TOO_FEW if more else Reason.TOO_FEW
    values = (requested, sku, location, available, *more, *hint)
    error = InsufficientStock(message_of(reason, values), shortages=tuple(shortages), seq=NO_SEQ)
    return with_reason(error, reason, values)


def may_be_late(operation: Operation) -> bool:
    """Return whether a physical count may already contain an operation's movement."""
    return type(operation.about.occurred) is int and operation.may_be_late


def with_advice_for_late(error: InsufficientStock) -> InsufficientStock:
    """Add to the error of a possibly late movement that its shortages may not be real.

    Only the command itself can tell whether a count contains it, but a multi-partition command is
    checked against the stock before it is sent.
    """
    advised = InsufficientStock(
        f"{error} This command spans several partitions, so it needs the stock even if a count "
        "already contains it. If it happened before the last count, send each group from "
        ".split(lines) separately, with its own idempotency key.",
        shortages=error.shortages,
        seq=error.seq,
    )
    advised.operation = error.operation
    return with_reason(advised, *reason_of(error))


def key_reused(key: str, number: int, seq: int) -> IdempotencyKeyReused:
    error = IdempotencyKeyReused(
        f"the key {key!r} was already used for a different command, at seq {seq} of partition "
        f"{number}",
        original_seq=seq,
        seq=NO_SEQ,
    )
    return with_reason(error, Reason.KEY_REUSED, (key, seq))
