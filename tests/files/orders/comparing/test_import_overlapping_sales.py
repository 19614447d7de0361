"""Files of sales without order numbers that repeat the lines of other files."""

from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest
from support.files.order_imports import WEEKS_US, OrderImportStore, counts
from support.inventory.archiving import archive_up_to

from distinv import AnswerNeeded
from distinv.model import datetime_of

DATED = "Date,Code,Qty"
UNDATED = "Code,Qty"
ALL = {"unnumbered_sales": True}
BY_DAY = {**ALL, "times": {"Date": "day-end"}}
SKIP = {"changed_orders": "skip-repeats"}


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as store:
        store.now.now_us += WEEKS_US
        yield store


def sheet(shop, *days_ago, goods="A,1"):
    today = datetime_of(shop.now.now_us).date()
    return " ".join(f"{today - timedelta(days=days)},{goods}" for days in days_ago)


def answer(shop, headings, rows, label, **options):
    """Import a file that must be asked about, with the answer that begins with `label`."""
    before = shop.sold()
    with pytest.raises(AnswerNeeded) as asked:
        shop.load(headings, rows, **options)
    assert shop.sold() == before
    (question,) = asked.value.questions
    chosen = next(each for each in question.answers if each.label.startswith(label))
    return shop.load(headings, rows, **chosen.added_to(options))


@pytest.mark.parametrize("first", ["day-start", "day-end", "ignore"])
@pytest.mark.parametrize("second", ["day-end", "ignore"])
def test_equal_days_are_skipped_however_they_were_dated(shop, first, second):
    shop.load(DATED, sheet(shop, 9, 8), times={"Date": first}, **ALL)
    report = shop.load(DATED, sheet(shop, 9, 8, 7), times={"Date": second}, **ALL)
    assert counts(report) == (1, 2, 0)
    assert shop.sold() == [3, 0, 0]


@pytest.mark.parametrize(
    ("label", "sold"), [("skip", 3), ("book the difference", 5), ("book them", 8), ("keep them", 8)]
)
def test_day_that_is_exported_twice_is_booked_as_answered(shop, label, sold):
    shop.load(DATED, sheet(shop, 9, goods="A,3"), **BY_DAY)
    answer(shop, DATED, sheet(shop, 9, goods="A,5"), label, **BY_DAY)
    assert shop.sold() == [sold, 0, 0]


def test_saved_answer_holds_only_while_the_reports_grow(shop):
    shop.load(DATED, sheet(shop, 9, goods="A,3"), **BY_DAY)
    rows = sheet(shop, 9, goods="A,5")
    layout = answer(shop, DATED, rows, "always book the difference", **BY_DAY).layout
    for goods in "A,2", "A,6":
        shop.load(DATED, sheet(shop, 8, goods=goods), layout=layout)
    answer(shop, DATED, sheet(shop, 8, goods="A,1"), "book them", layout=layout)
    assert shop.sold() == [12, 0, 0]


def test_corrected_report_takes_sales_back(shop):
    shop.load(DATED, sheet(shop, 9, goods="A,30") + " " + sheet(shop, 9, goods="B,2"), **BY_DAY)
    answer(shop, DATED, sheet(shop, 9, goods="A,3"), "book the difference", **BY_DAY)
    assert shop.sold() == [3, 0, 0]


def test_further_sales_can_be_declared_for_a_whole_file(shop):
    shop.load(DATED, sheet(shop, 9), **BY_DAY)
    shop.load(DATED, sheet(shop, 9, 7), changed_orders="book-repeats", **BY_DAY)
    shop.load(DATED, sheet(shop, 9, 6), import_id="evening", **BY_DAY)
    assert shop.sold() == [5, 0, 0]


def test_each_booked_sale_matches_one_line_of_later_files(shop):
    for days in (9,), (9, 9, 8), (7, 8, 9, 9, 9):
        shop.load(DATED, sheet(shop, *days), **BY_DAY, **SKIP)
        assert shop.sold() == [len(days), 0, 0]


