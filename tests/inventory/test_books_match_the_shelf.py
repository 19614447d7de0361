"""Random histories of a physical shelf, whose books must end at the shelf's figure.

The shelf knows nothing of the inventory's rules. Goods move on it, and clerks book each movement at
once, late, or never (a theft). They also book movements that never happened, and reverse them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import product
from random import Random
from typing import Any

import pytest
from inventory_kit import Clock
from sweeps import sweep

from distinv import InventoryStore, Line
from distinv.model import datetime_of

SKUS, LOCATIONS = ("A", "B"), ("main", "back")
LEVELS = list(product(SKUS, LOCATIONS))
PLENTY = 1_000
"""Opening stock. It is large enough that no entry is rejected for lack of stock."""
STEP_US = 6 * 60 * 1_000_000
Key = tuple[str, str]


class Shop:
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
        """Book a real movement, either now or later."""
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
        order = self.store.reserve({key[0]: 2 * quantity}, location=key[1], ttl=1e6, commit=commit)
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
            self.paperwork.append(partial(self.store.reverse, seq))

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

    def spot_check(self, key: Key, quantity: int) -> None:
        self.store.set_on_hand(key[0], self.shelf[key], location=key[1], force=True, reason="count")
        self.noticed(key, self.clock.now_us)

    def record(self, key: Key, quantity: int) -> None:
        sku, location = key
        here = [number for number, count in self.counts.items() if count[0] == location]
        number = self.random.choice([*here, None]) or self.store.open_count(location=location).id
        self.store.record_count(number, {sku: self.shelf[key]})
        self.counts.setdefault(number, (location, {}))[1][sku] = self.clock.now_us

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
            {self.record: 5, self.apply: 2, self.do_paperwork: 3, self.steal: 2, self.sell: 2}
        )
        actions.update([self.deliver, self.take_back, self.write_off, self.transfer, self.reserve])
        actions.update([self.ship_half_an_order, self.cancel_half_an_order])
        actions.update([self.make_a_mistake, self.make_a_mistake, self.spot_check])
        choices = list(actions.elements())
        while steps > 0 or self.paperwork or self.counts:
            self.clock.now_us += STEP_US
            action = self.random.choice(choices if steps > 0 else [self.apply, self.do_paperwork])
            action(self.random.choice(LEVELS), self.random.randint(1, 9))
            steps -= 1


@pytest.mark.parametrize("seed", sweep(range(1_000), default=30))
def test_books_end_at_the_shelf_plus_the_thefts_that_no_count_has_seen(seed: int) -> None:
    clock = Clock()
    with InventoryStore(clock=clock) as store:
        shop = Shop(seed, store, clock)
        shop.run(80)
        assert {key: store.level(*key).on_hand for key in LEVELS} == {
            key: shop.shelf[key] + sum(quantity for _, quantity in shop.unnoticed[key])
            for key in LEVELS
        }
        assert store.machine.problems() == []
