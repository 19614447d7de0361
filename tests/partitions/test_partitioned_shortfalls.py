"""Movements that have happened stay in one partition, and other commands respect shortfalls."""

import pytest
from partitioned_shop import ORDER, UNSOLD, A, C, on_one_loop, stock, stocked

from distinv import InsufficientStock, InvalidRequest, ItemNotEmpty, calls

pytestmark = [pytest.mark.anyio, on_one_loop, pytest.mark.slow]


async def test_happened_is_booked_within_a_partition() -> None:
    async with stocked() as (shop, _):
        for group in shop.split({A: 12, C: 13}):
            assert (await shop.purchase(group, happened=True)).short_levels
        await shop.fulfill(await shop.backorder({C: 4}), happened=True)
        await shop.reverse(await shop.receive({C: 20}, happened=True), happened=True)
        await shop.receive({A: 1, C: 1})
        assert {level.sku: level.shortfall async for level in shop.iter_shortfalls()} == {
            A: 1,
            C: 6,
        }


async def test_happened_across_partitions_is_rejected_before_anything_is_sent() -> None:
    async with stocked() as (shop, _):
        before = [await partition.digest() for partition in shop.partitions]
        for operations in (
            [calls.purchase(ORDER, happened=True)],
            [calls.receive(ORDER, happened=True)],
            [calls.ship({A: 1}), calls.ship({C: 1}, happened=True)],
        ):
            with pytest.raises(InvalidRequest, match="`happened` cannot span"):
                await shop.execute(operations)
        assert [await partition.digest() for partition in shop.partitions] == before


async def test_commands_that_a_shortfall_blocks_change_no_partition() -> None:
    async with stocked() as (shop, _):
        await shop.put_location("back")
        await shop.ship({C: 1}, location="back", happened=True)
        with pytest.raises(ItemNotEmpty, match="not in the books"):
            await shop.delete_location("back")
        round_trip = [calls.transfer(ORDER, "main", "back"), calls.transfer(ORDER, "back", "main")]
        with pytest.raises(InsufficientStock):
            await shop.execute(round_trip)
        assert await stock(shop) == UNSOLD
