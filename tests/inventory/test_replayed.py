"""A retry with a known key is marked as replayed, and reports the current state."""

from typing import Any

import pytest
from support.inventory.inventory_kit import CheckedStore, intercept

from distinv import calls
from distinv.errors import NoLeader, OutcomeUnknown, ReservationClosed, ReservationExpired
from distinv.inventory.protocol.queries import CountsQuery, ReservationsQuery

MINUTE_US = 60 * 1_000_000


def test_replayed_reserve_raises_if_the_reservation_has_expired(shop: CheckedStore) -> None:
    """Reporting "held" would be wrong, because another customer has bought the units."""
    cart = shop.reserve({"A": 10}, ttl=600, idempotency_key="cart-7")
    assert (cart.state, cart.replayed) == ("held", False)
    shop.now.now_us += 11 * MINUTE_US
    shop.ship({"A": 10})
    with pytest.raises(ReservationExpired, match="new key"):
        shop.reserve({"A": 10}, ttl=600, idempotency_key="cart-7")


PROMISES = {
    "reserve": lambda shop, **key: shop.reserve({"A": 1}, **key),
    "reserve committed": lambda shop, **key: shop.reserve({"A": 1}, commit=True, **key),
    "backorder": lambda shop, **key: shop.backorder({"C": 1}, **key),
    "commit": lambda shop, **key: shop.commit(1, **key),
    "first of an execute": lambda shop, **key: shop.execute(
        [calls.reserve({"A": 1}), calls.reserve({"B": 1})], **key
    ).reservations[0],
    "commit in an execute": lambda shop, **key: shop.execute(
        [calls.amend(1, {"A": 2}), calls.commit(1)], **key
    ).reservations[0],
}


@pytest.mark.parametrize("promise", PROMISES.values(), ids=PROMISES)
def test_replay_raises_once_its_reservation_is_released(shop: CheckedStore, promise: Any) -> None:
    shop.reserve({"A": 1})
    first = promise(shop, idempotency_key="order")
    assert promise(shop, idempotency_key="order").id == first.id
    for _ in range(2):  # The replay of a release promises nothing.
        shop.release(first, idempotency_key="cancel")
    with pytest.raises(ReservationClosed, match=f"reservation {first.id}, which is released"):
        promise(shop, idempotency_key="order")


def test_replayed_execute_ignores_reservations_that_it_did_not_promise(shop: CheckedStore) -> None:
    old, reduced = shop.reserve({"A": 1}), shop.reserve({"A": 2})
    swap = [calls.release(old), calls.release(reduced, {"A": 1}), calls.reserve({"B": 1})]
    new = shop.execute(swap, idempotency_key="order").reservations[-1]
    shop.release(reduced)
    shop.fulfill(new)
    assert shop.execute(swap, idempotency_key="order").replayed


@pytest.mark.slow
def test_replayed_reserve_reports_the_extended_deadline(shop: CheckedStore) -> None:
    cart = shop.reserve({"A": 1}, ttl=600, idempotency_key="cart-7")
    longer = shop.extend(cart, ttl=3_600)
    again = shop.reserve({"A": 1}, ttl=600, idempotency_key="cart-7")
    assert (again.expires_at, again.replayed) == (longer.expires_at, True)


@pytest.mark.slow
def test_replayed_reservation_commands_report_the_current_state(shop: CheckedStore) -> None:
    cart = shop.reserve({"A": 1})
    shop.extend(cart, idempotency_key="longer")
    shop.commit(cart, idempotency_key="firm")
    shop.fulfill(cart, idempotency_key="out")
    states = [
        shop.extend(cart, idempotency_key="longer"),
        shop.commit(cart, idempotency_key="firm"),
        shop.fulfill(cart, idempotency_key="out"),
    ]
    assert [(each.state, each.replayed) for each in states] == [("fulfilled", True)] * 3


def test_retry_raises_outcome_unknown_if_current_state_cannot_be_read(shop: CheckedStore) -> None:
    """Unavailable would mean "not applied", so the caller would reserve again with a new key."""

    def unreadable(ask: Any, asked: Any) -> Any:
        if isinstance(asked.query, ReservationsQuery | CountsQuery):
            raise NoLeader("nobody leads just now")
        return ask(asked)

    shop.reserve({"A": 1}, idempotency_key="cart-7")
    shop.open_count(idempotency_key="monday")
    shop.execute([calls.reserve({"A": 1})], idempotency_key="cart-8")
    intercept(shop, "query", unreadable)
    with pytest.raises(OutcomeUnknown, match=r"was applied earlier.*nobody leads") as unknown:
        shop.reserve({"A": 1}, idempotency_key="cart-7")
    assert unknown.value.idempotency_key == "cart-7"
    with pytest.raises(OutcomeUnknown, match="was applied earlier"):
        shop.open_count(idempotency_key="monday")
    with pytest.raises(OutcomeUnknown, match="was applied earlier"):
        shop.execute([calls.reserve({"A": 1})], idempotency_key="cart-8")


@pytest.mark.slow
def test_retried_hold_raises_if_the_reservation_is_already_closed(shop: CheckedStore) -> None:
    """The original reservation may have been released, expired or fulfilled in the meantime."""
    with pytest.raises(ZeroDivisionError), shop.hold({"A": 1}, idempotency_key="order-1"):
        raise ZeroDivisionError
    with (
        pytest.raises(ReservationClosed, match=r"released\. Reserve again") as closed,
        shop.hold({"A": 1}, idempotency_key="order-1"),
    ):
        pytest.fail("the block ran without a reservation")
    assert closed.value.state == "released"
    shop.reserve({"A": 1}, ttl=60, idempotency_key="order-2")
    with shop.hold({"A": 1}, ttl=60, idempotency_key="order-2") as held:
        assert held.replayed, "the block continues with the reservation that is still held"
    shop.now.now_us += 2 * MINUTE_US
    with pytest.raises(ReservationExpired), shop.hold({"A": 1}, ttl=60, idempotency_key="order-2"):
        pytest.fail("the block ran without a reservation")


def test_retry_of_open_count_returns_the_current_stocktake(shop: CheckedStore) -> None:
    count = shop.open_count(idempotency_key="monday")
    shop.record_count(count, {"A": 10})
    shop.apply_count(count)
    again = shop.open_count(idempotency_key="monday")
    assert (again.id, again.state, again.replayed) == (count.id, "applied", True)


def test_retried_catalog_commands_are_marked_as_replayed(shop: CheckedStore) -> None:
    shop.put_item("A", name="one", idempotency_key="item")
    shop.put_item("A", name="two")
    again = shop.put_item("A", name="one", idempotency_key="item")
    assert (again.name, again.replayed) == ("one", True)
    assert shop.put_location("back", idempotency_key="place").replayed is False
    assert shop.put_location("back", idempotency_key="place").replayed is True
