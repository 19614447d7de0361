"""A dated stock list is previewed from the history of each partition."""

import pytest
from partitioned_shop import A, B, stocked

pytestmark = [pytest.mark.anyio, pytest.mark.parametrize("anyio_backend", ["asyncio"])]


@pytest.mark.slow
async def test_preview_keeps_a_later_sale_across_partitions(tmp_path):
    path = tmp_path / "list.csv"
    path.write_text(f"sku,on_hand\n{A},5\n{B},800\n")
    async with stocked() as (shop, _):
        counted_at = max([entry.at async for entry in shop.iter_ledger()])
        await shop.purchase({A: 1, B: 2})
        for dry_run in True, False:
            report = await shop.import_file(
                path, kind="set", occurred_at=counted_at, dry_run=dry_run
            )
            assert {each.sku: each.after for each in report.largest_changes} == {A: 4, B: 798}
        assert [await shop.available(sku) for sku in (A, B)] == [4, 798]
