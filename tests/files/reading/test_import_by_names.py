"""Names identify the items in every kind of import, and new items get their names."""

import pytest
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, InventoryStore

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

BY_NAME = {"missing_skus": "name"}
WIX = """\
handleId,fieldType,name,sku,inventory,productOptionDescription1,productOptionDescription2
p1,Product,Cap,,0,S;M,Red
p1,Variant,,,4,S,Red
p1,Variant,,,5,M,Red
p2,Product,Mug,,7,Blue;Green,
"""
STOCK = {"Cap - S / Red": 4, "Cap - M / Red": 5, "Mug": 7}
UNNAMED = "SKU,Tuote,Stock\nA,Red cap,1\nB,Blue mug,2"


@pytest.fixture
def shop(tmp_path):
    with InventoryStore() as store:
        yield TextImporter(store, tmp_path / "file.csv")


def answers_to(shop, text, kind, **options):
    try:
        questions = shop.run(text, kind, dry_run=True, **options).questions
    except AnswerNeeded as error:
        questions = error.questions
    return [answer.options for answer in questions[0].answers]


def names(shop):
    return [item.name for item in shop.store.iter_items()]


def test_wix_variants_are_named_after_their_product(shop):
    shop.run(WIX, "set", **BY_NAME)
    assert shop.stock == STOCK


@pytest.mark.parametrize(
    "text",
    [
        "SKU,Product,Variant,Qty\n,Cap,S / Red,2\n,Mug,Default Title,1",
        "SKU,Product name,Size,Colour,Qty\n,Cap,S,Red,2\n,Mug,,,1",
        "SKU,Description,Qty\n,Cap - S / Red,2\n,Mug,1",
        "Product,Variant,Qty\nCap,S / Red,2\nMug,-,1",
    ],
)
@pytest.mark.parametrize(
    ("kind", "caps", "mugs"),
    [("receive", 6, 8), ("adjust", 6, 8), ("set", 2, 1), ("count", 2, 1), ("orders", 2, 6)],
)
def test_names_find_their_items_in_every_kind_of_import(shop, text, kind, caps, mugs):
    shop.run(WIX, "set", **BY_NAME)
    options = {"unnumbered_sales": True} if kind == "orders" else {}
    if kind == "count":
        options["count"] = shop.store.open_count()
    (by_name,) = [way for way in answers_to(shop, text, kind, **options) if "name" in way.values()]
    layout = shop.run(text, kind, dry_run=True, **options, **by_name).layout
    assert shop.run(text, kind, layout=layout, **options).errors == ()
    if kind == "count":
        shop.store.apply_count(options["count"])
    assert shop.stock == STOCK | {"Cap - S / Red": caps, "Mug": mugs}


@pytest.mark.parametrize("line", [",Cap,XL,1", ",Hat,,1"])
def test_delivery_of_an_unknown_name_or_variant_is_rejected(shop, line):
    shop.run(WIX, "set", **BY_NAME)
    (error,) = shop.run(f"SKU,Name,Size,Qty\n{line}", "receive", **BY_NAME).errors
    assert "no item has the name" in error.message
    assert shop.stock == STOCK


@pytest.mark.parametrize(("kind", "mugs"), [("set", 2), ("receive", 9)])
@pytest.mark.parametrize("sku", ["", "MUG-1"])
def test_item_without_variants_is_found_despite_a_column_of_colors(shop, kind, mugs, sku):
    shop.run("SKU,Name,Qty\n,Mug,7", "set", **BY_NAME)
    shop.run(f"SKU,Name,Color,Qty\n{sku},Mug,Blue,2", kind, **BY_NAME)
    assert shop.stock == {"Mug": mugs}


def test_list_adds_a_variant_beside_its_plain_product(shop):
    shop.run("SKU,Name,Qty\n,Tea,7", "set", **BY_NAME)
    shop.run("SKU,Name,Size,Qty\n,Tea,,6\n,Tea,Large,2", "set", **BY_NAME)
    assert shop.stock == {"Tea": 6, "Tea - Large": 2}


