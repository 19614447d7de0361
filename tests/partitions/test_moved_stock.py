"""Splitting and merging an inventory duplicates neither items nor sales."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from partitioned_shop import SKUS, UNSOLD, A, B, client_of, memory_clusters, stock, stocked

from distinv import InvalidSku, InventoryStore, PartitionedClient
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.wire.versions import NEWEST_PROTOCOL, Since

pytestmark = [pytest.mark.anyio, pytest.mark.parametrize("anyio_backend", ["asyncio"])]


async def test_partition_creates_only_its_own_items(tmp_path: Path) -> None:
    path = tmp_path / "stock.csv"
    path.write_text(f"sku,on_hand\n{A},1\n{B},1\n")
    async with stocked() as (shop, _):
        first = shop.partition(A)
        await first.export(tmp_path / "own.csv", what="items")
        await first.import_file(tmp_path / "own.csv", kind="items")
        for barcodes in (None, ["4006381333931"]):
            with pytest.raises(InvalidSku, match="belongs to partition 2"):
                await first.put_item(B, barcodes=barcodes)
        report = await first.import_file(path, kind="set")
        assert [(error.line, error.code) for error in report.errors] == [(3, InvalidSku.code)]
        assert await stock(shop) == UNSOLD
        await first.delete_item(LAYOUT_SKU)
        await first.put_item(B)


async def test_foreign_item_of_an_older_protocol_stays_usable() -> None:
    async with stocked() as (shop, _):
        first = shop.partition(A)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Since, "OWNED_ITEMS", NEWEST_PROTOCOL + 1)
            await first.put_item(B)
        await first.put_item(B, name="Stray")
        await first.receive({B: 1})
        await first.ship({B: 1})
        await first.delete_item(B)


@pytest.mark.parametrize("format", ["csv", "jsonl", "xlsx"])
async def test_exports_of_single_partitions_can_be_merged(tmp_path: Path, format: str) -> None:
    path = tmp_path / f"items.{format}"
    async with stocked() as (shop, _):
        first = shop.partition(A)
        with InventoryStore(":memory:") as merged:
            for partition in shop.partitions:
                await partition.export(path, what="items", format=format)
                assert not merged.import_file(path, kind="items").errors
                assert not (await first.import_file(path, kind="items")).errors
            assert [item.sku for item in merged.list_items(prefix="SKU")] == SKUS
            assert [item.sku for item in await first.list_items(prefix="SKU")] == SKUS


@asynccontextmanager
async def moved(folder: Path, format: str = "csv") -> AsyncIterator[PartitionedClient]:
    """Yield partitions that were filled as the manual says, with ten units of each SKU."""
    async with memory_clusters() as clusters, client_of(clusters) as shop:
        with InventoryStore(":memory:") as old:
            for sku in SKUS:
                old.put_item(sku)
            old.receive(dict.fromkeys(SKUS, 10))
            for what, kind in (("items", "items"), ("levels", "set")):
                path = folder / f"{what}.{format}"
                old.export(path, what=what, format=format)
                await shop.import_file(path, kind=kind)
        yield shop


async def asks(
    shop: PartitionedClient, folder: Path, *orders: str, headings: str = "reference", **options: Any
) -> bool:
    """Import orders for one unit each in two partitions. Return whether the import has asked."""
    path = folder / "orders.csv"
    lines = [f"{order},{sku},1\n" for order in orders for sku in (A, B)]
    path.write_text(f"{headings},sku,quantity\n" + "".join(lines))
    report = await shop.import_file(path, kind="orders", **options)
    return any("into these partitions" in error.message for error in report.errors)


@pytest.mark.parametrize("format", ["csv", "jsonl", "xlsx"])
async def test_undated_orders_need_one_answer(tmp_path: Path, format: str) -> None:
    async with moved(tmp_path, format) as shop:
        assert await asks(shop, tmp_path, "#98")
        assert not await asks(shop, tmp_path, "#97", "#99", archived_orders="new")
        assert not await asks(shop, tmp_path, "#99", "#101")
        assert not await asks(shop, tmp_path, "#100"), "it was paid late"
        assert await asks(shop, tmp_path, "#98")
        assert await asks(shop, tmp_path, "EBAY-500"), "another channel has its own numbers"
        assert await shop.available(A) == 6


@pytest.mark.parametrize("column", ["order date", "occurred_at"])
async def test_orders_dated_after_the_move_need_no_answer(tmp_path: Path, column: str) -> None:
    async with moved(tmp_path) as shop:
        (first,) = await shop.ledger(limit=1)
        later = timedelta(seconds=1) if column == "occurred_at" else timedelta(days=2)
        old = f"9,{(first.at - timedelta(days=2)).isoformat()}"
        new = f"2,{(first.at + later).isoformat()}"
        headings = f"reference,{column}"
        assert not await asks(shop, tmp_path, new, headings=headings)
        assert await asks(shop, tmp_path, old, new, headings=headings)
        assert not await asks(shop, tmp_path, old, new, headings=headings, archived_orders="skip")
        assert await shop.available(A) == 9


async def test_new_shop_that_begins_with_a_stock_list_is_not_asked(tmp_path: Path) -> None:
    path = tmp_path / "stock.csv"
    path.write_text(f"sku,on_hand\n{A},10\n{B},10\n")
    async with memory_clusters() as clusters, client_of(clusters) as shop:
        await shop.import_file(path, kind="set")
        assert not await asks(shop, tmp_path, "1")
        assert await shop.available(A) == 9
