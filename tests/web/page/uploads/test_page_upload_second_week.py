"""The questions and warnings of a preview whose file follows earlier uploads."""

import pytest
from support.web.asgi_shop import running_page
from support.web.markup import text_of
from support.web.tab import Tab

from distinv.api.backend import backend_of
from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow, pytest.mark.usefixtures("current_files")]

QUESTION = "Are these rows already booked?"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        for sku in "MUG", "CUP", "JUG":
            await client.put_item(sku)
        await client.receive({"MUG": 40, "CUP": 12})
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


async def choose(tab, label):
    return await tab.press("Update the preview", **tab.choice(label))


async def mugs(client):
    return (await client.level("MUG")).on_hand


def above_buttons(tab):
    return text_of(tab.html.partition('<div id="preview-actions"')[0])


def sheet(days):
    return "Date,Code,Qty\n" + "".join(f"2020-03-{13 + day},MUG,1\n" for day in range(days))


async def test_repeated_days_are_skipped_without_a_question(tab, client):
    await tab.upload(sheet(2), "orders")
    await choose(tab, "each line as a sale")
    await tab.press("Book the file")
    for days in 4, 5:
        await tab.upload(sheet(days), "orders")
        await tab.press("Book the file")
        assert await mugs(client) == 40 - days


async def test_sales_that_are_booked_after_the_preview_are_asked_about(tab, client):
    await tab.upload(sheet(3).replace(",1\n", ",2\n"), "orders")
    await choose(tab, "each line as a sale")
    book_longer_sheet = tab.button("Book the file")
    await tab.upload(sheet(2), "orders")
    await choose(tab, "each line as a sale")
    await tab.press("Book the file")
    assert QUESTION in await book_longer_sheet()
    assert await mugs(client) == 38


async def test_time_of_undated_sales_keeps_the_counted_stock(tab, client):
    await client.set_on_hand("MUG", 40, reason="count", force=True)
    await tab.upload("reference,sku,quantity\n1,MUG,25\n", "orders")
    await tab.press("Update the preview", arrived_at="2020-03-13T12:00", utc_offset="+00:00")
    await tab.press("Book the file")
    assert await mugs(client) == 40


async def test_preview_names_the_items_that_a_list_lacks(tab, client):
    await client.put_location("van")
    await client.receive({"JUG": 3}, location="van")
    await tab.upload("sku,location,on_hand\nMUG,main,31\n")
    assert "keep their stock: 'CUP'." in above_buttons(tab)
    assert "keep their stock" not in await tab.upload("sku,location,on_hand\nJUG,van,2\n")


async def test_pending_line_of_a_fulfilled_order_is_asked_about(tab, client):
    await client.set_on_hand("MUG", 40, force=True)
    await tab.upload(
        "Name,Fulfillment Status,Fulfilled at,Lineitem quantity,Lineitem sku,"
        "Lineitem fulfillment status\n"
        "#1,fulfilled,2020-03-13 12:00Z,5,MUG,fulfilled\n#1,,,1,MUG,pending\n",
        "orders",
    )
    assert "whether they need shipping" in tab.text
    assert "Questions about this file" in tab.text
    await choose(tab, "removed")
    await tab.press("Book the file")
    assert await mugs(client) == 40
    assert await client.available("MUG") == 40


async def test_delivery_that_was_booked_a_month_ago_is_asked_about(tab, client, monkeypatch):
    delivery = "sku,quantity\nMUG,10\n"
    await tab.upload(delivery, "receive")
    await tab.press("Book the file")
    backend = type(backend_of(client))
    clock_us = backend.clock_us
    monkeypatch.setattr(backend, "clock_us", lambda self: clock_us(self) + 30 * 86_400_000_000)
    assert QUESTION in await tab.upload(delivery, "receive")
    await choose(tab, "further goods")
    await tab.press("Book the file")
    assert await mugs(client) == 60
