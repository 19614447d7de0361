"""Uploads of purchase orders, and of the deliveries for them."""

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

NOTE = "Delivery note,sku,quantity\n77,MUG,7\n77,CUP,5\n"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        for sku in "MUG", "CUP":
            await client.put_item(sku)
        await client.put_location("north")
        await client.expect({"MUG": 10, "CUP": 4}, reference="PO-7", location="north")
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


async def received(client):
    return {line.sku: line.received for line in (await client.get_incoming("PO-7")).lines}


async def test_upload_against_an_order_shows_what_is_missing_or_extra(tab, client):
    await tab.open("/ui/files?kind=receive&against=PO-7")
    assert 'name="against" value="PO-7"' in tab.html
    assert 'value="north" selected' in tab.html
    await tab.upload(NOTE, "receive", against="PO-7", location="")
    assert "7 of 10 3 missing" in tab.text
    assert "5 of 4 1 extra" in tab.text
    assert await received(client) == {"MUG": 0, "CUP": 0}
    await tab.press("Book the file")
    assert await received(client) == {"MUG": 7, "CUP": 5}
    assert (await client.level("MUG", "north")).on_hand == 7
    await tab.press("Undo")
    assert await received(client) == {"MUG": 0, "CUP": 0}


async def test_upload_asks_for_its_order(tab, client):
    await tab.upload(NOTE, "receive", location="north")
    assert "Which order or shipment does this delivery belong to?" in tab.text
    await tab.press("Update the preview", **tab.choice("PO-7"))
    await tab.press("Book the file")
    assert await received(client) == {"MUG": 7, "CUP": 5}


async def test_upload_asks_about_a_note_that_fits_no_order(tab, client):
    await client.put_item("TEA")
    await tab.upload(NOTE + "77,TEA,1\n", "receive", location="north")
    await tab.press("Update the preview", **tab.choice("Always take"))
    assert "no single order or shipment fits" in tab.text
    await tab.press("Update the preview", **tab.choice("PO-7"))
    await tab.press("Book the file")
    assert await received(client) == {"MUG": 7, "CUP": 5, "TEA": 1}


async def test_upload_asks_about_a_note_received_by_hand(tab, client):
    await client.receive({"MUG": 7}, reference="77")
    await tab.upload(NOTE, "receive", location="main")
    assert "already received by hand, with 1 of its items" in tab.text
    await tab.press("Update the preview", **tab.choice("Skip these items"))
    await tab.press("Book the file")
    assert [(await client.level(sku)).on_hand for sku in ("MUG", "CUP")] == [7, 5]


async def test_upload_of_a_purchase_order_becomes_a_record(tab, client):
    await tab.upload("Purchase order PO-8\n\nsku,quantity\nMUG,3\n", "receive", location="north")
    await tab.press("Update the preview", **tab.choice("as a purchase order"))
    await tab.press("Book the file")
    assert 'value="undo"' not in tab.html
    order = await client.get_incoming("PO-8")
    assert (order.location, order.lines[0].outstanding) == ("north", 3)
    assert "Purchase order" in await tab.open("/ui/files")


async def test_upload_form_reports_an_unknown_order(tab):
    await tab.open("/ui/files?kind=receive&against=PO-9")
    assert 'role="alert"' in tab.html
    assert 'name="against"' not in tab.html
