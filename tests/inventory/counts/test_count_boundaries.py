"""The count rule at equal times, within one command, after a rollback and across an upgrade."""

from itertools import permutations

import pytest
from support.inventory.history_kit import (
    IMPOSSIBLE,
    History,
    count,
    overwrite,
    receive,
    reverse,
    sell,
)

from distinv import calls
from distinv.config import SECOND
from distinv.inventory.protocol.rejections import Reason

# --- late movements ---------------------------------------------------------------------------


@pytest.mark.parametrize(("age_us", "mugs"), [(300 * SECOND - 1, 11), (300 * SECOND, 10)])
def test_movement_can_be_late_once_it_is_five_minutes_old(age_us, mugs):
    shop = History()
    shop.run(count(10))
    shop.run(receive(1, shop.moment(-1)), after_us=age_us - 1)
    assert shop.mugs() == mugs


@pytest.mark.parametrize(("age_us", "is_exact"), [(300 * SECOND - 1, True), (300 * SECOND, False)])
def test_reported_movement_is_marked_exact_only_if_it_is_too_recent_to_be_late(age_us, is_exact):
    """The mark is stored, so servers that disagreed about it would have different ledgers."""
    shop = History(protocol=8)
    report = calls.ship({"MUG": 1}, occurred_at=shop.moment(0), happened=True)
    (effect,) = shop.record(shop.run(report, after_us=age_us)).effects
    assert effect.is_exact is is_exact


def test_movement_at_the_very_time_of_a_count_goes_by_the_order_of_entry():
    shop = History()
    just_before, then = shop.moment(SECOND - 1), shop.moment()
    shop.run(receive(5, then))
    shop.run(count(20, then))
    assert shop.is_counted(just_before)
    assert not shop.is_counted(then)
    shop.run(reverse(shop.run(count(99))))
    assert shop.mugs() == 21


def test_back_dated_count_contains_an_earlier_operation_with_the_same_time():
    shop = History()
    then = shop.moment()
    shop.run(receive(5, then), count(20, then), receive(1, then))
    assert shop.mugs() == 21


def test_stock_never_dips_while_a_late_movement_is_cancelled():
    shop = History()
    then = shop.moment()
    shop.run(count(1))
    sale, delivery = shop.run(sell(3, then)), shop.run(receive(3, then))
    assert shop.entries_of(sale) == [("already_counted", 3, 4), ("ship", -3, 1)]
    assert shop.entries_of(delivery) == [("receive", 3, 4), ("already_counted", -3, 1)]


def test_cancelling_a_late_sale_must_not_exceed_the_level_limit():
    shop = History(level_max=12)
    then = shop.moment()
    shop.run(count(10))
    shop.run(sell(2, then))
    assert shop.rejection(sell(3, then)) == Reason.LEVEL_OVERFLOW


@pytest.mark.parametrize("is_back_dated", [False, True])
def test_return_that_is_called_a_correction_keeps_its_own_time(is_back_dated):
    shop = History()
    sale = shop.run(sell(2))
    counted, returned = shop.moment(), shop.moment(2 * SECOND) if is_back_dated else None
    shop.run(reverse(sale, location="main", reason="correction", occurred_at=returned))
    shop.run(count(5, counted))
    assert shop.mugs() == 7


def test_movement_that_a_count_contains_leaves_a_later_open_line_alone():
    shop = History()
    then = shop.moment()
    shop.run(count(10))
    stocktake = shop.stocktake(8)
    shop.run(receive(5, then))
    assert shop.variance(stocktake) == -2


# --- the last count of a level ----------------------------------------------------------------


@pytest.mark.parametrize("protocol", [3, 4])
def test_rejected_command_neither_adds_nor_withdraws_a_count(protocol):
    shop = History(protocol)
    then = shop.moment()
    shop.rejection(count(7), IMPOSSIBLE)
    assert not shop.is_counted(then)
    shop.rejection(reverse(shop.run(count(7))), IMPOSSIBLE)
    assert shop.is_counted(then)


def test_count_that_only_an_overwrite_superseded_still_contains_older_movements():
    shop = History()
    shop.run(count(10))
    delivered, counted = shop.moment(), shop.moment(2 * SECOND)
    shop.run(overwrite(4))
    shop.run(count(7, counted))
    assert shop.is_counted(delivered)
    assert shop.mugs() == 4


def test_superseded_count_neither_replaces_nor_withdraws_the_later_one():
    shop = History()
    counted, delivered = shop.moment(), shop.moment(2 * SECOND)
    shop.run(count(8))
    superseded = shop.run(count(7, counted))
    assert shop.is_counted(delivered)
    shop.run(reverse(superseded))
    assert shop.is_counted(delivered)
    assert shop.mugs() == 8


def test_correction_of_a_movement_does_not_become_the_reversal_of_a_count():
    shop = History()
    correction = shop.run(reverse(shop.run(receive(5))))
    shop.run(count(10))
    shop.run(reverse(correction, late="apply"))
    assert shop.mugs() == 15


def test_reversal_of_a_count_is_a_correction_whatever_its_reason():
    shop = History()
    then = shop.moment()
    undo = shop.run(reverse(shop.run(count(7)), reason="returned"))
    assert not shop.is_counted(then)
    shop.run(count(20, then), receive(1))
    shop.run(reverse(undo, reason="returned"))
    assert shop.mugs() == 8


@pytest.mark.parametrize(("mistake", "mugs"), [(count, 7), (overwrite, 10)])
def test_last_part_of_a_reversal_withdraws_a_count_but_not_an_overwrite(mistake, mugs):
    """The overwrite still supersedes an older count. Existing logs must replay in this way."""
    shop = History()
    before = shop.moment()
    seq = shop.run(mistake(14))
    shop.run(reverse(seq, 1))
    shop.run(reverse(seq, 3))
    shop.run(count(7, before))
    assert shop.mugs() == mugs


