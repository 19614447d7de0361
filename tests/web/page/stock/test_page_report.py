"""The stock report on the page and in the HTTP API."""

import json
from datetime import timedelta

import pytest

from distinv.testing import jumping_clock

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.slow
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


@pytest.mark.slow
async def test_export_route_takes_a_period(shop):
    sale = await shop.client.purchase({"MUG": 2})
    await shop.client.purchase({"MUG": 1})
    seq = f"seq:{sale.seq}"
    text = await shop.text(f"/exports/report?since={seq}&until={seq}&by_location=true")
    assert '"MUG","Blue mug","main","each",5,0,2,0,0,0,0,3\n' in text


@pytest.mark.slow
async def test_export_route_states_its_period_and_warnings(shop):
    await shop.client.put_item("00417")
    await shop.client.receive({"00417": 1})
    headers = (await shop.get("/exports/report?since=2001-01-01T00:00%2B01:00")).headers
    period = json.loads(headers["distinv-period"])
    assert (period["since"], period["time_zone"]) == ("2001-01-01T00:00:00+01:00", "UTC+01:00")
    assert headers["distinv-warning"].endswith("for_excel=true")


async def test_page_states_the_period_and_the_zone(shop):
    assert "in the time zone" in await shop.text("/ui/report")
    response = await shop.get("/ui/download?table=report&from=2026-01-01&to=2126-01-31")
    name = response.headers["content-disposition"]
    assert "report-2026-01-01-to-2126-01-31-" in name
    assert name.endswith('-by-booking-date.csv"')


@pytest.mark.slow
async def test_openapi_offers_a_seq_exactly_where_a_route_takes_one(shop):
    await shop.client.open_count()
    for path, methods in (await shop.get("/openapi.json")).json["paths"].items():
        for parameter in methods.get("get", {}).get("parameters", ()):
            name = parameter["name"]
            if name not in ("at", "since", "until"):
                continue
            url = path.format(id=1, sku="MUG", what="levels" if name == "at" else "report")
            takes_seq = (await shop.get(f"{url}?{name}=seq:3")).status == 200
            assert ("seq" in parameter["description"]) == takes_seq, url
            assert ("a seq" in await shop.text(f"{url}?{name}=soon")) == takes_seq, url
            assert (await shop.get(f"{url}?{name}=2999-01-01T00:00Z")).status == 200


@pytest.mark.slow
@pytest.mark.parametrize(
    "path", ["/exports/report?until={}T00:00Z", "/ui/download?table=report&to={}"]
)
async def test_report_can_be_dated_by_event(shop, path):
    now = (await shop.client.receive({"MUG": 1})).at
    await shop.client.receive({"FLOUR": 1}, occurred_at=now - timedelta(days=6))
    path = path.format(now.date() - timedelta(days=3))
    assert "FLOUR" not in await shop.text(path)
    response = await shop.get(f"{path}&dated_by=event")
    assert b"FLOUR" in response.body
    assert json.loads(response.headers["distinv-period"])["dated_by"] == "event"
    assert (await shop.get(f"{path}&dated_by=other")).status == 400
