"""An import books the difference to an order's balance, and nothing if that is unknown."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

import pytest
from support.files.order_imports import (
    PLAIN,
    STATUS,
    UNDERSTOOD,
    WEEKS_US,
    OrderImportStore,
    counts,
)
from support.inventory.archiving import archive_up_to
from support.sweeps import sweep

from distinv import Layout, calls

pytestmark = pytest.mark.usefixtures("paid_at_till")


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as store:
        yield store


def archive(shop: OrderImportStore) -> None:
    shop.receive({"C": 1})
    shop.now.now_us += WEEKS_US
    archive_up_to(shop, shop.seq)


@dataclass
class ModelOrder:
    ordered: int
    returned: int = 0
    open: int = 0
    gone: int = 0
    """The units that the books should lack."""
    reservation: int = 0
    is_booked: bool = False


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(sorted(range(25), key=lambda n: n % 4), default=7))
def test_stock_follows_a_plain_model_of_orders(shop: OrderImportStore, seed: int) -> None:
    """The seed also sets the time of archiving, so the default run takes every fourth seed."""
    random, is_archived = Random(seed), False
    orders = {str(number): ModelOrder(random.randint(2, 6)) for number in range(3)}
    for step in range(40):
        name, order = random.choice([*orders.items()])
        action = random.choice(["ship", "ship", "grow", "return", "export", "export"])
        if step == 2 * seed + 4:
            archive(shop)
            is_archived = True
        elif action == "ship" and not order.is_booked:
            order.reservation = shop.reserve({"A": order.ordered}, commit=True, reference=name).id
            order.open, order.is_booked = order.ordered, True
        elif action == "ship" and order.open:
            shop.fulfill(order.reservation, {"A": (parcel := random.randint(1, order.open))})
            order.open, order.gone = order.open - parcel, order.gone + parcel
        elif action == "grow":
            order.ordered += 1
        elif action == "return" and order.returned < order.gone:
            order.returned += 1
        elif action == "export":
            names = random.sample([*orders], 2)
            rows = " ".join([f"{at},A,{orders[at].ordered},{orders[at].returned}" for at in names])
            options: dict[str, Any] = {"changed_orders": "update", "on_error": "skip"}
            report = shop.load(f"{PLAIN},returned_quantity", rows, **options)
            assert all(is_archived and "archived" in each.message for each in report.errors)
            for line, each in enumerate([orders[at] for at in names], 2):
                if line not in {error.line for error in report.errors}:
                    each.gone, each.is_booked = each.ordered - each.open - each.returned, True
        assert shop.sold()[0] == sum([each.gone for each in orders.values()])


@pytest.mark.parametrize("row", ["1,A,6,shipped", "1,A,6,returned"])
@pytest.mark.parametrize("is_open", [True, False])
def test_no_answer_books_a_partly_archived_order(
    shop: OrderImportStore, row: str, is_open: bool
) -> None:
    order = shop.reserve({"A": 6}, commit=True, reference="1")
    shop.fulfill(order, {"A": 5})
    archive(shop)
    if not is_open:
        shop.fulfill(order)
    (question,) = shop.load(STATUS, row, changed_orders="update", archived_orders="new").questions
    assert counts(shop.load(STATUS, row, **question.answers[0].options)) == (0, 0, 1)


@pytest.mark.slow
@pytest.mark.parametrize("row", ["1,A,2,returned", "1,A,0,cancelled", "1-R,A,-1,"])
def test_return_of_an_archived_order_is_asked_about(shop: OrderImportStore, row: str) -> None:
    shop.load(PLAIN, "1,A,2")
    archive(shop)
    assert counts(shop.load(STATUS, row, archived_orders="skip")) == (0, 0, 1)
    assert [each.kind for each in shop.load(STATUS, row).questions] == ["archived_order"]


def test_update_is_refused_while_other_goods_are_reserved(shop: OrderImportStore) -> None:
    shop.reserve({"A": 3}, reference="1")
    assert (
        "amend or release" in shop.load(PLAIN, "1,B,3", changed_orders="update").errors[0].message
    )


@pytest.mark.slow
def test_receipt_of_another_day_is_no_repetition(shop: OrderImportStore) -> None:
    headings = "Receipt,Date,SKU,Qty"
    shop.load(headings, "1,2026-02-03,A,1")
    for same in ("2026-02-03_10:15", "3.2.26", ""):
        assert counts(shop.load(headings, f"1,{same},A,1")) == (0, 1, 0)
    (question,) = shop.load(headings, "1,2026-03-02,A,1").questions
    shop.load(headings, "1,2026-03-02,A,1", **question.answers[0].options)
    assert shop.sold() == [2, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize("case", UNDERSTOOD.values(), ids=UNDERSTOOD)
def test_layout_has_the_words_of_its_file(
    shop: OrderImportStore, case: tuple[str, str, list[int]]
) -> None:
    headings, rows, sold = case
    layout = shop.load(headings, rows, dry_run=True).layout
    assert layout is not None
    counts(shop.load(headings, rows, layout=Layout.from_toml(layout.to_toml())))
    assert shop.sold() == sold


@pytest.mark.slow
def test_layout_reads_known_words_and_asks_about_others(shop: OrderImportStore) -> None:
    layout = shop.load(STATUS, "1,A,2,paid").layout
    assert counts(shop.load(STATUS, "1,A,2,wc-cancelled", layout=layout)) == (1, 0, 0)
    assert counts(shop.load(STATUS, "2,A,1,betald", layout=layout)) == (1, 0, 0)
    assert shop.load(STATUS, "3,A,1,parked", layout=layout).questions[0].subject == "parked"


def test_two_dates_do_not_stop_an_import(shop: OrderImportStore) -> None:
    assert counts(shop.load(f"{PLAIN},Date,Date", "1,A,2,2026-03-01,2026-03-02")) == (1, 0, 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("heading", "number", "status", "is_same"),
    [
        ("Order", 1, "shipped", True),
        ("Order", 1041, "paid", False),
        ("Receipt", 1, "completed", False),
        ("Order", 1, "", True),
        ("Order", 1, "paid", False),
        ("Receipt", 1041, "paid", False),
    ],
)
def test_order_may_change_its_date(
    shop: OrderImportStore, heading: str, number: int, status: str, is_same: bool
) -> None:
    headings = f"{heading},Date,SKU,Qty,Status"
    shop.load(headings, f"{number},2026-03-01,A,1,paid")
    report = shop.load(headings, f"{number},2026-03-02,A,1,{status}")
    assert (report.replayed, len(report.questions)) == (is_same, not is_same)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "sold"),
    [
        ("1,A,-1,", 2),
        ("1-R,A,-1,", 2),
        ("1,A,1,paid", 1),
        ("1,A,0,cancelled", 0),
        ("1,A,3,paid 1,B,1,cancelled", 3),
        ("2,B,1,cancelled", 3),
        ("9,A,-1,", 3),
    ],
)
def test_order_after_an_archive_can_be_taken_back(
    shop: OrderImportStore, rows: str, sold: int
) -> None:
    archive(shop)
    shop.receive({"C": 1})
    shop.now.now_us += 91 * 86_400 * 10**6
    shop.ship({"A": 3}, reference="1")
    shop.release(shop.reserve({"B": 1}, reference="2"))
    for _ in range(2):
        counts(shop.load(STATUS, rows, changed_orders="update", unmatched_returns="skip"))
        assert shop.sold()[:2] == [sold, 0]


@pytest.mark.slow
def test_answer_new_does_not_drop_a_returned_order(shop: OrderImportStore) -> None:
    shop.load(PLAIN, "1,A,2")
    archive(shop)
    rows = "1,A,2,returned 2,B,1,paid"
    (question,) = shop.load(STATUS, rows, archived_orders="new").questions
    shop.receive({"A": 2}, reference="1", reason="returned")
    assert counts(shop.load(STATUS, rows, archived_orders="new"))[0] == 1
    assert shop.load(STATUS, "1,A,2,paid", archived_orders="new").questions
    options = question.answers[0].added_to({"archived_orders": "new"})
    assert counts(shop.load(STATUS, "3,A,1,returned 4,B,1,paid", **options)) == (1, 0, 1)
    assert shop.sold()[:2] == [0, 2]


@pytest.mark.slow
def test_orders_of_one_command_can_be_cancelled_in_turn(shop: OrderImportStore) -> None:
    shop.execute([calls.ship({"A": 2}, reference="1"), calls.ship({"A": 3}, reference="2")])
    for row, sold in (("2,A,3,cancelled", 2), ("1,A,2,cancelled", 0)):
        assert (shop.load(STATUS, row).errors, shop.sold()[0]) == ((), sold)


@pytest.mark.slow
def test_return_that_is_undone_after_its_sale_is_not_sold_again(shop: OrderImportStore) -> None:
    for report in [shop.load(PLAIN, "1,A,3"), shop.load(PLAIN, "1,A,-1")]:
        shop.undo_import(report.import_id)
    counts(shop.load(PLAIN, "1,A,3", changed_orders="update"))
    assert shop.sold()[0] == 3


@pytest.mark.slow
def test_total_of_a_grown_order_includes_a_separate_return(shop: OrderImportStore) -> None:
    for row in ("1,A,2,", "1-R,A,-1,", "1,A,3,1"):
        counts(shop.load(f"{PLAIN},returned_quantity", row, changed_orders="update"))
    assert shop.sold()[0] == 2


def test_parcel_is_not_taken_for_a_repeated_sale(shop: OrderImportStore) -> None:
    order = shop.reserve({"A": 2}, commit=True, reference="1")
    for _ in range(2):
        shop.fulfill(order, {"A": 1})
    counts(shop.load(PLAIN, "1,A,1", changed_orders="update"))
    assert shop.sold()[0] == 1


@pytest.mark.slow
def test_total_of_a_reinstated_order_includes_a_separate_return(shop: OrderImportStore) -> None:
    for row in ("1,A,3,paid,", "1-R,A,-1,,", "1,A,3,cancelled,1", "1,A,3,paid,1"):
        counts(shop.load(f"{STATUS},returned_quantity", row, changed_orders="update"))
    assert shop.sold()[0] == 2


@pytest.mark.slow
@pytest.mark.parametrize(("heading", "asked"), [("Päivä", 1), ("Sold on", 1), ("Exported", 0)])
def test_day_of_a_receipt_is_found_under_any_heading(
    shop: OrderImportStore, heading: str, asked: int
) -> None:
    headings = f"Receipt,{heading},SKU,Qty"
    layout = shop.load(headings, "1,1.3.2026,A,1").layout
    for given in (None, layout):
        assert len(shop.load(headings, "1,2.3.2026,A,1", layout=given).questions) == asked


@pytest.mark.slow
@pytest.mark.parametrize("rows", ["1,A,0,cancelled", "1,A,1,paid", "1,A,2,paid 1,B,4,cancelled"])
@pytest.mark.parametrize("key", [None, "order-1:2"])
def test_parcel_that_may_be_archived_is_asked_about(
    shop: OrderImportStore, rows: str, key: str | None
) -> None:
    shop.ship({"A": 5, "B": 4}, reference="1")
    archive(shop)
    shop.ship({"A": 2}, reference="1", note="second parcel", idempotency_key=key)
    (question,) = shop.load(STATUS, rows, changed_orders="update").questions
    assert (question.kind, shop.sold()[:2]) == ("archived_order", [7, 4])
    for each in question.answers:
        counts(shop.load(STATUS, rows, changed_orders="update", **each.options))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("headings", "rows"),
    [
        ("Order,Order date", "1041,2026-03-0{day},A,1,{status}"),
        ("Order,Purchase date", "1,2026-03-0{day},A,1,{status}"),
        ("Receipt,Business date", "1,2026030{day},A,1,"),
        ("Receipt,Business date", "1,{day}_Mar_2026,A,1,"),
        ("Receipt,Rung", "1,2026-03-0{day},A,1, 1,,B,1, 1,,C,1,"),
        ("Receipt,Date", "1,2026-03-0{day},,, ,,A,1,"),
        ("Receipt,Date", "1,2026-03-0{day},A,-1,"),
    ],
)
def test_reused_number_is_asked_about(shop: OrderImportStore, headings: str, rows: str) -> None:
    headings += ",SKU,Qty,Status"
    first, second = rows.format(day=1, status="paid"), rows.format(day=2, status="cancelled")
    layout = shop.load(headings, first, unmatched_returns="receive").layout
    for given in (None, layout):
        assert counts(shop.load(headings, first, layout=given))[0] == 0
        (question,) = shop.load(headings, second, layout=given).questions
        assert "another date" in question.text
    counts(shop.load(headings, second, **question.answers[-1].options))


@pytest.mark.slow
@pytest.mark.parametrize(("date", "back"), [("1_Mar_2026", 0), ("#N/A", 0), ("2026-03-09", 1)])
def test_date_does_not_stop_a_later_export(shop: OrderImportStore, date: str, back: int) -> None:
    headings = f"{PLAIN},Date,returned_quantity"
    shop.load(headings, "1,A,2,2026-03-01,0")
    counts(shop.load(headings, f"1,A,2,{date},{back}"))
    assert shop.sold()[0] == 2 - back


def test_statuses_under_the_same_heading_both_count(shop: OrderImportStore) -> None:
    counts(shop.load(f"{PLAIN},Status,Status", "1,A,2,cancelled,paid 2,B,1,shipped,paid"))
    assert shop.sold() == [0, 1, 0]
