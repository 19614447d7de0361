"""A shop on three servers sells cans, cases and gift sets at a till, online and on a marketplace.

`Shelf` follows the physical goods without any code of distinv. Whenever all channels have caught
up, the inventory must agree with it. Each run has a count, and a leader that is killed at work.
"""

import random
from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime

import anyio
import pytest
from support.sweeps import sweep
from support.virtual_time import run_without_threads

from distinv import Checkout, OrderStatus, Till, calls
from distinv.config import FaultSettings
from distinv.model import datetime_of
from distinv.runtime import driver
from distinv.testing import MemoryCluster, jumping_clock

pytestmark = pytest.mark.anyio

CONTENTS = {
    "CAN": {"CAN": 1},
    "MUG": {"MUG": 1},
    "CASE": {"CAN": 24},
    "GIFT": {"CAN": 2, "MUG": 1},
}
DELIVERY = {"CASE": 300, "MUG": 300}
ROUNDS = 3
EVENTS_PER_ROUND = 20


@pytest.fixture
def anyio_backend(monkeypatch):
    run_without_threads(monkeypatch)
    return jumping_clock("asyncio")


def goods_in(lines):
    goods = Counter()
    for sku, quantity in lines.items():
        for part, units in CONTENTS[sku].items():
            goods[part] += quantity * units
    return goods


def now():
    return datetime_of(driver.calendar_us())


class Shelf:
    def __init__(self):
        self.goods = goods_in(DELIVERY)

    def take(self, lines):
        self.goods.subtract(goods_in(lines))

    def put_back(self, lines):
        self.goods.update(goods_in(lines))


@dataclass
class Sale:
    """Goods that a customer has, and may bring back."""

    reference: str
    lines: Counter[str]


@dataclass
class WebOrder:
    lines: Counter[str]
    parcels: list[tuple[datetime, Counter[str]]] = field(default_factory=list)
    is_cancelled: bool = False

    @property
    def shipped(self):
        return sum((lines for _, lines in self.parcels), Counter())

    @property
    def unshipped(self):
        return Counter() if self.is_cancelled else self.lines - self.shipped

    @property
    def status(self):
        if self.is_cancelled:
            return OrderStatus("cancelled", parcels=self.parcels)
        state = "placed" if self.unshipped else "shipped"
        return OrderStatus(state, self.lines, parcels=self.parcels)


