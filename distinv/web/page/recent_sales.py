"""The sales of the last four weeks, read from the history."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from fractions import Fraction
from typing import NamedTuple

from anyio.lowlevel import checkpoint
from attrs import frozen

from distinv.api.backend import Backend
from distinv.api.history import reading
from distinv.api.history.features import Feature, supports
from distinv.api.history.movements import MovementReader, servers_too_old
from distinv.api.history.sales import SalesTally
from distinv.api.history.stock import Moment, earliest_time, seq_at
from distinv.config import SECOND
from distinv.errors import InvalidRequest
from distinv.files.export.cancellations import count_cancellations_as_sales
from distinv.model import Item

DAYS = 28
_DAY_US = 24 * 3600 * SECOND


class Sold(NamedTuple):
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
        return Fraction(max(_DAY_US, self.until_us - since_us), _DAY_US)


async def read_sales(backend: Backend, now_us: int) -> RecentSales:
    """Read the commands of the last four weeks, and let other tasks run after each of them."""
    last_seq = await reading.latest_seq(backend)
    if not supports(backend, Feature.LEDGER_FACTS):
        raise servers_too_old()
    after_seq, since_us = await _start(backend, now_us)
    reader = MovementReader(backend, after_seq)
    tally = SalesTally(after_seq, since_us)
    put_locations = set()
    async for commands in reading.command_pages(backend, after_seq, last_seq):
        for command in commands:
            movements = await reader.read(command)
            await count_cancellations_as_sales(backend, command, movements)
            tally.add(command, movements)
            for effect in command.effects:
                if effect.location is not None:
                    put_locations.add(effect.location.name)
            await checkpoint()
    if after_seq:
        # The history does not say whether a location was created or edited, but a new one is empty.
        new = put_locations - {balance.location for balance in reader.balances if balance.opening}
        opened_us = {name: at for name, at in tally.first_moved_us.items() if name in new}
    else:
        opened_us = {**tally.first_moved_us, "": min(tally.first_moved_us.values(), default=0)}
    return RecentSales(last_seq, since_us, now_us, await _amounts(reader, tally), opened_us)


async def _start(backend: Backend, now_us: int) -> tuple[int, int]:
    """Return the last seq before the period, and its start. An archive can shorten the period."""
    since_us = now_us - DAYS * _DAY_US
    try:
        return await seq_at(backend, Moment(max(0, since_us - 1), is_time=True)), since_us
    except InvalidRequest:
        # The extra day allows for an estimate of the cluster time that is behind.
        since_us = await earliest_time(backend, now_us + _DAY_US)
        return await seq_at(backend, Moment(since_us, is_time=True)), since_us


async def _amounts(reader: MovementReader, tally: SalesTally) -> dict[str, list[Sold]]:
    """Convert the sold units with the scale that they were booked in."""
    await reader.find_first_measures(balance for sold in tally.sold.values() for balance in sold)
    by_sku: dict[str, list[Sold]] = {}
    for sku, sold in tally.sold.items():
        by_sku[sku] = []
        for balance, units in sold.items():
            assert balance.measure is not None
            unit, scale = balance.measure
            by_sku[sku].append(Sold(balance.location, unit, Decimal(units).scaleb(-scale)))
        await checkpoint()
    return by_sku