def test_overwrite_can_be_undone_and_redone_after_later_sales():
    shop = History()
    mistake = shop.run(overwrite(6))
    shop.run(sell(1))
    undo = shop.run(reverse(mistake))
    assert shop.mugs() == 9
    shop.run(reverse(undo))
    assert shop.mugs() == 5


def test_correction_after_the_last_count_does_not_need_the_archived_count():
    shop = History()
    counted = shop.run(count(7))
    mistake = shop.run(receive(5))
    shop.run(shop.archiving(counted))
    shop.run(reverse(mistake))
    assert shop.mugs() == 7


def test_count_is_rejected_if_it_needs_a_count_that_an_archived_command_applied():
    shop = History()
    mistake = shop.run(count(7))
    then = shop.moment()
    shop.run(reverse(mistake))
    shop.run(shop.archiving(mistake))
    assert shop.rejection(count(5, then)) == Reason.HISTORY_MISSING


def test_count_at_the_very_time_of_the_last_archived_command_contains_it():
    shop = History()
    just_before, then = shop.moment(-1), shop.moment(0)
    shop.run(shop.archiving(shop.delivery))
    assert shop.rejection(count(7, just_before)) == Reason.HISTORY_MISSING
    shop.run(count(7, then))
    assert shop.mugs() == 7


def test_counts_in_the_same_microsecond_go_by_the_order_of_entry():
    shop = History()
    first = shop.run(count(7))
    shop.run(sell(1), after_us=0)
    second = shop.run(count(20), after_us=0)
    shop.run(sell(2), after_us=0)
    third = shop.run(count(30), after_us=0)
    shop.run(sell(3), after_us=0)
    for seq, mugs in (third, 15), (first, 15), (second, 4):
        shop.run(reverse(seq))
        assert shop.mugs() == mugs


def test_levels_of_one_back_dated_stocktake_each_keep_their_later_movements():
    shop = History()
    shop.run(calls.receive({"CUP": 10}))
    shop.run(sell(1))
    then = shop.moment()
    shop.run(calls.purchase({"MUG": 2, "CUP": 3}))
    stocktake = shop.stocktake(5, then, CUP=5)
    assert (shop.variance(stocktake), shop.variance(stocktake, "CUP")) == (-4, -5)


# --- open lines -------------------------------------------------------------------------------


def test_open_line_follows_only_the_corrections_of_earlier_movements():
    shop = History()
    earlier = shop.run(receive(5))
    stocktake = shop.stocktake(12)
    shop.run(reverse(shop.run(receive(4))))
    assert shop.variance(stocktake) == -3
    shop.run(reverse(earlier))
    assert shop.variance(stocktake) == 2


def test_open_line_applies_again_when_what_superseded_it_is_reversed():
    shop = History()
    stocktake = shop.stocktake(7)
    for later in count(4), overwrite(4):
        seq = shop.run(later)
        shop.run(sell(1))
        assert shop.variance(stocktake) is None
        shop.run(reverse(seq))
        assert shop.variance(stocktake) == -3


# --- counts from before an upgrade ------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
def test_withdrawing_counts_of_protocol_3_leaves_the_latest_remaining_one(order):
    shop = History(protocol=3)
    counts = {}
    for index in range(3):
        counts[index] = shop.moment(), shop.run(count(20 + 10 * index))
        shop.run(sell(1))
    shop.configure(4)
    for index in order[:2]:
        shop.run(reverse(counts.pop(index)[1]))
        assert shop.mugs() == [17, 28, 39][max(counts)]
        assert shop.is_counted(counts[max(counts)][0])
        shop.run(reverse(shop.machine.seq))
    shop.run(reverse(counts[order[2]][1]))
    assert shop.mugs() == 7


def test_first_count_of_protocol_3_can_be_withdrawn_without_the_history_before_it():
    shop = History(protocol=3)
    mistake = shop.run(count(7))
    shop.configure(4)
    shop.run(shop.archiving(shop.delivery))
    shop.run(reverse(mistake))
    assert shop.mugs() == 10


def test_count_that_protocol_3_restored_without_remembering_it_can_be_withdrawn():
    shop = History(protocol=3)
    shop.run(count(7))
    redo = shop.run(reverse(shop.run(reverse(shop.run(count(8))))))
    shop.configure(4)
    shop.run(reverse(redo))
    assert shop.mugs() == 7


def test_count_that_protocol_3_withdrew_is_in_force_again_after_a_redo():
    shop = History(protocol=3)
    then = shop.moment()
    undo = shop.run(reverse(shop.run(count(7))))
    shop.configure(4)
    shop.run(reverse(undo))
    assert shop.is_counted(then)
    assert shop.mugs() == 7


def test_line_of_protocol_2_changes_the_stock_without_becoming_the_last_count():
    shop = History(protocol=2)
    stocktake = shop.stocktake(7)
    shop.configure(4)
    applied = shop.run(calls.apply_count(stocktake))
    (recount,) = shop.record(applied).effects[0].recounts
    assert (shop.mugs(), recount.after) == (7, None)
    shop.run(reverse(applied))
    assert (shop.mugs(), shop.machine.problems()) == (10, [])


def test_line_of_protocol_2_stays_superseded_because_it_has_no_time():
    shop = History(protocol=2)
    stocktake = shop.stocktake(7)
    shop.configure(4)
    shop.run(reverse(shop.run(overwrite(4))))
    assert shop.variance(stocktake) is None
    assert shop.entries_of(shop.run(calls.apply_count(stocktake))) == []
