"""Every question has an answer that leads on, or says what to change in the file."""

import re

import pytest
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, InventoryStore

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

ADVICE = re.compile(r"(;|, so) (add|correct|enter|fill it in|write)\b")
DEPTH = 3
FILES = [
    "SKU,Price Street\nA,3\nB,4",
    "SKU,Price\nA,3\nB,4",
    "SKU,Name\nA,Cap\nB,Mug",
    "Qty\n3\n4",
    "Cap\nMug",
    "A,3\nB,4",
    "SKU,Qty\nA,\nB,",
    "SKU,Qty\n,3\n,4",
    "SKU,Qty\nA,3\nA,4",
    "SKU,Qty\nA,-3\nB,4",
    "SKU,Qty,Quantity\nA,3,4\nB,5,6",
    "SKU,Qty,Anna,Bert\nA,3,4,2\nB,5,6,5",
    "SKU,Qty,Tracked\nA,3,no\nB,4,no",
    "SKU,Qty,Status\nA,3,cancelled\nB,4,odd",
    "SKU,Qty,Location\nA,3,7\nB,4,8",
    "SKU,Qty,Store\nA,3,Leeds\nB,4,Leeds",
    "SKU,Qty,Date\nA,3,01/02/2024\nB,4,01/02/2024",
    "SKU,Qty,Unit\nA,3,box\nB,1.500,kg",
    "SKU,Qty,Label\nC,3,Red cap\nD,4,Blue mug",
    "SKU,North,South\nA,3,4\nB,5,6",
    "SKU,Name,Qty\n,Cap,3\n,Mug,4",
    "SKU,Name,Variant,Qty\n,Cap,S,3\n,Cap,M,4",
    "SKU,Name,Koko,Qty\n,Cap,S,3\n,Cap,M,4",
    "Product,Variant,Qty\nCap,S,3\nCap,M,4",
    "Order,SKU,Qty,Status\n1,A,3,odd\n2,B,4,odd",
    "Order,SKU,Qty\n1,A,3\n1,A,3",
    "Warehouse: Leeds\nSKU\nA\nA",
    "SKU,Qty\nWarehouse: Leeds,\nA,3",
    "handleId,fieldType,name,sku,inventory\np,Product,Cap,A,InStock",
    '[{"sku": "A", "levels": [{"qty": 3}]}]',
    '[{"sku": "A", "price": 3}]',
]


@pytest.fixture
def shop(tmp_path):
    with InventoryStore() as store:
        store.put_item("A", name="Apron")
        store.put_item("B", name="Bowl")
        store.receive({"A": 50, "B": 50})
        yield TextImporter(store, tmp_path / "file.csv")


def questions_about(shop, text, options):
    try:
        return shop.run(text, dry_run=True, **options).questions
    except AnswerNeeded as error:
        return error.questions


def check_questions(shop, text, options, depth=DEPTH):
    """Follow the answers. Without advice, at least one must settle its question."""
    for question in questions_about(shop, text, options):
        settling = []
        for answer in question.answers:
            answered = answer.added_to(options)
            if question.text not in [other.text for other in questions_about(shop, text, answered)]:
                settling.append(answered)
        assert settling or ADVICE.search(question.text), (question.text, options)
        for answered in settling if depth > 1 else ():
            check_questions(shop, text, answered, depth - 1)


@pytest.mark.parametrize("kind", ["items", "set", "receive", "adjust", "orders"])
@pytest.mark.parametrize("text", FILES)
def test_question_has_an_answer_that_settles_it_or_gives_advice(shop, text, kind):
    shop.path = shop.path.with_suffix(".json" if text.startswith("[") else ".csv")
    check_questions(shop, text, {"kind": kind})


@pytest.mark.parametrize("text", [text for text in FILES if not text.startswith("[")])
def test_question_about_a_layout_has_an_answer_that_settles_it_or_gives_advice(shop, text):
    layout = shop.run("SKU,Qty\nA,1", "set", dry_run=True).layout
    check_questions(shop, text, {"kind": "set", "layout": layout}, depth=1)


@pytest.mark.parametrize("heading", ["Price Street", "Bay Views"])
def test_lone_numbers_are_offered_if_their_heading_only_sounds_like_no_quantity(shop, heading):
    text = f"SKU,{heading}\nA,3\nB,4"
    (question,) = questions_about(shop, text, {"kind": "set"})
    shop.run(text, "set", **question.answers[0].options)
    assert shop.stock == {"A": 3, "B": 4}


@pytest.mark.parametrize(
    "text",
    ["SKU,Price\nA,3", "SKU,SEO Score\nA,51", "SKU,Unit price\nA,3", "SKU,Our price\nA,3.50"],
)
def test_lone_prices_and_scores_are_not_offered(shop, text):
    (question,) = questions_about(shop, text, {"kind": "set"})
    assert question.answers == ()
