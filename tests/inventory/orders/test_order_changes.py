"""Amending a reservation, and shipping or releasing a part of it."""

from collections.abc import Callable

import pytest
from support.inventory.inventory_kit import DAY_US, CheckedStore

from distinv import (
    InsufficientStock,
    InvalidRequest,
    Line,
    QuantityExceeded,
    Reservation,
    ReservationClosed,
    ReservationExpired,
    Shortage,
    StaleVersion,
    calls,
)

CHANGES = ["amend", "fulfill", "release"]


def figures(store: CheckedStore, sku: str = "A") -> tuple[int, int, int]:
    level = store.level(sku)
    return level.on_hand, level.reserved, level.committed


def at_main(**quantities: int) -> tuple[Line, ...]:
    return tuple(Line(sku, quantity, "main") for sku, quantity in quantities.items())


def test_order_committed_at_once_never_expires(shop: CheckedStore) -> None:
    order = shop.reserve({"A": 4}, commit=True)
    assert (order.state, order.expires_at) == ("committed", None)
    shop.now.now_us += 400 * DAY_US
    assert (shop.get_reservation(order).state, figures(shop)) == ("committed", (10, 0, 4))


@pytest.mark.slow
@pytest.mark.parametrize("commit", [False, True])
@pytest.mark.parametrize(("change", "left"), [("amend", 1), ("fulfill", 3), ("release", 3)])
def test_change_keeps_id_state_and_deadline(
    shop: CheckedStore, commit: bool, change: str, left: int
) -> None:
    before = shop.reserve({"A": 4}, commit=commit, reference="order-1")
    shop.now.now_us += 60_000_000
    order = getattr(shop, change)(before, {"A": 1})
    for name in ("id", "state", "expires_at", "reference"):
        assert getattr(order, name) == getattr(before, name)
    assert (order.lines, order) == (at_main(A=left), shop.get_reservation(before))
    assert figures(shop)[1:] == ((0, left) if commit else (left, 0))


def test_amend_lists_all_that_is_to_stay_open(shop: CheckedStore) -> None:
    order = shop.reserve({"A": 4}, commit=True)
    order = shop.fulfill(order, {"A": 1})
    assert shop.amend(order, {"A": 5}).lines == at_main(A=5)
    order = shop.amend(order.id, {"B": 2})
    assert (order.lines, order.fulfilled) == (at_main(B=2), at_main(A=1))
    assert (figures(shop), figures(shop, "B")) == ((9, 0, 0), (5, 0, 2))
    with pytest.raises(InvalidRequest, match="release"):
        shop.amend(order, {})


def test_amend_keeps_a_line_at_its_location_unless_told_otherwise(shop: CheckedStore) -> None:
    shop.receive({"A": 5}, location="back")
    order = shop.reserve({"A": 2}, location="back")
    assert shop.amend(order, {"A": 3}).lines == (Line("A", 3, "back"),)
    assert shop.amend(order.id, {"A": 3}, location="main").lines == at_main(A=3)
    assert shop.available("A", location="back") == 5


@pytest.mark.slow
def test_only_an_increase_is_checked_against_the_stock(shop: CheckedStore) -> None:
    order = shop.reserve({"A": 9, "B": 5}, commit=True)
    order = shop.amend(order, {"A": 10, "B": 5})
    assert order.lines == at_main(A=10, B=5)
    shop.backorder({"A": 20})
    shop.put_location("main", sellable=False)
    assert shop.amend(order, {"A": 8, "B": 5}).lines == at_main(A=8, B=5)


def test_order_that_grows_beyond_the_stock_is_unchanged(shop: CheckedStore) -> None:
    order = shop.reserve({"A": 4, "B": 2}, commit=True)
    with pytest.raises(InsufficientStock):
        shop.amend(order, {"A": 1, "B": 6})
    assert shop.get_reservation(order) == order


@pytest.mark.slow
def test_cancelling_a_partly_shipped_order_frees_the_rest(shop: CheckedStore) -> None:
    order = shop.reserve({"A": 10}, commit=True, reference="order-1")
    order = shop.fulfill(order, {"A": 7})
    assert (order.lines, order.fulfilled, figures(shop)) == (at_main(A=3), at_main(A=7), (3, 0, 3))
    order = shop.release(order)
    assert (order.state, order.lines, order.fulfilled) == ("released", (), at_main(A=7))
    assert figures(shop) == (3, 0, 0)
    assert [(e.delta, e.reason) for e in shop.ledger(reference="order-1")] == [(-7, "sold")]


def test_expiry_frees_only_what_is_still_open(shop: CheckedStore) -> None:
    order = shop.fulfill(shop.reserve({"A": 10}), {"A": 7})
    shop.now.now_us += DAY_US
    order = shop.get_reservation(order)
    assert (order.state, order.fulfilled, figures(shop)) == ("expired", at_main(A=7), (3, 0, 0))


