"""A delivery that first reads from the servers is not overtaken by later commands."""

from functools import partial

import anyio
import pytest

from distinv import AnswerNeeded, Unavailable
from distinv.api.backend import backend_of
from distinv.testing import MemoryCluster, jumping_clock

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")  # Trio starts tasks in any order.


@pytest.fixture
async def shop():
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.expect({"MUG": 5}, reference="PO-7")
        yield client


async def test_commands_follow_the_deliveries_that_were_called_before_them(shop):
    calls = [
        partial(shop.receive, {"MUG": 5}, against="PO-7"),
        partial(shop.close_incoming, "PO-7"),
        partial(shop.receive, {"MUG": 2}, reference="DN-1"),
        partial(shop.ship, {"MUG": 6}),
    ]
    async with anyio.create_task_group() as tasks:
        for call in calls:
            tasks.start_soon(call)
    assert [entry.delta async for entry in shop.iter_ledger()] == [5, 2, -6]


async def test_delivery_that_asks_gives_up_its_place(shop):
    await anyio.sleep(1)
    await shop.set_on_hand("MUG", 5, force=True, reason="count")
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(partial(shop.ship, {"MUG": 1}))
        with pytest.raises(AnswerNeeded):
            await shop.receive({"MUG": 5}, against="PO-7")
    assert await shop.available("MUG") == 4


async def test_command_waits_for_its_turn_only_until_its_own_timeout(shop):
    with backend_of(shop).keeping_place(object()), pytest.raises(Unavailable):
        await shop.put_item("CUP", timeout=1)
    await shop.put_item("POT")
    assert [item.sku async for item in shop.iter_items()] == ["MUG", "POT"]
