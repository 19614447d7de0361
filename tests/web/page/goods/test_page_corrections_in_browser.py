"""A clerk corrects a list during an outage, and nothing stale is booked."""

import os

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, SCREEN, chromium, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)

SALE = "/ui/scan?location=main&kind=sale"
DELIVERY = "/ui/scan?location=main&kind=delivery"


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.client.put_item("TEA", unit="g", scale=1)
        opened.stock_up({"MUG": 10, "CUP": 10})
        yield opened


def open_phone(shop, path):
    phone = shop.phone(path)
    phone.page.set_viewport_size(SCREEN)
    return phone


def look(phone, name):
    if folder := os.environ.get("DISTINV_SCREENSHOTS"):
        phone.page.screenshot(path=f"{folder}/scanform-{name}.png")
    assert phone.page.evaluate("document.documentElement.scrollWidth") <= SCREEN["width"]


def available(shop):
    return [shop.client.available(sku) for sku in ("MUG", "CUP", "TEA")]


def change_tea(shop, **values):
    shop.client.put_item("TEA", **values)
    shop.stock_up({"JUG": 1})  # This waits until the page knows the change.


def test_scans_are_removed_and_edited_during_an_outage(shop):
    phone = open_phone(shop, DELIVERY)
    phone.is_connected = False
    phone.scan("CUP", "MUG", "MUG", "TEA")
    phone.page.get_by_label("Quantity of TEA").fill("0.5")
    phone.page.get_by_label("Quantity of MUG").select_text()
    phone.page.keyboard.type("12", delay=60)
    look(phone, "outage-scans")
    phone.page.get_by_label("Remove CUP").click()
    phone.scan("MUG")
    phone.press("Book the delivery")
    phone.reconnect()
    assert available(shop) == [23, 10, 5]


def test_restored_lines_are_removed_and_edited_during_an_outage(shop):
    phone = open_phone(shop, SALE)
    phone.scan("CUP", "MUG")
    phone.settle()
    phone.is_connected = False
    phone.page.reload()
    phone.page.get_by_label("Remove CUP").click()
    phone.page.get_by_label("Quantity of MUG").fill("3")
    phone.press("Book the sale")
    assert phone.read("#bookings small") == ["Sale · 3 × MUG"]
    phone.reconnect()
    assert available(shop) == [7, 10, 0]


def test_booking_that_was_never_sent_is_discarded_or_edited(shop):
    phone = open_phone(shop, SALE)
    phone.scan("CUP")
    phone.settle()
    phone.is_connected = False
    expect(phone.page.locator("#offline")).to_be_visible()
    phone.press("Book the sale")
    phone.scan("MUG", "CUP")
    phone.press("Book the sale")
    look(phone, "outage-waiting")
    phone.press("Discard")
    phone.press("Edit the lines")
    phone.page.get_by_label("Remove CUP").click()
    expect(phone.page.locator("#original-time")).to_be_visible()
    phone.press("Book the sale")
    phone.reconnect()
    assert available(shop) == [9, 10, 0]


def test_booking_that_may_have_arrived_cannot_be_discarded(shop):
    phone = open_phone(shop, SALE)
    phone.responses_to_lose = 1000
    phone.scan("MUG")
    phone.press("Book the sale")
    expect(phone.page.locator("#bookings")).to_contain_text("may have reached the servers")
    phone.page.reload()
    look(phone, "outage-sent")
    assert phone.read("#bookings button") == []
    phone.responses_to_lose = 0
    phone.settle()
    assert available(shop) == [9, 10, 0]


@pytest.mark.parametrize("is_sent", [False, True])
def test_duplicated_tab_agrees_on_what_is_discarded(shop, is_sent):
    phone = open_phone(shop, SALE)
    phone.is_connected = False
    phone.scan("MUG")
    phone.press("Book the sale")
    with phone.page.expect_popup() as opened:
        phone.page.evaluate("void open(location.href)")
    duplicate = opened.value
    expect(duplicate.locator("#bookings li")).to_have_count(1)
    phone.page.evaluate("void (window.fetch = () => Promise.reject())")
    if not is_sent:
        phone.press("Discard")
    phone.is_connected = True
    expect(duplicate.locator("#bookings li")).to_have_count(0)
    duplicate.close()
    if is_sent:
        assert not phone.page.evaluate("queue.withdraw(queue.entries[0])")
    assert shop.client.available("MUG") == (9 if is_sent else 10)


