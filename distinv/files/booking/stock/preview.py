"""Predict the level changes and shortages of an import, assuming no concurrent changes."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import batched

import msgspec

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.counts import AppliedCounts
from distinv.api.history.later_movements import LaterMovements
from distinv.api.open_orders import Obstacle
from distinv.files.booking.stock.figures import Figures, free_units
from distinv.files.booking.stock.names import Names
from distinv.files.booking.stock.units import UnitConverter
from distinv.files.reading.rows.import_rows import ImportKind, ImportRow, key_of
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Shortage


def sum_by_level(rows: Iterable[ImportRow], sign: int = 1) -> dict[LevelKey, int]:
    """Add up the quantities of each level. The `sign` -1 turns sales into changes of stock."""
    sums: dict[LevelKey, int] = {}
    for row in rows:
        key = row.sku, row.location
        sums[key] = sums.get(key, 0) + sign * row.quantity
    return sums


class _Level(msgspec.Struct, frozen=True, gc=False):
    on_hand: int
    shortfall: int
    """The quantities before the import."""
    free: int
    """The free units after the rows simulated so far. At a short level, this is negative."""
    waiting: int
    """The units that backorders withhold from this import."""
    version: int = 0

    @property
    def net(self) -> int:
        return self.on_hand - self.shortfall


_NO_STOCK = _Level(0, 0, 0, 0)


class Preview:
    """Simulates an import. For each portion of the rows, call `load` and then `simulate`."""

    def __init__(
        self,
        backend: Backend,
        kind: ImportKind,
        names: Names,
        units: UnitConverter,
        *,
        is_strict: bool,
        happened: bool,
    ) -> None:
        """Without `is_strict`, shortages and shortfalls are left for the servers to find."""
        self._backend = backend
        self._kind = kind
        self._names = names
        self._tracks_stock = is_strict and kind in ("set", "adjust", "orders")
        self.checks_stock = self._tracks_stock and not happened
        self._levels: dict[LevelKey, _Level] = {}
        self.counts = AppliedCounts(backend, happened=happened)
        self.figures = Figures(names, units)
        self.cleared_shortfalls: dict[LevelKey, int] = {}
        """The results of `cleared_by` for the simulated rows of a stock list."""
        self._later: dict[Backend, LaterMovements] = {}
        """The movements since the times of a stock list, by partition."""
        self.included: Counter[LevelKey] = Counter()
        """The booked changes that will be moved before the counts in a stock list."""
        self.unpredicted = 0
        """Number of levels in a stock list whose change only the servers can tell."""

    async def load(self, rows: Sequence[ImportRow]) -> None:
        """Read the stock and the counts that the simulation of these rows needs."""
        await self._load_levels(self._unknown(rows))
        if self._kind == "set":
            await self._load_later_movements(_earliest_times(rows))
        else:
            await self.counts.load(_earliest_times(rows))

    async def _load_later_movements(self, counted_us: dict[LevelKey, int]) -> None:
        times_us: defaultdict[Backend, set[int]] = defaultdict(set)
        for (sku, location), time_us in counted_us.items():
            if self._levels.get((sku, location), _NO_STOCK).version:
                times_us[self._backend.cluster_of(sku)].add(time_us)
        for cluster, cluster_times_us in times_us.items():
            if cluster not in self._later:
                self._later[cluster] = LaterMovements(cluster, self._names.items)
            await self._later[cluster].load(cluster_times_us)

    def _unknown(self, rows: Iterable[ImportRow]) -> list[LevelKey]:
        """Return the levels that must be loaded before these rows can be simulated."""
        if self._kind == "set":  # A stock list has no level twice, so this saves memory.
            self._levels = {}
            self.figures.keep_only_largest()
        elif not self._tracks_stock:
            return []  # The rows state their changes, whatever the stock is.
        return self._missing(map(key_of, rows))

    def _missing(self, keys: Iterable[LevelKey]) -> list[LevelKey]:
        """Return the levels that are not loaded. New items and locations have none to load."""
        new_locations = set(self._names.new_locations)
        unloaded = [key for key in dict.fromkeys(keys) if key not in self._levels]
        return [
            (sku, location)
            for sku, location in unloaded
            if not self._names.is_new(sku) and location not in new_locations
        ]

    async def _load_levels(self, keys: Sequence[LevelKey]) -> None:
        """Read the current stock of these levels, from which the simulation starts."""
        for part in batched(keys, LIMITS.lines_per_command):
            query = query_builders.level_rows(part)
            for level in await self._backend.query(query):
                waiting = level.waiting if self._kind == "orders" else 0  # They hinder only sales.
                self._levels[level.sku, level.location] = _Level(
                    level.on_hand, level.shortfall, free_units(level), waiting, level.version
                )

    def simulate(self, operations: Iterable[Iterable[ImportRow]]) -> list[Shortage]:
        """Simulate one command, given the rows of each of its operations.

        If an operation lacks stock, return its shortages. The command then changes nothing.
        """
        if self._kind == "set":
            return self._simulate_list([row for rows in operations for row in rows])
        if self._backend.is_partitioned and self.checks_stock:
            listed = [list(rows) for rows in operations]
            if shortages := self._shortages_across_partitions(listed):
                return shortages
            operations = listed
        moved: dict[LevelKey, int] = {}
        for rows in operations:
            changes = self._changes_of(rows)
            if self.checks_stock and (shortages := self._shortages_of(changes, moved)):
                return shortages
            for key, change in changes.items():
                moved[key] = moved.get(key, 0) + change
        for key, change in moved.items():
            self._move(key, change)
        return []

    async def assume(self, changes: Mapping[LevelKey, int], reported: Figures) -> None:
        """Begin with the changes of an undo, which the `reported` figures must include too."""
        await self._load_levels(self._missing(changes))
        self._tracks_stock = True  # Even a delivery can now leave a shortfall.
        for (sku, location), change in changes.items():
            level = self._levels.get((sku, location), _NO_STOCK)
            self._move((sku, location), change)
            if reported is not self.figures:  # The servers' answers add only the file's changes.
                reported.add(sku, location, change, change)
                reported.add_shortfall((sku, location), level.free, change)
                reported.before[location][sku] = level.net

    def fulfill(self, rows: Iterable[ImportRow]) -> None:
        """Simulate the shipment of waiting units, which no shortage can reject."""
        for key, change in self._changes_of(rows).items():
            self._move(key, change)

    def reserve(self, before: Mapping[LevelKey, int], after: Mapping[LevelKey, int]) -> None:
        """Simulate a change of the units that one order waits for."""
        self.figures.add_waiting(before, after)
        for key in {*before, *after} if self._tracks_stock else ():
            level = self._levels.get(key, _NO_STOCK)
            waiting = level.waiting + after.get(key, 0) - before.get(key, 0)
            self._levels[key] = msgspec.structs.replace(level, waiting=max(0, waiting))

    def _simulate_list(self, rows: Sequence[ImportRow]) -> list[Shortage]:
        """Simulate rows of a stock list. They are independent, so this finds all shortages."""
        shortages = []
        accepted = []
        for row in rows:
            level = self._levels.get(key_of(row), _NO_STOCK)
            net = self._net_after(row, level)
            if net is not None and (shortage := _shortage_of_listed(row, level, net)):
                shortages.append(shortage)
            else:
                accepted.append((row, level, net))
        if shortages and self.checks_stock:
            return shortages
        for row, level, net in accepted:
            self._set(row, level, net)
        return []

    def _net_after(self, row: ImportRow, level: _Level) -> int | None:
        """Return the net stock that a row of a stock list leaves, or None if that is unknown."""
        counted_us = row.about.occurred
        if not isinstance(counted_us, int) or not level.version:
            return row.quantity
        later = self._later[self._backend.cluster_of(row.sku)]
        moved = later.after(key_of(row), counted_us, level.version)
        return None if moved is None else row.quantity + moved - self.included[key_of(row)]

    def _set(self, row: ImportRow, level: _Level, net: int | None) -> None:
        """Add a row of a stock list to the figures of the report."""
        if net is None:
            self.unpredicted += 1
            net = level.net
        change = net - level.net
        self.figures.add(row.sku, row.location, change, row.quantity)
        if level.shortfall or row.quantity < 0:
            self.figures.add_shortfall(key_of(row), level.free, change)
        if units := self.cleared_by(row):
            self.cleared_shortfalls[key_of(row)] = units

    def cleared_by(self, row: ImportRow) -> int:
        """Return the units by which a loaded level was below 0 at the time of a listed figure."""
        if row.quantity < 0:
            return 0  # The figure states a shortfall of its own.
        level = self._levels.get(key_of(row), _NO_STOCK)
        net = self._net_after(row, level)
        moved_since = 0 if net is None else net - row.quantity
        return max(0, moved_since - level.net)

    def _shortages_across_partitions(self, operations: list[list[ImportRow]]) -> list[Shortage]:
        """Check a command for several partitions, which needs stock even if a count contains it."""
        clusters = [self._backend.cluster_of(row.sku) for rows in operations for row in rows]
        if all(cluster is clusters[0] for cluster in clusters):
            return []
        moved: dict[LevelKey, int] = {}
        for rows in operations:
            changes = sum_by_level(rows, -1 if self._kind == "orders" else 1)
            if shortages := self._shortages_of(changes, moved):
                return shortages
            for key, change in changes.items():
                if change < 0 or rows[0].about.occurred is None:  # See `partitions.precheck`.
                    moved[key] = moved.get(key, 0) + change
        return []

    def obstacles(self, shortages: Iterable[Shortage]) -> dict[Shortage, Obstacle]:
        """Return the shortages of the last `simulate` that open orders have caused."""
        obstacles = {}
        for shortage in shortages:
            level = self._levels.get((shortage.sku, shortage.location))
            if level is not None and shortage.requested <= level.on_hand:
                target = level.on_hand - shortage.requested
                ordered = level.on_hand - shortage.available
                obstacles[shortage] = Obstacle(level.on_hand, target, ordered)
        return obstacles

    def _changes_of(self, rows: Iterable[ImportRow]) -> dict[LevelKey, int]:
        """Return each level's net change. Orders remove stock."""
        changes: defaultdict[LevelKey, int] = defaultdict(int)
        for row in rows:
            key = key_of(row)
            is_dated = row.about.occurred is not None
            if is_dated and self.counts.contains(key, row.about.occurred_at_us):
                changes.setdefault(key, 0)  # The totals still name the location.
            elif self._kind == "orders":
                changes[key] -= row.quantity
            else:
                changes[key] += row.quantity
        return changes

    def _shortages_of(
        self, changes: dict[LevelKey, int], moved: dict[LevelKey, int]
    ) -> list[Shortage]:
        """Return the changes that remove more than is available after the `moved` ones."""
        shortages = []
        for key, change in changes.items():
            level = self._levels.get(key, _NO_STOCK)
            removed = -change
            available = max(0, level.free + moved.get(key, 0) - level.waiting)
            if removed > available:
                shortages.append(Shortage(*key, requested=removed, available=available))
        return shortages

    def _move(self, key: LevelKey, change: int) -> None:
        """Apply a change to the simulated stock and to the figures of the report."""
        level = self._levels.get(key, _NO_STOCK)
        self.figures.add(*key, change, change)
        if self._tracks_stock:
            free = level.free + change
            self._levels[key] = _Level(level.on_hand, level.shortfall, free, level.waiting)
            if free < 0 or level.free < 0:
                self.figures.add_shortfall(key, level.free, change)

    async def finish(self) -> None:
        """Complete the figures. Call this before booking, since it reads the old stock."""
        largest = await self._backend.run_blocking(self.figures.largest)
        await self._load_levels(self._missing(largest))
        for sku, location in largest:
            self.figures.before[location][sku] = self._levels.get((sku, location), _NO_STOCK).net


def _shortage_of_listed(row: ImportRow, level: _Level, net: int) -> Shortage | None:
    """Check that a level's new stock covers its reservations; see `variance_to_check`."""
    counted = max(0, row.quantity)
    net += counted - row.quantity  # A negative figure is a count of 0, followed by a shortfall.
    if level.shortfall:
        net = max(net, counted)
    removed = level.on_hand - net
    available = max(0, level.free)
    if removed <= available:
        return None
    return Shortage(row.sku, row.location, requested=removed, available=available)


def _earliest_times(rows: Iterable[ImportRow]) -> dict[LevelKey, int]:
    """Return the earliest time of each level that has a dated row."""
    earliest: dict[LevelKey, int] = {}
    for row in rows:
        time_us = row.about.occurred_at_us
        if time_us is not None:
            key = key_of(row)
            earliest[key] = min(time_us, earliest.get(key, time_us))
    return earliest
