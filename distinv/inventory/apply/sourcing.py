"""Orders with a choice of locations or a safety stock.

A level is *counted* here if a physical count already contains the order, which is then a late sale.
Such a level can supply any quantity, because its stock does not change; see `late`.
"""

from collections.abc import Collection

from distinv.inventory.apply.holds import create
from distinv.inventory.apply.late import MovementRecorder
from distinv.inventory.apply.timeline import Timeline, late_time
from distinv.inventory.apply.transaction import (
    OperationRejected,
    Transaction,
    applies,
    removal_shifts,
    shortage_rejection,
    shortages,
)
from distinv.inventory.protocol.commands import LineRow, ReserveFrom, ShipFrom, Sourcing
from distinv.inventory.protocol.outcomes import ShortageRow, State
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import COUNT_MAX, LevelCell
from distinv.inventory.state.horizon import NEVER
from distinv.inventory.state.tables import FEW_LOCATIONS
from distinv.wire.versions import Since

_NAMED_LOCATIONS = 8
"""Maximum number of locations that a shortage names."""


@applies(ShipFrom)
def _ship_from(transaction: Transaction, operation: ShipFrom) -> None:
    recorder = MovementRecorder.of(transaction, operation.about)
    taken = _allocate(transaction, operation, recorder)
    recorder.record(operation.kind, operation.about, removal_shifts(taken.items()))


@applies(ReserveFrom)
def _reserve_from(transaction: Transaction, operation: ReserveFrom) -> None:
    taken = _allocate(transaction, operation, MovementRecorder.never_late(transaction))
    state = State.COMMITTED if operation.ttl_us is None else State.HELD
    create(transaction, operation, taken.items(), state, operation.ttl_us)


def _allocate(
    transaction: Transaction, operation: ShipFrom | ReserveFrom, recorder: MovementRecorder
) -> dict[LevelCell, int]:
    """Return the quantity to take from each level, or reject the command."""
    is_late = late_time(operation.about, transaction.time_us) != NEVER
    if transaction.protocol < Since.ONE_COUNT_RULE:
        checks_history = False  # Protocol 3 took a late sale from any counted level.
    else:
        checks_history = is_late
    allocation = _Allocation(transaction, operation.sourcing, recorder, is_late=is_late)
    candidates = operation.sourcing.locations
    if candidates is None:  # The order has only a safety stock, and no choice of locations.
        allocation.take_placed(operation.lines, operation.location)
    else:
        placed = tuple([line for line in operation.lines if line.location])
        unplaced = [line for line in operation.lines if not line.location]
        allocation.take_placed(placed, operation.location)
        allocation.take_unplaced(unplaced, candidates, checks_history=checks_history)
    if allocation.short:
        raise shortage_rejection(tuple(allocation.short))
    limit = transaction.limits.lines_per_command
    if len(allocation.taken) > limit:  # Splitting can turn one line into several.
        raise OperationRejected(Reason.TOO_MANY_LINES, limit, len(allocation.taken))
    return allocation.taken


