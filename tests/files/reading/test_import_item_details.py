"""Ignored columns that tell variants apart, or that hold barcodes."""

import json

import pytest
from support.files.text_imports import TextImporter

from distinv import InventoryStore, Layout

SIZES = "SKU,Name,Size,Stock\nA,Cap,S,1\nB,Cap,M,2\n"
SHOPIFY = """\
Handle,Title,Option1 Name,Option1 Value,Option2 Value,Variant SKU,Variant Inventory Qty
cap,Cap,Size,S,Red,A,1
cap,,,S,Blue,B,2
cap,,,M,Red,C,3
cap,,,,,,
mug,Mug,Title,Default Title,,D,4
"""
SQUARE = """\
Token,Item Name,Variation Name,SKU,Option Value 1,Current Quantity main
x,Tea,Regular,A,,1
y,Tea,Large,B,Large,2
"""
OBJECTS = [{"sku": f"A{size}", "name": "Boot", "size": size, "stock": 1} for size in (41, 42)]
EAN = "4012345678901"
UPC = "036000291452"


@pytest.fixture
def shop(tmp_path):
    with InventoryStore() as store:
        yield TextImporter(store, tmp_path / "list.csv", kind="set")


def names(shop):
    return [item.name for item in shop.store.iter_items()]


def likely_details(report):
    """Return the answers that give new items their names and barcodes."""
    doubts = [doubt for doubt in report.doubts if doubt.kind in ("unused_names", "unused_barcodes")]
    return [doubt.answers[0] for doubt in doubts]


def run_with_offers(shop, text, kind="set"):
    options = {}
    for answer in likely_details(shop.run(text, kind, dry_run=True)):
        options = answer.added_to(options)
    return shop.run(text, kind, **options)


def with_codes(heading, first=EAN, second=UPC):
    return f"SKU,Name,{heading},Stock\nA,Cap,{first},1\nB,Mug,{second},2\n"


@pytest.mark.parametrize("kind", ["set", "items"])
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (SHOPIFY, ["Cap - S / Red", "Cap - S / Blue", "Cap - M / Red", "Mug"]),
        (SQUARE, ["Tea", "Tea - Large"]),
        (json.dumps(OBJECTS), ["Boot - 41", "Boot - 42"]),
        (SIZES.replace("Size", "Koko"), ["Cap - S", "Cap - M"]),
        ("SKU,Name,Shoe size,Stock\nA,Boot,41,1\nB,Boot,42,1", ["Boot - 41", "Boot - 42"]),
        ("SKU,Name,Pointure,Stock\nA,Boot,41,1\nB,Boot,42,1", ["Boot - 41", "Boot - 42"]),
        ("SKU,Name,Length,Stock\nA,Rope,2 m,1\nB,Rope,5m,1", ["Rope - 2 m", "Rope - 5m"]),
        (SQUARE.replace("Regular", "8").replace("Large", "9"), ["Tea - 8", "Tea - 9"]),
    ],
)
def test_suggested_name_parts_tell_variants_apart(shop, kind, text, expected):
    report = run_with_offers(shop, text, kind)
    assert names(shop) == expected
    assert not likely_details(report)


def test_unattended_import_keeps_shared_names_and_doubts_until_answered(shop):
    report = shop.run(SHOPIFY, dry_run=True)
    assert shop.run(SHOPIFY, dry_run=True, **report.doubts[0].answers[-1].options).doubts == ()
    assert shop.run(SHOPIFY, layout=report.layout).doubts == report.doubts
    assert names(shop) == ["Cap", "Cap", "Cap", "Mug"]
    assert shop.run(SHOPIFY).doubts == ()


def test_saved_layout_keeps_its_name_parts_and_gains_another(shop):
    layout = shop.run(SHOPIFY, dry_run=True, columns={"Option1 Value": "name_part"}).layout
    layout = Layout.from_toml(layout.to_toml())
    (doubt,) = shop.run(SHOPIFY, dry_run=True, layout=layout).doubts
    shop.run(SHOPIFY, layout=layout, **doubt.answers[0].options)
    assert names(shop)[0] == "Cap - S / Red"


