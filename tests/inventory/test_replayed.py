"""A key that is used again: the answer says so, and tells what is true now, not then."""

from __future__ import annotations

from typing import Any

import pytest
from inventory_kit import CheckedStore, intercept

from distinv.errors import NoLeader, OutcomeUnknown, ReservationClosed, ReservationExpired
from distinv.inventory.protocol.queries import AskCounts, AskReservations

MINUTE_US = 60 * 1_000_000


def test_an_expired_cart_is_not_held_because_its_key_is_known(shop: CheckedStore) -> None:
    """It was once answered "held", though its units were another customer's by then."""
    cart = shop.reserve({"A": 10}, ttl=600, idempotency_key="cart-7")
    assert (cart.state, cart.replayed) == ("held", False)
    shop.now.now_us += 11 * MINUTE_US
    shop.ship({"A": 10})
    again = shop.reserve({"A": 10}, ttl=600, idempotency_key="cart-7")
    assert (again.id, again.state, again.replayed) == (cart.id, "expired", True)
    assert again.expires_at is None


def test_a_held_cart_says_when_it_ends_and_not_when_it_would_have(shop: CheckedStore) -> None:
    cart = shop.reserve({"A": 1}, ttl=600, idempotency_key="cart-7")
    longer = shop.extend(cart, ttl=3_600)
    again = shop.reserve({"A": 1}, ttl=600, idempotency_key="cart-7")
    assert (again.expires_at, again.replayed) == (longer.expires_at, True)


def test_every_command_about_a_reservation_tells_how_it_is_now(shop: CheckedStore) -> None:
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


def test_what_was_applied_is_not_called_unavailable(shop: CheckedStore) -> None:
    """That would say that it was not: the caller would reserve again, with another key."""

    def unreadable(ask: Any, asked: Any) -> Any:
        if isinstance(asked.query, AskReservations | AskCounts):
            raise NoLeader("nobody leads just now")
        return ask(asked)

    shop.reserve({"A": 1}, idempotency_key="cart-7")
    shop.open_count(idempotency_key="monday")
    intercept(shop, "ask", unreadable)
    with pytest.raises(OutcomeUnknown, match=r"was applied then.*nobody leads") as unknown:
        shop.reserve({"A": 1}, idempotency_key="cart-7")
    assert unknown.value.idempotency_key == "cart-7"
    with pytest.raises(OutcomeUnknown, match="was applied then"):
        shop.open_count(idempotency_key="monday")


def test_a_block_does_not_run_with_nothing_set_aside(shop: CheckedStore) -> None:
    """Its first run raised, so the units went back; or they expired; or they are sold."""
    with pytest.raises(ZeroDivisionError), shop.hold({"A": 1}, idempotency_key="order-1"):
        raise ZeroDivisionError
    with (
        pytest.raises(ReservationClosed, match="released: reserve anew") as closed,
        shop.hold({"A": 1}, idempotency_key="order-1"),
    ):
        pytest.fail("nothing is set aside")
    assert closed.value.state == "released"
    shop.reserve({"A": 1}, ttl=60, idempotency_key="order-2")
    with shop.hold({"A": 1}, ttl=60, idempotency_key="order-2") as held:
        assert held.replayed, "still held: the block goes on with it"
    shop.now.now_us += 2 * MINUTE_US
    with pytest.raises(ReservationExpired), shop.hold({"A": 1}, ttl=60, idempotency_key="order-2"):
        pytest.fail("nothing is set aside")


def test_a_stocktake_is_not_open_because_its_key_is_known(shop: CheckedStore) -> None:
    count = shop.open_count(idempotency_key="monday")
    shop.record_count(count, {"A": 10})
    shop.apply_count(count)
    again = shop.open_count(idempotency_key="monday")
    assert (again.id, again.state, again.replayed) == (count.id, "applied", True)


def test_the_catalogue_says_that_an_answer_is_of_before(shop: CheckedStore) -> None:
    shop.put_item("A", name="one", idempotency_key="item")
    shop.put_item("A", name="two")
    again = shop.put_item("A", name="one", idempotency_key="item")
    assert (again.name, again.replayed) == ("one", True)
    assert shop.put_location("back", idempotency_key="place").replayed is False
    assert shop.put_location("back", idempotency_key="place").replayed is True
