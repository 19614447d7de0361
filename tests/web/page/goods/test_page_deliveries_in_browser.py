"""Deliveries and shipments that are scanned during an outage."""

import pytest
from support.web.browser_shop import IN_BROWSER, chromium, open_shop

pytestmark = IN_BROWSER


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.client.put_location("york")
        opened.stock_up({"MUG": 10, "CUP": 10})
        yield opened


def received(shop):
    return shop.client.get_incoming("PO-7").lines[0].received


def test_delivery_keeps_its_order_during_an_outage(shop):
    shop.client.expect({"MUG": 5}, reference="PO-7", location="york")
    phone = shop.phone("/ui/scan?location=main&kind=sale")
    phone.open("/ui/scan?against=PO-7")  # The tab has stored the empty list of a sale.
    phone.settle()
    phone.is_connected = False
    phone.scan("MUG", "MUG")
    phone.open("/ui/scan?location=main")  # This view does not list the order.
    phone.press("Book the delivery")
    assert "PO-7" in phone.read("#bookings")[0]
    phone.responses_to_lose = 1
    phone.reconnect()
    assert phone.refusals() == []
    assert (received(shop), shop.client.level("MUG", "york").on_hand) == (2, 2)


def test_delivery_without_an_order_asks_after_the_outage(shop):
    phone = shop.phone("/ui/scan?location=main")
    shop.client.expect({"MUG": 5}, reference="PO-7")
    shop.skip(10)
    shop.client.set_on_hand("MUG", 12, force=True, reason="count")
    shop.skip(10)
    phone.is_connected = False
    phone.scan("MUG", "MUG")
    phone.press("Book the delivery")
    # A booking whose request has not failed yet would return to the form, and not to the queue.
    phone.page.wait_for_function("() => queue.own('booking')[0].isDelayed")
    phone.reconnect()
    assert "Choose their order or shipment" in phone.refusals()[0]
    phone.press("Edit the lines")
    phone.settle()
    phone.enter("against", "PO-7")
    phone.settle()
    phone.page.locator("[name=counted][value=yes]").check()
    phone.settle()
    phone.press("Book the delivery")
    phone.settle()
    assert (received(shop), shop.client.level("MUG").on_hand) == (2, 12)
    assert phone.read("#counted-question, #differences") == []


def test_each_shipment_of_an_outage_gets_its_own_reference(shop):
    phone = shop.phone("/ui/scan?location=main&kind=move")
    phone.enter("arrival", "later")
    phone.settle()
    phone.is_connected = False
    for sku in "MUG", "CUP":
        phone.scan(sku)
        phone.press("Book the move")
    phone.responses_to_lose = 1
    phone.reconnect()
    assert phone.refusals() == []
    assert [record.location for record in shop.client.list_incoming()] == ["york", "york"]
