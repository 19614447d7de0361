"""The stock report on the page and in the HTTP API."""

from __future__ import annotations

import pytest
import test_page

from distinv.testing import jumping_clock

pytestmark = pytest.mark.anyio
shop = test_page.shop


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def test_report_is_downloaded_in_the_visitors_language(shop):
    await shop.client.put_item("007", unit="kg", scale=2)
    delivery = await shop.client.receive({"007": 300})
    loss = await shop.client.adjust({"007": -25})
    assert 'href="/ui/report"' in await shop.text("/ui/history")
    assert "Bestandsbericht" in await shop.text("/ui/report?lang=de")
    days = f"from={delivery.at.astimezone():%F}&to={loss.at.astimezone():%F}"
    text = await shop.text(f"/ui/download?table=report&by=location&lang=de&{days}")
    headings, first, *_ = text.splitlines()
    assert headings.endswith('"Korrektur";"Inventurdifferenz";"Endbestand"')
    assert first == '"=""007""";;"main";"kg";0;3;0;0;0;-0,25;0;2,75'


async def test_export_route_takes_a_period(shop):
    sale = await shop.client.purchase({"MUG": 2})
    await shop.client.purchase({"MUG": 1})
    text = await shop.text(f"/exports/report?since={sale.seq}&until={sale.seq}&by_location=true")
    assert '"MUG","Blue mug","main","each",5,0,2,0,0,0,0,3\n' in text
