"""The calls of `Checkout`. `test_checkout_faults.py` interrupts them."""

from decimal import Decimal

import anyio
import pytest
from support.checkout_shop import archive, mugs

import distinv
from distinv import (
    InsufficientStock,
    InvalidRequest,
    InventoryStore,
    Line,
    OrderStatus,
    ReservationClosed,
    Unavailable,
    UnknownReservation,
    calls,
)
from distinv.api.backend import backend_of
from distinv.checkout.orders import Order
from distinv.sync import Checkout
from distinv.testing import MemoryCluster, jumping_clock

VASE = {"VASE": 1}


@pytest.fixture
def store(clock):
    with InventoryStore(clock=clock) as store:
        store.put_item("MUG")
        store.put_item("VASE")
        store.receive({"MUG": 5, "VASE": 1})
        yield store


@pytest.fixture
def checkout(store):
    return Checkout(store, "web")


def cancelled(number):
    return OrderStatus("cancelled")


@pytest.mark.slow
def test_reserve_replaces_the_basket(store, checkout):
    for units in 0, 5, 5, 2, 4, 1, 0, 3:
        checkout.reserve(1, {"MUG": units})
        assert checkout.available("1", "MUG") == 5
        assert checkout.available(2, "MUG") == 5 - units


def test_rejected_reserve_keeps_the_earlier_basket(store, checkout):
    checkout.reserve(1, [Line("MUG", 1), Line("MUG", 1)])
    with pytest.raises(InsufficientStock):
        checkout.reserve(1, {"VASE": 2})
    assert mugs(store) == (5, 2)


@pytest.mark.parametrize("quantity", [-1, 0.0, 0.5, Decimal("1.5"), "1", True, None])
def test_reserve_rejects_invalid_quantities(checkout, quantity):
    checkout.reserve(1, {"MUG": 2})
    with pytest.raises(InvalidRequest, match="integer"):
        checkout.reserve(1, {"MUG": quantity})


def test_reserve_keeps_its_units_from_backorders_and_safety_stock(store):
    checkout = Checkout(store, "web", keep=1)
    checkout.reserve(1, {"MUG": 3})
    with pytest.raises(InsufficientStock):
        checkout.reserve(1, {"MUG": 5})
    assert checkout.available(1, "MUG") == 4
    store.backorder({"MUG": 9})
    store.receive(VASE)
    checkout.reserve(1, {"MUG": 3, "VASE": 1})
    assert checkout.available(1, "MUG") == 3


def test_reserve_chooses_locations_unless_a_line_has_one(store, checkout):
    store.put_location("north", sellable=True)
    store.receive({"MUG": 3}, location="north")
    assert checkout.available(1, "MUG") == 5
    checkout = Checkout(store, "web", locations=["main", "north"])
    checkout.reserve(1, {"MUG": 5})
    checkout.reserve(1, {"MUG": 6})
    assert mugs(store, "north") == (3, 1)
    checkout.reserve(1, [Line("MUG", 1), Line("MUG", 2, "north")])
    checkout.ship(1, {"MUG": 3})
    assert (mugs(store), mugs(store, "north")) == ((4, 0), (1, 0))


def test_ship_counts_earlier_parcels(store, checkout):
    checkout.reserve(1, {"MUG": 4})
    for so_far in 1, 1, 3, 1:
        checkout.ship(1, {"MUG": so_far})
        checkout.reserve(1, {"MUG": 4})
    assert mugs(store) == (2, 1)
    checkout.cancel(1)
    checkout.reserve(1, {"MUG": 3})
    assert mugs(store) == (2, 0)
    with pytest.raises(ReservationClosed):
        checkout.reserve(1, VASE)


def test_ship_takes_goods_again_that_were_released_by_hand(store, checkout):
    checkout.reserve(1, VASE)
    store.execute([calls.amend(1, VASE), calls.release(1)])  # Release 1.1 needed no `amend`.
    checkout.reserve(2, VASE)
    with pytest.raises(InsufficientStock):
        checkout.ship(1, VASE)
    checkout.cancel(2)
    checkout.ship(1, VASE)
    assert store.level("VASE").on_hand == 0


def test_ship_refuses_an_unknown_order_unless_it_is_empty(checkout):
    checkout.ship(1, {})
    with pytest.raises(UnknownReservation):
        checkout.ship(1, VASE)


