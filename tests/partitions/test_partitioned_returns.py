"""An order can span partitions, so each partition takes back its own goods."""

import pytest
from partitioned_shop import A, B, C, stock, stocked

from distinv import InvalidRequest

pytestmark = pytest.mark.anyio


async def test_order_is_taken_back_through_its_partitions() -> None:
    async with stocked() as (shop, _):
        await shop.ship({A: 1, B: 2, C: 3}, reference="1001")
        with pytest.raises(InvalidRequest, match=r"\.partition\(sku\)\.take_back"):
            await shop.take_back("1001", {A: 1})
        await shop.partition(A).take_back("1001")
        await shop.partition(C).take_back("1001", {C: 1})
        assert await stock(shop) == [(10, 10), (8, 8), (8, 8)]
