"""A booking has one row for each level, with the quantity entered and the resulting stock."""

import html
import re
from datetime import timedelta

import pytest
from support.web.markup import cells, text_of

from distinv import calls
from distinv.api import query_builders
from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

MUG = "/ui/article?sku=MUG"
"""The shop starts with 5 mugs."""
HOUR = timedelta(hours=1)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def count(shop, quantity, **options):
    return await shop.client.set_on_hand("MUG", quantity, force=True, reason="count", **options)


async def stocktake(shop, quantity, **options):
    opened = await shop.client.open_count()
    await shop.client.record_count(opened, {"MUG": quantity}, **options)
    return await shop.client.apply_count(opened)


async def check_views(shop, receipt, entered, on_hand, remark=""):
    await shop.stock.wait(receipt.seq)
    for path, column in ((MUG, 4), ("/ui/history", 5)):
        page = await shop.text(path)
        assert page.count(f'data-key="{receipt.seq} MUG"') == 1
        row = cells(page, "history")[1]
        assert row[column : column + 2] == [entered, on_hand]
        assert remark in " ".join(row)
    (row,) = cells(await shop.text(f"/ui/booking?seq={receipt.seq}"), "return")[1:]
    assert row[1] in (entered, entered.removeprefix("−"))
    assert row[2] == on_hand
    for language, words in (("en", "on hand"), ("de", "auf Lager")):
        notice = text_of(await shop.text(f"{MUG}&booked={receipt.seq}", accept_language=language))
        assert re.search(rf" {re.escape(entered)}( \(\w+\))? → {on_hand} {words}", notice)


@pytest.mark.parametrize("book", [count, stocktake])
async def test_count_and_its_undo_at_a_shortfall_have_one_row_each(shop, book):
    await check_views(shop, await book(shop, 5), "5", "5")
    sale = await shop.client.ship({"MUG": 7}, happened=True)
    await check_views(shop, sale, "−7", "0", "2 not in the books")
    counted = await book(shop, 4)
    await check_views(shop, counted, "4", "4", "The books had −2")
    undo = await shop.client.reverse(counted.seq, reason="correction", happened=True)
    await check_views(shop, undo, "−6", "0", "2 not in the books")


@pytest.mark.parametrize("book", [count, stocktake])
async def test_back_dated_bookings_show_the_quantity_entered(shop, book):
    now = (await shop.client.ship({"MUG": 1})).at
    await check_views(shop, await book(shop, 3, occurred_at=now - HOUR), "3", "7", "later")
    await check_views(shop, await book(shop, 9, occurred_at=now - 2 * HOUR), "9", "7", "Superseded")
    late = await shop.client.receive({"MUG": 2}, occurred_at=now - 3 * HOUR)
    await check_views(shop, late, "+2", "7", "Already counted")
    undo = await shop.client.reverse(late.seq, reason="correction")
    await check_views(shop, undo, "−2", "7", "Already counted")


@pytest.mark.parametrize("book", [count, stocktake])
async def test_latest_movements_show_counted_stock_and_late_sales(shop, book):
    async def latest():
        feed = (await shop.text("/")).partition('class="feed">')[2]
        return text_of(feed.partition("</li>")[0])

    await shop.client.ship({"MUG": 7}, happened=True)
    counted = await book(shop, 4)
    assert "→ 4 on hand" in await latest()
    await shop.client.ship({"MUG": 3}, occurred_at=counted.at - HOUR)
    assert "−3" in await latest()
    assert "Days in stock or sold: 7" in await shop.text("/ui/reorder")


async def test_stocktake_is_read_once_for_all_of_its_items(shop, monkeypatch):
    await shop.client.put_item("CUP")
    opened = await shop.client.open_count()
    await shop.client.record_count(opened, {"MUG": 4, "CUP": 9})
    await shop.client.ship({"MUG": 1})
    await shop.client.apply_count(opened)
    assert cells(await shop.text("/ui/article?sku=CUP"), "history")[1][4:6] == ["9", "9"]
    monkeypatch.delattr(query_builders, "get_count")
    assert cells(await shop.text(MUG), "history")[1][4:6] == ["4", "3"]


async def test_repeated_lines_are_added_up(shop):
    receipt = await shop.client.execute([calls.receive({"MUG": 2}), calls.receive({"MUG": 1})])
    await check_views(shop, receipt, "+3", "8")


@pytest.mark.parametrize("path", ["/ui/history", "/ui/history?reference=R"])
async def test_booking_that_spans_pages_has_each_row_once(shop, path):
    skus = [f"BAG-{number:02}" for number in range(70)]
    await shop.client.execute(list(map(calls.put_item, skus)))
    await shop.client.ship(dict.fromkeys(skus, 2), happened=True, reference="R")
    receipt = await shop.client.receive(dict.fromkeys(skus, 5), reference="R")
    await shop.stock.wait(receipt.seq)
    rows = []
    while path:
        page = await shop.text(path)
        assert "Only a part" not in page
        rows += [row[5:7] for row in cells(page, "history") if "BAG" in row[1]]
        link = re.search('href="([^"]*)" rel="next"', page)
        path = link and html.unescape(link[1])
    assert rows == [["+5", "3"]] * 70 + [["−2", "0"]] * 70
    assert (await shop.text("/ui/download?table=history")).count("BAG-") == 4 * 70
