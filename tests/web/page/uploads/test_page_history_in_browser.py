"""Undoing an earlier import, and reading the history, on a phone."""

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, chromium, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)


@pytest.fixture(scope="module")
def browser():
    with chromium() as browser:
        yield browser


def check_layout(page):
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    found = Axe().run(page)
    assert not found.violations_count, found.generate_report()


def test_an_import_that_was_not_uploaded_here_is_undone(browser, tmp_path, no_saved_layouts):
    path = tmp_path / "stock.csv"
    path.write_text("sku,on_hand,location\nMUG,99,main\nVASE,3,attic\n")
    with open_shop(browser) as shop:
        shop.stock_up({"MUG": 10})
        page = shop.phone("/ui/files").page
        shop.client.import_file(path, kind="set", occurred_at="now", create=True)
        page.reload()
        expect(page.locator("#imports")).to_contain_text("Stock list")
        check_layout(page)
        page.get_by_role("link", name="Undo…").click()
        page.get_by_role("button", name="Undo").click()
        expect(page.locator("main")).to_contain_text("are deleted")
        check_layout(page)
        assert shop.client.available("MUG") == 10
        assert shop.client.find_items("VASE") == []
        assert [each.name for each in shop.client.list_locations()] == ["main"]


def test_history_shows_undone_bookings_write_offs_and_returns(browser):
    with open_shop(browser) as shop:
        shop.stock_up({"MUG": 10})
        sale = shop.client.ship({"MUG": 3})
        shop.client.reverse(sale.seq, {"MUG": 2}, restock=False)
        shop.client.adjust({"MUG": -1}, reason="returned", note="wrong color")
        wrong = shop.client.receive({"MUG": 50})
        page = shop.phone("/ui/history").page
        page.locator(f'tr[data-key="{wrong.seq} MUG"]').get_by_role("link", name="Undo…").click()
        page.get_by_role("button", name="Undo the whole booking").click()
        rows = page.locator("#history tbody tr")
        expect(rows.nth(1).locator(".badge:visible")).to_have_text("Undone")
        expect(rows.nth(1).locator(".row-action")).to_have_count(0)
        for shown in "Back to the supplier", "wrong color":
            expect(rows.nth(2)).to_contain_text(shown, use_inner_text=True)
        expect(rows.nth(3)).to_contain_text("Not restocked", use_inner_text=True)
        expect(rows.nth(3).locator("b")).to_have_text("2")
        check_layout(page)
