"""An upload's typed time, beside the file's own dates, an earlier booking or a later count."""

from datetime import datetime, timedelta

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.errors import OutcomeUnknown
from distinv.files.booking.jobs import batches, batching
from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

NOW = datetime.now().astimezone()


def ago(hours):
    return NOW - timedelta(hours=hours)


def typed(hours):
    return ago(hours).isoformat(timespec="minutes")


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    """A shop that counted 30 mugs two days ago."""
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.set_on_hand("MUG", 30, reason="count", force=True, occurred_at=ago(48))
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


async def preview(tab, file, kind, time=""):
    await tab.open("/ui/files")
    return await tab.form("upload").submit(tab, file, kind=kind, arrived_at=time)


async def mugs(client):
    return (await client.level("MUG")).on_hand


@pytest.mark.parametrize(("kind", "shelf"), [("orders", 27), ("receive", 33)])
async def test_typed_time_does_not_replace_the_files_times(client, tab, kind, shelf):
    file = f"order,sku,quantity,Scanned at\nA,MUG,2,{typed(100)}\nB,MUG,3,{typed(10)}\n"
    await preview(tab, file, kind, typed(5))
    await tab.form("book").submit(tab)
    assert await mugs(client) == shelf


async def test_typed_time_says_when_a_delivery_with_an_earlier_date_arrived(client, tab):
    await preview(tab, f"sku,quantity,Date\nMUG,2,{ago(100).date()}\n", "receive", typed(5))
    await tab.form("book").submit(tab)
    assert await mugs(client) == 32


async def test_typed_time_on_the_files_day_needs_no_question(client, tab):
    await preview(tab, f"sku,quantity,Date\nMUG,2,{ago(5).date()}\n", "receive", typed(5))
    await tab.form("book").submit(tab)
    assert await mugs(client) == 32


@pytest.mark.parametrize(("is_further", "shelf"), [(False, 30), (True, 37)])
async def test_only_completing_an_upload_takes_its_earlier_time(
    client, tab, monkeypatch, is_further, shelf
):
    begin = batches.BatchImport._begin

    async def fail_second_batch(job, batch, no_op=None):
        if batch.number == 2:
            raise OutcomeUnknown("No response.")
        return await begin(job, batch, no_op)

    monkeypatch.setattr(batching, "BATCH_ROWS", 2)
    file = "sku,quantity\nMUG,1\nMUG,2\nMUG,4\n"
    await preview(tab, file, "receive", typed(50))
    with monkeypatch.context() as patch:
        patch.setattr(batches.BatchImport, "_begin", fail_second_batch)
        assert "interrupted" in await tab.form("book").submit(tab)
    with_other_time = await preview(tab, file, "receive", typed(5))
    without_time = await preview(tab, file, "receive")
    if is_further:
        await tab.press("These are further goods")
        await tab.form("answer").submit(tab, **tab.choice("them after"))
    assert "Booked:" in await tab.form("book").submit(tab)
    assert await mugs(client) == shelf
    assert "keep their time" in with_other_time
    assert "uses its time" in without_time


async def test_stock_list_says_if_a_later_figure_supersedes_it(client, tab):
    await client.purchase({"MUG": 5}, occurred_at=ago(4))
    file = "sku,on_hand\nMUG,22\n"
    await preview(tab, file, "set")
    await tab.form("answer").submit(tab, **tab.choice("true now"))
    await tab.form("book").submit(tab)
    undo_undated = tab.form("undo")
    await preview(tab, file, "set", typed(10))
    assert "The stock is unchanged" in await tab.form("book").submit(tab)
    assert await mugs(client) == 22
    await undo_undated.submit(tab)
    await preview(tab, file, "set", typed(10))
    assert "The stock is unchanged" not in await tab.form("book").submit(tab)
    assert await mugs(client) == 17


@pytest.mark.parametrize("date", [typed(100), ago(100).date()], ids=["time", "day"])
async def test_order_from_before_a_count_is_reserved_if_it_waits(client, tab, date):
    file = f"Order,Order date,SKU,Qty,Status\nA,{date},MUG,2,processing\n"
    assert "Awaiting shipment" in await preview(tab, file, "orders")
    await tab.form("book").submit(tab)
    level = await client.level("MUG")
    assert (level.on_hand, level.waiting) == (30, 2)


async def test_orders_of_the_day_of_a_count_are_asked_about(tab):
    page = await preview(tab, f"Order,Order date,SKU,Qty\nA,{ago(48).date()},MUG,2\n", "orders")
    assert "When did these goods move?" in page
    assert "Book the file" not in page


@pytest.mark.parametrize("is_declined", [False, True])
async def test_likely_names_are_read_unless_their_column_is_ignored(client, tab, is_declined):
    await preview(tab, "Code,Product,Cost,Price,In stock\nPOT,Tea pot,2,5,7\n", "set", typed(1))
    if is_declined:
        (field,) = [name for name, role in tab.form("answer").fields.items() if role == "name"]
        await tab.form("answer").submit(tab, **{field: "ignore"})
    await tab.form("book").submit(tab)
    assert (await client.get_item("POT")).name == ("" if is_declined else "Tea pot")
    assert (await client.level("POT")).on_hand == 7
