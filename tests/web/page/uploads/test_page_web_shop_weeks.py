"""Three weeks of a shop with a till and a web shop, whose owner follows docs/use/web-shop.md."""

import html
import re
from collections import Counter
from datetime import UTC, datetime
from random import Random

import pytest
from support.sweeps import sweep
from support.web.asgi_shop import running_page
from support.web.tab import Tab
from support.web.web_shops import Order, Shopify, WooCommerce, send

from distinv.testing import MemoryCluster

pytestmark = [pytest.mark.anyio, pytest.mark.slow, pytest.mark.usefixtures("current_files")]

SKUS = "MUG", "VASE", "PLATE", "00417", "JUG"
FRONT, BACK = "High Street", "back"
ANSWERS = ("at these times", "Only the ticked orders", "stock lacks them", "had subtracted them")
"""Words of the answers that the guide tells the owner to choose."""


@pytest.fixture
def anyio_backend():
    return "asyncio"  # Virtual time would race ahead while an import works in its thread.


class Shop:
    """`free` is the truth: the units at each location that nobody has bought."""

    def __init__(self, client, tab, random, web_shop):
        self.client, self.tab, self.random = client, tab, random
        self.free = Counter({(sku, FRONT): 12 for sku in SKUS})
        on_hand = dict.fromkeys(SKUS, 12)
        is_shopify = web_shop == "Shopify"
        self.web = Shopify(on_hand, {"PLATE": 2}) if is_shopify else WooCommerce(on_hand)
        self.seen = Counter()

    async def upload(self, file, kind):
        tab = self.tab
        await tab.open("/ui/files")
        await tab.form("upload").submit(tab, file, kind=kind, location=FRONT)
        given = {}
        for _ in range(3):  # An answer can lead to another question.
            choices = re.findall(r'name="(answer-\w+)" value="(\w+)">\s*<span>([^<]*)', tab.html)
            answers = {
                field: value
                for field, value, label in reversed(choices)  # The first match wins.
                if any(words in html.unescape(label) for words in ANSWERS)
            }
            if answers and answers != given:
                given = answers
                await tab.press("Update the preview", **answers)
        assert "Answer the questions" not in tab.text, tab.text
        assert "Book the valid lines" not in tab.text, tab.text
        if "Book the file" in tab.text:
            await tab.press("Book the file")

    async def open(self, *, lists_first):
        """Start from the web shop's own export, while it has unshipped orders."""
        await self.client.put_location(FRONT)
        await self.client.put_location(BACK)
        await self.take_orders()
        if lists_first:
            await self.upload(self.web.export_stock(), "set")
            await self.upload(self.web.export_orders(), "orders")
        else:
            await self.upload(self.web.export_stock(), "items")
            await self.upload(self.web.export_orders(), "orders")
            await self.upload(self.web.export_stock(), "set")
        levels = [await self.client.level(sku, FRONT) for sku in SKUS]
        assert [level.on_hand for level in levels] == [12] * len(SKUS)
        assert [level.available for level in levels] == [self.free[sku, FRONT] for sku in SKUS]

    async def take_orders(self):
        now = datetime.now(UTC)
        for sku in self.random.sample(SKUS, 3):
            quantity = min(self.random.randint(1, 3), self.web.available(sku))
            if quantity > 0:
                self.seen["orders"] += 1
                self.web.place(Order(1000 + self.seen["orders"], sku, quantity, now))
                self.free[sku, FRONT] -= quantity

    async def trade(self):
        now = datetime.now(UTC)
        for order in [order for order in self.web.orders if order.is_open]:
            fate = self.random.random()
            if fate < 0.5:
                self.web.ship(order, now)
            elif fate < 0.7:
                self.web.cancel(order, now)
                self.free[order.sku, FRONT] += order.quantity
                self.seen["cancellations"] += 1
        await self.take_orders()
        for sku in self.random.sample(SKUS, 2):
            await self.client.ship({sku: 1}, location=FRONT, happened=True)
            self.free[sku, FRONT] -= 1
        sku, location = self.random.choice(SKUS), self.random.choice((FRONT, BACK))
        await self.client.receive({sku: 7}, location=location)
        self.free[sku, location] += 7

    async def count(self):
        """Count everything on the shelf. One unit has been stolen."""
        for sku in SKUS:
            orders = [order for order in self.web.orders if order.sku == sku and order.is_open]
            waiting = sum(order.quantity for order in orders)
            on_shelf = max(0, self.free[sku, FRONT] + waiting - 1)
            self.free[sku, FRONT] = on_shelf - waiting
            await self.tab.open(f"/ui/article?sku={sku}")
            counted = str(on_shelf)
            await self.tab.form("count").submit(self.tab, quantity=counted, location=FRONT)

    def offers(self):
        return {sku: max(0, self.web.available(sku)) for sku in SKUS}

    def right_offers(self):
        kept = self.web.unavailable
        return {
            sku: max(0, self.free[sku, FRONT] + self.free[sku, BACK] - kept.get(sku, 0))
            for sku in SKUS
        }

    async def send_without_the_orders(self):
        export = self.web.export_stock()
        assert await send(self.tab, export, has_all_orders="no", stock_of="all") == ""
        self.seen["withheld files"] += "Book the orders first" in self.tab.text

    async def follow_the_guide(self, *, counts):
        export = self.web.export_stock()
        await self.upload(self.web.export_orders(), "orders")
        if counts:
            await self.count()
        self.web.import_stock(await send(self.tab, export, stock_of="all"))
        assert self.offers() == self.right_offers()
        assert await send(self.tab, self.web.export_stock(), stock_of="all") == ""
        levels = [await self.client.level(sku, FRONT) for sku in SKUS]
        self.seen["shortfalls"] += any(level.shortfall for level in levels)


@pytest.mark.parametrize(
    ("web_shop", "lists_first"), [("Shopify", True), ("WooCommerce", False), ("WooCommerce", True)]
)
@pytest.mark.parametrize("seed", sweep(range(6), default=1))
async def test_web_shop_offers_the_sellable_stock_after_each_file(
    no_saved_layouts, web_shop, lists_first, seed
):
    async with (
        MemoryCluster(1) as cluster,
        cluster.client() as client,
        running_page(client) as (app, _),
    ):
        shop = Shop(client, Tab(app), Random(seed), web_shop)
        await shop.open(lists_first=lists_first)
        for day in range(21):
            await shop.trade()
            if day % 3 == 1:
                await shop.send_without_the_orders()
            await shop.follow_the_guide(counts=day == 10)
    assert all(shop.seen[event] for event in ("cancellations", "shortfalls", "withheld files"))
