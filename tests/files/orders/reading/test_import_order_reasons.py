"""The reason in an orders file may explain a return, and must then not hide the sale."""

import json

import pytest
from support.counting_shop import CountingShop

from distinv.files.booking.orders.reading.order import FileOrder

PLAIN = "reference,sku,quantity,reason"


@pytest.fixture
def shop(tmp_path):
    with CountingShop(tmp_path) as store:
        yield store


def report(shop):
    """Return the units in the columns of item A that an order can change."""
    path = shop.file.with_name("report.jsonl")
    shop.export(path, what="report")
    row = json.loads(path.read_text().splitlines()[0])
    assert (row["sku"], row["received"]) == ("A", 30)
    return {name: abs(row[name]) for name in ("sold", "returned", "adjusted") if row[name]}


@pytest.mark.slow
@pytest.mark.parametrize("reason", ["Damaged", "damaged", "returned", "cancelled"])
@pytest.mark.parametrize(
    ("column", "lines", "expected"),
    [
        ("returned_quantity", [(5, 2)], {"sold": 5, "returned": 2}),
        ("cancelled_quantity", [(5, 2)], {"sold": 3}),
        ("status", [(5, "shipped"), (2, "cancelled")], {"sold": 5}),
        ("note", [(5, ""), (-2, "")], {"sold": 5, "returned": 2}),
    ],
)
def test_reason_of_a_return_or_cancellation_keeps_the_sale(shop, reason, column, lines, expected):
    rows = [f"17,A,{quantity},{reason},{cell}" for quantity, cell in lines]
    for import_id in ("first", "again"):
        shop.load("orders", f"{PLAIN},{column}", *rows, import_id=import_id)
        assert report(shop) == expected
    shop.undo_import("first")
    assert report(shop) == {}


def test_order_without_a_return_can_write_goods_off(shop):
    shop.load("orders", PLAIN, "17,A,5,own use")
    assert report(shop) == {"adjusted": 5}


@pytest.mark.slow
def test_rerun_books_nothing_if_an_earlier_release_has_kept_the_reason(shop, monkeypatch):
    rows = [f"{PLAIN},returned_quantity", "17,A,5,damaged,2"]
    with monkeypatch.context() as released:
        released.setattr(FileOrder, "drop_reasons_of_returns", lambda order: None)
        shop.load("orders", *rows)
    rerun = shop.load("orders", *rows)
    assert not rerun.errors
    assert (rerun.applied, shop.stock()) == (0, [27])
