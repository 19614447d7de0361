"""Imports and their undo at levels with a shortfall."""

import pytest
from support.dated_shop import DatedShop, hour
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, Line
from distinv.files.booking.jobs.batching import BATCH_ROWS

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")


@pytest.fixture
def shop():
    """A shop that had 20 mugs, and sold 23 at noon. It is now 13:00."""
    with DatedShop() as shop:
        shop.at(12).purchase({"MUG": 23}, happened=True)
        yield shop.at(13)


@pytest.fixture
def load(shop, tmp_path):
    return TextImporter(shop, tmp_path / "file.csv").load


def net(shop):
    level = shop.level("MUG")
    return level.on_hand - level.shortfall


def mentions_shortfall(report):
    return any("sold, but not in the books" in note for note in report.notes)


def undo(shop, report):
    """Undo an import, and check that the dry run has predicted the result."""
    preview = shop.undo_import(report.import_id, dry_run=True)
    undone = shop.undo_import(report.import_id)
    assert preview.changes == undone.changes
    assert preview.remaining == undone.remaining
    assert preview.notes == undone.notes
    return undone


@pytest.mark.parametrize("quantity", [0, 5])
def test_stock_list_clears_a_shortfall_and_its_undo_restores_it(shop, load, quantity):
    with pytest.raises(AnswerNeeded, match="sold, but not in the books: 'MUG' at 'main'") as asked:
        load("set", "sku,on_hand", f"MUG,{quantity}")
    assert net(shop) == -3
    clear, _ = asked.value.questions[0].answers
    report = load("set", "sku,on_hand", f"MUG,{quantity}", **clear.options)
    assert net(shop) == quantity
    assert [(change.before, change.after) for change in report.largest_changes] == [(-3, quantity)]
    assert report.totals == {"main": {"each": quantity}}
    assert undo(shop, report).changes == (Line("MUG", -3 - quantity, "main"),)
    assert net(shop) == -3


@pytest.mark.parametrize("quantity", [0, 2, 5])
def test_stock_list_keeps_the_shortfall_of_goods_that_are_owed(shop, load, quantity):
    rows = "sku,on_hand", f"MUG,{quantity}"
    preview = load("set", *rows, shortfalls="keep", dry_run=True)
    report = load("set", *rows, shortfalls="keep")
    assert net(shop) == quantity - 3
    assert report.largest_changes == preview.largest_changes
    assert not undo(shop, report).remaining
    assert net(shop) == -3


@pytest.mark.parametrize("occurred_at", [hour(11), hour(13)])
@pytest.mark.parametrize("figure", [-5, -3, -1])
def test_negative_figure_at_a_short_level_needs_no_further_answer(shop, load, figure, occurred_at):
    options = {"negative_stock": "shortfall", "occurred_at": occurred_at}
    preview = load("set", "sku,on_hand", f"MUG,{figure}", dry_run=True, **options)
    report = load("set", "sku,on_hand", f"MUG,{figure}", **options)
    sold_since = 23 if occurred_at < hour(12) else 0
    assert net(shop) == figure - sold_since
    assert (preview.errors, preview.largest_changes) == ((), report.largest_changes)
    assert not undo(shop, report).remaining
    assert net(shop) == -3
    shop.receive({"MUG": 1}, occurred_at=hour(10))  # The list's count has been withdrawn.
    assert net(shop) == -2


def test_negative_figure_before_a_later_count_changes_nothing(shop, load):
    shop.at(15).count_mugs(6)
    report = load(*sheet(-2, at=14), negative_stock="shortfall")
    assert net(shop) == 6
    assert not undo(shop, report).remaining
    assert net(shop) == 6


def test_stock_list_asks_only_about_the_shortfall_at_its_own_time(shop, load):
    shop.at(15).receive({"MUG": 10})
    with pytest.raises(AnswerNeeded, match="sold, but not in the books"):
        load(*sheet(0, at=14))
    load(*sheet(0, at=14), shortfalls="keep")
    assert net(shop) == 7
    shop.at(17).purchase({"MUG": 9}, happened=True)
    load(*sheet(12, at=16))
    assert net(shop) == 3


