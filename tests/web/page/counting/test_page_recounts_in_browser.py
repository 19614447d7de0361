"""A stocktake books what its screen shows, also while somebody else changes it."""

import os
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, SCREEN, chromium, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)

COUNT = "/ui/stocktake?id=1"
REVIEW = f"{COUNT}&show=review"
CORRECT = "Correct the figure of"
SHELF = "Count the shelf now"

# An event has the time of its creation, so a busy machine cannot slow this scanner down.
SCAN_INTO = """(field, code) => {
    const enter = new KeyboardEvent("keydown", { key: "Enter", cancelable: true });
    field.value = code;
    field.dispatchEvent(new Event("input"));
    field.dispatchEvent(enter);
}"""


def hours_ago(hours):
    return datetime.now(UTC).replace(second=0, microsecond=0) - timedelta(hours=hours)


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.stock_up({"MUG": 40, "CLOCK": 5}, occurred_at=hours_ago(24))
        opened.client.open_count()
        yield opened


def counted(shop):
    return {line.sku: line.counted for line in shop.client.get_count(1).lines}


def look(phone, name):
    phone.page.set_viewport_size(SCREEN)
    if folder := os.environ.get("DISTINV_SCREENSHOTS"):
        phone.page.screenshot(path=f"{folder}/recount-{name}.png", full_page=True)
    assert phone.page.evaluate("document.documentElement.scrollWidth <= innerWidth")


def count(phone, sku, total):
    phone.count_total(sku, total)
    phone.settle()


def click(phone, name):
    """Press a button that loads another view."""
    with phone.page.expect_navigation():
        phone.page.get_by_role("button", name=name).click()


def phone_with_time(shop, time):
    phone = shop.phone(COUNT)
    phone.enter("at", f"{time:%Y-%m-%dT%H:%M}")
    return phone


def test_counter_hears_and_keeps_scans_after_a_colleague_has_booked(shop):
    phone = shop.phone(COUNT)
    count(phone, "MUG", 30)
    phone.page.evaluate("() => { window.beeps = 0; window.beep = () => beeps++; }")
    shop.client.apply_count(1)
    expect(phone.page.get_by_text("This stocktake has been booked.")).to_be_visible()
    expect(phone.page.locator("main form:not(#scan):visible")).to_have_count(0)
    phone.page.keyboard.type("MUG\nMUG\n")
    expect(phone.page.locator("#refused small")).to_have_text(["Stocktake 1 · 1 × MUG (2×)"])
    assert phone.page.evaluate("beeps") == 2
    look(phone, "booked")
    click(phone, "Add to the open stocktake")
    expect(phone.page.locator("#last")).to_contain_text("30 + 2 = 32")


def test_counter_is_told_that_a_colleague_has_discarded_the_stocktake(shop):
    phone = shop.phone(COUNT)
    shop.client.discard_count(1)
    expect(phone.page.get_by_text("This stocktake has been discarded.")).to_be_visible()


@pytest.mark.parametrize(("choice", "total"), [(CORRECT, 40), (SHELF, 33)])
def test_count_again_asks_which_time_applies(shop, choice, total):
    time = hours_ago(2)
    shop.client.purchase({"MUG": 7}, occurred_at=hours_ago(1))
    phone = phone_with_time(shop, time)
    count(phone, "MUG", 4)
    click(phone, "Count again")
    assert counted(shop) == {"MUG": 4}
    look(phone, "times")
    click(phone, choice)
    assert ("as of now" in phone.read("#last")[0]) == (choice == SHELF)
    look(phone, f"removed-{total}")
    count(phone, "MUG", total)
    shown = phone.page.locator("#last time").get_attribute("datetime")
    assert (shown == time.isoformat()) == (choice == CORRECT)
    shop.client.apply_count(1)
    assert shop.client.available("MUG") == 33


def test_figure_can_be_corrected_after_the_shelf_was_chosen_by_mistake(shop):
    shop.client.purchase({"MUG": 7}, occurred_at=hours_ago(1))
    phone = phone_with_time(shop, hours_ago(2))
    count(phone, "MUG", 4)
    for choice in SHELF, CORRECT:
        click(phone, "Count again")
        click(phone, choice)
        count(phone, "MUG", 40)
    shop.client.apply_count(1)
    assert shop.client.available("MUG") == 33


def test_superseded_line_can_only_be_counted_now(shop):
    phone = phone_with_time(shop, hours_ago(2))
    count(phone, "MUG", 4)
    shop.client.set_on_hand("MUG", 35, force=True)
    phone.open(COUNT)
    click(phone, "Count again")
    assert phone.read("#recount-choices button") == [SHELF]


