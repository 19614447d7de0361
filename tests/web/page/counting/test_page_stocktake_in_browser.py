"""A stocktake on several phones. `DISTINV_SCREENSHOTS` names a folder for pictures."""

import os
import re
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, SCREEN, chromium, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)

COUNT = "/ui/stocktake?id=1"


def hours_ago(hours):
    return datetime.now(UTC) - timedelta(hours=hours)


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.stock_up({"MUG": 20, "CLOCK": 3, "SPOON": 100}, occurred_at=hours_ago(24))
        opened.client.open_count()
        yield opened


def counted(shop):
    return {line.sku: line.counted for line in shop.client.get_count(1).lines}


def look(phone, name):
    phone.page.set_viewport_size(SCREEN)
    if folder := os.environ.get("DISTINV_SCREENSHOTS"):
        phone.page.screenshot(path=f"{folder}/stocktake-{name}.png", full_page=True)
    assert phone.page.evaluate("document.documentElement.scrollWidth <= innerWidth")


def set_time(phone, text):
    phone.page.get_by_text("Time of the count:").click()
    phone.page.get_by_label("Counted at").fill(text)


def test_time_of_the_count_stays_with_the_stocktake_and_the_device(shop):
    shop.client.purchase({"SPOON": 10}, occurred_at=hours_ago(1))
    time = f"{hours_ago(2):%Y-%m-%dT%H:%M}"
    phone = shop.phone(COUNT)
    set_time(phone, time)
    assert shop.phone(COUNT).read("#count-time") == ["now"]
    phone.open(f"/ui/stocktake?id={shop.client.open_count().id}")
    assert phone.read("#count-time") == ["now"]
    phone.open(COUNT)
    phone.count_total("SPOON", 97)
    expect(phone.page.locator("#lines time")).to_have_attribute("datetime", f"{time}:00+00:00")
    look(phone, "time")
    set_time(phone, "")
    phone.open(COUNT)
    assert phone.read("#count-time") == ["now"]
    shop.client.apply_count(1)
    assert shop.client.available("SPOON") == 87


def test_time_of_the_count_must_be_confirmed_after_a_pause(shop):
    phone = shop.phone(COUNT)
    set_time(phone, f"{hours_ago(2):%Y-%m-%dT%H:%M}")
    phone.count_total("SPOON", 97)
    phone.settle()
    phone.page.context.clear_cookies(name=re.compile("in-use$"))  # The pause lets it expire.
    phone.count_total("MUG", 7)
    expect(phone.page.get_by_text("confirm the time of the count").first).to_be_visible()
    assert counted(shop) == {"SPOON": 97}
    phone.page.get_by_role("button", name="Use this time").click()
    phone.count_total("CLOCK", 3)
    expect(phone.page.locator("#lines time")).to_have_count(2)
    assert counted(shop) == {"SPOON": 97, "CLOCK": 3}


def test_second_shelf_shows_the_sum_and_the_review_asks_about_it(shop):
    first, second = shop.phone(COUNT), shop.phone(COUNT)
    first.scan(*["MUG"] * 12, "SPOON")
    first.settle()
    second.responses_to_lose = 1
    second.count_total("MUG", 77)
    expect(second.page.locator("#last .warn")).to_contain_text("12 + 77 = 89")
    expect(second.page.locator("#lines .parts li")).to_have_count(3)
    look(second, "sum")
    for button in second.page.locator("button.small").all():
        box = button.bounding_box()
        assert min(box["width"], box["height"]) >= 44
    second.page.locator("#last").get_by_role("button", name="Remove this part").last.click()
    expect(second.page.locator("#last .good .large")).to_have_text("12")
    second.page.wait_for_load_state()
    second.count_total("MUG", 7)
    second.settle()
    second.open(f"{COUNT}&show=review")
    look(second, "review")
    second.page.get_by_label("No, these are different goods").check()
    second.press("Book the differences")
    expect(second.page.locator("#booked")).to_be_visible()
    assert shop.client.available("MUG") == 19


def test_count_again_in_the_review_starts_from_nothing_whatever_is_scanned_first(shop):
    phone = shop.phone(COUNT)
    phone.count_total("MUG", 19)
    phone.count_total("MUG", 19)
    phone.settle()
    phone.open(f"{COUNT}&show=review")
    phone.page.locator("#sums").get_by_role("button", name="Count again").click()
    expect(phone.page.locator("#last")).to_contain_text("Line removed: 38")
    phone.page.wait_for_load_state()
    phone.scan("CLOCK")
    phone.count_total("MUG", 19)
    phone.settle()
    assert counted(shop) == {"CLOCK": 1, "MUG": 19}


def test_scans_for_a_booked_stocktake_share_a_row_and_move_to_an_open_one(shop):
    phone = shop.phone(COUNT)
    phone.scan(*["MUG"] * 5)
    phone.settle()
    phone.is_connected = False
    phone.scan(*["MUG"] * 7)
    shop.client.apply_count(1)
    phone.reconnect()
    expect(phone.page.locator("#summary")).to_contain_text("Applied")
    expect(phone.page.locator("#refused small")).to_have_text(["Stocktake 1 · 1 × MUG (7×)"])
    look(phone, "closed")
    phone.page.get_by_role("button", name="Add to the open stocktake").click()
    expect(phone.page.locator("h1")).to_contain_text("Stocktake 2")
    expect(phone.page.locator("#last")).to_contain_text("5 + 7 = 12")
    shop.client.apply_count(2)
    assert shop.client.available("MUG") == 12


