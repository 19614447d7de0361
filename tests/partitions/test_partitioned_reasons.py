"""Returns to a supplier, and the warning for a doubtful one, across partitions."""

from __future__ import annotations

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


@pytest.mark.slow
async def test_only_the_reversal_of_a_delivery_warns(caplog: pytest.LogCaptureFixture) -> None:
    async with stocked() as (shop, _):
        found = await shop.adjust({A: 1})
        delivery = await shop.receive({A: 1})
        await shop.set_on_hand(A, 12, force=True, reason="count")
        await shop.reverse(found)
        assert "did not remove" not in caplog.text
        await shop.reverse(delivery)
        assert "did not remove" in caplog.text
