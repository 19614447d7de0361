"""Reordering, History, the feed and the warnings, as one branch of several sees them."""

import csv
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import anyio
import pytest
from support.files.waiting import reserve_as_imported
from support.web.asgi_caller import Caller
from support.web.asgi_shop import running_page

from distinv import PartitionedClient, Till
from distinv.api.history.movements import MovementReader
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web.page.buying import reordering

pytestmark = pytest.mark.anyio

HASH = "5d41402abc4b2a76"


def ago(days):
    return datetime.now(UTC) - timedelta(days=days)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(distinv_cluster):
    async with distinv_cluster.client() as client:
        await client.put_item("MUG", name="=1+1")
        await client.put_item("TEA", unit="kg", scale=3)
        await client.put_location("york", sellable=True)
        await client.put_location("on-order", sellable=False)
        for location in "main", "york":
            await client.receive({"MUG": 50, "TEA": 3000}, location=location, occurred_at=ago(40))
        yield client


@asynccontextmanager
async def page_of(client):
    async with running_page(client, hosts=["localhost"], direct=True) as (app, stock):

        async def get(path, **headers):
            await stock.catch_up()
            return await Caller(app)("GET", path, **headers)

        yield get


@pytest.fixture
async def get(client):
    async with page_of(client) as get:
        yield get


def rows_of(response):
    return list(csv.DictReader(response.body.decode("utf-8-sig").splitlines()))


@pytest.mark.slow
async def test_reordering_computes_only_the_rows_of_its_page(client, get, monkeypatch):
    await client.purchase({"MUG": 1, "TEA": 2500})
    stock_of = Mock(wraps=reordering.stock_of)
    monkeypatch.setattr(reordering, "stock_of", stock_of)
    monkeypatch.setattr(reordering, "ROWS", 1)
    await get("/ui/reorder")
    assert [call.args[1].sku for call in stock_of.call_args_list] == ["TEA"]


@pytest.mark.slow
async def test_reordering_lists_the_shortest_supply_of_the_branch_first(client, get):
    await client.purchase({"MUG": 9, "TEA": 2500}, location="york", occurred_at=ago(3))
    await client.purchase({"MUG": 1}, location="york")
    await client.purchase({"MUG": 55}, happened=True)
    await client.adjust({"MUG": 200}, location="on-order")

    async def figures(location):
        rows = rows_of(await get(f"/ui/download?table=reorder&location={location}"))
        assert {row["Name"] for row in rows} <= {'="=1+1"', ""}
        return [(r["SKU"], r["Sold"], r["Days of supply"], r["Not sellable"]) for r in rows]

    assert await figures("york") == [("TEA", "2.5", "5.6", "0"), ("MUG", "10", "112", "200")]
    assert await figures("main") == [("MUG", "55", "0", "200")]
    assert await figures("") == [("MUG", "65", "17.2", "200"), ("TEA", "2.5", "39.2", "0")]
    assert b'value="5.6"' in (await get("/ui/reorder?location=york&lang=de")).body
    assert b"Not sellable" in (await get("/?location=")).body


@pytest.mark.slow
async def test_reordering_reads_no_history_for_a_poll_or_the_next_page(client, get, monkeypatch):
    await get("/ui/reorder")
    await client.purchase({"MUG": 1})
    with monkeypatch.context() as patch:
        patch.delattr(reordering.SalesReader, "read")
        assert (await get("/ui/reorder", if_none_match='W/"old"')).status == 200
        assert (await get("/ui/reorder?page=2")).status == 200
    assert b"<meter" in (await get("/ui/reorder")).body


async def days_of_supply(get, query):
    rows = rows_of(await get(f"/ui/download?table=reorder&{query}"))
    return {row["SKU"]: (row["Days of supply"], row["Days of sales"]) for row in rows}


@pytest.mark.slow
async def test_reordering_skips_the_days_on_which_the_branch_was_sold_out(client, get):
    await client.purchase({"MUG": 50}, location="york", occurred_at=ago(25.5))
    await client.receive({"MUG": 25}, location="york")
    await client.purchase({"TEA": 1000}, location="york")
    assert await days_of_supply(get, "location=york") == {"MUG": ("3.5", "7"), "TEA": ("56", "28")}
    assert await days_of_supply(get, "location=") == {"MUG": ("42", "28"), "TEA": ("140", "28")}


