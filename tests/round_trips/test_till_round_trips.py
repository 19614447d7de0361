"""A till's backlog costs at most 0.2 round trips per receipt, including the till's start."""

from contextlib import closing
from math import ceil

import anyio
import pytest
from attrs import evolve
from support.round_trips import DistantCluster
from support.till_shop import Connection, TillShop

from distinv import Till, calls, config, sync
from distinv.api.backend import WINDOW

pytestmark = [pytest.mark.anyio, pytest.mark.slow]
two_sizes = pytest.mark.parametrize("receipts", [200, 400])

TRIPS_PER_RECEIPT = 0.2
STOCK = 1_000
MUG = {"MUG": 1}


@pytest.fixture
def options(tmp_path):
    return {"name": "till-1", "journal": tmp_path / "till.db", "background": False}


async def stock_up(inventory):
    await inventory.execute([calls.put_item("MUG"), calls.put_item("BAG")])
    await inventory.receive({"MUG": STOCK})


async def ring_up(till, receipts, kind="sales"):
    """Record a backlog in which every fifth receipt is of a kind, and return the mugs sold."""
    sold = 0
    for number in range(receipts):
        if number % 5 < 4 or kind == "sales":
            sale = await till.sell(number, MUG)
            sold += 1
        elif kind == "returns":
            await till.take_back(number, MUG, sale=sale)
            sold -= 1
        elif kind == "waiting returns":
            await till.take_back(number, MUG, sale="unknown")
        elif kind == "voids":
            await till.sell(number, MUG)
            await till.void(number)
        else:
            await till.sell(number, MUG | {"BAG" if kind == "short sales" else "GIFT": 1})
            sold += 1
    return sold


async def check_catch_up(cluster, inventory, till, receipts, sold):
    with cluster.measure() as cost:
        await till.sync()
    assert await inventory.available("MUG") == STOCK - sold
    assert 0 < cost.trips <= TRIPS_PER_RECEIPT * receipts


@two_sizes
@pytest.mark.parametrize(
    "kind", ["sales", "returns", "short sales", "voids", "unknown items", "waiting returns"]
)
async def test_backlog_of_a_restarted_till(options, receipts, kind):
    async with DistantCluster() as cluster, cluster.client() as inventory:
        await stock_up(inventory)
        async with Till(inventory, **options) as till:
            await till.sync()
            sold = await ring_up(till, receipts, kind)
        async with Till(inventory, **options) as till:
            await check_catch_up(cluster, inventory, till, receipts, sold)


@two_sizes
async def test_backlog_of_a_new_till_that_still_searches_the_ledger(options, receipts):
    async with DistantCluster() as cluster, cluster.client() as inventory:
        await stock_up(inventory)
        skus = [f"S{number}" for number in range(200)]
        await inventory.execute([calls.put_item(sku) for sku in skus])
        for _ in range(20):
            await inventory.receive(dict.fromkeys(skus, 1))
        async with Till(inventory, **options) as till:
            await check_catch_up(cluster, inventory, till, receipts, await ring_up(till, receipts))


@two_sizes
def test_backlog_of_a_blocking_till(options, receipts):
    cluster = DistantCluster()
    with cluster.blocking_client() as inventory, sync.Till(inventory, **options) as till:
        inventory.put_item("MUG")
        for number in range(receipts):
            till.sell(number, MUG)
        with cluster.measure() as cost:
            assert till.sync()
    assert 0 < cost.trips <= TRIPS_PER_RECEIPT * receipts


class CountingConnection(Connection):
    """Counts the round trips to a store, which can be restored, unlike a `DistantCluster`."""

    shared = 0
    """The requests that have travelled with an earlier one."""
    under_way = 0

    async def run_each(self, step, keys):
        before = self.requests
        results = await super().run_each(step, keys)
        sent = self.requests - before
        self.shared += sent - ceil(sent / WINDOW)
        return results

    async def begin(self, call, timeout):
        self.under_way += 1
        assert self.under_way <= WINDOW
        return await super().begin(call, timeout)

    async def end(self, begun):
        self.under_way -= 1
        return await super().end(begun)


@two_sizes
def test_backlog_of_a_till_after_a_restore(tmp_path, receipts):
    with closing(TillShop(tmp_path)) as shop:
        shop.stock(MUG=STOCK)
        till = shop.open_till()
        for number in range(receipts):
            till.sell(number, MUG)
            if number == receipts // 4:
                assert till.sync()
                backup = shop.back_up()
        assert till.sync()
        connection = till.connection = CountingConnection(shop)
        shop.replace_store(backup)
        assert till.sync()
        assert shop.on_hand() == STOCK - receipts
    assert connection.requests - connection.shared <= TRIPS_PER_RECEIPT * receipts


async def test_till_catches_up_although_its_syncs_are_cancelled(options):
    async with DistantCluster() as cluster, cluster.client() as inventory:
        await stock_up(inventory)
        async with Till(inventory, **options) as till:
            sold = await ring_up(till, 70, "returns")
            for trips in range(15):
                with cluster.measure(), anyio.move_on_after(0.05 * trips + 0.01):
                    await till.sync()
            assert await till.sync()
        assert await inventory.available("MUG") == STOCK - sold


async def test_till_catches_up_with_limits_below_a_window(options):
    lan = config.lan()
    small = evolve(lan, limits=evolve(lan.limits, pending_commands=8, pending_reads=8))
    async with DistantCluster(config=small) as cluster, cluster.client() as inventory:
        await stock_up(inventory)
        async with Till(inventory, **options) as till:
            await ring_up(till, 30)
            assert await till.sync()
        assert await inventory.available("MUG") == STOCK - 30
