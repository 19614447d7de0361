"""Waiting orders on the page and over HTTP."""

from datetime import UTC, datetime, timedelta

import httpx
import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.api.backend import backend_of
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

BOOK = "Book the file"
UPDATE = "Update the preview"
QUESTION = "Had these orders left when you counted?"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        for sku in "MUG", "CUP":
            await client.put_item(sku)
        await client.receive({"MUG": 30, "CUP": 30}, occurred_at=ago(20))
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


def ago(days):
    return datetime.now(UTC).replace(minute=0, second=0, microsecond=0) - timedelta(days=days)


def export(status, *lines, days=6):
    rows = [f"{line},{status},{ago(days).date()}T09:00Z" for line in lines]
    return "\n".join(["Order,SKU,Quantity,Status,Order date", *rows])


async def preview(tab, file):
    await tab.open("/ui/files")
    return await tab.form("upload").submit(tab, file, kind="orders")


async def count(client, sku, units, days=3):
    await client.set_on_hand(sku, units, reason="count", force=True, occurred_at=ago(days))


async def stock(client, sku="MUG"):
    level = await client.level(sku)
    return level.on_hand, level.waiting


async def test_preview_shows_the_waiting_units_and_undo_releases_them(client, tab):
    text = await preview(tab, export("processing", "A,MUG,3"))
    assert "Item Change MUG main +3" in text
    await tab.press(BOOK)
    assert await stock(client) == (30, 3)
    await tab.press("Undo")
    assert await stock(client) == (30, 0)


async def test_order_that_is_cancelled_on_its_screen_is_not_reserved_again(client, tab):
    await preview(tab, export("processing", "A,MUG,3"))
    await tab.press(BOOK)
    for path in "/ui/orders", "/ui/article?sku=MUG", "/", "/ui/order?id=1&cancel=1":
        await tab.open(path)
        assert "Awaiting shipment" in tab.text
        assert "Backordered" not in tab.text
    await tab.press("Yes, cancel the order")
    await preview(tab, export("processing", "A,MUG,3", "B,MUG,1"))
    await tab.press(BOOK)
    assert await stock(client) == (30, 1)


async def test_each_order_has_a_tick(client, tab):
    lines = [f"{number:02},MUG,1" for number in range(12)]
    await count(client, "MUG", 28)
    assert (await preview(tab, export("completed", *lines))).count(QUESTION) == 1
    assert tab.html.count('type="checkbox" name="left-') == 12
    assert BOOK not in await tab.press(UPDATE)
    assert "2 of 12 orders had left" in await tab.press(
        UPDATE, **{"left-0": "yes", "left-11": "yes"}
    )
    await tab.press(BOOK)
    assert await stock(client) == (18, 0)


async def test_order_can_have_left_between_two_counts(client, tab):
    await count(client, "MUG", 30, days=4)
    await count(client, "CUP", 28, days=2)
    assert "between the counts" in await preview(tab, export("completed", "A,MUG,3", "A,CUP,2"))
    await tab.press(UPDATE, **{"left-0-0": "yes"})
    await tab.press(BOOK)
    assert (await stock(client), await stock(client, "CUP")) == ((27, 0), (28, 0))


@pytest.mark.parametrize(
    ("counted", "ticks"), [(27, {"left-0": "yes"}), (30, {"answer-orders": "ticked"})]
)
async def test_answer_about_an_absent_order_is_booked_without_any_new_line(
    client, tab, counted, ticks
):
    later = export("processing", "B,CUP,1", days=5)
    for file in export("processing", "A,MUG,3"), later:
        await preview(tab, file)
        await tab.press(BOOK)
    await count(client, "MUG", counted)
    assert QUESTION in await preview(tab, later)
    await tab.press(UPDATE, **ticks)
    assert "brought up to date" in await tab.press(BOOK)
    assert await stock(client) == (counted, counted - 27)
    assert "There is nothing to book" in await preview(tab, later)


async def test_answer_about_paid_is_saved(client, tab):
    assert "What does “paid” mean?" in await preview(tab, export("paid", "A,MUG,3"))
    await tab.press(UPDATE, **tab.choice("Reserve the goods"))
    await tab.press(BOOK)
    await preview(tab, export("paid", "B,MUG,1"))
    await tab.press(BOOK)
    assert await stock(client) == (30, 4)


async def test_orders_wait_and_leave_over_http(client):
    transport = httpx.ASGITransport(make_app(client, needs_credential=False))
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as http:

        async def post(status, query=""):
            content = export(status, "A,MUG,3")
            return (await http.post(f"/imports/orders?guess=true&{query}", content=content)).json()

        report = await post("processing")
        assert report["waiting_changes"] == [{"sku": "MUG", "quantity": 3, "location": "main"}]
        await count(client, "MUG", 30)
        (question,) = (await post("completed"))["questions"]
        await post("completed", question["answers"][1]["usage"])
    assert await stock(client) == (27, 0)


async def test_client_knows_a_raised_limit_on_reservations(client):
    backend = backend_of(client)
    assert not await backend.has_room_for(100_001)
    await client.limits(reservations_max=200_000)
    assert await backend.has_room_for(100_001)
    assert not await backend.has_room_for(200_001)
