"""A stocktake line has the time of its earliest shelf, whichever shelf is entered first."""

from itertools import permutations

import pytest
from support.inventory.history_kit import History, count, overwrite, reverse, sell

from distinv import calls
from distinv.inventory.apply import timeline


def add_shelves(shop, shelves):
    stocktake = shop.open_stocktake()
    for units, time in shelves:
        shop.run(calls.record_count(stocktake, {"MUG": units}, add=True, occurred_at=time))
    return stocktake


@pytest.mark.slow
@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_shelves_give_the_same_stock_in_any_order(order):
    shop = History(protocol=5)
    shelves = []
    for units in 5, 3, 1:
        shelves.append((units, shop.moment()))
        shop.run(sell(1))
    applied = shop.run(calls.apply_count(add_shelves(shop, [shelves[index] for index in order])))
    assert shop.mugs() == 6
    shop.run(reverse(applied))
    assert shop.mugs() == 7
    assert shop.machine.problems() == []


@pytest.mark.parametrize(("protocol", "variance"), [(4, 2), (5, 0)])
def test_earlier_shelf_dates_its_line_from_protocol_5_on(protocol, variance):
    shop = History(protocol)
    morning = shop.moment()
    shop.run(sell(2))
    assert shop.variance(add_shelves(shop, [(4, None), (6, morning)])) == variance


@pytest.mark.parametrize("newer_figure", [count(9), overwrite(9)])
def test_shelf_from_before_a_newer_figure_does_not_supersede_its_line(newer_figure):
    shop = History(protocol=5)
    morning = shop.moment()
    shop.run(newer_figure)
    assert shop.variance(add_shelves(shop, [(4, None), (6, morning)])) == 1


def test_shelf_is_accepted_if_its_history_is_too_long(monkeypatch):
    shop = History(protocol=5)
    morning = shop.moment()
    shop.run(sell(2))
    stocktake = shop.open_stocktake()
    shop.run(calls.record_count(stocktake, {"CUP": 0, "MUG": 4}))
    monkeypatch.setattr(timeline, "BUDGET", -1)
    shop.run(calls.record_count(stocktake, {"MUG": 6}, add=True, occurred_at=morning))
    monkeypatch.setattr(timeline, "BUDGET", 1)
    shop.run(calls.record_count(stocktake, {"MUG": 1}, add=True, occurred_at=morning))
    shop.run(calls.apply_count(stocktake))
    assert shop.mugs() == 11


def test_long_history_of_an_added_shelf_leaves_the_budget_to_new_lines(monkeypatch):
    shop = History(protocol=5)
    morning = shop.moment()
    shop.run(sell(2))
    for _ in range(30):
        shop.run(calls.receive({"CUP": 1}))
    stocktake = shop.open_stocktake()
    shop.run(calls.record_count(stocktake, {"CUP": 30}))
    monkeypatch.setattr(timeline, "BUDGET", 200)
    shop.run(calls.record_count(stocktake, {"CUP": 0, "MUG": 10}, add=True, occurred_at=morning))
    assert shop.variance(stocktake) == 0


def test_added_shelf_leaves_the_budget_to_a_later_operation(monkeypatch):
    shop = History(protocol=5)
    morning = shop.moment()
    shop.run(sell(2))
    for _ in range(30):
        shop.run(calls.receive({"CUP": 1}))
    stocktake = shop.open_stocktake()
    shop.run(calls.record_count(stocktake, {"CUP": 30}))
    monkeypatch.setattr(timeline, "BUDGET", 200)
    shelf = calls.record_count(stocktake, {"CUP": 0}, add=True, occurred_at=morning)
    line = calls.record_count(stocktake, {"MUG": 10}, occurred_at=morning)
    shop.run(calls.execute([shelf, line]))
    assert shop.variance(stocktake) == 0
