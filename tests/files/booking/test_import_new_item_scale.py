"""A stock list can create items with decimals."""

import json
from decimal import Decimal

import pytest
from support.files.text_imports import TextImporter

from distinv import InventoryStore
from distinv.errors import InvalidRequest


@pytest.fixture
def store():
    with InventoryStore() as store:
        yield store


@pytest.fixture
def load(store, tmp_path):
    return TextImporter(store, tmp_path / "file.csv", kind="set").run


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "stock"),
    [
        ("Code,Stock,Unit\nA,1.5,kg\nB,2,kg\nC,3,pcs\n", ["1.500", "2.000", "3"]),
        ("Code;Stock\nA;1,5 kg\nB;0,0625 l\n", ["1.5000", "0.0625"]),
        ("Code,Stock,Unit\nA,1.5,pcs\n", ["1.500"]),
        ("sku,on_hand\nA,1.5\nB,2.00\nTotal,3.5\n", ["1.500", "2"]),
        ("Code,Stock,Lot\nA,1.5,x\nA,2,y\n", ["3.500"]),
    ],
)
def test_offered_new_item_scale_gives_the_stock_of_the_file(store, load, text, stock):
    [question] = load(text).questions
    assert not list(store.iter_items())
    for _ in range(2):
        assert not load(text, **question.answers[0].options).errors
        assert stock == [
            str(Decimal(store.level(item.sku).on_hand).scaleb(-item.scale))
            for item in store.iter_items()
        ]


def test_new_item_scale_applies_to_totals_and_reorder_points(store, load, tmp_path):
    text = "sku,on_hand,unit,reorder_point\nA,1.5,kg,2\n"
    report = load(text, new_item_scale=2, in_units=True)
    assert report.totals == {"main": {"kg": Decimal("1.5")}}
    store.export(tmp_path / "items.jsonl", what="items")
    assert json.loads((tmp_path / "items.jsonl").read_text())["reorder_point"] == 2.0


def test_new_item_scale_leaves_existing_items_alone(store, load):
    store.put_item("A", unit="kg")
    [error] = load("sku,on_hand\nA,1.5\n", new_item_scale=3).errors
    assert "does not allow decimals" in error.message


@pytest.mark.parametrize(("kind", "role"), [("receive", "quantity"), ("items", "reorder_point")])
def test_fraction_gets_no_advice_to_change_a_missing_item(load, kind, role):
    [error] = load(f"sku,{role}\nA,1.5\n", kind).errors
    assert "change the item" not in error.message


@pytest.mark.parametrize("scale", [-1, 99, True, "3"])
def test_invalid_new_item_scale_is_rejected(load, scale):
    with pytest.raises(InvalidRequest, match="new_item_scale must be"):
        load("sku,on_hand\nA,1.5\n", new_item_scale=scale)


def test_sum_with_a_fraction_does_not_become_an_item(load):
    [error] = load("Code,Stock\nA1,1.5\nB1,2\nEverything,3.5\n", new_item_scale=3).errors
    assert "has the sum of the other lines" in error.message
