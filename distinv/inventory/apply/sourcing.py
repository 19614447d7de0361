"""Orders with a choice of locations or a safety stock."""

from __future__ import annotations

from collections.abc import Callable

from distinv.inventory.apply.holds import create
from distinv.inventory.apply.late import Timing, key_of, late_time
from distinv.inventory.apply.timeline import Timeline
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    shortage_rejection,
    shortages,
)
from distinv.inventory.protocol.commands import ReserveFrom, ShipFrom
from distinv.inventory.protocol.outcomes import ShortageRow, State
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import COUNT_MAX, LevelCell
from distinv.inventory.state.horizon import NEVER
from distinv.wire.versions import Since

_NAMED_LOCATIONS = 8
"""Maximum number of locations that a shortage names."""


@applies(ShipFrom)
def _ship_from(transaction: Transaction, operation: ShipFrom) -> None:
    timing = Timing.of(transaction, operation.about)
    taken = _allocate(transaction, operation, timing)
    shifts = [(cell, -quantity, 0, 0) for cell, quantity in taken.items()]
    timing.record(operation.kind, operation.about, shifts)


@applies(ReserveFrom)
def _reserve_from(transaction: Transaction, operation: ReserveFrom) -> None:
    taken = _allocate(transaction, operation, Timing(transaction, None))
    state = State.COMMITTED if operation.ttl_us is None else State.HELD
    create(transaction, operation, taken.items(), state, operation.ttl_us)


def _allocate(
    transaction: Transaction, operation: ShipFrom | ReserveFrom, timing: Timing
) -> dict[LevelCell, int]:
    """Return the quantity to take from each level, or reject the command."""
    tables, sourcing = transaction.tables, operation.sourcing
    has_choice = sourcing.locations is not None
    fixed = tuple([line for line in operation.lines if line.location or not has_choice])
    taken = dict(tables.summed(fixed, operation.location))
    for cell in taken:
        if not cell.location.sellable and not timing.is_counted(cell):
            raise OperationRejected(Reason.NOT_SELLABLE, cell.location.name)

    def supply(cell: LevelCell) -> int:
        return COUNT_MAX if timing.is_counted(cell) else max(0, cell.available - sourcing.keep)

    short = shortages(taken.items(), supply)
    if sourcing.locations is not None:
        wanted: dict[str, int] = {}
        for line in operation.lines:
            if not line.location:
                wanted[tables.item(line.sku).sku] = wanted.get(line.sku, 0) + line.quantity
        names = list(dict.fromkeys(sourcing.locations))
        sellable = [name for name in names if tables.location(name).sellable]
        transaction.weight += len(wanted) * len(names) // 4
        is_late = late_time(operation.about, transaction.time_us) != NEVER
        is_checked = is_late and transaction.protocol >= Since.ONE_COUNT_RULE
        empty = _never_stocked(transaction, wanted, sellable, timing) if is_checked else ()

        def offer(sku: str, name: str) -> int:
            cell = tables.level(sku, name)
            return 0 if cell in empty else max(0, supply(cell) - taken.get(cell, 0))

        chosen = _choose(wanted, sellable, sourcing.split, offer)
        named = dict(taken)
        short += _take(transaction, wanted, chosen, _label(chosen or names), offer, taken)
        for cell in taken if is_checked else ():
            if taken[cell] != named.get(cell) and timing.is_counted(cell):
                _check_certain(transaction, cell, sellable, timing)
    if short:
        raise shortage_rejection(short)
    if len(taken) > transaction.limits.lines_per_command:
        limit = transaction.limits.lines_per_command
        raise OperationRejected(Reason.TOO_MANY_LINES, limit, len(taken))
    return taken


def _never_stocked(
    transaction: Transaction, wanted: dict[str, int], names: list[str], timing: Timing
) -> set[LevelCell]:
    """Return the counted levels that never had their item, where another counted level had it."""
    found: set[LevelCell] = set()
    for sku in wanted:
        cells = list(filter(timing.is_counted, [transaction.tables.level(sku, at) for at in names]))
        empty = [cell for cell in cells if not Timeline.of(transaction).was_stocked(cell)]
        found.update(empty if empty != cells else ())
    return found


def _check_certain(
    transaction: Transaction, cell: LevelCell, names: list[str], timing: Timing
) -> None:
    """Reject a late sale from a counted level if it may have left from an uncounted one."""
    was_stocked = Timeline.of(transaction).was_stocked
    is_empty = not was_stocked(cell)
    for name in names:
        other = transaction.tables.level(cell.item.sku, name)
        if not timing.is_counted(other) and (was_stocked(other) if is_empty else other.on_hand):
            raise OperationRejected(Reason.LOCATION_UNCERTAIN, *key_of(cell), name)


def _choose(
    wanted: dict[str, int], names: list[str], split: bool, offer: Callable[[str, str], int]
) -> list[str]:
    """Return the first location that has the whole order.

    If there is none, return all locations if the order may be split. Otherwise return the location
    that lacks the fewest units, whose shortages the caller reports.
    """
    lacking: dict[str, int] = {}
    for name in names:
        lacking[name] = sum([max(0, each - offer(sku, name)) for sku, each in wanted.items()])
        if not lacking[name]:
            return [name]
    return names if split or not names else [min(names, key=lacking.__getitem__)]


def _take(
    transaction: Transaction,
    wanted: dict[str, int],
    names: list[str],
    label: str,
    offer: Callable[[str, str], int],
    taken: dict[LevelCell, int],
) -> tuple[ShortageRow, ...]:
    """Add each SKU to `taken` from the locations in order, and return the shortages."""
    short = []
    for sku, quantity in wanted.items():
        left = quantity
        for name in names:
            if share := left and min(left, offer(sku, name)):
                cell = transaction.tables.level(sku, name)
                taken[cell] = taken.get(cell, 0) + share
                left -= share
        if left:
            short.append(ShortageRow(sku, label, quantity, quantity - left))
    return tuple(short)


def _label(names: list[str]) -> str:
    return ", ".join(
        names if len(names) <= _NAMED_LOCATIONS else [*names[:_NAMED_LOCATIONS], "..."]
    )
