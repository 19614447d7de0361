"""Backorders that the stock and the incoming goods must cover."""

import pytest
from support.inventory.incoming_shop import send_truck

from distinv import InsufficientStock


def test_preorder_must_fit_the_projected_stock(shop):
    shop.expect({"MUG": 10}, reference="PO-7")
    shop.expect({"MUG": 99}, reference="PO-8", location="berlin")
    shop.reserve({"MUG": 3})
    shop.reserve({"MUG": 2}, commit=True)
    shop.backorder({"MUG": 5})
    assert shop.level("MUG").projected == 20
    with pytest.raises(InsufficientStock):
        shop.backorder({"MUG": 21}, at_most="incoming")
    assert shop.backorder({"MUG": 20}, at_most="incoming").state == "waiting"


def test_shipped_preorder_makes_no_room_for_another(shop):
    shop.expect({"POT": 10}, reference="PO-7")
    first = shop.backorder({"POT": 6}, at_most="incoming")
    shop.backorder({"POT": 4}, at_most="incoming")
    shop.receive({"POT": 6}, against="PO-7")
    shop.fulfill(first)
    with pytest.raises(InsufficientStock):
        shop.backorder({"POT": 1}, at_most="incoming")


def test_preorder_leaves_the_units_that_will_cover_a_shortfall(shop):
    shop.ship({"POT": 4}, happened=True)
    shop.expect({"POT": 10}, reference="PO-7")
    with pytest.raises(InsufficientStock):
        shop.backorder({"POT": 7}, at_most="incoming")
    shop.backorder({"POT": 6}, at_most="incoming")


def test_amendment_must_fit_too(shop):
    send_truck(shop)
    order = shop.backorder({"MUG": 4}, location="hamburg", at_most="incoming")
    order = shop.amend(order, {"MUG": 12})
    with pytest.raises(InsufficientStock):
        shop.amend(order, {"MUG": 13})


def test_cancelled_supply_leaves_backorders_uncovered_and_they_can_still_shrink(shop):
    shop.expect({"POT": 10}, reference="PO-7")
    order = shop.backorder({"POT": 8}, at_most="incoming")
    shop.receive({"POT": 3}, against="PO-7")
    shop.close_incoming("PO-7")
    assert (shop.level("POT").projected, shop.level("POT").uncovered) == (-5, 5)
    shop.amend(order, {"POT": 6})
    assert shop.level("POT").uncovered == 3
