"""Goods that are put back with the reason "cancelled" count as returned."""

import pytest

from distinv import OrderStatus

every_reason = pytest.mark.parametrize("reason", ["returned", "cancelled", "Canceled"])


def ship_three_of_four(store, checkout, clock):
    """Return the parcel as the shop states it, and the seq of its shipment."""
    checkout.reserve("7", {"MUG": 4})
    left_at = clock.later()
    checkout.ship("7", {"MUG": 3}, occurred_at=left_at)
    (shipment,) = store.iter_ledger(reference=checkout.reference("7"))
    return (left_at, {"MUG": 3}), shipment.seq


@every_reason
def test_unit_that_was_put_back_is_not_shipped_again(store, checkout, clock, reason):
    _, seq = ship_three_of_four(store, checkout, clock)
    store.reverse(seq, {"MUG": 1}, reason=reason)
    checkout.ship("7", {"MUG": 4}, occurred_at=clock.later())
    assert store.level("MUG").on_hand == 2


@every_reason
def test_order_can_be_cancelled_after_its_parcel_was_put_back(store, checkout, clock, reason):
    parcel, seq = ship_three_of_four(store, checkout, clock)
    store.reverse(seq, reason=reason)
    checkout.reconcile(lambda _: OrderStatus("cancelled", parcels=[parcel]), grace=0)
    assert store.available("MUG") == 5


@every_reason
def test_undoing_a_put_back_does_not_count_as_another_shipment(store, checkout, clock, reason):
    _, seq = ship_three_of_four(store, checkout, clock)
    store.reverse(store.reverse(seq, {"MUG": 1}, reason=reason).seq, reason="correction")
    checkout.ship("7", {"MUG": 4}, occurred_at=clock.later())
    assert (store.level("MUG").on_hand, store.level("MUG").committed) == (1, 0)
