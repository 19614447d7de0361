"""The times at which each level had stock, sold goods or sent them to another location.

A late entry or a correction changes the past. A level that has changed is therefore replayed from
its recent entries, in the order in which they happened.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import NamedTuple

import msgspec

from distinv.api.history.commands import PastCommand
from distinv.api.history.movements import Balance, Movement
from distinv.api.history.sales import LONG_AGO_US, time_of
from distinv.inventory.protocol.causes import NOT_RESTOCKED, RETURNED, SOLD, TRANSFERRED
from distinv.inventory.protocol.history import Recount
from distinv.inventory.protocol.kinds import Kind

FOREVER_US = 2**63

_DELIVERY = "delivery"
_COUNT = "count"
_ALREADY_COUNTED = "already counted"
_CORRECTION = "correction"
_OTHER = "other"
_by_time = attrgetter("time_us")


class Span(NamedTuple):
    """A period that includes both of its ends."""

    first_us: int
    last_us: int


class Transfer(NamedTuple):
    time_us: int
    balance: Balance
    units: int


class Availability(NamedTuple):
    """The recent past of one level."""

    on_sale: Sequence[Span]
    """The periods with stock, and the moments at which goods left without. They can overlap."""
    sales: Sequence[int]
    """The time of each sale."""
    sent: Sequence[Transfer]


class _Entry(msgspec.Struct, gc=False):
    seq: int
    time_us: int
    role: str
    delta: int
    balance: Balance
    reverses: int
    recount: Recount | None


class _Event(msgspec.Struct, gc=False):
    """An entry after all corrections."""

    entry: _Entry
    time_us: int
    delta: int
    is_count: bool


class _Level(msgspec.Struct, eq=False, gc=False):
    sku: str
    location: str
    is_whole: bool
    """Whether `entries` begins with the first entry that the level ever had."""
    entries: list[_Entry] = msgspec.field(default_factory=list)
    net: int = 0
    """The current stock on hand, minus the shortfall."""


class AvailabilityTally:
    """Follows all commands after a seq, in order."""

    def __init__(self) -> None:
        self.by_sku: dict[str, Mapping[str, Availability]] = {}
        """The levels that have moved, as of `refresh`. The inner mappings are never modified."""
        self.senders: set[Balance] = set()
        """The balances that transfers have taken goods from."""
        self._levels: defaultdict[str, dict[str, _Level]] = defaultdict(dict)
        self._commands: deque[tuple[int, list[_Level]]] = deque()
        self._changed: set[_Level] = set()
        self._after_seq = 0

    def add(self, command: PastCommand, movements: list[Movement]) -> None:
        levels = [self._record(command, movement) for movement in movements]
        self._commands.append((command.seq, levels))
        self._changed.update(levels)
        for effect in command.effects:
            if effect.item is not None and effect.kind == Kind.DELETE_ITEM:
                self._levels.pop(effect.item.sku, None)  # Another item may get the SKU.
                self.by_sku.pop(effect.item.sku, None)

    def advance(self, after_seq: int) -> None:
        """Drop the commands up to `after_seq`."""
        self._after_seq = after_seq
        while self._commands and self._commands[0][0] <= after_seq:
            _seq, levels = self._commands.popleft()
            self._changed.update(levels)

    def refresh(self) -> Iterator[None]:
        """Bring `by_sku` up to date. Yield after each level, so that the caller can pause."""
        while self._changed:
            level = self._changed.pop()
            if self._levels[level.sku].get(level.location) is not level:
                continue
            recent = [entry for entry in level.entries if entry.seq > self._after_seq]
            if len(recent) < len(level.entries):
                level.entries = recent
                level.is_whole = False
            others = self.by_sku.get(level.sku, {})
            self.by_sku[level.sku] = {**others, level.location: _availability_of(level)}
            yield

    def _record(self, command: PastCommand, movement: Movement) -> _Level:
        line = movement.effect.lines[movement.line]
        level = self._levels[line.sku].get(line.location)
        if level is None:
            level = _Level(line.sku, line.location, is_whole=not line.previous)
            self._levels[line.sku][line.location] = level
        level.net = line.net
        if not movement.effect.changes_shortfall:
            entry = _entry_of(command, movement, line.delta)
            level.entries.append(entry)
            if entry.role == TRANSFERRED:
                self.senders.add(entry.balance)
        return level


def _entry_of(command: PastCommand, movement: Movement, delta: int) -> _Entry:
    effect = movement.effect
    role = _role_of(movement, delta)
    recount = effect.recounts[movement.line] if effect.recounts else None
    time_us = time_of(command, effect)
    if recount and recount.after and effect.kind == Kind.APPLY_COUNT:
        time_us = recount.after.time_us
    return _Entry(command.seq, time_us, role, delta, movement.balance, effect.reverses, recount)


def _role_of(movement: Movement, delta: int) -> str:
    effect = movement.effect
    causes = movement.breakdown
    if causes.get(RETURNED, 0) > 0 or causes.get(NOT_RESTOCKED, 0) < 0:
        return _OTHER
    if effect.reverses:
        return _OTHER if effect.reason == RETURNED else _CORRECTION
    if SOLD in causes:
        return SOLD
    if effect.kind == Kind.ALREADY_COUNTED:
        return _ALREADY_COUNTED
    if effect.kind == Kind.APPLY_COUNT or effect.counted_us is not None:
        return _COUNT
    if delta > 0:
        return _DELIVERY
    return TRANSFERRED if TRANSFERRED in causes else _OTHER


def _availability_of(level: _Level) -> Availability:
    events = _events_of(level.entries)
    outgoing = [event for event in events if event.delta < 0]
    sales = [event.time_us for event in outgoing if event.entry.role == SOLD]
    sent = [
        Transfer(event.time_us, event.entry.balance, -event.delta)
        for event in outgoing
        if event.entry.role == TRANSFERRED
    ]
    on_sale = list(_spans_on_sale(events, level.net))
    if level.is_whole and sales:
        # Sales before the first delivery or count were imported without the stock of their time.
        opened_us = next((event.time_us for event in events if _opens(event)), FOREVER_US)
        if sales[0] < opened_us:
            on_sale.append(Span(sales[0], opened_us))
    return Availability(on_sale, sales, sent)


def _opens(event: _Event) -> bool:
    return event.is_count or (event.entry.role == _DELIVERY and event.delta > 0)


def _events_of(entries: list[_Entry]) -> list[_Event]:
    """Merge the corrections into their mistakes, and sort the result by time."""
    events: list[_Event] = []
    counts: list[_Event] = []
    by_seq: defaultdict[int, list[_Event]] = defaultdict(list)
    corrected = {entry.seq: entry.reverses for entry in entries if entry.role == _CORRECTION}
    for entry in entries:
        if entry.role == _CORRECTION:
            by_seq[entry.seq] += _correct(by_seq[entry.reverses], entry)
        elif entry.role == _ALREADY_COUNTED:
            time_us = entry.time_us
            if entry.seq in corrected:
                time_us = min(map(_by_time, by_seq[corrected[entry.seq]]), default=LONG_AGO_US)
            _add_to_next_count(counts, time_us, entry.delta)
        else:
            event = _Event(entry, entry.time_us, entry.delta, entry.role == _COUNT)
            events.append(event)
            by_seq[entry.seq].append(event)
            if event.is_count:
                counts.append(event)
    return sorted(events, key=_by_time)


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


def _add_to_next_count(counts: Iterable[_Event], time_us: int, delta: int) -> None:
    """Change the variance of the count that has already seen a late movement."""
    later = [count for count in counts if count.is_count and count.time_us > time_us]
    if not later:
        return
    count = min(later, key=_by_time)
    recount = count.entry.recount
    if recount and recount.before and time_us < recount.before.time_us < count.time_us:
        return  # An older count has seen it first.
    count.delta += delta


def _spans_on_sale(events: list[_Event], closing: int) -> Iterator[Span]:
    booked = closing - sum(event.delta for event in events)
    since_us = LONG_AGO_US if booked > 0 else None
    unbooked = 0
    for event in events:
        booked += event.delta
        if event.is_count:
            # A count that was entered after a newer one has no variance, but shows the shelf.
            recount = event.entry.recount
            unbooked = recount.quantity - booked if recount and recount.is_superseded else 0
        has_stock = booked + unbooked > 0
        if has_stock and since_us is None:
            since_us = event.time_us
        elif not has_stock and since_us is not None:
            yield Span(since_us, event.time_us)
            since_us = None
        elif not has_stock and event.delta < 0 and event.entry.role in (SOLD, TRANSFERRED):
            yield Span(event.time_us, event.time_us)
    if since_us is not None:
        yield Span(since_us, FOREVER_US)
