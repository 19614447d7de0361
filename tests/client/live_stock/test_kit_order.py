"""A copy of the stock sorts a kit by the number that its parts make."""

import pytest

from distinv import LiveStock
from distinv.testing import MemoryCluster


@pytest.mark.anyio
@pytest.mark.parametrize("location", ["", "main"])
async def test_kit_changes_its_place_when_a_part_moves(location):
    async with MemoryCluster(1) as cluster, cluster.client() as client, LiveStock(client) as stock:
        await client.put_item("CAN", name="Shop can")
        await client.put_item("MUG", name="Shop mug")
        await client.put_item("CASE", name="Shop case", components={"CAN": 2})

        async def order_after(lines):
            receipt = await client.receive(lines)
            await stock.wait(receipt.seq)
            _, items = stock.copy.find("shop", "all", 0, 9, location, "most")
            return [item.sku for item in items]

        assert await order_after({"MUG": 2, "CAN": 1}) == ["MUG", "CAN", "CASE"]
        assert await order_after({"CAN": 99}) == ["CAN", "CASE", "MUG"]
