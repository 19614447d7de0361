"""Rules for counts, reversals and orders that need an upgrade, a small limit or a rare history."""

import pytest
from support.inventory.history_kit import History, count
from support.overwrites import overwrite_call

from distinv import calls
from distinv.inventory.protocol.rejections import Reason

# --- protocol 3, and its history after an upgrade ---------------------------------------------


def test_protocol_3_correction_of_an_already_counted_movement_changes_nothing():
    shop = History(protocol=3)
    sale = shop.run(calls.purchase({"MUG": 2}))
    shop.run(count(8))
    already_counted = shop.run(calls.reverse(sale))
    shop.run(calls.reverse(already_counted))
    assert shop.mugs() == 8


def test_protocol_3_reversal_of_a_stocktake_revises_a_later_open_line():
    shop = History(protocol=3)
    mistake = shop.run(calls.apply_count(shop.stocktake(3)))
    recount = shop.stocktake(9)
    shop.run(calls.reverse(mistake))
    shop.run(calls.apply_count(recount))
    assert shop.mugs() == 9


@pytest.mark.parametrize(
    ("options", "location"),
    [({"reason": "too small"}, "main"), ({"reason": "correction", "location": "back"}, "back")],
)
def test_protocol_3_return_keeps_its_own_time_after_the_upgrade(options, location):
    shop = History(protocol=3)
    sale = shop.run(calls.purchase({"MUG": 2}))
    before_return = shop.moment()
    shop.run(calls.reverse(sale, **options))
    shop.configure(4)
    shop.run(count(5, location=location, at=before_return))
    assert shop.mugs(location) == 7


def test_all_counts_of_protocol_3_can_be_withdrawn_although_it_remembered_only_two():
    shop = History(protocol=3)
    first, second, third = shop.run(count(7)), shop.run(count(8)), shop.run(count(9))
    shop.configure(4)
    for seq, mugs in (third, 8), (second, 7), (first, 10):
        shop.run(calls.reverse(seq))
        assert shop.mugs() == mugs


# --- open stocktakes --------------------------------------------------------------------------


def test_open_line_is_superseded_again_when_a_set_on_hand_is_restored():
    shop = History()
    stocktake = shop.stocktake(7)
    overwrite = shop.run(overwrite_call("MUG", 4))
    undo = shop.run(calls.reverse(overwrite))
    shop.run(calls.reverse(undo))
    applied = shop.accepted(calls.apply_count(stocktake))
    assert [line.superseded for line in applied.counts[0].lines] == [True]
    assert shop.mugs() == 4


def test_superseded_line_stays_superseded_after_an_unrelated_correction():
    shop = History()
    stocktake = shop.stocktake(7)
    shop.run(overwrite_call("MUG", 4))
    shop.run(calls.reverse(shop.run(calls.receive({"MUG": 1}))))
    shop.run(calls.apply_count(stocktake))
    assert shop.mugs() == 4


def test_superseded_line_of_a_deleted_item_does_not_block_its_stocktake():
    shop = History()
    stocktake = shop.stocktake(7, CUP=1)
    shop.run(overwrite_call("CUP", 0))
    shop.run(calls.delete_item("CUP"))
    shop.run(calls.apply_count(stocktake))
    assert shop.mugs() == 7


def test_stocktake_releases_a_hold_and_not_a_newer_committed_reservation():
    shop = History()
    hold = shop.accepted(calls.reserve({"MUG": 4}, ttl=86_400)).reservations[0]
    shop.run(calls.reserve({"MUG": 4}, commit=True))
    stocktake = shop.stocktake(5)
    applied = shop.accepted(calls.apply_count(stocktake, on_shortage="release_held"))
    assert [row.id for row in applied.reservations] == [hold.id]


def test_adding_to_a_stocktake_line_cannot_exceed_the_level_limit():
    shop = History(level_max=20)
    stocktake = shop.stocktake(15)
    shop.run(calls.record_count(stocktake, {"MUG": 5}, add=True))
    assert shop.attempt(calls.record_count(stocktake, {"MUG": 1}, add=True)).reason == (
        Reason.LEVEL_OVERFLOW
    )


