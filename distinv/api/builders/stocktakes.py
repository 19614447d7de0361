"""Builders of the commands for stocktakes."""

from collections.abc import Mapping, Sequence
from typing import Literal, Unpack

from distinv.api.arguments import exact_int, flag, id_of, metadata_of, names_of, rows_of, text
from distinv.api.builders.base import Call, CommandOptions, call_of, with_answers
from distinv.api.values import last_count, last_count_lines, receipt_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import commands
from distinv.inventory.protocol.kinds import Kind
from distinv.model import MAIN, Count, CountLine, Lines, Receipt

__all__ = ["apply_count", "discard_count", "open_count", "record_count", "remove_from_count"]


def open_count(*, location: str = MAIN, **options: Unpack[CommandOptions]) -> Call[Count]:
    """Start a stocktake of one location.

    Sales and other commands can continue during the stocktake.

    Args:
        location: Name of the location.
        **options: See `CommandOptions`.

    Returns:
        The new stocktake, to pass to `record_count` and `apply_count`.

    Raises:
        InvalidRequest: `occurred_at` is given. Pass the time of a count to `record_count`.
        UnknownLocation: The location does not exist.
        Rejected: `Limits.counts_max` stocktakes are already open.
    """
    operation = commands.OpenCount(text(location), metadata_of(options))
    check_count_times([operation])
    return call_of(operation, options, last_count)


def record_count(
    count: int | Count, lines: Lines, *, add: bool = False, **options: Unpack[CommandOptions]
) -> Call[tuple[CountLine, ...]]:
    """Record counted quantities in an open stocktake.

    Each quantity is compared with the stock at the time of the count, which is `occurred_at` or
    now. A line that is older than its level's last count or `set_on_hand` is superseded at once.
    Unless `add` is set, recording a SKU again replaces its line.

    If too much has been booked since `occurred_at` for one command, the method sends the lines in
    parts, each with its own `timeout`. With `add`, that requires an `idempotency_key`. Repeating
    such a call counts nothing twice. Inside `execute`, the lines are never split.

    One command can read about 19,000 one-line sales of the counted SKUs. The limit falls to about
    2,000 sales if each has 20 lines, or if the item appears in at most one of every 64 commands.

    If the client has the right `read`, it checks for unknown items, too many SKUs and additions to
    superseded lines before it records any part. Splitting a call with a key requires that right.
    `resolve` raises `OutcomeUnknown` until all parts are recorded, and then returns the last part's
    receipt. With a key, a watch shows the first line of each split with the reason "split sheet"
    and a fingerprint.

    With `add`, a line becomes `uncertain` if its stock moved between two of its parts; see
    `apply_count`. Parts of 0 at the start of a line are ignored, unless goods have arrived since.
    An earlier part does not change the line's time if the stock then is unknown or superseded.

    Args:
        count: The stocktake or its id.
        lines: Counted quantities, which may be 0, as a mapping from SKU to quantity, a `Line`, or a
            sequence of lines. The lines must not specify a location.
        add: Add to the quantities recorded so far, for a SKU that is on several shelves. The
            line has the time of its earliest shelf with units.
        **options: See `CommandOptions`.

    Returns:
        The lines that this call recorded, with their expected quantities and variances.

    Raises:
        UnknownCount: The stocktake does not exist.
        UnknownItem: An item does not exist.
        AlreadyExists: The stocktake has already been applied or discarded.
        Rejected: `add` is set for a superseded line, or the stock at `occurred_at` is unknown.
        TooManyLines: The stocktake would exceed `Limits.lines_per_command` SKUs.
        OutcomeUnknown: Only some parts may be recorded. The message says how to finish.
    """
    kind = commands.AddToCount if flag("add", add) else commands.RecordCount
    return call_of(
        kind(id_of(count), rows_of(lines), metadata_of(options)), options, last_count_lines
    )


