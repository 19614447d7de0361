"""The preview of dated lines whose applied counts an open stocktake hides."""

from unittest.mock import Mock

import pytest
from support.dated_shop import DatedShop, hour
from support.files.text_imports import TextImporter

from distinv.api import query_builders

HEADINGS = "reference,sku,quantity,occurred_at"


@pytest.fixture
def shop():
    with DatedShop() as shop:
        yield shop.at(12)


@pytest.mark.slow
def test_preview_needs_no_query_per_level(shop, tmp_path, monkeypatch):
    load = TextImporter(shop, tmp_path / "file.csv").load
    skus = [f"CUP-{number}" for number in range(30)]
    for sku in skus:
        shop.put_item(sku)
    counts = [shop.set_on_hand(sku, 4, force=True, reason="count") for sku in skus[1:]]
    shop.reverse(counts[0].seq)
    shop.at(14).record_count(shop.open_count(), dict.fromkeys(skus, 3))
    ledger = Mock(wraps=query_builders.ledger)
    monkeypatch.setattr(query_builders, "ledger", ledger)
    rows = [f"1,{sku},-9,{hour(9)}" for sku in skus]
    preview = load("adjust", HEADINGS, *rows, dry_run=True)
    assert ledger.call_count < 10
    booked = load("adjust", HEADINGS, *rows, on_error="skip")
    for report in (preview, booked):
        assert [error.line for error in report.errors] == [2, 3]
