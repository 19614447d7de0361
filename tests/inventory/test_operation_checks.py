"""The checks and side effects of stock and catalog operations, each at its boundary."""

import pytest
from support.inventory.inventory_kit import outcome
from support.inventory.till_log import TillLog, kinds_in

from distinv import calls
from distinv.api import query_builders as queries
from distinv.config import SECOND
from distinv.inventory.protocol.commands import Kind
from distinv.model import datetime_of

HOUR_US = 3_600 * SECOND


def count(quantity, **options):
    return calls.set_on_hand("A", quantity, force=True, reason="count", **options)


@pytest.mark.parametrize(
    "add",
    [
        lambda units: calls.adjust({"A": units}),
        lambda units: calls.transfer({"A": units}, "b", "main"),
    ],
    ids=["adjust", "transfer"],
)
def test_movement_may_fill_a_level_up_to_level_max(add):
    log = TillLog(protocol=2, level_max=7)
    log.stock(A=5)
    log.run(calls.execute([calls.put_location("b"), calls.receive({"A": 5}, location="b")]))
    assert str(log.rejection(add(3))) == "'A' at 'main' would exceed Limits.level_max."
    assert log.run(add(2)).levels[-1].on_hand == 7


def test_earlier_count_keeps_the_movements_after_it_from_protocol_4_on_up_to_level_max():
    log = TillLog(protocol=4, level_max=7)
    log.stock(A=1)
    counted_at = datetime_of(log.now_us + HOUR_US)
    log.now_us += 2 * HOUR_US
    log.run(calls.receive({"A": 3}))
    assert log.rejection(count(5, occurred_at=counted_at)).reason == "level_overflow"
    assert log.run(count(4, occurred_at=counted_at)).levels[0].on_hand == 7


def test_count_of_one_level_cannot_remove_reserved_units():
    log = TillLog()
    log.stock(A=5)
    log.run(calls.reserve({"A": 3}))
    assert str(log.rejection(count(2))).startswith("3 of 'A' wanted at 'main', 2 available")
    assert log.run(count(3)).levels[0].available == 0


def test_count_of_one_level_supersedes_its_line_in_an_open_stocktake():
    log = TillLog()
    log.stock(A=5)
    stocktake = log.run(calls.open_count())
    log.run(calls.record_count(stocktake, {"A": 4}))
    log.run(count(3))
    assert log.read(queries.get_count(stocktake)).lines[0].superseded


@pytest.mark.parametrize(
    "visit",
    [calls.set_reorder_point("A", 1), calls.put_item("A", unit="kg")],
    ids=["reorder point", "unit"],
)
def test_operation_that_visits_every_location_costs_a_line_for_each_ten(visit):
    log = TillLog(protocol=2)
    log.stock(A=0)
    log.run(calls.execute([calls.put_location(f"L{number}") for number in range(79)]))
    log.configure(2, lines_per_command=2)  # An operation may start after a cost of 8.
    command = calls.execute([visit, calls.put_item("B")])
    assert log.rejection(command).reason == "too_much_work"
    log.run(calls.delete_location("L0"))
    log.run(command)


def test_only_its_own_backorders_keep_an_item_from_changing_its_unit_or_being_deleted():
    log = TillLog(protocol=3)
    log.stock(A=0, B=0)
    log.run(calls.backorder({"A": 1}))
    assert log.rejection(calls.put_item("A", unit="kg")).reason == "has_backorders"
    assert log.rejection(calls.delete_item("A")).reason == "has_backorders"
    log.run(calls.put_item("B", unit="kg"))
    log.run(calls.delete_item("B"))


def test_item_is_deleted_only_at_the_expected_version():
    log = TillLog(protocol=1)
    item = log.run(calls.put_item("A"))
    assert log.rejection(calls.delete_item("A", if_version=9)).current == item.version
    log.run(calls.delete_item("A", if_version=item.version))


def test_outcome_has_the_previous_state_only_of_a_location_that_became_sellable():
    log, states = TillLog(protocol=1), []
    for sellable in (True, False, False, True):
        (applied,) = log.append(log.numbered(calls.put_location("main", sellable=sellable)))
        states.append([row.sellable for row in outcome(applied).locations])
    assert states == [[True], [False], [False], [False, True]]


def test_location_that_stops_being_sellable_signals_its_items():
    log = TillLog(protocol=1)
    log.stock(A=5)
    log.run(calls.set_reorder_point("A", 1))
    log.run(calls.put_location("main", sellable=False))
    assert kinds_in(log.history()[-1]) == [Kind.PUT_LOCATION, Kind.LOW_STOCK, Kind.OUT_OF_STOCK]


def test_location_change_that_is_rolled_back_causes_no_later_signal():
    log = TillLog(protocol=1)
    log.stock(A=5)
    log.run(calls.execute([calls.put_location("b"), calls.receive({"A": 5}, location="b")]))
    log.run(calls.set_reorder_point("A", 4))
    closed = calls.put_location("b", sellable=False)
    log.rejection(calls.execute([closed, calls.ship({"A": 1}), calls.ship({"A": 9})]))
    log.run(calls.ship({"A": 1}))
    assert kinds_in(log.history()[-1]) == [Kind.SHIP]
