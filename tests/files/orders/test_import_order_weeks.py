"""Import a shop's orders with default options, while staff count everything that they see.

An owner answers each question truthfully. After each import, the books must show the shelf and the
orders that wait. A *stop* is an import that asks anything.

Set DISTINV_ORDER_WEEKS to run that many fresh weeks of each export, and DISTINV_ORDER_SEED to
repeat them. With `-s`, each export prints a summary.
"""

import os
from collections import Counter
from collections.abc import Callable
from datetime import datetime
from heapq import heappop, heappush
from itertools import count
from math import ceil
from pathlib import Path
from random import Random, randrange

import pytest
from attrs import evolve, frozen
from support.files.order_exports import EXPORTS, Export, Order
from support.files.owner import Facts, Goods, OrderFacts, Owner
from support.files.paperwork import DAY, HOUR, MINUTE, at, table
from support.sweeps import sweep

from distinv import InventoryStore

FRESH_WEEKS = int(os.environ.get("DISTINV_ORDER_WEEKS", "0"))
STOPS_PER_WEEK_MAX = 1.5
SECOND = MINUTE / 60


@frozen(kw_only=True)
class Habits:
    """The size of a shop, and the share of its orders that meet each fate."""

    weeks: int
    items: int
    orders_per_day: int
    counts_per_week: int
    exported_days: int
    cancelled: float
    """The share that is cancelled before it leaves."""
    split: float
    """The share of orders with two lines that leave in two parcels."""
    shortened: float
    """The share of orders with two lines that lose one."""
    returned: float
    lost: float
    """The share that is cancelled after it has left, and never comes back."""
    keeps_lost_shipped: bool = False
    """Whether a lost parcel keeps its status, in an export that has only one."""
    refused: float = 0
    """The share that is cancelled after it has left, and comes back."""
    put_back_by_hand: float = 0
    """The share of the returns that staff book by hand, although an export will show them."""
    imports_late: float = 0
    """The share of every second day's imports that the owner leaves out."""


ORDINARY = Habits(
    weeks=5,
    items=40,
    orders_per_day=12,
    counts_per_week=1,
    exported_days=14,
    cancelled=0.06,
    split=0.1,
    shortened=0.04,
    returned=0.03,
    lost=0.01,
    keeps_lost_shipped=True,
)
EVENTFUL = Habits(
    weeks=3,
    items=8,
    orders_per_day=3,
    counts_per_week=3,
    exported_days=17,
    cancelled=0.15,
    split=0.3,
    shortened=0.2,
    returned=0.2,
    lost=0.1,
    refused=0.1,
    put_back_by_hand=0.3,
    imports_late=0.5,
)
"""A small shop in which rare events meet often. It has more stops."""