def test_other_sales_are_no_repeats(shop):
    shop.load(DATED, sheet(shop, 9), **BY_DAY)
    shop.load(f"Order,{DATED}", "17," + sheet(shop, 6), **BY_DAY)
    shop.load(DATED, sheet(shop, 8, 6), **BY_DAY)
    shop.load(DATED, sheet(shop, 9, 5), reference_prefix="till 2/", **BY_DAY)
    # The first file may be this till's own, from before it had a name.
    answer(shop, DATED, sheet(shop, 9, 5), "book them", source="till 3", **BY_DAY)
    assert shop.sold() == [8, 0, 0]


def test_times_of_day_tell_repeated_sales_apart(shop):
    day = sheet(shop, 9).partition(",")[0]
    options = {**ALL, "times": {"Date": "use"}}
    shop.load(DATED, f"{day}_10:00:30,A,1", **options)
    assert counts(shop.load(DATED, f"{day}_15:00:30,A,1", **options)) == (1, 0, 0)
    assert counts(shop.load(DATED, f"{day}_10:00,A,1", **options)) == (0, 1, 0)


def test_identical_file_is_skipped_after_its_repeats_were_left_out(shop):
    shop.load(DATED, sheet(shop, 9), **BY_DAY)
    shop.load(DATED, sheet(shop, 9, 9, 8), **BY_DAY, **SKIP)
    report = shop.load(DATED, sheet(shop, 9, 9, 8), **BY_DAY)
    assert counts(report) == (0, 3, 0)


def test_rejected_line_that_matches_a_sale_is_not_left_out_in_silence(shop):
    shop.load(DATED, sheet(shop, 9, goods="B,60"), **BY_DAY)
    rows = sheet(shop, 9, goods="B,60") + " " + sheet(shop, 9)
    assert answer(shop, DATED, rows, "book them", on_error="skip", **BY_DAY).refused == 1
    shop.receive({"B": 20})
    assert counts(shop.load(DATED, rows, **BY_DAY)) == (1, 1, 0)
    assert shop.sold() == [1, 100, 0]


@pytest.mark.parametrize(("heading", "gap"), [(DATED, "_"), ("Date,Time,Code,Qty", ",")])
def test_unused_times_of_day_tell_repeated_sales_apart(shop, heading, gap):
    day = sheet(shop, 9).partition(",")[0] + gap
    options = {**ALL, "times": {"Date": "ignore"}}
    shop.load(heading, f"{day}10:00:30,A,1", **options)
    assert counts(shop.load(heading, f"{day}15:00:30,A,1", **options)) == (1, 0, 0)
    assert counts(shop.load(heading, f"{day}3:00_PM,A,1", **options)) == (0, 1, 0)


@pytest.mark.parametrize("first", ["%Y-%m-%d", "%m/%d/%Y"])
@pytest.mark.parametrize("second", ["%d.%m.%y", "%m/%d/%y", "%d-%b-%Y"])
def test_unused_dates_are_compared_in_any_format(shop, first, second):
    today = datetime_of(shop.now.now_us).date()
    days = [today - timedelta(days=days) for days in range(13, 0, -1)]
    options = {**ALL, "times": {"Date": "ignore"}}
    shop.load(DATED, " ".join(f"{day:{first}},A,1" for day in days[:-1]), **options)
    report = shop.load(DATED, " ".join(f"{day:{second}},A,1" for day in days), **options)
    assert counts(report) == (1, 12, 0)


@pytest.mark.parametrize("days", [("28_Dec", "29_Dec"), ("46384", "46385")])
def test_unreadable_dates_are_compared_as_written(shop, days):
    options = {**ALL, **SKIP, "columns": {"Date": "date"}}
    shop.load(DATED, f"{days[0]},A,2", **options)
    assert counts(shop.load(DATED, f"{days[0]},A,2 {days[1]},A,2", **options)) == (1, 1, 0)


