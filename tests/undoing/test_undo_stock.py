"""The corrections that `undo` plans, and the stock that its listing predicts."""

from datetime import timedelta

import pytest
from support.overwrites import send_overwrite
from support.undoing import before_command, reasons, results, undo

from distinv import calls
from distinv.undoing import run


def count(shop, quantity, **options):
    return shop.set_on_hand("MUG", quantity, force=True, reason="count", **options).seq


def predicted_and_real(shop, *seqs):
    """Return the stock of the only level after a listing, and after the real run."""
    (listed,) = undo(shop, *seqs, is_listing=True).stock
    (real,) = undo(shop, *seqs).stock
    return listed.after, real.after


def stock_at(shop, location):
    return [shop.level(sku, location).on_hand for sku in ("MUG", "JUG")]


# --- corrections ------------------------------------------------------------------------------


def test_undo_leaves_both_ends_of_a_transfer_if_one_is_overwritten(shop):
    shop.put_location("back")
    seq = shop.transfer({"MUG": 5, "JUG": 5}, "main", "back").seq
    send_overwrite(shop, "MUG", 1, location="back")
    assert results(undo(shop, seq)) == ["partly undone"]
    assert (stock_at(shop, "main"), stock_at(shop, "back")) == ([15, 20], [1, 0])


def test_undo_does_not_split_a_command_with_a_transfer_and_another_movement(shop):
    shop.put_location("back")
    steps = [calls.transfer({"JUG": 5}, "main", "back"), calls.receive({"MUG": 5})]
    seq = shop.execute(steps).seq
    send_overwrite(shop, "MUG", 1)
    assert results(undo(shop, seq)) == ["left"]
    assert (stock_at(shop, "main"), stock_at(shop, "back")) == ([1, 15], [0, 5])


def test_undo_does_not_name_a_return_that_has_been_reversed(shop):
    sale = shop.ship({"MUG": 5}).seq
    shop.reverse(shop.reverse(sale, {"MUG": 2}).seq)
    assert results(undo(shop, sale)) == ["undone"]
    assert shop.available("MUG") == 20


def test_undo_withdraws_a_count_that_has_confirmed_the_stock(shop, clock):
    receipt = shop.receive({"MUG": 5}).seq
    clock.advance(hours=1)
    assert predicted_and_real(shop, receipt, count(shop, 25)) == (20, 20)


def test_undo_finds_a_stock_list_that_arrives_after_a_full_page_of_sales(shop, monkeypatch):
    monkeypatch.setattr(run, "PAGE_ROWS", 4)
    seqs = [shop.receive({sku: 5}).seq for sku in ("MUG", "JUG")]

    def sell_and_overwrite():
        for _ in range(4):
            shop.ship({"JUG": 1})
        send_overwrite(shop, "MUG", 31)

    before_command(shop, monkeypatch, 1, sell_and_overwrite)
    assert results(undo(shop, *seqs)) == ["left", "undone"]
    assert stock_at(shop, "main") == [31, 16]


# --- predictions ------------------------------------------------------------------------------


def test_listing_predicts_that_a_later_count_absorbs_a_correction(shop, clock):
    receipt = shop.receive({"MUG": 5}).seq
    clock.advance(hours=1)
    count(shop, 18)
    assert predicted_and_real(shop, receipt) == (18, 18)


def test_listing_predicts_no_change_for_a_sale_that_a_count_had_included(shop, clock):
    sold_at = clock.advance(hours=1)
    clock.advance(hours=1)
    count(shop, 18)
    clock.advance(hours=1)
    assert predicted_and_real(shop, shop.ship({"MUG": 2}, occurred_at=sold_at).seq) == (18, 18)


def test_listing_predicts_nothing_after_a_superseded_count(shop, clock):
    receipt = shop.receive({"MUG": 5}).seq
    earlier = clock.advance(hours=1)
    clock.advance(hours=1)
    count(shop, 18)
    count(shop, 7, occurred_at=earlier)
    assert predicted_and_real(shop, receipt) == (None, 18)


def test_listing_predicts_nothing_for_a_count_that_has_absorbed_a_later_booking(shop, clock):
    sold_at = clock.advance(hours=1)
    clock.advance(hours=1)
    wrong_count = count(shop, 7)
    shop.ship({"MUG": 2}, occurred_at=sold_at)
    assert predicted_and_real(shop, wrong_count) == (None, 18)


def test_listing_predicts_nothing_if_a_receipt_and_a_count_are_both_back_dated(shop, clock):
    now = clock.advance(hours=3)
    receipt = shop.receive({"MUG": 5}, occurred_at=now - timedelta(hours=2)).seq
    count(shop, 18, occurred_at=now - timedelta(hours=1))
    assert predicted_and_real(shop, receipt) == (None, 18)


def test_listing_predicts_nothing_for_a_partly_corrected_sale_before_a_count(shop, clock):
    sold_at = clock.advance(hours=1)
    clock.advance(hours=1)
    count(shop, 15)
    clock.advance(hours=1)
    sale = shop.ship({"MUG": 5}, occurred_at=sold_at).seq
    shop.reverse(sale, {"MUG": 2}, reason="correction")
    assert predicted_and_real(shop, sale) == (None, 15)


@pytest.mark.parametrize("is_listing", [True, False])
def test_undo_of_a_waiting_backorder_frees_no_units(shop, is_listing):
    shop.reserve({"MUG": 4})
    seqs = [shop.receive({"MUG": 1}).seq, shop.backorder({"MUG": 50}).version]
    outcome = undo(shop, *seqs, is_listing=is_listing)
    assert results(outcome) == ["undone", "undone"]
    assert outcome.stock == [("MUG", "main", 21, 20, 4)]


@pytest.mark.parametrize("is_listing", [True, False])
def test_undo_takes_goods_off_a_truck_that_still_has_them(shop, is_listing):
    shop.put_location("truck", sellable=False)
    outcome = undo(shop, shop.transfer({"MUG": 5}, "main", "truck").seq, is_listing=is_listing)
    assert outcome.stock == [("MUG", "main", 15, 20, 0), ("MUG", "truck", 5, 0, 0)]


@pytest.mark.parametrize("is_listing", [True, False])
def test_undo_corrects_the_stock_of_an_item_that_it_creates_again(shop, is_listing):
    seq = shop.execute([calls.ship({"MUG": 20}), calls.delete_item("MUG")]).seq
    outcome = undo(shop, seq, is_listing=is_listing)
    assert (reasons(outcome), outcome.stock) == ("", [("MUG", "main", 0, 20, 0)])


@pytest.mark.parametrize("is_listing", [True, False])
@pytest.mark.parametrize(("sku", "edit"), [("MU", {"unit": "kg"}), ("MUG", {"name": "wrong"})])
def test_stock_fixes_only_the_unit_of_its_own_item(shop, sku, edit, is_listing):
    shop.put_item("MU")
    seq = shop.put_item(sku, **edit).version
    assert results(undo(shop, seq, is_listing=is_listing)) == ["undone"]
