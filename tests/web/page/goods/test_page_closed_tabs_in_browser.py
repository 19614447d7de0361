"""Another tab continues the queue of a tab that was closed."""

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, Phone, chromium, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)

SALE = "/ui/scan?location=main&kind=sale"
COUNT = "/ui/stocktake?id=1"


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.stock_up({"MUG": 10})
        opened.client.open_count()
        yield opened


@pytest.fixture
def phone(shop):
    """A browser without a connection, whose first tab has no view open."""
    phone = shop.phone("/ui/icon.svg")
    phone.is_connected = False
    yield phone
    for page in phone.page.context.pages[1:]:
        page.close()


def new_tab(shop, phone, path):
    tab = Phone(phone.page.context.new_page(), shop.url)
    tab.open(path)
    return tab


def sell(tab, code):
    tab.scan(code)
    tab.press("Book the sale")
    expect(tab.page.locator("#bookings li")).to_have_count(1)


def look_for_closed_tabs(tab):
    tab.move_clocks(calendar_s=6, stopwatch_s=6)
    tab.page.evaluate("queue.exchangeWithOtherTabs()")


def test_entries_of_closed_tabs_are_booked_once(shop, phone):
    selling = new_tab(shop, phone, SALE)
    sell(selling, "MUG")
    counting = new_tab(shop, phone, COUNT)
    counting.scan("MUG", "MUG")
    counting.page.reload()
    for tab in selling, counting:
        tab.page.close()
    phone.open(COUNT)
    look_for_closed_tabs(phone)
    phone.responses_to_lose = 1
    phone.reconnect()
    (line,) = shop.client.get_count(1).lines
    assert (line.counted, shop.client.available("MUG")) == (2, 9)
    assert phone.page.evaluate("Object.keys(localStorage).filter(k => /^backup/.test(k))") == []


def test_entry_of_a_closed_tab_waits_for_its_author(shop, phone):
    phone.sign_in("ada")
    tab = new_tab(shop, phone, SALE)
    sell(tab, "MUG")
    tab.page.close()
    phone.sign_in("bob")
    phone.is_connected = True
    phone.open(SALE)
    look_for_closed_tabs(phone)
    expect(phone.page.locator("#foreign b")).to_have_text("1")
    assert phone.read("#bookings li") == []
    assert shop.client.available("MUG") == 10
    phone.sign_in("ada")
    phone.open(SALE)
    phone.settle()
    assert shop.client.available("MUG") == 9


@pytest.mark.parametrize("is_reloaded", [False, True])
def test_tab_that_was_only_asleep_gives_up_its_entries(shop, phone, is_reloaded):
    tab = new_tab(shop, phone, SALE)
    sell(tab, "MUG")
    tab.page.evaluate("queue.exchangeWithOtherTabs = queue.send = queue.save = () => {}")
    phone.open(SALE)
    look_for_closed_tabs(phone)
    expect(phone.page.locator("#bookings li")).to_have_count(1)
    if is_reloaded:
        tab.page.reload()
    else:
        tab.page.evaluate("delete queue.exchangeWithOtherTabs; delete queue.save")
    expect(tab.page.locator("#bookings li")).to_have_count(0)
    phone.reconnect()
    assert shop.client.available("MUG") == 9


def test_another_inventory_at_the_same_address_gets_no_entries(shop, phone):
    tab = new_tab(shop, phone, SALE)
    tab.page.evaluate("queue.backup.key = queue.backup.key.replace(CLUSTER, '1')")
    sell(tab, "MUG")
    tab.page.close()
    phone.open(SALE)
    look_for_closed_tabs(phone)
    assert phone.read("#bookings li") == []


# --- lists that are not booked yet ------------------------------------------------------------


def tab_with_list(shop, phone, *codes):
    phone.is_connected = True
    tab = new_tab(shop, phone, SALE)
    tab.scan(*codes)
    tab.settle()
    return tab


def reopen_later(tab, path="/ui/scan"):
    tab.move_clocks(calendar_s=6)
    tab.open(path)
    tab.settle()


def test_list_of_a_closed_tab_returns_once(shop, phone):
    tab_with_list(shop, phone, "MUG", "MUG").page.close()
    reopen_later(phone)
    expect(phone.page.locator("#taken-over")).to_be_visible()
    phone.press("Book the sale")
    phone.settle()
    expect(phone.page.locator("#taken-over")).to_be_hidden()
    assert shop.client.available("MUG") == 8
    later = new_tab(shop, phone, "/ui/icon.svg")
    reopen_later(later)
    assert later.read("#draft-lines li") == []


def test_lists_of_two_closed_tabs_return_one_at_a_time(shop, phone):
    for tab in [tab_with_list(shop, phone, "MUG") for _ in range(2)]:
        tab.page.close()
    for left in 9, 8:
        reopen_later(phone)
        phone.press("Book the sale")
        phone.settle()
        phone.move_clocks(calendar_s=6)
        phone.page.evaluate("scanScreen.exchangeWithOtherTabs()")
        phone.settle()
        assert phone.read("#draft-lines li") == []  # The next scan is for a new customer.
        assert shop.client.available("MUG") == left


def test_list_of_a_closed_tab_waits_for_its_author(shop, phone):
    phone.sign_in("ada")
    tab_with_list(shop, phone, "MUG").page.close()
    for name, lines in ("bob", 0), ("ada", 1):
        phone.sign_in(name)
        reopen_later(phone)
        assert len(phone.read("#draft-lines li")) == lines


@pytest.mark.parametrize("is_reloaded", [False, True])
def test_tab_that_was_only_asleep_gives_up_its_list(shop, phone, is_reloaded):
    tab = tab_with_list(shop, phone, "MUG", "MUG")
    tab.page.evaluate("scanScreen.exchangeWithOtherTabs = () => {}")
    reopen_later(phone)
    if is_reloaded:
        tab.page.reload()
    tab.scan("MUG")
    for each, left in (tab, 9), (phone, 7):
        each.settle()
        each.press("Book the sale")
        each.settle()
        assert shop.client.available("MUG") == left


def test_scan_after_an_undo_starts_a_new_list(shop, phone):
    tab = tab_with_list(shop, phone, "MUG", "MUG")
    tab.press("Book the sale")
    tab.page.locator("#booked").get_by_text("Undo").click()
    tab.page.get_by_text("No, the sale was a mistake").click()
    expect(tab.page.locator("#booked")).to_contain_text("Undone.")
    tab.page.locator("[name=code]").fill("MUG")
    tab.page.keyboard.press("Enter")
    tab.settle()
    assert tab.refusals() == []
    expect(tab.page.locator("#draft-lines .amount input")).to_have_value("1")