@pytest.mark.slow
@pytest.mark.parametrize(("idle_days", "period"), [(3, "25"), (20, "28"), (26, "28"), (35, "28")])
async def test_reordering_ends_its_period_with_the_last_sale(client, get, idle_days, period):
    await client.put_item("CUP")
    await client.receive({"CUP": 100}, location="york", occurred_at=ago(90))
    for day in range(40):
        await client.purchase({"CUP": 2}, location="york", occurred_at=ago(idle_days + day + 0.5))
    await client.purchase({"MUG": 1})  # Another location does not extend the period.
    assert await days_of_supply(get, "location=york") == {"CUP": ("10", period)}
    page = (await get("/ui/reorder?location=york")).body.decode()
    assert f"ends with the last day that has any sale, and covers {period} days" in page
    assert b"last day that has any sale" not in (await get("/ui/reorder?location=main")).body


@pytest.mark.slow
async def test_reordering_counts_waiting_orders_as_sold(client, get):
    await client.purchase({"MUG": 4}, location="york")
    await reserve_as_imported(client, "17", {"MUG": 10}, location="york")
    await client.backorder({"MUG": 1}, location="york")
    assert await days_of_supply(get, "location=york") == {"MUG": ("70", "28")}
    assert await days_of_supply(get, "location=main") == {}
    page = (await get("/ui/reorder?location=york")).body
    assert b"Sold, but not shipped yet: 10<" in page
    assert b"Backordered: 1<" in page


@pytest.mark.slow
async def test_reordering_lists_an_awaited_item_without_sales(client, get):
    await client.put_item("LAMP")
    order = await client.backorder({"LAMP": 2}, location="york")
    assert await days_of_supply(get, "location=york") == {"LAMP": ("0", "7")}
    assert await days_of_supply(get, "location=main") == {}
    await client.release(order)
    assert await days_of_supply(get, "location=") == {}


@pytest.mark.parametrize("sellable", [True, False])
@pytest.mark.slow
async def test_reordering_counts_transfers_only_at_a_depot(client, get, sellable):
    await client.put_location("depot", sellable=sellable)
    await client.receive({"MUG": 30}, location="depot", occurred_at=ago(40))
    await client.transfer({"MUG": 20}, "depot", "york")
    await client.reverse(await client.transfer({"MUG": 5}, "depot", "york"), reason="correction")
    assert await days_of_supply(get, "location=depot") == {"MUG": ("14", "28")}
    assert b"Sent to other locations: 20" in (await get("/ui/reorder?location=depot")).body
    assert await days_of_supply(get, "location=") == {}
    await client.purchase({"MUG": 28}, location="york")
    await client.transfer({"MUG": 2}, "york", "main")
    assert await days_of_supply(get, "location=york") == {"MUG": ("40", "28")}


@pytest.mark.slow
async def test_reordering_searches_the_list_and_its_download(client, get):
    await client.purchase({"MUG": 1, "TEA": 1})
    assert list(await days_of_supply(get, "q=te")) == ["TEA"]
    assert b"No items match." in (await get("/ui/reorder?q=lamp")).body


async def units_sold(get):
    rows = rows_of(await get("/ui/download?table=reorder&location="))
    return {row["SKU"]: row["Sold"] for row in rows}


@pytest.mark.parametrize("mistyped", [20, 200], ids=["in stock", "short"])
@pytest.mark.slow
async def test_reordering_drops_a_receipt_that_the_till_voids(client, get, tmp_path, mistyped):
    async with Till(client, "front", journal=tmp_path / "till.db") as till:
        await till.sell("1", {"MUG": 3})
        await till.sell("2", {"MUG": mistyped})
        assert await till.sync()
        assert await units_sold(get) == {"MUG": str(3 + mistyped)}
        await till.void("2")
        assert await till.sync()
    assert await units_sold(get) == {"MUG": "3"}


@pytest.mark.parametrize("is_counted", [False, True])
@pytest.mark.slow
async def test_reordering_drops_the_sales_of_an_undone_import(client, get, tmp_path, is_counted):
    await client.purchase({"MUG": 9})
    path = tmp_path / "orders.csv"
    path.write_text(f"order,sku,quantity,occurred_at\nA,MUG,2,{ago(30)}\nB,MUG,4,{ago(3)}\n")
    report = await client.import_file(path, kind="orders")
    assert await units_sold(get) == {"MUG": "13"}
    if is_counted:
        await client.set_on_hand("MUG", 30, reason="count", force=True)
    await client.undo_import(report.import_id)
    assert await units_sold(get) == {"MUG": "9"}
    await client.import_file(path, kind="orders")
    assert await units_sold(get) == {"MUG": "13"}


