"""The preview shows what a visitor needs to know, and always offers a way to go on."""

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.slow,
    pytest.mark.usefixtures("no_saved_layouts", "current_files"),
]

PRODUCTS = "ID,Type,SKU,Name,In stock?,Stock\n1,simple,MUG,Mug,1,{}\n"
BOOKED = "Are these rows already booked?"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client():
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.put_item("FLOUR", unit="kg", scale=3)
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("sales.csv", "Date,SKU,Qty\n2026-01-05,MUG,2\n"),
        ("sales.json", '[{"sku": "MUG", "quantity": 2}]'),
    ],
)
async def test_missing_column_is_a_question_at_a_chosen_location(tab, client, name, text):
    await client.put_location("york")
    await client.receive({"MUG": 9}, location="york")
    await tab.upload(text, "orders", name, location="york")
    assert "cannot be imported" not in tab.text
    assert "No role, but may still be used" in tab.text
    await tab.press("Update the preview", **tab.choice("without order numbers"))
    await tab.press("Book the file")
    assert (await client.level("MUG", "york")).on_hand == 7


async def test_shelf_counts_in_an_export_get_no_waiting_orders_in_this_upload(tab, client):
    await tab.upload("reference,sku,quantity,status\n1,MUG,2,processing\n", "orders")
    await tab.press("Book the file")
    await tab.upload(PRODUCTS.format(12))
    assert "Questions about this file" not in tab.text
    await tab.press("Update the preview", shelf="yes")
    await tab.press("Book the file")
    assert (await client.level("MUG")).on_hand == 12

    await tab.upload(PRODUCTS.format(9))
    assert "These figures were counted on the shelf" in tab.text
    if 'value="book"' not in tab.html:
        await tab.press("Update the preview", **tab.choice("now"))
    await tab.press("Book the file")
    assert (await client.level("MUG")).on_hand == 11


async def test_plain_stock_list_has_no_box_for_shelf_counts(tab):
    await tab.upload("sku,on_hand\nMUG,3\n")
    assert "counted on the shelf" not in tab.text


@pytest.mark.parametrize("booking", [{"reference": "DN-1"}, {"against": "PO-7"}])
async def test_question_shows_the_goods_that_were_received_by_hand(tab, client, booking):
    if "against" in booking:
        await client.expect({"MUG": 20, "FLOUR": 5_000}, reference="PO-7")
    await client.receive({"MUG": 7, "FLOUR": 1_500}, **booking)
    (number,) = booking.values()
    await tab.upload(f"reference,sku,quantity\n{number},MUG,6\n", "receive")
    assert BOOKED in tab.text
    assert "MUG 7" in tab.text
    assert "FLOUR 1.5" in tab.text
    assert "Latest booking: 20" in tab.text


async def test_question_shows_the_goods_of_the_earlier_import(tab):
    await tab.upload("reference,sku,quantity\nDN-1,MUG,7\n", "receive")
    await tab.press("Book the file")
    await tab.upload("reference,sku,quantity\nDN-1,MUG,6\n", "receive")
    assert BOOKED in tab.text
    assert "Booked before Quantity MUG 7 Latest booking" in tab.text


async def test_preview_and_result_tell_used_columns_from_ignored_ones(tab):
    await tab.upload("SKU,Qty,Received on,Price\nMUG,7,2026-01-05,4\n", "receive")
    assert "Received on → Dates the lines Ignored: Price" in tab.text
    await tab.press("Book the file")
    assert "Received on Dates the lines Ignored: Price" in tab.text
