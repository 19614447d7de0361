"""Sales without order numbers are booked line by line, and recognized by their file."""

from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest
from support.files.order_imports import PLAIN, WEEKS_US, OrderImportStore, counts
from support.inventory.archiving import archive_up_to

from distinv import Layout
from distinv.errors import AnswerNeeded
from distinv.model import datetime_of

SALES = "Code,Qty"
UNNUMBERED = {"unnumbered_sales": True}


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as store:
        yield store


def offers(shop: OrderImportStore, heading: str, cells: str) -> list[object]:
    with pytest.raises(AnswerNeeded) as raised:
        shop.load(f"{heading},sku,Qty", " ".join(f"{cell},A,1" for cell in cells.split()))
    return [answer.options for answer in raised.value.questions[0].answers]


@pytest.mark.parametrize(
    ("heading", "cells"),
    [
        ("Product", "Mug Jug_2l"),
        ("Name", "X100 X200"),
        ("Flavour", "Mocha Latte"),
        ("Category ID", "17 17 23"),
        ("Customer ID", "C17 C23"),
        ("Order channel", "WEB SHOP"),
        ("", "0 1 2"),
        ("", "40 43 44"),
        ("Unnamed: 0", "40 43 44"),
        ("index", "40 43 44"),
        ("No.", "1 2 3"),
        ("Row ID", "501 502"),
        ("Table", "T1 T2 T1"),
        ("Table No", "4 7 4"),
        ("Order line", "1 2 1"),
        ("Hour", "09:15 10:20"),
    ],
)
def test_names_categories_and_row_indexes_are_no_order_numbers(shop, heading, cells):
    assert offers(shop, heading, cells) == [UNNUMBERED]


@pytest.mark.parametrize(
    ("heading", "cells"),
    [("Ticket", "1 2 3"), ("Slip", "1 1 2"), ("Sale", "S-17 S-18"), ("Ticket code", "XKBK OHSA")],
)
def test_possible_order_numbers_are_offered_first(shop, heading, cells):
    assert offers(shop, heading, cells) == [{"columns": {heading: "reference"}}, UNNUMBERED]


def test_lines_with_statuses_need_order_numbers(shop):
    assert offers(shop, "Status", "paid cancelled") == []


def test_unnumbered_sales_are_booked_once_for_each_file(shop):
    report = shop.load(SALES, "A,2 A,2 B,3 Total,7", **UNNUMBERED)
    assert [entry.reason for entry in shop.ledger(sku="A")][1:] == ["sold", "sold"]
    layout = Layout.from_toml(report.layout.to_toml())
    assert counts(shop.load(SALES, "A,2 A,2 B,3 Total,7", layout=layout)) == (0, 3, 1)
    assert counts(shop.load(SALES, "A,2 C,1", **layout.decisions())) == (2, 0, 0)
    assert shop.sold() == [6, 3, 1]


def test_import_id_tells_equal_files_of_unnumbered_sales_apart(shop):
    for import_id in "monday", "tuesday", "monday":
        shop.load(SALES, "A,2", import_id=import_id, **UNNUMBERED)
    assert shop.sold() == [4, 0, 0]


def test_unnumbered_sales_can_be_undone_and_booked_again(shop):
    shop.undo_import(shop.load(SALES, "A,2 B,1", **UNNUMBERED).import_id)
    assert shop.sold() == [0, 0, 0]
    assert counts(shop.load(SALES, "A,2 B,1", **UNNUMBERED)) == (2, 0, 0)
    assert counts(shop.load(SALES, "A,2 B,1", **UNNUMBERED)) == (0, 2, 0)


@pytest.mark.slow
@pytest.mark.parametrize("options", [UNNUMBERED, {**UNNUMBERED, "import_id": "monday"}])
@pytest.mark.parametrize("is_archived", [False, True])
def test_unnumbered_sales_are_not_sold_again_after_an_archive(shop, options, is_archived):
    before = shop.put_item("D").version
    shop.load(SALES, "A,2 B,1", **options)
    after = shop.put_item("E").version
    shop.now.now_us += WEEKS_US
    archive_up_to(shop, after if is_archived else before)
    options = {**options, "repeated_file": "skip"}
    report = shop.load(SALES, "A,2 B,1", on_error="skip", **options)
    assert [question.kind for question in report.questions] == ["archived_order"] * is_archived
    assert not shop.load(SALES, "A,2 B,1", archived_orders="skip", **options).errors
    assert shop.sold() == [2, 1, 0]


def test_unnumbered_sales_before_a_count_leave_its_stock(shop):
    shop.now.now_us += WEEKS_US
    shop.set_on_hand("A", 100, reason="count", force=True)
    day = datetime_of(shop.now.now_us).date() - timedelta(days=3)
    shop.load(f"{SALES},Date", f"A,2,{day} B,1,{day}", times={"Date": "day-end"}, **UNNUMBERED)
    assert shop.sold() == [0, 1, 0]


def test_negative_unnumbered_line_is_a_return(shop):
    (question,) = shop.load(SALES, "A,3 A,-1", **UNNUMBERED).questions
    for _ in range(2):
        shop.load(SALES, "A,3 A,-1", **question.answers[-1].added_to(UNNUMBERED))
    assert shop.sold() == [2, 0, 0]


def test_order_numbers_outrank_unnumbered_sales(shop):
    shop.load(PLAIN, "1,A,2", **UNNUMBERED)
    assert not shop.load(PLAIN, "1,A,2 2,B,1", **UNNUMBERED).layout.unnumbered_sales
    assert shop.sold() == [2, 1, 0]


def test_unnumbered_sales_in_json(shop, tmp_path):
    path = tmp_path / "sales.json"
    path.write_text('[{"sku": "A", "quantity": 2}, {"sku": "A", "quantity": 1}]')
    layout = shop.import_file(path, kind="orders", **UNNUMBERED).layout
    assert counts(shop.import_file(path, kind="orders", layout=layout)) == (0, 2, 0)
    assert shop.sold() == [3, 0, 0]


def test_unnumbered_refund_is_named_by_its_line(shop):
    report = shop.load(SALES, "A,2 A,-1", **UNNUMBERED)
    assert "line 3 returns 1 of 'A'" in report.questions[0].text
