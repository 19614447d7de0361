"""The quick start with common order exports, and the page's questions about their dates."""

import csv
import io
import re
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv import Unavailable
from distinv._util import clock
from distinv.runtime import driver
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web.page.uploads import upload_steps

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

QUESTION = "Had these orders left when you counted?"
BOOK = "Book the file"
ISO = "%Y-%m-%d %H:%M:%S %z"
ORDERS = 20


class Export(NamedTuple):
    """The headings, and the lines of an order for two mugs and a cup."""

    headings: str
    order: str
    date_format: str = ISO
    answer: str = ""
    """The answer to give, if the page must ask."""
    newest_days_ago: int = 3


SHOPIFY = (
    "Name,Financial Status,Paid at,Fulfillment Status,Fulfilled at,Created at,Lineitem quantity,"
    "Lineitem name,Lineitem sku,Cancelled at"
)
SHOPIFY_ORDER = "#{n},paid,{sold},fulfilled,{sent},{sold},2,Mug,MUG,\n#{n},,,,,{sold},1,Cup,CUP,"
EXPORTS = {
    "Shopify": Export(SHOPIFY, SHOPIFY_ORDER),
    "Shopify, with a tip first": Export(
        SHOPIFY,
        "#{n},paid,{sold},fulfilled,{sent},{sold},1,Tip,,\n"
        "#{n},,,,,{sold},2,Mug,MUG,\n#{n},,,,,{sold},1,Cup,CUP,",
    ),
    "Shopify, without a shipping date": Export(
        SHOPIFY, SHOPIFY_ORDER.replace("{sent}", ""), answer="orders as gone"
    ),
    "Zoho": Export(
        "Order Date,Expected Shipment Date,SalesOrder Number,Status,SKU,QuantityOrdered",
        "{sold},{sent},SO-{n},fulfilled,MUG,2\n{sold},{sent},SO-{n},fulfilled,CUP,1",
        "%Y-%m-%d",
        answer="orders as gone",
    ),
    "Square": Export(
        "Date,Time,Item,Qty,Price Point Name,SKU,Gross Sales,Transaction ID,Event Type,Location",
        "{sold},Mug,2.0,Regular,MUG,$16.00,t{n},Payment,Corner Shop\n"
        "{sold},Cup,1.0,Regular,CUP,$3.00,t{n},Payment,Corner Shop",
        "%m/%d/%Y,%H:%M:%S",
        answer="every line at",
    ),
    "Amazon": Export(
        "amazon-order-id,purchase-date,last-updated-date,order-status,sku,quantity",
        "302-{n},{sold},{sent},Shipped,MUG,2\n302-{n},{sold},{sent},Shipped,CUP,1",
        "%Y-%m-%dT%H:%M:%S%z",
        answer="orders as gone",
    ),
    "eBay": Export(
        "Sales record number,Order number,Item number,Custom label,Quantity,Sale date,"
        "Paid on date,Shipped on date",
        "{n},01-{n},,,3,{sold},{sold},{sent}\n"
        "{n},01-{n},110011,MUG,2,{sold},,\n{n},01-{n},110022,CUP,1,{sold},,",
        "%b-%d-%y",
    ),
    "Etsy": Export(
        "Sale Date,Item Name,Quantity,Date Paid,Date Shipped,Order ID,SKU",
        "{sold},Mug,2,{sold},{sent},{n},MUG\n{sold},Cup,1,{sold},{sent},{n},CUP",
        "%m/%d/%y",
    ),
    "order and ship dates": Export(
        "Order ID,Order Date,Ship Date,SKU,Quantity",
        "{n},{sold},{sent},MUG,2\n{n},{sold},{sent},CUP,1",
        "%d/%m/%Y",
    ),
    "a date only beside the postage": Export(
        "Order,Order date,SKU,Quantity", "{n},{sold},Shipping,1\n,,MUG,2\n,,CUP,1"
    ),
    "days up to today": Export(
        "Order,Date,SKU,Quantity",
        "{n},{sold},MUG,2\n{n},{sold},CUP,1",
        "%Y-%m-%d",
        answer="them before",
        newest_days_ago=0,
    ),
    "an unknown heading": Export(
        "Order,Zorp,SKU,Quantity",
        "{n},{sold},MUG,2\n{n},{sold},CUP,1",
        answer="dates under .{1,5}Zorp",
    ),
    "no order numbers": Export(
        "Date,SKU,Quantity", "{sold},MUG,2\n{sold},CUP,1", "%Y-%m-%d", answer="each line"
    ),
}