def test_item_of_another_open_stocktake_offers_to_continue_or_discard_it(shop):
    shop.client.record_count(1, {"MUG": 11})
    phone = shop.phone("/ui/stocktakes?lang=de")
    look(phone, "continue")
    phone.open(f"/ui/stocktake?id={shop.client.open_count().id}&lang=en")
    phone.count_total("MUG", 7)
    expect(phone.page.get_by_role("link", name="Discard stocktake 1")).to_be_visible()
    look(phone, "rival")
    phone.page.get_by_role("button", name="Add to the open stocktake").click()
    expect(phone.page.locator("#last")).to_contain_text("11 + 7 = 18")
    assert counted(shop) == {"MUG": 18}


@pytest.mark.parametrize(("typed", "total"), [("1200", 1200), ("12+8", 20)])
def test_enter_after_a_total_leads_to_the_code(shop, typed, total):
    phone = shop.phone(COUNT)
    phone.page.get_by_label("Total (optional)").click()
    phone.page.keyboard.type(f"{typed}\nMUG\n")
    expect(phone.page.locator("#lines .parts li")).to_have_count(1)
    look(phone, f"enter-{total}")
    assert (counted(shop), phone.refusals()) == ({"MUG": total}, [])


def test_second_person_who_presses_one_less_is_told_that_the_line_has_changed(shop):
    shop.client.record_count(1, {"MUG": 22})
    first, second = shop.phone(COUNT), shop.phone(COUNT)
    second.page.get_by_label("Live updates").uncheck()
    first.page.get_by_role("button", name="One less").click()
    expect(first.page.locator("#last .large")).to_have_text("21")
    second.page.get_by_role("button", name="One less").click()
    expect(second.page.locator("#problem")).to_contain_text("The line has changed")
    look(second, "one-less")
    second.page.get_by_role("button", name="One less").click()
    expect(second.page.locator("#last .large")).to_have_text("20")


def test_stocktake_that_a_colleague_books_loses_its_forms_and_shows_its_undo(shop):
    shop.client.record_count(1, {"MUG": 19})
    counter = shop.phone(COUNT)
    reviewer, colleague = shop.phone(f"{COUNT}&show=review"), shop.phone(f"{COUNT}&show=review")
    colleague.press("Book the differences")
    expect(counter.page.locator("#closed")).to_be_visible()
    expect(reviewer.page.locator("main form")).to_have_count(0)
    colleague.page.get_by_role("button", name="Undo").click()
    expect(colleague.page.locator("#summary .badge")).to_have_text("Undone")
    colleague.open("/ui/stocktakes")
    assert colleague.read("#counts .badge") == ["Undone"]


def test_item_that_sold_more_than_was_counted_is_counted_again_now(shop):
    shop.client.record_count(1, {"MUG": 4}, occurred_at=hours_ago(2))
    shop.client.purchase({"MUG": 5})
    phone = shop.phone(COUNT)
    set_time(phone, f"{hours_ago(2):%Y-%m-%dT%H:%M}")
    phone.open(f"{COUNT}&show=review")
    phone.press("Book the differences")
    expect(phone.page.locator("#problem")).to_contain_text("more was sold or removed than was")
    look(phone, "more-sold")
    phone.page.get_by_role("button", name="Count MUG again").click()
    phone.page.get_by_role("button", name="Count the shelf now").click()
    expect(phone.page.locator("#last")).to_contain_text("Line removed: 4")
    expect(phone.page.locator("[name=code]")).to_be_focused()
    phone.page.wait_for_load_state()
    phone.scan("MUG", "MUG")
    phone.settle()
    phone.page.reload()
    phone.scan("MUG")
    phone.settle()
    shop.client.apply_count(1)
    assert shop.client.available("MUG") == 3


def test_stocktake_says_what_stock_says_while_the_servers_are_down(shop):
    counter, watcher = shop.phone(COUNT), shop.phone("/")
    shop.cluster.cut(*shop.cluster.servers)
    for phone in counter, watcher:
        expect(phone.page.locator("#unavailable")).to_be_visible()
        expect(phone.page.locator("#offline")).to_be_hidden()
    look(counter, "outage")
    shop.cluster.heal()
    expect(counter.page.locator("#health p")).to_have_count(0)


def test_code_in_another_case_is_counted_once_it_is_confirmed(shop):
    phone = shop.phone(COUNT)
    phone.scan("mug", "mug")
    phone.settle()
    phone.press("Count MUG")
    phone.settle()
    assert (counted(shop), phone.refusals()) == ({"MUG": 2}, [])


@pytest.mark.parametrize("language", ["en", "de"])
def test_field_not_counted_since_is_not_cut_off(shop, language):
    phone = shop.phone(f"{COUNT}&show=uncounted&since=2020-12-28T22:58&lang={language}")
    look(phone, f"since-{language}")
    field = phone.page.locator("#since [type=datetime-local]")
    width = field.evaluate("field => field.offsetWidth")
    needed = field.evaluate("field => (field.style.width = 'max-content', field.offsetWidth)")
    assert needed <= width
