"""Imports of orders whose status changes: logs of changes, and cancelled orders and returns."""

from collections.abc import Iterator
from itertools import permutations
from pathlib import Path

import pytest
from support.files.order_imports import PLAIN, STATUS, WEEKS_US, OrderImportStore, counts

from distinv.api.backend import backend_of
from distinv.credentials import make_claims
from distinv.files.booking.orders.comparing.planner import Planner

pytestmark = pytest.mark.usefixtures("paid_at_till")

SHOPIFY = (
    "Name,Financial Status,Fulfillment Status,Lineitem quantity,Lineitem sku,"
    "Lineitem fulfillment status"
)


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as store:
        yield store


LOGS = {
    "same line": (STATUS, "1,A,2,paid 1,A,2,shipped", [2, 0], [4, 0]),
    "partial shipments": (STATUS, "1,A,3,paid 1,A,2,shipped 1,A,1,shipped", [3, 0], [6, 0]),
    "second column": (SHOPIFY, "#1,authorized,,2,A, #1,paid,fulfilled,2,A,", [2, 0], [4, 0]),
    "later total": (f"{STATUS},cancelled_quantity", "1,A,3,paid,0 1,A,3,sent,1", [2, 0], [5, 0]),
    "later return": (f"{STATUS},returned_quantity", "1,A,3,paid, 1,A,3,sent,1", [2, 0], [5, 0]),
    "return": (STATUS, "1,A,3,paid 1,A,-1,confirmed 1,A,-1,completed", [2, 0], [1, 0]),
    "joined exports": (
        SHOPIFY,
        "#1,authorized,,2,A, #1,,,1,B, #1,paid,,2,A, #1,,,1,B,",
        [2, 1],
        [4, 2],
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", LOGS.values(), ids=LOGS)
def test_item_under_several_statuses_is_asked_about(
    tmp_path: Path, case: tuple[str, str, list[int], list[int]]
) -> None:
    headings, rows, *results = case
    for at, sold in enumerate(results):
        with OrderImportStore(tmp_path) as shop:
            (question,) = shop.load(headings, rows).questions
            assert (question.kind, shop.sold()) == ("repeated_line", [0, 0, 0])
            for each in (rows, " ".join(rows.split()[::-1])):
                counts(shop.load(headings, each, **question.answers[at].options))
                assert shop.sold()[:2] == sold


def test_repeated_item_needs_no_answer_if_the_file_cannot_be_a_log(shop: OrderImportStore) -> None:
    counts(shop.load(STATUS, "1,A,2,paid 1,A,2,paid 1,A,1, 1,B,1,paid 2,B,1,paid 2,C,1,sent"))
    counts(shop.load(SHOPIFY, "#3,paid,partial,1,C,pending #3,,,1,C,fulfilled"))
    assert (shop.sold(), shop.waiting()) == ([5, 2, 2], [0, 0, 1])


def test_log_does_not_choose_between_locations(shop: OrderImportStore) -> None:
    shop.put_location("back")
    report = shop.load(
        f"{STATUS},location", "1,A,2,paid,main 1,A,2,sent,back", repeated_lines="once"
    )
    assert [each.options for each in report.questions[0].answers] == [{"repeated_lines": "add"}]


@pytest.mark.slow
def test_cancellation_in_a_log_is_taken_back_once(shop: OrderImportStore) -> None:
    rows = "1,A,3,paid 1,A,3,sent 1,A,1,cancelled 1,A,1,void"
    options = {"repeated_lines": "once", "statuses": {"cancelled": "return", "void": "return"}}
    assert shop.load(STATUS, rows, repeated_lines="once").questions[0].kind == "status"
    counts(shop.load(STATUS, rows, **options))
    assert shop.sold() == [2, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize(("choice", "sold"), [(0, 3), (1, 2)])
@pytest.mark.parametrize(
    ("headings", "row"),
    [(STATUS, "1-R,A,-1,cancelled"), (f"{PLAIN},cancelled", "1,A,-1,yes")],
)
def test_cancelled_negative_line_is_asked_about(
    shop: OrderImportStore, headings: str, row: str, choice: int, sold: int
) -> None:
    shop.load(PLAIN, "1,A,3 2,B,1")
    rows = f"{row} 2,B,1,{row.split(',')[-1]}"
    (question,) = shop.load(headings, rows).questions
    for _ in range(2):
        counts(shop.load(headings, rows, **question.answers[choice].options))
        assert shop.sold() == [sold, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "sold"),
    [
        ("1,A,-1,Storno", 2),
        ("1,A,3,cancelled 1,A,-1,cancelled", 0),
        ("1,A,-1,failed", 3),
        ("1,A,3,cancelled 1,A,-1,failed", 0),
    ],
)
def test_negative_line_with_only_one_reading_needs_no_answer(
    shop: OrderImportStore, rows: str, sold: int
) -> None:
    shop.load(PLAIN, "1,A,3")
    for _ in range(2):
        counts(shop.load(STATUS, rows))
        assert shop.sold()[0] == sold


@pytest.mark.slow
def test_booked_return_that_has_been_cancelled_since_is_asked_about(shop: OrderImportStore) -> None:
    shop.load(STATUS, "1,A,3,sale 1-R,A,1,return")
    headings, rows = f"{STATUS},cancelled", "1-R,A,1,return,yes 2-R,A,1,return,yes"
    report = shop.load(headings, rows)
    assert [(at.line, "reverse that return" in at.message) for at in report.errors] == [(2, True)]
    assert counts(shop.load(headings, rows, **report.questions[0].answers[0].options)) == (0, 0, 2)


@pytest.mark.slow
@pytest.mark.parametrize("row", ["1,A,2,cancelled", "1,A,0,void", "1,,,void", "1,A,2,returned"])
def test_order_that_was_first_seen_as_cancelled_is_not_sold_unasked(
    shop: OrderImportStore, row: str
) -> None:
    headings = "Order,SKU,Qty,Status"
    assert counts(shop.load(headings, f"{row} 2,B,1,paid")) == (1, 0, 1)
    shop.now.now_us += WEEKS_US
    seq = shop.seq
    shop.load(headings, f"{row} 2,B,1,sent")
    assert shop.seq == seq
    (question,) = shop.load(STATUS, "1,A,2,paid", dry_run=True).questions
    assert question.kind == "changed_order"
    for choice, sold in (("skip", 0), ("update", 2), (None, 2)):
        counts(shop.load(STATUS, "1,A,2,paid", changed_orders=choice))
        assert shop.sold() == [sold, 1, 0]


@pytest.mark.slow
@pytest.mark.parametrize("files", [*permutations(["1,A,2,paid", "1,A,2,sent", "1,A,2,void"])])
def test_exports_can_be_imported_in_any_order(
    shop: OrderImportStore, files: tuple[str, ...]
) -> None:
    for rows in files:
        counts(shop.load(STATUS, rows, changed_orders="skip"))
    assert shop.sold() == [0, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize("more", ["", "2,B,1,paid"])
def test_undo_forgets_a_cancellation(shop: OrderImportStore, more: str) -> None:
    for _ in range(2):
        report = shop.load(STATUS, f"1,A,2,cancelled {more}")
        assert shop.load(STATUS, "1,A,2,paid").questions
        shop.undo_import(report.import_id)
    assert (counts(shop.load(STATUS, "1,A,2,paid")), shop.sold()) == ((1, 0, 0), [2, 0, 0])


@pytest.mark.slow
@pytest.mark.parametrize("reference", ["1", "1-R"])
def test_undo_forgets_a_sale_that_the_same_file_returned(
    shop: OrderImportStore, reference: str
) -> None:
    rows = f"1,A,2 {reference},A,-2"
    shop.undo_import(shop.load(PLAIN, rows).import_id)
    assert (counts(shop.load(PLAIN, "1,A,2")), shop.sold()[0]) == ((1, 0, 0), 2)
    assert (counts(shop.load(PLAIN, rows)), shop.sold()[0]) == ((1, 1, 0), 0)


def test_cancelled_line_that_is_answered_as_a_return_ignores_a_returned_0(
    shop: OrderImportStore,
) -> None:
    headings, rows = f"{STATUS},returned_quantity", "1,A,2,paid,0 1,A,2,cancelled,0"
    subtract = shop.load(headings, rows).questions[0].answers[0]
    assert (shop.load(headings, rows, **subtract.options).errors, shop.sold()[0]) == ((), 0)


@pytest.mark.slow
def test_returned_units_do_not_hide_a_changed_quantity(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,5 1,A,-2")
    assert counts(shop.load(PLAIN, "1,A,3")) == (0, 1, 0)
    assert shop.load(PLAIN, "1,A,4 1,A,-2").questions[0].kind == "changed_order"
    counts(shop.load(PLAIN, "1,A,4 1,A,-2", changed_orders="update"))
    assert shop.sold()[0] == 2


def test_importer_with_the_rights_of_a_till_records_cancellations(shop: OrderImportStore) -> None:
    backend_of(shop).claims = make_claims("kim", "till")
    report = shop.load(STATUS, "1,A,2,cancelled 2,B,1,paid")
    assert counts(report) == (1, 0, 1)
    assert shop.load(STATUS, "1,A,2,paid").questions[0].kind == "changed_order"


@pytest.mark.slow
def test_orders_that_shared_an_undo_keep_their_own_returns(shop: OrderImportStore) -> None:
    headings = f"{STATUS},returned_quantity"
    shop.load(PLAIN, "1,A,4 2,A,3")
    for _ in range(2):
        shop.undo_import(shop.load(headings, "1,A,4,cancelled, 2,A,3,paid,1").import_id)
    shop.load(headings, "1,A,4,cancelled,")
    counts(shop.load(headings, "2,A,3,paid,2"))
    assert shop.sold()[0] == 1


@pytest.mark.slow
def test_total_includes_a_return_that_replaced_an_undone_one(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,4")
    shop.undo_import(shop.load(PLAIN, "1-R1,A,-1").import_id)
    shop.load(PLAIN, "1-R2,A,-1")
    counts(shop.load(f"{PLAIN},returned_quantity", "1,A,4,2"))
    assert shop.sold()[0] == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cancelled", "left"),
    [("1,A,3,void, 1,B,1,void,", [0, 0, 0]), ("1,A,3,paid,1 1,B,1,paid,", [2, 1, 0])],
)
def test_reinstated_order_is_asked_about(
    shop: OrderImportStore, cancelled: str, left: list[int]
) -> None:
    headings, paid = f"{STATUS},cancelled_quantity", "1,A,3,paid, 1,B,1,paid,"
    shop.load(headings, paid)
    for _ in range(2):
        counts(shop.load(headings, cancelled))
        (question,) = shop.load(headings, paid).questions
        assert ("reinstated" in question.text, shop.sold()) == (True, left)
        for choice, sold in (("skip", left), ("update", [3, 1, 0]), (None, [3, 1, 0])):
            counts(shop.load(headings, paid, changed_orders=choice))
            assert shop.sold() == sold
    for _ in range(2):
        counts(shop.load(PLAIN, "1,A,3 1,B,1 1,A,-1"))
        assert shop.sold() == [2, 1, 0]


@pytest.mark.slow
def test_undo_cancels_a_reinstated_order_again(shop: OrderImportStore) -> None:
    shop.load(STATUS, "1,A,2,paid")
    shop.load(STATUS, "1,A,2,void")
    for _ in range(2):
        report = shop.load(STATUS, "1,A,3,sent", changed_orders="update")
        assert shop.sold()[0] == 3
        shop.undo_import(report.import_id)
        assert (len(shop.load(STATUS, "1,A,2,paid").questions), shop.sold()[0]) == (1, 0)


def test_record_of_a_cancellation_creates_no_level(shop: OrderImportStore) -> None:
    shop.put_location("back")
    shop.put_item("D")
    shop.receive({"D": 1}, location="back")
    rows = "1,D,1,void,back 2,D,1,void,main 3,X,1,void,back 4,B,1,void,nowhere"
    report = shop.load(f"{STATUS},location", rows)
    assert (report.seq, len([*shop.iter_levels()])) == (shop.seq, 4)
    entries = [(at.reference, at.sku, at.location) for at in shop.ledger() if at.kind == "adjust"]
    assert entries == [("1", "D", "back"), *[(name, "A", "main") for name in "234"]]


def test_order_that_was_cancelled_before_any_sale_needs_no_plan(
    shop: OrderImportStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(Planner, "plan")
    report = shop.load(STATUS, "1,A,2,cancelled 1,B,1,cancelled 2,B,1,paid")
    assert (report.applied, report.without_effect) == (1, 2)
    assert shop.sold() == [0, 1, 0]