@pytest.mark.parametrize("basket", [VASE, {"VASE": 1, "MUG": 1}])
def test_reserve_makes_the_reconciler_discard_an_earlier_answer(store, checkout, basket):
    def overtaken(number):
        checkout.reserve(number, basket)
        return OrderStatus("cancelled")

    checkout.reserve(1, VASE)
    assert checkout.reconcile(overtaken, grace=0) == []
    assert store.available("VASE") == 0


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (OrderStatus("pending"), (5, 2)),
        (OrderStatus("placed", {}), (5, 0)),
        (OrderStatus("placed", {"MUG": 3}), (5, 3)),
        (OrderStatus("placed", {"MUG": 2}, shipped={"MUG": 1}), (4, 1)),
        (OrderStatus("shipped", {"MUG": 1}), (4, 0)),
        (OrderStatus("shipped", {"MUG": 3}), (2, 0)),
        (OrderStatus("cancelled", {"MUG": 2}), (5, 0)),
        (OrderStatus("cancelled", shipped={"MUG": 1}), (4, 0)),
    ],
)
def test_reconcile_makes_the_stock_agree_in_one_run(store, checkout, status, expected):
    checkout.reserve(1, {"MUG": 2})
    checkout.reconcile(lambda number: status, grace=0)
    assert mugs(store) == expected
    seq = store.level("MUG").as_of
    assert checkout.reconcile(lambda number: status, grace=0) == []
    assert store.level("MUG").as_of == seq


def test_reconcile_counts_the_grace_from_the_last_reserve(checkout, clock):
    for _ in range(2):
        checkout.reserve(1, VASE)
        clock.minutes += 14
        assert checkout.reconcile(cancelled) == []
    clock.minutes += 2
    assert checkout.reconcile(cancelled) == ["1"]


def test_reconcile_reports_failed_orders_after_finishing_the_others(store, checkout):
    answers = {"2": None, "3": OrderStatus("placed", {"MUG": 9}), "4": OrderStatus("cancelled")}
    for number in "1234":
        checkout.reserve(number, {"MUG": 1})
    with pytest.raises(ExceptionGroup) as raised:
        checkout.reconcile(answers.__getitem__, grace=0)
    errors = raised.value.exceptions
    assert list(map(type, errors)) == [KeyError, TypeError, InsufficientStock]
    assert errors[2].__notes__ == ["While reconciling order 3."]
    assert mugs(store) == (5, 3)


def test_reconcile_stops_in_an_outage(store, checkout, monkeypatch):
    async def unavailable(*args):
        raise Unavailable

    for number in 1, 2:
        checkout.reserve(number, {"MUG": 1})
    monkeypatch.setattr(backend_of(store), "send", unavailable)
    with pytest.raises(ExceptionGroup) as raised:
        checkout.reconcile(cancelled, grace=0)
    assert len(raised.value.exceptions) == 1


def test_checkout_leaves_other_reservations_alone(store, checkout):
    for reference in None, "web-1", "web:1", "1":
        store.reserve({"MUG": 1}, commit=True, reference=reference)
    Checkout(store, "web2").reserve(1, {"MUG": 1})
    checkout.cancel(1)
    assert checkout.reconcile(cancelled, grace=0) == []
    assert mugs(store) == (5, 5)


def test_cart_is_left_by_reconcile_and_taken_over_by_reserve(store, checkout):
    checkout.reserve(1, {"MUG": 1})
    cart = store.reserve(VASE, reference=checkout.reference(1))
    assert checkout.reconcile(cancelled, grace=0) == ["1"]
    assert checkout.available(1, "VASE") == 1
    checkout.reserve(1, VASE)
    assert store.get_reservation(cart.id).state == "committed"


def test_order_can_be_moved_to_the_checkout_once(store, checkout):
    old = store.reserve({"MUG": 2}, commit=True, reference="web-1")
    new = calls.reserve(old.lines, commit=True, reference=checkout.reference(1))
    move = [calls.release(old, old.lines), new]
    store.execute(move)
    with pytest.raises(ReservationClosed):
        store.execute(move)
    checkout.ship(1, {"MUG": 2})
    assert mugs(store) == (3, 0)


