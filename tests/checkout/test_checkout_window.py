"""The reconciler with more orders than it checks at once."""

import pytest
from support.checkout_shop import Clock, answer, archive, mugs
from support.order_histories import RandomShop
from support.parcel_histories import ParcelHistory
from support.sweeps import sweep

from distinv import InventoryStore, Line, OrderStatus, Unavailable
from distinv.api.backend import WINDOW, backend_of
from distinv.sync import Checkout


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(10), default=1))
def test_books_equal_the_shelves_with_more_orders_than_the_window(seed, tmp_path):
    history = ParcelHistory(seed, tmp_path, Checkout)
    for _ in range(WINDOW + 15):
        history.deliver()
        history.enter_paperwork()
        history.place()
        history.pack()
        history.pack()
    history.run(steps=30)


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(200, 220), default=2))
@pytest.mark.parametrize("history", [ParcelHistory, RandomShop])
def test_books_equal_the_shelves_with_a_window_of_two(history, seed, tmp_path, monkeypatch):
    monkeypatch.setattr("distinv.checkout.reconciler.WINDOW", 2)
    history(seed, tmp_path, Checkout).run(steps=60)


@pytest.fixture
def shop():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.put_location("york", sellable=True)
        store.receive({"MUG": 2})
        yield store, Checkout(store, "web", locations=["main", "york"])


def test_partly_shipped_preorder_gets_goods_that_are_released_after_its_dry_run(shop):
    store, checkout = shop
    checkout.reserve(1, {"MUG": 1})
    checkout.reserve(2, {"MUG": 2}, preorder=True)
    checkout.ship(2, {"MUG": 1})
    store.put_item("VASE")
    store.receive({"VASE": 2})
    checkout.reserve(3, {"VASE": 2})
    checkout.ship(3, {"VASE": 1})
    statuses = {
        "1": OrderStatus("cancelled"),
        "2": OrderStatus("placed", {"MUG": 2}, shipped={"MUG": 1}, preorder=True),
        "3": OrderStatus("placed", {"VASE": 2}, shipped={"VASE": 1}),
    }
    assert checkout.reconcile(statuses.get, grace=0) == ["1", "2"]
    assert not list(store.iter_reservations("waiting"))


def test_only_a_preorder_without_a_location_takes_goods_elsewhere(shop):
    store, checkout = shop
    store.ship({"MUG": 2})
    baskets = {"1": [Line("MUG", 1)], "2": [Line("MUG", 1, "main")]}
    for number, basket in baskets.items():
        checkout.reserve(number, basket, preorder=True)
    store.receive([Line("MUG", 1, "york")])

    def status_of(number):
        return OrderStatus("placed", baskets[number], preorder=True)

    assert checkout.reconcile(status_of, grace=0) == ["1"]
    store.receive({"MUG": 1})
    assert checkout.reconcile(status_of, grace=0) == ["2"]


@pytest.mark.parametrize("is_archived", [False, True])
def test_parcel_follows_an_unlocated_one_from_before_since(is_archived):
    clock = Clock()
    parcels = [(clock.later(), {"MUG": 1})]
    with InventoryStore(clock=clock) as store:
        checkout = Checkout(store, "web", since=clock.later())
        store.put_item("MUG")
        store.receive({"MUG": 5})
        answer(checkout, "placed", {"MUG": 3}, parcels=parcels)
        parcels.append((clock.later(), {"MUG": 1}))
        if is_archived:
            clock.later()
            store.put_item("VASE")
            archive(store, clock)
        answer(checkout, "placed", {"MUG": 3}, parcels=parcels)
        assert mugs(store) == (4, 1)


def test_outage_in_the_shops_function_keeps_its_earlier_answers(shop):
    store, checkout = shop
    checkout.reserve(1, {"MUG": 1})

    def status_of(number):
        if number == "2":
            raise Unavailable("The shop's other cluster is down.")
        return OrderStatus("cancelled")

    with pytest.raises(ExceptionGroup):
        checkout.reconcile(status_of, orders=[2], grace=0)
    assert store.available("MUG") == 2


def test_outage_in_a_dry_run_ends_the_run_with_one_error(shop, monkeypatch):
    store, checkout = shop
    queries = []

    async def time_out(query):
        queries.append(query)
        raise Unavailable("No server answers.")

    def status_of(number):
        monkeypatch.setattr(backend_of(store), "query", time_out)
        return OrderStatus("shipped", {"MUG": 1})

    with pytest.raises(ExceptionGroup) as raised:
        checkout.reconcile(status_of, orders=range(3 * WINDOW))
    assert len(raised.value.exceptions) == len(queries) == 1