@pytest.mark.parametrize("heading", ["Supplier", "Shelf", "Category", "Price", "Counted by"])
def test_unrelated_column_is_not_added_to_names(shop, heading):
    run_with_offers(shop, SIZES.replace("Size", heading))
    assert names(shop) == ["Cap", "Cap"]


def test_name_part_neither_replaces_a_name_nor_invalidates_it(shop):
    shop.store.put_item("A", name="Cap")
    text = f"SKU,Name,Size\nA,,S\nB,{'x' * 255},M\nC,Hat,#REF!"
    shop.run(text, "items", columns={"Size": "name_part"})
    assert names(shop) == ["Cap", "x" * 250 + "… - M", "Hat"]


def test_lines_of_one_lot_with_different_name_parts_are_not_added_up(shop):
    text = "SKU,Name,Lot,Size,Stock\nA,Cap,L1,S,1\nA,Cap,L1,M,2"
    report = shop.run(text, columns={"Size": "name_part", "Lot": "lot"})
    assert [question.kind for question in report.questions] == ["repeated_level"]


@pytest.mark.slow
def test_variants_and_barcodes_are_found_at_the_end_of_a_long_list(shop):
    plain = "".join(f"P{number},Part {number},,,1\n" for number in range(1_200))
    run_with_offers(shop, f"SKU,Name,Size,Scan,Stock\n{plain}A,Cap,S,{EAN},1\nB,Cap,M,{UPC},1")
    item = shop.store.get_item("A")
    assert (item.name, item.barcodes) == ("Cap - S", (EAN,))


@pytest.mark.parametrize("kind", ["set", "items"])
@pytest.mark.parametrize("heading", ["Barcode No.", "Viivakoodi", "Supplier ref", "Unit EAN", ""])
def test_valid_barcodes_are_offered_under_any_heading(shop, kind, heading):
    assert run_with_offers(shop, with_codes(heading), kind).doubts == ()
    assert shop.store.get_item("B").barcodes == (UPC,)


def test_saved_layout_reads_barcodes_without_a_heading(shop):
    text = with_codes("")
    layout = run_with_offers(shop, text).layout
    shop.run(text.replace("B,", "C,"), layout=layout)
    assert shop.store.get_item("C").barcodes == (UPC,)


def test_short_barcodes_are_not_taken_for_quantities(shop):
    assert run_with_offers(shop, with_codes("Zeta", "96385074", "40170725")).doubts == ()
    assert shop.store.get_item("A").barcodes == ("96385074",)


@pytest.mark.parametrize("heading", ["Case barcode", "OuterEAN", "EAN Umkarton", "Pack UPC", "Box"])
def test_barcodes_of_packs_are_only_doubted(shop, heading):
    (doubt,) = run_with_offers(shop, with_codes(heading)).doubts
    assert doubt.answers[0].options == {"columns": {heading: "barcode"}}
    assert shop.store.get_item("A").barcodes == ()


@pytest.mark.parametrize("kind", ["set", "items"])
def test_barcodes_are_only_doubted_if_an_item_exists(shop, kind):
    shop.store.put_item("A", barcodes=["own"])
    report = run_with_offers(shop, with_codes("Scan"), kind)
    assert [doubt.kind for doubt in report.doubts] == ["possible_barcodes"]
    assert shop.store.get_item("A").barcodes == ("own",)
    assert shop.run(with_codes("Scan"), kind, **report.doubts[0].answers[-1].options).doubts == ()


@pytest.mark.parametrize(
    "text",
    [
        with_codes("Scan", EAN, "4012345678902"),
        with_codes("Remarks", EAN, "ask Ann"),
        with_codes("Supplier GLN", EAN, EAN),
        f"SKU,Scan,Stock\n{EAN},{EAN},1",
        f"SKU,Barcode,Scan,Stock\nA,{UPC},{EAN},1",
    ],
)
def test_other_numbers_get_no_doubt_about_barcodes(shop, text):
    assert not [doubt for doubt in shop.run(text).doubts if "barcodes" in doubt.kind]
