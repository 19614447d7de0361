"""Iterators merge the partitions, and end even if their loop adds rows to any of them."""

import pytest
from partitioned_shop import ORDER, SKUS, A, stocked

from distinv.api import paging

pytestmark = pytest.mark.anyio


@pytest.mark.slow
@pytest.mark.parametrize("newest_first", [False, True])
@pytest.mark.parametrize("sku", [None, A])
@pytest.mark.parametrize("query", ["ledger", "list_reservations"])
async def test_iterator_omits_the_rows_that_its_loop_adds(
    query: str, sku: str | None, newest_first: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(paging, "PAGE_ROWS", 2)
    async with stocked() as (shop, _):

        async def add_rows() -> None:
            for each in ORDER:
                await shop.receive({each: 1})
                await shop.reserve({each: 1})

        for _ in range(3):
            await add_rows()
            await shop.ship(ORDER)  # This leaves hidden reservations.
        remaining = list(await getattr(shop, query)(sku=sku))
        assert len(remaining) > 2
        iterate = getattr(shop, f"iter_{query.removeprefix('list_')}")
        async for row in iterate(sku=sku, newest_first=newest_first):
            remaining.remove(row)
            await add_rows()
        assert remaining == []


@pytest.mark.slow
async def test_iter_items_merges_the_partitions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(paging, "PAGE_ROWS", 3)
    async with stocked() as (shop, _):
        assert [item.sku async for item in shop.iter_items()] == SKUS