@pytest.mark.parametrize("is_line_shown", [False, True])
@pytest.mark.parametrize(("unit", "received"), [("g", 500_000), ("kg", 0)])
def test_queued_booking_keeps_its_unit(shop, is_line_shown, unit, received):
    phone = open_phone(shop, DELIVERY)
    phone.is_connected = is_line_shown
    phone.scan("TEA", "500")
    if is_line_shown:
        phone.settle()
        phone.is_connected = False
    phone.press("Book the delivery")
    expect(phone.page.locator("#offline")).to_be_visible()
    change_tea(shop, unit=unit, scale=3)
    phone.reconnect()
    assert shop.client.available("TEA") == received
    if not received:
        phone.press("Edit the lines")
        expect(phone.page.locator("#draft-lines")).to_contain_text("changed from g to kg")
        look(phone, "unit-changed")


@pytest.mark.parametrize(("unit", "counted"), [("g", [500_000]), ("kg", [])])
def test_queued_total_of_a_stocktake_keeps_its_unit(shop, unit, counted):
    shop.client.open_count()
    phone = open_phone(shop, "/ui/stocktake?id=1")
    phone.is_connected = False
    phone.count_total("TEA", 500)
    change_tea(shop, unit=unit, scale=3)
    shop.skip(30)
    phone.reconnect()
    assert [line.counted for line in shop.client.get_count(1).lines] == counted
    if not counted:
        (refusal,) = phone.refusals()
        assert "changed from g to kg" in refusal
        look(phone, "unit-changed-count")
        phone.is_connected = False
        phone.count_total("TEA", "0.5")
        shop.skip(30)
        phone.reconnect()
        assert [line.counted for line in shop.client.get_count(1).lines] == [500]


def test_undone_quantity_survives_new_decimals(shop):
    phone = open_phone(shop, DELIVERY)
    phone.scan("TEA", "5")
    phone.press("Book the delivery")
    phone.page.get_by_role("button", name="Undo").click()
    expect(phone.page.locator("#booked")).to_contain_text("Undone")
    change_tea(shop, scale=3)
    phone.press("Edit the lines")
    expect(phone.page.get_by_label("Quantity of TEA")).to_have_value("5")
    look(phone, "undone")


def test_item_form_proposes_decimals_and_asks_about_the_reorder_point(shop):
    phone = open_phone(shop, "/ui/new-item")
    phone.enter("sku", "RYE")
    scale = phone.page.get_by_label("Decimal places")
    for unit, proposed in ("m", "3"), ("mug", "0"), ("kg", "3"):
        phone.enter("unit", unit)
        expect(scale).to_have_value(proposed)
    look(phone, "decimals")
    phone.enter("scale", "0")
    phone.enter("unit", "g")
    phone.enter("reorder_point", "500")
    phone.press("Save")
    phone.page.get_by_role("link", name="Edit the item").click()
    phone.page.wait_for_url("**/edit-item*")
    expect(scale).to_have_value("0")
    phone.enter("unit", "kg")
    phone.press("Save")
    expect(phone.page.locator("#problem")).to_contain_text("really 500 kg?")
    look(phone, "reorder-point")


def test_next_delivery_has_no_delivery_note(shop):
    phone = open_phone(shop, DELIVERY)
    phone.enter("delivery_note", "DN-1")
    for sku in "MUG", "CUP":
        phone.scan(sku)
        phone.press("Book the delivery")
        phone.settle()
        phone.page.reload()
    look(phone, "delivery-note")
    assert [entry.sku for entry in shop.client.ledger(reference="DN-1")] == ["MUG"]


def test_move_selects_a_destination_that_was_created_later(shop):
    phone = open_phone(shop, "/ui/scan?kind=move")
    shop.client.put_location("back")
    shop.stock_up({"JUG": 1})
    phone.is_connected = False
    phone.open("/ui/scan?location=main")
    assert phone.page.locator("[name=destination]").input_value() == "back"


def test_forgotten_list_says_that_it_changes_the_workplace(shop):
    shop.client.put_location("back")
    shop.stock_up({"JUG": 1})
    phone = open_phone(shop, SALE)
    notice = phone.page.locator("#workplace-changed")
    phone.scan("MUG")
    phone.page.reload()
    expect(notice).to_be_hidden()
    phone.open("/ui/scan?location=back")
    phone.settle()
    expect(notice).to_be_visible()
    expect(notice).to_contain_text("Your workplace is now: main")
    look(phone, "workplace")
