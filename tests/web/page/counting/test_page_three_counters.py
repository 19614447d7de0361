"""Three devices count one location, and the stock then agrees with a tally of the shelves.

The people make mistakes, but answer the review truthfully. The tally knows nothing of lines or
parts. Set DISTINV_PAGE_COUNTS to run more seeds.
"""

import os
import re
from collections import Counter
from itertools import count
from random import Random
from typing import NamedTuple
from urllib.parse import parse_qsl, urlsplit

import anyio
import pytest
from support.web.asgi_shop import COUNT, on_hand
from support.web.forms import forms_in
from support.web.tab import Tab

from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

SEEDS = int(os.environ.get("DISTINV_PAGE_COUNTS", "4"))
SKUS = "CUP", "CAN"
SHELVES = range(3)
CANS_PER_CASE = 4
REVIEW = f"{COUNT}&show=review"
KEYS = count()


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class Look(NamedTuple):
    """Somebody has counted an item on one shelf."""

    moment: int
    shelf: int


class Device:
    """A tab with the queue of `queue.js`."""

    def __init__(self, shop):
        self.shop = shop
        self.tab = Tab(shop.app)
        self.is_connected = True
        self.queue = []

    async def enter(self, code, total=""):
        made_at = int(float((await self.shop.get("/ui/scan")).headers["distinv-time"]))
        self.queue.append({"code": code, "total": total, "made_at": made_at, "key": next(KEYS)})

    async def send(self, *, loses_response=False):
        while self.is_connected and self.queue:
            fields = self.queue.pop(0)
            for _attempt in range(1 + loses_response):
                await self.tab.post(COUNT, action="scan", **fields)
                assert self.tab.status == 200, self.tab.text

    async def press_last(self, action, sku):
        """Press the last of an item's buttons for this action."""
        await self.tab.open(COUNT)
        forms = [
            form
            for form in forms_in(self.tab.html)
            if form.called(action) and ("sku", sku) in parse_qsl(urlsplit(form.address).query)
        ]
        if forms:
            await forms[-1].submit(self.tab)
            assert self.tab.status == 200, self.tab.text


class Stocktake:
    def __init__(self, shop, seed):
        self.shop = shop
        self.random = Random(seed)
        self.devices = [Device(shop) for _ in SHELVES]
        self.units = {sku: [self.random.randint(6, 9) for _ in SHELVES] for sku in SKUS}
        self.moments = count()
        self.sales = {sku: [] for sku in SKUS}
        self.looks = {sku: [] for sku in SKUS}
        """The looks that people believe the stocktake to contain, or to be on their way."""
        self.unsent = {device: [] for device in self.devices}

    async def begin(self):
        client = self.shop.client
        for sku in SKUS:
            await client.put_item(sku)
            await client.receive({sku: sum(self.units[sku]) + self.random.randint(-2, 2)})
        await client.put_item("CASE", components={"CAN": CANS_PER_CASE})
        await anyio.sleep(1)  # All sleeps are in virtual time.
        for device in self.devices:
            await device.tab.open("/ui/stocktakes")
            await device.tab.form("begin").submit(device.tab)
            assert "Stocktake 1" in device.tab.text

    async def count_all(self):
        tasks = [(sku, shelf) for sku in SKUS for shelf in SHELVES]
        self.random.shuffle(tasks)
        self.random.choice(self.devices).is_connected = False
        for sku, shelf in tasks:
            await self.count_shelf(self.devices[shelf], sku, shelf)
            incidents = self.sell, self.sell, self.toggle, self.count_twice, self.recount
            await anyio.sleep(2)
            await self.random.choices(incidents, [3, 3, 2, 1, 1])[0](self.random.choice(SKUS))
            await anyio.sleep(2)
        for device in self.devices:
            device.is_connected = True
            await self.send(device)

    async def send(self, device):
        await device.send(loses_response=self.random.random() < 0.2)
        if device.is_connected:
            for sku, look in self.unsent[device]:
                self.looks[sku].append(look)
            self.unsent[device].clear()

    async def count_shelf(self, device, sku, shelf):
        units = self.units[sku][shelf]
        if device.is_connected and self.random.random() < 0.3:  # A typing error.
            await device.enter(sku, units * 11)
            await device.send()
            await device.press_last("remove-part", sku)
        if sku == "CAN" and self.random.random() < 0.5:
            await device.enter("CASE")
            units -= CANS_PER_CASE
        if self.random.random() < 0.6:
            await device.enter(sku, units)
        else:
            for _ in range(units):
                await device.enter(sku)
        self.unsent[device].append((sku, Look(next(self.moments), shelf)))
        await self.send(device)

    async def sell(self, sku):
        shelf = self.random.choice(SHELVES)
        if self.units[sku][shelf] > CANS_PER_CASE:
            await self.shop.client.purchase({sku: 1})
            self.units[sku][shelf] -= 1
            self.sales[sku].append(Look(next(self.moments), shelf))

    async def toggle(self, _sku):
        device = self.random.choice(self.devices)
        device.is_connected = not device.is_connected
        await self.send(device)

    async def count_twice(self, sku):
        """Count a colleague's shelf with a typed total."""
        shelf = self.random.choice(SHELVES)
        device = self.devices[shelf - 1]
        await device.enter(sku, self.units[sku][shelf])
        self.unsent[device].append((sku, Look(next(self.moments), shelf)))
        await self.send(device)

    async def recount(self, sku):
        device = self.random.choice(self.devices)
        if not device.is_connected:
            return
        await device.press_last("again", sku)
        if "Someone else has counted this item too" in device.tab.text:
            await device.tab.press("Count the shelf now")
        self.looks[sku].clear()
        await anyio.sleep(2)
        await device.enter(sku, "+".join(map(str, self.units[sku])))
        moment = next(self.moments)
        self.unsent[device] += [(sku, Look(moment, shelf)) for shelf in SHELVES]
        await self.send(device)

    def is_counted_twice(self, sku):
        return max(Counter(look.shelf for look in self.looks[sku]).values()) > 1

    def sides(self, sku):
        """Return where the goods were taken that were sold between the first look and the last."""
        moments = {look.shelf: look.moment for look in self.looks[sku]}
        return {
            "counted" if moments[sale.shelf] < sale.moment else "uncounted"
            for sale in self.sales[sku]
            if min(moments.values()) < sale.moment < max(moments.values())
        }

    async def review(self):
        """Answer only what the review asks, and book."""
        tab = self.devices[0].tab
        for sku in SKUS:
            await tab.open(REVIEW)
            sums = "".join(re.findall(r'(?s)id="sums".*?</fieldset>', tab.html))
            is_doubled = f"sku={sku}" in sums and self.is_counted_twice(sku)
            if is_doubled or (f"side-{sku}" in tab.html and len(self.sides(sku)) > 1):
                await self.recount(sku)
        await tab.open(REVIEW)
        answers = {"sums": "yes"} if 'id="sums"' in tab.html else {}
        for sku in SKUS:
            if f"side-{sku}" in tab.html:
                (answers[f"side-{sku}"],) = self.sides(sku)
        await tab.form("apply").submit(tab, **answers)
        assert tab.status == 200, tab.text


@pytest.mark.parametrize("seed", range(SEEDS))
async def test_stocktake_of_three_devices_matches_the_shelves(shop, seed):
    stocktake = Stocktake(shop, seed)
    await stocktake.begin()
    await stocktake.count_all()
    await stocktake.review()
    for sku in SKUS:
        assert await on_hand(shop, sku) == sum(stocktake.units[sku]), sku
