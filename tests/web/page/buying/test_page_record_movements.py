"""The deliveries that the page of a purchase order lists, and the work of finding them."""

import re
from datetime import timedelta

import pytest
from support.web.markup import text_of
from support.web.tab import Tab

from distinv.inventory.state import reading
from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

EARLIER_SALES = 300


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(shop):
    """The client of a shop that has sold many mugs, and has then ordered 9."""
    await shop.client.receive({"MUG": 1_000})
    await sell(shop.client, EARLIER_SALES)
    await shop.client.expect({"MUG": 9}, reference="PO-7")
    return shop.client


@pytest.fixture
def rows_sent(monkeypatch):
    """The number of rows in each page of the ledger that a server sends."""
    counts = []
    ledger_page = reading.ledger_page

    def counted(*arguments):
        page = ledger_page(*arguments)
        counts.append(len(page.entries))
        return page

    monkeypatch.setattr(reading, "ledger_page", counted)
    return counts


async def sell(client, times):
    for _ in range(times):
        await client.purchase({"MUG": 1})


async def section(shop):
    await shop.stock.catch_up()
    tab = Tab(shop.app)
    await tab.open("/ui/incoming/record?reference=PO-7")
    return tab.html.partition('id="movements"')[2].partition("</section>")[0]


async def listed(shop):
    return [text_of(link) for link in re.findall("(?s)<a .*?</a>", await section(shop))]


async def test_only_delivery_is_found_without_the_ledger(shop, client, rows_sent):
    await client.receive({"MUG": 4}, against="PO-7", reference="DN-1")
    rows_sent.clear()
    assert await listed(shop) == ["Delivery DN-1"]
    assert rows_sent == []


@pytest.mark.parametrize("sales_between", [0, 60])
async def test_search_reads_few_of_the_sales_before_the_first_delivery(
    shop, client, rows_sent, sales_between
):
    await client.receive({"MUG": 4}, against="PO-7", reference="DN-1")
    await sell(client, sales_between)
    await client.receive({"MUG": 1}, against="PO-7", reference="DN-2")
    rows_sent.clear()
    assert await listed(shop) == ["Delivery DN-1", "Delivery DN-2"]
    assert sales_between < sum(rows_sent) < EARLIER_SALES


async def test_undone_delivery_does_not_hide_an_equal_earlier_one(shop, client):
    await client.receive({"MUG": 4}, against="PO-7", reference="DN-1")
    second = await client.receive({"MUG": 4}, against="PO-7", reference="DN-2")
    await client.reverse(second.seq, reason="correction", reference="oops")
    await client.expect({"MUG": 12}, reference="PO-7", update=True)
    assert await listed(shop) == ["Delivery DN-1", "Delivery DN-2", "Undone oops"]


@pytest.mark.parametrize(("undone", "kept"), [("FLOUR", "MUG"), ("MUG", "FLOUR")])
async def test_delivery_is_listed_with_the_undoing_of_any_of_its_lines(shop, client, undone, kept):
    await client.expect({"FLOUR": 9, "MUG": 9}, reference="PO-7", update=True)
    first = await client.receive({"FLOUR": 2, "MUG": 2}, against="PO-7", reference="DN-1")
    await client.reverse(first.seq, lines={undone: 2}, reason="correction", reference="oops")
    await client.receive({kept: 1}, against="PO-7", reference="DN-2")
    assert await listed(shop) == ["Delivery DN-1", "Undone oops", "Delivery DN-2"]


async def test_undone_line_does_not_stand_in_for_its_second_delivery(shop, client):
    await client.expect({"FLOUR": 9, "MUG": 9}, reference="PO-7", update=True)
    first = await client.receive({"FLOUR": 2, "MUG": 2}, against="PO-7", reference="DN-1")
    await client.reverse(first.seq, lines={"MUG": 2}, reason="correction", reference="oops")
    await client.receive({"MUG": 2}, against="PO-7", reference="DN-2")
    await client.receive({"FLOUR": 1}, against="PO-7", reference="DN-3")
    assert await listed(shop) == ["Delivery DN-1", "Undone oops", "Delivery DN-2", "Delivery DN-3"]


async def test_closing_an_order_is_no_movement(shop, client):
    await client.receive({"MUG": 4}, against="PO-7", reference="DN-1")
    await client.close_incoming("PO-7")
    assert await listed(shop) == ["Delivery DN-1"]


async def test_late_delivery_shows_the_time_of_its_arrival(shop, client):
    arrival = (await client.get_incoming("PO-7")).created_at - timedelta(hours=3)
    await client.receive({"MUG": 4}, against="PO-7", occurred_at=arrival)
    assert f'datetime="{arrival.isoformat(timespec="seconds")}"' in await section(shop)
