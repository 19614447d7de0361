"""A continued reading of the sales has the figures of a new one, whatever the history."""

from contextlib import suppress
from datetime import timedelta
from random import Random

import pytest
from support.inventory.past_stock import PastStockStore
from support.sweeps import sweep

from distinv import calls
from distinv.api.backend import backend_of
from distinv.api.history import entries
from distinv.errors import ImportRejected, Refused
from distinv.web.page.buying.recent_sales import SalesReader
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = pytest.mark.anyio

DAY = timedelta(days=1)
DAY_S = 86_400
PLACES = "main", "north", "south"
STEPS = 60


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def shop(no_saved_layouts):
    with PastStockStore(protocol=NEWEST_PROTOCOL) as opened:
        yield opened


class Trader:
    """Books random commands, of which the store rejects some."""

    def __init__(self, shop, seed, folder):
        self.folder = folder
        self.shop = shop
        self.random = Random(seed)
        self.stocktake = None
        self.archived_to = 0
        actions = [self.sell, self.receive, self.reverse, self.transfer, self.count]
        actions += [self.take_stock, self.sell_kit, self.replace_item, self.change_unit]
        actions += [self.put_location, self.import_report, self.rare_event]
        # A history with few kinds of action combines those in more ways.
        self.actions = [self.sell, self.receive, *self.random.choices(actions, k=6)]

    def step(self):
        random = self.random
        now = self.shop.wait(random.choice([0, 0.1, 0.1, 1, 3, 12]) * random.random() * DAY_S)
        self.at = random.choice([None, now - random.choice([1, 10, 35]) * random.random() * DAY])
        self.sku = random.choice("AAB")
        self.lines = {self.sku: random.randint(1, 4)}
        self.location = random.choice(["main", *PLACES])
        action = random.choice(self.actions)
        with suppress(Refused):
            action()

    def sell(self):
        self.shop.ship(self.lines, happened=True, location=self.location, occurred_at=self.at)

    def sell_kit(self):
        self.shop.put_item("KIT", components={"A": 1, "C": 2})
        self.shop.ship({"KIT": 1}, happened=True, location=self.location, occurred_at=self.at)
        self.shop.delete_item("KIT")

    def import_report(self):
        path = self.folder / f"{self.shop.seq}.csv"
        path.write_text(f"sku,quantity,note\n{self.sku},2,report {self.shop.seq}\n")
        self.shop.receive({self.sku: 2})
        options = {"kind": "orders", "unnumbered_sales": True, "sales_reports": "separate"}
        with suppress(ImportRejected):
            self.shop.import_file(path, **options)

    def receive(self):
        self.shop.receive(self.lines, location=self.location, occurred_at=self.at)

    def reverse(self):
        seq = self.random.randint(max(1, self.shop.seq - 15), self.shop.seq)
        reason = self.random.choice(["correction", "correction", "returned"])
        self.shop.reverse(seq, self.random.choice([None, {self.sku: 1}]), reason=reason)

    def transfer(self):
        self.receive()
        self.shop.transfer(self.lines, self.location, self.random.choice(PLACES))

    def count(self):
        options = {"location": self.location, "occurred_at": self.at}
        self.shop.set_on_hand(
            self.sku, self.random.randrange(4), reason="count", force=True, **options
        )

    def take_stock(self):
        if self.stocktake is None:
            self.stocktake = self.shop.open_count(location=self.location)
            self.shop.record_count(self.stocktake, self.lines, occurred_at=self.at)
        else:
            stocktake, self.stocktake = self.stocktake, None
            self.shop.apply_count(stocktake)

    def empty(self):
        for level in list(self.shop.iter_levels()):
            if level.sku == self.sku and level.shortfall:
                self.shop.receive({self.sku: level.shortfall}, location=level.location)
            if level.sku == self.sku and level.on_hand:
                self.shop.ship({self.sku: level.on_hand}, location=level.location)

    def replace_item(self):
        self.empty()
        operations = [calls.delete_item(self.sku), calls.put_item(self.sku)]
        if self.random.random() < 0.3:
            operations.append(calls.receive(self.lines))
        self.shop.execute(operations)

    def change_unit(self):
        self.empty()
        unit = self.random.choice(["kg", "l"])
        self.shop.put_item(self.sku, unit=unit, scale=self.random.randrange(2))

    def put_location(self):
        self.shop.put_location(self.location, sellable=self.random.random() < 0.8)

    def archive(self):
        self.shop.receive({"C": 1})
        seq = self.random.randint(self.archived_to + 1, self.shop.seq)
        if self.shop.machine.last_record(seq) is not None:
            list(self.shop.archive(seq))
            self.archived_to = seq

    def rare_event(self):
        match self.random.choice(["holiday", "archive", "close"]):
            case "holiday":
                self.shop.wait(30 * DAY_S)
            case "archive":
                self.archive()
            case "close":
                self.shop.delete_location("south")


async def figures(reader, shop):
    """Return every figure that Reordering takes from a reading."""
    sales = await reader.read(backend_of(shop), shop.now.now_us)
    found = {}
    for location in "", *PLACES:
        found["days", location] = sales.days(location)
        found["idle days", location] = sales.idle_days(location)
        found["reported days", location] = sales.reported_days(location)
        for item in shop.list_items():
            found["sold", item.sku, location] = sales.amount(item, location)
            found["sent", item.sku, location] = sales.sent(item, location)
            found["days on sale", item.sku, location] = sales.days_on_sale(item.sku, location)
    return found


@pytest.mark.parametrize("seed", sweep(range(100), default=0, always=[2, 6]))
async def test_sales_reader_continues_with_the_figures_of_a_new_reading(shop, seed, tmp_path):
    trader = Trader(shop, seed, tmp_path)
    reader = SalesReader()
    for _ in range(STEPS):
        trader.step()
        if trader.random.random() < 0.3:
            assert await figures(reader, shop) == await figures(SalesReader(), shop)


@pytest.mark.parametrize("days_since_deletion", [10, 40])
async def test_sales_reader_ignores_the_entries_of_a_deleted_item(shop, days_since_deletion):
    shop.receive({"A": 1})
    shop.ship({"A": 1})
    shop.wait(30 * DAY_S)
    shop.delete_item("A")
    shop.put_item("A")
    now = shop.wait(days_since_deletion * DAY_S)
    # A sale before an item's first delivery shows that the item was in stock until then.
    shop.ship({"A": 1}, happened=True, occurred_at=now - 20 * DAY)
    shop.receive({"A": 5})
    found = await figures(SalesReader(), shop)
    assert found["days on sale", "A", "main"] == 20


async def test_reading_asks_once_for_all_items_that_were_never_replaced(shop, monkeypatch):
    skus = [f"S{number}" for number in range(20)]
    shop.execute([calls.put_item(sku) for sku in skus])
    shop.receive(dict.fromkeys(skus, 1))
    shop.ship(dict.fromkeys(skus, 1))
    shop.wait(40 * DAY_S)
    shop.ship(dict.fromkeys(skus, 1), happened=True)  # Only older entries show if there was stock.
    queries = []
    former_measures = entries._former_measures

    async def record(backend, keys, timeout):
        queries.append(keys)
        return await former_measures(backend, keys, timeout)

    monkeypatch.setattr(entries, "_former_measures", record)
    await SalesReader().read(backend_of(shop), shop.now.now_us)
    assert [len(keys) for keys in queries] == [len(skus)]
