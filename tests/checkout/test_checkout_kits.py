"""Orders with kits. A case has 24 cans, and a gift set has a mug and 2 cans."""

import pytest
from support.checkout_shop import answer, archive, net

from distinv import (
    InsufficientStock,
    Line,
    OrderStatus,
    QuantityExceeded,
    Rejected,
    ReservationClosed,
    UnknownItem,
    calls,
)
from distinv.api.backend import backend_of
from distinv.sync import Checkout

CASE = {"CASE": 1}
MIXED = {"CASE": 2, "GIFT": 1, "CAN": 3}
"""These are 53 cans and a mug."""


@pytest.fixture(autouse=True)
def catalog(store):
    store.put_item("CAN")
    store.put_item("CASE", components={"CAN": 24})
    store.put_item("GIFT", components={"CAN": 2, "MUG": 1})
    store.receive({"CAN": 100})


def cans(store, location="main"):
    level = store.level("CAN", location)
    return level.on_hand, level.committed


def test_order_with_kits_is_reserved_and_shipped_once(store, checkout, clock):
    for _ in range(2):
        assert set(checkout.reserve(1, MIXED)) == {Line("CAN", 53, "main"), Line("MUG", 1, "main")}
    assert not answer(checkout, "placed", MIXED)
    for _ in range(2):
        checkout.ship(1, CASE)
        assert cans(store) == (76, 29)
    left_at = clock.later()
    assert answer(checkout, "shipped", MIXED, occurred_at=left_at) == ["1"]
    assert not answer(checkout, "shipped", MIXED, occurred_at=left_at)
    assert (cans(store), net(store)) == ((47, 0), 4)


def test_basket_with_kits_grows_and_shrinks(store, checkout):
    for basket, units in [({"CAN": 3}, 3), (MIXED, 53), ({"GIFT": 2}, 4), ({}, 0), (CASE, 24)]:
        checkout.reserve(1, basket)
        assert cans(store) == (100, units)


@pytest.mark.parametrize("earlier", [{}, {"CAN": 5}, CASE])
def test_lines_that_share_a_part_do_not_oversell_it(store, checkout, earlier):
    checkout.reserve(1, earlier)
    before = cans(store)
    with pytest.raises(InsufficientStock) as raised:
        checkout.reserve(1, {"CASE": 4, "GIFT": 2, "CAN": 1})
    (shortage,) = raised.value.shortages
    assert (shortage.sku, shortage.requested, shortage.available) == ("CAN", 101, 100)
    assert cans(store) == before


@pytest.mark.parametrize("earlier", [{}, {"MUG": 1}])
def test_safety_stock_applies_to_the_sum_of_the_parts(store, earlier):
    checkout = Checkout(store, "web", keep=2)
    checkout.reserve(1, earlier)
    with pytest.raises(InsufficientStock):
        checkout.reserve(1, {"CASE": 4, "CAN": 3, "MUG": 1})
    checkout.reserve(1, {"CASE": 4, "CAN": 2, "MUG": 1})
    assert cans(store) == (100, 98)


def test_kits_take_their_parts_from_several_locations(store, chain):
    store.receive({"CAN": 30}, location="north")
    basket = {"CASE": 5, "CAN": 1}
    assert chain.reserve(1, basket) == (Line("CAN", 100, "main"), Line("CAN", 21, "north"))
    chain.reserve(1, [Line("CASE", 1, "north")])
    chain.ship(1, CASE)
    assert (cans(store), cans(store, "north")) == ((100, 0), (6, 0))


def test_order_takes_over_a_cart_with_a_kit(store, checkout):
    store.reserve({"CASE": 4}, ttl=900, reference=checkout.reference(1))
    checkout.reserve(1, {"CASE": 4})
    assert cans(store) == (100, 96)


