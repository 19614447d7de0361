"""Input that was typed but not sent survives a change of language, Back, and other views."""

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, KEY, chromium, open_shop

from distinv import calls
from distinv.credentials import make_claims, write_credential
from distinv.wire.keyring import make_credential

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


def test_input_returns_only_to_its_item_its_author_and_while_it_is_true(shop):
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
    for expected in "4", "":  # A visit does not make the count younger.
        phone.move_clocks(calendar_s=3 * 60)
        assert quantity_at(ITEM) == expected


def test_order_has_the_figures_that_were_typed_on_other_pages(shop):
    operations = []
    for sku in [f"A-{number:02}" for number in range(99)]:
        operations.append(calls.put_item(sku, attributes={"supplier": "Acme"}))
        operations.append(calls.set_reorder_point(sku, 4))
    shop.catch_up(shop.client.execute(operations).seq)
    phone = shop.phone("/ui/reorder?q=A-")
    field(phone, "order:A-00").fill("120")
    field(phone, "order:A-01").fill("")
    follow(phone, "Next")
    press(phone, "Order these")
    press(phone, "Save")
    ordered = {line.sku: line.expected for line in shop.client.get_incoming("PO-1").lines}
    assert [ordered.get(sku) for sku in ("A-00", "A-01", "A-02")] == [120, None, 5]


def test_draft_from_reordering_does_not_replace_another_unsaved_order(shop):
    phone = shop.phone("/ui/incoming/order")
    field(phone, "supplier").fill("Wood")
    phone.open("/ui/reorder")
    press(phone, "Order these")
    press(phone, "Save")
    phone.open("/ui/incoming/order")
    expect(field(phone, "supplier")).to_have_value("Wood")


def test_back_after_a_lost_response_restores_the_form_which_books_once(shop):
    phone = shop.phone("/")
    phone.open(ITEM)
    field(phone, "quantity", "#receive").fill("12")

    def lose_response(route):
        route.fetch(max_redirects=0)
        route.fulfill(status=502, content_type="text/html", body="Bad Gateway")

    phone.page.route("**/ui/article*", lose_response, times=1)
    press(phone, "Receive")
    phone.page.go_back()
    phone.open(ITEM)
    expect(field(phone, "quantity", "#receive")).to_have_value("12")
    press(phone, "Receive")
    assert shop.client.level("MUG").on_hand == 14


def test_credential_of_a_qr_code_is_not_stored(shop):
    token = write_credential(make_credential(KEY, make_claims("ann", ["read"]))).split()[-1]
    phone = shop.phone(f"/ui/sign-in#{token}")
    press(phone, "Sign in")
    assert token not in phone.page.evaluate("JSON.stringify(sessionStorage)")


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
