"""The browser's queue and the time field, one situation at a time."""

import json
import os
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, chromium, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)

COUNT = "/ui/stocktake?id=1"


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.client.put_location("back")
        opened.client.open_count()
        yesterday = datetime.now(UTC) - timedelta(days=1)
        opened.stock_up({"MUG": 10, "CUP": 10, "JUG": 10}, occurred_at=yesterday)
        yield opened


def lines(shop):
    return {line.sku: (line.counted, line.expected) for line in shop.client.get_count(1).lines}


def test_kind_location_and_lines_change_on_the_screen_during_an_outage(shop):
    phone = shop.phone("/ui/scan?location=main&kind=sale")
    phone.scan("CUP", "MUG")
    phone.settle()
    phone.is_connected = False
    phone.press("Remove CUP")
    expect(phone.page.locator("#draft-lines li")).to_have_count(1)
    phone.press("Delivery")
    phone.page.locator("[name=location]").select_option("back")
    phone.page.reload()
    phone.scan("MUG")
    phone.press("Book the delivery")
    phone.press("Move")
    phone.scan("MUG")
    phone.press("Book the move")
    expect(phone.page.locator("#bookings")).to_contain_text("Move · back → main · 1 × MUG")
    phone.reconnect()
    assert [(entry.sku, entry.delta) for entry in shop.client.ledger(location="back")] == [
        ("MUG", 2),
        ("MUG", -1),
    ]


def test_scans_keep_their_time_through_sleep_and_a_set_clock(shop):
    phone = shop.phone(COUNT)
    for sku, has_slept, set_by_s in ("MUG", True, 0), ("CUP", False, 3600), ("JUG", True, 3600):
        phone.is_connected = False
        shop.skip(10)
        shop.client.purchase({sku: 1})
        shop.skip(60, asleep=[phone] if has_slept else [])
        phone.move_clocks(calendar_s=set_by_s)
        phone.scan(sku, sku)
        shop.skip(10)
        shop.client.purchase({sku: 1})
        phone.page.reload()
        phone.responses_to_lose = 1
        phone.reconnect()
    assert lines(shop) == {"MUG": (2, 9), "CUP": (2, 9), "JUG": (2, 9)}


def test_time_in_doubt_stops_only_the_scans_of_an_item_that_moved(shop):
    phone = shop.phone(COUNT)
    phone.is_connected = False
    shop.skip(600, asleep=[phone])
    phone.scan("MUG", "CUP", "CUP")
    shop.skip(10)
    shop.client.purchase({"CUP": 1})
    shop.skip(600, asleep=[phone])
    phone.move_clocks(calendar_s=-200)
    phone.reconnect()
    assert lines(shop) == {"MUG": (1, 10)}
    phone.page.reload()
    expect(phone.page.locator("#refused p")).to_contain_text(["uncertain", "unknown"])
    expect(phone.page.locator("#refused")).to_contain_text("1 × CUP (2×)")
    phone.press("Dismiss all")
    assert phone.refusals() == []


@pytest.mark.parametrize("sleeps_again", [False, True])
def test_late_sale_in_a_period_of_doubt_is_ordered_or_warned_of(shop, sleeps_again):
    phone = shop.phone(COUNT)
    phone.is_connected = False
    shop.skip(600, asleep=[phone])
    phone.count_total("MUG", 10)
    shop.skip(10)
    sold_at = shop.client.purchase({"CUP": 1}).at
    shop.skip(600, asleep=[phone] if sleeps_again else [])
    phone.move_clocks(calendar_s=-200)
    phone.reconnect()
    shop.client.purchase({"MUG": 1}, occurred_at=sold_at)
    phone.page.reload()
    if sleeps_again:
        (warning,) = phone.refusals()
        assert "If MUG was sold or moved" in warning
    else:
        assert phone.refusals() == []
        assert lines(shop) == {"MUG": (10, 10)}


def test_review_asks_about_queued_scans_that_add_to_a_newer_count(shop):
    phone = shop.phone(COUNT)
    colleague = shop.phone(COUNT)
    phone.is_connected = False
    phone.scan("MUG", "MUG", "CUP", "CUP", "JUG", "JUG")
    shop.skip(60)
    shop.client.record_count(1, {"MUG": 8})
    colleague.count_total("CUP", 8)
    colleague.scan("JUG")
    colleague.settle()
    phone.responses_to_lose = 1
    phone.reconnect()
    assert lines(shop) == {"MUG": (10, 10), "CUP": (10, 10), "JUG": (3, 10)}
    assert phone.refusals() == []
    phone.open(f"{COUNT}&show=review")
    assert phone.read("#sums p b") == ["JUG: 1 + 2 = 3"]


