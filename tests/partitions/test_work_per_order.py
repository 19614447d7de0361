"""The cost of an order, measured in function calls so that machine load does not affect it."""

import cProfile
import pstats
from contextlib import AsyncExitStack

import anyio
import pytest

from distinv import PartitionedClient, calls
from distinv.testing import MemoryCluster, jumping_loop

CALLERS, ORDERS = 32, 10


async def calls_per_order(count):
    """Return the function calls per order across client and servers, at equal partition load."""
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        clusters = [await enter(MemoryCluster(1, name=f"shop-{n}")) for n in range(count)]
        shop = await enter(PartitionedClient([each.client() for each in clusters]))
        stock = {f"SKU-{n}": 10_000 for n in range(60)}
        await shop.execute([calls.put_item(sku) for sku in stock])
        await shop.receive(stock)

        async def sell(sku):
            for _ in range(ORDERS):
                await shop.ship({sku: 1})

        skus = [lines[0].sku for lines in shop.split(stock)]
        assert len(skus) == count
        with cProfile.Profile() as profile:
            async with anyio.create_task_group() as group:
                for sku in skus * CALLERS:
                    group.start_soon(sell, sku)
    return pstats.Stats(profile).total_calls / (count * CALLERS * ORDERS)


@pytest.mark.slow
def test_single_partition_order_cost_is_independent_of_partition_count():
    options = {"loop_factory": jumping_loop}
    one, *more = [anyio.run(calls_per_order, n, backend_options=options) for n in (1, 2, 8)]
    print(one, *more)
    assert max(more) < 1.03 * one