@pytest.mark.parametrize("kind", ["set", "items"])
@pytest.mark.parametrize("variant", ["Variant", "Koko"])
def test_first_list_without_a_sku_column_names_its_items(shop, kind, variant):
    roles = {"Product": "sku"} | ({"Koko": "variant"} if variant == "Koko" else {})
    text = f"Product,{variant},Qty\nCap,Very small,2\nCap,Very large,3"
    assert shop.run(text, kind, columns=roles, **BY_NAME).doubts == ()
    assert names(shop) == ["Cap - Very large", "Cap - Very small"]


def test_names_are_read_from_a_column_without_a_heading(shop):
    shop.run("SKU,,Qty\n,Mug,7", "set", columns={"column 2": "name"}, **BY_NAME)
    assert shop.stock == {"Mug": 7}


def test_skus_under_the_heading_item_are_no_names(shop):
    shop.run("Item,Size,Qty\nA,S,2", "set", **BY_NAME)
    assert shop.stock == {"A": 2}


@pytest.mark.parametrize("heading", ["nombre del producto", "Nom de l'article", "Nome do produto"])
def test_names_are_read_under_a_foreign_heading(shop, heading):
    shop.run(UNNAMED.replace("Tuote", heading), "set")
    assert names(shop) == ["Red cap", "Blue mug"]


@pytest.mark.parametrize("kind", ["set", "items"])
@pytest.mark.parametrize("heading", ["Tuote", "Nombre comercial"])
def test_ignored_text_is_asked_about_before_items_are_created_without_names(shop, kind, heading):
    text = UNNAMED.replace("Tuote", heading)
    with pytest.raises(AnswerNeeded) as asked:
        shop.run(text, kind)
    assert names(shop) == []
    shop.run(text, kind, **asked.value.questions[0].answers[0].options)
    assert names(shop) == ["Red cap", "Blue mug"]


@pytest.mark.parametrize("kind", ["set", "items"])
def test_first_answer_about_ignored_names_adds_their_variants(shop, kind):
    text = "SKU,Product,Size,Stock\nA,Cap,S,1\nB,Cap,M,2"
    shop.run(text, kind, **answers_to(shop, text, kind)[0])
    assert names(shop) == ["Cap - S", "Cap - M"]


def test_ignored_names_are_asked_about_only_once(shop):
    layout = shop.run(UNNAMED, "set", **answers_to(shop, UNNAMED, "set")[-1]).layout
    assert shop.run(UNNAMED.replace("B,", "C,"), "set", layout=layout).doubts == ()
    assert shop.stock == {"A": 1, "B": 2, "C": 2}
    assert names(shop) == ["", "", ""]


def test_saved_layout_only_warns_of_ignored_names(shop):
    shop.store.put_item("A")
    shop.store.put_item("B")
    layout = shop.run(UNNAMED, "set").layout
    report = shop.run(UNNAMED.replace("B,", "C,"), "set", layout=layout)
    assert [doubt.kind for doubt in report.doubts] == ["unused_names"]
    assert shop.stock["C"] == 2


SHIRTS = "Item name,Size,Color,Stock\nShirt,S,Red,10\nShirt,M,Red,10\nShirt,M,Blue,10\nMug,,,10"
SMALL, MEDIUM, BLUE = "Shirt - S / Red", "Shirt - M / Red", "Shirt - M / Blue"


def load_by_names(shop, text):
    assert shop.run(text, "set", columns={"Item name": "sku"}, **BY_NAME).errors == ()


