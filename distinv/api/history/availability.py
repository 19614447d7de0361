"""The times at which each level had stock, sold goods or sent them to another location.

A late entry or a correction changes the past. A level that has changed is therefore replayed from
its recent entries, in the order in which they happened.

The result must not depend on when the tally was started, so nothing is kept of a dropped command.
"""

from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from operator import attrgetter
from typing import NamedTuple

import msgspec

from distinv.api import query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand, PastEffect
from distinv.api.history.entries import have_former_measures, units_replaced_after
from distinv.api.history.movements import Balance, LedgerMovement, OwnDate
from distinv.api.history.reading import read_command
from distinv.api.history.sales import LONG_AGO_US, time_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.causes import NOT_RESTOCKED, RETURNED, SOLD, TRANSFERRED
from distinv.inventory.protocol.kinds import Kind
from distinv.inventory.protocol.outcomes import CountLineRow
from distinv.model import LedgerEntry

FOREVER_US = 2**63
_SKUS_PER_QUERY = 200
_OLDER_ENTRIES = 200
"""Number of earlier ledger entries to read for a level whose recent ones depend on them."""

_DELIVERY = "delivery"
_COUNT = "count"
_ALREADY_COUNTED = "already counted"
_CORRECTION = "correction"
_OTHER = "other"
_by_time = attrgetter("time_us")


class Span(msgspec.Struct, frozen=True, gc=False):
    """A period that includes both of its ends."""

    first_us: int
    last_us: int


class PastTransfer(NamedTuple):
    time_us: int
    balance: Balance
    units: int


class PastAvailability(msgspec.Struct, frozen=True, gc=False):
    """The recent past of one level."""

    on_sale: Sequence[Span]
    """The periods with stock, and the moments at which goods left without. They can overlap."""
    sales: Sequence[int]
    """The time of each sale that the recent commands have booked."""
    sent: Sequence[PastTransfer]
    first_moved_us: int
    """The time of the earliest movement that the recent commands have booked."""
    had_stock: bool
    """Whether the level had stock before the recent commands."""


class _Entry(msgspec.Struct, gc=False):
    seq: int
    time_us: int
    role: str
    delta: int
    balance: Balance | None
    """None for an entry that precedes the recent commands."""
    reverses: int = 0
    counted: int | None = None
    """The quantity that a count has found, if the recent history shows it."""
    own_date: OwnDate | None = None


class _Event(msgspec.Struct, gc=False):
    """An entry after all corrections."""

    entry: _Entry
    time_us: int
    delta: int
    is_count: bool
    counted: int | None = None


class _Level(msgspec.Struct, eq=False, gc=False):
    sku: str
    location: str
    is_whole: bool
    """Whether `older` and `entries` hold all entries that the level has had with this item."""
    older: list[_Entry] | None = None
    """The entries before the recent commands, if they were needed."""
    entries: list[_Entry] = msgspec.field(default_factory=list)
    net: int = 0
    """The current stock on hand, minus the shortfall."""

    @property
    def opening(self) -> int:
        """The value of `net` before the recent commands."""
        return self.net - sum(entry.delta for entry in self.entries)

    def forget_older(self) -> None:
        self.older = None
        self.is_whole = False