def ago(days):
    return (datetime.now(UTC) - timedelta(days=days)).astimezone()


def month_of(export):
    return file_of(export, range(export.newest_days_ago, export.newest_days_ago + ORDERS))


def file_of(export, days_ago, today=0):
    """Return an export with an order on each of these days, which is shipped on the next day."""
    lines = [export.headings]
    for days in days_ago:
        sold_at = ago(days).replace(minute=0, second=0)
        sold = sold_at.strftime(export.date_format)
        sent = (sold_at + timedelta(days=1)).strftime(export.date_format)
        lines.append(export.order.format(n=5000 + today - days, sold=sold, sent=sent))
    return "\n".join(lines)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client(no_saved_layouts):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        yield Tab(app)


async def preview(tab, file, kind="orders"):
    await tab.open("/ui/files")
    return await tab.form("upload").submit(tab, file, kind=kind)


async def choose(tab, label):
    return await tab.press("Update the preview", **tab.choice(label))


@pytest.mark.parametrize("name", EXPORTS)
async def test_last_months_orders_leave_the_stock_as_listed(client, tab, name, caplog):
    export = EXPORTS[name]
    await preview(tab, "Code,Product,In stock\nMUG,Blue mug,5\nCUP,Egg cup,70\n", "set")
    await choose(tab, "true now")
    await tab.press(BOOK)
    await preview(tab, month_of(export))
    if export.answer:
        assert BOOK not in tab.text
        await choose(tab, export.answer)
    await tab.press(BOOK)

    assert [await client.available(sku) for sku in ("MUG", "CUP")] == [5, 70]
    await tab.open("/ui/reorder")
    await tab.open(tab.links("Download")[0])
    rows = csv.DictReader(io.StringIO(tab.html.lstrip("\ufeff")))
    assert {row["SKU"]: int(row["Sold"]) for row in rows} == {"MUG": 2 * ORDERS, "CUP": ORDERS}
    assert not [record for record in caplog.records if record.name.startswith("distinv.files")]


TRUE_ANSWERS = (
    "every line at",
    "each line",
    "orders as gone",
    "dates under .{1,5}Zorp",
    "true now",
    "them after",
)


async def book_truthfully(tab, file, kind="orders", date_format=ISO):
    """Book a file, with the answers that are true for a shop whose exports overlap."""
    await preview(tab, file, kind)
    field_order = "day before the month" if date_format.startswith("%d") else "month before the day"
    for label in field_order, *TRUE_ANSWERS:
        if BOOK not in tab.text and re.search(rf"<span>[^<]*{label}", tab.html):
            await choose(tab, label)
    assert BOOK in tab.text, tab.text
    await tab.press(BOOK)


@pytest.fixture
def skip_to_day(time_machine, monkeypatch):
    """Start the clock on day 0. To the server, each skip looks like a suspended machine."""
    start = datetime(2030, 5, 1, 12, tzinfo=UTC)  # The days of the first files could be months.
    time_machine.move_to(start)
    skipped = timedelta(0)
    slept_us = clock.slept_us
    monkeypatch.setattr(driver, "_CLOCK_US", 0)
    for module in driver, clock:
        monkeypatch.setattr(
            module, "slept_us", lambda: slept_us() + skipped // timedelta(microseconds=1)
        )

    def skip(day):
        nonlocal skipped
        time_machine.shift(timedelta(days=day) - skipped)
        skipped = timedelta(days=day)

    return skip


