"""`LiveStock.open` and `aclose`."""

import anyio
import pytest

from distinv import ConfigError, LiveStock
from distinv.testing import MemoryCluster

pytestmark = pytest.mark.anyio


@pytest.mark.slow
async def test_one_task_opens_and_another_closes():
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        stock = LiveStock(client)
        async with anyio.create_task_group() as group:
            group.start_soon(stock.open)
        with pytest.raises(ConfigError, match="already open"):
            await stock.open()
        await client.put_item("MUG")
        await stock.catch_up()
        assert stock.available("MUG") == 0
        await stock.aclose()
        await stock.aclose()
        assert not stock.is_current


async def test_failed_open_can_be_repeated_and_a_closed_live_stock_reopened():
    async with MemoryCluster(1) as cluster:
        client = cluster.client()
        stock = LiveStock(client)
        with pytest.raises(ConfigError):
            await stock.open()
        async with client:
            assert await stock.open() is stock
            await stock.aclose()
            async with stock:
                await stock.catch_up()
