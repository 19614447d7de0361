"""Shipped orders that have lost a line, or that are cancelled afterwards."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.files.order_imports import PLAIN, OrderImportStore, counts
from support.overwrites import send_overwrite

from distinv import StatusCount

pytestmark = pytest.mark.slow

SHOPIFY = (
    "Name,Financial Status,Fulfillment Status,Cancelled at,Lineitem quantity,Lineitem sku,"
    "Lineitem requires shipping,Lineitem fulfillment status"
)
WAITING = "#1,paid,unfulfilled,,2,A,true,pending #1,,,,3,B,true,pending"
SUBTRACTED = "#1,A,2 #1,B,3"
WITHOUT_A = "#1,paid,fulfilled,,2,A,true,pending #1,,,,3,B,true,fulfilled"
SHIPPED = "#1,paid,fulfilled,,2,A,true,fulfilled #1,,,,3,B,true,fulfilled"
TIME = "2099-03-02_10:00:00_+0100"
RESTOCK = {"counted_cancellations": "restock"}


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as shop:
        yield shop


def cancelled(rows: str) -> str:
    return rows.replace("fulfilled,,", f"fulfilled,{TIME},", 1)


def count(shop: OrderImportStore, **units: int) -> None:
    shop.wait(3_600)
    for sku, on_hand in units.items():
        shop.set_on_hand(sku, on_hand, force=True, reason="count")
    shop.wait(3_600)


# --- removed lines ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("rows", "sold"),
    [
        (WITHOUT_A, [0, 3, 0]),
        ("#1,paid,fulfilled,,2,A,true,fulfilled #1,,,,3,B,true,pending", [2, 0, 0]),
        ("#1,paid,fulfilled,,2,A,true,fulfilled #1,,,,2,A,true,pending", [2, 0, 0]),
        (f"{WITHOUT_A} #1,,,,1,C,false,pending", [0, 3, 1]),
        (f"{WITHOUT_A} #1,,,,1,C,FALSE,pending #1,,,,1,GONE,true,pending", [0, 3, 1]),
        (f"{WITHOUT_A} #2,paid,partial,,1,A,true,fulfilled #2,,,,1,C,true,pending", [1, 3, 0]),
        (f"{WITHOUT_A} #2,paid,fulfilled,,1,C,true,pending", [0, 3, 1]),
    ],
    ids=["first", "last", "added again", "no shipping", "no item", "partial", "all pending"],
)
def test_only_a_removed_line_is_not_sold(
    shop: OrderImportStore, rows: str, sold: list[int]
) -> None:
    report = shop.load(SHOPIFY, rows)
    assert (report.errors, report.doubts, shop.sold()) == ((), (), sold)
    assert counts(shop.load(SHOPIFY, rows))[0] == 0


@pytest.mark.parametrize("statuses", [{}, {"pending": "sold"}])
def test_removed_line_is_recognized_with_a_saved_layout(
    shop: OrderImportStore, statuses: dict[str, Any]
) -> None:
    layout = shop.load(SHOPIFY, WAITING, statuses=statuses, dry_run=True).layout
    report = shop.load(SHOPIFY, f"{WITHOUT_A} #1,,,,1,C,false,pending", layout=layout)
    assert shop.sold() == [0, 3, 1]
    assert StatusCount("pending (removed)", 1, "cancel") in report.statuses


def test_removed_line_is_sold_if_the_user_says_so(shop: OrderImportStore) -> None:
    shop.load(SHOPIFY, WITHOUT_A, statuses={"pending (removed)": "sold"})
    assert shop.sold() == [2, 3, 0]


@pytest.mark.parametrize("options", [{}, RESTOCK])
@pytest.mark.parametrize("first", [(SHOPIFY, WAITING), (PLAIN, SUBTRACTED)])
def test_booked_removed_line_is_put_back_once(shop, options, first):
    shop.load(*first)
    for _ in range(2):
        report = shop.load(SHOPIFY, WITHOUT_A, **options)
        assert (report.errors, report.doubts, shop.sold()) == ((), (), [0, 3, 0])
        assert shop.waiting() == [0, 0, 0]


@pytest.mark.parametrize("options", [{}, RESTOCK])
@pytest.mark.parametrize(("counted", "truth"), [(98, 0), (100, 1)])
def test_removed_line_asks_whether_a_count_has_its_goods(shop, options, counted, truth):
    shop.load(PLAIN, SUBTRACTED)
    count(shop, A=counted)
    (question,) = shop.load(SHOPIFY, WITHOUT_A, **options).questions
    shop.load(SHOPIFY, WITHOUT_A, **options, **question.answers[truth].options)
    assert shop.load(SHOPIFY, WITHOUT_A, **options).errors == ()
    assert shop.sold() == [0, 3, 0]


@pytest.mark.parametrize("options", [{}, RESTOCK])
@pytest.mark.parametrize(("listed", "truth"), [(98, 0), (100, 1)])
def test_removed_line_asks_whether_a_stock_list_has_its_goods(shop, options, listed, truth):
    shop.load(PLAIN, SUBTRACTED)
    shop.wait(3_600)
    send_overwrite(shop, "A", listed)
    (question,) = shop.load(SHOPIFY, WITHOUT_A, **options).questions
    shop.load(SHOPIFY, WITHOUT_A, **options, **question.answers[truth].options)
    assert shop.load(SHOPIFY, WITHOUT_A, **options).errors == ()
    assert shop.sold() == [0, 3, 0]


@pytest.mark.parametrize("cell", ["", "ONWAAR"])
@pytest.mark.parametrize(("truth", "sold"), [(0, [0, 3, 0]), (1, [2, 3, 0])])
def test_pending_line_asks_if_its_need_for_shipping_is_unclear(shop, cell, truth, sold):
    rows = WITHOUT_A.replace("A,true", f"A,{cell}")
    (question,) = shop.load(SHOPIFY, rows).questions
    assert "whether they need shipping" in question.text
    assert shop.sold() == [0, 0, 0]
    report = shop.load(SHOPIFY, rows, **question.answers[truth].options)
    assert shop.load(SHOPIFY, rows, layout=report.layout).errors == ()
    assert shop.sold() == sold


# --- cancellations after shipping -------------------------------------------------------------


@pytest.mark.parametrize("is_booked", [True, False])
@pytest.mark.parametrize("options", [{}, RESTOCK])
@pytest.mark.parametrize(("truth", "sold"), [(0, [0, 0, 0]), (1, [2, 3, 0])], ids=["back", "lost"])
def test_shipped_cancellation_is_asked_about_once(shop, options, is_booked, truth, sold):
    if is_booked:
        shop.load(SHOPIFY, SHIPPED)
    before = shop.sold()
    rows = f"{cancelled(SHIPPED)} #2,refunded,unfulfilled,{TIME},1,C,true,pending"
    (question,) = shop.load(SHOPIFY, rows, **options).questions
    assert (question.kind, question.subject, shop.sold()) == ("came_back", "#1", before)
    for answers in question.answers[truth].options, {}:
        report = shop.load(SHOPIFY, rows, **options, **answers)
        assert (report.errors, report.doubts, shop.sold()) == ((), (), sold)


@pytest.mark.parametrize(
    ("headings", "rows", "skus"),
    [
        (SHOPIFY, cancelled(WITHOUT_A), "'B'"),
        (SHOPIFY, f"#1,paid,partial,{TIME},2,A,true,fulfilled #1,,,,3,B,true,pending", "'A'"),
        (SHOPIFY, SHIPPED.replace("paid", "voided"), "'A', 'B'"),
        (f"{PLAIN},status,cancelled", "#1,A,0,shipped,yes #1,B,3,shipped,yes", "'A', 'B'"),
        (SHOPIFY, cancelled(WAITING), None),
        (SHOPIFY, cancelled(SHIPPED).replace("paid,fulfilled", "refunded,restocked"), None),
        (SHOPIFY, WITHOUT_A, None),
        (f"{PLAIN},status,Line status", "#1,A,2,completed,void #1,B,3,completed,void", None),
    ],
)
def test_shipped_cancellation_names_only_goods_that_have_left(
    shop: OrderImportStore, headings: str, rows: str, skus: str | None
) -> None:
    shop.load(PLAIN, "#1,A,2 #1,B,3")
    report = shop.load(headings, rows)
    assert bool(report.errors) == bool(skus)
    named = [question.text.rpartition(" (")[2] for question in report.questions]
    assert named == ([f"{skus})"] if skus else [])
