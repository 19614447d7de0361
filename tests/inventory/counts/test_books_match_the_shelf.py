"""Random histories of a physical shelf, whose books must end at the shelf's figure.

The shelf knows nothing of the inventory's rules. Goods move on it, and clerks book each movement at
once, late, or never (a theft). They count on a screen or on paper. They also book movements,
returns and counts that are wrong, and reverse them. The paperwork is entered in random order.

Any rejected call fails the test. For a campaign, run this file with a first seed and a number.
"""

import sys
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import product
from random import Random
from typing import Any

import pytest
from support.inventory.inventory_kit import DAY_US, Clock
from support.sweeps import sweep

from distinv import DistinvError, InventoryStore, Line, calls
from distinv.model import datetime_of

SKUS, LOCATIONS = ("A", "B"), ("main", "back")
LEVELS = list(product(SKUS, LOCATIONS))
PLENTY = 1_000
"""Opening stock. It is large enough that no entry is rejected for lack of stock."""
STEP_US = 6 * 60 * 1_000_000
Key = tuple[str, str]


class ShelfSimulation:
    def __init__(self, seed: int, store: InventoryStore, clock: Clock) -> None:
        self.random, self.store, self.clock = Random(seed), store, clock
        self.shelf = dict.fromkeys(LEVELS, PLENTY)
        self.unnoticed: dict[Key, list[tuple[int, int]]] = {key: [] for key in LEVELS}
        """The thefts that no applied count has seen, as (time, quantity)."""
        self.paperwork: list[Callable[[], object]] = []
        self.counts: dict[int, tuple[str, dict[str, int]]] = {}
        """The open stocktakes, with their location and the time at which each SKU was counted."""
        self.orders: list[tuple[int, Key, int]] = []
        self.sales: list[tuple[int, Key]] = []
        store.put_location("back")
        for sku in SKUS:
            store.put_item(sku)
        store.receive([Line(sku, PLENTY, location) for sku, location in LEVELS])

    def book(self, command: Callable[..., object], *arguments: Any, **options: Any) -> None:
        """Enter a movement or a count, either now or later."""
        entry = partial(command, *arguments, **options)
        if self.random.random() < 0.5:
            entry()
        else:
            self.paperwork.append(partial(entry, occurred_at=datetime_of(self.clock.now_us)))

    def noticed(self, key: Key, time_us: int) -> None:
        self.unnoticed[key] = [theft for theft in self.unnoticed[key] if theft[0] > time_us]

    def steal(self, key: Key, quantity: int) -> None:
        self.shelf[key] -= quantity
        self.unnoticed[key].append((self.clock.now_us, quantity))

    def deliver(self, key: Key, quantity: int) -> None:
        self.shelf[key] += quantity
        self.book(self.store.receive, {key[0]: quantity}, location=key[1])

    def sell(self, key: Key, quantity: int) -> None:
        def purchase(**options: Any) -> None:
            receipt = self.store.purchase({key[0]: quantity}, location=key[1], **options)
            self.sales.append((receipt.seq, key))

        self.shelf[key] -= quantity
        self.book(purchase)

    def take_back(self, key: Key, quantity: int) -> None:
        if self.sales:
            seq, (sku, _) = self.sales.pop()
            self.shelf[sku, key[1]] += 1
            self.book(self.store.reverse, seq, {sku: 1}, location=key[1])

    def exchange(self, key: Key, quantity: int) -> None:
        def enter(**options: Any) -> None:
            back = calls.reverse(seq, {old[0]: 1}, **options)
            out = calls.ship({key[0]: 1}, location=key[1], **options)
            self.sales.append((self.store.execute([back, out]).seq, key))

        if self.sales:
            seq, old = self.sales.pop()
            self.shelf[old] += 1
            self.shelf[key] -= 1
            self.book(enter)

    def take_back_by_mistake(self, key: Key, quantity: int) -> None:
        def enter(**options: Any) -> None:
            how = self.random.choice([{}, {"restock": False}, {"location": key[1]}])
            receipt = self.store.reverse(sale[0], {sale[1][0]: 1}, **how, **options)
            self.paperwork.append(partial(correct, receipt.seq))

        def correct(seq: int) -> None:
            self.store.reverse(seq)
            self.sales.append(sale)

        if self.sales:
            sale = self.sales.pop()
            self.book(enter)

    def write_off(self, key: Key, quantity: int) -> None:
        self.shelf[key] -= quantity
        self.book(self.store.adjust, key[0], -quantity, location=key[1])

    def transfer(self, key: Key, quantity: int) -> None:
        sku, source = key
        (destination,) = set(LOCATIONS) - {source}
        self.shelf[key] -= quantity
        self.shelf[sku, destination] += quantity
        self.book(self.store.transfer, {sku: quantity}, source, destination)

    def reserve(self, key: Key, quantity: int) -> None:
        commit = self.random.random() < 0.5
        order = self.store.reserve({key[0]: 2 * quantity}, location=key[1], ttl=2e6, commit=commit)
        self.orders += [(order.id, key, quantity)] * 2

    def ship_half_an_order(self, *_: object) -> None:
        if self.orders:
            order, key, quantity = self.orders.pop(self.random.randrange(len(self.orders)))
            self.shelf[key] -= quantity
            self.book(self.store.fulfill, order, {key[0]: quantity})

    def cancel_half_an_order(self, *_: object) -> None:
        if self.orders:
            order, key, quantity = self.orders.pop()
            self.store.release(order, {key[0]: quantity})

    def make_a_mistake(self, key: Key, quantity: int) -> None:
        def enter(**options: Any) -> None:
            seq = command({key[0]: quantity}, **options).seq
            self.paperwork.append(partial(self.store.reverse, seq, reason="correction"))

        command = self.random.choice(
            [
                partial(self.store.receive, location=key[1]),
                partial(self.store.purchase, location=key[1]),
                partial(self.store.transfer, source="main", destination="back"),
            ]
        )
        self.book(enter)

    def do_paperwork(self, *_: object) -> None:
        if self.paperwork:
            self.paperwork.pop(self.random.randrange(len(self.paperwork)))()

    def record_line(self, number: int, key: Key, quantity: int, **options: Any) -> None:
        """Record a line. If another open stocktake has the item, wait until that is allowed."""
        sku, location = key
        others = [count for other, count in self.counts.items() if other != number]
        if any(place == location and sku in times for place, times in others):
            self.clock.now_us += DAY_US
        self.store.record_count(number, {sku: quantity}, **options)

    def count(self, key: Key, quantity: int, **options: Any) -> int:
        """Enter a count in either way, and return the seq at which it was applied."""
        sku, location = key
        if self.random.random() < 0.5:
            options |= {"location": location, "force": True, "reason": "count"}
            return self.store.set_on_hand(sku, quantity, **options).seq
        stocktake = self.store.open_count(location=location)
        self.record_line(stocktake.id, key, quantity, **options)
        return self.store.apply_count(stocktake).seq

    def spot_check(self, key: Key, quantity: int) -> None:
        self.book(self.count, key, self.shelf[key])
        self.noticed(key, self.clock.now_us)

    def reverse_later(self, seq: int, times: int) -> None:
        """Reverse a command, then that reversal, and so on."""
        if times:
            correct = partial(self.store.reverse, seq, reason="correction")
            self.paperwork.append(lambda: self.reverse_later(correct().seq, times - 1))

    def miscount(self, key: Key, quantity: int) -> None:
        wrong, times = self.shelf[key] + quantity - 5, self.random.choice([1, 1, 1, 3])
        self.book(lambda **options: self.reverse_later(self.count(key, wrong, **options), times))

    def doubt_a_count(self, key: Key, quantity: int) -> None:
        right = self.shelf[key]
        self.book(lambda **options: self.reverse_later(self.count(key, right, **options), 2))
        self.noticed(key, self.clock.now_us)

    def record(self, key: Key, quantity: int) -> None:
        (sku, location), counted, time_us = key, self.shelf[key], self.clock.now_us

        def enter(**options: Any) -> None:
            here = [number for number, count in self.counts.items() if count[0] == location]
            number = self.random.choice([*here, 0]) or self.store.open_count(location=location).id
            self.record_line(number, key, counted, **options)
            self.counts.setdefault(number, (location, {}))[1][sku] = time_us

        self.book(enter)

    def apply(self, *_: object) -> None:
        if self.counts:
            number = self.random.choice(list(self.counts))
            location, times = self.counts.pop(number)
            if self.random.random() < 0.1:
                self.store.discard_count(number)
                return
            self.store.apply_count(number)
            for sku, time_us in times.items():
                self.noticed((sku, location), time_us)

    def run(self, steps: int) -> None:
        actions = Counter(
            {self.record: 3, self.apply: 2, self.do_paperwork: 7, self.steal: 2, self.sell: 2}
        )
        actions.update([self.deliver, self.take_back, self.write_off, self.transfer, self.reserve])
        actions.update([self.ship_half_an_order, self.cancel_half_an_order])
        actions.update([self.make_a_mistake, self.make_a_mistake, self.spot_check])
        actions.update([self.exchange, self.take_back_by_mistake, self.doubt_a_count])
        actions.update([self.miscount, self.miscount])
        choices = list(actions.elements())
        while steps > 0 or self.paperwork or self.counts:
            self.clock.now_us += STEP_US
            action = self.random.choice(choices if steps > 0 else [self.apply, self.do_paperwork])
            action(self.random.choice(LEVELS), self.random.randint(1, 9))
            steps -= 1


@pytest.mark.parametrize("seed", sweep(range(400), default=15))
def test_books_end_at_the_shelf_plus_the_thefts_that_no_count_has_seen(seed: int) -> None:
    clock = Clock()
    with InventoryStore(clock=clock) as store:
        shop = ShelfSimulation(seed, store, clock)
        shop.run(shop.random.choice([20, 40, 80]))  # A late count would hide earlier faults.
        assert {key: store.level(*key).on_hand for key in LEVELS} == {
            key: shop.shelf[key] + sum(quantity for _, quantity in shop.unnoticed[key])
            for key in LEVELS
        }
        assert store.machine.problems() == []


if __name__ == "__main__":
    first, histories = map(int, sys.argv[1:])
    results: Counter[str] = Counter()
    for each in range(first, first + histories):
        try:
            test_books_end_at_the_shelf_plus_the_thefts_that_no_count_has_seen(each)
            results["right"] += 1
        except AssertionError:
            results["wrong"] += 1
        except DistinvError as error:
            results[f"rejected with {error.code}"] += 1
    print(dict(results))
    sys.exit(results["right"] != histories)
