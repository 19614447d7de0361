"""Compare the guide "Selling what the books lack" with a model of the shelf."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from documents import DOCS, blocks
from support.sweeps import sweep

from distinv import InventoryStore
from distinv.model import datetime_of

MINUTE_US = 60_000_000
SKUS = ["MUG", "CUP"]


@pytest.fixture(scope="module")
def guide():
    (block,) = [each for each in blocks(DOCS / "use/howto.md") if "def sell_anyway(" in each.text]
    return block.execute()


class Shop:
    """A shelf whose deliveries and sales reach the books late, and some of whose goods never do."""

    def __init__(self, guide, random):
        self.guide = guide
        self.random = random
        self.now_us = 30_000_000 * MINUTE_US
        self.store = InventoryStore(clock=lambda: self.now_us)
        self.shelf = Counter()
        self.sold = Counter()
        self.sale_times = {}
        self.paperwork = []
        self.needs_count = set()

    @property
    def now(self):
        return datetime_of(self.now_us)

    def deliver(self, sku):
        lines = {sku: self.random.randint(1, 6)}
        arrived_at = self.now
        self.shelf.update(lines)
        self.paperwork.append(lambda: self.store.receive(lines, occurred_at=arrived_at))

    def find(self, sku):
        self.shelf[sku] += 2
        self.needs_count.add(sku)

    def sell(self, _):
        basket = +Counter({sku: self.random.randint(0, self.shelf[sku]) for sku in SKUS})
        if not basket:
            return
        self.shelf -= basket
        self.sold += basket
        receipt = f"till:{len(self.sale_times)}"
        self.sale_times[receipt] = self.now

        def upload():
            self.guide["sell_anyway"](self.store, receipt, basket, self.sale_times[receipt])

        if self.random.random() < 0.8:
            upload()
        self.paperwork.append(upload)  # This is a retry, unless the till was offline.

    def count(self, sku):
        self.store.set_on_hand(sku, self.shelf[sku], force=True, reason="count")
        self.needs_count.discard(sku)

    def enter(self, _=None):
        self.now_us += 5 * MINUTE_US  # A younger movement is never late.
        if self.paperwork:
            self.paperwork.pop(self.random.randrange(len(self.paperwork)))()

    def settle(self, _=None):
        self.guide["settle"](self.store, self.sale_times, self.now)


@pytest.mark.parametrize("seed", sweep(range(200), default=20))
def test_till_that_backorders_the_shortfall_ends_with_the_shelf(guide, seed):
    random = Random(seed)
    shop = Shop(guide, random)
    events = [shop.deliver, shop.find, shop.sell, shop.count, shop.enter, shop.settle]
    with shop.store as store:
        for sku in SKUS:
            store.put_item(sku)
        for event in random.choices(events, weights=[4, 1, 5, 2, 2, 4], k=40):
            shop.now_us += random.choice([1, 1, 1, 60]) * MINUTE_US
            event(random.choice(SKUS))
        shop.now_us += 60 * MINUTE_US
        for sku in sorted(shop.needs_count):
            shop.count(sku)
        while shop.paperwork:
            shop.enter()
        shop.settle()

        for level in store.levels(SKUS):
            assert (level.on_hand, level.waiting) == (shop.shelf[level.sku], 0)
            sales = [entry.breakdown.get("sold", 0) for entry in store.iter_ledger(sku=level.sku)]
            assert -sum(sales) == shop.sold[level.sku]