class AvailabilityTally:
    """Follows all commands after a seq, in order."""

    def __init__(self) -> None:
        self.by_sku: dict[str, Mapping[str, PastAvailability]] = {}
        """The levels that have moved, once refreshed. The inner mappings are never modified."""
        self.senders: set[Balance] = set()
        """The balances that transfers have taken goods from."""
        self.lines = 0
        """Number of the ledger lines that are kept."""
        self._was_replaced: dict[str, bool] = {}
        """Whether a SKU has ever belonged to another item or had another unit, if known."""
        self._levels: defaultdict[str, dict[str, _Level]] = defaultdict(dict)
        self._commands: deque[tuple[int, list[_Level]]] = deque()
        self._changed: set[_Level] = set()
        self._after_seq = 0
        self._since_us = 0
        self._stocktakes: defaultdict[int, dict[str, CountLineRow]] = defaultdict(dict)

    def add(self, command: PastCommand, movements: list[LedgerMovement]) -> None:
        levels = [self._record(command, movement) for movement in movements]
        for effect in command.effects:
            self._follow_stocktake(effect)
            self._follow_item(effect)
        self._commands.append((command.seq, levels))
        self.lines += len(levels)
        self._changed.update(levels)

    def advance(self, after_seq: int, since_us: int) -> None:
        """Drop the commands up to `after_seq`."""
        self._after_seq = after_seq
        self._since_us = since_us
        while self._commands and self._commands[0][0] <= after_seq:
            _seq, levels = self._commands.popleft()
            self.lines -= len(levels)
            self._changed.update(levels)

    async def refresh_one(self, backend: Backend) -> bool:
        """Update one level of `by_sku`. Return False if all were up to date."""
        if not self._changed:
            return False
        level = self._changed.pop()
        try:
            if self._levels[level.sku].get(level.location) is level:
                await self._refresh(backend, level)
        except BaseException:
            self._changed.add(level)
            raise
        return True

    async def _refresh(self, backend: Backend, level: _Level) -> None:
        if level.entries and level.entries[0].seq <= self._after_seq:
            level.entries = [entry for entry in level.entries if entry.seq > self._after_seq]
            level.forget_older()
        if level.older is not None and not _needs_older(level, self._since_us):
            level.forget_older()
        if level.older is None and not level.is_whole and _needs_older(level, self._since_us):
            if level.sku not in self._was_replaced:
                await self._look_for_replaced(backend, level.sku)
            await _read_older(backend, level, self._after_seq, self._was_replaced[level.sku])
        by_location = dict(self.by_sku.get(level.sku, {}))
        if level.entries:
            by_location[level.location] = _availability_of(level)
        else:
            by_location.pop(level.location, None)
        self.by_sku[level.sku] = by_location

    async def _look_for_replaced(self, backend: Backend, sku: str) -> None:
        """Ask about this SKU, and about further ones whose levels may need the answer next."""
        unknown = (level.sku for level in self._changed if level.sku not in self._was_replaced)
        skus = [sku, *islice(unknown, _SKUS_PER_QUERY - 1)]
        replaced = await units_replaced_after(backend, skus, 0, None)
        self._was_replaced |= {sku: sku in replaced for sku in skus}

    def _record(self, command: PastCommand, movement: LedgerMovement) -> _Level:
        effect = movement.effect
        line = effect.lines[movement.line]
        level = self._levels[line.sku].get(line.location)
        if level is None:
            level = _Level(line.sku, line.location, is_whole=not line.previous)
            self._levels[line.sku][line.location] = level
        level.net = line.net
        if effect.changes_shortfall:
            return level
        is_count = effect.kind == Kind.APPLY_COUNT or effect.counted_us is not None
        role = _COUNT if is_count else _role_of(effect.kind_name, movement.breakdown, line.delta)
        time_us = time_of(command, effect)
        entry = _Entry(command.seq, time_us, role, line.delta, movement.balance, effect.reverses)
        entry.own_date = movement.own_date
        level.entries.append(entry)
        if role == TRANSFERRED:
            self.senders.add(movement.balance)
        if effect.recounts:
            recount = effect.recounts[movement.line]
            if effect.counted_us is not None:
                entry.counted = recount.quantity
            elif role == _COUNT and recount.after:
                entry.time_us = recount.after.time_us
        return level

    def _follow_item(self, effect: PastEffect) -> None:
        if effect.item is None:
            return
        sku = effect.item.sku
        self._was_replaced.pop(sku, None)
        if effect.kind == Kind.DELETE_ITEM:
            self._levels.pop(sku, None)  # Another item may get the SKU.
            self.by_sku.pop(sku, None)
        for level in self._levels.get(sku, {}).values():
            if level.older:  # The unit may have changed, and `_read_older` depends on that.
                level.forget_older()
                self._changed.add(level)

    def _follow_stocktake(self, effect: PastEffect) -> None:
        """Give the entries of a stocktake their quantities, which earlier commands recorded."""
        stocktake = effect.stocktake
        if stocktake is None:
            return
        recorded = self._stocktakes[stocktake.id]
        recorded.update({line.sku: line for line in stocktake.lines})
        if effect.kind in (Kind.APPLY_COUNT, Kind.DISCARD_COUNT):
            del self._stocktakes[stocktake.id]
        for line in effect.lines:
            count = recorded.get(line.sku)
            level = self._levels[line.sku].get(line.location)
            if count is None or not count.time_us or level is None:
                continue
            for entry in reversed(level.entries):
                if entry.role == _COUNT and entry.counted is None:
                    entry.time_us = count.time_us
                    entry.counted = count.counted
                    break


