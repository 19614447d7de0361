"""An order's page shows everything about the order, and takes its goods back."""

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, SCREEN, Clerk, chromium, open_shop

pytestmark = IN_BROWSER


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        for name in "york", "leeds":
            opened.client.put_location(name)
        opened.stock_up({"MUG": 10, "PLATE": 10})
        opened.stock_up({"MUG": 10}, location="york")
        yield opened


def clerk_at(shop, branch, path):
    page = shop.phone(f"{path}&location={branch}").page
    page.set_viewport_size(SCREEN)
    return Clerk(page, shop.url, branch)


def order_in_two_parcels(shop):
    """Ship 2 mugs from main and 1 from York, and cancel the plate."""
    client = shop.client
    lines = [("MUG", 2, "main"), ("MUG", 1, "york"), ("PLATE", 1, "main")]
    order = client.reserve(lines, reference="#1001", commit=True)
    client.release(order, {"PLATE": 1})
    client.fulfill(order, [lines[0]])
    shop.catch_up(client.fulfill(order).version)
    return f"/ui/order?id={order.id}"


def on_hand(shop, sku, location):
    return shop.client.level(sku, location).on_hand


def test_order_lists_parcels_returns_and_cancelled_lines(shop):
    clerk = clerk_at(shop, "leeds", order_in_two_parcels(shop))
    shop.client.take_back("#1001", {"MUG": 1}, location="leeds")
    bookings = clerk.page.locator("#parcels li")
    expect(bookings).to_contain_text(["2 × MUG main", "1 × MUG york", "1 × MUG leeds"])
    expect(clerk.page.locator("#lines")).to_contain_text("Cancelled: 1 × PLATE")
    expect(clerk.page.locator("#lines")).to_contain_text("Taken back: 1 × MUG")
    clerk.look("order")
    clerk.click("Movements with this reference")
    expect(clerk.page.locator("#history tbody tr")).to_contain_text(["leeds", "york", "main"])


def test_return_spans_parcels_and_goes_to_the_workplace(shop):
    clerk = clerk_at(shop, "leeds", order_in_two_parcels(shop))
    clerk.click("Return")
    quantity = clerk.page.get_by_label("Quantity of MUG")
    quantity.fill("22")
    clerk.click("Book the return")
    expect(clerk.page.locator("#problem")).to_contain_text("Left to return: MUG: 3.")
    expect(quantity).to_have_value("22")
    quantity.fill("2")
    shop.client.take_back("#1001", {"MUG": 1}, restock=False)
    expect(clerk.page.locator("#parcels")).to_contain_text("Not restocked")
    clerk.look("return")
    clerk.book("Book the return")
    assert on_hand(shop, "MUG", "leeds") == 2
    expect(clerk.page.locator("#lines")).to_contain_text("Taken back: 3 × MUG")
    expect(clerk.page.get_by_role("link", name="Return", exact=True)).to_have_count(0)
    clerk.look("returned")
    clerk.book("Undo", "Undone")
    expect(clerk.page.locator("#lines")).to_contain_text("Taken back: 1 × MUG")


def test_sale_without_reservation_is_found_and_its_kit_is_returned(shop):
    shop.client.put_item("SET", components={"MUG": 2, "PLATE": 1})
    shop.catch_up(shop.client.purchase({"SET": 2}, reference="1002").seq)
    clerk = clerk_at(shop, "york", "/ui/orders?reference=%231002")
    clerk.click("1002")
    clerk.click("Return")
    clerk.page.get_by_label("Quantity of SET").fill("1")
    clerk.look("kit")
    clerk.book("Book the return")
    assert (on_hand(shop, "MUG", "york"), on_hand(shop, "PLATE", "york")) == (12, 1)


def test_search_finds_an_order_without_its_number_sign(shop):
    order_in_two_parcels(shop)
    clerk = clerk_at(shop, "leeds", "/ui/orders?reference=1001")
    assert clerk.read("#orders li a") == ["#1001"]


def test_undo_of_a_shipment_first_says_that_the_order_stays_closed(shop):
    order = shop.client.reserve({"MUG": 2}, reference="1003")
    clerk = clerk_at(shop, "main", f"/ui/order?id={order.id}&ship=1")
    clerk.book("Yes, ship the order")
    clerk.click("Undo")
    expect(clerk.page.locator("#stays-shipped")).to_contain_text("will not reopen")
    assert on_hand(shop, "MUG", "main") == 8
    clerk.look("undo")
    clerk.book("Yes, undo anyway", "Undone")
    assert on_hand(shop, "MUG", "main") == 10
