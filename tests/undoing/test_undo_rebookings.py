"""No undo takes counted goods away after a back-dated count has included an imported row."""

import pytest
from support.dated_shop import DatedShop, hour
from support.overwrites import send_overwrite
from support.undoing import results, undo

from distinv import AnswerNeeded, Line
from distinv.api.backend import backend_of
from distinv.credentials import make_claims

FIVE = "sku,quantity MUG,5"
ROWS = [("receive", FIVE, 25), ("adjust", FIVE, 25), ("adjust", "sku,quantity MUG,-5", 15)]
SALES = "reference,sku,quantity,Date 17,MUG,5,2026-03-02"


class Shop(DatedShop):
    def load(self, kind, text, **options):
        """Import a file. If asked, answer that its goods moved before the count."""
        self.file.write_text(text.replace(" ", "\n"))
        try:
            return self.import_file(self.file, kind=kind, **options)
        except AnswerNeeded as asked:
            (question,) = asked.questions
            (answer,) = [each for each in question.answers if "them before" in each.label]
            return self.import_file(self.file, kind=kind, **answer.added_to(options))

    def count_at_noon(self, quantity, kind="set", **options):
        sheet = f"sku,on_hand MUG,{quantity}"
        return self.at(20).load(kind, sheet, occurred_at=hour(12), **options)

    def undo_as_previewed(self, imported):
        preview = self.undo_import(imported.import_id, dry_run=True)
        report = self.undo_import(imported.import_id)
        assert (preview.changes, preview.remaining) == (report.changes, report.remaining)
        assert preview.notes == report.notes
        return report


@pytest.fixture
def shop(tmp_path):
    with Shop() as opened:
        opened.file = tmp_path / "file.csv"
        yield opened
        assert opened.machine.problems() == []


@pytest.mark.parametrize(("kind", "rows", "counted"), [*ROWS, ("orders", SALES, 15)])
def test_undo_import_keeps_the_stock_of_a_count_that_included_it(shop, kind, rows, counted):
    imported = shop.at(15).load(kind, rows)
    count = shop.count_at_noon(counted)
    for _ in range(2):
        report = shop.undo_as_previewed(imported)
        assert (report.changes, report.remaining, shop.mugs) == ((), (), counted)
    shop.undo_as_previewed(count)
    assert shop.mugs == 20


@pytest.mark.parametrize(("kind", "rows"), [("receive", FIVE), ("orders", SALES)])
@pytest.mark.parametrize("sold", [25, 28])
def test_undo_import_of_rebooked_rows_needs_no_stock(shop, kind, rows, sold):
    imported = shop.at(15).load(kind, rows)
    shop.count_at_noon(25)
    shop.at(21).ship({"MUG": sold}, happened=True)
    report = shop.undo_as_previewed(imported)
    assert (report.remaining, report.notes) == ((), ())
    assert (shop.mugs, shop.level("MUG").shortfall) == (0, sold - 25)


def test_till_undoes_all_orders_but_those_that_a_count_included(shop):
    shop.put_item("JUG")
    shop.receive({"JUG": 3}, occurred_at=hour(-72))
    imported = shop.at(15).load("orders", f"{SALES} 17,JUG,2,2026-03-02")
    shop.count_at_noon(15)
    backend_of(shop).claims = make_claims("kim", "till")
    (left,) = shop.undo_as_previewed(imported).remaining
    assert (left.sku, shop.mugs, shop.level("JUG").on_hand) == ("MUG", 15, 3)
    assert "the right 'count'" in left.reason
    backend_of(shop).claims = None
    assert (shop.undo_as_previewed(imported).remaining, shop.mugs) == ((), 15)


def test_undo_import_cancels_only_the_units_that_were_not_returned(shop):
    imported = shop.at(15).load("orders", SALES)
    shop.count_at_noon(15)
    shop.at(21).reverse(imported.seq, {"MUG": 2})
    shop.undo_as_previewed(imported)
    assert shop.mugs == 17


def test_undo_import_takes_the_goods_back_if_the_count_was_undone(shop):
    imported = shop.at(15).load("receive", FIVE)
    shop.undo_as_previewed(shop.count_at_noon(24))
    assert shop.undo_as_previewed(imported).changes == (Line("MUG", -5, "main"),)
    assert shop.mugs == 20


@pytest.mark.parametrize("is_applied_first", [False, True])
def test_undo_import_keeps_the_stock_of_a_stocktake_that_included_it(shop, is_applied_first):
    imported = shop.at(15).load("receive", FIVE)
    stocktake = shop.open_count()
    shop.count_at_noon(25, "count", count=stocktake)
    steps = [lambda: shop.undo_as_previewed(imported), lambda: shop.apply_count(stocktake)]
    for step in reversed(steps) if is_applied_first else steps:
        step()
    assert shop.mugs == 25


def test_undo_import_cancels_a_rebooking_that_a_later_count_hides(shop):
    imported = shop.at(15).load("receive", FIVE)
    shop.count_at_noon(25)
    shop.at(22).count_mugs(24)
    later = shop.seq
    shop.undo_as_previewed(imported)
    assert shop.mugs == 24
    shop.reverse(later)
    assert shop.mugs == 25


def test_undo_import_in_two_steps_cancels_a_rebooking_once(shop):
    imported = shop.at(40).load(
        "receive", "Lieferdatum,sku,quantity 2026-03-02,MUG,5 2026-03-03,MUG,4"
    )
    shop.at(41).load("set", "sku,on_hand MUG,25", occurred_at=hour(12))
    shop.ship({"MUG": 28})
    assert [each.quantity for each in shop.undo_as_previewed(imported).remaining] == [-3]
    shop.receive({"MUG": 10})
    assert shop.undo_as_previewed(imported).remaining == ()
    assert shop.mugs == 7


@pytest.mark.parametrize("reversals", [1, 2])
def test_undo_import_follows_the_reversals_of_its_cancellation(shop, reversals):
    imported = shop.at(15).load("receive", FIVE)
    count = shop.count_at_noon(25)
    shop.undo_as_previewed(imported)
    for _ in range(reversals):
        shop.reverse(shop.seq)
    shop.undo_as_previewed(imported)
    assert shop.mugs == 25
    shop.undo_as_previewed(count)
    assert shop.mugs == 20


def test_replacement_keeps_the_stock_of_a_count_that_included_the_delivery(shop):
    imported = shop.at(15).load("receive", FIVE)
    shop.count_at_noon(25)
    shop.at(21).load("receive", "sku,quantity MUG,6", replaces=imported.import_id)
    assert shop.mugs == 25


@pytest.mark.parametrize(("kind", "rows", "counted"), ROWS)
def test_undo_command_keeps_the_stock_of_a_count_that_included_a_row(shop, kind, rows, counted):
    imported = shop.at(15).load(kind, rows)
    count = shop.count_at_noon(counted)
    (listed,) = undo(shop, imported.seq, is_listing=True).stock
    assert listed.after is None
    assert (results(undo(shop, imported.seq)), shop.mugs) == (["undone"], counted)
    assert results(undo(shop, imported.seq)) == ["nothing to undo"]
    assert shop.undo_as_previewed(imported).changes == ()
    undo(shop, count.seq)
    assert shop.mugs == 20


def test_undo_command_cancels_a_rebooking_beside_an_overwritten_level(shop):
    shop.put_item("JUG")
    imported = shop.at(15).load("receive", f"{FIVE} JUG,5")
    shop.count_at_noon(25)
    send_overwrite(shop, "JUG", 1)
    assert (results(undo(shop, imported.seq)), shop.mugs) == (["partly undone"], 25)