def _needs_older(level: _Level, since_us: int) -> bool:
    """Return whether the recent entries alone leave the past of a level open."""
    entries = level.entries
    opening = level.opening
    if not entries:
        return False
    if opening < 0 or (opening == 0 and min(entries, key=_by_time).role != _DELIVERY):
        return True  # The level may still have been waiting for its first delivery.
    has_count = any(entry.role == _COUNT for entry in entries)
    for entry in entries:
        if entry.role == _CORRECTION and (entry.reverses < entries[0].seq or not opening):
            return True
        if has_count and entry.role in (_COUNT, _ALREADY_COUNTED) and entry.time_us < since_us:
            return True
    return False


async def _read_older(backend: Backend, level: _Level, last_seq: int, was_replaced: bool) -> None:
    """Read the entries up to a seq, without those of a deleted item or in a former unit."""
    query = query_builders.ledger(
        sku=level.sku,
        location=level.location,
        until=last_seq,
        limit=_OLDER_ENTRIES,
        newest_first=True,
    )
    try:
        page = await backend.query(query)
    except InvalidRequest:  # The entries are archived.
        level.older = []
        return
    rows = [row for row in reversed(page.items) if row.kind != "shortfall"]
    are_former = await have_former_measures(backend, rows) if was_replaced else [False] * len(rows)
    older = [_older_entry(row) for row, is_former in zip(rows, are_former) if not is_former]
    newest_us = LONG_AGO_US
    for count in (entry for entry in older if entry.role == _COUNT):
        if count.time_us < newest_us:
            count.counted = await _superseded_quantity(backend, level, count.seq)
        newest_us = max(newest_us, count.time_us)
    level.older = older
    total = sum(entry.delta for entry in level.older + level.entries)
    has_reached_start = page.next is None or any(are_former)
    level.is_whole = has_reached_start and total == level.net


async def _superseded_quantity(backend: Backend, level: _Level, seq: int) -> int | None:
    """Return the quantity of a count that was entered after a newer one, and so changed nothing."""
    command = await read_command(backend, seq)
    for effect in command.effects if command else ():
        if effect.stocktake is not None and effect.stocktake.location == level.location:
            for count in effect.stocktake.lines:
                if count.sku == level.sku and effect.kind == Kind.APPLY_COUNT:
                    return count.counted
        if effect.counted_us is not None:
            for line, recount in zip(effect.lines, effect.recounts, strict=False):
                if (line.sku, line.location) == (level.sku, level.location):
                    return recount.quantity
    return None


def _older_entry(row: LedgerEntry) -> _Entry:
    role = _COUNT if row.counted_at else _role_of(row.kind, row.breakdown, row.delta)
    time_us = time_us_of(min(row.counted_at or row.occurred_at or row.at, row.at))
    return _Entry(row.seq, time_us, role, row.delta, None, row.reverses or 0)


def _role_of(kind: str, causes: Mapping[str, int], delta: int) -> str:
    if causes.get(RETURNED, 0) > 0 or causes.get(NOT_RESTOCKED, 0) < 0:
        return _OTHER
    if kind == "reverse":
        return _CORRECTION
    if SOLD in causes:
        return SOLD
    if kind == "already_counted":
        return _ALREADY_COUNTED
    if delta > 0:
        return _DELIVERY
    return TRANSFERRED if TRANSFERRED in causes else _OTHER


def _availability_of(level: _Level) -> PastAvailability:
    entries = (level.older or []) + level.entries
    opening = level.net - sum(entry.delta for entry in entries)
    events = _events_of(entries, opening)
    outgoing = [event for event in events if event.delta < 0]
    sales = [event for event in outgoing if event.entry.role == SOLD]
    recent_sales = [event.time_us for event in sales if event.entry.balance is not None]
    sent = [
        PastTransfer(event.time_us, event.entry.balance, -event.delta)
        for event in outgoing
        if event.entry.role == TRANSFERRED and event.entry.balance is not None
    ]
    on_sale = list(_spans_on_sale(events, opening, level.net))
    if level.is_whole:
        # Sales before the first delivery or count were imported without the stock of their time.
        first_sale_us = sales[0].time_us if sales else FOREVER_US
        opened_us = next((event.time_us for event in events if _opens(event)), FOREVER_US)
        if first_sale_us < opened_us:
            on_sale.append(Span(first_sale_us, opened_us))
    recent = [event for event in events if event.entry.balance is not None]
    first_moved_us = min(map(_by_time, chain(level.entries, recent)))
    # Unlike lists, these tuples soon cost the garbage collector nothing.
    return PastAvailability(
        tuple(on_sale), tuple(recent_sales), tuple(sent), first_moved_us, level.opening > 0
    )


