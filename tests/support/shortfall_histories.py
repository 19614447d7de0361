"""Random commands, each of which goes both to a store and to the model in `signed_stock`.

The model predicts every rejection. It leaves out the undoing of a count across a plain
`set_on_hand`, which the servers may reject as uncertain.
"""

from dataclasses import dataclass, field
from functools import partial
from itertools import product
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest

from distinv import CountBelowCommitted, InsufficientStock, InventoryStore, calls
from distinv.config import SECOND
from distinv.model import datetime_of
from support.files.reports import report_of
from support.overwrites import send_overwrite
from support.signed_stock import Event, Figure, Move, Order, Paperwork, SignedLevel


class Key(NamedTuple):
    sku: str
    location: str


SKUS = "MUG", "TEA"
KEYS = [Key(sku, location) for sku, location in product(SKUS, ("main", "shop"))]
IMPORT_COLUMNS = {"receive": "received", "adjust": "adjusted", "orders": "sold"}


@dataclass(eq=False)
class Booking:
    """A command or an import, with its event at each level."""

    result: object
    seq: int
    events: dict[Key, Event]
    changed_shortfalls: list[Key]
    taken_back: dict[Key, int] = field(default_factory=dict)


class History:
    def __init__(self, seed: int, folder: Path) -> None:
        self.random = Random(seed)
        self.file = folder / "file.csv"
        self.now = 1_800_000_000 * SECOND
        self.store = InventoryStore(clock=lambda: self.now)
        self.store.execute([calls.put_location("shop"), *map(calls.put_item, SKUS)])
        self.now += 3_600 * SECOND
        self.levels = {key: SignedLevel() for key in KEYS}
        self.stocktakes: dict[int, dict[Key, Figure]] = {}
        self._sales: list[Booking] = []
        self._movements: list[Booking] = []
        self._counts: list[Booking] = []
        self._imports: list[Booking] = []

    def wait(self) -> None:
        self.now += self.random.choice([1, 30, 100, 250]) * SECOND
        for level in self.levels.values():
            level.orders = [order for order in level.orders if self._is_open(order)]

    def _is_open(self, order: Order) -> bool:
        return order.deadline is None or order.deadline > self.now

    def act(self) -> None:
        weights = {
            self.sell: 9,
            self.deliver: 4,
            self.deliver_and_sell: 1,
            self.transfer: 2,
            self.adjust: 2,
            self.reserve: 5,
            self.release: 1,
            self.fulfill: 2,
            self.take_back: 2,
            self.correct: 3,
            self.overwrite: 1,
            self.count: 2,
            self.record_stocktake: 1,
            self.apply_stocktake: 1,
            self.undo_count: 2,
            self.import_row: 3,
            self.undo_import: 2,
        }
        (action,) = self.random.choices(list(weights), list(weights.values()))
        (key,) = self.random.choices(KEYS, [4, 2, 1, 1])  # A busy level has more interactions.
        action(key, self.random.randint(1, 5))

    # --- shared steps -------------------------------------------------------------------------

    def _chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def _time(self, *, is_exact: bool) -> int:
        """Draw a time. A request's time counts only if it is at least five minutes old."""
        if self._chance(0.4):
            return self.now
        if is_exact and self._chance(0.5):
            return self.now - self.random.randrange(1, 300 * SECOND)
        return self.now - self.random.randrange(301 * SECOND, 2_000 * SECOND)

    def _with_neighbors(self, key: Key) -> list[Key]:
        return [Key(sku, key.location) for sku in SKUS if sku == key.sku or self._chance(0.3)]

    def _recent(self, bookings: list[Booking]) -> Booking:
        return self.random.choice(bookings[-4:])

    def _after(self, key: Key, event: Event) -> SignedLevel:
        if isinstance(event, Figure):
            event.entered = self.now
            return self.levels[key].changed([event])
        event.entered = event.entered or self.now
        return self.levels[key].changed([event, Paperwork(self.now, event)])

    def _has_stock(self, key: Key, after: SignedLevel, *, is_sale: bool = False) -> bool:
        needed = after.held + after.waiting if is_sale else after.held
        return after.stock >= min(needed, self.levels[key].stock)

    def _may_correct(self, mistake: Booking, key: Key, after: SignedLevel) -> bool:
        if self.levels[key].shortfall or key in mistake.changed_shortfalls:
            return True
        return self._has_stock(key, after)

    def _may_count(self, key: Key, count: Figure) -> bool:
        level = self.levels[key]
        if level.figures_after(count.time):
            return True
        if level.shortfall and count.quantity >= level.held:
            return True
        return self._after(key, count).stock >= level.held

    def _book(self, send, events: dict[Key, Event], *, is_allowed: bool = True) -> Booking | None:
        if not is_allowed:
            with pytest.raises((InsufficientStock, CountBelowCommitted)):
                send()
            return None
        booking = Booking(send(), self.store.seq, events, [])
        for key, event in events.items():
            after = self._after(key, event)
            if after.shortfall != self.levels[key].shortfall:
                booking.changed_shortfalls.append(key)
            self.levels[key] = after
        return booking

    # --- movements ----------------------------------------------------------------------------

    def sell(self, key: Key, units: int) -> None:
        if self._chance(0.3):
            key = self._most_ordered()
        happened = self._chance(0.8)
        time = self._time(is_exact=happened)
        options = {"occurred_at": datetime_of(time), "happened": happened}
        if self._chance(0.1):
            options["late"] = "apply"
            time = self.now
        sale = Move(time, "sold", -units)
        keys = self._with_neighbors(key)
        method = self.random.choice([self.store.purchase, self.store.ship])
        send = partial(method, {sku: units for sku, _ in keys}, location=key.location, **options)
        has_stock = all(self._has_stock(key, self._after(key, sale), is_sale=True) for key in keys)
        if booking := self._book(send, dict.fromkeys(keys, sale), is_allowed=happened or has_stock):
            self._sales.append(booking)
            self._movements.append(booking)

    def deliver(self, key: Key, units: int) -> None:
        happened = self._chance(0.5)
        delivery = Move(self._time(is_exact=happened), "received", 2 * units)
        options = {"occurred_at": datetime_of(delivery.time), "happened": happened}
        send = partial(self.store.receive, {key.sku: 2 * units}, location=key.location, **options)
        self._movements.append(self._book(send, {key: delivery}))

    def deliver_and_sell(self, key: Key, units: int) -> None:
        happened = self._chance(0.5)
        delivery = Move(self.now, "received", 3)
        both = [
            calls.receive({key.sku: 3}, location=key.location),
            calls.purchase({key.sku: units}, location=key.location, happened=happened),
        ]
        has_stock = self._after(key, delivery).quantities().available >= units
        send = partial(self.store.execute, both)
        if self._book(send, {key: delivery}, is_allowed=happened or has_stock):
            self.levels[key] = self._after(key, Move(self.now, "sold", -units))

    def transfer(self, key: Key, units: int) -> None:
        source = Key(key.sku, "shop" if key.location == "main" else "main")
        happened = self._chance(0.6)
        time = self._time(is_exact=happened)
        events = {source: Move(time, "transferred", -units), key: Move(time, "transferred", units)}
        ends = source.location, key.location
        options = {"occurred_at": datetime_of(time), "happened": happened}
        send = partial(self.store.transfer, {key.sku: units}, *ends, **options)
        has_stock = self._has_stock(source, self._after(source, events[source]))
        if booking := self._book(send, events, is_allowed=happened or has_stock):
            self._movements.append(booking)

    def adjust(self, key: Key, units: int) -> None:
        happened = self._chance(0.6)
        delta = units if self._chance(0.3) else -units
        change = Move(self._time(is_exact=happened), "adjusted", delta)
        options = {"occurred_at": datetime_of(change.time), "happened": happened}
        send = partial(self.store.adjust, key.sku, delta, location=key.location, **options)
        has_stock = self._has_stock(key, self._after(key, change))
        if booking := self._book(send, {key: change}, is_allowed=happened or has_stock):
            self._movements.append(booking)

    # --- reservations -------------------------------------------------------------------------

    def reserve(self, key: Key, units: int) -> None:
        if self._chance(0.7):  # Most levels are sold out.
            key = max(KEYS, key=lambda key: self.levels[key].quantities().available)
        level = self.levels[key]
        available = level.quantities().available
        order = Order(0, min(units, available) or units, self._chance(0.15), deadline=None)
        if order.is_waiting:
            method = self.store.backorder
        elif self._chance(0.3):
            method = partial(self.store.reserve, commit=True)
        else:
            ttl = self.random.randint(200, 1_500)
            order.deadline = self.now + ttl * SECOND
            method = partial(self.store.reserve, ttl=ttl)
        send = partial(method, {key.sku: order.units}, location=key.location)
        if booking := self._book(send, {}, is_allowed=order.is_waiting or available > 0):
            order.id = booking.result.id
            level.orders.append(order)

    def _most_ordered(self) -> Key:
        return max(KEYS, key=lambda key: len(self.levels[key].orders))

    def release(self, *_) -> None:
        key = self._most_ordered()
        if orders := self.levels[key].orders:
            self.store.release(orders.pop(0).id)

    def fulfill(self, *_) -> None:
        key = self._most_ordered()
        if not self.levels[key].orders:
            return
        order = self.random.choice(self.levels[key].orders)
        happened = self._chance(0.6)
        sale = Move(self._time(is_exact=happened), "sold", -order.units)
        options = {"occurred_at": datetime_of(sale.time), "happened": happened}
        send = partial(self.store.fulfill, order.id, **options)
        has_stock = not order.is_waiting or self._has_stock(key, self._after(key, sale))
        if booking := self._book(send, {key: sale}, is_allowed=happened or has_stock):
            self.levels[key].orders.remove(order)
            self._sales.append(booking)

    # --- reversals ----------------------------------------------------------------------------

    def take_back(self, other: Key, units: int) -> None:
        """Correct a part of a sale, or return it to either location."""
        if not self._sales:
            return
        booking = self._recent(self._sales)
        key, sale = self.random.choice(list(booking.events.items()))
        taken_before = booking.taken_back.get(key, 0)
        units = min(units, -sale.units - taken_before)
        if not units:
            return
        booking.taken_back[key] = taken_before + units
        happened = self._chance(0.5)
        send = partial(self.store.reverse, booking.seq, {key.sku: units}, happened=happened)
        if self._chance(0.3):
            self._book(
                partial(send, reason="correction"),
                {key: Move(sale.time, "sold", units, sale.entered)},
            )
            return
        back = Move(self._time(is_exact=happened), "returned", units)
        send = partial(send, location=other.location, occurred_at=datetime_of(back.time))
        self._book(send, {Key(key.sku, other.location): back})

    def correct(self, *_) -> None:
        """Correct a whole movement, which may itself be a correction."""
        untouched = [booking for booking in self._movements if not booking.taken_back]
        if not untouched:
            return
        mistake = self._recent(untouched)
        events = {}
        for key, move in mistake.events.items():
            events[key] = Move(move.time, move.column, -move.units, move.entered)
        send = partial(self.store.reverse, mistake.seq, reason="correction")
        verdicts = [
            self._may_correct(mistake, key, self._after(key, events[key])) for key in events
        ]
        if booking := self._book(send, events, is_allowed=all(verdicts)):
            mistake.taken_back = {key: abs(move.units) for key, move in events.items()}
            self._movements.append(booking)

    # --- counts -------------------------------------------------------------------------------

    def overwrite(self, key: Key, units: int) -> None:
        figure = Figure(self.now, units - 1, is_count=False)
        is_allowed = figure.quantity >= self.levels[key].held
        self._book(self._setting(key, figure), {key: figure}, is_allowed=is_allowed)

    def _setting(self, key: Key, figure: Figure, **options):
        options |= {"location": key.location}
        return partial(send_overwrite, self.store, key.sku, figure.quantity, **options)

    def _new_count(self) -> Figure:
        quantity = self.random.choice([0, 0, 2, 5, 9])
        return Figure(self._time(is_exact=True), quantity, is_count=True)

    def count(self, key: Key, _: int) -> None:
        count = self._new_count()
        send = self._setting(key, count, reason="count", occurred_at=datetime_of(count.time))
        if booking := self._book(send, {key: count}, is_allowed=self._may_count(key, count)):
            self._counts.append(booking)

    def record_stocktake(self, key: Key, _: int) -> None:
        keys = [each for each in self._with_neighbors(key) if not self._is_being_counted(each)]
        if not keys:
            return
        number = self.store.open_count(location=key.location).id
        self.stocktakes[number] = {key: self._new_count() for key in keys}
        for (sku, _), count in self.stocktakes[number].items():
            time = datetime_of(count.time)
            if self._chance(0.7):
                self.store.record_count(number, {sku: count.quantity}, occurred_at=time)
                continue
            self.file.write_text(f"sku,on_hand\n{sku},{count.quantity}\n")
            report = self.store.import_file(self.file, kind="count", count=number, occurred_at=time)
            assert report.applied == 1

    def _is_being_counted(self, key: Key) -> bool:
        """Return whether an open stocktake has a line that no later figure has superseded."""
        lines = [counts[key] for counts in self.stocktakes.values() if key in counts]
        return any(not self.levels[key].figures_after(line.time) for line in lines)

    def apply_stocktake(self, *_) -> None:
        if not self.stocktakes:
            return
        number, counts = self.random.choice(list(self.stocktakes.items()))
        is_allowed = all(self._may_count(key, count) for key, count in counts.items())
        send = partial(self.store.apply_count, number)
        if booking := self._book(send, counts, is_allowed=is_allowed):
            del self.stocktakes[number]
            self._counts.append(booking)

    def undo_count(self, *_) -> None:
        if not self._counts:
            return
        mistake = self._recent(self._counts)
        if any(self._is_behind_plain_set(key, count) for key, count in mistake.events.items()):
            return
        after = {}
        for key, count in mistake.events.items():
            after[key] = self.levels[key].changed(removed=[count])
        is_allowed = all(self._may_correct(mistake, key, level) for key, level in after.items())
        if self._book(partial(self.store.reverse, mistake.seq), {}, is_allowed=is_allowed):
            self.levels |= after
            self._counts.remove(mistake)

    def _is_behind_plain_set(self, key: Key, count: Figure) -> bool:
        """Return whether a plain set follows this count or a later one, or has absorbed since."""
        level = self.levels[key]
        since = [figure for figure in level.figures_after(0) if figure.entered >= count.entered]
        if any(level.is_set_after(figure.time) for figure in since):
            return True
        return level.has_absorbed(since=count.entered)

    # --- imports ------------------------------------------------------------------------------

    def import_row(self, key: Key, units: int) -> None:
        kind = self.random.choice(["set", *IMPORT_COLUMNS])
        level = self.levels[key]
        if kind == "set":
            units -= 1
            event = Figure(self.now, units, is_count=True)
            is_allowed = units >= level.held
        else:
            if kind == "adjust" and self._chance(0.5):
                units = -units
            event = Move(self.now, IMPORT_COLUMNS[kind], -units if kind == "orders" else units)
            is_allowed = self._has_stock(key, self._after(key, event), is_sale=kind == "orders")
        amount = "on_hand" if kind == "set" else "quantity"
        name = f"file-{self.now}"
        row = f"{key.sku},{key.location},{units},{name}"
        self.file.write_text(f"sku,location,{amount},reference\n{row}\n")
        seq = self.store.seq
        answers = {"shortfalls": "clear"} if kind == "set" else {}
        report = report_of(
            self.store.import_file,
            self.file,
            kind=kind,
            import_id=name,
            occurred_at="now",
            **answers,
        )
        assert report.applied == is_allowed
        if not is_allowed:
            assert self.store.seq == seq, "the preview has missed a shortage"
            return
        booking = self._book(lambda: report, {key: event})
        previewed = [(change.before, change.after) for change in report.largest_changes]
        if self.levels[key].stock == level.stock:
            assert not previewed
            return
        assert previewed == [(level.stock, self.levels[key].stock)]
        self._imports.append(booking)

    def undo_import(self, *_) -> None:
        if not self._imports:
            return
        booking = self._recent(self._imports)
        self._imports.remove(booking)
        ((key, event),) = booking.events.items()
        level = self.levels[key]
        if not self._is_undo_modelled(level, event):
            return
        (change,) = booking.result.largest_changes
        wanted = change.before - change.after
        if isinstance(event, Figure):
            after = level.changed(removed=[event])
        else:
            after = self._after(key, Move(event.time, event.column, wanted, event.entered))
        remaining = 0
        if not self._may_correct(booking, key, after):
            possible = level.held - level.stock
            # If the late sales in a count lack stock, the unit that would withdraw it stays.
            possible = max(possible, min(wanted + 1, 0))
            remaining = wanted - possible
            after = self._partly_undone(key, event, possible)
        # A dry run does not know the corrections that a plain set has absorbed.
        releases = isinstance(event, Figure) and level.has_absorbed(since=event.entered)
        for dry_run in [False] if releases else [True, False]:
            report = self.store.undo_import(booking.result.import_id, dry_run=dry_run)
            assert sum(line.quantity for line in report.changes) == after.stock - level.stock
            assert sum(rest.quantity for rest in report.remaining) == remaining
        self.levels[key] = after

    def _is_undo_modelled(self, level: SignedLevel, event: Event) -> bool:
        """An undo keeps what a plain set has replaced, and also orders that a count contains."""
        if isinstance(event, Figure) or event.column == "sold":
            return all(figure.entered <= event.time for figure in level.figures_after(0))
        return not level.is_set_after(event.time)

    def _partly_undone(self, key: Key, event: Event, units: int) -> SignedLevel:
        if isinstance(event, Move):
            return self._after(key, Move(event.time, event.column, units, event.entered))
        lower = Figure(event.time, event.quantity + units, is_count=True, entered=event.entered)
        return self.levels[key].changed([lower], [event])