def test_queue_waits_for_its_author(shop):
    phone = shop.phone("/")
    phone.sign_in("ann")
    phone.open(COUNT)
    phone.is_connected = False
    phone.scan("MUG")
    phone.sign_in("bob")
    phone.is_connected = True
    expect(phone.page.locator("#foreign")).to_contain_text("signs in again: 1")
    assert lines(shop) == {}
    phone.sign_in("ann")
    expect(phone.page.locator("#last b")).to_have_text("1")


def test_duplicated_tab_counts_once_and_cannot_apply_before_its_scans(shop):
    phone = shop.phone(COUNT)
    phone.is_connected = False
    phone.scan("MUG", "MUG")
    with phone.page.expect_popup() as opened:
        phone.page.evaluate("void open(location.href + '&show=review')")
    apply = opened.value.get_by_role("button", name="Book the differences")
    expect(apply).to_be_disabled()
    phone.reconnect()
    expect(apply).to_be_enabled()
    opened.value.close()
    assert lines(shop) == {"MUG": (2, 10)}


def test_refused_sale_keeps_its_time_when_it_is_edited(shop):
    phone = shop.phone("/ui/scan?location=main&kind=sale")
    phone.is_connected = False
    phone.scan("MUG", "TYPO")
    phone.press("Book the sale")
    shop.skip(60, asleep=[phone])
    shop.client.set_on_hand("MUG", 9, reason="count", force=True)
    phone.reconnect()
    phone.press("Edit the lines")
    phone.settle()
    phone.press("Remove TYPO")
    phone.press("Book the sale")
    expect(phone.page.locator("#booked")).to_contain_text("Counted since")
    assert shop.client.available("MUG") == 9


def test_live_sale_offers_to_book_only_the_refused_list_anyway(shop):
    phone = shop.phone("/ui/scan?location=back&kind=sale")
    offer = phone.page.locator("#offer button")
    for _attempt in range(2):
        phone.scan("MUG")
        expect(offer).to_have_count(0)
        phone.settle()
        phone.press("Book the sale")
        expect(offer).to_be_visible()
        phone.settle()
    offer.click()
    expect(phone.page.locator("#booked")).to_contain_text("2 more removed or sold")
    phone.scan("MUG")
    phone.press("Book the sale")
    expect(offer).to_be_visible()
    assert shop.client.level("MUG", "back").shortfall == 2


def test_outage_reports_sales_and_asks_once_about_a_short_move(shop):
    shop.client.reserve({"CUP": 10})
    phone = shop.phone("/ui/scan?location=main&kind=move")
    phone.is_connected = False
    phone.scan("CUP")
    phone.press("Book the move")
    phone.press("Sale")
    phone.scan(*["MUG"] * 11)
    phone.press("Book the sale")
    phone.page.wait_for_function("() => queue.entries.every((entry) => entry.isDelayed)")
    phone.reconnect()
    assert shop.client.level("MUG").shortfall == 1
    phone.open("/")
    (refusal,) = phone.refusals()
    assert "reserved there: 10 × CUP" in refusal
    phone.press("Yes, book anyway")
    phone.settle()
    assert shop.client.level("CUP", "back").on_hand == 1


def test_offer_to_ship_survives_a_live_update(shop):
    order = shop.client.backorder({"MUG": 13})
    phone = shop.phone(f"/ui/order?id={order.id}&ship=1")
    phone.press("Yes, ship the order")
    expect(phone.page.locator("#offer")).to_be_visible()
    shop.client.receive({"MUG": 1})
    expect(phone.page.locator("#lines b.bad")).to_have_text("2")
    phone.press("Yes, book anyway")
    expect(phone.page.locator("#booked")).to_contain_text("2 more removed or sold")


def test_live_update_does_not_cancel_a_form_whose_response_is_slow(shop):
    shop.client.record_count(1, {"MUG": 8})
    phone = shop.phone(f"{COUNT}&show=review")
    page = phone.page
    held = []

    def hold_response(route):
        held.append((route, route.fetch(max_redirects=0)))

    page.route("**/*version=*", hold_response, times=1)
    phone.press("Book the differences")
    page.wait_for_event("request", lambda _: bool(held))  # This update finds the stocktake closed.
    page.wait_for_event("request")  # Either the next live update, or a reload.
    [(route, response)] = held
    route.fulfill(response=response)
    expect(page.locator("#booked")).to_contain_text("Booked")


