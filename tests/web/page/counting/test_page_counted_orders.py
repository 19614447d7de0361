"""A stocktake's review asks which of the waiting orders had left when their items were counted."""

import re

import pytest
from support.files.waiting import reserve_as_imported
from support.web.asgi_shop import COUNT, KEY, running_page
from support.web.tab import Tab

from distinv.credentials import make_claims
from distinv.testing import MemoryCluster
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

QUESTION = "Which orders had left when you counted?"
ANSWER = "The others were still on the shelf"
BOOK = "Book the differences"


@pytest.fixture
def anyio_backend():
    return "asyncio"  # Virtual time would race ahead while an import works in its thread.


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        for sku in "MUG", "CUP":
            await client.put_item(sku)
            await client.receive({sku: 10})
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


@pytest.fixture
def load(client, tmp_path):
    async def load(*rows):
        path = tmp_path / "orders.csv"
        path.write_text("\n".join(["reference,sku,quantity,status", *rows]))
        report = await client.import_file(path, kind="orders", happened=True)
        assert report.errors == ()

    return load


@pytest.fixture
async def stocktake(client, load):
    """Of 10 mugs, the 3 of order 17 have left, and the 2 of order 18 were counted."""
    await load("17,MUG,3,processing", "18,MUG,2,processing", "19,CUP,1,processing")
    await client.backorder({"MUG": 1}, reference="by hand")
    stocktake = await client.open_count()
    await client.record_count(stocktake, {"MUG": 7})
    return stocktake


async def review(tab, stocktake):
    await tab.open(f"/ui/stocktake?id={stocktake.id}&show=review")
    return tab.text


def ticks(tab):
    """Return the checkbox of each order, none of which may be ticked in advance."""
    found = re.findall(r'name="(left-[^"]+)" value="yes">\s*<span><b><bdi>([^<]+)', tab.html)
    return {reference: field for field, reference in found}


async def mugs(client):
    level = await client.level("MUG")
    return level.on_hand - level.shortfall, level.waiting


async def test_ticked_order_is_shipped_before_the_count(client, tab, load, stocktake):
    assert BOOK not in await review(tab, stocktake)
    assert list(ticks(tab)) == ["17", "18"]
    assert QUESTION not in await tab.press(ANSWER, **{ticks(tab)["17"]: "yes"})
    assert [line.variance for line in (await client.get_count(stocktake)).lines] == [0]
    await tab.press(BOOK)
    assert await mugs(client) == (7, 3)

    # Neither an export of only new orders nor a complete one needs to ask again.
    await load("20,CUP,1,processing")
    await load("17,MUG,3,completed", "18,MUG,2,completed")
    assert await mugs(client) == (5, 1)


async def test_older_export_does_not_reserve_a_ticked_order_again(client, tab, load, stocktake):
    await review(tab, stocktake)
    await tab.press(ANSWER, **{ticks(tab)["17"]: "yes"})
    await tab.press(BOOK)
    await load("17,MUG,3,processing", "18,MUG,2,processing")
    assert await mugs(client) == (7, 3)


async def test_answer_does_not_apply_to_a_count_that_it_has_not_seen(client, tab, stocktake):
    await review(tab, stocktake)
    await client.record_count(stocktake, {"MUG": 5})
    assert QUESTION in await tab.press(ANSWER, **{ticks(tab)["17"]: "yes"})
    assert await mugs(client) == (10, 6)


async def test_only_newly_counted_orders_are_asked_about_again(client, tab, stocktake):
    await review(tab, stocktake)
    await tab.press(ANSWER)
    await client.record_count(stocktake, {"CUP": 10})
    assert "First say which orders had left" in await tab.press(BOOK)
    assert list(ticks(tab)) == ["19"]
    await tab.press(ANSWER)
    await tab.press(BOOK)
    assert await mugs(client) == (7, 6)


async def test_earlier_count_of_another_item_gets_its_own_answer(client, tab, load):
    """The order leaves after the cups were counted, and before the mugs are."""
    await load("17,MUG,3,processing", "17,CUP,2,processing")
    await client.set_on_hand("CUP", 10, force=True)
    stocktake = await client.open_count()
    await client.record_count(stocktake, {"MUG": 7})
    await review(tab, stocktake)
    assert QUESTION in await tab.press(ANSWER)
    await tab.press(ANSWER, **{ticks(tab)["17"]: "yes"})
    await tab.press(BOOK)
    assert await mugs(client) == (7, 0)
    assert (await client.level("CUP")).on_hand == 8


async def test_order_that_was_imported_after_the_count_is_not_asked_about(client, tab, load):
    stocktake = await client.open_count()
    await client.record_count(stocktake, {"MUG": 10})
    await load("17,MUG,3,processing")
    assert QUESTION not in await review(tab, stocktake)
    await tab.press(BOOK)
    assert await mugs(client) == (10, 3)


@pytest.mark.parametrize(("rights", "asks"), [("read,count", False), ("read,count,sell", True)])
async def test_only_a_visitor_who_may_ship_is_asked(shop, rights, asks):
    await reserve_as_imported(shop.client, "17", {"MUG": 3})
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 7})
    await shop.sign_in(make_credential(KEY, make_claims("clerk", rights)))
    text = await shop.text(f"{COUNT}&show=review")
    assert (QUESTION in text, BOOK in text) == (asks, not asks)
