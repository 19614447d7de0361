"""Stocktakes at their limits, the holds that they release, and lines from before an upgrade."""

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
from distinv.api import query_builders
from distinv.inventory.protocol.history import Kind
from distinv.inventory.protocol.rejections import Reason


def hold(lines):
    return calls.reserve(lines, ttl=86_400)


def releasing(stocktake):
    return calls.apply_count(stocktake, on_shortage="release_held")


def kinds(shop, seq):
    return [effect.kind for effect in shop.record(seq).effects]


def test_rejected_command_leaves_the_stocktakes_and_their_ids_as_they_were():
    shop = History()
    stocktake = shop.stocktake(7)
    shop.rejection(calls.record_count(stocktake, {"MUG": 1}), calls.open_count(), IMPOSSIBLE)
    assert (shop.variance(stocktake), shop.open_stocktake()) == (-3, stocktake + 1)


def test_removing_lines_is_all_or_nothing_and_reaches_the_ledger():
    shop = History()
    stocktake = shop.stocktake(7, CUP=1)
    assert shop.rejection(calls.remove_from_count(stocktake, ["MUG", "X"])) == Reason.NOT_COUNTED
    shop.run(calls.remove_from_count(stocktake, ["MUG"]))
    (line,) = shop.read(query_builders.get_count(stocktake)).lines
    assert (line.sku, shop.machine.problems()) == ("CUP", [])


def test_stocktake_may_be_exactly_full():
    shop = History(lines_per_command=2)
    stocktake = shop.stocktake(7, CUP=1)
    (sku,) = shop.put_items(1)
    assert shop.rejection(calls.record_count(stocktake, {sku: 1})) == Reason.COUNT_FULL


def test_units_cannot_be_added_to_a_line_in_another_unit():
    shop = History()
    stocktake = shop.stocktake(7, CUP=1)
    shop.run(calls.put_item("CUP", unit="box"))
    addition = calls.record_count(stocktake, {"CUP": 1}, add=True)
    assert shop.rejection(addition) == Reason.UNIT_CHANGED


def test_variance_must_not_raise_a_level_above_its_limit():
    shop = History(level_max=20)
    stocktake = shop.stocktake(15)
    shop.run(receive(6))
    assert shop.rejection(calls.apply_count(stocktake)) == Reason.LEVEL_OVERFLOW
    shop.run(sell(1))
    shop.run(calls.apply_count(stocktake))
    assert shop.mugs() == 20


def test_stocktake_may_remove_all_but_the_committed_units():
    shop = History()
    shop.run(calls.reserve({"MUG": 4}, commit=True))
    assert shop.rejection(releasing(shop.stocktake(3))) == Reason.BELOW_COMMITTED
    shop.run(calls.apply_count(shop.stocktake(4)))
    assert shop.mugs() == 4


def test_only_the_newest_holds_that_cover_a_shortage_are_released():
    shop = History()
    shop.run(calls.receive({"CUP": 5}))
    stocktake = shop.stocktake(5)
    shop.run(hold({"MUG": 5}), hold({"MUG": 2}), hold({"MUG": 1, "CUP": 1}), hold({"CUP": 1}))
    assert [row.id for row in shop.attempt(releasing(stocktake)).reservations] == [3, 2]


def test_released_lines_count_towards_the_work_of_the_command():
    shop = History()
    stocktake = shop.stocktake(0)
    shop.run(*[hold({"MUG": 1})] * 8)
    shop.configure(lines_per_command=2)
    assert shop.rejection(calls.put_item("CUP"), releasing(stocktake)) == Reason.RELEASES_TOO_MUCH
    assert len(shop.attempt(releasing(stocktake)).reservations) == 8


def test_late_movement_finds_its_lines_among_many_and_at_its_own_location_only():
    shop = History()
    others = dict.fromkeys(shop.put_items(40), 0)
    shop.run(calls.put_item("Z"))
    then = shop.moment()
    stocktake, elsewhere = shop.stocktake(7, **others), shop.open_stocktake("back")
    shop.run(calls.record_count(elsewhere, {"MUG": 1}))
    shop.run(calls.receive({"MUG": 1, "Z": 1}, occurred_at=then))
    assert (shop.variance(stocktake), shop.variance(elsewhere)) == (-4, 1)


def test_late_movement_does_not_revise_a_superseded_line():
    shop = History()
    then = shop.moment()
    shop.stocktake(7)
    shop.run(overwrite(4))
    assert kinds(shop, shop.run(receive(1, then))) == [Kind.RECEIVE]


@pytest.mark.parametrize("change", [calls.delete_location("back"), calls.put_item("CUP", unit="g")])
def test_superseded_line_is_not_booked_if_its_level_has_changed_its_meaning(change):
    shop = History()
    stocktake = shop.open_stocktake("back")
    shop.run(calls.record_count(stocktake, {"CUP": 1}))
    shop.run(overwrite(0, "CUP", location="back"))
    shop.run(change)
    assert shop.entries_of(shop.run(calls.apply_count(stocktake))) == []


def test_superseded_line_of_an_applied_stocktake_applies_when_the_later_count_is_reversed():
    shop = History()
    stocktake = shop.stocktake(7)
    later = shop.run(count(4))
    shop.run(calls.apply_count(stocktake))
    shop.run(reverse(later))
    assert shop.mugs() == 7


# --- lines from before an upgrade -------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("has_sold", [False, True])
def test_back_dated_line_of_protocol_3_is_revised_only_if_the_stock_had_moved(has_sold):
    shop = History(protocol=3)
    then = shop.moment()
    shop.run(sell(2) if has_sold else calls.put_item("CUP"))
    stocktake = shop.stocktake(7, then)
    shop.configure(4)
    applied = shop.run(calls.apply_count(stocktake))
    assert kinds(shop, applied) == [Kind.REVISE_COUNT] * has_sold + [Kind.APPLY_COUNT]
    assert (shop.mugs(), shop.machine.problems()) == (7 - 2 * has_sold, [])


def test_archived_line_of_protocol_3_is_not_applied_if_it_may_have_been_back_dated():
    shop = History(protocol=3)
    stocktake = shop.open_stocktake()
    recorded = shop.run(sell(1), calls.record_count(stocktake, {"MUG": 7}))
    shop.configure(4)
    shop.run(shop.archiving(recorded))
    assert shop.rejection(calls.apply_count(stocktake)) == Reason.HISTORY_MISSING


def test_line_of_protocol_3_stays_superseded_by_a_count_of_its_own_command():
    shop = History(protocol=3)
    stocktake = shop.open_stocktake()
    shop.run(calls.record_count(stocktake, {"MUG": 7}), count(4))
    shop.configure(4)
    assert shop.entries_of(shop.run(calls.apply_count(stocktake))) == []
