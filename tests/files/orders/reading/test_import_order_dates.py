"""The line that dates an order, and orders that were booked under another answer about dates."""

from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest
from support.files.order_imports import WEEKS_US, OrderImportStore, counts

from distinv.model import StatusCount, datetime_of

pytestmark = pytest.mark.usefixtures("paid_at_till")


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as store:
        store.now.now_us += WEEKS_US
        yield store


def ago(shop: OrderImportStore, days: int) -> str:
    return str(datetime_of(shop.now.now_us).date() - timedelta(days=days))


@pytest.mark.parametrize(
    "rows",
    [
        "1,,0,paid,{day} 1,A,2,paid,",
        "1,B,1,cancelled,{day} 1,A,2,paid,",
        "1,A,2,paid, 1,Shipping,1,paid,{day}",
    ],
)
def test_line_that_sells_nothing_dates_its_order(shop, rows):
    shop.set_on_hand("A", 100, reason="count", force=True)
    file = "Order,SKU,Qty,Line status,Date", rows.format(day=ago(shop, 3))
    assert counts(shop.load(*file, times={"Date": "day-end"})) == (1, 0, 1)
    assert counts(shop.load(*file, times={"Date": "day-end"})) == (0, 1, 1)
    assert shop.sold() == [0, 0, 0]


@pytest.mark.parametrize(
    "times", [{"Paid on": "day-start"}, {"Paid on": "ignore", "Ship date": "day-end"}]
)
def test_order_is_recognized_under_another_answer_about_dates(shop, times):
    headings = "Order,SKU,Qty,Paid on,Ship date"
    row = f"1,A,2,{ago(shop, 6)},{ago(shop, 5)}"
    shop.load(headings, row, times={"Paid on": "day-end"})
    assert counts(shop.load(headings, row, times=times)) == (0, 1, 0)
    report = shop.load(headings, f"1,A,2,{ago(shop, 4)},{ago(shop, 3)}", times=times)
    assert "another time" in report.questions[0].text


def test_shipping_date_is_not_an_unused_column(shop):
    report = shop.load("Order,SKU,Qty,Date shipped,Colour", f"1,A,2,{ago(shop, 3)},red")
    assert report.unused_columns == ("Colour",)


def test_report_counts_the_lines_that_only_reserve_as_waiting(shop):
    rows = f"1,A,2,completed,{ago(shop, 3)} 2,A,1,paid, 2,B,1,paid,"
    rows += f" 3,A,1,paid,{ago(shop, 2)}"
    report = shop.load("Order,SKU,Qty,Status,Date shipped", rows, statuses={"paid": "sold"})
    assert report.statuses == (
        StatusCount("paid", 2, "waiting"),
        StatusCount("completed", 1, "sold"),
        StatusCount("paid", 1, "sold"),
    )