def _opens(event: _Event) -> bool:
    return event.is_count or (event.entry.role == _DELIVERY and event.delta > 0)


def _events_of(entries: list[_Entry], opening: int) -> list[_Event]:
    """Merge the corrections into their mistakes, and sort the result by time."""
    events: list[_Event] = []
    by_seq: defaultdict[int, list[_Event]] = defaultdict(list)
    booked = opening
    for entry in entries:
        booked += entry.delta
        if entry.role == _CORRECTION:
            by_seq[entry.seq] += _correct(by_seq[entry.reverses], entry)
        elif entry.role != _ALREADY_COUNTED:
            event = _Event(entry, entry.time_us, entry.delta, entry.role == _COUNT)
            if event.is_count:
                event.counted = _counted(entry, events, booked)
            events.append(event)
            by_seq[entry.seq].append(event)
    valid = [event for event in events if event.is_count or event.entry.role != _COUNT]
    valid.sort(key=_by_time)
    _use_own_dates(valid)
    return sorted(valid, key=_by_time)


def _use_own_dates(events: list[_Event]) -> None:
    """Move sorted events to the dates of their imported rows, but never across a count."""
    counted_us = LONG_AGO_US
    for event in events:
        own_date = event.entry.own_date
        if event.is_count:
            counted_us = event.time_us
        elif own_date is not None and counted_us <= own_date.since_us:
            event.time_us = min(event.time_us, own_date.time_us)


def _counted(count: _Entry, known: list[_Event], booked: int) -> int | None:
    """Return a count's quantity. The books after it show that, unless it was superseded."""
    if count.counted is not None:
        return count.counted
    later = [event for event in known if event.time_us > count.time_us]
    if any(event.is_count for event in later):
        return None
    return booked - sum(event.delta for event in later if event.entry.role != _COUNT)


def _correct(mistakes: list[_Event], correction: _Entry) -> list[_Event]:
    """Divide a correction among a command's events, latest first. Return those that it reached."""
    left = correction.delta
    reached = []
    for event in sorted(mistakes, key=_by_time, reverse=True):
        reached.append(event)
        if event.entry.role == _COUNT:
            event.is_count = not event.is_count
        low, high = sorted((0, event.entry.delta))
        delta = min(max(event.delta + left, low), high)
        left -= delta - event.delta
        event.delta = delta
        if not left:
            break
    if reached:
        reached[-1].delta += left
    return reached


def _spans_on_sale(events: list[_Event], opening: int, closing: int) -> Iterator[Span]:
    """Yield the periods with stock, and each moment at which goods left an empty level."""
    first_stock, *later_stocks = _stock_history(events, opening, closing)
    since_us = LONG_AGO_US if first_stock > 0 else None
    for event, stock in zip(events, later_stocks, strict=True):
        if stock > 0:
            if since_us is None:
                since_us = event.time_us
        elif since_us is not None:
            yield Span(since_us, event.time_us)
            since_us = None
        elif event.delta < 0 and event.entry.role in (SOLD, TRANSFERRED):
            yield Span(event.time_us, event.time_us)  # The books were empty, but the shelf was not.
    if since_us is not None:
        yield Span(since_us, FOREVER_US)


def _stock_history(events: list[_Event], opening: int, closing: int) -> Iterator[int]:
    """Yield the stock before the first event, and then after each event.

    Today's stock, `closing`, is exact, so everything from the last count on is derived from it.
    Before that count, only `opening` and the counted quantities are known.
    """
    last_count = next((event for event in reversed(events) if event.is_count), None)
    later_change = sum(event.delta for event in events)
    stock = closing - later_change if last_count is None else opening
    yield stock
    for event in events:
        later_change -= event.delta
        if event is last_count:
            stock = closing - later_change
        elif event.counted is not None:
            stock = event.counted
        else:
            stock += event.delta
        yield stock
