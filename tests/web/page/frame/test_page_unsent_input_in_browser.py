"""Input that was typed but not sent survives a change of language, Back, and other views."""

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, chromium, open_shop

pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)
ITEM = "/ui/article?sku=MUG"


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    """Return a shop whose Reordering suggests 8 mugs from Clay and 8 pans from Iron."""
    with open_shop(browser) as opened:
        opened.stock_up({"MUG": 20, "PAN": 20})
        for sku, supplier in ("MUG", "Clay"), ("PAN", "Iron"):
            opened.client.put_item(sku, attributes={"supplier": supplier})
            opened.client.set_reorder_point(sku, 5, up_to=10)
        opened.catch_up(opened.client.ship({"MUG": 18, "PAN": 18}).seq)
        yield opened


def press(phone, name):
    with phone.page.expect_navigation():
        phone.press(name)


def follow(phone, text):
    with phone.page.expect_navigation():
        phone.page.get_by_role("link", name=text, exact=True).click()


def field(phone, name, form="main"):
    return phone.page.locator(f"{form} [name='{name}']")


def draft_order_of_mugs(shop):
    phone = shop.phone("/ui/reorder")
    field(phone, "order:MUG").fill("30")
    field(phone, "order:PAN").fill("40")
    press(phone, "Order these")
    return phone


def test_reordering_keeps_only_the_figures_that_were_not_ordered(shop):
    phone = draft_order_of_mugs(shop)
    phone.page.go_back()
    expect(field(phone, "order:MUG")).to_have_value("30")
    press(phone, "Order these")
    press(phone, "Save")
    follow(phone, "See what to order")
    expect(field(phone, "order:PAN")).to_have_value("40")
    expect(field(phone, "order:MUG")).to_have_value("")
    follow(phone, "Discard the input")
    expect(field(phone, "order:PAN")).to_have_value("8")


def test_unsaved_purchase_order_survives_a_change_of_language_and_another_view(shop):
    phone = draft_order_of_mugs(shop)
    phone.enter("due", "2040-01-31")
    follow(phone, "Deutsch")
    expect(field(phone, "order:MUG")).to_have_attribute("aria-label", "Menge: MUG")
    phone.open("/?lang=en")
    phone.page.go_back()
    expect(field(phone, "order:MUG")).to_have_value("30")
    press(phone, "Speichern")
    order = shop.client.get_incoming("PO-1")
    assert (order.supplier, str(order.due), order.lines[0].expected) == ("Clay", "2040-01-31", 30)
    phone.open("/ui/reorder")
    expect(field(phone, "order:PAN")).to_have_value("40")
    expect(field(phone, "order:MUG")).to_have_value("")


@pytest.mark.parametrize("is_saved", [False, True])
def test_back_shows_an_empty_form_after_a_purchase_order_is_saved_or_discarded(shop, is_saved):
    phone = draft_order_of_mugs(shop)
    if is_saved:
        press(phone, "Save")
    else:
        follow(phone, "Do not save")
    phone.page.go_back()
    assert phone.read("h1") == ["New purchase order"]
    assert phone.page.evaluate("!byId('purchase').inert && byId('restored').hidden")


def test_back_after_a_corrected_return_shows_the_sale(shop):
    sale = shop.client.ship({"MUG": 2})
    phone = shop.phone(f"/ui/booking?seq={sale.seq}")
    for quantity in "3", "1":
        field(phone, "quantity.0").fill(quantity)
        press(phone, "Book the return")
    phone.page.go_back()
    assert "1 taken back" in phone.read("#return")[0]
    assert phone.page.evaluate("byId('restored').hidden")


def test_booked_input_does_not_return_but_that_of_another_form_does(shop):
    phone = shop.phone(ITEM)
    field(phone, "quantity", "#adjust").fill("1")
    field(phone, "direction").select_option("add")
    field(phone, "quantity", "#receive").fill("12x")
    press(phone, "Receive")
    follow(phone, "Deutsch")
    expect(field(phone, "quantity", "#receive")).to_have_value("12x")
    follow(phone, "English")
    field(phone, "quantity", "#receive").fill("12")
    press(phone, "Receive")
    expect(field(phone, "direction")).to_have_value("add")
    expect(field(phone, "quantity", "#adjust")).to_have_value("1")
    expect(field(phone, "quantity", "#receive")).to_have_value("")


def test_input_returns_only_to_its_item_its_author_and_its_day(shop):
    phone = shop.phone("/ui/sign-in")
    phone.enter("credential", "secret")
    phone.sign_in("ann")

    def quantity_at(path):
        phone.open(path)
        return field(phone, "quantity", "#count").input_value()

    phone.open(ITEM)
    field(phone, "quantity", "#count").fill("4")
    assert quantity_at("/ui/article?sku=PAN") == ""
    phone.sign_in("bob")
    assert quantity_at(ITEM) == ""
    phone.sign_in("ann")
    assert quantity_at(ITEM) == "4"
    assert "secret" not in phone.page.evaluate("JSON.stringify(sessionStorage)")
    phone.move_clocks(calendar_s=9 * 3600)
    assert quantity_at(ITEM) == ""


def test_new_kit_keeps_its_added_rows_until_it_is_left_without_saving(shop):
    phone = shop.phone("/ui/new-item")
    phone.page.click("#parts summary")
    rows = phone.page.locator(".part").count() + 1
    for number in range(rows):
        field(phone, f"part.{number}").fill("MUG")
    follow(phone, "Deutsch")
    follow(phone, "English")
    expect(field(phone, f"part.{rows - 1}")).to_have_value("MUG")
    follow(phone, "Back without saving")
    phone.open("/ui/new-item")
    expect(field(phone, "part.0")).to_have_value("")


def test_unsent_scans_of_a_revoked_phone_are_listed_and_discarded(shop):
    phone = shop.phone("/")
    phone.sign_in("ann")
    phone.open(f"/ui/stocktake?id={shop.client.open_count().id}")
    phone.is_connected = False
    phone.scan("MUG", "MUG", "PAN")
    shop.client.revoke_credentials("ann")
    while "Sign in" not in phone.page.request.get(f"{shop.url}/").text():
        pass  # The page confirms a credential only once a second.
    phone.is_connected = True
    expect(phone.page.locator("h1")).to_have_text("Sign in")
    phone.page.click("#foreign summary")
    assert phone.read("#foreign li") == ["Stocktake 1 · 1 × MUG (2×)", "Stocktake 1 · 1 × PAN"]
    phone.press("Discard these entries")
    assert "MUG" not in phone.page.evaluate("JSON.stringify([localStorage, sessionStorage])")
    expect(phone.page.locator("#foreign")).to_be_hidden()