@pytest.mark.parametrize(
    "text",
    [
        "Item,Size,Color,Qty\nShirt,S,Red,1\nShirt,M,Red,2",
        "Item,Color,Size,Qty\nSHIRT,red,s,1\nshirt,Red,M,2",
        "SKU,Product,Size,Color,Qty\nSH,Shirt,S,Red,1\nSH,Shirt,M,Red,2",
        "SKU,Description,Qty\nSH,Shirt - S / Red,1\nSH,Shirt - M / Red,2",
    ],
)
@pytest.mark.parametrize(
    ("kind", "small", "medium"),
    [("receive", 11, 12), ("adjust", 11, 12), ("set", 1, 2), ("count", 1, 2), ("orders", 9, 8)],
)
def test_variants_that_share_a_code_each_find_their_item(shop, text, kind, small, medium):
    load_by_names(shop, SHIRTS)
    options = {"unnumbered_sales": True} if kind == "orders" else {}
    if kind == "count":
        options["count"] = shop.store.open_count()
    assert shop.run(text, kind, **options).errors == ()
    if kind == "count":
        shop.store.apply_count(options["count"])
    assert shop.stock == {SMALL: small, MEDIUM: medium, BLUE: 10, "Mug": 10}
    assert not any("new_sku" in item.attributes for item in shop.store.iter_items())


def test_purchase_order_finds_each_variant(shop):
    load_by_names(shop, SHIRTS)
    text = "PO number,Item,Size,Color,Qty\nPO-1,Shirt,S,Red,1\nPO-1,Shirt,M,Red,2"
    assert shop.run(text, "expect", columns={"PO number": "reference"}).errors == ()
    assert [level.incoming for level in shop.store.levels([SMALL, MEDIUM, BLUE])] == [1, 2, 0]


def test_names_match_whatever_their_case_and_the_order_of_their_columns(shop):
    load_by_names(shop, SHIRTS)
    shop.run("SKU,Name,Color,Size,Qty\n,shirt,BLUE,m,1\n,MUG,,,2", "receive", **BY_NAME)
    assert shop.stock == {SMALL: 10, MEDIUM: 10, BLUE: 11, "Mug": 12}


@pytest.mark.parametrize("line", ["Shirt,XL,Red,1", "Shirt,M,,1", "Shirt,,,1"])
def test_unknown_variant_is_not_booked_on_another(shop, line):
    load_by_names(shop, SHIRTS)
    text = f"Item,Size,Color,Qty\nShirt,S,Red,1\n{line}"
    assert [error.line for error in shop.run(text, "receive", on_error="skip").errors] == [3]
    assert shop.stock == {SMALL: 11, MEDIUM: 10, BLUE: 10, "Mug": 10}


def test_list_creates_a_further_variant_under_its_full_name(shop):
    load_by_names(shop, SHIRTS)
    assert shop.run("Item,Size,Color,Stock\nShirt,XL,Red,3", "set").errors == ()
    assert shop.store.get_item("Shirt - XL / Red").name == "Shirt - XL / Red"


def test_variant_is_not_booked_on_its_plain_product(shop):
    load_by_names(shop, "Item name,Size,Stock\nTea,,1\nTea,Large,1")
    text = "Item,Size,Qty\nTea,,1\nTea,Large,2\nTea,Small,4"
    assert [error.line for error in shop.run(text, "receive", on_error="skip").errors] == [4]
    assert shop.stock == {"Tea": 2, "Tea - Large": 3}


def test_exact_name_wins_and_several_similar_ones_are_rejected(shop):
    shop.store.put_item("A", name="Cap - S")
    shop.store.put_item("B", name="CAP - S")
    report = shop.run("Item,Size,Qty\nCAP,S,1\ncap,s,2", "receive", on_error="skip")
    assert "several products" in report.errors[0].message
    assert shop.stock == {"B": 1}


def test_two_numeric_sizes_are_never_swapped(shop):
    load_by_names(shop, "Item name,Option 1,Option 2,Stock\nJeans,34,32,1")
    assert shop.run("Item,Option 1,Option 2,Qty\nJeans,32,34,1", "receive").errors


@pytest.mark.parametrize("heading", ["Item", "SKU"])
def test_delivery_finds_the_skus_that_the_role_variant_has_made(shop, heading):
    text = f"{heading},Variant,Stock\nShirt,S,3\nShirt,M,4\nMug,,2"
    shop.run(text, "set", columns={"Variant": "variant"})
    assert shop.run(text, "receive", columns={"Stock": "quantity"}).errors == ()
    assert shop.stock == {"Shirt-S": 6, "Shirt-M": 8, "Mug": 4}