def test_sellable_kits_include_the_parts_that_the_order_has_reserved(checkout):
    checkout.reserve(1, {"CASE": 3, "CAN": 12})
    skus = ["GIFT", "CASE", "CAN"]
    assert list(checkout.sellable(1, skus).items()) == [("GIFT", 5), ("CASE", 4), ("CAN", 100)]
    for other in 2, None:
        assert checkout.sellable(other, skus) == {"GIFT": 5, "CASE": 0, "CAN": 16}
    with pytest.raises(UnknownItem):
        checkout.available(1, "BAG")


def test_preorder_reserves_the_parts_that_are_there(checkout):
    assert checkout.reserve(1, {"CASE": 5}, preorder=True) == (Line("CAN", 100, "main"),)


@pytest.mark.parametrize("location", ["main", "north"])
@pytest.mark.parametrize("shipped", [{}, CASE])
def test_preordered_kit_gets_its_parts_wherever_they_arrive(store, chain, location, shipped):
    basket = {"CASE": 5}
    for number in 1, 2:  # The reconciler checks only several orders together.
        chain.reserve(number, basket, preorder=True)
    chain.ship(1, shipped)
    statuses = {
        "1": OrderStatus("placed", basket, shipped=shipped, preorder=True),
        "2": OrderStatus("placed", {"CASE": 6}, preorder=True),
    }
    assert chain.reconcile(statuses.get, grace=0) == ["2"]
    store.receive({"CAN": 20}, location=location)
    statuses["2"] = OrderStatus("cancelled")  # This order is still in its grace period.
    assert chain.reconcile(statuses.get) == ["1"]
    waiting = store.iter_reservations("waiting")
    assert {reservation.reference for reservation in waiting} == {chain.reference(2)}


def test_parcels_of_kits_are_booked_despite_a_shortage_and_an_unknown_item(store, checkout, clock):
    parcels = [(clock.later(), {"CASE": 4, "BAG": 1}), (clock.later(), {"CASE": 1, "GIFT": 1})]
    for _ in range(2):
        with pytest.raises(UnknownItem):
            answer(checkout, "cancelled", parcels=parcels)
        assert (net(store, sku="CAN"), net(store)) == (-22, 4)


def test_returned_kit_is_not_shipped_again(store, checkout, clock):
    checkout.reserve(1, MIXED)
    checkout.ship(1, MIXED)
    store.reverse(store.seq, {"GIFT": 1}, reason="returned")
    assert not answer(checkout, "shipped", MIXED)
    assert (cans(store), net(store)) == ((49, 0), 5)


def test_undone_shipment_of_a_kit_is_not_booked_again(store, checkout):
    checkout.reserve(1, CASE)
    checkout.ship(1, CASE)
    store.reverse(store.seq, reason="correction")
    with pytest.raises(ReservationClosed, match="was undone"):
        answer(checkout, "shipped", CASE)
    assert cans(store) == (100, 0)


def test_archived_order_with_a_kit_is_not_booked_again(store, checkout, clock):
    left_at = clock.later()
    answer(checkout, "shipped", MIXED, occurred_at=left_at)
    archive(store, clock)
    assert not answer(checkout, "shipped", MIXED, occurred_at=left_at)
    assert cans(store) == (47, 0)


# --- changes of the catalog -------------------------------------------------------------------


@pytest.mark.parametrize("units", [12, 30])
def test_reserved_kit_follows_a_change_of_its_quantities(store, checkout, units):
    checkout.reserve(1, CASE)
    store.put_item("CASE", components={"CAN": units}, reason="correction")
    assert answer(checkout, "placed", CASE) == ["1"]
    assert cans(store) == (100, units)


def test_shipped_kit_is_topped_up_once_after_its_quantity_is_raised(store, checkout):
    checkout.reserve(1, CASE)
    checkout.ship(1, CASE)
    store.put_item("CASE", components={"CAN": 30}, reason="correction")
    assert answer(checkout, "shipped", CASE) == ["1"]
    assert not answer(checkout, "shipped", CASE)
    assert cans(store) == (70, 0)


