"""Orders that were subtracted before they were picked, while their items are counted."""

import csv

import pytest
from support.dated_shop import DatedShop, hour
from support.files.reports import report_of
from support.files.text_imports import write_lines

from distinv import Layout

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("current_files", "paid_at_till")]

RESTOCK = {"counted_cancellations": "restock"}
PAID = "3,,paid,"
CANCELLED = "3,,cancelled,"


@pytest.fixture
def shop():
    with DatedShop() as shop:
        yield shop


@pytest.fixture
def load(shop, tmp_path):
    """A function that imports, at some hour, the state of an order that was placed at 8:00."""

    def load(at, cells, more="cancelled_at", asks=False, **options):
        headings = f"reference,occurred_at,note,sku,quantity,cancelled_quantity,status,{more}"
        path = write_lines(tmp_path, headings, f"1,{hour(8)},export {at},MUG,{cells}")
        report = report_of(
            shop.at(at).import_file, path, kind="orders", changed_orders="update", **options
        )
        assert bool(report.errors) == asks
        return report

    return load


@pytest.fixture
def left_out(shop, load):
    """The report of an order of 3 mugs, which the count at 10:00 has left out."""
    report = load(9, PAID)
    shop.at(10).count_mugs(17)
    return report


@pytest.mark.parametrize(
    ("cells", "back"),
    [(CANCELLED, 3), ("0,,cancelled,", 3), ("3,2,paid,", 2), ("1,,paid,", 2), ("3,,voided,yes", 3)],
)
def test_first_answer_restocks_once(shop, load, left_out, tmp_path, cells, back):
    (question,) = load(11, cells, asks=True).questions
    assert question.answers[0].options == RESTOCK
    preview = load(11, cells, dry_run=True, **RESTOCK)
    assert list(preview.totals["main"].values()) == [back]
    assert load(11, cells, **RESTOCK).doubts == ()
    load(12, cells, **RESTOCK)
    assert shop.mugs == 17 + back
    shop.export(tmp_path / "report.csv", what="report")
    (row,) = csv.DictReader((tmp_path / "report.csv").read_text().splitlines())
    assert (row["sold"], row["returned"], row["count_difference"]) == (str(3 - back), "0", "0")


def test_last_answer_adds_nothing_and_is_saved(shop, load, left_out):
    asked = load(11, CANCELLED, asks=True)
    assert asked.layout.counted_cancellations is None
    report = load(11, CANCELLED, **asked.questions[0].answers[-1].options)
    assert report.layout.counted_cancellations == "ignore"
    assert shop.mugs == 17


@pytest.mark.parametrize("options", [{}, RESTOCK])
def test_cancellation_that_is_read_as_a_return_restocks_once(shop, load, left_out, options):
    for at in 11, 12:
        load(at, CANCELLED, statuses={"cancelled": "return"}, **options)
        assert shop.mugs == 20


def test_layout_keeps_restocking(shop, load, left_out):
    layout = Layout.from_toml(load(11, PAID, **RESTOCK).layout.to_toml())
    assert layout.decisions().items() >= RESTOCK.items()
    load(12, CANCELLED, layout=layout)
    assert shop.mugs == 20


@pytest.mark.parametrize("cells", ["3,,voided,", "0,,Void,no"])
def test_void_is_not_restocked(shop, load, left_out, cells):
    assert load(11, cells, dry_run=True).doubts == ()
    load(11, cells, **RESTOCK)
    assert shop.mugs == 17


@pytest.mark.parametrize("options", [{}, RESTOCK])
def test_order_that_was_imported_after_the_count_is_not_restocked(shop, load, options):
    shop.at(10).count_mugs(20)
    load(11, PAID)
    assert load(12, CANCELLED, **options).doubts == ()
    assert shop.mugs == 20


@pytest.mark.parametrize("options", [{}, RESTOCK])
@pytest.mark.parametrize("cancelled_at", [hour(9.5), "02.03.2026 09:30", "Mar 2 2026 9:30 am"])
@pytest.mark.parametrize(("counted", "truth"), [(17, 0), (20, 1)])
def test_order_that_was_cancelled_before_the_count_has_its_own_question(
    shop, load, cancelled_at, options, counted, truth
):
    load(9, PAID)
    shop.at(10).count_mugs(counted)
    (question,) = load(11, f"{CANCELLED}{cancelled_at}", asks=True, **options).questions
    load(11, f"{CANCELLED}{cancelled_at}", **options, **question.answers[truth].options)
    assert load(12, f"{CANCELLED}{cancelled_at}", **options).doubts == ()
    assert shop.mugs == 20
    load(13, PAID, **RESTOCK)
    assert shop.mugs == 17


