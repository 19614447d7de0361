"""A stock list shows the shelf, or what is for sale. The shelf has 10 cups, of which 3 wait."""

from unittest.mock import Mock

import pytest
from attrs import evolve
from support.dated_shop import DatedShop, hour
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, InvalidRequest, Layout
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.files.booking.orders.sending import ordered_before_list
from distinv.files.booking.stock.for_sale_lists import ANY_LIST, SubtractedOrders
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.systems import systems
from distinv.import_options import ImportOptions

EXPORTED = {"occurred_at": hour(10)}
PLACED = hour(8).isoformat()
SHOPIFY_ORDERS = (
    "Name,Financial Status,Fulfillment Status,Created at,Lineitem quantity,Lineitem sku",
    f"#1,pending,unfulfilled,{PLACED},3,CUP",
)
EBAY_ORDERS = (
    "Sales record number,Order number,Item number,Custom label,Quantity,Sale date,Shipped on date",
    f"5,11-22,9001,CUP,3,{PLACED},",
)
AMAZON_ORDERS = (
    "amazon-order-id,purchase-date,order-status,sku,quantity",
    f"302-1,{PLACED},Unshipped,CUP,3",
)
OTHER_ORDERS = "Order Number,Order Date,Order Status,SKU,Quantity", f"1,{PLACED},unshipped,CUP,3"
WOOCOMMERCE_ORDERS = OTHER_ORDERS[0], f"1,{PLACED},processing,CUP,3"

SHOPIFY_PRODUCTS = (
    "Handle,Title,Variant SKU,Variant Inventory Tracker,Variant Inventory Qty",
    "cup,Cup,CUP,shopify,7",
)
WOOCOMMERCE_PRODUCTS = "ID,Type,SKU,Name,In stock?,Stock", "1,simple,CUP,Cup,1,7"
ALL_STATES = (
    "Handle,Title,Option1 Name,Option1 Value,SKU,Location,Committed,Available,On hand",
    "cup,Cup,Title,Default Title,CUP,main,3,7,10",
)
AVAILABLE = "SKU,Available", "CUP,7"
AS_STOCK = {"columns": {"Available": "on_hand"}}
KNOWN = {
    "Shopify's products": (SHOPIFY_PRODUCTS, SHOPIFY_ORDERS),
    "Shopify's newer products": (
        ("URL handle,Title,SKU,Inventory tracker,Inventory quantity", "cup,Cup,CUP,shopify,7"),
        SHOPIFY_ORDERS,
    ),
    "Shopify's available units": (
        ("Handle,Title,Option1 Name,Option1 Value,SKU,main", "cup,Cup,Title,Default Title,CUP,7"),
        SHOPIFY_ORDERS,
    ),
    "eBay": (("Item number,Custom label (SKU),Available quantity", "9001,CUP,7"), EBAY_ORDERS),
    "Amazon": (("sku,asin,price,quantity", "CUP,B01,4.50,7"), AMAZON_ORDERS),
    "WooCommerce": (WOOCOMMERCE_PRODUCTS, WOOCOMMERCE_ORDERS),
}
every_known_export = pytest.mark.parametrize(("products", "orders"), KNOWN.values(), ids=KNOWN)


@pytest.fixture
def shop():
    with DatedShop() as shop:
        shop.put_item("CUP")
        yield shop.at(12)


@pytest.fixture
def load(shop, tmp_path):
    return TextImporter(shop, tmp_path / "file.csv").load


def cups(shop):
    """Return the units on hand, and those that wait."""
    level = shop.level("CUP")
    return level.on_hand, level.waiting


def answers_to(kind, load, *file, **options):
    with pytest.raises(AnswerNeeded) as asked:
        load(*file, **options)
    (question,) = asked.value.questions
    assert question.kind == kind
    return [answer.options for answer in question.answers]


def saved(report):
    return Layout.from_toml(report.layout.to_toml())


def test_for_sale_names_a_known_export_of_orders():
    names = {system.name for system in systems() if system.subject == "orders"}
    assert {system.for_sale.orders for system in systems() if system.for_sale} <= {"", *names}