def test_shipped_kit_needs_a_correction_after_its_quantity_is_lowered(store, checkout):
    checkout.reserve(1, CASE)
    checkout.ship(1, CASE)
    shipment = store.seq
    store.put_item("CASE", components={"CAN": 20}, reason="correction")
    with pytest.raises(ReservationClosed, match="If a kit had too many parts"):
        answer(checkout, "shipped", CASE)
    assert cans(store) == (76, 0)
    store.reverse(shipment, {"CAN": 4}, reason="correction")
    assert not answer(checkout, "shipped", CASE)
    assert cans(store) == (80, 0)


def test_order_with_a_corrected_part_is_refused_until_the_wrong_one_is_taken_back(store, checkout):
    store.receive({"LAMP": 5})
    lamps = net(store, sku="LAMP")
    checkout.reserve(1, {"GIFT": 1})
    checkout.ship(1, {"GIFT": 1})
    store.put_item("GIFT", components={"CAN": 2, "LAMP": 1}, reason="correction")
    with pytest.raises(ReservationClosed, match="take those back as a correction"):
        answer(checkout, "shipped", {"GIFT": 1})
    store.take_back(checkout.reference(1), {"MUG": 1}, reason="correction")
    assert not answer(checkout, "shipped", {"GIFT": 1})
    assert (cans(store), net(store), net(store, sku="LAMP")) == ((98, 0), 5, lamps - 1)


def test_goods_of_two_parcels_come_back_once_and_are_not_shipped_again(store, checkout):
    checkout.reserve(1, MIXED)
    checkout.ship(1, CASE)
    checkout.ship(1, MIXED)
    store.take_back(checkout.reference(1), {"CASE": 2})
    with pytest.raises(QuantityExceeded):
        store.take_back(checkout.reference(1), CASE)
    assert not answer(checkout, "shipped", MIXED)
    assert (cans(store), net(store)) == ((95, 0), 4)
    store.take_back(checkout.reference(1))
    assert not answer(checkout, "shipped", MIXED)
    assert (cans(store), net(store)) == ((100, 0), 5)


DETOURS = {
    "none": lambda store: None,
    "other quantities": lambda store: store.put_item(
        "GIFT", components={"CAN": 2, "MUG": 2}, reason="correction"
    ),
    "emptied": lambda store: store.put_item("GIFT", components={}),
    "deleted": lambda store: store.delete_item("GIFT"),
}


@pytest.mark.parametrize("detour", DETOURS)
@pytest.mark.parametrize("is_counted", [False, True])
def test_swapped_part_is_not_booked_for_an_order_that_has_left(
    store, checkout, clock, detour, is_counted
):
    left_at = clock.later()
    if is_counted:  # The counts absorb the shipment.
        clock.later()
        for sku, units in {"CAN": 100, "MUG": 5}.items():
            store.set_on_hand(sku, units, reason="count", force=True)
    answer(checkout, "shipped", {"GIFT": 1}, occurred_at=left_at)
    DETOURS[detour](store)
    for parts in {"CAN": 2, "LAMP": 1}, {"CAN": 2, "MUG": 1, "LAMP": 1}:
        with pytest.raises(Rejected, match="new SKU"):
            store.put_item("GIFT", components=parts)
    store.put_item("GIFT", components={"CAN": 2, "MUG": 1}, reason="correction")
    assert not answer(checkout, "shipped", {"GIFT": 1}, occurred_at=left_at)
    assert net(store, sku="LAMP") == 0


@pytest.mark.parametrize(
    "ending",
    [
        [calls.put_item("CASE", components={})],
        [calls.delete_item("CASE"), calls.put_item("CASE")],
    ],
)
def test_former_kit_is_not_booked_for_an_order_that_has_shipped_its_parts(store, checkout, ending):
    basket = {"CASE": 1, "CAN": 2}
    checkout.reserve(1, basket)
    checkout.ship(1, basket)
    store.execute(ending)
    store.receive({"CASE": 5})
    with pytest.raises(ReservationClosed, match="'CASE' is no longer a kit"):
        checkout.ship(1, basket)
    with pytest.raises(ReservationClosed, match="'CASE' is no longer a kit"):
        answer(checkout, "shipped", basket | {"MUG": 1, "BAG": 1})
    assert (net(store, sku="CASE"), net(store)) == (5, 4)
    assert not answer(checkout, "shipped", {"CAN": 26, "MUG": 1})