def test_line_without_a_date_is_compared_by_the_date_above_it(shop):
    rows = sheet(shop, 9) + " ,B,3"
    shop.load(DATED, rows, **BY_DAY)
    shop.load(DATED, f"{rows} {sheet(shop, 8)} ,B,3", **BY_DAY, **SKIP)
    assert shop.sold() == [2, 6, 0]


def test_line_with_only_a_refund_is_compared_too(shop):
    columns = {"Back": "returned_quantity"}
    options = {**ALL, **SKIP, "columns": columns, "unmatched_returns": "receive"}
    shop.load(f"{UNDATED},Back", "A,5,0 B,0,2", **options)
    shop.load(f"{UNDATED},Back", "B,0,2 A,5,0", **options)
    assert shop.sold() == [5, -2, 0]


@pytest.mark.parametrize(
    ("options", "sold"), [({}, [2, 100, 0]), ({"repeated_file": "book"}, [3, 100, 0])]
)
def test_incomplete_import_with_repeats_is_continued(shop, options, sold):
    shop.load(DATED, sheet(shop, 9), **BY_DAY)
    rows = sheet(shop, 9, 8) + " " + sheet(shop, 7, goods="B,101")
    assert shop.load(DATED, rows, on_error="skip", **BY_DAY, **options).refused == 1
    shop.receive({"B": 1})
    assert shop.load(DATED, rows, **BY_DAY, **options).applied == 1
    assert shop.sold() == sold


def test_undone_sales_are_not_repeated(shop):
    shop.undo_import(shop.load(DATED, sheet(shop, 9), **BY_DAY).import_id)
    shop.undo_import(shop.load(UNDATED, "B,1 C,2", **ALL).import_id)
    shop.load(DATED, sheet(shop, 9, 8), **BY_DAY)
    shop.load(UNDATED, "C,2 B,1", **ALL)
    assert shop.sold() == [2, 1, 2]


def test_repeated_return_is_left_out(shop):
    options = {**BY_DAY, **SKIP, "unmatched_returns": "receive"}
    rows = sheet(shop, 9, goods="A,3") + " " + sheet(shop, 8, goods="A,-1")
    shop.load(DATED, rows, **options)
    assert counts(shop.load(DATED, rows + " " + sheet(shop, 7), **options)) == (1, 2, 0)


@pytest.mark.parametrize(
    ("rows", "label", "sold"),
    [("B,1 A,4", "skip", [4, 1, 0]), ("A,4 B,1 C,1", "book the difference", [4, 1, 1])],
)
def test_undated_sales_that_contain_a_file_are_asked_about(shop, rows, label, sold):
    shop.load(UNDATED, "A,2 A,2 B,1", **ALL)
    answer(shop, UNDATED, rows, label, **ALL)
    assert shop.sold() == sold


def test_other_undated_sales_are_booked(shop):
    for rows in "A,2 A,2 B,1", "A,2 B,1", "A,9":
        shop.load(UNDATED, rows, **ALL)
    assert shop.sold() == [15, 2, 0]


@pytest.mark.slow
def test_repeated_sales_are_found_beside_an_archive(shop):
    shop.load(DATED, sheet(shop, 9), **BY_DAY)
    archived = shop.put_item("D").version
    shop.now.now_us += WEEKS_US
    shop.load(DATED, sheet(shop, 23, 5), **BY_DAY, **SKIP)
    archive_up_to(shop, archived)
    report = shop.load(DATED, sheet(shop, 23, 5, -1), on_error="skip", **BY_DAY, **SKIP)
    assert [question.kind for question in report.questions] == ["archived_order"]
    assert shop.sold() == [3, 0, 0]


def test_equal_undated_report_is_found_behind_many_sales(shop):
    shop.receive({"A": 300, "B": 300})
    shop.load(UNDATED, "A,2 B,1", **ALL)
    for _ in range(201):
        shop.ship({"A": 1, "B": 1})
    shop.now.now_us += 3 * WEEKS_US
    assert not answer(shop, UNDATED, "B,1 A,2", "skip", **ALL).applied
