"""The measurement tells a job that waits for each row from one that does not."""

import pytest
from support.round_trips import DistantCluster, check_growth

from distinv.api import query_builders
from distinv.api.backend import WINDOW, backend_of

pytestmark = pytest.mark.anyio


async def row_by_row(rows):
    async with DistantCluster() as cluster, cluster.client() as inventory:
        await inventory.put_item("MUG")
        with cluster.measure() as cost:
            for _ in range(rows):
                await inventory.receive({"MUG": 1})
                await inventory.available("MUG")
    return cost


async def test_each_awaited_call_is_one_round_trip():
    assert (await row_by_row(5)).trips == 10


@pytest.mark.parametrize("limit", [{"trips": 1.9}, {"received": 10}])
async def test_check_growth_fails_above_its_limit(limit):
    with pytest.raises(AssertionError, match="too many"):
        await check_growth(row_by_row, (1, 3), **limit)


async def test_a_window_of_queries_is_one_round_trip():
    async with DistantCluster() as cluster, cluster.client() as inventory:
        await inventory.put_item("MUG")
        with cluster.measure() as cost:
            await backend_of(inventory).query_each([query_builders.available("MUG")] * 2 * WINDOW)
    assert cost.trips == 2