def test_ship_remembers_an_archived_parcel_of_an_order_that_has_grown(store, checkout, clock):
    checkout.reserve(1, {"MUG": 1})
    checkout.reserve(1, {"MUG": 2})
    checkout.ship(1, {"MUG": 1})
    archive(store, clock)
    checkout.ship(1, {"MUG": 2})
    assert mugs(store) == (3, 0)


def test_backorder_does_not_stop_a_parcel_of_an_order_that_has_grown(store, checkout):
    checkout.reserve(1, {"MUG": 1})
    checkout.reserve(1, {"MUG": 2})
    store.backorder({"MUG": 9})
    checkout.ship(1, {"MUG": 1})
    assert mugs(store) == (4, 1)


def test_parcels_of_two_carts_survive_an_archive(store, checkout, clock):
    for cart in {"MUG": 1, **VASE}, {"MUG": 2}:
        store.reserve(cart, reference=checkout.reference(1))
    checkout.reserve(1, {"MUG": 3, **VASE})
    checkout.ship(1, {"MUG": 2})
    checkout.ship(1, {"MUG": 3})
    archive(store, clock)
    checkout.ship(1, {"MUG": 3, **VASE})
    assert mugs(store) == (2, 0)


def test_rest_of_a_partly_shipped_order_can_be_replaced(store, checkout, clock):
    checkout.reserve(1, {"MUG": 2})
    checkout.ship(1, {"MUG": 1})
    checkout.reserve(1, {"MUG": 1, **VASE})
    archive(store, clock)
    checkout.ship(1, {"MUG": 1, **VASE})
    assert (mugs(store), store.level("VASE").on_hand) == ((4, 0), 0)


def test_reserve_skips_a_key_that_has_no_reservation(store, checkout):
    store.receive(VASE, idempotency_key=Order(checkout.reference(1)).next_key)
    checkout.reserve(1, {"MUG": 1})
    assert mugs(store) == (5, 1)


def test_checkout_works_after_an_archive(store, checkout, clock):
    for number in 1, 2, 3:
        checkout.reserve(number, {"MUG": 1})
    checkout.ship(1, {"MUG": 1})
    checkout.cancel(2)
    archive(store, clock)
    with pytest.raises(UnknownReservation):
        checkout.ship(1, {"MUG": 1})
    checkout.reserve(2, {"MUG": 1})
    assert checkout.reconcile(cancelled) == ["3"]
    assert mugs(store) == (4, 1)


def test_visitor_without_an_order_sees_the_available_units(checkout):
    checkout.reserve(1, {"MUG": 2})
    assert checkout.available(None, "MUG") == 3


def test_checkout_refuses_invalid_arguments(store, checkout):
    with pytest.raises(TypeError, match=r"sync\.Checkout"):
        distinv.Checkout(store, "web")
    with pytest.raises(InvalidRequest, match="colon"):
        Checkout(store, "web:eu")
    with pytest.raises(InvalidRequest, match="order number"):
        checkout.reserve(None, VASE)
    with pytest.raises(InvalidRequest, match="lines"):
        OrderStatus("placed")
    with pytest.raises(InvalidRequest, match="state"):
        OrderStatus("paid", VASE)
    backend_of(store).is_partitioned = True
    with pytest.raises(InvalidRequest, match="partitioned"):
        Checkout(store, "web")


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio"), jumping_clock("trio")])
async def test_concurrent_clicks_reserve_and_ship_once(anyio_backend):
    async def status_of(number):
        await anyio.lowlevel.checkpoint()
        return OrderStatus("cancelled")

    async with MemoryCluster(1) as cluster, cluster.client() as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 20})
        checkout = distinv.Checkout(inventory, "web")
        async with anyio.create_task_group() as clicks:
            for units in 3, 3, 4, 4:
                clicks.start_soon(checkout.reserve, 1, {"MUG": units})
        assert await checkout.available(2, "MUG") in (16, 17)
        async with anyio.create_task_group() as clicks:
            for _ in range(3):
                clicks.start_soon(checkout.ship, 1, {"MUG": 1})
        await checkout.reserve(2, {"MUG": 1})
        await checkout.cancel(2)
        assert await checkout.reconcile(status_of, grace=0) == ["1"]
        assert await inventory.available("MUG") == 19
