"""Imports of dated and reported movements into partitions."""

from pathlib import Path

import pytest
from partitioned_shop import A, B, in_real_time, stocked
from support.files.reports import awaited_report
from support.files.text_imports import write_lines

from distinv import InvalidRequest, LevelChange

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

HEADINGS = "reference,sku,quantity,occurred_at"
LONG_AGO = "2001-01-01 09:00Z"


@in_real_time
async def test_partitioned_import_refuses_happened(tmp_path: Path) -> None:
    path = write_lines(tmp_path, HEADINGS, f"1,{A},99,")
    async with stocked() as (shop, _):
        with pytest.raises(InvalidRequest, match="partitioned"):
            await shop.import_file(path, kind="orders", happened=True)
        assert "happened" not in str(
            (await awaited_report(shop.import_file(path, kind="orders"))).notes
        )


@in_real_time
async def test_counted_order_needs_stock_only_if_it_spans_partitions(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        await shop.set_on_hand(A, 4, force=True, reason="count")
        path = write_lines(tmp_path, HEADINGS, f"1,{A},6,{LONG_AGO}", f"1,{B},1,{LONG_AGO}")
        assert (await shop.import_file(path, kind="orders", dry_run=True)).refused == 2
        rows = f"1,{A},6,{LONG_AGO}", f"2,{A},1,{LONG_AGO}", f"2,{B},1,{LONG_AGO}"
        path = write_lines(tmp_path, HEADINGS, *rows)
        for dry_run in (True, False):
            report = await shop.import_file(path, kind="orders", dry_run=dry_run)
            assert report.errors == ()
            assert report.largest_changes == (LevelChange(B, "main", 10, 9),)


@in_real_time
async def test_second_delivery_may_share_an_item_with_the_first(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        skus = [f"CUP-{number}" for number in range(19)]
        for sku in skus:
            await shop.put_item(sku)
        for units, delivered in (1, skus[:10]), (2, skus[9:]):
            path = write_lines(tmp_path, "sku,quantity", *[f"{sku},{units}" for sku in delivered])
            assert (await shop.import_file(path, kind="receive")).applied == 10
        assert await shop.available("CUP-9") == 3


@in_real_time
async def test_dated_list_of_woocommerce_is_imported(tmp_path: Path) -> None:
    headings = "ID,Type,SKU,Name,In stock?,Stock,Parent"
    path = write_lines(tmp_path, headings, f"1,simple,{A},Mug,1,4,", f"2,simple,{B},Tea,1,5,")
    async with stocked() as (shop, _):
        counted_at = max([entry.at async for entry in shop.iter_ledger()])
        await shop.import_file(path, kind="set", occurred_at=counted_at)
        assert [await shop.available(sku) for sku in (A, B)] == [4, 5]