class Shop:
    def __init__(self, seed: int, export: Export, habits: Habits, folder: Path) -> None:
        self.random = Random(seed)
        self.export = export
        self.habits = habits
        self.path = folder / "orders.csv"
        self.now = at(0)
        self.store = InventoryStore(clock=lambda: round(self.now.timestamp() * 10**6))
        self.owner = Owner(self.store, self._count)
        self.log = self.owner.log
        self.skus = [f"ITEM-{number:02}" for number in range(habits.items)]
        self.shelf = Counter({sku: self.random.randint(8, 25) for sku in self.skus})
        self.orders: list[Order] = []
        self.faults: list[str] = []
        self.stops: list[str] = []
        """The kinds of question at each stop."""
        self._broken = Counter()
        """The units that have broken since the last count, which the books cannot know."""
        self._errors = dict.fromkeys(self.skus, (0, 0))
        self._events = []
        self._event_numbers = count()

    def run(self) -> None:
        for week in range(self.habits.weeks):
            self._plan_week(range(7 * week, 7 * week + 7))
        with self.store:
            for sku in self.skus:
                self.store.put_item(sku)
            self.store.receive(self.shelf)
            while self._events and self._events[0][0] < at(7 * self.habits.weeks):
                time, _, action, arguments = heappop(self._events)
                # Some exports have no seconds, so each event gets a minute of its own.
                self.now = max(time, self.now + MINUTE)
                action(*arguments)

    def _plan(self, time: datetime, action: Callable[..., None], *arguments: object) -> None:
        heappush(self._events, (time, next(self._event_numbers), action, arguments))

    def _during(self, day: datetime, opening: int = 8, closing: int = 19) -> datetime:
        seconds = self.random.randrange((closing - opening) * 3600)
        return day.replace(hour=0, minute=0, second=0) + opening * HOUR + seconds * SECOND

    def _plan_week(self, days: range) -> None:
        random = self.random
        for day in random.sample(days, self.habits.counts_per_week):
            skus = random.sample(self.skus, len(self.skus) // 2)
            self._plan(self._during(at(day)), self._count, skus)
        self._plan(self._during(at(random.choice(days))), self._deliver)
        for day in days:
            if day % 2 or random.random() >= self.habits.imports_late:
                self._plan(self._during(at(day)), self._import)
            for _ in range(self.habits.orders_per_day):
                self._plan(self._during(at(day), 1, 24), self._take_order)
            for _ in range(len(self.skus) // 8):
                self._plan(self._during(at(day)), self._sell_at_counter)
            if random.random() < 0.4:
                self._plan(self._during(at(day)), self._break_one)

    def _note(self, text: str) -> None:
        self.log.append(f"{self.now:%F %T} {text}")

    # --- the shelf ------------------------------------------------------------------------------

    def _waiting(self) -> Counter[str]:
        return sum([order.waiting() for order in self.orders], Counter())

    def _take_spare_unit(self) -> str | None:
        sku = self.random.choice(self.skus)
        if self.shelf[sku] <= self._waiting()[sku]:
            return None
        self.shelf[sku] -= 1
        return sku

    def _sell_at_counter(self) -> None:
        if sku := self._take_spare_unit():
            self.store.ship({sku: 1}, happened=True)

    def _break_one(self) -> None:
        if sku := self._take_spare_unit():
            self._broken[sku] += 1

    def _deliver(self) -> None:
        if lines := {sku: 15 for sku in self.skus if self.shelf[sku] < 12}:
            self._note(f"delivered {lines}")
            self.shelf.update(lines)
            self.store.receive(lines)

    def _count(self, skus: list[str]) -> None:
        figures = {sku: self.shelf[sku] for sku in sorted(skus)}
        self._note(f"counted {figures}")
        stocktake = self.store.open_count()
        self.store.record_count(stocktake, figures)
        self.store.apply_count(stocktake)
        for sku in skus:
            self._broken[sku] = 0
        self.now += SECOND

    # --- orders ---------------------------------------------------------------------------------

    def _take_order(self) -> None:
        random = self.random
        skus = random.sample(self.skus, random.choice((1, 1, 2)))
        lines = {sku: random.choice((1, 1, 1, 2, 3)) for sku in skus}
        if not Counter(lines) <= self.shelf - self._waiting():
            return
        order = Order(str(1001 + len(self.orders)), self.now, lines)
        self.orders.append(order)
        self._note(f"order {order.number}: {lines}")
        if self.export.is_till:
            self._ship(order, skus)
        else:
            self._plan_shipping(order)

    def _plan_shipping(self, order: Order) -> None:
        random = self.random
        (days,) = random.choices((0, 1, 2, 3, 9), weights=(25, 45, 18, 9, 3))
        due = self._during(self.now + days * DAY, 9, 17)
        if due <= self.now:
            due += DAY
        if random.random() < self.habits.cancelled:
            self._plan(self.now + (due - self.now) * random.random(), self._cancel, order)
            return
        first, *others = order.lines
        fate = random.random() if others and self.export.shows_parcels else 1
        if fate < self.habits.split:
            self._plan(due, self._ship, order, [first])
            # An import must see the first parcel, because its time is in no file. See Limits.
            self._plan(due + 3 * DAY, self._ship, order, others)
        elif fate < self.habits.split + self.habits.shortened:
            self._plan(due, self._ship_without, order, others)
        else:
            self._plan(due, self._ship, order, list(order.lines))

    def _ship_without(self, order: Order, removed: list[str]) -> None:
        order.removed.update(removed)
        self._ship(order, list(order.waiting()))

    def _ship(self, order: Order, skus: list[str]) -> None:
        self._note(f"order {order.number} ships {skus}")
        for sku in skus:
            self.shelf[sku] -= order.lines[sku]
            order.left[sku] = self.now
        if not order.waiting():
            order.shipped = self.now
            self._plan_aftermath(order)

    def _plan_aftermath(self, order: Order) -> None:
        habits = self.habits
        time = self._during(self.now + self.random.randint(3, 6) * DAY)
        if time - order.created > (habits.exported_days - 3) * DAY:
            return  # The next export may no longer list the order.
        fate = self.random.random()
        if fate < habits.returned:
            self._plan(time, self._return, order)
        elif self.export.is_till:
            return
        elif fate < habits.returned + habits.lost:
            if self.export.shows_parcels or not habits.keeps_lost_shipped:
                self._plan(time, self._cancel, order)
        elif fate < habits.returned + habits.lost + habits.refused:
            self._plan(time, self._refuse, order)

    def _cancel(self, order: Order) -> None:
        self._note(f"order {order.number} is cancelled")
        order.cancelled = self.now
        if not order.shipped and not self.export.shows_cancellations:
            for reservation in self.store.iter_reservations(reference=order.number):
                self.store.release(reservation.id)

    def _return(self, order: Order) -> None:
        order.returned = self.now
        self.shelf.update(order.sent())
        is_hasty = self.random.random() < self.habits.put_back_by_hand
        order.is_put_back_by_hand = is_hasty or not self.export.shows_returns
        self._note(f"order {order.number} is back, by hand: {order.is_put_back_by_hand}")
        if order.is_put_back_by_hand:
            self.store.receive(order.sent(), reason="returned")

    def _refuse(self, order: Order) -> None:
        self._cancel(order)
        self._return(order)

    # --- importing and judging ------------------------------------------------------------------

    def _import(self) -> None:
        export = self.export
        since = self.now - self.habits.exported_days * DAY
        listed = [each for each in self.orders if each.created > since]
        if export.lists_only_new:
            listed = [each for each in listed if not each.is_exported]
        rows = [row for order in listed for row in export.rows_of(order)]
        if not rows:
            return
        new = [order for order in listed if not order.is_exported]
        for order in new:
            order.is_exported = True
        self.path.write_text(table(export.headings.split(","), rows))
        os.utime(self.path, (self.now.timestamp(), self.now.timestamp()))
        self._note("import")
        asked_before = len(self.owner.asked)
        report = self.owner.enter(self.path, self._facts(new), kind="orders")
        assert not report.errors
        if kinds := {question.kind for question in self.owner.asked[asked_before:]}:
            self.stops.append(" and ".join(sorted(kinds)))
        self._judge()

    def _facts(self, new: list[Order]) -> Facts:
        orders = {order.number: self._facts_of(order) for order in self.orders}
        return Facts(
            source="shop",
            goods=[each for order in new if order.shipped for each in orders[order.number].leaving],
            orders=orders,
            lists_returns=self.export.shows_returns and not self.habits.put_back_by_hand,
            true_dates=self.export.true_dates,
            is_month_first=self.export.is_month_first,
            statuses={"paid": "shipped" if self.export.is_till else "waiting", "refund": "return"},
        )

    def _facts_of(self, order: Order) -> OrderFacts:
        def goods(sku: str, time: datetime) -> Goods:
            return Goods((order.number, sku), sku, order.lines[sku], time, time)

        later = self.now + DAY
        return OrderFacts(
            leaving=[goods(sku, order.left.get(sku, later)) for sku in order.lines],
            returning=[goods(sku, order.returned) for sku in order.left if order.returned],
            is_put_back_by_hand=order.is_put_back_by_hand,
        )

    def _judge(self) -> None:
        waiting = self._waiting()
        for sku in self.skus:
            level = self.store.level(sku)
            stock_error = level.on_hand - level.shortfall - self.shelf[sku] - self._broken[sku]
            waiting_error = level.reserved + level.committed + level.waiting - waiting[sku]
            if self.export.lists_only_new:
                # No file says that an order has left, so only the sellable units can be right.
                stock_error -= waiting_error
                waiting_error = 0
            errors = stock_error, waiting_error
            if any(errors) and errors != self._errors[sku]:
                self._note(f"FAULT: {sku} is wrong by {stock_error}, and {waiting_error} waiting")
                self.faults.append(self.log[-1])
            self._errors[sku] = errors


@pytest.mark.parametrize("export", EXPORTS)
@pytest.mark.parametrize("seed", sweep(range(20), default=1))
def test_truthful_answers_give_the_shelf_and_the_waiting_orders(seed, export, tmp_path):
    habits = evolve(EVENTFUL, put_back_by_hand=0) if seed % 2 else EVENTFUL
    shop = Shop(seed, EXPORTS[export], habits, tmp_path)
    try:
        shop.run()
    finally:
        print("\n".join(shop.log))
    assert not shop.faults


@pytest.mark.slow
@pytest.mark.skipif(not FRESH_WEEKS, reason="DISTINV_ORDER_WEEKS is not set")
@pytest.mark.parametrize("export", EXPORTS)
def test_fresh_weeks_have_no_wrong_item_and_few_stops(export, tmp_path):
    first_seed = int(os.environ.get("DISTINV_ORDER_SEED") or randrange(10**6, 10**9))
    seeds = range(first_seed, first_seed + ceil(FRESH_WEEKS / ORDINARY.weeks))
    weeks = len(seeds) * ORDINARY.weeks
    print(f"\n{export}: {weeks} weeks from DISTINV_ORDER_SEED={first_seed}")
    stops = Counter()
    faults = []
    returns = 0
    for seed in seeds:
        shop = Shop(seed, EXPORTS[export], ORDINARY, tmp_path)
        shop.run()
        stops.update(shop.stops)
        faults += [f"seed {seed}, {fault}" for fault in shop.faults]
        returns += sum(order.returned is not None for order in shop.orders)
    print(f"{returns} returns, {len(faults)} wrong items")
    print(f"{stops.total() / weeks:.2f} stops a week: {dict(stops.most_common())}")
    assert not faults
    assert stops.total() <= STOPS_PER_WEEK_MAX * weeks
