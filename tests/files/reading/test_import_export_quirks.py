"""The exports of known systems are read as those systems write them."""

import json

import pytest
from support.files.text_imports import TextImporter

from distinv import InvalidRequest, InventoryStore

pytestmark = pytest.mark.usefixtures("current_files")

LONG_NUMBER = 9400111899223197428490


@pytest.fixture
def shop(tmp_path):
    with InventoryStore() as store:
        for sku in "MUG", "CUP", "JAR":
            store.put_item(sku)
            store.receive({sku: 10})
        yield TextImporter(store, tmp_path / "file.txt")


def test_amazon_units_to_ship_wait_until_another_report_ships_them(shop):
    report = shop.load(
        "orders",
        "order-id\torder-item-id\tsku\tquantity-purchased\tquantity-shipped\tquantity-to-ship",
        "111-1\t1\tMUG\t3\t0\t3",
        "111-2\t2\tCUP\t2\t2\t0",
        "111-2\t3\tJAR\t4\t1\t3",
    )
    assert report.errors == ()
    assert shop.stock == {"MUG": 10, "CUP": 8, "JAR": 10}
    assert [shop.store.available(sku) for sku in ("MUG", "CUP", "JAR")] == [7, 8, 6]
    shop.load("orders", "amazon-order-id\torder-status\tsku\tquantity", "111-1\tShipped\tMUG\t3")
    assert shop.stock["MUG"] == shop.store.available("MUG") == 7


@pytest.mark.parametrize(
    ("cell", "name"),
    [('"Best" mug', '"Best" mug'), ('"Best mug', '"Best mug'), ('"""Best"" mug"', '"Best" mug')],
)
def test_amazon_cells_are_not_quoted_unless_a_spreadsheet_has_saved_them(shop, cell, name):
    headings = "item-name\tseller-sku\tquantity\tasin1\titem-note"
    shop.load("set", headings, f'{cell}\tA\t7\tB01\t5"', 'Cup 3"\tB\t3\tB02\t')
    assert shop.on_hand("A", "B") == [7, 3]
    assert shop.store.get_item("A").name == name


def test_ebay_sale_without_an_order_number_is_an_order_of_its_own(shop):
    shop.load(
        "orders",
        "Sales Record Number,Order Number,Item Number,Custom Label,Quantity",
        "146,12-146,11,MUG,1",
        "145,,12,CUP,2",
    )
    sold = {entry.sku: entry.reference for entry in shop.store.iter_ledger() if entry.delta < 0}
    assert sold == {"MUG": "12-146", "CUP": "145"}


def test_shopify_barcodes_lose_their_types_and_escapes(shop):
    shop.load(
        "items",
        "Handle,Title,Variant SKU,Variant Barcodes",
        r"cup,Cup,CUP,ean:4006381333931; upc:036000291452; INT\:9\;X",
    )
    assert set(shop.store.get_item("CUP").barcodes) == {"4006381333931", "036000291452", "INT:9;X"}


def test_json_integer_may_exceed_64_bits(shop):
    rows = [{"sku": "MUG", "quantity": 1, "tracking": "x" * 40_000} for _ in range(3)]
    rows.append({"sku": "CUP", "quantity": 2, "tracking": LONG_NUMBER})
    shop.run(json.dumps({"lines": rows}), "receive", columns={"tracking": ""})
    assert shop.on_hand("MUG", "CUP") == [13, 12]


@pytest.mark.parametrize(("end", "problem"), [(', "a": ', "cut off"), ("9" * 5_000 + "}]", "JSON")])
def test_json_with_a_long_integer_is_still_checked(shop, end, problem):
    with pytest.raises(InvalidRequest, match=problem):
        shop.run(f'[{{"sku": "MUG", "quantity": 1, "tracking": {LONG_NUMBER}{end}', "receive")
