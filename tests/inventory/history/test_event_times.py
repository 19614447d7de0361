"""The times that the ledger's lines get as events, and their order against counts."""

import pytest
from support.inventory.history_kit import History, count, overwrite, receive, reverse, sell

from distinv import calls
from distinv.config import SECOND
from distinv.inventory.apply.timeline import Count, EventTime
from distinv.inventory.protocol.rejections import Reason

COUNT = Count(time_us=100, seq=5, step=2, applied_seq=7, quantity=9)


@pytest.mark.parametrize(
    ("time", "is_contained"),
    [
        (EventTime(100, 4, is_late=False), True),
        (EventTime(101, 4, is_late=True), False),
        (EventTime(99, 6, is_late=True), True),
        (EventTime(99, 6, is_late=False), False),
        (EventTime(100, 6, is_late=True), False),
        (EventTime(100, 5, is_late=True, step=1), True),
        (EventTime(100, 5, is_late=True, step=2), False),
        (EventTime(100, 5, is_late=True), False),
    ],
)
def test_count_contains_what_was_entered_first_or_is_late(time, is_contained):
    assert time.is_in(COUNT) == is_contained


def test_counts_are_ordered_without_their_quantities():
    assert not COUNT.is_after(Count.of_last(COUNT.as_last()))
    assert COUNT._replace(step=3, quantity=0).is_after(COUNT)


def test_counts_are_tied_only_at_the_same_instant_and_step():
    assert COUNT.is_tied_with(COUNT._replace(applied_seq=0))
    assert not COUNT.is_tied_with(COUNT._replace(step=1))
    assert not COUNT.is_tied_with(COUNT._replace(seq=4))


def test_movement_that_was_too_recent_to_be_late_stays_after_the_count():
    shop = History()
    shop.run(count(7))
    shop.run(reverse(shop.run(receive(1, shop.moment(-SECOND)), after_us=SECOND)))
    assert shop.mugs() == 7


def test_movement_cannot_be_dated_into_the_future():
    shop = History()
    mistake = shop.run(receive(5, shop.moment(10**6 * SECOND)))
    shop.run(count(20))
    shop.run(reverse(mistake))
    assert shop.mugs() == 20


def test_overwrite_happens_when_it_is_entered_whatever_time_it_states():
    shop = History()
    stated, counted = shop.moment(), shop.moment(2 * SECOND)
    shop.run(overwrite(4, occurred_at=stated))
    shop.run(count(7, counted))
    assert shop.mugs() == 4


@pytest.mark.parametrize(("is_sale_first", "variance"), [(False, -3), (True, -2)])
def test_movement_keeps_its_side_of_a_line_that_its_command_recorded(is_sale_first, variance):
    shop = History()
    stocktake = shop.open_stocktake()
    steps = [sell(1), calls.record_count(stocktake, {"MUG": 7})]
    both = shop.run(*(steps if is_sale_first else steps[::-1]))
    shop.run(reverse(shop.run(overwrite(4))))  # This compares the line with the history again.
    assert shop.variance(stocktake) == variance
    shop.run(reverse(both))
    assert shop.variance(stocktake) == -3


def test_removing_a_line_does_not_count_its_level():
    shop = History()
    other, stocktake = shop.stocktake(1), shop.open_stocktake()
    steps = calls.record_count(stocktake, {"MUG": 7}), sell(1)
    shop.run(reverse(shop.run(*steps, calls.remove_from_count(other, ["MUG"]))))
    assert shop.variance(stocktake) == -3


def test_partial_correction_of_a_back_dated_count_precedes_a_line_that_was_entered_first():
    shop = History()
    then = shop.moment()
    stocktake = shop.stocktake(7)
    shop.run(reverse(shop.run(count(18, then)), 3))
    assert (shop.mugs(), shop.variance(stocktake)) == (15, -8)


def test_command_sees_the_movements_that_it_made_between_two_of_its_searches():
    shop = History()
    first, second = shop.moment(), shop.moment(2 * SECOND)
    shop.run(receive(4), sell(1), count(20, first), receive(2), count(30, second))
    assert shop.mugs() == 35


def test_hold_in_the_history_is_no_movement():
    shop = History()
    then = shop.moment()
    shop.run(calls.reserve({"MUG": 2}, commit=True), sell(1))
    shop.run(count(7, then))
    assert shop.mugs() == 6


def test_cancelled_movement_counts_once_for_an_even_earlier_count():
    shop = History()
    counted, delivered = shop.moment(), shop.moment(2 * SECOND)
    mistake = shop.run(count(99))
    shop.run(receive(5, delivered))
    shop.run(count(7, counted))
    shop.run(reverse(mistake))
    assert shop.mugs() == 12


def test_parts_that_corrected_a_count_disappear_with_it():
    shop = History()
    then = shop.moment()
    mistake = shop.run(count(18))
    shop.run(reverse(mistake, 3))
    shop.run(reverse(mistake))
    shop.run(count(7, then))
    assert shop.mugs() == 7


def test_correction_of_an_archived_command_precedes_only_the_counts_after_its_entry():
    shop = History()
    mistake = shop.run(receive(5))
    before = shop.moment()
    shop.run(reverse(mistake))
    after = shop.moment()
    shop.run(shop.archiving(mistake))
    assert shop.rejection(count(7, before)) == Reason.HISTORY_UNCERTAIN
    shop.run(count(7, after))
    assert shop.mugs() == 7


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"reason": "returned"}, {"reason": "big"}, {"late": "apply"}])
def test_return_keeps_its_own_time_after_its_sale_is_archived(options):
    shop = History()
    sale = shop.run(sell(2))
    then = shop.moment()
    shop.run(reverse(sale, **options))
    shop.run(shop.archiving(sale))
    shop.run(count(7, then))
    assert shop.mugs() == 9


def test_stocktake_of_protocol_2_is_an_overwrite_in_the_history():
    shop = History(protocol=2)
    then = shop.moment()
    shop.run(calls.apply_count(shop.stocktake(7)))
    shop.configure(4)
    shop.run(count(3, then))
    assert shop.mugs() == 7


@pytest.mark.parametrize(("options", "is_certain"), [({}, False), ({"restock": False}, True)])
def test_correction_of_a_sale_by_protocol_3_is_ambiguous_only_if_it_restocked(options, is_certain):
    shop = History(protocol=3)
    sale = shop.run(sell(2))
    then = shop.moment()
    shop.run(reverse(sale, reason="correction", **options))
    shop.configure(4)
    result = shop.attempt(count(7, then))
    assert getattr(result, "reason", None) == (None if is_certain else Reason.HISTORY_UNCERTAIN)


def test_correction_of_a_sale_by_protocol_4_has_the_time_of_the_sale():
    shop = History()
    sale = shop.run(sell(2))
    then = shop.moment()
    shop.run(reverse(sale, reason="correction"))
    shop.run(count(7, then))
    assert shop.mugs() == 7


@pytest.mark.parametrize("is_archived", [False, True])
def test_level_that_is_empty_now_may_have_been_stocked(is_archived):
    shop = History()
    sale = shop.run(sell(10))
    then = shop.moment()
    shop.run(count(0, location="back"))
    if is_archived:
        shop.run(shop.archiving(sale))
    late_sale = calls.ship({"MUG": 1}, locations=["back", "main"], occurred_at=then)
    assert shop.rejection(late_sale) == Reason.LOCATION_UNCERTAIN
