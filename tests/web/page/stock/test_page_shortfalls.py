"""The page's figures, forms and messages at a level with a shortfall."""

import csv
import re
from datetime import UTC, datetime, timedelta

import pytest
from support.web.tab import Tab

from distinv import InventoryStore, LiveStock, calls
from distinv.api.stock_copy import StockCopy
from distinv.testing import jumping_clock
from distinv.web import make_app
from distinv.web.page.goods.movements import moved_since
from distinv.web.page.stock.chart import curve_of

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("current_files")]

MUG = "/ui/article?sku=MUG"
COUNT = "/ui/stocktake?id=1"
WORDS = "removed or sold, but not in the books"
HEADING = WORDS.capitalize()
SALE_SEQ = 3


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class Visitor(Tab):
    """Waits for the page's copy of the stock before each request."""

    def __init__(self, client, stock, app):
        super().__init__(app)
        self.client = client
        self._stock = stock

    async def open(self, path, method="GET", **request):
        await self._stock.catch_up()
        self.cookies.clear()
        return await super().open(path, method, **request)

    async def mugs(self):
        level = await self.client.level("MUG")
        return level.on_hand - level.shortfall


@pytest.fixture
async def page(distinv_cluster):
    """The page of a shop that has received 2 mugs and sold 7."""
    async with distinv_cluster.client() as client, LiveStock(client) as stock:
        await client.put_item("MUG")
        await client.receive({"MUG": 2})
        await client.purchase({"MUG": 7}, happened=True, reference="front-1")
        app = make_app(
            client, needs_credential=False, hosts=["localhost"], direct=True, stock=stock
        )
        async with app.router.lifespan_context(app):
            await stock.wait()
            yield Visitor(client, stock, app)


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/", MUG, "/ui/orders?location=main", "/ui/shortfalls?sku=MUG"])
async def test_view_names_a_shortfall_until_it_is_paid_off(page, path):
    assert "verkauft, aber nicht in den Büchern" in await page.open(path, accept_language="de")
    text = await page.open(path)
    assert f"{WORDS}. Enter the missing delivery" in text
    assert "The till" not in text
    await page.client.receive({"MUG": 5})
    text = await page.open(path, if_none_match=page.response.headers["etag"])
    assert text
    assert WORDS not in text


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/", "/ui/orders", "/ui/shortfalls"])
async def test_view_reads_only_the_short_levels_that_it_shows(page, monkeypatch, path):
    skus = [f"BAG-{number:03}" for number in range(300)]
    for start in range(0, len(skus), 100):
        await page.client.execute(list(map(calls.put_item, skus[start : start + 100])))
    await page.client.purchase(dict.fromkeys(skus, 1), happened=True)
    read_skus = set()
    level = StockCopy.level

    def noting_level(copy, sku, location):
        read_skus.add(sku)
        return level(copy, sku, location)

    monkeypatch.setattr(StockCopy, "level", noting_level)
    assert WORDS in await page.open(path)
    assert skus[-1] not in read_skus


@pytest.mark.slow
async def test_feed_shows_the_units_that_moved(page):
    assert f"Sold · front-1 MUG −7 {HEADING}: 5" in await page.open("/")
    await page.client.put_location("back")
    await page.client.receive({"MUG": 4}, location="back")
    await page.client.transfer({"MUG": 4}, source="back", destination="main")
    assert "back → main MUG 4" in await page.open("/")


@pytest.mark.slow
async def test_history_offers_no_undo_of_a_shortfall_entry(page):
    await page.client.receive({"MUG": 1})
    text = await page.open("/ui/history")
    assert "5 not in the books" in text
    assert "Settles 1 not in the books" in text
    assert (text.count("Undo…"), text.count("Return…")) == (2, 1)


@pytest.mark.slow
@pytest.mark.parametrize("dated_by", ["booking", "event"])
async def test_report_has_the_whole_sale(page, dated_by):
    await page.open(f"/ui/download?table=report&dated_by={dated_by}")
    (row,) = csv.DictReader(page.html.splitlines())
    assert abs(int(row["Sold"])) == 7


@pytest.mark.slow
async def test_download_of_the_history_keeps_its_released_label(page):
    await page.open("/ui/download?table=history")
    labels = [row["Movement"] for row in csv.DictReader(page.html.splitlines())]
    assert "Sold, but not in the books" in labels


@pytest.mark.slow
@pytest.mark.parametrize("action", ["receive", "adjust"])
async def test_booking_and_its_undo_say_how_the_shortfall_changed(page, action):
    text = await page.post(MUG, action=action, direction="add", quantity="8")
    assert "Booked: +8." in text
    assert f"MUG: this settles 5 {WORDS}." in text
    assert "MUG · main Settles 5 not in the books +8 3" in await page.open("/ui/booking?seq=4")
    assert f"MUG: 5 more {WORDS}." in await page.post("/ui/undo?seq=4")
    assert await page.mugs() == -5
    await page.post("/ui/scan", do="again 4", kind="delivery", location="main")
    assert re.search(r'name="quantity\.\w+"[^>]* value="8"', page.html)