@pytest.mark.parametrize("anyio_backend", ["asyncio"])  # Virtual time would leave the calendar.
@pytest.mark.parametrize("name", EXPORTS)
async def test_three_weeks_of_overlapping_files_end_with_the_stock_on_the_shelf(
    skip_to_day, client, tab, name
):
    order_days = [2, 3, 4, 5, 9, 10, 11, 15, 16, 19, 20]  # No order spans a list or the count.
    broken_mugs = {6: 5, 14: 3}

    def shelf(day):
        orders = sum(each < day for each in order_days)
        lost = sum(mugs for each, mugs in broken_mugs.items() if each < day)
        return [100 - 2 * orders - lost, 100 - orders]

    async def upload_list(day):
        skip_to_day(day)
        mugs, cups = shelf(day)
        await book_truthfully(tab, f"SKU,Name,In stock\nMUG,Mug,{mugs}\nCUP,Cup,{cups}\n", "set")

    async def upload_orders(day):
        """Upload the orders of the last two weeks."""
        skip_to_day(day)
        days_ago = [day - each for each in order_days if 0 < day - each <= 14]
        export = EXPORTS[name]
        file = file_of(export, days_ago, today=day)
        await book_truthfully(tab, file, date_format=export.date_format)
        return [await client.available(sku) for sku in ("MUG", "CUP")]

    await upload_list(0)
    assert await upload_orders(7) == shelf(6)  # Nobody has noticed the broken mugs yet.
    await upload_list(8)
    assert await upload_orders(13) == shelf(13)
    skip_to_day(18)
    await tab.open("/ui/stocktakes")
    await tab.press("Start a stocktake")
    for sku, total in zip(("MUG", "CUP"), shelf(18), strict=True):
        await tab.press("Count", code=sku, total=total)
    await tab.open("/ui/stocktake?id=1&show=review")
    await tab.press("Book the differences")
    assert await upload_orders(22) == shelf(22)


def order(number, quantity, *, ordered, shipped):
    """Return the line of an order for mugs. Its times are in days before now."""
    shipped_at = "" if shipped is None else ago(shipped).strftime(ISO)
    return f"{number},{ago(ordered):{ISO}},{shipped_at},MUG,{quantity}\n"


HEADINGS = "Order,Order date,Ship date,SKU,Quantity\n"
BEFORE_COUNT = order("A", 1, ordered=8, shipped=7)
AROUND_COUNT = order("B", 2, ordered=6, shipped=4)
NOT_SHIPPED = order("C", 4, ordered=6, shipped=None)
AFTER_COUNT = order("D", 8, ordered=3, shipped=2)


async def count_mugs(client, days_ago=5):
    await client.put_item("MUG")
    await client.set_on_hand("MUG", 30, reason="count", force=True, occurred_at=ago(days_ago))


UNDATED = "Order,Order date,Status,SKU,Quantity\n"
"""The headings of a file that does not say when its orders were completed."""


def completed(number, quantity, *, ordered):
    return f"{number},{ago(ordered):{ISO}},completed,MUG,{quantity}\n"


MAYBE_COUNTED = completed("B", 2, ordered=6)


async def stock(client):
    level = await client.level("MUG")
    return level.on_hand, level.waiting


async def test_shipping_dates_settle_the_side_of_a_count(client, tab):
    await count_mugs(client)
    text = await preview(tab, HEADINGS + BEFORE_COUNT + AROUND_COUNT + NOT_SHIPPED + AFTER_COUNT)
    assert "Questions" not in text
    await tab.press(BOOK)
    assert await stock(client) == (20, 4)


@pytest.mark.parametrize(("label", "units"), [("orders as gone", 8), ("orders as counted", 11)])
async def test_each_answer_subtracts_the_orders_that_follow_the_count(client, tab, label, units):
    await count_mugs(client)
    others = completed("A", 1, ordered=8) + completed("D", 8, ordered=3)
    text = await preview(tab, UNDATED + MAYBE_COUNTED + others)
    assert text.count(QUESTION) == 1
    await choose(tab, label)
    await tab.press(BOOK)
    assert await client.available("MUG") == 30 - units


async def test_partly_shipped_order_subtracts_each_line_at_its_own_time(client, tab):
    await count_mugs(client)
    await preview(tab, HEADINGS + order("A", 4, ordered=8, shipped=None) + BEFORE_COUNT)
    await tab.press(BOOK)
    assert await stock(client) == (30, 4)
    await preview(tab, HEADINGS + order("A", 4, ordered=8, shipped=2) + BEFORE_COUNT)
    await tab.press(BOOK)
    assert await stock(client) == (26, 0)


