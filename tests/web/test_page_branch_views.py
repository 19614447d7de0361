"""Reordering, History, the feed and the warnings, as one branch of several sees them."""

from __future__ import annotations

import csv
from datetime import UTC, datetime, timedelta

import pytest
from asgi_caller import Caller

from distinv import LiveStock
from distinv.testing import jumping_clock
from distinv.web import make_app
from distinv.web.page import reordering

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


@pytest.fixture
async def get(client):
    async with LiveStock(client) as stock:
        app = make_app(client, hosts=["localhost"], direct=True, stock=stock)

        async def get(path, **headers):
            await stock.catch_up()
            return await Caller(app)("GET", path, **headers)

        async with app.router.lifespan_context(app):
            await stock.wait()
            yield get


def rows_of(response):
    return list(csv.DictReader(response.body.decode("utf-8-sig").splitlines()))


async def test_reordering_lists_the_shortest_supply_of_the_branch_first(client, get):
    await client.purchase({"MUG": 10, "TEA": 2500}, location="york", occurred_at=ago(3))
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


async def test_reordering_reads_no_history_for_a_poll_or_the_next_page(client, get, monkeypatch):
    await get("/ui/reorder")
    await client.purchase({"MUG": 1})
    with monkeypatch.context() as patch:
        patch.delattr(reordering, "read_sales")
        assert (await get("/ui/reorder", if_none_match='W/"old"')).status == 200
        assert (await get("/ui/reorder?page=2")).status == 200
    assert b"<meter" in (await get("/ui/reorder")).body


async def test_history_of_a_branch_follows_only_its_movements(client, get):
    path = "/ui/history?location=york"
    etag = (await get(path)).headers["etag"]
    await client.purchase({"MUG": 1})
    assert (await get(path, if_none_match=etag)).status == 304
    await client.purchase({"MUG": 1}, location="york", reference="R-41")
    assert b"R-41" in (await get(path, if_none_match=etag)).body


async def test_history_download_has_event_times_and_counts_but_no_hashes(client, get):
    at = ago(3)
    await client.set_on_hand("MUG", 9, reason="count", force=True, note=f"import {HASH}")
    await client.ship({"TEA": 1}, occurred_at=at, note=f"gift; import {HASH}")
    await client.ship({"TEA": 1}, reference="distinv-till:a:1", note=f"till receipt {HASH}")
    assert HASH.encode() not in (await get("/ui/history")).body
    await client.adjust({"TEA": 1}, reference=f"undo import {HASH}")
    download = await get("/ui/download?table=history")
    assert HASH.encode() not in download.body
    sale, count = rows_of(download)[2:4]
    assert sale["Happened at"].startswith(f"{at.astimezone():%Y-%m-%d %H:%M}")
    assert sale["Time"] > sale["Happened at"]
    assert (sale["Note"], count["Movement"]) == ("gift", "Counted")


async def test_feed_and_warnings_are_those_of_the_location_shown(client, get):
    await client.purchase({"MUG": 1}, location="york", reference="quiet-branch")
    for _ in range(31):
        await client.purchase({"MUG": 2}, happened=True, reference="busy-branch")
    feed = (await get("/?location=york")).body
    assert b"quiet-branch" in feed
    assert b"busy-branch" not in feed
    for path in "/?", "/ui/orders?", "/ui/claims?", "/ui/article?sku=MUG&":
        for location, warns in ("york", False), ("main", True), ("", True):
            page = await get(f"{path}location={location}")
            assert (b"Enter the missing delivery" in page.body) == warns
