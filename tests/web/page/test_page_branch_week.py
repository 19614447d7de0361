"""A week in the Leeds branch, on a phone. `DISTINV_SCREENSHOTS` names a folder for pictures.

The clerk does the paperwork late, so each booking states its day.
"""

import csv
import re
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import expect, sync_playwright
from support.web.browser_shop import IN_BROWSER, SCREEN, Browser, Clerk, launch, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)

ZONE = "Asia/Kolkata"
NAMES = {"SHIRT": "Oxford shirt", "MUG": "Blue mug", "SCARF": "Wool scarf"}
START = datetime.now(UTC).replace(minute=0, second=0, microsecond=0) - timedelta(days=7)


def day(number):
    return START + timedelta(days=number)


@pytest.fixture
def browser():
    with sync_playwright() as playwright:
        yield launch(playwright)


@pytest.fixture
def shop(browser, no_saved_layouts):
    with open_shop(Browser(browser)) as shop:
        office = shop.client
        for name in "leeds", "york", "to-leeds", "on-order":
            office.put_location(name, sellable=name in ("leeds", "york"))
        for sku, name in NAMES.items():
            office.put_item(sku, name=name)
        for name in "main", "leeds", "york":
            office.receive(dict.fromkeys(NAMES, 30), location=name, occurred_at=day(-30))
        for number in -18, -11, -4:
            lines = {"SHIRT": 9, "MUG": 10, "SCARF": 2}
            office.purchase(lines, location="leeds", occurred_at=day(number))
        shop.stock_up({"BAG": 1})
        yield shop


def enter_time(clerk, form, time):
    clerk.page.click(f"{form} .when summary")
    text = f"{time.astimezone(ZoneInfo(ZONE)):%Y-%m-%dT%H:%M}"
    clerk.page.fill(f"{form} [name=arrived_at]", text)


def settle_a_shortfall_by_counting(clerk, office):
    office.purchase({"SHIRT": 5}, location="leeds", happened=True, occurred_at=day(0))
    expect(clerk.page.locator("main")).to_contain_text("Enter the missing delivery")
    clerk.look("01-stock")
    clerk.click("Show these goods")
    clerk.look("02-shortfall")
    clerk.click("Oxford shirt")
    clerk.look("03-item")
    clerk.click("Count the item ↓")
    clerk.page.fill("#count [name=quantity]", "4")
    enter_time(clerk, "#count", day(1))
    clerk.look("04-count")
    clerk.book("Book the count", "Counted 4 → 4 on hand")
    clerk.look("05-counted")


def take_back_a_scarf_from_york(clerk, office):
    office.purchase({"SCARF": 2}, location="york", reference="Y-41", occurred_at=day(1))
    clerk.click("History")
    clerk.enter("reference", "Y-41")
    clerk.click("Search")
    assert re.fullmatch(r"Booked \d+/\d+/\d+, [\d:]+", clerk.read("th .booked-at")[0])
    clerk.look("06-receipt")
    clerk.click("Return…")
    clerk.page.get_by_label("Quantity of Wool scarf").fill("1")
    enter_time(clerk, "#return", day(2))
    clerk.look("07-return")
    clerk.book("Book the return", "leeds")


def count_the_mugs_before_their_truck_is_booked(clerk, office):
    office.transfer({"MUG": 12}, "main", "to-leeds", reference="Truck 7", occurred_at=day(2))
    clerk.click("Stocktakes")
    clerk.click("Start a stocktake")
    clerk.count_total("MUG", "12")
    expect(clerk.page.locator("#lines")).to_contain_text("Blue mug")
    clerk.click("Review the differences")
    clerk.enter("reference", "Shelf check")
    clerk.look("08-stocktake")
    clerk.book("Book the differences", "Shelf check")
    clerk.click("Scan")
    clerk.click("Move")
    clerk.page.select_option("select[name=location]", "to-leeds")
    clerk.page.select_option("select[name=destination]", "leeds")
    clerk.page.get_by_role("textbox", name="Reference", exact=True).fill("Truck 7")
    enter_time(clerk, "#draft", day(3))
    clerk.scan(*["MUG"] * 12)
    expect(clerk.page.get_by_label("Quantity of Blue mug")).to_have_value("12")
    clerk.look("09-truck")
    clerk.book("Book the move", "stays as counted: MUG")
    clerk.look("10-unloaded")


def upload_a_delivery_note(clerk):
    clerk.click("Files")
    clerk.page.check("[value=receive]")
    file = {"name": "note.csv", "mimeType": "text/csv", "buffer": b"sku,quantity\nSCARF,5\n"}
    clerk.page.set_input_files("[name=file]", file)
    clerk.page.fill("[name=reference]", "DN-88")
    clerk.look("11-upload")
    clerk.click("Show the preview")
    enter_time(clerk, "#upload-header", day(4))
    clerk.click("Book the file")
    expect(clerk.page.locator("#changed")).to_be_visible()
    clerk.look("12-preview")
    clerk.book("Book the file")


def reorder_the_shirts(clerk, shop):
    clerk.click("Stock")
    clerk.click("Reordering")
    assert clerk.read("#supply tbody a:not(.rule)") == ["Oxford shirt", "Blue mug", "Wool scarf"]
    clerk.look("13-reorder")
    shop.stock_up({"SHIRT": 200}, location="on-order", reference="PO-5")
    clerk.click("Search")
    clerk.look("14-ordered")
    with clerk.page.expect_download() as download:
        clerk.click("Download CSV")
    rows = csv.DictReader(download.value.path().read_text("utf-8-sig").splitlines())
    figures = [(row["Sold"], row["Days of supply"], row["Not sellable"]) for row in rows]
    # The period ends with the last sale. The mugs were sold out for four of its 28 days.
    assert figures == [("32", "3.5", "200"), ("30", "9.6", "0"), ("6", "140", "0")]


def test_week_in_a_branch_ends_with_the_stock_on_its_shelves(browser, shop):
    office = shop.client
    context = browser.new_context(viewport=SCREEN, timezone_id=ZONE, locale="en-GB")
    errors = []
    context.on("weberror", lambda error: errors.append(error.error))
    clerk = Clerk(context.new_page(), shop.url, "leeds")
    clerk.open("/?location=leeds")
    settle_a_shortfall_by_counting(clerk, office)
    take_back_a_scarf_from_york(clerk, office)
    count_the_mugs_before_their_truck_is_booked(clerk, office)
    upload_a_delivery_note(clerk)
    reorder_the_shirts(clerk, shop)
    clerk.click("History")
    assert set(clerk.read("#history th small a")) == {"Y-41", "Shelf check", "Truck 7", "DN-88"}
    clerk.look("15-history")
    context.close()

    shelves = {
        "leeds": [4, 12, 30],
        "york": [30, 30, 28],
        "main": [30, 18, 30],
        "to-leeds": [0] * 3,
    }
    for location, shelf in shelves.items():
        levels = [office.level(sku, location) for sku in NAMES]
        assert [level.on_hand - level.shortfall for level in levels] == shelf, location
    for reference, number in ("Y-41", 2), ("Truck 7", 3), ("DN-88", 4):
        entry = office.ledger(location="leeds", reference=reference).items[0]
        assert entry.occurred_at == day(number)
    assert errors == []