@pytest.mark.parametrize(
    "cancelled_at", ["", "yes", hour(10.5), "2026-03-02", "03/02/2026 10:30", "2026-03-02 09:00 XT"]
)
def test_restocking_says_that_it_assumes_a_cancellation_after_the_count(
    shop, load, left_out, cancelled_at
):
    for dry_run in True, False:
        report = load(11, f"{CANCELLED}{cancelled_at}", dry_run=dry_run, **RESTOCK)
        (note,) = [note for note in report.notes if "before that count" in note]
        assert "'MUG'" in note
    assert shop.mugs == 20


def test_restocking_without_a_count_assumes_nothing(shop, load):
    load(9, PAID)
    assert not any("count" in note for note in load(11, CANCELLED, **RESTOCK).notes)


def test_only_the_added_units_of_an_included_order_are_restocked(shop, load):
    shop.at(10).count_mugs(20)
    for at, cells, mugs in (
        (11, PAID, 20),
        (12, "5,,paid,", 18),
        (13, PAID, 20),
        (14, CANCELLED, 20),
    ):
        load(at, cells, **RESTOCK)
        assert shop.mugs == mugs


@pytest.mark.parametrize("options", [{}, RESTOCK])
def test_restocked_order_is_sold_again_when_reopened(shop, load, left_out, options):
    load(11, CANCELLED, **RESTOCK)
    assert load(12, PAID, **options).doubts == ()
    assert shop.mugs == 17
    shop.at(13).count_mugs(17)
    load(14, CANCELLED, **RESTOCK)
    assert shop.mugs == 20


def test_order_that_was_never_sold_is_subtracted_when_reopened_after_a_count(shop, load):
    load(9, CANCELLED, **RESTOCK)
    shop.at(10).count_mugs(20)
    load(11, PAID, **RESTOCK)
    assert shop.mugs == 17


@pytest.mark.parametrize("is_recounted", [False, True])
def test_restocking_can_be_undone_and_repeated(shop, load, left_out, is_recounted):
    report = load(11, CANCELLED, **RESTOCK)
    if is_recounted:
        shop.at(12).count_mugs(20)
    shop.at(13).undo_import(report.import_id)
    assert shop.mugs == (20 if is_recounted else 17)
    load(14, CANCELLED, **RESTOCK)
    assert shop.mugs == 20


@pytest.mark.parametrize("undone", ["sale", "cancellation"])
def test_order_is_restocked_after_an_undo(shop, load, left_out, undone):
    report = left_out if undone == "sale" else load(11, CANCELLED, counted_cancellations="ignore")
    shop.at(12).undo_import(report.import_id)
    load(13, PAID, **RESTOCK)
    load(14, CANCELLED, **RESTOCK)
    assert shop.mugs == 20


def test_import_restocks_its_own_sale(shop, load):
    load(9, PAID, import_id="shop")
    shop.at(10).count_mugs(17)
    for at in 11, 12:
        load(at, CANCELLED, import_id="shop", **RESTOCK)
        assert shop.mugs == 20


@pytest.mark.parametrize("is_entered_late", [False, True])
def test_restocking_survives_an_open_stocktake(shop, load, is_entered_late):
    load(9, PAID)
    count = shop.at(10).open_count()
    if not is_entered_late:
        shop.record_count(count, {"MUG": 17})
    load(11, CANCELLED, **RESTOCK)
    if is_entered_late:
        shop.record_count(count, {"MUG": 17}, occurred_at=hour(10))
    shop.at(12).apply_count(count)
    assert shop.mugs == 20


@pytest.mark.parametrize(("cells", "counted"), [(CANCELLED, 20), ("1,,paid,", 19)])
def test_option_is_offered_for_units_that_are_added_after_a_count(shop, load, cells, counted):
    load(9, PAID)
    load(10, cells)
    shop.at(11).count_mugs(counted)
    (question,) = load(12, PAID, asks=True).questions
    assert load(12, PAID, **question.answers[0].options).doubts == ()
    assert shop.mugs == 17
