"""A shop's first stock list: its names, its column of stock, and its other numbers."""

import pytest
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, InventoryStore


@pytest.fixture
def shop(tmp_path):
    with InventoryStore() as store:
        yield TextImporter(store, tmp_path / "list.csv", kind="set")


@pytest.mark.parametrize("heading", ["Product", "Item", "Tuote"])
def test_doubt_suggests_names_which_a_list_of_items_adds_later(shop, heading):
    text = f"SKU,Range,{heading},Stock\nA1,Home ware,Blue mug,4\nA2,Home ware,Tea pot,7"
    without_rows = text.partition("\n")[0]
    layout = shop.run(without_rows, dry_run=True).layout
    (doubt,) = shop.run(text, layout=layout).doubts
    assert doubt.subject == heading
    assert shop.run(text).doubts == ()
    layout = shop.run(without_rows, "items", dry_run=True).layout
    assert "new import id" in shop.run(text, "items", layout=layout).doubts[0].text
    shop.run(text, "items", import_id="names", **doubt.answers[0].options)
    assert shop.store.get_item("A1").name == "Blue mug"
    assert shop.stock == {"A1": 4, "A2": 7}


@pytest.mark.parametrize(
    "text",
    [
        "Code,Cost,Price,In stock\nA,2,3,7",
        "Code,Qty,In stock\nA,7,7",
        "Code,In stock?,Stock\nA,1,7",
        '{"sku": "A", "in_stock": 7}',
    ],
)
def test_in_stock_is_read_only_without_another_quantity(shop, text):
    layout = shop.run(text).layout
    assert shop.run(text, layout=layout).applied == 1
    assert shop.stock == {"A": 7}


def test_in_stock_that_may_be_a_flag_is_offered_first_in_plain_words(shop):
    with pytest.raises(AnswerNeeded) as caught:
        shop.run("Code,Cost,In stock\nA,2,1\nB,3,0")
    (question,) = caught.value.questions
    assert question.answers[0].options == {"columns": {"In stock": "on_hand"}}
    assert "on_hand" not in question.text


@pytest.mark.parametrize("heading", ["Zeta", "Damaged"])
def test_other_numbers_share_one_question(shop, heading):
    text = f"SKU,Stock,Alpha,{heading}\nA,7,12,3\nB,9,40,2"
    with pytest.raises(AnswerNeeded, match=f"'Alpha', '{heading}'") as caught:
        shop.run(text)
    (question,) = caught.value.questions
    layout = shop.run(text, dry_run=True, **question.answers[-1].options).layout
    shop.run(text, layout=layout)
    assert shop.stock == {"A": 7, "B": 9}


@pytest.mark.parametrize(
    ("choice", "stock"),
    [(0, {"A@12": 7, "B@40": 9}), (1, {"A": 12, "B": 40}), (2, {"A": 7, "B": 9})],
)
def test_column_of_numbers_creates_no_location_unasked(shop, choice, stock):
    text = "SKU,Stock,Warehouse\nA,7,12\nB,9,40"
    (question,) = shop.run(text).questions
    assert shop.stock == {}
    layout = shop.run(text, dry_run=True, **question.answers[choice].options).layout
    shop.run(text, layout=layout)
    assert shop.stock == stock


def test_only_a_column_added_to_a_download_is_asked_about(shop):
    headings = "SKU,Name,Unit,On hand,Reserved,Backordered,Available,Reorder point,Location"
    row = "A,Mug,each,7,2,0,5,,main"
    assert shop.run(f"{headings}\n{row}").doubts == ()
    with pytest.raises(AnswerNeeded) as caught:
        shop.run(f"{headings},Zeta\n{row},6")
    assert [question.subject for question in caught.value.questions] == ["Zeta"]
