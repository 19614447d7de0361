"""The period of a report without dates, as the ledger's own times give it."""

from __future__ import annotations

import pytest
from support.files.order_imports import OrderImportStore
from support.inventory.archiving import archive_up_to

from distinv.api.backend import backend_of
from distinv.files.orders.undated_reports import UndatedReport
from distinv.files.reading.import_rows import ImportRow
from distinv.files.timing.lines import DAY_US
from distinv.inventory.protocol.commands import Metadata

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


async def counted_skus(shop):
    report = UndatedReport(backend_of(shop), None)
    about = Metadata(reference="file 0123456789abcdef:2")
    list(report.noting([ImportRow(2, sku, "main", -1, about=about) for sku in "ABC"]))
    return await report.counted_skus()


async def test_undated_report_covers_seven_days_once_the_previous_one_is_archived(tmp_path):
    with OrderImportStore(tmp_path) as shop:
        previous = shop.load("Code,Qty", "A,1", unnumbered_sales=True)
        for sku, days in ("A", 0), ("B", 10), ("C", 7):
            shop.now.now_us += days * DAY_US
            shop.set_on_hand(sku, 50, reason="count", force=True)
        shop.now.now_us += 3 * DAY_US
        assert await counted_skus(shop) == ["B", "C"]
        archive_up_to(shop, previous.seq)
        assert await counted_skus(shop) == ["C"]