@every_known_export
def test_known_export_gets_the_waiting_units(shop, load, products, orders):
    load("orders", *orders)
    layout = saved(load("set", *products, **EXPORTED))
    assert cups(shop) == (10, 3)
    assert layout.stock_figures == "for-sale"
    load("set", *products, layout=layout, occurred_at="now")
    assert cups(shop) == (10, 3)


@every_known_export
def test_orders_ask_if_a_known_export_came_first(shop, load, products, orders):
    load("set", *products, **EXPORTED)
    add, _ = answers_to("ordered_units", load, "orders", *orders)
    load("orders", *orders, **add)
    load("orders", *orders)
    assert cups(shop) == (10, 3)


@pytest.mark.parametrize("is_list_first", [False, True])
def test_shopify_order_that_is_undone_is_added_once(shop, load, is_list_first):
    if is_list_first:
        load("set", *SHOPIFY_PRODUCTS, **EXPORTED)
    report = load("orders", *SHOPIFY_ORDERS, ordered_units="add")
    shop.at(12.5)
    if not is_list_first:
        load("set", *SHOPIFY_PRODUCTS, **EXPORTED)
    shop.at(13).undo_import(report.import_id)
    load("orders", *SHOPIFY_ORDERS, ordered_units="add")
    assert cups(shop) == (10, 3)
    shop.at(14)
    load("orders", SHOPIFY_ORDERS[0], f"#1,paid,fulfilled,{PLACED},3,CUP")
    assert cups(shop) == (7, 0)


@pytest.mark.parametrize("is_list_first", [False, True])
@pytest.mark.parametrize(
    ("products", "orders"),
    [
        (SHOPIFY_PRODUCTS, AMAZON_ORDERS),
        (SHOPIFY_PRODUCTS, WOOCOMMERCE_ORDERS),
        (WOOCOMMERCE_PRODUCTS, SHOPIFY_ORDERS),
    ],
)
def test_known_export_gets_no_orders_of_another_system(shop, load, products, orders, is_list_first):
    if is_list_first:
        load("set", *products, **EXPORTED)
    load("orders", *orders)
    if not is_list_first:
        load("set", *products, **EXPORTED)
    assert cups(shop) == (7, 3)


CANCELLED = f"{SHOPIFY_ORDERS[0]},Cancelled at", f"{SHOPIFY_ORDERS[1]},{hour(13).isoformat()}"


@pytest.mark.parametrize("is_by_hand", [False, True])
def test_old_list_is_refused_after_its_order_was_cancelled(shop, load, is_by_hand):
    load("orders", *SHOPIFY_ORDERS)
    load("set", *SHOPIFY_PRODUCTS, **EXPORTED)
    shop.at(14)
    if is_by_hand:
        shop.release(*shop.list_reservations("waiting"))
    else:
        load("orders", *CANCELLED)
    with pytest.raises(InvalidRequest, match=r"'#1' .* export the products again"):
        load("set", *SHOPIFY_PRODUCTS, **EXPORTED)
    assert cups(shop) == (10, 0)


def test_list_is_booked_if_its_order_was_cancelled_before_the_export(shop, load):
    load("orders", *SHOPIFY_ORDERS)
    shop.at(14)
    load("orders", *CANCELLED)
    load("set", *SHOPIFY_PRODUCTS, occurred_at=hour(13.5))
    assert cups(shop) == (7, 0)


def test_old_list_is_booked_if_its_undone_order_waits_again(shop, load):
    shop.undo_import(load("orders", *SHOPIFY_ORDERS).import_id)
    load("orders", *SHOPIFY_ORDERS)
    load("set", *SHOPIFY_PRODUCTS, **EXPORTED)
    assert cups(shop) == (10, 3)


def test_known_export_gets_only_the_orders_of_its_source(shop, load):
    load("orders", *SHOPIFY_ORDERS, source="uk")
    load("orders", SHOPIFY_ORDERS[0], f"#8,paid,unfulfilled,{PLACED},1,CUP", source="de")
    assert {"source": "uk"} in answers_to("source", load, "set", *SHOPIFY_PRODUCTS, **EXPORTED)
    load("set", *SHOPIFY_PRODUCTS, source="uk", **EXPORTED)
    assert cups(shop) == (10, 4)


