"""An owner restocks on a phone, and reaches each view by the links of the previous one."""

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, SCREEN, chromium, open_shop

pytestmark = IN_BROWSER


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser, no_saved_layouts):
    """Return a shop with a branch, in which 3 of 20 mugs are left."""
    with open_shop(browser) as opened:
        opened.client.put_location("york")
        opened.stock_up({"MUG": 20})
        opened.client.put_item("MUG", attributes={"supplier": "Clay"})
        opened.client.set_reorder_point("MUG", 5, up_to=24, multiple=6)
        opened.catch_up(opened.client.ship({"MUG": 17}).seq)
        yield opened


def follow(phone, *texts):
    """Open each link in turn, and check that its view fits the phone."""
    for text in texts:
        with phone.page.expect_navigation():
            phone.page.get_by_role("link", name=text, exact=True).first.click()
        width = phone.page.evaluate("document.documentElement.scrollWidth")
        assert width <= phone.page.viewport_size["width"] <= SCREEN["width"]


def press(phone, name):
    phone.page.get_by_role("button", name=name, exact=True).click()


def shows(phone, selector, text):
    expect(phone.page.locator(selector)).to_contain_text(text, use_inner_text=True)


def has_rows(phone, section, *rows):
    expect(phone.page.locator(f"#{section} tbody tr")).to_have_text(rows, use_inner_text=True)


def has_suggestion(phone, quantity):
    expect(phone.page.get_by_label("To order: MUG")).to_have_value(quantity)


def scan_mugs(phone, count):
    phone.scan(*["MUG"] * count)
    phone.settle()


def order_from_reordering(owner):
    has_rows(owner, "articles", "MUG Low 3")
    follow(owner, "Reordering")
    shows(owner, "#supply", "Sold: 17 Available: 3")
    has_suggestion(owner, "24")  # 21 are missing, and a pack has 6.
    owner.page.get_by_label("To order: MUG").fill("30")
    press(owner, "Order these")
    owner.page.get_by_label("Deliver to").select_option("main")
    press(owner, "Save")
    shows(owner, "#facts", "Supplier Clay Deliver to main")
    has_rows(owner, "lines", "MUG 30")
    follow(owner, "See what to order")
    shows(owner, "#supply", "Available: 3 Incoming: 30")
    has_suggestion(owner, "")


def scan_first_delivery(owner):
    follow(owner, "Incoming")
    shows(owner, "#records", "30 × MUG")
    follow(owner, "PO-1", "Receive the goods")
    scan_mugs(owner, 12)
    shows(owner, "#draft-lines", "12 of 30 expected")
    shows(owner, "#differences", "Still missing from PO-1 18 × MUG")
    press(owner, "Book the delivery")
    shows(owner, "#booked", "+12 → 15 on hand")
    follow(owner, "Purchase order PO-1")
    has_rows(owner, "lines", "MUG 30 12 18")


def upload_second_delivery(owner):
    follow(owner, "Upload the delivery note")
    note = {"name": "note.csv", "mimeType": "text/csv", "buffer": b"sku,quantity\nMUG,10\n"}
    owner.page.locator("[type=file]").set_input_files(note)
    press(owner, "Show the preview")
    # The first delivery was scanned, so the file could list the same goods.
    owner.page.get_by_label("Book them against 'PO-1'").check()
    press(owner, "Update the preview")
    shows(owner, ".compared", "MUG 22 of 30 8 missing")
    press(owner, "Book the file")
    shows(owner, "#booked", "Booked: 1 line.")
    follow(owner, "PO-1")
    has_rows(owner, "lines", "MUG 30 22 8")


def close_the_rest(owner):
    follow(owner, "Close the rest…")
    press(owner, "Yes, close it")
    shows(owner, "#summary", "No longer expected")
    has_rows(owner, "lines", "MUG 30 22")
    follow(owner, "MUG")
    shows(owner, "#summary", "25 available")


def send_to_branch(owner):
    follow(owner, "Incoming")
    shows(owner, "#records", "No goods are on their way.")
    follow(owner, "Send goods to another location")
    owner.settle()
    owner.enter("reference", "van")
    scan_mugs(owner, 6)
    press(owner, "Book the move")
    shows(owner, "#booked", "main: −6 → 19 on hand")
    follow(owner, "Shipment van")
    shows(owner, "#facts", "From main Deliver to york")
    has_rows(owner, "lines", "MUG 6")
    follow(owner, "MUG")
    has_rows(owner, "levels", "main 19 0 0", "york 0 0 6", "In transit 6 0 0")


def receive_at_branch(clerk):
    follow(clerk, "Incoming")
    shows(clerk, "#records", "6 × MUG")
    follow(clerk, "van", "Receive the goods")
    scan_mugs(clerk, 6)
    shows(clerk, "#differences", "This completes van.")
    press(clerk, "Book the delivery")
    shows(clerk, "#booked", "york: +6 → 6 on hand")
    follow(clerk, "Shipment van")
    shows(clerk, "#summary", "Complete")
    has_rows(clerk, "lines", "MUG 6 6")


def test_item_goes_from_low_stock_through_an_order_and_two_deliveries_to_a_branch(shop):
    owner = shop.phone("/")
    order_from_reordering(owner)
    scan_first_delivery(owner)
    upload_second_delivery(owner)
    close_the_rest(owner)
    send_to_branch(owner)
    clerk = shop.phone("/")
    clerk.sign_in("clerk", locations=["york"])
    clerk.open("/")
    receive_at_branch(clerk)
    owner.open("/?location=")
    has_rows(owner, "articles", "MUG 25")
    levels = shop.client.levels([("MUG", "main"), ("MUG", "york")])
    assert [(level.on_hand, level.incoming) for level in levels] == [(19, 0), (6, 0)]
    assert shop.client.ledger(location="york", newest_first=True).items[0].actor == "clerk"


def test_reordering_says_which_reorder_points_it_ignores(shop):
    owner = shop.phone("/ui/reorder?location=main")
    has_suggestion(owner, "65")
    shows(owner, "#other-points", "The quantities below ignore it.")
    follow(owner, "Order for all locations")
    has_suggestion(owner, "24")
    shows(owner, "#other-points", "To use a location’s own reorder points, choose it above.")
