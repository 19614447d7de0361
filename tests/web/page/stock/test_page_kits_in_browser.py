"""Kits in a browser: the rows of the item form, the question about a code, and the queue."""

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, chromium, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)

CODE = "4006381333931"


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.client.put_item("CAN")
        opened.client.put_item("CASE", components={"CAN": 24})
        opened.stock_up({"CAN": 50, "A": 1, "B": 1, "C": 1, "D": 1})
        yield opened


def check_is_usable(page):
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    found = Axe().run(page)
    assert not found.violations_count, found.generate_report()


def test_parts_are_scanned_into_as_many_rows_as_they_need(shop):
    page = shop.phone("/ui/new-item").page
    page.get_by_label("SKU", exact=True).fill("SET")
    page.get_by_text("Parts, if this is a case or a set").click()
    page.locator("[name='part.0']").focus()
    for quantity, sku in enumerate("ABCD", 1):
        page.keyboard.type(f"{sku}\n{quantity}\n")
    check_is_usable(page)
    page.get_by_role("button", name="Save").click()
    expect(page.locator("#saved")).to_be_visible()
    check_is_usable(page)
    assert shop.client.get_item("SET").components == {"A": 1, "B": 2, "C": 3, "D": 4}


def test_unknown_code_of_a_delivery_becomes_a_pack(shop):
    phone = shop.phone("/ui/scan")
    page = phone.page
    phone.scan(CODE, CODE)
    phone.settle()
    page.get_by_role("link", name="Assign to an item").click()
    page.get_by_role("listitem").filter(has_text="CAN").get_by_role("button").click()
    page.get_by_label("Quantity in one pack or case").fill("6")
    check_is_usable(page)
    page.keyboard.press("Enter")
    expect(page.locator("#draft-lines")).to_contain_text("= 12 × CAN")
    phone.press("Book the delivery")
    expect(page.locator("#booked")).to_contain_text("Booked: +12.")


def test_queued_sale_and_count_of_a_kit_are_booked_once(shop):
    shop.client.open_count()
    seller, counter = shop.phone("/ui/scan?kind=sale"), shop.phone("/ui/stocktake?id=1")
    seller.is_connected = counter.is_connected = False
    seller.scan("CASE")
    seller.press("Book the sale")
    shop.skip(10)
    counter.count_total("CAN", "2")
    counter.count_total("CASE", "1")
    shop.skip(10)
    for phone in counter, seller:
        phone.responses_to_lose = 2
        phone.reconnect()
        assert phone.refusals() == []
    expect(counter.page.locator("#last")).to_contain_text("CAN: +24 → 2 + 24 = 26 counted")
    check_is_usable(counter.page)
    (line,) = shop.client.get_count(1).lines
    assert (line.counted, line.expected, shop.client.available("CAN")) == (26, 26, 26)


def test_typing_error_in_a_kit_is_corrected_after_the_refusal(shop):
    watching = shop.phone("/ui/article?sku=CASE").page
    page = shop.phone("/ui/edit-item?sku=CASE").page
    page.locator("[name='units.0']").fill("12")
    page.get_by_role("button", name="Save").click()
    typing_error = page.get_by_label("The earlier parts were a typing error")
    expect(page.locator("#problem")).to_be_in_viewport()
    expect(typing_error).to_be_in_viewport()
    check_is_usable(page)
    typing_error.check()
    page.get_by_role("button", name="Save").click()
    expect(page.locator("#saved")).to_be_visible()
    assert shop.client.get_item("CASE").components == {"CAN": 12}
    expect(watching.locator("#summary")).to_contain_text("4 available")