@pytest.mark.slow
@pytest.mark.parametrize("rest", [None, {"A": 1, "B": 2}])
def test_shipping_the_last_open_unit_fulfills_the_order(
    shop: CheckedStore, rest: dict[str, int] | None
) -> None:
    order = shop.reserve({"A": 4, "B": 2})
    shop.release(order, {"A": 1})
    shop.fulfill(order, {"A": 2})
    order = shop.fulfill(order, rest)
    assert (order.state, order.lines, order.expires_at) == ("fulfilled", (), None)
    assert (order.fulfilled, figures(shop)) == (at_main(A=3, B=2), (7, 0, 0))


def test_order_shipped_as_a_whole_reports_what_has_left(shop: CheckedStore) -> None:
    assert shop.fulfill(shop.reserve({"A": 4})).fulfilled == at_main(A=4)


def test_releasing_the_last_open_unit_ends_the_order(shop: CheckedStore) -> None:
    order = shop.release(shop.reserve({"A": 4}), {"A": 4})
    assert (order.state, order.fulfilled, figures(shop)) == ("released", (), (10, 0, 0))


@pytest.mark.slow
@pytest.mark.parametrize("change", ["fulfill", "release"])
def test_more_than_is_open_is_rejected_naming_every_line(shop: CheckedStore, change: str) -> None:
    shop.receive({"A": 1}, location="back")
    order = shop.reserve([Line("A", 4), Line("B", 2), Line("A", 1, "back")])
    lines = [Line("A", 1, "back"), Line("B", 2), Line("B", 1), Line("C", 1)]
    with pytest.raises(QuantityExceeded, match=r"'B'.*'C'") as rejection:
        getattr(shop, change)(order, lines)
    assert rejection.value.shortages == (Shortage("B", "main", 3, 2), Shortage("C", "main", 1, 0))
    assert shop.get_reservation(order) == order


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("end", [CheckedStore.fulfill, CheckedStore.release])
def test_ended_order_cannot_be_changed(
    shop: CheckedStore, change: str, end: Callable[..., Reservation]
) -> None:
    order = end(shop, shop.reserve({"A": 4}))
    with pytest.raises(ReservationClosed):
        getattr(shop, change)(order, {"A": 1})


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGES)
def test_expired_order_cannot_be_changed(shop: CheckedStore, change: str) -> None:
    order = shop.amend(shop.reserve({"A": 4}), {"A": 5})
    shop.now.now_us += DAY_US
    with pytest.raises(ReservationExpired):
        getattr(shop, change)(order, {"A": 1})


@pytest.mark.slow
def test_last_of_two_clerks_wins_unless_the_version_is_checked(shop: CheckedStore) -> None:
    seen = shop.reserve({"A": 2}, commit=True)
    shop.amend(seen, {"A": 5}, if_version=seen.version)
    latest = shop.amend(seen.id, {"A": 3})
    with pytest.raises(StaleVersion) as rejection:
        shop.amend(seen, {"A": 4}, if_version=seen.version)
    assert (rejection.value.current, figures(shop)) == (latest.version, (10, 0, 3))


@pytest.mark.slow
def test_retried_partial_shipment_ships_once(shop: CheckedStore) -> None:
    order = shop.reserve({"A": 4}, commit=True)
    for _ in range(2):
        shop.fulfill(order, {"A": 1}, idempotency_key="parcel-1")
    assert figures(shop) == (9, 0, 3)


def test_rejected_execute_rolls_back_the_changes_to_an_order(shop: CheckedStore) -> None:
    order = shop.reserve({"A": 4})
    changes = [calls.amend(order, {"A": 6, "B": 1}), calls.fulfill(order, {"A": 6})]
    with pytest.raises(InsufficientStock):
        shop.execute([*changes, calls.release(order, {"B": 1}), calls.ship({"C": 1})])
    assert shop.get_reservation(order) == order
    shop.now.now_us += DAY_US
    assert shop.get_reservation(order).state == "expired"


@pytest.mark.parametrize("change", [calls.fulfill, calls.release, calls.amend])
def test_amend_rejects_a_reservation_whose_lines_have_changed(shop, change):
    seen = shop.reserve({"A": 2, "B": 1}, commit=True)
    (current,) = shop.execute([change(seen.id, {"B": 1})]).reservations
    with pytest.raises(StaleVersion, match="lines of reservation 1 have changed") as stale:
        shop.amend(seen, {"A": 3, "B": 1})
    assert stale.value.current == current.version
    assert shop.amend(current, {"A": 3}).lines == at_main(A=3)


def test_amend_accepts_a_reservation_that_was_only_extended_or_committed(shop):
    cart = shop.reserve({"B": 1, "A": 2})
    shop.extend(cart, ttl=3_600)
    shop.commit(cart)
    assert shop.amend(cart, {"A": 3}).lines == at_main(A=3)


def test_amend_is_replayed_for_a_caller_who_has_read_the_reservation_again(shop):
    cart = shop.reserve({"A": 2})
    amended = shop.amend(cart, {"A": 3}, idempotency_key="more")
    for reservation in cart, amended, cart.id:
        assert shop.amend(reservation, {"A": 3}, idempotency_key="more").replayed
