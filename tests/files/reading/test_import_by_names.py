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
