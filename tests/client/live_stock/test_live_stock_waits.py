"""`LiveStock.catch_up`, and the timeouts of waits, in virtual time."""

from contextlib import suppress

import anyio
import pytest

from distinv import InsufficientStock, LiveStock, PartitionedClient, Unavailable, sync
from distinv.testing import MemoryCluster, jumping_clock

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.slow
async def test_catch_up_shows_sales_rejections_and_expiries():
    async with MemoryCluster() as shop, shop.client(timeout=1) as till, LiveStock(till) as stock:
        await stock.catch_up()
        await till.put_item("MUG")
        await till.receive({"MUG": 3})
        for left in 1, 1:
            with suppress(InsufficientStock):
                await till.purchase({"MUG": 2})
            await stock.catch_up()
            assert stock.available("MUG") == left
        await till.reserve({"MUG": 1}, ttl=0.15)
        await stock.catch_up()
        while not await till.available("MUG"):
            await anyio.sleep(0.01)
        await stock.catch_up()
        assert stock.available("MUG") == 1


def test_blocking_catch_up_shows_a_delivery():
    with MemoryCluster(1).blocking_client() as till:
        stock = sync.LiveStock(till)
        till.put_item("MUG")
        for total in 1, 2:
            till.receive({"MUG": 1})
            stock.catch_up()
            assert stock.available("MUG") == total


@pytest.mark.slow
async def test_catch_up_shows_an_order_across_partitions():
    async with (
        MemoryCluster(1, name="a") as first,
        MemoryCluster(1, name="b") as second,
        PartitionedClient([first.client(), second.client()]) as till,
        LiveStock(till.partitions[0]) as first_stock,
        LiveStock(till.partitions[1]) as second_stock,
    ):
        for sku in "ABCDEF":
            await till.put_item(sku)
            await till.receive({sku: 3})
        await till.purchase(dict.fromkeys("ABCDEF", 1))
        for stock in first_stock, second_stock:
            await stock.catch_up()
            assert {level.on_hand for level in stock.iter_levels()} == {2}


@pytest.mark.slow
@pytest.mark.parametrize("timeout", [1, 12])
@pytest.mark.parametrize("method", ["wait", "catch_up"])
async def test_wait_in_an_outage_lasts_for_the_timeout_of_the_client(method, timeout):
    async with MemoryCluster(1) as shop:
        shop.cut(*shop.servers)
        async with shop.client(timeout=timeout) as till, LiveStock(till) as stock:
            start = anyio.current_time()
            with pytest.raises(Unavailable):
                await getattr(stock, method)()
            assert anyio.current_time() - start == pytest.approx(timeout, abs=0.1)
            shop.heal()
            await stock.wait(timeout=30)
