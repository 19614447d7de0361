"""The levels from which a shop's orders get their goods."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TypeAlias

from attrs import frozen

from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.history.counts import latest_counts
from distinv.checkout.baskets import Basket, unlocated
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import Cursor, Level, Line, Reservation

LevelKey: TypeAlias = tuple[str, str]


@frozen
class Supply:
    backend: Backend
    locations: tuple[str, ...]
    """The locations for lines that name none, in order of preference."""

    async def available(self, lines: Basket, keep: int) -> Basket:
        """Return the part of some lines that is available, with its locations."""
        located = []
        for line in lines:
            rest = line.quantity
            for sku, location in self._candidates([line]):
                query = query_builders.available(sku, locations=[location], keep=keep)
                share = min(rest, await self.backend.query_fully(query))
                if share:
                    located.append(Line(sku, share, location))
                rest -= share
                if not rest:
                    break
        return tuple(located)

    def at_first_location(self, lines: Basket) -> Basket:
        if not self.locations and not all(line.location for line in lines):
            raise InvalidRequest("The checkout has no locations, so every line needs its own.")
        return tuple(
            Line(line.sku, line.quantity, line.location or self.locations[0]) for line in lines
        )

    # --- goods that have left without a reservation -------------------------------------------

    async def counted_after(self, lines: Basket, time_us: int | None) -> list[LevelKey]:
        """Return the levels whose last count already lacks goods that left at this time."""
        if time_us is None or time_us > self.backend.clock_us() - GRACE_US:
            return []
        counts = await latest_counts(self.backend, self._candidates(lines)) or {}
        return [key for key, count in counts.items() if count.time_us > time_us]

    async def with_origins(self, lines: Basket, counted: Sequence[LevelKey]) -> Basket:
        """Locate the lines that left before a count, or raise InvalidRequest if that is a guess."""
        located = []
        for line in lines:
            candidates = self._candidates([line])
            origins = [location for sku, location in candidates if (sku, location) in counted]
            if not origins:
                located.append(line)
                continue
            uncounted = await self._levels(key for key in candidates if key not in counted)
            for level in uncounted.values():
                if level.on_hand or level.shortfall:
                    raise InvalidRequest(
                        f"{line.sku!r} was not reserved, and may have left {origins[0]!r}, which "
                        f"has been counted since, or {level.location!r}. Give the line a location."
                    )
            located.append(Line(line.sku, line.quantity, origins[0]))
        return tuple(located)

    async def shippable(self, lines: Basket, counted: Sequence[LevelKey]) -> Basket:
        """Return the part of some lines that can have left, even though it is not available.

        Such units are claimed by backorders, or a count has already removed them.
        """
        levels = await self._levels(self._candidates(lines))
        located = []
        for line in lines:
            rest = line.quantity
            for key in self._candidates([line]):
                share = rest if key in counted else min(rest, _free_units(levels[key]))
                if share:
                    located.append(Line(line.sku, share, levels[key].location))
                rest -= share
        return tuple(located)

    # --- backorders ---------------------------------------------------------------------------

    async def arrived(self, backorder: Reservation) -> Basket:
        """Return the units that are there for a backorder, once all older ones are served."""
        levels = await self._levels(self._candidates(backorder.lines))
        arrived = []
        for line, level in zip(backorder.lines, levels.values(), strict=True):
            units = min(line.quantity, await self._left_for(backorder, level))
            if units > 0:
                arrived.append(Line(line.sku, units, line.location))
        return tuple(arrived)

    async def _left_for(self, backorder: Reservation, level: Level) -> int:
        left = _free_units(level)
        if left >= level.waiting:
            return left
        after: Cursor | None = None
        while left > 0:
            query = query_builders.list_reservations(
                "waiting", sku=level.sku, after=after, read="linearizable"
            )
            page = await self.backend.query(query)
            for older in page:
                if older.id >= backorder.id:
                    return left
                for line in older.lines:
                    if (line.sku, line.location) == (level.sku, level.location):
                        left -= line.quantity
            after = page.next
            if after is None:
                break
        return left

    async def ready(self, backorders: Sequence[Reservation]) -> list[Reservation]:
        """Given all backorders, oldest first, return those for which goods may be reserved."""
        lines = tuple(line for backorder in backorders for line in backorder.lines)
        levels = await self._levels(self._candidates(lines + unlocated(lines)))
        left = {key: _free_units(level) for key, level in levels.items()}
        ready = []
        for backorder in backorders:
            lacking = []
            for key, line in zip(self._candidates(backorder.lines), backorder.lines, strict=True):
                left[key] -= line.quantity
                if left[key] < 0:
                    lacking.append(Line(line.sku, line.quantity))
            if not lacking or any(levels[key].available for key in self._candidates(lacking)):
                ready.append(backorder)
        return ready

    def _candidates(self, lines: Iterable[Line]) -> list[LevelKey]:
        keys = []
        for line in lines:
            locations = [line.location] if line.location else self.locations
            keys += [(line.sku, location) for location in locations]
        return list(dict.fromkeys(keys))

    async def _levels(self, keys: Iterable[LevelKey]) -> dict[LevelKey, Level]:
        wanted = list(keys)
        levels: list[Level] = []
        for start in range(0, len(wanted), paging.PAGE_ROWS):
            batch = wanted[start : start + paging.PAGE_ROWS]
            levels += await self.backend.query(query_builders.levels(batch, read="linearizable"))
        return dict(zip(wanted, levels, strict=True))


def _free_units(level: Level) -> int:
    return level.on_hand - level.reserved - level.committed
