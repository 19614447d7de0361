"""The sales of the last four weeks, read from the history once and then kept up to date."""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from itertools import chain, pairwise

import anyio
import msgspec
from attrs import frozen

from distinv.api.backend import Backend
from distinv.api.history import reading
from distinv.api.history.availability import FOREVER_US, AvailabilityTally, PastAvailability, Span
from distinv.api.history.commands import PastCommand
from distinv.api.history.movements import MovementReader
from distinv.api.history.originals import Originals
from distinv.api.history.positions import HistoryPosition, has_position, latest_position
from distinv.api.history.sales import SalesTally
from distinv.api.history.stock import Moment, earliest_time, seq_at
from distinv.config import SECOND
from distinv.errors import InvalidRequest
from distinv.files.booking.history.marks import add_own_dates, sender_of
from distinv.files.export.cancellations import count_cancellations_as_sales
from distinv.model import Item

DAYS = 28
DAYS_MIN = 7
"""A rate is based on at least a week, so that one good day does not set it."""
DAY_US = 24 * 3600 * SECOND
_CLOCK_ERROR_US = 60 * SECOND
"""An estimate of the cluster time may go back this far without causing a new reading."""
_REPORT_GAP_US = DAY_US // 2
"""Undated sales belong to one report unless their imports are further apart than this."""
STEP_ITEMS = 100
"""Number of items to process before other tasks run."""
_STEP_COST = 300
"""The `reading_cost` to spend before other tasks run. It takes about a millisecond."""
_PAUSE_S = 0.004
"""A slow reading rests this long after each step, so that it leaves the processor to the sales."""
_SLOW_PAGE_ROWS = 50
"""A sale waits while the server answers a query, so a slow reading asks for few commands."""


class Sold(msgspec.Struct, frozen=True, gc=False):
    location: str
    unit: str
    amount: Decimal


