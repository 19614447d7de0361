"""Returns to a supplier across partitions."""

import pytest
from partitioned_shop import A, B, stocked

pytestmark = [pytest.mark.anyio, pytest.mark.parametrize("anyio_backend", ["asyncio"])]


@pytest.mark.slow
async def test_return_to_a_supplier_lowers_received_in_each_partition() -> None:
    async with stocked() as (shop, _):
        await shop.adjust({A: -1, B: -1}, reason="returned", reference="PO")
        await shop.ship({A: 1, B: 1}, reason="Returned", reference="PO")
        breakdowns = [entry.breakdown async for entry in shop.iter_ledger(reference="PO")]
        assert breakdowns == [{"received": -1}] * 4
