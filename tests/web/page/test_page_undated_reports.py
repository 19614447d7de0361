"""The page's warnings about sales reports that would subtract some sales twice."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import pytest
from support.web.asgi_shop import KEY, running_page
from support.web.markup import text_of
from support.web.tab import Tab

from distinv.credentials import make_claims, write_credential
from distinv.files.orders import undated_reports
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

REPORT = "SKU,Qty\nCOLA,30\nTEA,4\n"
ONE_DAY_WARNING = "counted or on a stock list within the last day"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def ago(days):
    return datetime.now(UTC).replace(microsecond=0) - timedelta(days=days)


class Cafe:
    """Books the past without the page, which therefore has only the ledger to go by."""

    def __init__(self, client, tab, folder):
        self.client = client
        self.tab = tab
        self.path = folder / "earlier.csv"

    async def book(self, days, text="SKU,Qty\nCOLA,10\n", **options):
        self.path.write_text(text)
        options["repeated_file"] = "book"
        if days:
            options["occurred_at"] = ago(days)
        return await self.client.import_file(
            self.path, kind="orders", happened=True, unnumbered_sales=True, **options
        )

    async def count(self, days, sku="COLA", **options):
        return await self.client.set_on_hand(
            sku, 70, reason="count", force=True, occurred_at=ago(days), **options
        )

    async def warned_skus(self, text=REPORT, **fields):
        tab = self.tab
        await tab.open("/ui/files")
        await tab.form("upload").submit(tab, text, kind="orders", **fields)
        if "cannot find the required column reference" in tab.text and "Book the" not in tab.text:
            await tab.press("Update the preview", **tab.choice("each line as a sale"))
        await tab.confirm_further_goods()
        above_button, button, _ = tab.html.partition("Book the file")
        assert button, tab.text
        notice = re.search('id="counted-during-report".*?</p>', above_button, re.DOTALL)
        return re.findall("<bdi>(.*?)</bdi>", notice[0]) if notice else []


@pytest.fixture
async def cluster():
    async with MemoryCluster(1, key=KEY) as cluster:
        yield cluster


@pytest.fixture
async def cafe(cluster, no_saved_layouts, tmp_path):
    def open_client(key):
        return cluster.client(None, key=key)

    async with cluster.client() as client:
        for sku in "COLA", "TEA", "CAKE":
            await client.put_item(sku)
            await client.receive({sku: 100})
        async with running_page(client, open_client=open_client) as (app, _):
            yield Cafe(client, Tab(app), tmp_path)


@pytest.mark.parametrize(
    ("upload_days", "count_days", "warns"),
    [
        (7, 4, True),
        (7, 6.45, True),
        (7, 6.55, False),  # The cafe has imported, and then counted.
        (7, 8, False),
        (0, 3, False),
        (34, 20, True),
        (36, 20, False),
        (36, 6, True),
        (None, 6.9, True),
        (None, 7.1, False),
    ],
)
async def test_undated_report_warns_of_counts_in_its_period(cafe, upload_days, count_days, warns):
    if upload_days is not None:
        await cafe.book(upload_days)
    await cafe.count(count_days)
    assert await cafe.warned_skus() == (["COLA"] if warns else [])


async def test_undated_report_is_booked_in_full_despite_the_warning(cafe):
    await cafe.count(3)
    await cafe.count(3, "CAKE")
    assert await cafe.warned_skus() == ["COLA"]
    assert "Export the report from the count onwards, or count these items again" in cafe.tab.text
    before = await cafe.client.available("COLA")
    await cafe.tab.press("Book the file")
    assert await cafe.client.available("COLA") == before - 30


async def test_previous_report_counts_even_if_it_had_other_items(cafe):
    await cafe.book(3.1, "SKU,Qty\nCAKE,1\n")
    await cafe.count(3)
    assert await cafe.warned_skus() == []


async def test_second_part_of_a_report_still_gets_the_warning(cafe):
    await cafe.book(7)
    await cafe.count(3)
    await cafe.book(0.1, "SKU,Qty\nCAKE,1\n")
    assert await cafe.warned_skus() == ["COLA"]
    await cafe.count(0.05)  # The cafe has imported, and then counted.
    assert await cafe.warned_skus() == []
    assert "If only some of them had left" not in cafe.tab.text


async def test_warning_names_more_than_a_few_items(cafe):
    skus = [f"TEA-{letter}" for letter in "ABCDEFGHIJKLMNOPQRST"]
    for sku in skus:
        await cafe.client.put_item(sku)
        await cafe.count(3, sku)
    assert await cafe.warned_skus("SKU,Qty\n" + "".join(f"{sku},1\n" for sku in skus)) == skus


async def test_other_uploads_are_no_previous_report(cafe):
    await cafe.book(2, "Order,SKU,Qty\n17,COLA,1\n")
    await cafe.book(0, f"Date,SKU,Qty\n{ago(2):%Y-%m-%d},COLA,1\n", times={"Date": "day-end"})
    await cafe.count(3)
    assert await cafe.warned_skus() == ["COLA"]


async def test_undone_report_is_no_previous_report(cafe):
    await cafe.book(20)
    undone = await cafe.book(2, "SKU,Qty\nCOLA,11\n")
    await cafe.count(10)
    assert await cafe.warned_skus() == []
    await cafe.client.undo_import(undone.import_id)
    assert await cafe.warned_skus() == ["COLA"]


async def test_undone_count_gives_an_undated_report_no_warning(cafe):
    count = await cafe.count(3)
    await cafe.client.reverse(count.seq)
    assert await cafe.warned_skus() == []


async def test_each_location_has_its_own_previous_report(cafe):
    await cafe.client.put_location("kiosk")
    await cafe.book(3.1)
    await cafe.count(3)
    await cafe.count(3, "TEA", location="kiosk")
    report = "SKU,Qty,Location\nCOLA,1,main\nTEA,1,kiosk\n"
    assert await cafe.warned_skus(report) == ["TEA"]


async def test_previous_report_is_found_behind_many_entries(cafe, monkeypatch):
    monkeypatch.setattr(undated_reports, "_SEARCHED_ENTRIES", 3)
    await cafe.book(20)
    await cafe.count(10)
    for _ in range(3):
        await cafe.client.ship({"CAKE": 1})
    assert await cafe.warned_skus() == ["COLA"]


@pytest.mark.parametrize(("days", "skus"), [(1, ["COLA"]), (4, [])])
async def test_typed_time_ends_the_warning_only_if_it_precedes_the_count(cafe, days, skus):
    await cafe.count(3)
    time = {"arrived_at": f"{ago(days):%Y-%m-%dT%H:%M}", "utc_offset": "+00:00"}
    assert await cafe.warned_skus(**time) == skus


async def test_item_is_named_in_only_one_warning_about_counts(cafe):
    await cafe.count(3)
    await cafe.count(0.2, "TEA")
    assert await cafe.warned_skus() == ["COLA"]
    notice = text_of(cafe.tab.html.partition(ONE_DAY_WARNING)[2].partition("</p>")[0])
    assert "TEA" in notice
    assert "COLA" not in notice
    assert "If only some of them had left, export the report from the count onwards" in notice


async def test_numbered_orders_are_no_undated_report(cafe):
    await cafe.count(3)
    assert await cafe.warned_skus("Order,SKU,Qty\n17,COLA,1\n") == []


async def test_undated_report_warns_a_visitor_with_few_rights(cafe):
    await cafe.book(20)
    await cafe.count(10)
    claims = make_claims("ann", "till", locations=["main"])
    await cafe.tab.post("/ui/sign-in", credential=write_credential(make_credential(KEY, claims)))
    assert await cafe.warned_skus() == ["COLA"]
    assert "ann" in cafe.tab.text.split()


async def test_stocktake_screen_says_to_import_undated_sales_first(cafe):
    await cafe.book(7)
    assert "import them right before you count" in await cafe.tab.open("/ui/stocktakes")