def test_stock_list_must_cover_the_orders_of_a_short_level(shop, load):
    shop.receive({"MUG": 8})
    shop.reserve({"MUG": 5}, commit=True)
    shop.purchase({"MUG": 4}, happened=True)
    (error,) = load("set", "sku,on_hand", "MUG,3", dry_run=True).errors
    assert "open orders need 5 of the 5 on hand" in error.message
    assert load("set", "sku,on_hand", "MUG,3", on_error="skip").errors == (error,)


@pytest.mark.slow
@pytest.mark.parametrize(("removed", "applied"), [(2, 2), (3, 0)])
def test_preview_knows_that_an_increase_pays_off_first(load, removed, applied):
    rows = "sku,quantity,reference", "MUG,5,found", f"MUG,-{removed},broken"
    assert bool(load("adjust", *rows, dry_run=True).errors) == (not applied)
    assert load("adjust", *rows).applied == applied


@pytest.mark.slow
def test_orders_that_have_happened_are_recognized_and_can_be_cancelled(shop, load):
    shop.purchase({"MUG": 2}, reference="17", happened=True)
    headings = "reference,sku,quantity,status"
    assert load("orders", headings, "17,MUG,2,paid").replayed == 1
    assert load("orders", headings, "17,MUG,2,cancelled", "18,MUG,1,paid", dry_run=True).errors
    cancellation = load("orders", headings, "17,MUG,2,cancelled")
    assert net(shop) == -3
    undo(shop, cancellation)
    assert net(shop) == -5


@pytest.mark.slow
@pytest.mark.parametrize("delivered", [2, 3, 10])
def test_undo_takes_back_the_units_that_paid_off_a_shortfall(shop, load, delivered):
    rows = "sku,quantity", f"MUG,{delivered}"
    undone = undo(shop, load("receive", *rows))
    assert undone.changes == (Line("MUG", -delivered, "main"),)
    assert not undone.remaining
    assert mentions_shortfall(undone)
    assert net(shop) == -3
    assert load("receive", *rows).applied == 1
    assert net(shop) == delivered - 3


@pytest.mark.slow
@pytest.mark.parametrize("sold", [0, 600])
def test_undo_is_complete_if_only_the_first_batch_paid_off(shop, load, sold):
    rows = [f"MUG,1,{number}" for number in range(BATCH_ROWS)]
    report = load("receive", "sku,quantity,reference", *rows, "MUG,200,last")
    if sold:
        shop.purchase({"MUG": sold})
    assert not undo(shop, report).remaining
    assert net(shop) == -3 - sold


def test_undo_of_rows_that_cancel_out_ends_at_a_short_level(shop, load):
    shop.receive({"MUG": 3})
    report = load("adjust", "sku,quantity,reference", "MUG,5,found", "MUG,-5,broken")
    shop.purchase({"MUG": 2}, happened=True)
    assert not undo(shop, report).changes
    assert net(shop) == -2


@pytest.mark.slow
def test_undo_of_an_order_and_its_return_at_a_short_level(shop, load):
    shop.receive({"MUG": 8})
    report = load("orders", "reference,sku,quantity,returned_quantity", "17,MUG,4,3")
    shop.purchase({"MUG": 10}, happened=True)
    assert undo(shop, report).changes == (Line("MUG", 1, "main"),)
    assert net(shop) == -5


def sheet(quantity, at):
    return "set", "sku,on_hand,Counted at", f"MUG,{quantity},{hour(at):%Y-%m-%d %H:%M}"


@pytest.mark.slow
def test_sheet_from_before_a_short_sale_keeps_that_sale(shop, load):
    shop.at(15).purchase({"MUG": 2}, happened=True)
    load(*sheet(6, at=14), shortfalls="clear")
    assert net(shop) == 4


def test_sheet_that_agrees_with_a_later_count_of_a_short_level_does_not_ask(shop, load):
    shop.at(15).count_mugs(6)
    shop.at(16).purchase({"MUG": 1})
    assert load(*sheet(6, at=14)).applied == 1
