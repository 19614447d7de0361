"""The frozen rules for counts and reversals, by which logs of protocols 2 and 3 must replay."""

import pytest
from support.inventory.history_kit import HOUR_US, History, count, overwrite, receive, reverse, sell

from distinv import Line, calls
from distinv.config import SECOND
from distinv.inventory.protocol.rejections import Reason


@pytest.fixture
def shop():
    return History(protocol=3)


# --- counts -----------------------------------------------------------------------------------


def test_overwrite_must_leave_the_reserved_units(shop):
    shop.run(calls.reserve({"MUG": 4}, commit=True))
    assert shop.rejection(overwrite(3)) == Reason.TOO_FEW
    shop.run(overwrite(4))
    assert shop.mugs() == 4


@pytest.mark.parametrize(("protocol", "variance"), [(2, -3), (3, None)])
def test_overwrite_supersedes_an_open_line_from_protocol_3_on(protocol, variance):
    shop = History(protocol)
    stocktake = shop.stocktake(7)
    shop.run(overwrite(4))
    assert (shop.mugs(), shop.variance(stocktake)) == (4, variance)


def test_count_has_its_stated_time_unless_that_lies_in_the_future(shop):
    before, then = shop.moment(SECOND - 1), shop.moment()
    shop.run(overwrite(5))
    assert not shop.is_counted(before)
    shop.run(count(7, then))
    assert (shop.is_counted(before), shop.is_counted(then)) == (True, False)
    shop.run(count(7, shop.moment(99 * HOUR_US)))
    assert not shop.is_counted(shop.moment())


def test_back_dated_line_expects_the_current_stock_unless_a_count_followed_it(shop):
    then = shop.moment()
    shop.run(sell(1))
    assert shop.variance(shop.stocktake(7, then)) == -2
    shop.run(count(9))
    assert shop.variance(shop.stocktake(7, then)) is None


@pytest.mark.parametrize(
    ("protocol", "reason"), [(2, Reason.BELOW_COMMITTED), (3, Reason.COUNT_OUTDATED)]
)
def test_stocktake_cannot_remove_more_than_is_left(protocol, reason):
    shop = History(protocol)
    stocktake = shop.stocktake(2)
    shop.run(sell(3))
    assert shop.rejection(calls.apply_count(stocktake)) == reason


@pytest.mark.parametrize(("protocol", "variances"), [(2, [-4, -2]), (3, [None, 1])])
def test_applied_stocktake_revises_the_other_open_ones_from_protocol_3_on(protocol, variances):
    shop = History(protocol)
    earlier, applied, later = shop.stocktake(6), shop.stocktake(7), shop.stocktake(8)
    shop.run(calls.apply_count(applied))
    assert (shop.mugs(), [shop.variance(earlier), shop.variance(later)]) == (7, variances)


def test_lines_of_one_command_do_not_supersede_each_other(shop):
    first, second = shop.open_stocktake(), shop.open_stocktake()
    shop.run(calls.record_count(first, {"MUG": 7}), calls.record_count(second, {"MUG": 8}))
    shop.run(calls.apply_count(second))
    assert shop.variance(first) == -1


@pytest.mark.parametrize("recorded_under", [2, 3])
def test_applied_line_contains_earlier_movements_only_if_it_has_a_time(recorded_under):
    shop = History(recorded_under)
    then = shop.moment()
    stocktake = shop.stocktake(7)
    shop.configure(3)
    shop.run(calls.apply_count(stocktake))
    assert shop.is_counted(then) == (recorded_under == 3)
    assert shop.machine.problems() == []


def test_only_the_reversal_of_the_last_count_falls_back_to_the_one_before(shop):
    moments, counts = [], []
    for units in 7, 8, 9:
        moments.append(shop.moment())
        counts.append(shop.run(count(units)))
    shop.run(reverse(counts[0]))
    assert (shop.mugs(), shop.is_counted(moments[2])) == (9, True)
    shop.run(reverse(counts[2]))
    assert (shop.mugs(), shop.is_counted(moments[1]), shop.is_counted(moments[2])) == (
        8,
        True,
        False,
    )


# --- reversals --------------------------------------------------------------------------------


def test_command_without_a_net_change_cannot_be_reversed(shop):
    assert shop.rejection(reverse(shop.run(receive(2), sell(2)))) == Reason.MOVED_NOTHING