def test_count_again_asks_before_it_removes_a_colleagues_part(shop):
    first, second = shop.phone(COUNT), shop.phone(COUNT)
    count(second, "MUG", 30)
    count(first, "MUG", 100)
    first.open(COUNT)
    click(first, "Count again")
    expect(first.page.get_by_text("Someone else has counted this item too.")).to_be_visible()
    assert counted(shop) == {"MUG": 130}
    look(first, "colleague")
    with first.page.expect_navigation():
        first.page.locator(".parts li", has_text="You").get_by_role("button").click()
    assert counted(shop) == {"MUG": 30}
    click(first, "Count again")
    count(second, "MUG", 5)
    click(first, SHELF)
    expect(first.page.locator("#problem")).to_contain_text("The line has changed")
    click(first, "Count again")
    click(first, SHELF)
    assert counted(shop) == {}
    first.page.go_back()
    expect(first.page.locator("#scan")).to_be_visible()
    assert "again=" not in first.page.url


@pytest.mark.parametrize("entered_again", [10, 12])
def test_cross_removes_its_own_part_after_a_colleague_has_entered_theirs_again(shop, entered_again):
    first, second = shop.phone(COUNT), shop.phone(COUNT)
    count(first, "MUG", 10)
    count(second, "MUG", 30)
    first.open(COUNT)
    with first.page.expect_navigation():
        first.page.locator(".parts li", has_text="You").get_by_role("button").click()
    count(first, "MUG", entered_again)
    with second.page.expect_navigation():
        second.page.locator("#last li", has_text="You").get_by_role("button").click()
    assert counted(shop) == {"MUG": entered_again}


def test_total_difference_is_open_while_a_line_is_uncertain(shop):
    shop.client.record_count(1, {"CLOCK": 4, "MUG": 20}, occurred_at=hours_ago(2))
    shop.client.purchase({"MUG": 3}, occurred_at=hours_ago(1))
    shop.client.record_count(1, {"MUG": 7}, add=True)
    phone = shop.phone(COUNT)
    for path in COUNT, REVIEW:
        phone.open(path)
        (totals,) = phone.read("#totals")
        assert "Total difference Open" in " ".join(totals.split())
        assert "−14" not in totals
    look(phone, "uncertain")


def test_late_count_has_the_visitors_times_and_says_what_was_booked(shop, browser, tmp_path):
    note = tmp_path / "note.csv"
    note.write_text("sku,quantity\nMUG,5\n")
    shop.client.import_file(note, kind="receive")
    time = hours_ago(3)
    shop.client.record_count(1, {"MUG": 45}, occurred_at=time)
    launched = browser.tab("phone 0").context.browser
    with launched.new_context(timezone_id="Asia/Kathmandu", locale="en-GB") as context:
        page = context.new_page()
        page.add_init_script("window.fetch = () => new Promise(() => {})")  # No live updates.
        page.goto(shop.url + REVIEW)
        with page.expect_navigation():
            page.get_by_role("button", name="Book the differences").click()
        local = time + timedelta(hours=5, minutes=45)
        expect(page.locator("legend time").last).to_contain_text(f"{local:%H:%M}")
        page.get_by_label("Book them before the count").check()
        page.get_by_role("button", name="Book the count").click()
        expect(page.locator("#problem")).to_contain_text("goods are now booked before the count")
        page.get_by_role("button", name="Book the differences").click()
        expect(page.locator("#booked")).to_be_visible()
    assert shop.client.available("MUG") == 45


def test_product_is_a_total_unless_a_scanner_has_typed_it(shop):
    phone = shop.phone(COUNT)
    total = phone.page.get_by_label("Total (optional)")
    total.press_sequentially("3x24\n", delay=100)
    phone.scan("MUG")
    phone.settle()
    assert (counted(shop), phone.refusals()) == ({"MUG": 72}, [])
    total.evaluate(SCAN_INTO, "3x24")
    expect(phone.page.locator("#refused")).to_contain_text("the cursor was in the Total field")


def test_scan_after_a_mistyped_total_counts_nothing(shop):
    phone = shop.phone(COUNT)
    phone.page.get_by_label("Total (optional)").press_sequentially("2o\n")
    phone.scan("MUG")
    expect(phone.page.locator("#refused")).to_contain_text("“2o” is not a quantity")
    assert counted(shop) == {}
