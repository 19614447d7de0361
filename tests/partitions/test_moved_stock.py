"""Splitting and merging an inventory duplicates neither items nor sales."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from partitioned_shop import SKUS, UNSOLD, A, B, C, client_of, memory_clusters, stock, stocked
from support.files.reports import awaited_report, report_of

from distinv import (
    ImportReport,
    InvalidSku,
    InventoryStore,
    PartitionedClient,
    calls,
)
from distinv.config import Config, Limits
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.wire.versions import NEWEST_PROTOCOL, Since

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.parametrize("anyio_backend", ["asyncio"]),
    pytest.mark.usefixtures("current_files"),
]


@pytest.mark.slow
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
        report = await awaited_report(first.import_file(path, kind="set"))
        assert [(error.line, error.code) for error in report.errors] == [(3, InvalidSku.code)]
        assert await stock(shop) == UNSOLD
        await first.delete_item(LAYOUT_SKU)
        await first.put_item(B)


@pytest.mark.slow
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


@pytest.mark.slow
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
async def moved(
    folder: Path, format: str = "csv", **options: Any
) -> AsyncIterator[PartitionedClient]:
    """Yield partitions that were filled as the manual says, with ten units of each SKU."""
    async with memory_clusters() as clusters, client_of(clusters) as shop:
        with InventoryStore(":memory:") as old:
            for sku in SKUS:
                old.put_item(sku)
            old.receive(dict.fromkeys(SKUS, 10))
            for what, kind in (("items", "items"), ("levels", "set")):
                path = folder / f"{what}.{format}"
                old.export(path, what=what, format=format, **options)
                await shop.import_file(path, kind=kind)
        yield shop


async def asks(
    shop: PartitionedClient, folder: Path, *orders: str, headings: str = "reference", **options: Any
) -> bool:
    """Import orders for one unit each in two partitions. Return whether the import has asked."""
    path = folder / "orders.csv"
    lines = [f"{order},{sku},1\n" for order in orders for sku in (A, B)]
    path.write_text(f"{headings},sku,quantity\n" + "".join(lines))
    report = await awaited_report(shop.import_file(path, kind="orders", **options))
    return any("into these partitions" in error.message for error in report.errors)


@pytest.mark.slow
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


@pytest.mark.slow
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


@pytest.mark.slow
async def test_one_answer_does_not_cover_later_random_ids(tmp_path: Path) -> None:
    async with moved(tmp_path, for_excel=True) as shop:
        assert not await asks(shop, tmp_path, "7f3a9c1e", archived_orders="new")
        assert not await asks(shop, tmp_path, "7f3a9c1e")
        assert await asks(shop, tmp_path, "9b2d4e6a")
        assert await shop.available(A) == 9


@pytest.mark.slow
@pytest.mark.parametrize("booked", [["R204817"], ["R204817", "R551093", "R380266"]])
async def test_higher_random_number_is_no_serial(tmp_path: Path, booked: list[str]) -> None:
    async with moved(tmp_path) as shop:
        assert not await asks(shop, tmp_path, *booked, archived_orders="new")
        assert await asks(shop, tmp_path, "R918342")


@pytest.mark.slow
async def test_move_without_the_items_file(tmp_path: Path) -> None:
    path = tmp_path / "levels.csv"
    async with stocked() as (old, _):
        await old.export(path)
    async with memory_clusters() as clusters, client_of(clusters) as shop:
        await shop.import_file(path, kind="set", create=True)
        await shop.export(path, what="items")
        assert "barcode" not in path.read_text()
        for partition in shop.partitions:  # Editing a catalog keeps the label.
            await partition.export(path, what="items")
            assert not (await partition.import_file(path, kind="items")).errors
        assert await asks(shop, tmp_path, "1")


def warns(report: ImportReport) -> bool:
    return any("count twice" in note for note in report.notes)


@pytest.mark.slow
async def test_only_the_import_that_moves_stock_warns(tmp_path: Path) -> None:
    path = tmp_path / "levels.csv"
    with InventoryStore(":memory:") as old, InventoryStore(":memory:") as new:
        old.put_item(A)
        old.receive({A: 10})
        old.export(path)
        assert not warns(old.import_file(path, kind="set"))
        assert warns(new.import_file(path, kind="set", dry_run=True))
        assert warns(new.import_file(path, kind="set"))
        assert not warns(new.import_file(path, kind="set"))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["orders", "receive", "adjust"])
async def test_new_shop_is_not_warned(tmp_path: Path, kind: str) -> None:
    path = tmp_path / "file.csv"
    path.write_text(f"sku,on_hand\n{A},10\n")
    with InventoryStore(":memory:") as store:
        assert not warns(store.import_file(path, kind="set"))
        path.write_text(f"reference,sku,quantity,reason\n1,{A},1,other\n")
        os.utime(path, (0, 0))
        report = store.import_file(path, kind=kind)
        assert report.applied == 1
        assert not warns(report)


@pytest.mark.slow
@pytest.mark.parametrize("imports_items", [False, True])
async def test_new_shop_is_not_asked(tmp_path: Path, imports_items: bool) -> None:
    path = tmp_path / "list.csv"
    async with memory_clusters() as clusters, client_of(clusters) as shop:
        if imports_items:
            path.write_text(f"sku,name\n{A},Mug\n{B},Tea\n")
            await shop.import_file(path, kind="items")
            await shop.export(path, what="items")
            await shop.import_file(path, kind="items")  # It edits its catalog before it has stock.
        path.write_text(f"sku,on_hand\n{A},10\n{B},10\n")
        await shop.import_file(path, kind="set")
        await shop.export(path, what="items")
        await shop.import_file(path, kind="items")  # Editing its own catalog is no move.
        assert not await asks(shop, tmp_path, "1")
        assert await shop.available(A) == 9


@pytest.mark.parametrize("is_merged", [False, True])
async def test_record_of_an_older_release_applies_unless_items_were_merged(
    tmp_path: Path, is_merged: bool
) -> None:
    path = tmp_path / "stock.csv"
    path.write_text(f"sku,on_hand\n{A},1\n{C},1\n")
    with InventoryStore(":memory:") as store:
        store.put_item(B if is_merged else A)
        store.put_item(LAYOUT_SKU, name="partition 1 of 3")
        assert bool(report_of(store.import_file, path, kind="set", create=True).errors) != is_merged
        if not is_merged:
            with pytest.raises(InvalidSku, match="delete the item 'distinv:partition'"):
                store.put_item(C)


async def test_ownership_does_not_depend_on_what_has_been_written() -> None:
    with InventoryStore(":memory:") as store:
        record = calls.put_item(LAYOUT_SKU, name="partition 1 of 3")
        store.execute([calls.put_item(B), record, calls.put_item(C)])
        with pytest.raises(InvalidSku):
            store.execute([calls.delete_item(B), calls.delete_item(C), calls.put_item(B)])


@pytest.mark.slow
async def test_older_client_can_merge(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distinv.files.booking.jobs.batches.suspend_ownership", AsyncMock())
    path = tmp_path / "items.csv"
    async with stocked() as (shop, _):
        with InventoryStore(":memory:") as merged:
            for partition in shop.partitions:
                await partition.export(path, what="items")
                for import_id in (None, f"again-{id(partition)}"):
                    assert not merged.import_file(path, kind="items", import_id=import_id).errors
            assert [item.sku for item in merged.list_items(prefix="SKU")] == SKUS


@pytest.mark.slow
async def test_empty_ledger_page_neither_hides_nor_suggests_a_move(tmp_path: Path) -> None:
    path = tmp_path / "levels.csv"
    async with stocked() as (old, _):
        await old.export(path)
    config = Config(limits=Limits(page_scan_rows=3))
    async with memory_clusters(config=config) as clusters, client_of(clusters) as shop:
        for is_first in (True, False):
            for sku in SKUS:
                await shop.put_item(sku)
            assert warns(await shop.import_file(path, kind="set")) == is_first
        assert await asks(shop, tmp_path, "1")
