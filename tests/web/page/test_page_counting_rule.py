"""The stocktake screens state the rule for counting only in a shop that imports orders."""

from __future__ import annotations

import pytest
from support.web.asgi_shop import COUNT

from distinv.testing import jumping_clock
from distinv.web.page import imported_orders

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

SENTENCES = "import right before you count", "Only if the import books orders at their order date"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def shown_sentences(shop):
    views = [await shop.text(path) for path in (COUNT, "/ui/stocktakes")]
    return [sentence in view for view in views for sentence in SENTENCES]


async def test_rule_appears_once_orders_have_been_imported(shop, tmp_path, monkeypatch):
    monkeypatch.setattr(imported_orders, "_PAGE_ROWS", 5)
    await shop.client.open_count()
    (tmp_path / "delivery.csv").write_text("sku,quantity\nMUG,50\n")
    await shop.client.import_file(tmp_path / "delivery.csv", kind="receive")
    await shop.client.ship({"MUG": 1}, note="by hand")
    assert not any(await shown_sentences(shop))

    (tmp_path / "orders.csv").write_text("reference,sku,quantity\n17,MUG,3\n")
    await shop.client.import_file(tmp_path / "orders.csv", kind="orders")
    for _ in range(30):
        await shop.client.ship({"MUG": 1})
    assert all(await shown_sentences(shop))
