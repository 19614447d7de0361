"""Reordering, suppliers and the page of a purchase order or shipment, on a phone."""

import csv
from datetime import date

import pytest
from playwright.sync_api import expect
from support.web.browser_shop import IN_BROWSER, chromium, open_shop

from distinv import calls

pytestmark = IN_BROWSER

ORDER = "/ui/incoming/record?reference=PO-1"


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.stock_up({"MUG": 20, "CUP": 20})
        yield opened


def press(phone, name, role="button"):
    with phone.page.expect_navigation():
        phone.page.get_by_role(role, name=name, exact=True).first.click()


def shows(phone, selector, text):
    expect(phone.page.locator(selector)).to_contain_text(text, use_inner_text=True, timeout=30_000)


def links(phone):
    return [text.strip() for text in phone.read("#movements a")]


def add_low_items(shop, suppliers):
    """Create items without stock, of which Reordering suggests 5 each."""
    operations = []
    for sku, supplier in suppliers.items():
        operations.append(calls.put_item(sku, attributes={"supplier": supplier}))
        operations.append(calls.set_reorder_point(sku, 4))
    shop.catch_up(shop.client.execute(operations).seq)


def test_purchase_order_lists_its_deliveries_as_they_arrive(shop):
    shop.client.expect({"MUG": 9, "CUP": 2}, reference="PO-1")
    shop.client.expect({"MUG": 9}, reference="PO-2")
    first = shop.client.receive({"MUG": 4, "CUP": 2}, against="PO-1", reference="DN-1")
    shop.client.receive({"MUG": 1}, against="PO-2", reference="DN-2")
    phone = shop.phone(ORDER)
    shop.client.receive({"MUG": 3}, against="PO-1", reference="DN-3")
    shows(phone, "#movements", "DN-3")
    assert links(phone) == ["Delivery DN-1", "Delivery DN-3"]
    shows(phone, "#movements li:last-child", "3 × MUG")
    press(phone, "Delivery DN-1", "link")
    assert f"seq={first.seq}" in phone.page.url


@pytest.mark.parametrize(
    ("choice", "outcome"),
    [("They are lost", "The rest was lost"), ("They are back", "The rest went back to main")],
)
def test_closed_shipment_says_what_has_happened_to_the_rest(shop, choice, outcome):
    shop.client.put_location("york")
    shop.client.dispatch({"MUG": 5}, "main", "york", reference="van")
    shop.catch_up(shop.client.receive({"MUG": 3}, against="van").seq)
    phone = shop.phone("/ui/incoming/record?reference=van&close=1")
    phone.page.get_by_label(choice).check()
    press(phone, "Yes, close it")
    assert links(phone) == ["Delivery", outcome]
    shows(phone, "#movements li:last-child", "2 × MUG")


def test_order_these_takes_the_suppliers_items_from_all_pages(shop):
    skus = [f"A-{number:02}" for number in range(99)]
    add_low_items(shop, dict.fromkeys(skus, "Clay") | {"Z": "Wood"})
    phone = shop.phone("/ui/reorder")
    phone.page.get_by_label("To order: A-00").fill("12")
    phone.page.get_by_label("To order: A-01").fill("")
    press(phone, "Order these")
    press(phone, "Save")
    ordered = {line.sku: line.expected for line in shop.client.get_incoming("PO-1").lines}
    assert ordered == {"A-00": 12} | dict.fromkeys(skus[2:], 5)


def test_download_of_reordering_has_the_quantity_to_order_and_the_supplier(shop):
    add_low_items(shop, {"JUG": "Clay", "TRAY": "Wood"})
    phone = shop.phone("/ui/reorder?supplier=:Clay")
    with phone.page.expect_download() as download:
        phone.page.get_by_text("Download CSV").click()
    rows = csv.DictReader(download.value.path().read_text("utf-8-sig").splitlines())
    assert [(row["SKU"], row["To order"], row["Supplier"]) for row in rows] == [
        ("JUG", "5", "Clay")
    ]


def test_suppliers_are_suggested_and_match_in_any_case(shop):
    shop.client.expect({"MUG": 1}, reference="PO-1", supplier="Wood")
    add_low_items(shop, {"BOWL": "clay", "JUG": "Clay", "POT": "Clay"})
    phone = shop.phone("/ui/reorder")
    assert phone.read("#supply h2") == ["Clay"]
    for path in "incoming/order", "new-item", "reorder-rules?sku=MUG":
        phone.open(f"/ui/{path}")
        field = phone.page.locator("[name=supplier]")
        names = field.evaluate("field => [...field.list.options].map((option) => option.value)")
        assert names == ["Clay", "Wood"]


def test_printed_order_names_the_shop(shop):
    shop.client.expect({"MUG": 1}, reference="PO-1")
    phone = shop.phone(ORDER)
    phone.page.emulate_media(media="print")
    printed = phone.read("main")[0]
    phone.page.emulate_media(media="null")
    assert f"Ordered by {shop.cluster.name}" in printed


def test_dates_of_incoming_goods_are_german_on_the_german_page(shop):
    shop.catch_up(shop.client.expect({"MUG": 1}, reference="PO-1", due=date(2999, 3, 31)).seq)
    phone = shop.phone("/ui/incoming?lang=de")
    for path in "/ui/incoming", ORDER, "/ui/article?sku=MUG":
        phone.open(path)
        shows(phone, "main", "31.03.2999")