def test_queue_that_release_0_5_stored_is_sent(shop):
    phone = shop.phone("/")
    now = phone.page.evaluate("clock.now()")
    offsets = {"calendarOffset": 0, "stopwatchOffset": now, "stopwatchId": 0.5}
    booking = {
        "id": "page-1",
        "type": "booking",
        "url": "/ui/scan",
        "fields": "kind=sale&location=main",
        "steps": [{"code": "MUG"}],
        "lines": [],
        "fixed": {"kind": "sale", "location": "main", "key": "old", "do": "book"},
        "label": "Sale",
        "owner": "anonymous",
        "stamp": {"byStopwatch": now, "byCalendar": now, **offsets},
        "status": "waiting",
    }
    phone.page.evaluate("text => sessionStorage.setItem('queue /', text)", json.dumps([booking]))
    phone.open("/ui/scan?location=main")
    phone.settle()
    assert shop.client.resolve("old").levels[0].on_hand == 9


def test_typed_time_is_used_without_its_button(shop):
    shop.client.purchase({"MUG": 1, "CUP": 2, "JUG": 3})
    phone = shop.phone(COUNT)
    phone.page.get_by_text("Time of the count").click()
    field = phone.page.get_by_label("Counted at")
    field.press("1")
    phone.scan("MUG")
    expect(phone.page.locator("#refused")).to_contain_text("incomplete")
    field.fill(f"{datetime.now(UTC) - timedelta(hours=2):%Y-%m-%dT%H:%M}")
    phone.scan("MUG")
    phone.page.reload()
    phone.page.get_by_role("link", name="Not counted yet").click()
    phone.page.wait_for_url("**show=uncounted*")
    phone.page.get_by_role("button", name="None found: CUP").press("Enter")
    phone.page.get_by_text("Time of the count:").click()
    field.fill("")
    phone.count_total("JUG", 7)
    phone.settle()
    assert lines(shop) == {"MUG": (1, 10), "CUP": (0, 10), "JUG": (7, 7)}


def test_time_field_is_not_cut_off_at_360_pixels(shop):
    phone = shop.phone("/")
    missing_width = """field => {
        field.closest("details")?.setAttribute("open", "");
        const width = field.offsetWidth;
        field.style.width = "max-content";
        const needed = field.offsetWidth;
        field.style.width = "";
        return needed - width;
    }"""
    for language in "en", "de":
        phone.open(f"{COUNT}&at=2020-12-28T22:58&lang={language}")
        assert phone.page.locator("[type=datetime-local]").evaluate(missing_width) <= 0
        if folder := os.environ.get("DISTINV_SCREENSHOTS"):
            phone.page.screenshot(path=f"{folder}/count-time-{language}.png")


@pytest.mark.parametrize("failing", [["setItem"], ["setItem", "getItem"]], ids=["full", "disabled"])
def test_sales_and_scans_need_no_storage(shop, failing):
    phone = shop.phone("/")
    phone.page.evaluate("names => localStorage.failingMethods = JSON.stringify(names)", failing)
    phone.open("/ui/scan?location=main&kind=sale")
    phone.scan("MUG")
    expect(phone.page.locator("#draft-lines li")).to_have_count(1)
    phone.press("Book the sale")
    phone.settle()
    phone.open(COUNT)
    phone.responses_to_lose = 1
    phone.scan("MUG", "MUG")
    phone.settle()
    assert lines(shop) == {"MUG": (2, 9)}


def type_earlier_time(phone):
    time = datetime.now(UTC).replace(second=0, microsecond=0) - timedelta(hours=2)
    phone.page.click(".when summary")
    phone.page.fill("[name=arrived_at]", f"{time:%Y-%m-%dT%H:%M}")
    return time


def test_move_asks_for_its_source_and_keeps_its_typed_time_during_an_outage(shop):
    shop.client.set_on_hand("MUG", 1, location="back", reason="count", force=True)
    phone = shop.phone("/ui/scan?location=&kind=move")
    phone.is_connected = False
    phone.scan("MUG")
    phone.press("Book the move")
    assert phone.read("#bookings li") == []
    phone.enter("location", "main")
    type_earlier_time(phone)
    phone.press("Book the move")
    expect(phone.page.locator("[name=arrived_at]")).to_be_hidden()
    phone.reconnect()
    assert [shop.client.level("MUG", name).on_hand for name in ("main", "back")] == [9, 1]


def test_time_of_a_shipment_survives_a_live_update(shop):
    order = shop.client.reserve({"MUG": 2})
    phone = shop.phone(f"/ui/order?id={order.id}&ship=1")
    time = type_earlier_time(phone)
    shop.client.commit(order.id)
    expect(phone.page.locator("#summary")).to_contain_text("Committed")
    expect(phone.page.locator("[name=utc_offset]")).to_have_value("+00:00")
    phone.press("Yes, ship the order")
    expect(phone.page.locator("#booked")).to_be_visible()
    assert shop.client.ledger(newest_first=True).items[0].occurred_at == time
