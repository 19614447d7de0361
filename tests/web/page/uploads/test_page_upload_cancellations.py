"""Uploads of orders that meet a count."""

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv import Unavailable
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web.page.uploads import upload_steps

pytestmark = [pytest.mark.anyio, pytest.mark.slow, pytest.mark.usefixtures("paid_at_till")]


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


def order(status, reference=1):
    return f"reference,sku,quantity,status\n{reference},MUG,3,{status}\n"


async def sell(tab, reference=1):
    await tab.upload(order("paid", reference), "orders")
    await tab.press("Book the file")


async def count(client):
    await client.set_on_hand("MUG", await mugs(client), force=True, reason="count")


@pytest.mark.parametrize(
    ("label", "left"), [("the units back, because", 10), ("counts include these", 4)]
)
async def test_counted_cancellation_needs_an_answer_which_is_saved(tab, client, label, left):
    await sell(tab)
    await sell(tab, 2)
    await count(client)
    assert "Book the file" not in await tab.upload(order("cancelled"), "orders")
    await choose(tab, label)
    await tab.press("Book the file")
    await tab.upload(order("cancelled", 2), "orders")
    await tab.press("Book the file")
    assert await mugs(client) == left


async def test_count_between_preview_and_booking_brings_up_the_question(tab, client):
    await sell(tab)
    await tab.upload(order("cancelled"), "orders")
    await count(client)
    await tab.press("Book the file")
    await choose(tab, "the units back, because")
    await tab.press("Book the file")
    assert await mugs(client) == 10


async def test_outage_does_not_skip_the_question(tab, client, monkeypatch):
    async def fail(*arguments):
        raise Unavailable("No quorum.")

    await sell(tab)
    await tab.upload(order("cancelled"), "orders")
    await count(client)
    with monkeypatch.context() as patch:
        patch.setattr(upload_steps, "import_file", fail)
        await tab.press("Book the file")
    await tab.press("Continue booking")
    await choose(tab, "the units back, because")
    await tab.press("Book the file")
    assert await mugs(client) == 10


async def test_unpicked_order_before_a_count_does_not_block(tab, client):
    await count(client)
    text = "reference,sku,quantity,status,occurred_at\n1,MUG,3,processing,2020-01-01T10:00Z\n"
    assert "Awaiting shipment" in await tab.upload(text, "orders")
    assert "Undo" in await tab.press("Book the file")
    assert (await client.level("MUG")).waiting == 3
