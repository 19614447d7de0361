"""The sizes of records, and the changes of the catalog that they prevent."""

import pytest
from support.inventory.history_kit import History
from support.inventory.incoming_shop import send_truck

from distinv import ItemNotEmpty, Rejected, calls
from distinv.inventory.protocol.ownership import LAYOUT_SKU, title_of
from distinv.inventory.protocol.rejections import Reason

CHANGES = {
    "delete the item": calls.delete_item("POT"),
    "change the unit": calls.put_item("POT", unit="kg", scale=3),
    "make a kit": calls.put_item("POT", components={"MUG": 2}),
    "delete the location": calls.delete_location("berlin"),
}
every_change = pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)


@every_change
def test_open_order_prevents(shop, change):
    shop.expect({"MUG": 1}, reference="PO-6")
    shop.expect({"POT": 1}, reference="PO-7", location="berlin")
    with pytest.raises(ItemNotEmpty, match="Goods are expected"):
        shop.execute([change])
    shop.close_incoming("PO-7")
    shop.execute([change])


@every_change
def test_reorder_point_of_a_location_prevents(shop, change):
    shop.set_reorder_point("POT", 1, location="berlin")
    with pytest.raises(Rejected, match="Remove that first"):
        shop.execute([change])
    shop.set_reorder_point("POT", None, location="berlin")
    shop.execute([change])


def test_source_of_an_open_shipment_cannot_be_deleted(shop):
    send_truck(shop)
    shop.receive({"MUG": 12}, against="truck")
    shop.dispatch({"MUG": 12}, "hamburg", "berlin", reference="van")
    with pytest.raises(ItemNotEmpty, match="Goods are expected"):
        shop.delete_location("hamburg")


def test_open_lines_are_limited_like_those_of_reservations():
    history = History(protocol=11, reservations_max=2)
    history.run(calls.expect({"MUG": 1, "CUP": 1}, reference="PO-7"))
    order = calls.expect({"MUG": 1}, reference="PO-8")
    truck = calls.dispatch({"MUG": 1}, "main", "back", reference="truck")
    assert history.rejection(order) == history.rejection(truck) == Reason.INCOMING_FULL
    history.run(calls.expect({"MUG": 9, "CUP": 9}, reference="PO-7", update=True))
    history.run(calls.close_incoming("PO-7"), order, truck)


def test_record_cannot_grow_beyond_the_lines_of_a_command():
    history = History(protocol=11, lines_per_command=2)
    history.run(calls.put_item("POT"))
    history.run(calls.expect({"MUG": 5, "CUP": 5}, reference="PO-7"))
    assert history.rejection(calls.receive({"POT": 1}, against="PO-7")) == Reason.TOO_MANY_LINES


def test_figures_cannot_exceed_the_largest_level():
    history = History(protocol=11, level_max=100, quantity_max=100)
    history.run(calls.expect({"CUP": 60}, reference="PO-7"))
    assert history.rejection(calls.expect({"CUP": 41}, reference="PO-8")) == Reason.LEVEL_OVERFLOW
    history.run(calls.receive({"CUP": 59}, against="PO-7"), calls.ship({"CUP": 59}))
    assert history.rejection(calls.receive({"CUP": 42}, against="PO-7")) == Reason.RECORD_CHANGED


@pytest.mark.parametrize(
    "call",
    [
        calls.expect({"MUG": 1}, reference="PO-7"),
        calls.dispatch({"MUG": 1}, "main", "berlin", reference="truck"),
        calls.set_reorder_point("MUG", 1, location="main"),
    ],
    ids=["expect", "dispatch", "reorder point"],
)
def test_server_of_a_partition_refuses(store, call):
    store.put_item(LAYOUT_SKU, name=title_of(1, 1))
    store.execute([calls.put_item("MUG"), calls.put_location("berlin")])
    with pytest.raises(Rejected, match="partitioned"):
        store.execute([call])