async def test_partly_shipped_order_opens_the_question(client, tab):
    await count_mugs(client)
    headings = HEADINGS.replace("\n", ",Line status\n")
    lines = order("A", 4, ordered=8, shipped=None) + BEFORE_COUNT
    assert QUESTION in await preview(tab, headings + lines.replace("\n", ",shipped\n"))
    assert BOOK not in tab.text
    await choose(tab, "Only the ticked")
    await tab.press(BOOK)
    assert await stock(client) == (26, 0)


async def test_released_form_cannot_book_while_the_question_is_open(client, tab):
    await count_mugs(client)
    await preview(tab, UNDATED + MAYBE_COUNTED)
    assert QUESTION in await tab.post(tab.path, action="book", revision="1")
    assert await client.available("MUG") == 30


async def test_saved_answer_holds_for_the_next_file(client, tab):
    await count_mugs(client)
    await preview(tab, UNDATED + MAYBE_COUNTED)
    await choose(tab, "as at a till")
    await tab.press(BOOK)
    others = completed("C", 4, ordered=7) + completed("D", 8, ordered=3)
    assert QUESTION not in await preview(tab, UNDATED + MAYBE_COUNTED + others)
    await tab.press(BOOK)
    assert await client.available("MUG") == 22


async def test_another_answer_recognizes_the_orders_that_are_booked(client, tab):
    await count_mugs(client)
    await preview(tab, UNDATED + completed("D", 8, ordered=3))
    await tab.press(BOOK)
    await preview(tab, UNDATED + completed("D", 8, ordered=3) + MAYBE_COUNTED)
    assert "Rejected" not in await choose(tab, "as at a till")
    await tab.press(BOOK)
    assert await client.available("MUG") == 22


async def test_count_after_the_preview_opens_the_question(client, tab):
    await count_mugs(client, days_ago=20)
    await preview(tab, UNDATED + MAYBE_COUNTED)
    await count_mugs(client)
    assert QUESTION in await tab.press(BOOK)
    assert await client.available("MUG") == 30


async def test_outage_does_not_skip_the_question(client, tab, monkeypatch):
    async def fail(*arguments):
        raise Unavailable("No quorum.")

    await count_mugs(client, days_ago=20)
    await preview(tab, UNDATED + MAYBE_COUNTED)
    await count_mugs(client)
    with monkeypatch.context() as patch:
        patch.setattr(upload_steps, "import_file", fail)
        await tab.press(BOOK)
    assert QUESTION in await tab.press("Continue booking")
    await choose(tab, "Only the ticked")
    await tab.press(BOOK)
    assert await client.available("MUG") == 28


async def test_orders_with_unreadable_dates_are_asked_about_as_undated(client, tab):
    await count_mugs(client)
    file = "Order,Order date,SKU,Quantity\nA,46376,MUG,2\n"
    assert "When did these goods move?" in await preview(tab, file)
    await choose(tab, "them after")
    await tab.press(BOOK)
    assert await client.available("MUG") == 28


@pytest.mark.parametrize("heading", ["Date sent", "Fulfilled at (UTC)", "Dispatched"])
async def test_empty_column_of_shipping_dates_reserves_the_orders(client, tab, heading):
    await count_mugs(client)
    await preview(tab, HEADINGS.replace("Ship date", heading) + NOT_SHIPPED)
    await tab.press(BOOK)
    assert await stock(client) == (30, 4)


async def test_unreadable_date_does_not_fall_back_on_now_after_a_count(client, tab):
    await count_mugs(client)
    await preview(tab, HEADINGS + BEFORE_COUNT + AFTER_COUNT + f"E,{ago(6):{ISO}},soon,MUG,1\n")
    assert "'soon' is not a date" in tab.text
    assert BOOK not in tab.text


async def test_preview_imports_a_dated_file_once(client, tab, monkeypatch):
    runs = []
    import_file = upload_steps.import_file

    async def counted_import(*arguments):
        runs.append(arguments)
        return await import_file(*arguments)

    monkeypatch.setattr(upload_steps, "import_file", counted_import)
    await count_mugs(client)
    assert QUESTION in await preview(tab, UNDATED + MAYBE_COUNTED)
    assert len(runs) == 1
