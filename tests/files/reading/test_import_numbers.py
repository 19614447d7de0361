"""Quantities whose reading depends on the rest of the file or on the item."""

import pytest
from support.files.text_imports import TextImporter

from distinv import InventoryStore


@pytest.fixture
def store():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.put_item("FLOUR", unit="kg", scale=3)
        store.put_item("GOLD", unit="kg", scale=12)
        yield store


@pytest.fixture
def load(store, tmp_path):
    return TextImporter(store, tmp_path / "stock.csv", kind="set").run


@pytest.mark.parametrize(
    ("sku", "written", "stored"),
    [
        ("FLOUR", "0.30000000000000004", 300),
        ("FLOUR", "100000.29999999999", 100_000_300),
        ("FLOUR", "0.19999999999708962", 200),
        ("MUG", "2.9999999999999996", 3),
        ("MUG", "-1.13687E-13", 0),
        ("GOLD", "0.100000000001", 100_000_000_001),
        ("FLOUR", "0.3333333333333333", None),
        ("MUG", "3.0000001", None),
    ],
)
def test_only_floating_point_noise_is_dropped(store, load, sku, written, stored):
    report = load(f"sku,on_hand\n{sku},{written}\n")
    assert (None if report.errors else store.level(sku).on_hand) == stored


def test_lines_share_a_question_but_keep_their_own_cause(load):
    report = load("sku;on_hand\nMUG;1.000\nVASE;2.500\n")
    assert [(each.kind, each.subject) for each in report.questions] == [("decimal", "")]
    assert [each.code for each in report.errors] == ["invalid_quantity"] * 2
    assert report.errors[1].message.startswith("the quantity '2.500' could mean 2500")


@pytest.mark.parametrize("is_undone", [False, True])
def test_file_that_created_items_with_units_can_be_repeated(store, load, is_undone):
    text = 'Code,Stock,Unit\nDESK,12.00,Units\nCABLE,"1,250.00",m\n'
    first = load(text)
    if is_undone:
        store.undo_import(first.import_id)
    assert load(text).errors == ()
    assert (store.get_item("DESK").unit, store.get_item("CABLE").unit) == ("each", "m")
    assert store.level("CABLE").on_hand == 1250


@pytest.mark.parametrize("units", [("m", "kg"), ("m", "pcs"), ("pcs", "m")])
def test_new_item_cannot_have_two_units(load, units):
    report = load("sku,location,on_hand,unit\nROPE,main,1,{}\nROPE,van,2,{}\n".format(*units))
    assert report.outcome == "rejected"


@pytest.mark.parametrize(
    ("heading", "is_price"), [("Regal", False), ("Version", False), ("VK-Preis", True)]
)
def test_only_a_price_column_reveals_the_decimal_mark(load, heading, is_price):
    report = load(f"sku;{heading};on_hand\nMUG;12.03;1.000\n")
    assert [each.kind for each in report.questions] == ([] if is_price else ["decimal"])


def test_report_gives_the_meaning_of_each_heading(store, load):
    store.put_location("van")
    assert load("Code,van,main\nMUG,1,2\n").columns == {
        "Code": "sku",
        "van": "on_hand@van",
        "main": "on_hand@main",
    }