@pytest.mark.slow
async def test_reordering_of_a_partition_has_its_share_of_each_order():
    lines = {f"SKU-{number}": number for number in range(1, 9)}
    shares = []
    async with (
        MemoryCluster(1, name="shop-1") as first,
        MemoryCluster(1, name="shop-2") as second,
        PartitionedClient([first.client(), second.client()]) as inventory,
    ):
        for sku in lines:
            await inventory.put_item(sku)
            await inventory.receive({sku: 50})
        await inventory.purchase(lines)
        for partition in inventory.partitions:
            async with page_of(partition) as get:
                shares.append(await units_sold(get))
    assert all(shares)
    assert shares[0] | shares[1] == {sku: str(units) for sku, units in lines.items()}


@pytest.mark.slow
async def test_unfinished_reordering_holds_up_no_sale_and_no_other_view(client, get, monkeypatch):
    has_begun = anyio.Event()
    may_continue = anyio.Event()
    read = MovementReader.read

    async def read_when_allowed(reader, command):
        has_begun.set()
        await may_continue.wait()
        return await read(reader, command)

    monkeypatch.setattr(MovementReader, "read", read_when_allowed)
    with anyio.fail_after(60):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(get, "/ui/reorder")
            await has_begun.wait()
            await client.purchase({"MUG": 1}, reference="R-41")
            for path in "/", "/ui/history", "/ui/article?sku=MUG":
                assert b"R-41" in (await get(path)).body
            assert (await get("/ui/reorder", if_none_match='W/"old"')).status == 200
            may_continue.set()
    assert await units_sold(get) == {"MUG": "1"}


@pytest.mark.slow
async def test_reordering_lets_other_tasks_run_after_each_step(get, monkeypatch):
    monkeypatch.setattr("distinv.web.page.buying.recent_sales._STEP_COST", 1)
    events = []
    read = MovementReader.read

    async def other_visitor():
        events.append("visitor")

    async def read_while_a_visitor_arrives(reader, command):
        events.append("command")
        tasks.start_soon(other_visitor)
        return await read(reader, command)

    monkeypatch.setattr(MovementReader, "read", read_while_a_visitor_arrives)
    async with anyio.create_task_group() as tasks:
        await get("/ui/reorder")
    assert events == ["command", "visitor"] * 6


async def test_history_of_a_branch_follows_only_its_movements(client, get):
    path = "/ui/history?location=york"
    etag = (await get(path)).headers["etag"]
    await client.purchase({"MUG": 1})
    assert (await get(path, if_none_match=etag)).status == 304
    await client.purchase({"MUG": 1}, location="york", reference="R-41")
    assert b"R-41" in (await get(path, if_none_match=etag)).body


@pytest.mark.slow
async def test_history_download_has_event_times_and_counts_but_no_hashes(client, get):
    at = ago(3)
    await client.set_on_hand("MUG", 9, reason="count", force=True, note=f"import {HASH}")
    await client.ship({"TEA": 1}, occurred_at=at, note=f"gift; import {HASH}")
    await client.ship({"TEA": 1}, reference="distinv-till:a:1", note=f"till receipt {HASH}")
    assert HASH.encode() not in (await get("/ui/history")).body
    undo = await client.adjust({"TEA": 1}, reference=f"undo import {HASH}")
    assert b"<h1>Booking Undone import" in (await get(f"/ui/booking?seq={undo.seq}")).body
    download = await get("/ui/download?table=history")
    assert HASH.encode() not in download.body
    sale, count = rows_of(download)[2:4]
    assert sale["Happened at"].startswith(f"{at.astimezone():%Y-%m-%d %H:%M}")
    assert sale["Time"] > sale["Happened at"]
    assert (sale["Note"], count["Movement"]) == ("gift", "Counted")


@pytest.mark.slow
async def test_feed_and_warnings_are_those_of_the_location_shown(client, get):
    await client.purchase({"MUG": 1}, location="york", reference="quiet-branch")
    for _ in range(31):
        await client.purchase({"MUG": 2}, happened=True, reference="busy-branch")
    feed = (await get("/?location=york")).body
    assert b"quiet-branch" in feed
    assert b"busy-branch" not in feed
    for path in "/?", "/ui/orders?", "/ui/shortfalls?", "/ui/article?sku=MUG&":
        for location, warns in ("york", False), ("main", True), ("", True):
            page = await get(f"{path}location={location}")
            assert (b"Enter the missing delivery" in page.body) == warns
