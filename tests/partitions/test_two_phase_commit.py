"""The order of the steps that sell an order: rules 2 to 4 of `partitions/finishing.py`."""

import pytest
from partitioned_shop import ORDER, SOLD, UNSOLD, A, B, C, before, on_one_loop, stock, stocked

from distinv import IdempotencyKeyReused
from distinv.inventory.protocol.commands import Fulfill, Release

pytestmark = [pytest.mark.anyio, on_one_loop]


def record_states(shop, sku, kind):
    """Return a list that gets each partition's reservation state just before an operation."""
    states = []

    async def record():
        for partition in map(shop.partition, (A, B, C)):
            states.append((await partition.get_reservation(1)).state)

    before(shop, sku, kind, record)
    return states


async def test_primary_is_fulfilled_after_all_commits_and_before_any_secondary():
    async with stocked() as (shop, _):
        before_primary = record_states(shop, A, Fulfill)
        before_secondary = record_states(shop, B, Fulfill)

        await shop.ship(ORDER)

        assert before_primary[1:] == ["committed", "committed"]
        assert before_secondary[0] == "fulfilled"
        assert await stock(shop) == SOLD


async def test_secondary_is_released_only_after_the_primary():
    async with stocked() as (shop, _):
        before(shop, A, Fulfill, lambda: 1 / 0)  # The caller crashes before deciding.
        with pytest.raises(ZeroDivisionError):
            await shop.ship(ORDER)
        before_secondary = record_states(shop, B, Release)

        await shop.finish_orders()

        assert before_secondary[0] == "released"
        assert await stock(shop) == UNSOLD


async def test_only_one_attempt_with_a_key_is_sold():
    """The second order begins after the first has found the key unused, and is sold first."""
    async with stocked() as (shop, _):
        before(shop, A, Fulfill, lambda: shop.ship(ORDER, idempotency_key="order-1"))

        with pytest.raises(IdempotencyKeyReused):
            await shop.ship({A: 1, B: 1}, idempotency_key="order-1")

        assert await stock(shop) == SOLD