class _Allocation:
    """The levels that supply one order. Nothing is changed while they are chosen."""

    def __init__(
        self,
        transaction: Transaction,
        sourcing: Sourcing,
        recorder: MovementRecorder,
        *,
        is_late: bool,
    ) -> None:
        self._transaction = transaction
        self._sourcing = sourcing
        self._is_counted = recorder.is_counted
        self._is_late = is_late
        self._empty_levels: dict[str, int] = {}
        """For each SKU, how often the order has found a level without stock."""
        self._excluded: Collection[LevelCell] = ()
        """The levels from which a late sale cannot have left."""
        self.taken: dict[LevelCell, int] = {}
        self.short: list[ShortageRow] = []

    def take_placed(self, lines: tuple[LineRow, ...], default_location: str) -> None:
        """Take the lines that have no choice of locations. Call this before `take_unplaced`."""
        self.taken = dict(self._transaction.tables.summed(lines, default_location))
        for cell in self.taken:
            # A late sale takes no stock from a counted level, so that need not be sellable now.
            if not cell.location.sellable and not self._is_counted(cell):
                raise OperationRejected(Reason.NOT_SELLABLE, cell.location.name)
        self.short += shortages(self.taken.items(), self._supply)

    def take_unplaced(
        self, lines: list[LineRow], candidates: tuple[str, ...], *, checks_history: bool
    ) -> None:
        """Take lines from the sellable ones among the candidate locations.

        The goods of a late sale have already left. With `checks_history`, the choice must therefore
        be the only plausible one.
        """
        tables = self._transaction.tables
        wanted: dict[str, int] = {}
        for line in lines:
            sku = tables.item(line.sku).sku  # This rejects an unknown item.
            wanted[sku] = wanted.get(sku, 0) + line.quantity
        distinct = list(dict.fromkeys(candidates))
        sellable = [location for location in distinct if tables.location(location).sellable]
        self._transaction.weight += len(wanted) * len(distinct) // 4
        if checks_history:
            self._excluded = self._never_stocked(wanted, sellable)
        chosen = self._choose(wanted, sellable)
        placed = dict(self.taken)
        # If no candidate is sellable, none is chosen, and a shortage names them all.
        label = _label(chosen or distinct)
        for sku, quantity in wanted.items():
            found = self._take(sku, quantity, chosen)
            if found < quantity:
                self.short.append(ShortageRow(sku, label, quantity, found))
        if checks_history:
            for cell, quantity in self.taken.items():
                # A level that the caller named is certain, unless it also supplies other lines.
                was_chosen = quantity != placed.get(cell)
                if was_chosen and self._is_counted(cell):
                    self._check_certain(cell, sellable)

    def _supply(self, cell: LevelCell) -> int:
        """Return the units that a level can give to the whole order."""
        if self._is_counted(cell):
            return COUNT_MAX
        return max(0, cell.available - self._sourcing.keep)

    def _offer(self, sku: str, location: str) -> int:
        """Return the units that a level can give, beyond those that the order has already taken.

        After a few empty levels, this loads only those that have stock. A late sale can also come
        from an empty level.
        """
        tables = self._transaction.tables
        empty_levels = self._empty_levels.get(sku, 0)
        skips_empty = empty_levels >= FEW_LOCATIONS and not self._is_late
        if skips_empty and location not in tables.possible_locations(tables.item(sku)):
            return 0
        cell = tables.level(sku, location)
        if not cell.on_hand:
            self._empty_levels[sku] = empty_levels + 1
        if cell in self._excluded:
            return 0
        return max(0, self._supply(cell) - self.taken.get(cell, 0))

    def _choose(self, wanted: dict[str, int], locations: list[str]) -> list[str]:
        """Return the first location that has the whole order.

        If there is none, return all locations if the order may be split. Otherwise return the
        location that lacks the fewest units, whose shortages the caller reports.
        """
        lacking: dict[str, int] = {}
        for location in locations:
            lacking[location] = 0
            for sku, quantity in wanted.items():
                lacking[location] += max(0, quantity - self._offer(sku, location))
            if not lacking[location]:
                return [location]
        if self._sourcing.split or not locations:
            return locations
        return [min(locations, key=lambda location: lacking[location])]

    def _take(self, sku: str, quantity: int, locations: list[str]) -> int:
        """Take up to `quantity` units from the locations in order, and return how many it found."""
        found = 0
        for location in locations:
            if found == quantity:
                break
            share = min(quantity - found, self._offer(sku, location))
            if share:
                cell = self._transaction.tables.level(sku, location)
                self.taken[cell] = self.taken.get(cell, 0) + share
                found += share
        return found

    def _never_stocked(self, skus: Collection[str], locations: list[str]) -> set[LevelCell]:
        """Return the counted levels that never had their item, where another counted level had."""
        timeline = Timeline.of(self._transaction)
        found: set[LevelCell] = set()
        for sku in skus:
            cells = [self._transaction.tables.level(sku, location) for location in locations]
            counted = [cell for cell in cells if self._is_counted(cell)]
            never_stocked = [cell for cell in counted if not timeline.was_stocked(cell)]
            if len(never_stocked) < len(counted):
                found.update(never_stocked)
        return found

    def _check_certain(self, cell: LevelCell, locations: list[str]) -> None:
        """Reject a late sale from a counted level if it may have left from an uncounted one.

        The sale would have to reduce the uncounted level, so a wrong guess would leave it too high.
        """
        timeline = Timeline.of(self._transaction)
        was_stocked = timeline.was_stocked(cell)
        for location in locations:
            other = self._transaction.tables.level(cell.item.sku, location)
            if self._is_counted(other):
                continue
            if was_stocked:
                # A level that is simply sold out has no stock that could be too high. At one with a
                # shortfall, goods are known to leave although the books lack them.
                is_plausible = other.on_hand != 0 or other.shortfall != 0
            else:  # Even a level that is empty now is likelier than one that never had the item.
                is_plausible = timeline.was_stocked(other)
            if is_plausible:
                raise OperationRejected(Reason.LOCATION_UNCERTAIN, *cell.key, location)


def _label(locations: list[str]) -> str:
    """Return the text that stands for several locations in a shortage."""
    if len(locations) > _NAMED_LOCATIONS:
        locations = [*locations[:_NAMED_LOCATIONS], "..."]
    return ", ".join(locations)