@frozen
class RecentSales:
    seq: int
    """The last command that was read."""
    since_us: int
    until_us: int
    by_sku: Mapping[str, Sequence[Sold]]
    opened_us: Mapping[str, int]
    """The first movement of each location that is new. "" stands for a new inventory."""
    availability: Mapping[str, Mapping[str, PastAvailability]]
    """The levels that have moved, by SKU and location."""
    senders: Collection[str]
    """The locations that may have transferred goods."""
    undated_us: Collection[int]
    """The times at which sales without a date were imported."""

    def amount(self, item: Item, location: str) -> Decimal:
        """Return the amount sold at a location, or at all. Former units cannot be converted."""
        total = Decimal(0)
        for sold in self.by_sku.get(item.sku, ()):
            if sold.unit == item.unit and location in ("", sold.location):
                total += sold.amount
        return max(total, Decimal(0))  # A cancellation need not name its sale, which may be older.

    def days(self, location: str) -> Fraction:
        """Return the days that the sales cover. A few hours count as a whole day's trade."""
        since_us = max(self.since_us, self.opened_us.get(location, 0))
        return Fraction(max(DAY_US, self.until_us - since_us), DAY_US)

    def idle_days(self, location: str) -> int:
        """Return the whole days since the last sale at a location, or at any. 0 if none is known.

        That sale can precede the period if it was booked late.
        """
        last_us = 0
        for levels in self.availability.values():
            for name, level in levels.items():
                if level.sales and location in ("", name):
                    last_us = max(last_us, level.sales[-1])
        return max(0, self.until_us - last_us) // DAY_US if last_us else 0

    def reported_days(self, location: str) -> int | None:
        """Estimate the days that reports without dates cover, if most sales come from them.

        Such a report is booked on one day, but has the sales since the previous report. The oldest
        one is taken to be as long as the others. Returns None if most sales have their own time.
        """
        if not self.undated_us:
            return None
        imported: defaultdict[str, list[int]] = defaultdict(list)
        total = 0
        for levels in self.availability.values():
            for name, level in levels.items():
                if location in ("", name):
                    times = [at for at in level.sales if at >= self.since_us]
                    total += len(times)
                    imported[name] += [at for at in times if at in self.undated_us]
        if 2 * sum(map(len, imported.values())) <= total:
            return None
        days = max(map(_days_of_reports, imported.values())) or round(self.days(location))
        return max(DAYS_MIN, days)

    def sent(self, item: Item, location: str) -> Decimal:
        """Return the amount that a location has transferred to others."""
        total = Decimal(0)
        level = self.availability.get(item.sku, {}).get(location)
        for time_us, balance, units in level.sent if level else ():
            assert balance.measure is not None
            if time_us >= self.since_us and balance.measure.unit == item.unit:
                total += Decimal(units).scaleb(-balance.measure.scale)
        return total

    def days_on_sale(self, sku: str, location: str, closed: Collection[str] = ()) -> Fraction:
        """Return the days on which an item was in stock or sold, at a location or at any.

        Stock at the `closed` locations does not count. Levels that have not moved are unknown.
        """
        levels = self.availability.get(sku, {})
        if location:
            levels = {location: levels[location]} if location in levels else {}
        spans: list[Span] = []
        for name, level in levels.items():
            if name in closed:
                spans += map(Span, level.sales, level.sales)
            else:
                spans += level.on_sale
        return self._days_of(spans)

    def longest_period(self) -> Fraction:
        """Return the days on sale of an item that was always in stock."""
        return self._days_of([Span(self.since_us, self.until_us)])

    def _days_of(self, spans: Iterable[Span]) -> Fraction:
        """Count the days that the spans touch, from the start of the earliest span.

        Days are counted back from `until_us`, so that they need no time zone.
        """
        touched = 0  # Bit n stands for the day that ended n days ago.
        oldest_us = 0
        for span in spans:
            first_us, last_us = span.first_us, span.last_us
            if last_us < self.since_us or first_us > self.until_us + _CLOCK_ERROR_US:
                continue
            first_age_us = max(0, self.until_us - max(first_us, self.since_us))
            last_age_us = max(0, self.until_us - last_us)
            touched |= (2 << (first_age_us // DAY_US)) - (1 << (last_age_us // DAY_US))
            oldest_us = max(oldest_us, first_age_us)
        missed_days = touched.bit_length() - touched.bit_count()
        return _in_days(max(oldest_us - missed_days * DAY_US, DAYS_MIN * DAY_US))


@lru_cache(1_024)
def _in_days(duration_us: int) -> Fraction:
    """Most items share their period, and reducing a fraction is slow."""
    return Fraction(duration_us, DAY_US)


def _days_of_reports(times_us: list[int]) -> int:
    """Return the days that a series of reports covers, or 0 if there are fewer than two."""
    gaps = sum(later - earlier > _REPORT_GAP_US for earlier, later in pairwise(sorted(times_us)))
    if not gaps:
        return 0
    mean_gap = Fraction(max(times_us) - min(times_us), gaps * DAY_US)
    return round(mean_gap * (gaps + 1))


def _has_undated_sales(command: PastCommand) -> bool:
    """Return whether a command imports sales for which the file had no date."""
    sale = next((effect for effect in command.effects if effect.is_sale), None)
    if sale is None or not sale.about.note or sale.about.occurred_at_us is not None:
        return False
    mark = sender_of(command).mark_of(sale.about, is_sale=True)
    return bool(mark.import_id) and not mark.day


class TooManyLines(Exception):
    """A reading has exceeded its `lines_max`."""


class SalesReader:
    """Reads only the commands since its previous call. Calls must not overlap."""

    def __init__(self) -> None:
        self._progress: _Progress | None = None
        self._archived_to = 0

    async def read(
        self, backend: Backend, now_us: int, *, slowly: bool = False, lines_max: float = math.inf
    ) -> RecentSales:
        position = await latest_position(backend)
        archived_to = await reading.archived_to(backend)
        if archived_to != self._archived_to:  # The figures may rest on entries that are gone.
            self._progress = None
            self._archived_to = archived_to
        progress = self._progress
        since_us = now_us - DAYS * DAY_US
        if progress is not None and await progress.can_continue(backend, now_us):
            since_us = max(since_us, progress.tally.since_us)
        else:
            progress = None
        after_seq, since_us = await _start(backend, since_us, now_us)
        if progress is None or progress.seq < after_seq:
            progress = _Progress(backend, position, after_seq, since_us)
        self._progress = progress
        progress.tally.advance(after_seq, since_us)
        progress.availability.advance(after_seq, since_us)
        progress.is_slow = slowly
        await progress.read_to(backend, position, now_us, lines_max)
        amounts = await _amounts(progress)
        refreshed = 0
        while await progress.availability.refresh_one(backend):
            refreshed += 1
            if not refreshed % STEP_ITEMS:  # A checkpoint costs more than most refreshes.
                await progress.pause()
        availability = dict(progress.availability.by_sku)
        opened_us = progress.opened_us(after_seq)
        senders = {balance.location for balance in progress.availability.senders}
        progress.undated_us = {at for at in progress.undated_us if at >= since_us}
        undated_us = frozenset(progress.undated_us)
        return RecentSales(
            position.seq, since_us, now_us, amounts, opened_us, availability, senders, undated_us
        )


class _Progress:
    """The commands that have been read. An interruption between two of them loses nothing."""

    def __init__(
        self, backend: Backend, position: HistoryPosition, after_seq: int, since_us: int
    ) -> None:
        self.tally = SalesTally(since_us)
        self.availability = AvailabilityTally()
        self.seq = after_seq
        """The last command that was read."""
        self.undated_us: set[int] = set()
        self.is_slow = False
        self._reader = MovementReader(backend, after_seq)
        self._position = position
        self._until_us = since_us
        self._is_within_command = False
        self._put_at: dict[str, int] = {}
        """The seq at which each location was last created or edited."""

    async def pause(self) -> None:
        await anyio.sleep(_PAUSE_S if self.is_slow else 0)

    async def can_continue(self, backend: Backend, now_us: int) -> bool:
        if self._is_within_command or now_us < self._until_us - _CLOCK_ERROR_US:
            return False
        return await has_position(backend, self._position)

    async def read_to(
        self, backend: Backend, position: HistoryPosition, now_us: int, lines_max: float
    ) -> None:
        self._position = position
        self._until_us = max(self._until_us, now_us)
        self._reader.use(backend)  # Each visitor reads with their own credential.
        cost = 0
        rows = _SLOW_PAGE_ROWS if self.is_slow else None
        async for commands in reading.command_pages(backend, self.seq, position.seq, rows=rows):
            originals = Originals(backend, commands)
            for command in commands:
                await self._add(originals, command)
                if self.availability.lines > lines_max:
                    raise TooManyLines
                cost += reading.reading_cost(command)
                if cost >= _STEP_COST:  # A checkpoint costs more than a small command.
                    cost = 0
                    await self.pause()
        self.seq = max(self.seq, position.seq)
        sellers = chain.from_iterable(self.tally.sold.values())
        await self._reader.find_first_measures(chain(sellers, self.availability.senders))
        self._reader.start_next_range(self.seq)

    async def _add(self, originals: Originals, command: PastCommand) -> None:
        self._is_within_command = True
        movements = await self._reader.read(command)
        await count_cancellations_as_sales(originals, command, movements)
        add_own_dates(command, movements)
        self.tally.add(command, movements)
        self.availability.add(command, movements)
        if _has_undated_sales(command):
            self.undated_us.add(command.time_us)
        for effect in command.effects:
            if effect.location is not None:
                self._put_at[effect.location.name] = command.seq
        self.seq = command.seq
        self._is_within_command = False

    def opened_us(self, after_seq: int) -> dict[str, int]:
        """Return `RecentSales.opened_us` for the period that follows a seq."""
        put = {name for name, seq in self._put_at.items() if seq > after_seq}
        if after_seq and not put:
            return {}
        first_moved_us: dict[str, int] = {}
        stocked = set()
        for levels in self.availability.by_sku.values():
            for name, level in levels.items():
                if level.first_moved_us < first_moved_us.get(name, FOREVER_US):
                    first_moved_us[name] = level.first_moved_us
                if level.had_stock:
                    stocked.add(name)
        if not after_seq:
            return {**first_moved_us, "": min(first_moved_us.values(), default=0)}
        # The history does not say whether a location was created or edited, but a new one is empty.
        new = put - stocked
        return {name: at for name, at in first_moved_us.items() if name in new}


async def count_recent_commands(backend: Backend, now_us: int) -> int:
    """Return the number of commands that a new reading would need, without reading them."""
    after_seq, _since_us = await _start(backend, now_us - DAYS * DAY_US, now_us)
    return await reading.latest_seq(backend) - after_seq


async def _start(backend: Backend, since_us: int, now_us: int) -> tuple[int, int]:
    """Return the last seq before the period, and its start. An archive can shorten the period."""
    try:
        return await seq_at(backend, Moment(max(0, since_us - 1), is_time=True)), since_us
    except InvalidRequest:
        with suppress(InvalidRequest):  # An earlier visit may have found the archive's end.
            return await seq_at(backend, Moment(max(0, since_us), is_time=True)), since_us
        # The extra day allows for an estimate of the cluster time that is behind.
        since_us = await earliest_time(backend, now_us + DAY_US)
        return await seq_at(backend, Moment(since_us, is_time=True)), since_us


async def _amounts(progress: _Progress) -> dict[str, list[Sold]]:
    """Convert the sold units with the scale that they were booked in."""
    by_sku: dict[str, list[Sold]] = {}
    for sku, sold in progress.tally.sold.items():
        by_sku[sku] = []
        for balance, units in sold.items():
            assert balance.measure is not None
            unit, scale = balance.measure
            if units:
                by_sku[sku].append(Sold(balance.location, unit, Decimal(units).scaleb(-scale)))
        if not len(by_sku) % STEP_ITEMS:
            await progress.pause()
    return by_sku
