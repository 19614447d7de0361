"""Backorders wait outside the stock, and come before new sales."""

from collections.abc import Callable
from pathlib import Path

import pytest
from support.inventory.inventory_kit import DAY_US, CheckedStore

from distinv import Change, InsufficientStock, ItemNotEmpty, Reservation, calls


def ready(store: CheckedStore) -> list[int]:
    """Return the ids of the reservations that `watch` has reported as ready."""
    end, found = store.put_item("marker").version, []
    for change in store.watch(after=0):
        if change.seq == end:
            break
        if isinstance(change, Change) and change.kind == "backorder_ready":
            found += [each.id for each in change.subjects if isinstance(each, Reservation)]
    return found


def test_backorder_waits_without_stock_or_deadline(shop: CheckedStore) -> None:
    order = shop.backorder({"C": 2})
    shop.now.now_us += 400 * DAY_US
    assert (shop.get_reservation(order).state, order.expires_at) == ("waiting", None)
    level = shop.level("C")
    assert (level.on_hand, level.reserved, level.committed) == (0, 0, 0)
    assert (level.waiting, level.available) == (2, 0)
    assert list(shop.list_reservations(state="waiting")) == [order]


def counted(store: CheckedStore) -> None:
    count = store.open_count()
    store.record_count(count, {"B": 3})
    store.apply_count(count)


def expired(store: CheckedStore) -> None:
    store.now.now_us += DAY_US


ARRIVALS: dict[str, Callable[[CheckedStore], object]] = {
    "delivery": lambda store: store.receive({"B": 3}),
    "adjustment": lambda store: store.adjust("B", 3),
    "set_on_hand": lambda store: store.set_on_hand("B", 3, force=True),
    "transfer": lambda store: store.transfer({"B": 3}, "quarantine", "main"),
    "return": lambda store: store.reverse(store.ledger(reference="sale").items[0].seq, {"B": 3}),
    "stocktake": counted,
}
FREEINGS: dict[str, Callable[[CheckedStore], object]] = {
    "release": lambda store: store.release(1),
    "partial release": lambda store: store.release(1, {"B": 3}),
    "amend": lambda store: store.amend(1, {"A": 1}),
    "expiry": expired,
}


@pytest.mark.slow
@pytest.mark.parametrize("route", ARRIVALS | FREEINGS)
def test_new_buyer_gets_only_what_exceeds_the_waiting_units(shop: CheckedStore, route: str) -> None:
    shop.receive({"B": 3}, location="quarantine")
    if route in FREEINGS:
        shop.reserve({"A": 1, "B": 3})
    shop.purchase({"B": shop.available("B")}, reference="sale")
    order = shop.backorder({"B": 2})
    assert ready(shop) == []
    (ARRIVALS | FREEINGS)[route](shop)
    assert (shop.available("B"), ready(shop)) == (1, [order.id])
    for buy in (shop.purchase, shop.reserve):
        for locations in (None, ["main", "back"]):
            with pytest.raises(InsufficientStock, match="1 available"):
                buy({"B": 2}, locations=locations)
    shop.purchase({"B": 1})
    assert shop.commit(order).state == "committed"
    level = shop.level("B")
    assert (level.committed, level.waiting, level.available) == (2, 0, 0)


def test_older_order_cannot_grow_into_waiting_units(shop: CheckedStore) -> None:
    order = shop.reserve({"B": 1}, commit=True)
    shop.backorder({"B": 3})
    with pytest.raises(InsufficientStock):
        shop.amend(order, {"B": 3})
    shop.amend(order, {"B": 2})


def test_shortfall_at_one_location_does_not_hide_stock_at_another(shop: CheckedStore) -> None:
    shop.backorder({"A": 50}, location="back")
    assert shop.available("A") == 10


@pytest.mark.slow
def test_backorder_is_committed_only_when_all_its_goods_are_there(shop: CheckedStore) -> None:
    order = shop.backorder({"A": 1, "C": 2})
    shop.receive({"C": 1})
    for finish in (shop.commit, shop.fulfill):
        with pytest.raises(InsufficientStock):
            finish(order)
    assert (shop.get_reservation(order), ready(shop)) == (order, [])
    shop.receive({"C": 1})
    shop.receive({"C": 1})
    assert ready(shop) == [order.id]
    assert shop.fulfill(shop.commit(order)).state == "fulfilled"


@pytest.mark.slow
def test_watch_reports_backorders_oldest_first(shop: CheckedStore) -> None:
    first, second, third = [shop.backorder({"C": quantity}).id for quantity in (2, 5, 1)]
    shop.receive({"C": 3})
    assert ready(shop) == [first]
    shop.release(second)
    assert ready(shop) == [first, third]


@pytest.mark.slow
def test_at_most_caps_the_total_that_waits_for_a_level(shop: CheckedStore) -> None:
    first = shop.backorder({"C": 3})
    second = shop.backorder({"C": 2}, at_most=5)
    shop.backorder({"C": 5}, location="back", at_most=5)
    with pytest.raises(InsufficientStock):
        shop.backorder({"C": 1}, at_most=5)
    with pytest.raises(InsufficientStock):
        shop.amend(second, {"C": 3})
    shop.release(first, {"C": 1})
    shop.backorder({"C": 1}, at_most=5)


@pytest.mark.slow
def test_counts_write_offs_and_completed_transfers_are_not_hindered(shop: CheckedStore) -> None:
    shop.backorder({"B": 9})
    shop.adjust("B", -1, reason="damaged")
    counted(shop)
    shop.transfer({"B": 2}, "main", "back", happened=True)
    shop.set_on_hand("B", 0, force=True)
    assert (shop.level("B").on_hand, shop.level("B").waiting) == (0, 9)


@pytest.mark.slow
def test_awaited_item_and_location_cannot_be_deleted(shop: CheckedStore) -> None:
    order = shop.backorder({"C": 1}, location="back")
    for call in (calls.delete_item("C"), calls.delete_location("back")):
        with pytest.raises(ItemNotEmpty, match="Backorders"):
            shop.execute([call])
    shop.execute([calls.release(order), calls.delete_item("C"), calls.delete_location("back")])


@pytest.mark.slow
def test_queue_keeps_its_order_after_a_rollback_and_a_restart(tmp_path: Path) -> None:
    with CheckedStore(str(tmp_path / "store")) as store:
        store.put_item("A")
        first, second = store.backorder({"A": 2}), store.backorder({"A": 1})
        with pytest.raises(InsufficientStock):
            store.execute([calls.receive({"A": 3}), calls.commit(first), calls.ship({"A": 1})])
        store.receive({"A": 1})
        assert ready(store) == []
    with CheckedStore(str(tmp_path / "store")) as store:
        store.receive({"A": 3})
        assert (store.available("A"), ready(store)) == (1, [first.id, second.id])
