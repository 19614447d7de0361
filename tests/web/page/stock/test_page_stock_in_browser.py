"""Stock, an item's page and its form on a phone, in a shop with a back room."""

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, chromium, open_shop

pytestmark = IN_BROWSER


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.client.put_location("Back room")
        opened.stock_up({"MUG": 61, "CUP": 9})
        opened.stock_up({"MUG": 5, "CUP": 8}, location="Back room")
        yield opened


def press(phone, name, role="button"):
    with phone.page.expect_navigation():
        phone.page.get_by_role(role, name=name, exact=True).first.click()


def shows(phone, selector, text):
    expect(phone.page.locator(selector)).to_contain_text(text, use_inner_text=True, timeout=30_000)


def mugs(shop):
    return [level.on_hand for level in shop.client.levels([("MUG", "main"), ("MUG", "Back room")])]


def test_forms_of_an_item_book_at_the_location_that_its_page_shows(shop):
    phone = shop.phone("/?location=main")
    phone.page.get_by_label("Location", exact=True).select_option("Back room")
    press(phone, "Search")
    press(phone, "MUG", "link")
    steps = [("count", "Book the count", 4), ("receive", "Receive", 8), ("adjust", "Correct", 4)]
    for form, button, on_hand in steps:
        for typed in "4x", "4":
            phone.page.locator(f"#{form} [name=quantity]").fill(typed)
            press(phone, button)
        assert mugs(shop) == [61, on_hand]
        shows(phone, "#summary", f"{on_hand} available at Back room")
        assert phone.read("#chosen-location") == ["main"]
    phone.page.locator("#count [name=location]").select_option("main")
    phone.page.locator("#count [name=quantity]").fill("60")
    press(phone, "Book the count")
    shows(phone, "#summary", "60 available at main")


def test_clerk_must_choose_the_location_on_the_page_of_a_foreign_one(shop):
    phone = shop.phone("/")
    phone.sign_in("clerk", locations=["main"])
    phone.open("/ui/article?sku=MUG&location=Back+room&workplace=main")
    expect(phone.page.locator("#count [name=location]")).to_have_value("")


def test_reorder_point_of_a_location_appears_under_low_and_on_the_items_page(shop):
    phone = shop.phone("/?show=low&location=Back+room&sort=most")
    shop.client.set_reorder_point("CUP", 20)
    shop.client.set_reorder_point("MUG", 6, location="Back room")
    rows = phone.page.locator("#articles tbody tr")
    expect(rows).to_have_text(
        ["CUP 17 20", "MUG Low at Back room: 5 available, reorder point 6 66 –"],
        use_inner_text=True,
        timeout=30_000,
    )
    press(phone, "MUG", "link")
    shows(phone, "#summary", "5 available at Back room Low")
    shows(phone, "#details", "Reorder point at Back room 6")
    phone.open("/?location=")
    shows(phone, ".tiles", "2 Low")
    shows(phone, "#articles", "MUG Low at Back room")
    phone.open("/?location=main")
    shows(phone, ".tiles", "1 Low")
    phone.open("/?location=Back+room")
    shop.client.transfer({"MUG": 2}, "main", "Back room")
    shows(phone, ".tiles", "1 Low")


def test_correcting_a_kit_names_the_parts_to_count_and_the_orders_to_check(shop):
    shop.stock_up({"SPOON": 9, "BOWL": 1})
    shop.client.put_item("SET", components={"MUG": 2, "CUP": 1})
    shop.client.expect({"SET": 3}, reference="PO-1")
    shop.client.expect({"BOWL": 3}, reference="PO-2")
    shop.catch_up(shop.client.ship({"SET": 1}).seq)
    phone = shop.phone("/ui/edit-item?sku=SET")
    for row, sku, quantity in (0, "CUP", "1"), (1, "MUG", "4"), (2, "SPOON", "1"):
        phone.page.locator(f"[name='part.{row}']").fill(sku)
        phone.page.locator(f"[name='units.{row}']").fill(quantity)
    press(phone, "Save")
    phone.page.get_by_label("The earlier parts were a typing error").check()
    press(phone, "Save")
    assert phone.read("#corrected a") == ["MUG", "SPOON", "Purchase order PO-1"]


def test_item_form_splits_typed_barcodes_at_commas_and_keeps_a_stored_one(shop):
    shop.catch_up(shop.client.put_item("MUG", barcodes=["A,1"]).version)
    phone = shop.phone("/ui/edit-item?sku=MUG")
    phone.page.get_by_label("Barcodes").fill("A,1\n4006381333931, 96385074;X-7,")
    press(phone, "Save")
    assert set(shop.client.get_item("MUG").barcodes) == {"A,1", "4006381333931", "96385074", "X-7"}


def test_sold_out_kit_has_a_badge(shop):
    shop.catch_up(shop.client.put_item("CASE", components={"MUG": 6}).version)
    phone = shop.phone("/?location=Back+room")
    shows(phone, "#articles [data-key=CASE]", "Sold out")
    press(phone, "CASE", "link")
    shows(phone, "#summary", "Sold out")
    phone.open("/ui/article?sku=CASE&location=main")
    assert "Sold out" not in phone.read("#summary")[0]


def test_item_that_is_known_by_its_name_is_named_once(shop):
    shop.catch_up(shop.client.put_item("Jug", name="Jug").version)
    phone = shop.phone("/ui/article?sku=Jug")
    assert phone.page.title() == "Jug · distinv"
    assert phone.read("h1")[0].strip() == "Jug"
    phone.open("/ui/incoming/order?location=main")
    phone.enter("code", "Jug")
    press(phone, "Add line")
    assert phone.read("#draft-lines .what")[0].strip() == "Jug"
