"""The ticks for waiting orders in a stocktake's review, on a phone."""

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, chromium, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)


def test_ticked_order_leaves_no_difference(tmp_path, no_saved_layouts):
    path = tmp_path / "orders.csv"
    path.write_text(
        "reference,sku,quantity,status\n"
        "#1017,MUG,3,processing\n#1018,MUG,2,processing\n#1018,BOWL,1,processing\n"
    )
    with chromium() as browser, open_shop(browser) as shop:
        shop.stock_up({"MUG": 10, "BOWL": 5})
        shop.client.import_file(path, kind="orders")
        shop.client.record_count(shop.client.open_count(), {"MUG": 7})
        page = shop.phone("/ui/stocktake?id=1").page
        page.get_by_role("button", name="Review the differences").click()
        expect(page.get_by_role("checkbox", checked=False)).to_have_count(2)
        expect(page.get_by_role("button", name="Book the differences")).to_have_count(0)
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
        found = Axe().run(page)
        assert not found.violations_count, found.generate_report()

        page.get_by_label("#1017").check()
        page.get_by_role("button", name="The others were still on the shelf").click()
        expect(page.locator("#totals dd")).to_have_text("0")
        page.get_by_role("button", name="Book the differences").click()
        expect(page.locator("#review")).to_have_count(0)
        level = shop.client.level("MUG")
        assert (level.on_hand, level.available) == (7, 5)
        assert shop.client.get_count(1).state == "applied"
