"""Pre-orders that the incoming goods must cover."""

import pytest
from support.checkout_shop import answer, mugs

from distinv import InsufficientStock, InvalidRequest, Line, OrderStatus


@pytest.fixture(autouse=True)
def three_mugs_are_on_order(store):
    store.expect({"MUG": 3}, reference="PO-7")


def test_preorder_waits_for_the_incoming_goods(checkout, store):
    assert checkout.reserve(1, {"MUG": 8}, preorder="incoming") == (Line("MUG", 5, "main"),)
    assert store.level("MUG").projected == 0
    store.receive({"MUG": 3}, against="PO-7")
    answer(checkout, "placed", {"MUG": 8}, preorder="incoming")
    assert mugs(store) == (8, 8)


def test_preorder_beyond_the_incoming_goods_reserves_nothing(checkout, store):
    with pytest.raises(InsufficientStock):
        checkout.reserve(1, {"MUG": 9}, preorder="incoming")
    assert store.level("MUG").projected == 8


def test_preorder_can_be_repeated_and_raised_only_up_to_the_incoming_goods(checkout, store):
    for units in 7, 7, 8:
        checkout.reserve(1, {"MUG": units}, preorder="incoming")
    for order, units in (1, 9), (2, 1):
        with pytest.raises(InsufficientStock):
            checkout.reserve(order, {"MUG": units}, preorder="incoming")
    assert (store.level("MUG").committed, store.level("MUG").waiting) == (5, 3)


def test_reconciler_keeps_a_preorder_whose_supply_is_cancelled(checkout, store):
    checkout.reserve(1, {"MUG": 8}, preorder="incoming")
    store.close_incoming("PO-7")
    answer(checkout, "placed", {"MUG": 8}, preorder="incoming")
    assert store.level("MUG").uncovered == 3


def test_reconciler_accepts_a_reported_order_without_cover(checkout, store):
    answer(checkout, "placed", {"MUG": 10}, preorder="incoming")
    assert (store.level("MUG").waiting, store.level("MUG").uncovered) == (5, 2)


def test_other_words_for_preorder_are_refused():
    with pytest.raises(InvalidRequest, match="preorder"):
        OrderStatus("placed", {"MUG": 1}, preorder="always")


def test_reconciler_accepts_a_reported_increase_without_cover(checkout, store):
    checkout.reserve(1, {"MUG": 8}, preorder="incoming")
    answer(checkout, "placed", {"MUG": 10}, preorder="incoming")
    assert (store.level("MUG").waiting, store.level("MUG").uncovered) == (5, 2)
