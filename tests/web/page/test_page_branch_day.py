"""A day in one of 150 branches, on a phone. `DISTINV_SCREENSHOTS` names a folder for pictures."""

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import expect, sync_playwright
from support.web.browser_shop import IN_BROWSER, SCREEN, Browser, Clerk, launch, open_shop

from distinv import Line

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)

STORES = [f"Store {number}" for number in range(1, 151)]
BRANCH = "Store 87"
SIZES = ["TEE-S", "TEE-M", "TEE-L"]
ZONE = "Asia/Kolkata"


@pytest.fixture
def browser():
    with sync_playwright() as playwright:
        yield launch(playwright)


@pytest.fixture
def shop(browser, no_saved_layouts):
    with open_shop(Browser(browser)) as shop:
        for store in STORES:
            shop.client.put_location(store)
        for sku in SIZES:
            shop.client.put_item(sku, name="Plain tee")
        shop.client.put_item("BOWL", name="Crème bowl")
        shop.client.receive([Line(sku, 10, store) for sku in [*SIZES, "BOWL"] for store in STORES])
        shop.stock_up({"BAG": 1})
        yield shop


def correct_an_item(clerk):
    clerk.look("01-stock")
    clerk.enter("q", "creme")
    clerk.click("Search")
    clerk.page.click("#articles tbody a")
    clerk.page.fill("#adjust [name=quantity]", "10")
    clerk.book("Correct")
    clerk.look("02-item")
    assert clerk.page.locator("#receive").bounding_box()["y"] < SCREEN["height"] * 0.75
    clerk.click("Stock")
    clerk.page.click(".tiles a:last-child")
    expect(clerk.page.locator("#articles tbody th")).to_have_text(["Crème bowl BOWL"])
    clerk.look("03-sold-out")


def sell_and_take_back(clerk):
    clerk.click("Scan")
    clerk.click("Move")
    clerk.enter("location", "main")
    clerk.page.reload()
    expect(clerk.page.locator("select[name=location]")).to_have_value("main")
    clerk.look("04-move")
    clerk.click("Sale")
    clerk.scan(*SIZES)
    clerk.book("Book the sale")
    clerk.look("04-sale")
    clerk.click("History")
    clerk.look("05-history")
    clerk.click("Return…")
    clerk.page.get_by_label("Quantity of Plain tee (TEE-M)").fill("1")
    clerk.look("06-return")
    clerk.book("Book the return")


def count_and_enter_an_earlier_delivery(clerk, arrival):
    clerk.click("Stocktakes")
    clerk.click("Start a stocktake")
    clerk.count_total("TEE-S", "11")
    expect(clerk.page.locator("#lines")).to_contain_text("TEE-S")
    clerk.look("07-count")
    clerk.click("Review the differences")
    clerk.book("Book the differences")
    clerk.click("Scan")
    clerk.click("Delivery")
    clerk.page.click(".when summary")
    clerk.page.fill("[name=arrived_at]", f"{arrival.astimezone(ZoneInfo(ZONE)):%Y-%m-%dT%H:%M}")
    clerk.scan("TEE-S", "TEE-S", "BOWL")
    expect(clerk.page.locator("#draft-lines li")).to_have_count(2)
    clerk.look("08-delivery")
    clerk.book("Book the delivery", "stays as counted: TEE-S")
    expect(clerk.page.locator("[name=arrived_at]")).to_have_value("")
    clerk.look("09-delivered")


def upload_a_delivery(clerk):
    clerk.click("Files")
    clerk.page.check("[value=receive]")
    file = {"name": "note.csv", "mimeType": "text/csv", "buffer": b"sku,quantity\nTEE-L,5\n"}
    clerk.page.set_input_files("[name=file]", file)
    clerk.click("Show the preview")
    clerk.look("10-upload")
    clerk.book("Book the file")


def test_day_in_one_branch_books_nothing_elsewhere(browser, shop):
    morning = shop.client.ledger(newest_first=True, limit=1).items[0].seq
    context = browser.new_context(viewport=SCREEN, timezone_id=ZONE)
    errors = []
    context.on("weberror", lambda error: errors.append(error.error))
    clerk = Clerk(context.new_page(), shop.url, BRANCH)
    clerk.open("/ui/scan")  # The tab now has an empty list without a location.
    clerk.click("All locations")
    assert clerk.read("#locations a") == ["All locations", "main", *STORES]
    clerk.click(BRANCH)

    other_tab = Clerk(context.new_page(), shop.url, BRANCH)
    other_tab.open("/ui/scan")
    assert other_tab.read("#chosen-location") == [BRANCH]
    other_tab.enter("location", "Store 2")
    other_tab.click("Stock")
    assert other_tab.read("#chosen-location") == ["Store 2"]
    other_tab.page.close()

    arrival = datetime.now(UTC).replace(second=0, microsecond=0) - timedelta(hours=1)
    correct_an_item(clerk)
    sell_and_take_back(clerk)
    count_and_enter_an_earlier_delivery(clerk, arrival)
    upload_a_delivery(clerk)
    clerk.click(BRANCH)
    clerk.look("11-locations")
    clerk.click("Stock")
    clerk.click("Deutsch")
    clerk.look("12-german")
    context.close()

    entries = list(shop.client.iter_ledger(since=morning + 1))
    assert {entry.location for entry in entries} == {BRANCH}
    assert arrival in [entry.occurred_at for entry in entries]
    stock = {level.sku: level.on_hand for level in shop.client.iter_levels(location=BRANCH)}
    assert stock == {"BOWL": 1, "TEE-S": 11, "TEE-M": 10, "TEE-L": 14}
    assert errors == []
