"""The page and the HTTP API can say whether a late count includes imported goods."""

import html
import json
import re
from datetime import UTC, datetime, timedelta

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

QUESTION = "Did the count include these goods?"


@pytest.fixture
def anyio_backend():
    return "asyncio"  # Virtual time would race ahead while an import works in its thread.


@pytest.fixture
def counted_at():
    return datetime.now(UTC) - timedelta(hours=3)


@pytest.fixture
async def client(no_saved_layouts, tmp_path):
    """A shop that has just imported an undated note for its first 5 mugs."""
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        note = tmp_path / "note.csv"
        note.write_text("sku,quantity\nMUG,5\n")
        await client.import_file(note, kind="receive")
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


async def answer_included(tab):
    assert QUESTION in tab.text
    field, side = re.search(r'name="(moved-[^"]+)" value="(before [^"]+)"', tab.html).groups()
    return await tab.press("Book the count", **{field: html.unescape(side)})


async def test_review_asks_and_shows_the_new_differences(client, tab, counted_at):
    count = await client.open_count()
    await client.record_count(count, {"MUG": 5}, occurred_at=counted_at)
    await tab.open(f"/ui/stocktake?id={count.id}&show=review")
    await tab.press("Book the differences")
    assert "now booked before the count" in await answer_included(tab)
    await tab.press("Book the differences")
    assert (await client.get_count(count)).state == "applied"
    assert await client.available("MUG") == 5
    assert "Moved before a count" in await tab.open("/ui/history")
    assert "moved-before-count" not in tab.html


async def test_message_names_no_rebooking_if_the_answer_moved_no_goods(client, tab, counted_at):
    count = await client.open_count()
    await client.record_count(count, {"MUG": 5}, occurred_at=counted_at)
    await tab.open(f"/ui/stocktake?id={count.id}&show=review&lang=de")
    assert "Die am 20" in await tab.press("Differenzen buchen")
    field, side = re.search(r'name="(moved-[^"]+)" value="(after [^"]+)"', tab.html).groups()
    await client.record_count(count, {"MUG": 6}, occurred_at=counted_at)
    assert "Nichts wurde gebucht" in await tab.form("questions").submit(tab, **{field: side})


async def test_count_again_removes_the_line_in_question(client, tab, counted_at):
    count = await client.open_count()
    await client.record_count(count, {"MUG": 5}, occurred_at=counted_at)
    await tab.open(f"/ui/stocktake?id={count.id}&show=review")
    await tab.press("Book the differences")
    button = r'formaction="([^"]+)" name="difference" value="(\d+)">Count MUG again'
    address, difference = re.search(button, tab.html).groups()
    await tab.post(html.unescape(address), action="again", difference=difference, key="again")
    await tab.press("Count the shelf now")
    assert (await client.get_count(count)).lines == ()


async def test_single_count_asks_and_undo_then_points_to_the_import(client, tab, counted_at):
    (delivery,) = await client.ledger(sku="MUG")
    await tab.open("/ui/article?sku=MUG")
    time = {"arrived_at": f"{counted_at:%Y-%m-%dT%H:%M}", "utc_offset": "+00:00"}
    await tab.press("Book the count", quantity="5", **time)
    assert "Booked" in await answer_included(tab)
    await tab.post(f"/ui/undo?seq={delivery.seq}")
    assert "Undo their whole import" in tab.text
    assert await client.available("MUG") == 5


@pytest.mark.parametrize("is_stocktake", [False, True])
async def test_http_takes_the_options_of_an_answer(client, tab, counted_at, is_stocktake):
    request = "PUT", "/levels/MUG"
    body = {"on_hand": 5, "force": True, "occurred_at": counted_at.isoformat()}
    if is_stocktake:
        count = await client.open_count()
        await client.record_count(count, {"MUG": 5}, occurred_at=counted_at)
        request = "POST", f"/counts/{count.id}/apply"
        body = {}
    asked = await tab.call(*request, body)
    (question,) = asked.json["questions"]
    included = question["answers"][0]
    assert question["skus"] == ["MUG"]
    assert json.loads(included["usage"]) == included["options"]
    assert (await tab.call(*request, body | included["options"])).status == 200
    assert await client.available("MUG") == 5