@pytest.mark.parametrize("rows", [ALL_STATES, ("SKU,Available,On hand", "CUP,7,10")])
def test_list_of_the_shelf_gets_nothing(shop, load, rows):
    load("orders", *SHOPIFY_ORDERS)
    assert load("set", *rows, **EXPORTED).layout.stock_figures is None
    assert cups(shop) == (10, 3)


def test_known_export_can_be_declared_to_show_the_shelf(shop, load):
    load("orders", *SHOPIFY_ORDERS)
    report = load("set", *SHOPIFY_PRODUCTS, stock_figures="shelf", **EXPORTED)
    load("set", *SHOPIFY_PRODUCTS, layout=saved(report), occurred_at="now")
    assert cups(shop) == (7, 3)


def test_detected_stock_figures_do_not_apply_to_a_counted_column(shop, load):
    rows = f"{WOOCOMMERCE_PRODUCTS[0]},Counted", f"{WOOCOMMERCE_PRODUCTS[1]},9"
    load("orders", *WOOCOMMERCE_ORDERS)
    layout = saved(load("set", *rows, columns={"Counted": ""}, **EXPORTED))
    load("set", *rows, layout=layout, columns={"Counted": "on_hand"}, occurred_at="now")
    assert cups(shop) == (9, 3)


def test_layout_without_stock_figures_still_shows_what_is_for_sale(shop, load):
    """Release 2.0 saved such layouts, and gave the figures this reference."""
    load("orders", *WOOCOMMERCE_ORDERS)
    layout = load("set", *WOOCOMMERCE_PRODUCTS, dry_run=True, **EXPORTED).layout
    guessed = {entry: value for entry, value in layout.guessed.items() if entry != "stock_figures"}
    layout = evolve(layout, stock_figures=None, guessed=guessed)
    load("set", *WOOCOMMERCE_PRODUCTS, layout=layout, **EXPORTED)
    assert cups(shop) == (10, 3)
    assert "woocommerce-stock" in [entry.reference for entry in shop.ledger()]


@pytest.mark.parametrize("orders", [OTHER_ORDERS, SHOPIFY_ORDERS])
@pytest.mark.parametrize(("choice", "on_hand"), [(0, 10), (1, 7)])
@pytest.mark.parametrize("heading", ["Available", "Available Qty", "Verfügbar"])
def test_heading_such_as_available_asks_once(shop, load, orders, choice, on_hand, heading):
    rows = f"SKU,{heading}", "CUP,7"
    load("orders", *orders)
    options = {"columns": {heading: "on_hand"}, **EXPORTED}
    answers = answers_to("stock_figures", load, "set", *rows, **options)
    report = load("set", *rows, **answers[choice], **options)
    assert cups(shop) == (on_hand, 3)
    load("set", rows[0], "CUP,6", layout=saved(report), occurred_at="now")
    assert cups(shop) == (on_hand - 1, 3)


def test_available_does_not_ask_if_orders_wait_only_for_other_items(shop, load):
    load("orders", *OTHER_ORDERS)
    report = load("set", "SKU,Available", "MUG,4", **AS_STOCK, **EXPORTED)
    assert shop.available("MUG") == 4
    assert report.layout.stock_figures is None


@pytest.mark.parametrize(("choice", "on_hand"), [(0, 10), (1, 7)])
def test_orders_ask_if_a_list_of_available_units_came_first(shop, load, choice, on_hand):
    load("set", *AVAILABLE, **AS_STOCK, **EXPORTED)
    answers = answers_to("ordered_units", load, "orders", *OTHER_ORDERS)
    load("orders", *OTHER_ORDERS, **answers[choice])
    assert cups(shop) == (on_hand, 3)


def test_orders_do_not_ask_after_a_list_that_is_declared_to_show_the_shelf(shop, load):
    load("set", *AVAILABLE, **AS_STOCK, stock_figures="shelf", **EXPORTED)
    load("orders", *OTHER_ORDERS)
    assert cups(shop) == (7, 3)


def test_heading_alone_does_not_replace_a_reference(shop, load):
    load("set", "SKU,Available,Reference", "CUP,7,January", **AS_STOCK, **EXPORTED)
    assert [entry.reference for entry in shop.ledger(sku="CUP")] == ["January"]


