"""Transfers leave the goods of backorders, and goods cannot arrive next week."""

from datetime import timedelta

import pytest
from support.inventory.history_kit import History
from support.inventory.incoming_shop import on_hand

from distinv import InsufficientStock, InvalidRequest, calls
from distinv.inventory.protocol.rejections import Reason

DAY = timedelta(days=1)


@pytest.mark.parametrize("move", ["transfer", "dispatch"])
def test_checked_move_leaves_the_goods_of_backorders(shop, move):
    send = getattr(shop, move)
    shop.backorder({"MUG": 15})
    with pytest.raises(InsufficientStock, match=r"backorders wait.*happened=True"):
        send({"MUG": 6}, "main", "hamburg", reference="a")
    with pytest.raises(InsufficientStock) as too_many:
        send({"MUG": 21}, "main", "hamburg", reference="a")
    assert "happened" not in str(too_many.value)
    send({"MUG": 5}, "main", "hamburg", reference="a")
    send({"MUG": 1}, "main", "hamburg", reference="b", happened=True)
    assert shop.level("MUG").uncovered == 1


def test_broken_goods_leave_the_shelf_although_customers_wait(shop):
    shop.backorder({"MUG": 20})
    shop.transfer({"MUG": 2}, "main", "damaged")
    assert on_hand(shop) == {"main": 18, "damaged": 2}


def test_unsellable_source_is_checked_even_if_the_goods_have_left(shop):
    with pytest.raises(InsufficientStock):
        shop.dispatch({"MUG": 1}, "damaged", "main", reference="van", happened=True)


ARRIVALS = {
    "receive": lambda shop, **options: shop.receive(
        {"MUG": 1}, location="hamburg", against="none", **options
    ),
    "against": lambda shop, **options: shop.receive({"MUG": 1}, against="PO-7", **options),
    "transfer": lambda shop, **options: shop.transfer({"MUG": 1}, "main", "hamburg", **options),
}


@pytest.mark.parametrize("arrive", ARRIVALS.values(), ids=ARRIVALS)
def test_arrival_over_a_day_ahead_is_refused_unless_it_has_happened(shop, arrive):
    shop.expect({"MUG": 10}, reference="PO-7", location="hamburg")
    now = shop.wait(1)
    with pytest.raises(InvalidRequest, match="Use expect"):
        arrive(shop, occurred_at=now + DAY + timedelta(seconds=1))
    arrive(shop, occurred_at=now + DAY)
    arrive(shop, occurred_at=now + 7 * DAY, happened=True)
    assert on_hand(shop)["hamburg"] == 2


def test_other_movements_can_be_dated_ahead(shop):
    next_week = shop.wait(1) + 7 * DAY
    shop.ship({"MUG": 1}, occurred_at=next_week)
    shop.adjust({"MUG": -1}, occurred_at=next_week)
    shop.dispatch({"MUG": 1}, "main", "hamburg", reference="truck", occurred_at=next_week)
    assert on_hand(shop)["main"] == 17


def test_protocol_10_lets_a_transfer_take_the_goods_of_backorders():
    history = History(protocol=10)
    history.run(calls.backorder({"MUG": 10}))
    history.run(calls.transfer({"MUG": 4}, "main", "back"))
    assert history.mugs() == 6
    history.configure(protocol=11)
    reason = history.rejection(calls.transfer({"MUG": 4}, "main", "back"))
    assert reason == Reason.NEEDED_BY_BACKORDERS


def test_protocol_10_books_the_arrivals_of_next_week():
    history = History(protocol=10)
    next_week = history.moment() + 7 * DAY
    delivery = calls.receive({"MUG": 5}, occurred_at=next_week)
    transfer = calls.transfer({"MUG": 1}, "main", "back", occurred_at=next_week)
    history.run(delivery, transfer)
    assert history.mugs() == 14
    history.configure(protocol=11)
    assert history.rejection(delivery) == history.rejection(transfer) == Reason.NOT_ARRIVED
