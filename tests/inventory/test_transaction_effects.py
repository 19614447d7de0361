"""The stored effects and former units of a command, and their removal by a rollback."""

import msgspec
import pytest
from support.inventory.till_log import TillLog, kinds_in

from distinv import calls
from distinv.inventory.apply.transaction import applies
from distinv.inventory.apply.units import has_kept_unit
from distinv.inventory.protocol.commands import Kind, Ship

TOO_MANY = calls.ship({"A": 99})


def test_reorder_point_that_is_rolled_back_causes_no_later_signal():
    log = TillLog(protocol=1)
    log.stock(A=5)
    log.rejection(calls.execute([calls.set_reorder_point("A", 9), TOO_MANY]))
    log.run(calls.put_item("B"))
    assert kinds_in(log.history()[-1]) == [Kind.PUT_ITEM]


def test_amendment_that_is_rolled_back_does_not_signal_a_ready_backorder_again():
    log = TillLog(protocol=3)
    log.stock(A=5)
    order = log.run(calls.backorder({"A": 1}))
    log.rejection(calls.execute([calls.amend(order, {"A": 2}), TOO_MANY]))
    log.run(calls.put_item("B"))
    assert log.kinds_between_commands() == [[Kind.BACKORDER_READY]]


def test_amendment_of_a_backorder_keeps_the_units_of_an_unchanged_line():
    log = TillLog(protocol=3)
    log.stock(A=5, B=5)
    order = log.run(calls.backorder({"A": 1, "B": 2}))
    log.run(calls.amend(order, {"A": 1, "B": 4}))
    assert log.rejection(calls.ship({"A": 5})).shortages[0].available == 4
    assert log.rejection(calls.ship({"B": 2})).shortages[0].available == 1


def test_reserved_units_are_not_for_sale():
    log = TillLog(protocol=1)
    log.stock(A=5)
    log.run(calls.reserve({"A": 2}))
    assert log.rejection(calls.ship({"A": 4})).shortages[0].available == 3
    assert log.run(calls.ship({"A": 3})).levels[0].on_hand == 2


def test_ledger_stores_an_item_with_its_barcodes_only_from_protocol_3_on():
    log = TillLog(protocol=2)
    log.run(calls.put_item("A"))
    log.configure(3)
    log.run(calls.put_item("A", barcodes=["123"]))
    items = [msgspec.msgpack.decode(row.body)[0][3] for row in log.history()]
    assert [item[7:] for item in items] == [[], [["123"]]]


def test_operation_cannot_have_two_apply_functions():
    with pytest.raises(TypeError, match="already registered for Ship"):
        applies(Ship)


def test_reorder_point_is_not_converted_if_the_unit_changes_with_the_scale():
    log = TillLog(protocol=3)
    log.stock(A=0)
    log.run(calls.set_reorder_point("A", 5))
    error = log.rejection(calls.put_item("A", unit="kg", scale=3))
    assert error.reason == "unit_has_reorder_point"


def test_item_has_kept_its_unit_only_since_the_command_after_the_change():
    log = TillLog(protocol=3)
    log.stock(A=0)
    changed = log.run(calls.put_item("A", unit="kg")).version
    tables = log.machine._tables
    assert [has_kept_unit(tables, "A", seq) for seq in (changed, changed + 1)] == [False, True]
