"""Combine the outcomes or errors of several partitions. This module does no I/O."""

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from distinv.api.shortages import shortage_error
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
    """Combine the partitions' outcomes of one command. Seqs are dropped, because they differ."""
    return Accepted(
        NO_SEQ,
        max(outcome.time_us for outcome in outcomes),
        tuple(row for outcome in outcomes for row in outcome.levels),
        tuple(row for outcome in outcomes for row in outcome.items),
        tuple(replace(row, version=NO_SEQ) for outcome in outcomes for row in outcome.locations),
        all(outcome.replayed for outcome in outcomes),
        tuple(row for outcome in outcomes for row in outcome.reservations),
        tuple(row for outcome in outcomes for row in outcome.counts),
        already_counted=tuple(row for outcome in outcomes for row in outcome.already_counted),
    )


def in_line_order(accepted: Accepted, operations: Sequence[Operation]) -> Accepted:
    """Return `accepted` with its lines sorted in the order of the command's SKUs."""
    positions: dict[str, int] = {}
    for operation in operations:
        # An operation without lines can name one SKU itself.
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
    combined = shortage_error(shortages, *hints[:1], seq=NO_SEQ)
    combined.operation = min(error.operation for error in errors)
    return combined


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


def key_of_other_credential(key: str, seq: int, owner: str) -> IdempotencyKeyReused:
    reason = Reason.KEY_OF_OTHER_CREDENTIAL
    values = key, seq, owner
    error = IdempotencyKeyReused(message_of(reason, values), original_seq=seq, seq=NO_SEQ)
    return with_reason(error, reason, values)