def test_parts_of_a_deleted_kit_stay_reserved_until_its_parcel_is_booked(store, checkout):
    basket = {"CASE": 2, "CAN": 1, "MUG": 1}
    checkout.reserve(1, basket)
    store.delete_item("CASE")
    for _ in range(2):
        with pytest.raises(UnknownItem, match="'CASE' is a deleted kit"):
            answer(checkout, "shipped", basket)
        assert (cans(store), net(store)) == ((99, 48), 4)
    store.put_item("CASE", components={"CAN": 24})
    assert answer(checkout, "shipped", basket) == ["1"]
    assert (cans(store), net(store)) == ((51, 0), 4)


def test_parts_of_a_deleted_kit_stay_reserved_although_none_has_moved(store, checkout):
    store.put_item("TRAY", components={"CAN": 6})
    checkout.reserve(1, {"TRAY": 1})
    store.delete_item("TRAY")
    with pytest.raises(UnknownItem, match="'TRAY' is a deleted kit"):
        answer(checkout, "shipped", {"TRAY": 1})
    assert cans(store) == (100, 6)


def test_deleted_kit_keeps_no_other_item_reserved(store, checkout):
    checkout.reserve(1, CASE | {"MUG": 1})
    store.delete_item("CASE")
    with pytest.raises(UnknownItem):
        answer(checkout, "shipped", CASE | {"BAG": 1})
    assert (cans(store), store.level("MUG").committed) == ((100, 24), 0)


def test_units_that_left_before_their_item_became_a_kit_stay_as_they_are(store, checkout, clock):
    store.put_item("TRAY")
    store.receive({"TRAY": 2})
    checkout.reserve(1, {"TRAY": 2})
    first = (clock.later(), {"TRAY": 2})
    answer(checkout, "shipped", {"TRAY": 2}, parcels=[first])
    store.put_item("TRAY", components={"CAN": 6})
    assert not answer(checkout, "shipped", {"TRAY": 2}, parcels=[first])
    assert answer(checkout, "placed", {"TRAY": 3}, parcels=[first]) == ["1"]
    assert cans(store) == (100, 6)
    parcels = [first, (clock.later(), {"TRAY": 1})]
    assert answer(checkout, "shipped", {"TRAY": 3}, parcels=parcels) == ["1"]
    assert not answer(checkout, "shipped", {"TRAY": 3}, parcels=parcels)
    assert cans(store) == (94, 0)


def test_item_becomes_a_kit_just_before_its_parcel_is_booked(store, checkout, clock, monkeypatch):
    store.put_item("TRAY")
    backend = backend_of(store)

    async def send(call, timeout):
        monkeypatch.undo()
        store.put_item("TRAY", components={"CAN": 6})
        return await backend.send(call, timeout)

    monkeypatch.setattr(backend, "send", send)
    assert answer(checkout, "shipped", {"TRAY": 1}, occurred_at=clock.later()) == ["1"]
    assert cans(store) == (94, 0)


# --- requests ---------------------------------------------------------------------------------


def test_requests_of_an_order_with_kits(checkout, requests_of):
    assert requests_of(checkout.sellable, 1, MIXED) == 3
    assert requests_of(checkout.reserve, 1, MIXED) == 2
    assert requests_of(checkout.ship, 1, MIXED) == 3


def test_idle_reconciler_looks_up_the_kits_of_many_orders_at_once(store, checkout, requests_of):
    store.receive({"GIFT": 20})
    for number in range(20):
        checkout.reserve(number, {"GIFT": 1})
    in_parts = requests_of(
        checkout.reconcile, lambda _: OrderStatus("placed", {"CAN": 2, "MUG": 1})
    )
    as_kits = requests_of(checkout.reconcile, lambda _: OrderStatus("placed", {"GIFT": 1}))
    assert as_kits == in_parts + 1
