"""The bounds on the work of one command or entry, and the history rows that take what is left."""

import pytest
from support.inventory.inventory_kit import START_US
from support.inventory.till_log import TillLog, kinds_in

from distinv import calls
from distinv.config import SECOND
from distinv.inventory.protocol.commands import Kind
from distinv.inventory.protocol.outcomes import decode_outcome
from distinv.model import datetime_of

EXPIRE, READY = Kind.EXPIRE, Kind.BACKORDER_READY


def test_entry_expires_reservations_until_their_cost_reaches_the_limit():
    log = TillLog(protocol=1, reservations_expired=6)  # An expiry with one line costs 3.
    log.stock(A=5)
    log.run(calls.execute([calls.reserve({"A": 1}, ttl=1)] * 5))
    for _ in range(4):
        log.wait(SECOND)
    assert log.kinds_between_commands() == [[EXPIRE] * 2, [EXPIRE] * 2, [EXPIRE]]


def test_expiry_that_frees_the_goods_of_a_backorder_signals_it_at_once():
    log = TillLog(protocol=3)
    log.stock(A=1)
    log.run(calls.reserve({"A": 1}, ttl=1))
    log.run(calls.backorder({"A": 1}))
    log.wait(SECOND)
    assert log.kinds_between_commands() == [[EXPIRE], [READY]]


def test_signals_of_ready_backorders_fill_each_row_up_to_the_limit():
    log = TillLog(protocol=3, reservations_expired=4)  # A signal with one line costs 2.
    log.stock(A=0)
    log.run(calls.execute([calls.backorder({"A": 1})] * 5))
    log.run(calls.receive({"A": 5}))
    assert log.kinds_between_commands() == [[READY] * 2, [READY] * 2, [READY]]


def test_operation_may_start_until_the_cost_exceeds_four_times_the_line_limit():
    log = TillLog(protocol=2, lines_per_command=3)
    for sku in "ABC":
        log.stock(**{sku: 9})
    large, other, small = (
        log.run(calls.reserve(dict.fromkeys(skus, 1))) for skus in ("ABC", "ABC", "AB")
    )
    sale = calls.ship({"A": 1})  # A commit costs 1, and 2 for each line.
    error = log.rejection(calls.execute([calls.commit(large), calls.commit(other), sale]))
    assert (error.reason, error.operation) == ("too_much_work", 2)
    receipt = log.run(calls.execute([calls.commit(large), calls.commit(small), sale]))
    assert [level.committed for level in receipt.levels] == [2, 2, 1]


def test_ledger_row_may_have_exactly_effects_bytes():
    put = calls.execute([calls.put_item("A"), calls.put_item("B")])
    unlimited = TillLog(protocol=2)
    unlimited.run(put)
    size = len(unlimited.history()[0].body)
    log = TillLog(protocol=2, effects_bytes=size - 1)
    assert log.rejection(put).reason == "too_much_work"
    log.configure(2, effects_bytes=size)
    assert log.run(put).seq == 2


def test_movement_of_up_to_100_lines_is_exempt_from_effects_bytes_and_routine_below_that():
    log, skus = TillLog(protocol=2), [f"S{number}" for number in range(101)]
    log.stock(**dict.fromkeys(skus, 0))
    log.configure(2, effects_bytes=1)
    for lines, is_routine in [(99, True), (100, False)]:
        assert len(log.run(calls.receive(dict.fromkeys(skus[:lines], 1))).levels) == lines
        assert log.machine.was_routine is is_routine
    assert log.rejection(calls.receive(dict.fromkeys(skus, 1))).reason == "too_much_work"


def test_dated_movement_is_subject_to_effects_bytes_from_protocol_3_on():
    log = TillLog(protocol=2)
    log.stock(A=0)
    dated = calls.receive({"A": 1}, occurred_at=datetime_of(START_US))
    log.configure(2, effects_bytes=1)
    log.run(dated)
    log.configure(3, effects_bytes=1)
    assert log.rejection(dated).reason == "too_much_work"
    assert log.run(calls.receive({"A": 1})).levels[0].on_hand == 2


@pytest.mark.parametrize("protocol", [1, 2])
def test_signals_that_do_not_fit_their_command_follow_as_soon_as_protocol_2_is_in_force(
    monkeypatch, protocol
):
    monkeypatch.setattr("distinv.inventory.state.crossings.CROSSED_AT_ONCE", 2)
    log, signals = TillLog(protocol=protocol), [Kind.LOW_STOCK, Kind.OUT_OF_STOCK]
    log.stock(**dict.fromkeys("ABCDE", 5))
    log.run(calls.execute([calls.set_reorder_point(sku, 1) for sku in "ABCDE"]))
    log.run(calls.put_location("main", sellable=False))
    assert kinds_in(log.history()[2]) == [Kind.PUT_LOCATION, *signals * 2]
    if protocol == 1:
        assert log.kinds_between_commands() == []
        log.configure(2)
    assert log.kinds_between_commands() == [signals * 2, signals]


def test_stored_result_of_a_replay_is_marked_as_replayed():
    log, put = TillLog(protocol=1), calls.put_item("A", idempotency_key="key")
    log.run(put)
    log.run(put)
    results = [decode_outcome(log.machine.result(log.session, number)) for number in (1, 2)]
    assert [(each.seq, each.replayed) for each in results] == [(1, False), (1, True)]


def test_stale_level_in_a_rejection_has_its_waiting_units_from_protocol_3_on():
    log = TillLog(protocol=3)
    log.stock(A=0)
    log.run(calls.backorder({"A": 4}))
    assert log.rejection(calls.set_on_hand("A", 1, if_on_hand=9)).current.waiting == 4
