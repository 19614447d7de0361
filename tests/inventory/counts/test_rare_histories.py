"""Counts and reversals in histories that are unusual, from an older protocol, or incomplete."""

from contextlib import closing

import pytest
from msgspec.structs import replace
from support.inventory.history_kit import History, count, receive, reverse, sell

from distinv import calls
from distinv.inventory.apply.allowances import record_if_reversible
from distinv.inventory.apply.count_search import movements_after
from distinv.inventory.apply.landmarks import Landmarks
from distinv.inventory.apply.timeline import Count, EventTime, LevelEvent
from distinv.inventory.apply.transaction import Transaction
from distinv.inventory.ledger.ledger_table import LedgerTable
from distinv.inventory.protocol.rejections import Reason

MUGS = "MUG", "main"


# --- skipping over the counts of protocol 3 ---------------------------------------------------


@pytest.mark.parametrize("has_withdrawn_count", [False, True])
def test_search_skips_to_a_count_that_protocol_3_has_forgotten(has_withdrawn_count):
    shop = History(3)
    first = shop.run(count(20))
    if has_withdrawn_count:
        shop.run(reverse(shop.run(count(99))))
    mistakes = []
    for units in 30, 40:
        shop.run(sell(1))
        mistakes.append(shop.run(count(units)))
    shop.configure(5)
    for mistake, mugs in zip([*reversed(mistakes), first], [29, 18, 8]):
        shop.run(reverse(mistake))
        assert shop.mugs() == mugs


# --- landmarks --------------------------------------------------------------------------------


def newest_landmark(shop, seq, changed=None):
    """Return the mugs' newest landmark up to `seq`, as if the ledger had the `changed` records."""
    tables = shop.machine._tables
    records = changed or {}
    landmarks = Landmarks(tables, lambda seq: records.get(seq, tables.ledger.record(seq)))
    return landmarks.newest(MUGS, seq)


def test_command_that_also_changes_the_catalog_is_no_landmark():
    shop = History(5)
    counted = shop.run(count(7))
    sale = shop.run(calls.put_item("MUG", name="Mug"), sell(1))
    shop.run(count(0, sku="CUP"))  # Reading this candidate gives the chain its turn.
    assert newest_landmark(shop, sale) == counted


def test_command_in_a_chain_that_lacks_the_level_cannot_be_skipped():
    shop = History(5)
    sale = shop.run(sell(1))
    shop.run(count(0, sku="CUP"))
    assert newest_landmark(shop, sale) == 0
    assert newest_landmark(shop, sale, {sale: replace(shop.record(sale), effects=())}) == sale


def test_missing_candidate_is_a_landmark_only_for_the_levels_whose_chain_has_it():
    shop = History(5)
    sale = shop.run(sell(1))
    cups = shop.run(count(0, sku="CUP"))
    assert newest_landmark(shop, sale, {cups: None}) == 0
    mugs = shop.run(count(7))
    assert newest_landmark(shop, mugs, {mugs: None}) == mugs


def test_reversal_that_names_no_original_is_an_ordinary_movement_and_no_landmark():
    shop = History(5)
    undo = shop.run(reverse(shop.run(reverse(shop.run(sell(1))))))
    record = shop.record(undo)
    effects = tuple(replace(effect, subject=None) for effect in record.effects)
    assert newest_landmark(shop, undo) == undo
    assert newest_landmark(shop, undo, {undo: replace(record, effects=effects)}) == 0


# --- events -----------------------------------------------------------------------------------


def test_movements_after_leaves_out_an_event_without_a_time():
    dated, undated = LevelEvent(1, (EventTime(9, 9, is_late=False),)), LevelEvent(2, ())
    assert movements_after(Count(5, 5, 1, 5), [dated, undated], MUGS) == [dated]


def test_back_dated_count_is_rejected_if_the_newest_movement_is_missing(monkeypatch):
    shop = History()
    then = shop.moment()
    shop.run(sell(1))
    monkeypatch.setattr(LedgerTable, "record", lambda *_: None)
    assert shop.rejection(count(5, then)) == Reason.HISTORY_MISSING


def test_back_dated_stocktake_contains_a_corrected_sale_at_each_of_its_levels():
    shop = History()
    shop.run(calls.receive({"CUP": 10}))
    sale = shop.run(calls.purchase({"MUG": 2, "CUP": 3}))
    then = shop.moment()
    shop.run(reverse(sale, reason="correction"))
    stocktake = shop.stocktake(10, then, CUP=10)
    assert [shop.variance(stocktake, sku) for sku in ("MUG", "CUP")] == [0, 0]


# --- reversals --------------------------------------------------------------------------------


def test_sale_cannot_be_reversed_if_its_command_then_changed_the_unit():
    shop = History()
    both = shop.run(sell(10), calls.put_item("MUG", unit="box"))
    assert shop.rejection(reverse(both)) == Reason.UNIT_CHANGED_SINCE


def test_return_without_restocking_ignores_the_reversed_units_of_a_receipt_in_the_same_command():
    shop = History()
    both = shop.run(receive(5), sell(3))
    shop.run(reverse(both, 1))  # More arrived than left, so this takes one of the received units.
    write_off = shop.run(reverse(both, 2, restock=False))
    assert shop.rejection(reverse(write_off, 3)) == Reason.NOT_RETURNABLE
    shop.run(reverse(write_off, 2))
    assert shop.mugs() == 11


def test_record_is_not_reversible_if_a_salvage_has_lost_track_of_earlier_reversals(tmp_path):
    shop = History(path=tmp_path / "store")
    lost = shop.run(reverse(shop.run(receive(1))))
    before = shop.run(sell(3))
    shop.salvage(f"DELETE FROM ledger WHERE seq = {lost}", "DELETE FROM reversals")
    after = shop.run(sell(1))
    with closing(shop.machine) as machine:
        transaction = Transaction(machine._tables, shop.limits, after + 1, shop.now_us, "", True, 4)
        assert record_if_reversible(transaction, before) is None
        assert record_if_reversible(transaction, after) == shop.record(after)


# --- stocktakes -------------------------------------------------------------------------------


def test_stocktake_releases_held_units_only_if_it_is_asked_to():
    shop = History()
    shop.run(calls.reserve({"MUG": 8}, ttl=86_400))
    stocktake = shop.stocktake(5)
    assert shop.rejection(calls.apply_count(stocktake)) == Reason.TOO_FEW
    shop.run(calls.apply_count(stocktake, on_shortage="release_held"))
    assert shop.mugs() == 5


def test_late_movement_may_revise_ten_times_as_many_open_lines_as_a_command_may_have():
    shop = History(lines_per_command=1)
    then = shop.moment()
    for _ in range(10):
        shop.stocktake(10)
    shop.run(receive(1, then))
    shop.stocktake(11)
    assert shop.rejection(receive(1, then)) == Reason.TOO_MUCH_WORK
    assert shop.mugs() == 11
