"""The files of tills: reports of sales by item, and lines that name the only store."""

import pytest
from support.files.reports import report_of

from distinv import AnswerNeeded, InventoryStore

pytestmark = pytest.mark.slow

SQUARE = """\
Item Name,SKU,Items Sold,Gross Sales,Items Refunded,Refunds,Discounts & Comps,Net Sales,Tax
Blue mug,MUG,5,$50.00,{minus}{back},{minus}${back}.00,$0.00,$40.00,$0.00
Egg cup,CUP,3,$9.00,0,$0.00,$0.00,$9.00,$0.00
"""
LOYVERSE = """\
Item name,SKU,Items sold,Gross sales,Items refunded,Refunds,Net sales,Gross profit,Margin
Blue mug,MUG,5,50.00,{back},{back}.00,40.00,25.00,50.00%
Egg cup,CUP,3,9.00,0,0.00,9.00,6.00,66.67%
"""
SHOPIFY = """\
product_title,variant_sku,net_quantity,gross_sales,discounts,returns,net_sales,total_sales
Blue mug,MUG,{net},50.00,0.00,{minus}{back}.00,40.00,40.00
Egg cup,CUP,3,9.00,0.00,0.00,9.00,9.00
"""
TRUE_ANSWERS = (
    "already leave them out",
    "Sold'",
    "sold'",
    "net_quantity",
    "each line",
    "came back",
    "every line at",
)


@pytest.fixture
def shop():
    with InventoryStore() as store:
        for sku in "MUG", "CUP":
            store.put_item(sku)
            store.receive({sku: 40})
        yield store


def import_with_answers(shop, path):
    """Return the report, and all the questions and doubts on the way to it."""
    options = {}
    asked = []
    for _ in range(5):
        try:
            report = shop.import_file(path, kind="orders", **options)
        except AnswerNeeded as error:
            asked += error.questions
            offered = [answer for question in error.questions for answer in question.answers]
            true = next(each for word in TRUE_ANSWERS for each in offered if word in each.label)
            for name, value in true.options.items():
                options[name] = options.get(name, {}) | value if isinstance(value, dict) else value
        else:
            return report, [*asked, *report.doubts]
    raise AssertionError(asked)


@pytest.mark.parametrize("back", [0, 1])
@pytest.mark.parametrize("text", [SQUARE, LOYVERSE, SHOPIFY], ids=["Square", "Loyverse", "Shopify"])
def test_report_by_item_is_booked_and_no_money_is_taken_for_units(shop, tmp_path, text, back):
    path = tmp_path / "report.csv"
    path.write_text(text.format(back=back, minus="-" * back, net=5 - back))
    _, asked = import_with_answers(shop, path)
    assert (shop.available("MUG"), shop.available("CUP")) == (35 + back, 37)
    for question in asked:
        for answer in question.answers:
            for heading, role in answer.options.get("columns", {}).items():
                assert role != "reference"
                assert role in ("", "quantity") or heading.lower() == "items refunded"
    has_only_money = text is SHOPIFY and back > 0
    assert any("refunds of money" in question.text for question in asked) == has_only_money


def test_report_with_a_column_of_cancellation_marks_still_needs_order_numbers(shop, tmp_path):
    path = tmp_path / "report.csv"
    path.write_text("SKU,Quantity,Refunded\nMUG,1,yes\nCUP,1,no\n")
    with pytest.raises(AnswerNeeded, match="every order needs a number"):
        shop.import_file(path, kind="orders")


@pytest.mark.parametrize(
    ("stores", "has_branch", "is_offered"),
    [(["Corner Shop"], False, True), (["Corner Shop"], True, False), (["A1", "B2"], False, False)],
)
def test_main_is_offered_only_for_the_one_store_of_a_shop_without_branches(
    shop, tmp_path, stores, has_branch, is_offered
):
    if has_branch:
        shop.put_location("harbour")
    path = tmp_path / "sales.csv"
    lines = [f"T{number},MUG,2,{store}\n" for number, store in enumerate(stores)]
    path.write_text("Order,SKU,Qty,Location\n" + "".join(lines))
    report = report_of(shop.import_file, path, kind="orders")
    offered = [answer for question in report.questions for answer in question.answers]
    assert bool(offered) == is_offered
    if is_offered:
        shop.import_file(path, kind="orders", **offered[0].options)
    assert shop.available("MUG") == (38 if is_offered else 40)


def test_ignored_column_that_names_a_new_branch_is_asked_about_once(shop, tmp_path):
    path = tmp_path / "sales.csv"
    path.write_text("Order,SKU,Qty,Location\nT1,MUG,2,Corner Shop\n")
    layout = shop.import_file(path, kind="orders", columns={"Location": ""}).layout
    shop.put_location("harbour")
    path.write_text("Order,SKU,Qty,Location\nT2,MUG,2,Corner Shop\nT3,MUG,1,Harbour\n")
    with pytest.raises(AnswerNeeded, match="'harbour'") as raised:
        shop.import_file(path, kind="orders", layout=layout)
    _, ignore = raised.value.questions[0].answers
    preview = shop.import_file(path, kind="orders", layout=layout, dry_run=True, **ignore.options)
    shop.import_file(path, kind="orders", layout=preview.layout)
    assert shop.available("MUG") == 35


def test_report_by_item_is_first_asked_only_for_its_quantity(shop, tmp_path):
    path = tmp_path / "report.csv"
    path.write_text(LOYVERSE.format(back=0))
    with pytest.raises(AnswerNeeded) as raised:
        shop.import_file(path, kind="orders")
    assert [question.subject for question in raised.value.questions] == ["quantity"]


WOOCOMMERCE_PRODUCTS = """\
Product title,SKU,Items sold,N. Revenue,Orders,Category,Variations,Status,Stock
Blue mug,MUG,{sold},45,3,Kitchen,0,In stock,25
Egg cup,CUP,3,9,3,Kitchen,2,N/A,N/A
"""
WOOCOMMERCE_VARIATIONS = """\
Product / Variation title,SKU,Items sold,Net sales,Orders,Status,Stock
Mug - Blue,MUG,{sold},45.00,3,Out of stock,0
Cup - Egg,CUP,3,9.00,3,In stock,4
"""


@pytest.mark.parametrize("text", [WOOCOMMERCE_PRODUCTS, WOOCOMMERCE_VARIATIONS])
def test_woocommerce_report_is_booked_each_week_without_order_numbers(shop, tmp_path, text):
    path = tmp_path / "report.csv"
    path.write_text(text.format(sold=5))
    report, (question,) = import_with_answers(shop, path)
    assert [answer.options for answer in question.answers] == [{"unnumbered_sales": True}]
    path.write_text(text.format(sold=4))
    shop.import_file(path, kind="orders", layout=report.layout)
    assert (shop.available("MUG"), shop.available("CUP")) == (31, 34)


def test_woocommerce_report_with_a_further_column_is_read_like_any_file(shop, tmp_path):
    path = tmp_path / "report.csv"
    path.write_text("Date,SKU,Items sold,Net sales,Orders,Variations\n2026-03-02,MUG,5,45.00,3,0\n")
    columns = {"Items sold": "quantity", "Orders": "", "Variations": ""}
    report = shop.import_file(path, kind="orders", unnumbered_sales=True, columns=columns)
    assert report.columns["Date"] == "date"
