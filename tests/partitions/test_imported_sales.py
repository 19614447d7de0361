"""Unnumbered sales and unlisted items in a partitioned inventory."""

from pathlib import Path

import pytest
from partitioned_shop import A, B, stocked

from distinv import AnswerNeeded
from distinv.api.backend import backend_of
from distinv.config import KEYS_KEPT_LEAST_US
from distinv.files.booking.documents import attempts, deliveries
from distinv.files.booking.jobs.batches import BatchImport

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.slow,
    pytest.mark.parametrize("anyio_backend", ["asyncio"]),
]


async def test_partitions_book_unnumbered_sales_once(tmp_path: Path) -> None:
    path = tmp_path / "sales.csv"
    path.write_text(f"sku,quantity\n{A},1\n{B},1\n")
    async with stocked() as (shop, _):
        first = await shop.import_file(path, kind="orders", unnumbered_sales=True)
        second = await shop.import_file(path, kind="orders", unnumbered_sales=True)
    assert (first.applied, second.replayed) == (2, 2)


async def test_order_across_partitions_stays_without_its_unlisted_item(tmp_path: Path) -> None:
    path = tmp_path / "orders.csv"
    path.write_text(f"reference,sku,quantity\n1,{A},1\n1,{B},1\n1,BAG,1\n")
    async with stocked() as (shop, _):
        first = await shop.import_file(path, kind="orders", unlisted_items=["BAG"])
        await shop.put_item("BAG")
        await shop.receive({"BAG": 5})
        for layout in first.layout, None:
            report = await shop.import_file(path, kind="orders", layout=layout)
            assert (report.replayed, report.without_effect, report.errors) == (2, 1, ())


async def test_delivery_whose_keys_have_expired_is_found(tmp_path: Path, monkeypatch) -> None:
    async def no_keys(*arguments):
        return {}

    path = tmp_path / "note.csv"
    path.write_text(f"sku,quantity\n{A},1\n{B},1\n")
    async with stocked() as (shop, _):
        with monkeypatch.context() as old:  # Release 1.1 wrote no marks of documents.
            old.setattr(BatchImport, "_marked", lambda job, batch: batch.rows)
            await shop.import_file(path, kind="receive", import_id="monday")
        later_us = backend_of(shop).clock_us() + 3 * KEYS_KEPT_LEAST_US
        monkeypatch.setattr(type(backend_of(shop)), "clock_us", lambda backend: later_us)
        for module in attempts, deliveries:
            monkeypatch.setattr(module, "sent_batches", no_keys)
        with pytest.raises(AnswerNeeded, match="import monday booked"):
            await shop.import_file(path, kind="receive", import_id="monday")