def test_parts_of_a_sale_add_up_to_at_most_the_sale(shop):
    sale = shop.run(sell(5))
    shop.run(reverse(sale, 1))
    shop.run(reverse(sale, 1, restock=False))
    shop.run(reverse(sale, 1, location="back"))
    assert shop.rejection(reverse(sale, 3)) == Reason.NOT_RETURNABLE
    shop.run(reverse(sale))
    assert shop.rejection(reverse(sale)) == Reason.ALREADY_REVERSED
    assert (shop.mugs(), shop.mugs("back"), shop.machine.problems()) == (8, 1, [])


def test_returns_from_two_locations_to_one_are_added_up(shop):
    shop.run(receive(5, location="back"))
    sale = shop.run(sell(2), sell(3, location="back"))
    shop.run(reverse(sale, location="back"))
    assert (shop.mugs(), shop.mugs("back")) == (8, 7)


def test_part_of_a_transfer_is_reversed_at_both_ends(shop):
    transfer = shop.run(calls.transfer({"MUG": 5}, "main", "back"))
    one_end = calls.reverse(transfer, [Line("MUG", 2, "back")])
    assert shop.rejection(one_end) == Reason.TRANSFER_LINE
    shop.run(reverse(transfer, 2))
    assert (shop.mugs(), shop.mugs("back")) == (7, 3)


def test_reversal_needs_the_stock_and_the_original_unit(shop):
    sale = shop.run(sell(10))
    assert shop.rejection(reverse(shop.delivery)) == Reason.TOO_FEW
    shop.run(calls.put_item("MUG", unit="box"))
    assert shop.rejection(reverse(sale)) == Reason.UNIT_CHANGED_SINCE


@pytest.mark.parametrize(
    ("options", "mugs"),
    [({}, 8), ({"reason": "returned"}, 10), ({"late": "apply"}, 10), ({"units": 2}, 10)],
)
def test_counted_sale_comes_back_unless_it_is_corrected(shop, options, mugs):
    sale = shop.run(sell(2))
    shop.run(count(8))
    shop.run(reverse(sale, **options))
    assert shop.mugs() == mugs


def test_rest_of_a_partly_returned_sale_is_a_return(shop):
    sale = shop.run(sell(3))
    shop.run(reverse(sale, 1))
    shop.run(count(8))
    shop.run(reverse(sale))
    assert shop.mugs() == 10


def test_protocol_2_gives_a_reversal_no_default_reference():
    shop = History(protocol=2)
    undo = shop.run(reverse(shop.run(sell(2, reference="order"))))
    assert (shop.mugs(), shop.record(undo).effects[0].about.reference) == (10, "")


@pytest.mark.parametrize("offset_us", [-1, 0])
def test_correction_of_a_late_movement_restores_the_open_line(shop, offset_us):
    stocktake = shop.stocktake(7)
    hold = calls.reserve({"MUG": 1}, commit=True)
    shop.run(reverse(shop.run(receive(5, shop.moment(offset_us)), hold)))
    assert (shop.mugs(), shop.variance(stocktake)) == (10, -3)


def test_back_dated_overwrite_is_corrected_at_the_time_of_its_entry(shop):
    then = shop.moment()
    shop.run(count(7))
    shop.run(reverse(shop.run(overwrite(4, occurred_at=then))))
    assert shop.mugs() == 7


def test_movement_does_not_precede_a_line_of_its_own_command(shop):
    stocktake = shop.open_stocktake()
    shop.run(reverse(shop.run(calls.record_count(stocktake, {"MUG": 7}), receive(5))))
    assert shop.variance(stocktake) == -3


def test_correction_leaves_a_line_of_protocol_2_alone():
    shop = History(protocol=2)
    stocktake = shop.stocktake(7)
    shop.configure(3)
    shop.run(reverse(shop.run(receive(5))))
    assert shop.variance(stocktake) == -3


def test_stocktake_precedes_every_later_line_whenever_that_was_recorded(shop):
    first, second, third = shop.stocktake(7), shop.stocktake(8), shop.stocktake(9)
    mistake = shop.run(calls.apply_count(first))
    later = shop.run(calls.apply_count(second))
    shop.run(reverse(mistake))
    assert (shop.mugs(), shop.variance(third)) == (8, 1)
    shop.run(reverse(later))
    assert shop.mugs() + shop.variance(third) == 9


def test_correction_of_a_cancelled_movement_needs_no_stock(shop):
    then = shop.moment()
    shop.run(count(0))
    shop.run(reverse(shop.run(receive(5, then))))
    assert shop.mugs() == 0
