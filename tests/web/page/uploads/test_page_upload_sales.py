"""Uploads of sales without order numbers, and of orders with unlisted items."""

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

SALES = "Code,Product,Qty\nMUG,Mug,2\n"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.receive({"MUG": 10})
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


async def choose(tab, label):
    return await tab.press("Update the preview", **tab.choice(label))


async def mugs(client):
    return (await client.level("MUG")).on_hand


async def test_file_of_unnumbered_sales_is_recognized_by_its_hash(tab, client):
    await tab.upload(SALES, "orders")
    await choose(tab, "each line as a sale")
    await tab.press("Book the file")
    assert "booked before" in await tab.upload(SALES, "orders")
    await tab.press("These are further goods")
    assert await mugs(client) == 8
    await tab.press("Book the file")
    assert await mugs(client) == 6
    await tab.form("undo").submit(tab)
    assert await mugs(client) == 8


async def test_answers_about_sales_survive_a_new_column(tab, client):
    await tab.upload(SALES + "BAG,Bag,1\n", "orders")
    await choose(tab, "each line as a sale")
    await choose(tab, "just the lines")
    await tab.press("Book the file")
    await tab.upload("Code,Product,Qty,Cashier\nMUG,Mug,3,Jo\nBAG,Bag,1,Jo\n", "orders")
    await tab.confirm_further_goods()
    await tab.press("Book the file")
    assert await mugs(client) == 5