@pytest.mark.slow
async def test_short_sale_can_be_returned_and_undone(page):
    sale = f"/ui/booking?seq={SALE_SEQ}"
    assert "Booking front-1" in await page.open(sale)
    assert "Booked: +3." in await page.post(sale, **{"quantity.0": "3"})
    assert "3 taken back, 4 left 7" in await page.open(sale)
    assert "Left to return: MUG: 4." in await page.post(sale, **{"quantity.0": "5"})
    assert "this settles 2" in await page.post(f"/ui/undo?seq={SALE_SEQ}")
    assert await page.mugs() == 2


@pytest.mark.slow
async def test_live_forms_remain_requests(page):
    text = await page.post(MUG, action="adjust", quantity="1")
    assert f"(1 needed, 0 available). Some of them are {WORDS}" in text
    line = {"sku.1": "MUG", "quantity.1": "1"}
    text = await page.post("/ui/scan", do="book", kind="sale", location="main", key="a", **line)
    assert "Not booked" in text
    assert await page.mugs() == -5
    assert "The unit can change only" in await page.open("/ui/edit-item?sku=MUG")


@pytest.mark.slow
async def test_stocktake_expects_a_negative_quantity(page):
    await page.client.open_count()
    for since in "", "2020-01-01T00:00":
        text = await page.open(f"{COUNT}&show=uncounted&since={since}")
        assert f"MUG {HEADING} −5" in text
    assert '"main",-5,' in await page.open("/ui/download?table=stocktake&id=1&show=uncounted")
    counted = await page.post(COUNT, action="scan", code="MUG", total="3")
    assert re.search(rf"{HEADING} −5 3 \+8", counted)
    assert "−5 2 +7" in await page.post(f"{COUNT}&sku=MUG", action="take-back", difference="8")
    assert "Booked: counted 2." in await page.post(COUNT, action="apply")
    assert await page.mugs() == 2


@pytest.mark.slow
async def test_count_sheet_with_a_negative_quantity_can_be_filled_in(page, tmp_path):
    count = await page.client.open_count()
    await page.open("/ui/download?table=stocktake&id=1&show=uncounted")
    path = tmp_path / "sheet.csv"
    path.write_text(page.html.rstrip() + "3\n", "utf-8")
    await page.client.import_file(path, kind="count", count=count)
    await page.client.apply_count(count)
    assert await page.mugs() == 3


@pytest.mark.slow
async def test_change_of_a_shortfall_is_no_movement_for_a_queued_count(page):
    entries = await moved_since(page, "MUG", "main", datetime(2020, 1, 1, tzinfo=UTC))
    assert [entry.delta for entry in entries] == [2, -7]


@pytest.mark.slow
async def test_undone_count_that_changes_only_the_shortfall_is_not_called_unchanged(page):
    count = await page.client.set_on_hand("MUG", 0, force=True, reason="count")
    earlier = datetime.now(UTC) - timedelta(hours=1)
    await page.client.purchase({"MUG": 1}, happened=True, occurred_at=earlier)
    text = await page.post(f"/ui/undo?seq={count.seq}")
    assert f"6 more {WORDS}" in text
    assert "stays as counted" not in text


@pytest.mark.slow
async def test_order_at_a_short_level_may_lack_its_goods(page):
    orders = "/ui/orders?location=main"
    await page.client.receive({"MUG": 8})
    order = await page.client.reserve({"MUG": 3}, commit=True)
    assert "Goods are there" in await page.open(orders)
    await page.client.purchase({"MUG": 2}, happened=True)
    assert "Goods may be missing" in await page.open(
        orders, if_none_match=page.response.headers["etag"]
    )
    assert "The cancelled units first settle" in await page.open("/ui/order?id=1&cancel=1")
    assert "Some of them" in await page.post(MUG, action="adjust", quantity="1")
    assert "Booked: −3." in await page.post("/ui/order?id=1", action="ship", version=order.version)


def test_chart_goes_below_zero_even_if_the_levels_are_older_than_the_entries():
    with InventoryStore() as store:
        store.put_item("MUG")
        receipts = [
            store.receive({"MUG": 2}),
            store.purchase({"MUG": 10}, happened=True),
            store.receive({"MUG": 3}),
        ]
        entries = store.ledger(newest_first=True).items
    for receipt in receipts:
        curve = curve_of(entries, receipt.levels)
        assert (curve.lowest, curve.highest, curve.zero) == (-8, 2, 20)
        assert re.findall(r"V([\d.]+)", curve.path) == ["0.0", "100.0", "70.0"]
