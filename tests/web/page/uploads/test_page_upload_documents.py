"""Uploads that complete, correct or overlap earlier ones. A preview must equal its booking."""

import re

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

QUESTION = "Are these rows already booked?"
TYPED = {"arrived_at": "2020-03-13T12:00", "utc_offset": "+00:00"}


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        for sku in "MUG", "CUP":
            await client.put_item(sku)
        await client.receive({"MUG": 100, "CUP": 100})
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


async def stock(client):
    return {level.sku: level.on_hand for level in await client.list_levels()}


async def choose(tab, label):
    assert 'value="book"' not in tab.html
    assert not re.search(r' checked name="answer-', tab.html)
    await tab.press("Update the preview", **tab.choice(label))


async def book(tab, client, button="Book the file", **changes):
    """Check that the preview shows these changes of stock, and that the button books them."""
    before = await stock(client)
    for sku, change in changes.items():
        assert re.search(rf"{sku}\D+{before.get(sku, 0)} {before.get(sku, 0) + change}\b", tab.text)
    for sku in before.keys() - changes.keys():
        assert not re.search(rf"{sku}\D+{before[sku]} \d", tab.text)
    await tab.press(button)
    after = await stock(client)
    moved = {sku: units - before.get(sku, 0) for sku, units in after.items()}
    assert {sku: change for sku, change in moved.items() if change} == changes


async def test_mended_numbered_note_books_only_the_mended_line(tab, client):
    note = "Delivery note,sku,quantity\n7,MUG,12\n7,CUP,{}\n"
    await tab.upload(note.format("3O"), "receive")
    await book(tab, client, "Book the valid lines", MUG=12)
    await tab.upload(note.format("30"), "receive")
    await book(tab, client, CUP=30)


@pytest.mark.parametrize("typed", [{}, {"reference": "DN-7", **TYPED}])
async def test_mended_note_books_only_the_mended_line(tab, client, typed):
    note = "sku,quantity\nMUG,12\nCUP,{}\n"
    await tab.upload(note.format("3O"), "receive")
    await tab.press("Update the preview", **typed)
    await book(tab, client, "Book the valid lines", MUG=12)
    await tab.upload(note.format("30"), "receive")
    await tab.press("Update the preview", **typed)
    assert QUESTION in tab.text
    await choose(tab, "they replace import")
    await book(tab, client, CUP=30)


async def test_mended_note_is_recognized_without_its_typed_reference(tab, client):
    note = "sku,quantity\nMUG,12\nCUP,{}\n"
    await tab.upload(note.format("3O"), "receive")
    await tab.press("Update the preview", reference="DN-7")
    await book(tab, client, "Book the valid lines", MUG=12)
    await tab.upload(note.format("30"), "receive")
    await choose(tab, "they replace import")
    await book(tab, client, CUP=30)


async def test_rejected_lines_keep_the_time_and_reference(tab, client):
    await tab.upload("sku,quantity\nMUG,12\nCUP,3O\n", "receive")
    await tab.press("Update the preview", reference="DN-7", **TYPED)
    await tab.press("Book the valid lines")
    await tab.open(*tab.links("Download the rejected lines"))
    await tab.upload(tab.html.replace('"3O"', "30"), "receive")
    await book(tab, client, CUP=30)
    entries = (await client.ledger(reference="DN-7")).items
    times = {entry.sku: entry.occurred_at.isoformat() for entry in entries}
    assert times == dict.fromkeys(["MUG", "CUP"], "2020-03-13T12:00:00+00:00")


async def test_overlapping_receipts_whose_numbers_restart_each_day(tab, client):
    days = [
        "1,2020-03-10,MUG,1\n2,2020-03-10,CUP,2\n",
        "1,2020-03-11,MUG,4\n2,2020-03-11,CUP,2\n",
        "1,2020-03-12,MUG,1\n",
    ]
    headings = "Receipt,Date,sku,quantity\n"
    await tab.upload(headings + days[0], "orders")
    await book(tab, client, MUG=-1, CUP=-2)
    await tab.upload(headings + days[0] + days[1], "orders")
    await tab.press("Update the preview", **tab.choice("apart by their dates"))
    await book(tab, client, MUG=-4, CUP=-2)
    await tab.upload(headings + days[1] + days[2], "orders")
    await book(tab, client, MUG=-1)


async def test_line_is_booked_once_its_unknown_item_is_created(tab, client):
    note = "sku,quantity\nMUG,12\nJUG,5\n"
    await tab.upload(note, "receive")
    await book(tab, client, "Book the valid lines", MUG=12)
    await client.put_item("JUG")
    await tab.upload(note, "receive")
    await book(tab, client, JUG=5)
    assert "Booked before 2" in await tab.upload(note, "receive")
    assert 'value="book"' not in tab.html


@pytest.mark.parametrize(("kind", "change"), [("receive", 3), ("orders", -3)])
async def test_further_goods_are_previewed_before_they_are_booked(tab, client, kind, change):
    await tab.upload("sku,quantity\nMUG,3\n", kind)
    if kind == "orders":
        await choose(tab, "each line as a sale")
    await book(tab, client, MUG=change)
    await tab.upload("sku,quantity\nMUG,3\n", kind)
    await book(tab, client, "These are further goods")
    await book(tab, client, MUG=change)


async def test_order_that_is_first_seen_shipped_and_cancelled_cannot_be_left_out(tab, client):
    headings = "Name,Fulfillment Status,Cancelled at,Lineitem quantity,Lineitem sku"
    await tab.upload(
        f"{headings}\n#7,fulfilled,2020-01-02 10:00,2,MUG\n#8,fulfilled,,1,CUP\n", "orders"
    )
    await choose(tab, "Add no stock, because they are not back")
    await book(tab, client, MUG=-2, CUP=-1)
