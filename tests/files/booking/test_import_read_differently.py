"""A booked file comes again, and an upgrade or an option makes its rows mean something else."""

from datetime import UTC, datetime

import pytest
from support.files.deliveries import DAY_US, DeliveryShop
from support.files.order_imports import WEEKS_US
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, InventoryStore

SIZES = "Item,Size,Qty\nShirt,,4\nShirt,S,5\nShirt,M,6"
DATED = "Date,Item,Size,Qty\n2020-01-09,Shirt,,4\n2020-01-09,Shirt,S,5\n2020-01-09,Shirt,M,6"
EBAY = """\
Sales record number,Order number,Item number,Custom label,Quantity,Shipped on date
101,11-1,555,MUG,1,{shipped}
102,{number},556,CUP,2,{shipped}
"""


@pytest.fixture
def shop(tmp_path):
    with InventoryStore() as store:
        yield TextImporter(store, tmp_path / "file.csv")


@pytest.mark.parametrize("days", [0, 1, 30])
@pytest.mark.parametrize("text", [SIZES, DATED], ids=["undated", "dated"])
def test_same_delivery_with_other_items_asks_and_can_replace_itself(tmp_path, text, days):
    with DeliveryShop(tmp_path) as shop:
        shop.now.now_us += WEEKS_US
        files = TextImporter(shop, tmp_path / "sizes.csv", kind="receive")
        for sku in "Shirt", "Shirt-S", "Shirt-M":
            shop.put_item(sku)
        first = files.run(text)
        shop.now.now_us += days * DAY_US
        by_size = {"columns": {"Size": "variant"}}
        with pytest.raises(AnswerNeeded) as asked:
            files.run(text, **by_size)
        assert asked.value.questions[0].answers[1].options == {"replaces": first.import_id}
        files.run(text, replaces=first.import_id, **by_size)
        assert files.run(text, **by_size).replayed == 3
        assert files.on_hand("Shirt", "Shirt-S", "Shirt-M") == [4, 5, 6]


def test_same_list_of_items_is_applied_with_its_further_column(shop):
    text = "SKU,Name,Vendor\nMUG,Mug,Acme"
    shop.run(text, "items", columns={"Vendor": ""})
    assert shop.run(text, "items").applied == 1
    assert shop.store.get_item("MUG").attributes == {"supplier": "Acme"}
    report = shop.run(text, "items")
    assert report.replayed == 1
    shop.store.undo_import(report.import_id)
    assert not any(item.attributes for item in shop.store.iter_items())


@pytest.mark.parametrize("shipped", ["Jan-06-20", ""])
def test_ebay_sale_that_had_joined_another_order_is_sold_once(shop, shipped):
    shop.run("SKU,Stock\nMUG,10\nCUP,10", "set", occurred_at=datetime(2020, 1, 1, tzinfo=UTC))
    shop.run(EBAY.format(number="11-1", shipped=shipped), "orders")
    text = EBAY.format(number="", shipped=shipped)
    (question,) = shop.run(text, "orders").questions
    (only,) = question.answers
    assert shop.run(text, "orders", **only.options).errors == ()
    assert [level.available for level in shop.store.levels(["MUG", "CUP"])] == [9, 8]
