"""Order files that have a status of shipping beside the status of the order."""

import pytest
from attrs import evolve
from support.dated_shop import DatedShop
from support.files.reports import report_of
from support.files.text_imports import write_lines

from distinv import AnswerNeeded

pytestmark = pytest.mark.slow


@pytest.fixture
def shop():
    with DatedShop() as shop:
        yield shop.at(9)


@pytest.mark.parametrize(
    "headings",
    ["Order status,Fulfillment status", "Status,Shipping status", "Status,Versandstatus"],
)
def test_shipping_status_shows_that_a_cancelled_order_has_left(shop, tmp_path, headings):
    path = write_lines(tmp_path, f"reference,sku,quantity,{headings}", "1,MUG,5,cancelled,shipped")
    (question,) = report_of(shop.import_file, path, kind="orders").questions
    assert question.kind == "came_back"


@pytest.mark.parametrize(
    ("statuses", "on_hand"),
    [
        ("completed,unfulfilled,", 20),
        ("completed,pending,", 20),
        ("completed,,", 15),
        ("processing,fulfilled,", 15),
        ("completed,partial,shipped", 15),
    ],
)
def test_shipping_status_decides_whether_an_order_waits(shop, tmp_path, statuses, on_hand):
    headings = "reference,sku,quantity,Order status,Fulfillment status,Line status"
    shop.import_file(write_lines(tmp_path, headings, f"1,MUG,5,{statuses}"), kind="orders")
    assert (shop.mugs, shop.available("MUG")) == (on_hand, 15)
    shipped = write_lines(tmp_path, headings, "1,MUG,5,completed,fulfilled,")
    shop.import_file(shipped, kind="orders")
    assert (shop.mugs, shop.available("MUG")) == (15, 15)


@pytest.mark.parametrize("statuses", ["shipped,pending", "dispatched,processing", "versandt,offen"])
def test_shipped_order_has_left_while_its_delivery_is_open(shop, tmp_path, statuses):
    headings = "reference,sku,quantity,Status,Delivery status"
    shop.import_file(write_lines(tmp_path, headings, f"1,MUG,5,{statuses}"), kind="orders")
    assert shop.mugs == 15


def test_failed_delivery_is_not_taken_for_a_failed_order(shop, tmp_path):
    headings = "reference,sku,quantity,Status,Delivery status"
    path = write_lines(tmp_path, headings, "1,MUG,5,shipped,failed")
    (question,) = report_of(shop.import_file, path, kind="orders").questions
    assert question.subject == "Delivery status: failed"
    path = write_lines(tmp_path, headings, "1,MUG,5,shipped,failed", "2,MUG,1,failed,")
    shop.import_file(path, kind="orders", statuses={question.subject: "sold"})
    assert shop.mugs == 15


@pytest.mark.parametrize(("answer", "available"), [("waiting", 15), ("cancel", 20)])
def test_cancelled_delivery_of_a_live_order_asks(shop, tmp_path, answer, available):
    headings = "reference,sku,quantity,Status,Delivery status"
    lines = "1,MUG,5,processing,cancelled", "2,MUG,1,cancelled,cancelled"
    path = write_lines(tmp_path, headings, *lines)
    (question,) = report_of(shop.import_file, path, kind="orders").questions
    assert question.subject == "Delivery status: cancelled"
    shop.import_file(path, kind="orders", statuses={question.subject: answer})
    assert (shop.mugs, shop.available("MUG")) == (20, available)


def test_layout_that_guessed_to_ignore_the_shipping_status_asks(shop, tmp_path):
    headings = "reference,sku,quantity,Status,Shipping status"
    path = write_lines(tmp_path, headings, "1,MUG,5,completed,unshipped")
    options = {"kind": "orders", "dry_run": True}
    decided = shop.import_file(path, columns={"Shipping status": ""}, **options).layout
    assert shop.import_file(path, layout=decided, **options).errors == ()
    guessed = evolve(decided, decided=(), guessed={"columns.Shipping status": "ignore"})
    with pytest.raises(AnswerNeeded, match="'Shipping status' may say which lines were sold"):
        shop.import_file(path, layout=guessed, **options)
