"""The page shows each movement in the unit in which it was booked."""

import csv

import pytest
from support.web.markup import cells

from distinv import calls
from distinv.inventory.protocol.queries import FormerUnitsQuery
from distinv.testing import jumping_clock

pytestmark = pytest.mark.anyio

CREATE = calls.put_item("OIL", unit="kg", scale=1)
RECEIVE = calls.receive({"OIL": 15})
SELL = calls.purchase({"OIL": 15})
RESCALE = calls.put_item("OIL", unit="kg", scale=3)
IN_GRAMS = calls.put_item("OIL", unit="g", scale=0)
DELETE = calls.delete_item("OIL")
REFILL = calls.receive({"OIL": 250})


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def book(shop, *commands):
    seqs = [(await shop.client.execute(command)).seq for command in commands]
    await shop.stock.wait(seqs[-1])
    return seqs


async def downloaded(shop):
    text = await shop.text("/ui/download?table=history&sku=OIL")
    return [f"{row['Change']} {row['Unit']}" for row in csv.DictReader(text.splitlines())]


@pytest.mark.slow
@pytest.mark.parametrize(
    "commands",
    [
        [[SELL], [RESCALE], [REFILL]],
        [[SELL, RESCALE, REFILL]],
        [[SELL, DELETE], [RESCALE, REFILL]],
        [[SELL], [IN_GRAMS, RESCALE, REFILL]],
        [[SELL], [IN_GRAMS, CREATE], [RESCALE, REFILL]],
        [[SELL], [CREATE, IN_GRAMS, RESCALE, REFILL]],
    ],
)
async def test_history_keeps_the_former_scale(shop, commands):
    await book(shop, [CREATE, RECEIVE], *commands)
    assert await downloaded(shop) == ["0.25 kg", "-1.5 kg", "1.5 kg"]
    page = await shop.text("/ui/article?sku=OIL")
    assert [row[-2] for row in cells(page, "history")[1:]] == ["+0.25 kg", "−1.5 kg", "+1.5 kg"]


async def test_equal_entries_in_two_scales_show_no_guessed_quantity(shop):
    await book(shop, [CREATE], [RECEIVE, SELL, RESCALE, RECEIVE])
    assert await downloaded(shop) == ["15 ?", "-1.5 kg", "15 ?"]


@pytest.mark.slow
async def test_deleted_item_keeps_its_unit(shop):
    _, sale, _ = await book(shop, [CREATE, RECEIVE], [SELL], [DELETE])
    page = await shop.text("/ui/history?sku=OIL")
    assert [row[-3] for row in cells(page, "history")[1:]] == ["−1.5 kg", "+1.5 kg"]
    assert "/ui/article?sku=OIL" not in page
    assert cells(await shop.text(f"/ui/booking?seq={sale}"), "return")[1][1] == "1.5 kg"


@pytest.mark.slow
async def test_booking_and_chart_do_not_mix_units(shop):
    _, seq = await book(shop, [CREATE, RECEIVE], [SELL, IN_GRAMS, calls.receive({"OIL": 2})])
    lines = cells(await shop.text(f"/ui/booking?seq={seq}"), "return")[1:]
    assert [change for _, change, _ in lines] == ["−1.5 kg", "+2 g"]
    assert "between 0\xa0g and 2\xa0g" in await shop.text("/ui/article?sku=OIL")


@pytest.mark.slow
async def test_only_changed_items_need_the_query(shop, monkeypatch):
    asked = []
    monkeypatch.setattr(FormerUnitsQuery, "check", lambda query, limits: asked.append(query))
    await book(shop, [CREATE], [RECEIVE])
    assert await downloaded(shop) == ["1.5 kg"]
    assert not asked
    await book(shop, [calls.put_item("OIL", name="Olive oil")])
    assert await downloaded(shop) == ["1.5 kg"]
    assert asked
