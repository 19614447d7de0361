"""Goods between `dispatch` and their arrival."""

from datetime import date

import pytest
from support.inventory.incoming_shop import in_transit, lines_of, on_hand, send_truck

from distinv import AlreadyExists, InvalidLocation, QuantityExceeded, Rejected
from distinv.model import TRANSIT


def test_goods_in_transit_are_unsellable_stock(shop):
    shop.dispatch({"MUG": 12}, "main", "hamburg", reference="truck", due=date(2027, 2, 1))
    assert on_hand(shop) == {"main": 8, TRANSIT: 12}
    assert shop.available("MUG") == 8
    truck = shop.get_incoming("truck")
    assert (truck.source, truck.location, truck.due) == ("main", "hamburg", date(2027, 2, 1))


def test_stock_in_transit_is_the_sum_of_all_shipments(shop):
    send_truck(shop)
    shop.dispatch({"MUG": 5}, "main", "berlin", reference="van")
    shop.receive({"MUG": 2}, against="van")
    assert [shop.level("MUG", name).in_transit for name in ("hamburg", "berlin")] == [12, 3]
    assert in_transit(shop) == 15


def test_missing_goods_stay_in_transit_until_they_are_written_off(shop):
    """In OpenBoxes #239, goods vanished from a shipment that was received in part."""
    send_truck(shop)
    shop.receive({"MUG": 11}, against="truck")
    assert on_hand(shop) == {"main": 8, "hamburg": 11, TRANSIT: 1}
    with pytest.raises(Rejected, match="lost, or have returned"):
        shop.close_incoming("truck")
    shop.close_incoming("truck", goods="lost")
    assert shop.get_incoming("truck").state == "closed"
    entries = list(shop.iter_ledger(reference="truck", location=TRANSIT))
    assert [(entry.kind, entry.delta, entry.reason) for entry in entries] == [
        ("transfer", 12, "transfer"),
        ("transfer", -11, "transfer"),
        ("adjust", -1, "shrinkage"),
    ]


def test_returned_goods_go_back_to_the_source_once(shop):
    send_truck(shop, MUG=12, CUP=2)
    shop.receive({"MUG": 5, "CUP": 2}, against="truck")
    for goods in "returned", "returned", "lost", None:
        shop.close_incoming("truck", goods=goods)
        assert on_hand(shop) == {"main": 15, "hamburg": 5}


def test_shipment_can_arrive_anywhere_but_at_its_source(shop):
    send_truck(shop)
    with pytest.raises(Rejected, match="close it as returned"):
        shop.receive({"MUG": 12}, against="truck", location="main")
    shop.receive({"MUG": 12}, against="truck", location="berlin")
    assert on_hand(shop) == {"main": 8, "berlin": 12}
    assert shop.level("MUG", "hamburg").incoming == 0


@pytest.mark.parametrize("happened", [False, True])
@pytest.mark.parametrize("lines", [{"MUG": 13}, {"CUP": 1}])
def test_arrival_cannot_take_the_goods_of_another_shipment(shop, lines, happened):
    send_truck(shop)
    shop.dispatch({"MUG": 5, "CUP": 5}, "main", "hamburg", reference="van")
    with pytest.raises(QuantityExceeded, match="surplus as a transfer"):
        shop.receive(lines, against="truck", happened=happened)
    assert lines_of(shop, "truck") == {"MUG": (12, 0, 12)}


def test_counts_at_both_ends_before_the_paperwork_move_the_goods_once(shop):
    left_at, arrived_at = shop.moment(), shop.moment()
    shop.set_on_hand("MUG", 8, if_on_hand=20)
    shop.set_on_hand("MUG", 11, location="hamburg", if_on_hand=0)
    shop.dispatch({"MUG": 12}, "main", "hamburg", reference="truck", occurred_at=left_at)
    shop.receive({"MUG": 11}, against="truck", occurred_at=arrived_at)
    assert on_hand(shop) == {"main": 8, "hamburg": 11, TRANSIT: 1}


def test_truck_that_has_left_with_too_much_causes_a_shortfall(shop):
    shop.dispatch({"MUG": 22}, "main", "hamburg", reference="truck", happened=True)
    assert (shop.level("MUG").shortfall, in_transit(shop)) == (2, 22)


def test_reference_is_free_again_only_after_its_dispatch_is_reversed(shop):
    shop.expect({"POT": 1}, reference="PO-7")
    seq = send_truck(shop)
    for reference in "PO-7", "truck":
        with pytest.raises(AlreadyExists):
            shop.dispatch({"MUG": 1}, "main", "berlin", reference=reference)
    shop.reverse(seq)
    shop.dispatch({"CUP": 1}, "main", "berlin", reference="truck")
    assert lines_of(shop, "truck") == {"CUP": (1, 0, 1)}


NAMING_TRANSIT = {
    "adjust": lambda shop: shop.adjust({"MUG": -1}, location=TRANSIT),
    "count": lambda shop: shop.set_on_hand("MUG", 1, location=TRANSIT, force=True),
    "stocktake": lambda shop: shop.open_count(location=TRANSIT),
    "ship": lambda shop: shop.ship({"MUG": 1}, location=TRANSIT, happened=True),
    "transfer": lambda shop: shop.transfer({"MUG": 1}, TRANSIT, "main"),
    "dispatch": lambda shop: shop.dispatch({"MUG": 1}, "main", TRANSIT, reference="van"),
    "expect": lambda shop: shop.expect({"MUG": 1}, location=TRANSIT, reference="PO-7"),
    "put_location": lambda shop: shop.put_location(TRANSIT, sellable=True),
    "delete_location": lambda shop: shop.delete_location(TRANSIT),
}


@pytest.mark.parametrize("command", NAMING_TRANSIT.values(), ids=NAMING_TRANSIT)
def test_no_command_can_name_the_transit_location(shop, command):
    send_truck(shop)
    with pytest.raises(InvalidLocation, match="goods in transit"):
        command(shop)