@pytest.mark.slow
def test_movement_that_would_revise_too_many_open_lines_is_rejected():
    shop = History(lines_per_command=1)
    before_counts = shop.moment()
    for _ in range(10):
        shop.stocktake(7)
    late_sale = calls.purchase({"MUG": 1}, occurred_at=before_counts)
    shop.run(late_sale)
    shop.stocktake(7)
    assert shop.attempt(late_sale).reason == Reason.TOO_MUCH_WORK
    assert shop.mugs() == 9


def test_late_movement_revises_its_line_of_a_long_stocktake():
    shop = History()
    others = {f"{letter}{number}": 0 for letter in "AZ" for number in range(10)}
    shop.run(calls.execute([calls.put_item(sku) for sku in others]))
    before_count = shop.moment()
    stocktake = shop.stocktake(7, **others)
    shop.run(calls.purchase({"MUG": 2}, occurred_at=before_count))
    shop.run(calls.apply_count(stocktake))
    assert shop.mugs() == 7


# --- reversals --------------------------------------------------------------------------------


@pytest.mark.parametrize("deletion", [calls.delete_location("back"), calls.delete_item("CUP")])
def test_deleted_level_that_was_counted_as_empty_does_not_block_a_reversal(deletion):
    shop = History()
    empty = calls.set_on_hand("CUP", 0, location="back", force=True, reason="count")
    mistake = shop.run(calls.execute([empty, calls.receive({"MUG": 5})]))
    shop.run(deletion)
    shop.run(calls.reverse(mistake))
    assert shop.mugs() == 10


def test_command_cannot_complete_a_reversal_and_then_restore_its_allowance():
    shop = History()
    sale = shop.run(calls.purchase({"MUG": 2}))
    first_return = shop.run(calls.reverse(sale, {"MUG": 1}))
    both = calls.execute([calls.reverse(sale), calls.reverse(first_return)])
    assert shop.attempt(both).reason == Reason.ALREADY_REVERSED
    assert shop.mugs() == 9


@pytest.mark.slow
def test_series_of_reversals_has_a_maximum_length():
    shop = History()
    seq = shop.run(calls.receive({"MUG": 1}))
    for _ in range(51):
        seq = shop.run(calls.reverse(seq))
    assert shop.attempt(calls.reverse(seq)).reason == Reason.HISTORY_TOO_LONG


# --- orders -----------------------------------------------------------------------------------


def test_order_that_splits_into_too_many_lines_is_rejected():
    shop = History(lines_per_command=1)
    shop.run(calls.receive({"MUG": 1}, location="back"))
    order = calls.ship({"MUG": 11}, locations=["main", "back"])
    assert shop.attempt(order).reason == Reason.TOO_MANY_LINES


def test_shortage_names_at_most_eight_locations():
    shop = History()
    locations = list("abcdefghi")
    shop.run(calls.execute([calls.put_location(name) for name in locations]))
    rejection = shop.attempt(calls.ship({"MUG": 1}, locations=locations))
    assert rejection.detail.rows[0].location == "a, b, c, d, e, f, g, h, ..."


def test_amend_counts_the_shipped_lines_against_the_line_limit():
    shop = History(lines_per_command=1)
    shop.run(calls.receive({"CUP": 1}))
    order = shop.accepted(calls.reserve({"MUG": 2}, commit=True)).reservations[0]
    shop.run(calls.fulfill(order.id, {"MUG": 1}))
    assert shop.attempt(calls.amend(order.id, {"CUP": 1})).reason == Reason.TOO_MANY_LINES


def test_shipped_total_of_a_reservation_cannot_exceed_the_level_limit():
    shop = History(level_max=10)
    order = shop.accepted(calls.reserve({"MUG": 10}, commit=True)).reservations[0]
    shop.run(calls.fulfill(order.id, {"MUG": 9}))
    shop.run(calls.receive({"MUG": 1}))
    shop.run(calls.amend(order.id, {"MUG": 2}))
    assert shop.attempt(calls.fulfill(order.id)).reason == Reason.LEVEL_OVERFLOW


def test_backorder_cannot_be_committed_at_a_location_that_is_no_longer_sellable():
    shop = History()
    order = shop.accepted(calls.backorder({"MUG": 1}, location="back")).reservations[0]
    shop.run(calls.receive({"MUG": 1}, location="back"))
    shop.run(calls.put_location("back", sellable=False))
    assert shop.attempt(calls.commit(order.id)).reason == Reason.NOT_SELLABLE
