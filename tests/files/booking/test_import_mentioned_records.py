"""The reference of an open record, in a title or in a column that the import does not read."""

import json

import pytest
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, InventoryStore

NOTE = "Delivery note,Your order,SKU,Qty\nDN-9,PO-7,MUG,20\n"
CONFIRMATION = "Order confirmation 88123\nYour order: PO-7\n\nSKU,Qty\nMUG,50\n"


@pytest.fixture
def files(tmp_path):
    with InventoryStore() as shop:
        shop.put_item("MUG")
        shop.put_location("north")
        for reference in "PO-7", "1007", "spring":
            shop.expect({"MUG": 50}, reference=reference, location="north")
        yield TextImporter(shop, tmp_path / "file.csv")


def answers(files, text, kind="receive", **options):
    with pytest.raises(AnswerNeeded) as asked:
        files.run(text, kind, **options)
    (question,) = asked.value.questions
    assert question.kind == "mentioned_record"
    return [answer.options for answer in question.answers]


@pytest.mark.parametrize(
    ("text", "reference"),
    [
        (NOTE, "PO-7"),
        (NOTE.replace("PO-7", "po-7"), "PO-7"),
        ("SKU,Qty,Zorp\nMUG,20,first part of PO-7\n", "PO-7"),
        ("SKU,Qty,\nMUG,20,PO-7\n", "PO-7"),
        ("SKU,Qty,Zorp\nMUG,20,spring\n", "spring"),
        ("Delivery for PO-7\n\nSKU,Qty\nMUG,20\n", "PO-7"),
        ("Your order no.,1007\n\nSKU,Qty\nMUG,20\n", "1007"),
        (NOTE.replace("PO-7", "1007"), "1007"),
        ("Transfer,SKU,Qty\n1007,MUG,20\n", "1007"),
        ("SKU,Qty,Remarks\nMUG,20,PO-7\n", "PO-7"),
        ("SKU,Qty,Remarks\nMUG,20,first part of PO-7\n", "PO-7"),
        ("SKU,Qty\nMUG,20\nYour order: PO-7,\n", "PO-7"),
        ("Delivery note,SKU,Qty\nDN-9,MUG,20\nYour order: 1007,,\n", "1007"),
    ],
)
def test_first_answer_receives_the_goods_against_the_record(files, text, reference):
    files.run(text, "receive", **answers(files, text)[0])
    assert files.stock == {"MUG@north": 20}
    assert files.store.get_incoming(reference).lines[0].outstanding == 30


def test_key_of_a_json_file_is_searched(files):
    text = '[{"sku": "MUG", "quantity": 20, "your_order": "PO-7"}]'
    assert answers(files, text, format="json")[0] == {"columns": {"your_order": "against"}}


@pytest.mark.parametrize(
    "text",
    [
        NOTE.replace("PO-7", "PO-71"),
        NOTE.replace("PO-7", "PO-7/2"),
        "Delivery note 1007\n\nSKU,Qty\nMUG,20\n",
        "SKU,Qty,Order price\nMUG,20,1007\n",
        "SKU,Qty,Customer no.\nMUG,20,1007\n",
        "SKU,Qty,Zorp\nMUG,20,new spring colors\n",
    ],
)
def test_other_numbers_and_words_raise_no_question(files, text):
    assert files.run(text, "receive").applied == 1


@pytest.mark.parametrize("kind", ["receive", "expect"])
@pytest.mark.parametrize("reference", ["PO-7", "1007"])
def test_key_around_a_json_list_is_searched(files, kind, reference):
    lines = [{"sku": "MUG", "quantity": 20}]
    text = json.dumps({"reference": "88123", "your_order": reference, "lines": lines})
    assert answers(files, text, kind, format="json")[0] == {"against": reference}
    options = {"format": "json", "dry_run": True}
    layout = files.run(text, kind, against="none", **options).layout
    assert answers(files, text, kind, layout=layout)[0] == {"against": reference}
    for label in "your_order", "your_order (outer)":
        files.run(text, kind, columns={label: ""}, **options)


def test_item_without_a_quantity_is_no_footer(files):
    assert files.run(NOTE + "DN-9,PO-7,CUP,\n", "receive", columns={"Your order": ""}).applied == 1


def test_finished_record_raises_no_question(files):
    files.store.close_incoming("PO-7")
    assert files.run(NOTE, "receive").applied == 1


def test_ignored_column_stays_ignored_in_later_files(files):
    layout = files.run(NOTE, "receive", **answers(files, NOTE)[-1]).layout
    files.run(NOTE.replace("DN-9", "DN-10").replace("20", "3"), "receive", layout=layout)
    assert files.stock == {"MUG": 23}


def test_column_that_a_layout_ignores_by_a_guess_is_searched(files):
    layout = files.run(NOTE.replace("PO-7", "X-1"), "receive", dry_run=True).layout
    files.run(NOTE, "receive", layout=layout, **answers(files, NOTE, layout=layout)[0])
    assert files.stock == {"MUG@north": 20}


def test_booked_file_is_recognized_without_a_question(files):
    files.run(NOTE, "receive", against="none")
    assert files.run(NOTE, "receive").replayed == 1


def test_automatic_match_asks_only_about_a_record_that_it_would_not_take(files):
    files.store.expect({"MUG": 20}, reference="PO-8")
    assert answers(files, NOTE, against="auto")
    report = files.run(NOTE.replace("PO-7", "PO-8"), "receive", against="auto")
    assert [record.reference for record in report.incoming] == ["PO-8"]


def test_short_shipment_leaves_the_rest_in_transit(files):
    files.store.receive({"MUG": 20})
    files.store.dispatch({"MUG": 12}, "main", "north", reference="T-3")
    text = "Transfer,SKU,Qty\nT-3,MUG,11\n"
    files.run(text, "receive", **answers(files, text)[0])
    assert files.store.level("MUG").on_hand == 8
    assert files.store.level("MUG", "north").on_hand == 11


@pytest.mark.parametrize("text", [CONFIRMATION, "Document,Your ref,SKU,Qty\n88123,PO-7,MUG,50\n"])
def test_confirmation_is_a_second_order_only_if_the_user_says_so(files, text):
    same, other = answers(files, text, "expect")
    assert files.run(text, "expect", **same).replayed == 1
    assert len(files.store.list_incoming()) == 3
    files.run(text, "expect", **other)
    assert files.store.get_incoming("88123").state == "open"
    assert files.run(text, "expect").replayed == 1