def test_sku_wins_over_the_variant_beside_it(shop):
    shop.run("SKU,Name,Stock\nMUG,Mug - White,0\nMUG-Blue,Mug - Blue,0", "set")
    shop.run("SKU,Color,Qty\nMUG,Blue,1", "receive")
    shop.run("Item,Size,Qty\nMUG,350 ml,2", "adjust")
    assert shop.stock == {"MUG": 3}


@pytest.mark.parametrize(
    "text",
    ["reference,sku,name,quantity\n8,,Mug,1", "reference,name,sku,quantity\n8,Mug,,1"],
)
def test_orders_name_their_goods_under_a_plain_name(shop, text):
    load_by_names(shop, SHIRTS)
    assert shop.run(text, "orders", **BY_NAME).errors == ()
    assert shop.stock["Mug"] == 9


def test_report_says_that_the_variant_columns_find_the_item(shop):
    load_by_names(shop, SHIRTS)
    report = shop.run("Item,Size,Color,Qty\nShirt,S,Red,1", "receive")
    assert report.column_uses["Size"] == report.column_uses["Color"] == "item"


def test_own_sku_wins_over_a_longer_one_that_ends_in_the_size(shop):
    shop.store.put_item("1001", name="Olive oil")
    shop.store.put_item("1001-6", name="Olive oil, case of 6")
    shop.run("Item,Description,Size,Qty\n1001,Olive oil,6,12", "receive")
    assert shop.stock == {"1001": 12}


@pytest.mark.parametrize("sizes", [("S", "M", "XL"), ("38", "40", "42")])
def test_code_from_a_list_with_one_size_does_not_take_the_other_sizes(shop, sizes):
    first, second, unknown = sizes
    load_by_names(shop, f"Item name,Size,Stock\nShirt,{first},0\nShirt,{second},0")
    shop.run(f"SKU,Name,Size,Stock\nSUP,Shirt,{first},0", "set")
    text = f"SKU,Name,Size,Qty\nSUP,Shirt,{first},1\nSUP,Shirt,{second},2\nSUP,Shirt,{unknown},4"
    assert [error.line for error in shop.run(text, "receive", on_error="skip").errors] == [4]
    assert shop.run(f"SKU,Size,Qty\nSUP,{unknown},8", "adjust").errors
    assert shop.stock == {f"Shirt - {first}": 1, f"Shirt - {second}": 2}


@pytest.mark.parametrize(("code", "cells"), [("TS-S", "Small,"), ("4711", "s,Red"), ("4711", ",")])
def test_added_sku_finds_its_variant_beside_other_spellings(shop, code, cells):
    load_by_names(shop, "Item name,Size,Stock\nShirt,S,0\nShirt,M,0")
    shop.run(f"SKU,Name,Size,Stock\n{code},Shirt,S,0", "set")
    shop.run(f"SKU,Name,Size,Color,Qty\n{code},Shirt,{cells},1", "receive")
    assert shop.stock == {"Shirt - S": 1}


@pytest.mark.parametrize("heading", ["Item", "SKU"])
def test_list_with_only_a_new_size_creates_that_variant(shop, heading):
    shop.run("Item,Size,Stock\nHoodie,S,3", "set", columns={"Size": "variant"})
    report = shop.run(f"{heading},Size,Stock\nHoodie,L,9", "set")
    assert shop.stock == {"Hoodie-S": 3, "Hoodie-L": 9}
    assert report.unused_columns == ()


def test_another_product_with_a_longer_sku_is_no_variant(shop):
    shop.store.put_item("CABLE-TIE", name="Cable tie")
    shop.run("SKU,Color,Stock\nCABLE,Red,9", "set")
    assert shop.stock == {"CABLE": 9}
