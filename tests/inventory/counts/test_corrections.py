"""Corrections, retries and permissions in combination with counts and partial shipments."""

from datetime import UTC, datetime

import pytest
from support.inventory.inventory_kit import CheckedStore
from support.overwrites import send_overwrite

from distinv import IdempotencyKeyReused, Line, Receipt, Rejected, calls
from distinv.credentials import make_claims
from distinv.inventory.protocol.commands import Command

LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)


def test_correction_that_a_count_contained_can_itself_be_reversed(store: CheckedStore) -> None:
    store.put_item("MUG")
    mistake = store.receive({"MUG": 56})
    store.set_on_hand("MUG", 10, force=True, reason="count")
    correction = store.reverse(mistake.seq)
    again = store.reverse(correction.seq)
    assert [line.quantity for line in again.already_counted] == [56]
    assert store.level("MUG").on_hand == 10


def counted(store: CheckedStore, quantity: int, **options) -> Receipt:
    count = store.open_count()
    store.record_count(count, {"MUG": quantity}, **options)
    return store.apply_count(count)


@pytest.fixture
def stocked(store: CheckedStore) -> CheckedStore:
    store.put_item("MUG")
    store.receive({"MUG": 10})
    return store


@pytest.mark.slow
def test_reversing_a_mistyped_count_restores_the_count_before_it(stocked: CheckedStore) -> None:
    counted(stocked, 8)
    assert stocked.reverse(counted(stocked, 80).seq).levels[0].on_hand == 8
    assert stocked.ship({"MUG": 2}, occurred_at=LONG_AGO).levels[0].on_hand == 8


@pytest.mark.slow
def test_count_that_is_older_than_the_last_one_is_superseded(stocked: CheckedStore) -> None:
    counted(stocked, 7)
    assert [line.counted for line in counted(stocked, 10, occurred_at=LONG_AGO).superseded] == [10]
    assert stocked.level("MUG").on_hand == 7


def test_nothing_can_be_added_to_a_superseded_line(stocked: CheckedStore) -> None:
    count = stocked.open_count()
    stocked.record_count(count, {"MUG": 9})
    send_overwrite(stocked, "MUG", 8)
    with pytest.raises(Rejected, match="Count all its shelves again"):
        stocked.record_count(count, {"MUG": 1}, add=True)


@pytest.mark.slow
@pytest.mark.parametrize(("reason", "on_hand"), [("correction", 7), ("returned", 10)])
def test_reason_tells_whether_a_counted_sale_comes_back(stocked, reason, on_hand) -> None:
    sale = stocked.purchase({"MUG": 3})
    counted(stocked, 7)
    assert stocked.reverse(sale.seq, reason=reason).levels[0].on_hand == on_hand


@pytest.mark.slow
def test_rest_of_a_partly_returned_sale_comes_back_after_a_count(stocked: CheckedStore) -> None:
    sale = stocked.purchase({"MUG": 3})
    stocked.reverse(sale.seq, {"MUG": 1})
    counted(stocked, 8)
    with pytest.raises(Rejected, match="'returned'"):
        stocked.reverse(sale.seq)
    assert stocked.reverse(sale.seq, reason="returned").levels[0].on_hand == 10


@pytest.mark.slow
def test_repeated_partial_shipment_still_names_its_own_seq(stocked: CheckedStore) -> None:
    order = stocked.reserve({"MUG": 8})
    first = stocked.fulfill(order, {"MUG": 1}, idempotency_key="parcel-1")
    stocked.fulfill(order, {"MUG": 5})
    assert stocked.fulfill(order, {"MUG": 1}, idempotency_key="parcel-1").version == first.version


def test_key_distinguishes_a_fixed_location_from_a_choice(stocked: CheckedStore) -> None:
    stocked.ship({"MUG": 1}, locations=["main"], idempotency_key="order")
    with pytest.raises(IdempotencyKeyReused):
        stocked.ship(Line("MUG", 1, "main"), locations=["main"], idempotency_key="order")


@pytest.mark.slow
def test_warehouse_may_ship_its_own_part_of_a_split_order(stocked: CheckedStore) -> None:
    stocked.put_location("berlin")
    stocked.receive({"MUG": 5}, location="berlin")
    order = stocked.reserve({"MUG": 12}, locations=["berlin", "main"])
    claims = make_claims("berlin", "sell", locations=["berlin"])
    for location, is_allowed in ("berlin", True), ("main", False), (None, False):
        command = Command(calls.fulfill(order, Line("MUG", 1, location)).operations)
        assert (stocked.machine.check_command_access(command, claims) == "") == is_allowed


def test_late_shipment_of_a_backorder_leaves_a_consistent_ledger(stocked: CheckedStore) -> None:
    order = stocked.backorder({"MUG": 2})
    counted(stocked, 8)
    stocked.fulfill(order, occurred_at=LONG_AGO)
    assert (stocked.level("MUG").available, stocked.machine.problems()) == (8, [])