def remove_from_count(
    count: int | Count,
    skus: Sequence[str],
    *,
    quantity: int | None = None,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Remove lines from an open stocktake, so that applying it leaves their SKUs unchanged.

    Args:
        count: The stocktake or its id.
        skus: SKUs of the lines.
        quantity: Take only this many units off each line, to undo a scan. A line keeps its time,
            and is removed only if no unit remains.
        **options: See `CommandOptions`.

    Raises:
        NotFound: The stocktake has no line for one of the SKUs.
        UnknownCount: The stocktake does not exist.
        AlreadyExists: The stocktake has already been applied or discarded.
    """
    number, names, about = id_of(count), names_of("skus", skus), metadata_of(options)
    operation: commands.Operation = commands.RemoveFromCount(number, names, about)
    if quantity is not None:
        operation = commands.SubtractFromCount(number, names, exact_int(quantity), about)
    return call_of(operation, options, receipt_of)


def apply_count(
    count: int | Count,
    *,
    on_shortage: Literal["reject", "release_held"] = "reject",
    if_version: int | None = None,
    sides: Mapping[str, Literal["counted", "uncounted"]] | None = None,
    moved: Mapping[str, str] | None = None,
    **options: Unpack[CommandOptions],
) -> Call[Receipt]:
    """Finish a stocktake, and correct the stock by the differences that it found.

    Each line's variance is added to `on_hand`, so sales and receipts since the count are preserved.
    SKUs that were not recorded are unchanged. A line is skipped if a later count or `set_on_hand`
    has superseded it. Each line keeps its time from `record_count`.

    Args:
        count: The stocktake or its id.
        on_shortage: Action if too few units would remain for the held reservations. "reject"
            rejects the command. "release_held" releases held reservations, newest first, until the
            rest are covered.
        if_version: Apply the stocktake only if it has this version. Pass the `version` that
            `get_count` returned, to apply exactly the lines that you have reviewed.
        sides: For the SKU of each `uncertain` line, where the goods left or arrived between its
            parts. "counted" means on shelves that had already been counted, so the sum lacks the
            movement. "uncounted" means on shelves that were counted afterwards, so the sum includes
            it. If both happened, record a new total instead.
        moved: Answers to the questions of `AnswerNeeded`, from their `options`.
        **options: See `CommandOptions`.

    Returns:
        A receipt with the new levels, any released reservations and any superseded lines.

    Raises:
        InvalidRequest: `occurred_at` is given. Pass the time of a count to `record_count`.
        AnswerNeeded: Imported goods may have moved before or after the count.
        InsufficientStock: Too few units would remain for the held reservations, and `on_shortage`
            is "reject". Or more units of a SKU have left since the count than were counted.
        CountBelowCommitted: Too few units would remain for the committed reservations.
        StaleVersion: The stocktake's version differs from `if_version`, or an item's unit or scale
            has changed since it was counted.
        Rejected: A line is `uncertain`, and `sides` lacks it. The `reason` is "count_uncertain".
        NotFound: The stocktake has no line for a SKU in `sides`.
        UnknownItem: An item has been deleted since it was counted.
        UnknownLocation: The stocktake's location has been deleted.
        UnknownCount: The stocktake does not exist.
        AlreadyExists: The stocktake has already been applied or discarded.
    """
    if on_shortage not in ("reject", "release_held"):
        raise InvalidRequest(
            f"on_shortage must be 'reject' or 'release_held', not {on_shortage!r:.60}."
        )
    number, release_held, about = id_of(count), on_shortage == "release_held", metadata_of(options)
    operation: commands.Operation = commands.ApplyCount(number, release_held, about)
    version = exact_int(if_version)
    if sides:
        counted, uncounted = _skus_by_side(sides)
        operation = commands.ApplyCountWithSides(
            number, release_held, version, counted, uncounted, about
        )
    elif version is not None:
        operation = commands.ApplyCountIfUnchanged(number, release_held, version, about)
    check_count_times([operation])
    return with_answers(call_of(operation, options, receipt_of), moved)


def _skus_by_side(sides: object) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the SKUs of the counted and the uncounted side, sorted so that a retry is equal."""
    if not isinstance(sides, Mapping):
        raise InvalidRequest(f"sides must be a mapping from SKU to side, not {sides!r:.60}.")
    counted, uncounted = [], []
    for sku, side in sides.items():
        if side == "counted":
            counted.append(text(sku))
        elif side == "uncounted":
            uncounted.append(text(sku))
        else:
            raise InvalidRequest(
                f"The side of {sku!r:.60} must be 'counted' or 'uncounted', not {side!r:.60}."
            )
    return tuple(sorted(counted, key=str)), tuple(sorted(uncounted, key=str))


def discard_count(count: int | Count, **options: Unpack[CommandOptions]) -> Call[Receipt]:
    """End a stocktake without changing the stock.

    Args:
        count: The stocktake or its id.
        **options: See `CommandOptions`.

    Raises:
        UnknownCount: The stocktake does not exist.
        AlreadyExists: The stocktake has already been applied or discarded.
    """
    operation = commands.DiscardCount(id_of(count), metadata_of(options))
    return call_of(operation, options, receipt_of)


def check_count_times(operations: Sequence[commands.Operation]) -> None:
    """Raise InvalidRequest if a command gives a stocktake a time that dates none of its lines."""
    if any(operation.kind == Kind.RECORD_COUNT for operation in operations):
        return  # The time of an `execute` goes to all its operations, and so to the lines.
    for operation in operations:
        ignores_time = operation.kind in (Kind.OPEN_COUNT, Kind.APPLY_COUNT)
        if ignores_time and operation.about.occurred_at_us is not None:
            raise InvalidRequest(
                f"{operation.kind.name.lower()} does not take occurred_at, because each line of a "
                "stocktake has its own time. Pass the time of the count to record_count."
            )
