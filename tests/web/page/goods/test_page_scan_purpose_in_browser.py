"""The Scan screen books a list for the order that the person means."""

import pytest
from support.web.browser_shop import IN_BROWSER, SCREEN, chromium, open_shop

from distinv.sync import Checkout

pytestmark = IN_BROWSER


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.stock_up({"MUG": 3, "CUP": 10})
        yield opened


def scan_sale(shop, number, *codes):
    shop.catch_up(shop.client.put_item("SPOON").version)
    phone = shop.phone("/ui/scan?kind=sale")
    phone.enter("reference", number)
    phone.scan(*codes)
    phone.settle()
    return phone


def say_yes(phone):
    phone.page.locator("#open-order [type=checkbox]").check()
    phone.settle()


def book(phone, button="Book the sale"):
    phone.press(button)
    phone.settle()


def stock(shop, sku="MUG"):
    level = shop.client.level(sku)
    return level.on_hand, level.reserved + level.committed


def test_sale_under_an_open_order_asks_and_ships_the_scanned_units_once(shop):
    shop.client.reserve({"MUG": 3}, reference="#1001")
    phone = scan_sale(shop, "1001", "MUG", "MUG", "CUP")
    assert phone.read(".attention") == []  # The order's own units are not missing.
    book(phone)
    assert "for the open order" in phone.refusals()[0]
    assert stock(shop) == (3, 3)
    assert phone.read("#open-order li") == ["1 × CUP", "1 × MUG"]
    say_yes(phone)
    phone.responses_to_lose = 1
    book(phone)
    assert phone.refusals() == []
    assert (stock(shop), stock(shop, "CUP")) == ((1, 1), (9, 0))
    assert phone.read("#open-order") == []


def test_queued_sale_under_an_open_order_is_held(shop):
    shop.client.reserve({"MUG": 1}, reference="1001")
    phone = shop.phone("/ui/scan?kind=sale")
    phone.is_connected = False
    phone.enter("reference", "#1001")
    phone.scan("MUG")
    phone.press("Book the sale")
    phone.page.wait_for_function("() => queue.own('booking')[0].isDelayed")
    phone.reconnect()
    assert "for the open order" in phone.read("#bookings .bad")[0]
    assert stock(shop) == (3, 1)
    book(phone, "Edit the lines")
    say_yes(phone)
    book(phone)
    assert stock(shop) == (2, 0)


def test_sale_never_ships_the_order_of_a_checkout(shop):
    Checkout(shop.client, "web").reserve("1001", {"MUG": 1})
    phone = scan_sale(shop, "1001", "MUG")
    book(phone)
    assert "the web shop manages" in phone.refusals()[0]
    assert phone.read("#open-order label") == []
    assert stock(shop) == (3, 1)


def test_sale_asks_again_if_a_colleague_has_shipped_a_part(shop):
    order = shop.client.reserve({"MUG": 2}, reference="1001")
    phone = scan_sale(shop, "1001", "MUG")
    say_yes(phone)
    shop.client.fulfill(order, {"MUG": 1})
    phone.scan("MUG")
    phone.settle()
    book(phone)
    assert "for the open order" in phone.refusals()[0]
    assert stock(shop) == (2, 1)


def open_orders(shop):
    shop.client.expect({"MUG": 3, "CUP": 2}, reference="PO-2")
    shop.catch_up(shop.client.expect({"CUP": 5}, reference="PO-3").seq)


def receive(phone, reference):
    phone.open(f"/ui/incoming/record?reference={reference}")
    with phone.page.expect_navigation():
        phone.page.get_by_text("Receive the goods").click()
    phone.settle()


def purpose(phone):
    fields = [phone.page.input_value(f"[name={name}]") for name in ("kind", "against")]
    return (*fields, phone.read("#draft-lines b"))


@pytest.mark.parametrize(("kind", "against"), [("sale", ""), ("delivery", "PO-3")])
def test_receive_the_goods_sets_another_list_aside(shop, kind, against):
    open_orders(shop)
    phone = shop.phone(f"/ui/scan?kind={kind}&against={against}")
    phone.scan("CUP")
    phone.settle()
    receive(phone, "PO-2")
    assert purpose(phone) == ("delivery", "PO-2", [])
    assert "1 × CUP" in phone.read("#bookings .bad")[0]
    phone.scan("MUG")
    phone.settle()
    receive(phone, "PO-2")  # The same link continues its own list.
    book(phone, "Book the delivery")
    assert (stock(shop), stock(shop, "CUP")) == ((4, 0), (10, 0))
    book(phone, "Edit the lines")
    assert purpose(phone) == (kind, against, ["CUP"])


def test_reload_does_not_follow_receive_the_goods_again(shop):
    open_orders(shop)
    phone = shop.phone("/ui/scan?against=PO-2")
    phone.enter("against", "PO-3")
    phone.scan("CUP")
    phone.settle()
    phone.page.reload()
    phone.settle()
    with phone.page.expect_navigation():
        phone.page.get_by_text("Deutsch").click()
    phone.settle()
    assert purpose(phone) == ("delivery", "PO-3", ["CUP"])


def test_delivery_marks_short_lines_and_sums_up_beside_the_button(shop):
    open_orders(shop)
    shop.stock_up({"SPOON": 1})
    phone = shop.phone("/ui/scan?against=PO-2")
    phone.page.set_viewport_size(SCREEN)
    phone.scan("MUG", "MUG", "CUP", "CUP", "SPOON")
    phone.settle()
    assert phone.read("#draft-lines .badge") == ["1 extra", "1 missing"]
    assert phone.read("#finish-draft b") == ["1 missing, 1 extra"]
    summary = phone.page.locator("#finish-draft b").bounding_box()
    button = phone.page.locator("#finish-draft button").bounding_box()
    assert summary["x"] + summary["width"] <= button["x"]
