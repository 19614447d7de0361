"""The units that were sold since a time, by the time of each sale and after all corrections.

Nothing is booked before it happens, so only the commands since that time are needed. The time can
advance, so the tally keeps the lines of these commands, with two references for each.
"""

import heapq
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Iterator

import msgspec

from distinv.api.history.commands import PastCommand, PastEffect
from distinv.api.history.movements import Balance, LedgerMovement
from distinv.inventory.protocol.causes import SOLD
from distinv.inventory.protocol.kinds import Kind

LONG_AGO_US = -(2**63)


class _Sale(msgspec.Struct, eq=False, gc=False):
    """The lines of one command that share a time. A correction has the time of its `origin`."""

    seq: int
    time_us: int
    origin: _Sale | None = None
    balances: list[Balance] = msgspec.field(default_factory=list)
    units: list[int] = msgspec.field(default_factory=list)
    corrected: Counter[int] | None = None
    """The units that later commands have added, by level."""

    @property
    def order(self) -> tuple[int, int]:
        """The time and seq of the original sale."""
        sale = self
        while sale.origin is not None:
            sale = sale.origin
        return sale.time_us, sale.seq

    def __lt__(self, other: _Sale) -> bool:
        return self.order < other.order

    def lines(self) -> Iterator[tuple[Balance, int]]:
        return zip(self.balances, self.units, strict=True)

    def add(self, balance: Balance, units: int) -> None:
        self.balances.append(balance)
        self.units.append(units)
        origin = self.origin
        while origin is not None:
            if origin.corrected is None:
                origin.corrected = Counter()
            origin.corrected[balance.level] += units
            origin = origin.origin


class _Mistake:
    """The sales of a command that is being corrected."""

    def __init__(self, sales: list[_Sale]) -> None:
        self._oldest = min(sales)
        self._booked: defaultdict[int, Counter[_Sale]] = defaultdict(Counter)
        for sale in sorted(sales, reverse=True):
            for balance, units in sale.lines():
                self._booked[balance.level][sale] += units

    def shares(self, level: int, units: int) -> Iterator[tuple[_Sale, int]]:
        """Divide a correction among the sales at a level, starting with the latest."""
        sale = self._oldest
        for sale, booked in self._booked[level].items():
            left = booked + (sale.corrected[level] if sale.corrected else 0)
            if left * units < 0:
                share = min(units, -left, key=abs)
                yield sale, share
                units -= share
        if units:
            yield sale, units


class SalesTally:
    """Follows all commands since a time, in order."""

    def __init__(self, since_us: int) -> None:
        self.since_us = since_us
        self.sold: defaultdict[str, Counter[Balance]] = defaultdict(Counter)
        """The sold units of each SKU. Returns are not subtracted."""
        self._by_seq: OrderedDict[int, list[_Sale]] = OrderedDict()
        self._counted: list[_Sale] = []
        """A heap of the sales in `sold`."""
        self._deleted_at: dict[str, int] = {}

    def add(self, command: PastCommand, movements: list[LedgerMovement]) -> None:
        for sale in self._sales_of(command, movements):
            self._by_seq.setdefault(command.seq, []).append(sale)
            if sale.time_us >= self.since_us:
                heapq.heappush(self._counted, sale)
                self._count(sale, 1)
        for effect in command.effects:
            if effect.item is not None and effect.kind == Kind.DELETE_ITEM:
                self.sold.pop(effect.item.sku, None)  # Another item may get the SKU.
                self._deleted_at[effect.item.sku] = command.seq

    def advance(self, after_seq: int, since_us: int) -> None:
        """Drop the sales before `since_us`, and those of the commands up to `after_seq`."""
        self.since_us = since_us
        while self._counted and self._counted[0].order <= (since_us, after_seq):
            self._count(heapq.heappop(self._counted), -1)
        while self._by_seq and next(iter(self._by_seq)) <= after_seq:
            self._by_seq.popitem(last=False)

    def _count(self, sale: _Sale, sign: int) -> None:
        for balance, units in sale.lines():
            if sale.seq > self._deleted_at.get(balance.sku, 0):
                self.sold[balance.sku][balance] += sign * units

    def _sales_of(self, command: PastCommand, movements: list[LedgerMovement]) -> list[_Sale]:
        sales: dict[tuple[int, _Sale | None], _Sale] = {}
        mistakes: dict[int, _Mistake] = {}

        def sale_at(time_us: int, origin: _Sale | None = None) -> _Sale:
            key = time_us, origin
            if key not in sales:
                sales[key] = _Sale(command.seq, time_us, origin)
            return sales[key]

        for movement in movements:
            balance = movement.balance
            units = -movement.breakdown.get(SOLD, 0)
            if not units:
                continue
            original = movement.effect.reverses
            if not original:
                time_us = time_of(command, movement.effect)
                if movement.own_date is not None:
                    time_us = min(time_us, movement.own_date.time_us)
                sale_at(time_us).add(balance, units)
            elif original not in self._by_seq:
                sale_at(LONG_AGO_US).add(balance, units)
            else:
                if original not in mistakes:
                    mistakes[original] = _Mistake(self._by_seq[original])
                for origin, share in mistakes[original].shares(balance.level, units):
                    sale_at(origin.time_us, origin).add(balance, share)
        return list(sales.values())


def time_of(command: PastCommand, effect: PastEffect) -> int:
    stated_us = effect.about.occurred_at_us
    return command.time_us if stated_us is None else min(stated_us, command.time_us)