def test_orders_without_dates_ask_only_about_a_recent_list(shop, load):
    orders = "reference,sku,quantity,status", "1,CUP,3,unshipped"
    load("set", *AVAILABLE, **AS_STOCK, **EXPORTED)
    answers_to("ordered_units", load, "orders", *orders)
    shop.at(15 * 24)
    load("orders", *orders)
    assert cups(shop) == (7, 3)


def test_orders_read_only_the_lists_since_the_first_new_order(shop, load, monkeypatch):
    load("orders", *SHOPIFY_ORDERS)
    load("set", *SHOPIFY_PRODUCTS, occurred_at="now")
    shop.at(14)
    read = Mock(wraps=ordered_before_list.full_entries)
    monkeypatch.setattr(ordered_before_list, "full_entries", read)
    load("orders", *SHOPIFY_ORDERS, f"#2,paid,unfulfilled,{hour(13).isoformat()},1,CUP")
    read.assert_called_once_with([])
    assert cups(shop) == (10, 4)


@pytest.mark.parametrize("system", ["eBay", "Amazon"])
def test_list_that_cannot_show_owed_goods_asks_about_a_shortfall(shop, load, system):
    products, _ = KNOWN[system]
    shop.ship({"CUP": 3}, happened=True)
    _, keep = answers_to("shortfalls", load, "set", *products, occurred_at="now")
    load("set", *products, occurred_at="now", **keep)
    assert cups(shop) == (4, 0)


@pytest.mark.parametrize("products", [SHOPIFY_PRODUCTS, WOOCOMMERCE_PRODUCTS])
def test_list_that_lacks_owed_goods_replaces_a_shortfall(shop, load, products):
    shop.ship({"CUP": 3}, happened=True)
    load("set", *products, occurred_at="now")
    assert (shop.available("CUP"), shop.level("CUP").shortfall) == (7, 0)


def test_own_export_always_shows_the_shelf(shop, load, tmp_path):
    shop.receive({"CUP": 10})
    load("orders", *OTHER_ORDERS)
    path = tmp_path / "levels.csv"
    shop.export(path)
    shop.import_file(path, kind="set", stock_figures="for-sale")
    assert cups(shop) == (10, 3)


SALES = "Product title,Product variant title,Product variant SKU,Net items sold,Net sales"
SOLD = {"unnumbered_sales": True, "occurred_at": "now"}


def test_shopify_sales_report_is_a_known_export(shop, load):
    shop.receive({"CUP": 9})
    report = load("orders", SALES, "Cup,Default Title,CUP,3,20.5", "Cup,Big,CUP-L,0,0", **SOLD)
    assert "read as a Shopify sales report" in report.notes
    assert cups(shop) == (6, 0)


def test_shopify_sales_report_asks_only_about_its_lack_of_order_numbers(shop, load):
    answers = answers_to("missing_column", load, "orders", SALES, "Cup,,CUP,3,20.5")
    assert {"unnumbered_sales": True} in answers


def test_returns_in_shopify_sales_report_are_no_second_quantity(shop, load):
    shop.receive({"CUP": 9})
    load("orders", f"{SALES},Returns,Quantity returned", "Cup,,CUP,3,20.5,-10,-1", **SOLD)
    assert cups(shop) == (6, 0)


def test_shopify_sales_report_names_variants_as_the_products_do(shop, load):
    products = (
        "Handle,Title,Option1 Value,Option2 Value,Variant SKU,Variant Inventory Qty",
        "shirt,Shirt,S,Red,,5",
        "bag,Bag,Default Title,,,4",
    )
    load("set", *products, missing_skus="name", **EXPORTED)
    rows = "Shirt,S / Red,,2,20.5", "Bag,Default Title,,1,9.5"
    load("orders", SALES, *rows, missing_skus="name", **SOLD)
    assert (shop.available("Shirt - S / Red"), shop.available("Bag")) == (3, 3)


def test_list_is_not_searched_for_shops_if_no_order_names_one(shop, load):
    load("orders", *SHOPIFY_ORDERS)
    subtracted = SubtractedOrders(ImportOptions(), ANY_LIST)
    run_now(subtracted.load(backend_of(shop)))
    rows = iter([ImportRow(2, "CUP", "main", quantity=7)])
    subtracted.ask_about_shop(rows)
    assert subtracted.units_missing_from(next(rows)) == 3