class Shop:
    def __init__(self, rng, inventory, till, folder):
        self.rng = rng
        self.inventory = inventory
        self.till = till
        self.checkout = Checkout(inventory, "web")
        self.order_file = folder / "orders.csv"
        self.shelf = Shelf()
        self.receipts = 0
        self.sales = []
        """The sales of the till and the web shop, whose goods come back at the till."""
        self.web_orders = {}
        self.market_sales = []
        self.market_rows = []

    def basket(self):
        skus = self.rng.sample(sorted(CONTENTS), self.rng.randint(1, 3))
        return Counter({sku: self.rng.randint(1, 3) for sku in skus})

    def some_of(self, lines):
        skus = self.rng.sample(sorted(lines), self.rng.randint(1, len(lines)))
        return Counter({sku: self.rng.randint(1, lines[sku]) for sku in skus})

    def returned_from(self, sales):
        """Bring back goods of one of some sales, and return its reference and those lines."""
        sale = self.rng.choice(sales)
        lines = self.some_of(sale.lines)
        sale.lines -= lines
        if not sale.lines:
            sales.remove(sale)
        self.shelf.put_back(lines)
        return sale.reference, lines

    def next_number(self):
        self.receipts += 1
        return self.receipts

    async def random_event(self):
        open_orders = [number for number, order in self.web_orders.items() if order.unshipped]
        events = [self.sell_at_till, self.void_at_till, self.till.sync]
        events += [self.place_web_order, self.reconcile, self.sell_on_market, self.import_orders]
        if self.sales:
            events.append(self.return_at_till)
        if self.market_sales:
            events.append(self.return_on_market)
        if open_orders and self.rng.random() < 0.3:
            change = self.rng.choice([self.send_parcel, self.send_parcel, self.change_web_order])
            await change(self.rng.choice(open_orders))
        else:
            await self.rng.choice(events)()

    # --- the till, which is offline until it syncs ----------------------------------------------

    async def sell_at_till(self):
        lines = self.basket()
        self.shelf.take(lines)
        self.sales.append(Sale(await self.till.sell(self.next_number(), lines), lines))

    async def void_at_till(self):
        number = self.next_number()
        await self.till.sell(number, self.basket())
        if self.rng.random() < 0.5:
            await self.till.sync()
        await self.till.void(number)

    async def return_at_till(self):
        reference, lines = self.returned_from(self.sales)
        await self.till.take_back(self.next_number(), lines, sale=reference)

    # --- the web shop ---------------------------------------------------------------------------

    async def place_web_order(self):
        number = str(self.next_number())
        self.web_orders[number] = WebOrder(self.basket())
        await self.checkout.reserve(number, self.web_orders[number].lines)

    async def change_web_order(self, number):
        order = self.web_orders[number]
        if self.rng.random() < 0.5:
            order.is_cancelled = True  # The reconciler releases the goods.
        else:
            order.lines = order.shipped + self.basket()
            await self.checkout.reserve(number, order.lines)

    async def send_parcel(self, number):
        order = self.web_orders[number]
        lines = self.some_of(order.unshipped)
        order.parcels.append((now(), lines))
        self.shelf.take(lines)
        self.sales.append(Sale(self.checkout.reference(number), lines.copy()))
        if len(order.parcels) == 1 and self.rng.random() < 0.5:
            await self.checkout.ship(number, lines, occurred_at=order.parcels[0][0])

    async def reconcile(self):
        async def status_of(number):
            return self.web_orders[number].status

        await self.checkout.reconcile(status_of, orders=list(self.web_orders), grace=0)

    # --- the marketplace, whose file lists all orders so far ------------------------------------

    async def sell_on_market(self):
        sale = Sale(str(self.next_number()), self.basket())
        self.shelf.take(sale.lines)
        self.market_sales.append(sale)
        self.add_market_rows(sale.reference, sale.lines, sale_reference="")

    async def return_on_market(self):
        reference, lines = self.returned_from(self.market_sales)
        negated = {sku: -quantity for sku, quantity in lines.items()}
        self.add_market_rows(self.next_number(), negated, sale_reference=reference)

    def add_market_rows(self, reference, lines, sale_reference):
        time = now().isoformat()
        for sku, quantity in lines.items():
            self.market_rows.append(f"{reference},{sku},{quantity},{time},{sale_reference}\n")

    async def import_orders(self):
        if self.market_rows:
            heading = "reference,sku,quantity,occurred_at,sale_reference\n"
            self.order_file.write_text(heading + "".join(self.market_rows))
            await self.inventory.import_file(self.order_file, kind="orders", happened=True)

    # --- the office -----------------------------------------------------------------------------

    async def count(self):
        """Count sealed cases, packed gift sets and loose goods, and find some cans missing."""
        self.shelf.take({"CAN": self.rng.randint(1, 5)})
        packed = {"CASE": self.rng.randint(1, 20), "GIFT": self.rng.randint(1, 20)}
        loose = self.shelf.goods - goods_in(packed)
        count = await self.inventory.open_count()
        await self.inventory.record_count(count, loose)
        await self.inventory.record_count(count, packed, add=True)
        await self.inventory.apply_count(count)

    async def catch_up_and_compare(self):
        await self.reconcile()
        await self.import_orders()
        assert await self.till.sync(), await self.till.unbooked()
        unshipped = sum((order.unshipped for order in self.web_orders.values()), Counter())
        reserved = goods_in(unshipped)
        for sku in CONTENTS:
            level = await self.inventory.level(sku)
            expected = self.shelf.goods[sku], reserved[sku], 0
            assert (level.on_hand, level.committed, level.shortfall) == expected, sku
        free = self.shelf.goods - reserved
        assert await self.checkout.sellable(None, ["CASE", "GIFT"]) == {
            "CASE": free["CAN"] // 24,
            "GIFT": min(free["CAN"] // 2, free["MUG"]),
        }


async def kill_leader_during(cluster, work, delay_s):
    """Kill the leader while some work runs, and start it again afterward."""
    leader = await cluster.leader()
    async with anyio.create_task_group() as group:
        group.start_soon(work)
        await anyio.sleep(delay_s)
        await cluster.crash(leader)
    await cluster.start(leader)


@pytest.mark.parametrize("seed", sweep(range(30), default=1))
async def test_kits_agree_with_a_tally_of_the_shelf(tmp_path, seed):
    rng = random.Random(seed)
    faults = FaultSettings(delay=1.0, delay_max_us=2_000, seed=seed)
    async with (
        MemoryCluster(3, faults=faults) as cluster,
        cluster.client("office", timeout=60) as inventory,
        cluster.client("till-1", timeout=60) as till_client,
        Till(till_client, "till-1", journal=tmp_path / "till.db", background=False) as till,
    ):
        await inventory.execute([calls.put_item("CAN"), calls.put_item("MUG")])
        for sku in "CASE", "GIFT":
            await inventory.put_item(sku, components=CONTENTS[sku])
        await inventory.receive(DELIVERY)
        assert await till.sync()
        shop = Shop(rng, inventory, till, tmp_path)
        count_round = rng.randrange(ROUNDS)
        for round_number in range(ROUNDS):
            for _ in range(EVENTS_PER_ROUND):
                await anyio.sleep(0.1)
                await shop.random_event()
            if round_number == count_round:  # Earlier sales and returns are still to be booked.
                await anyio.sleep(1)
                await shop.count()
                await anyio.sleep(1)
            await kill_leader_during(cluster, shop.catch_up_and_compare, rng.uniform(0, 0.15))
        await cluster.converged()
