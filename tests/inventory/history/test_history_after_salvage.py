"""Counts and reversals do not rely on the history before a salvage, which may have gaps."""

import pytest
from support.inventory.history_kit import History, count, receive, reverse, sell
from support.inventory.inventory_kit import outcome
from support.inventory.till_log import TillLog

from distinv import calls
from distinv.api import query_builders as queries
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.rejections import Reason
from distinv.runtime.maintenance.salvage import salvage


@pytest.fixture
def shop(tmp_path):
    shop = History(path=tmp_path / "store")
    yield shop
    shop.machine.close()


def lose(seq):
    return f"DELETE FROM ledger WHERE seq = {seq}"


def test_counts_begin_at_the_salvage(shop):
    lost = shop.run(calls.receive({"CUP": 1}))
    counted = shop.run(count(7))
    shop.run(calls.put_item("CUP"))
    before, then = shop.moment(-1), shop.moment(1)
    shop.salvage(lose(lost))
    assert shop.rejection(reverse(lost)) == Reason.SEQ_LOST
    assert shop.rejection(reverse(counted)) == Reason.HISTORY_MISSING
    shop.run(sell(1))
    assert shop.rejection(count(5, before)) == Reason.HISTORY_MISSING
    shop.run(count(5, then))
    assert shop.mugs() == 4


def test_return_does_not_replace_a_reversal_whose_record_is_lost(shop):
    sale = shop.run(sell(2))
    shop.salvage(lose(shop.run(reverse(sale))))
    assert shop.rejection(reverse(sale, reason="returned")) == Reason.ALREADY_REVERSED
    assert shop.mugs() == 10


@pytest.mark.slow
def test_nothing_is_reversed_if_the_record_of_earlier_reversals_is_incomplete(shop):
    lost = shop.run(reverse(shop.run(receive(1))))
    sale = shop.run(sell(2))
    shop.salvage(lose(lost), "DELETE FROM reversals")
    assert shop.rejection(reverse(sale, reason="returned")) == Reason.SEQ_LOST
    shop.run(reverse(shop.run(sell(2)), reason="returned"))
    assert shop.mugs() == 8


@pytest.mark.slow
def test_archive_across_a_salvage_replays_only_what_followed_it(shop):
    lost = shop.run(receive(1))
    shop.run(sell(2), calls.reserve({"MUG": 1}, ttl=60))
    shop.salvage(lose(lost))
    shop.run(shop.archiving(shop.run(sell(1))))
    shop.run(sell(1))
    assert (shop.machine.due_us, shop.mugs(), shop.machine.problems()) == (None, 7, [])


def test_retry_of_a_lost_command_is_rejected_and_not_booked_again(tmp_path):
    sale = calls.ship({"A": 1}, idempotency_key="key")
    with TillLog(tmp_path / "store") as log:
        log.stock(A=5)
        lost = log.run(sale).seq
        log.stock(B=5)
        log.machine.close()
        log.tamper(lose(lost))
        salvage(tmp_path / "store", tmp_path / "salvaged")
        log.machine = StateMachine(str(tmp_path / "salvaged"))
        (applied,) = log.append(log.numbered(sale))
        assert outcome(applied).reason == Reason.KEY_OF_LOST_COMMAND
        assert log.read(queries.available("A")) == 4
