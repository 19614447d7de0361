"""Deliveries that settle a record, by `against` or by their reference."""

import pytest
from support.inventory.incoming_shop import lines_of, on_hand, send_truck

from distinv import ItemDiscontinued, Line, Rejected, calls


@pytest.fixture
def shop(shop):
    shop.expect({"POT": 10}, reference="PO-7", location="hamburg")
    return shop


def test_delivery_goes_to_the_location_of_its_order(shop):
    receipt = shop.receive({"POT": 6}, against="PO-7")
    assert on_hand(shop, "POT") == {"hamburg": 6}
    assert shop.get_incoming("PO-7").last_delivery == receipt.seq
    shop.receive({"POT": 4}, against="PO-7", reference="note-2")
    assert shop.get_incoming("PO-7").state == "received"
    deliveries = [entry for entry in shop.iter_ledger(sku="POT") if entry.delta]
    assert [(entry.kind, entry.reference) for entry in deliveries] == [
        ("receive", "PO-7"),
        ("receive", "note-2"),
    ]


def test_delivery_settles_its_order_wherever_it_is_booked(shop):
    shop.receive([Line("POT", 2), Line("POT", 3, "damaged")], against="PO-7", location="berlin")
    assert on_hand(shop, "POT") == {"berlin": 2, "damaged": 3}
    assert shop.level("POT", "hamburg").incoming == 5


def test_order_takes_a_surplus_and_unordered_items(shop):
    shop.receive({"POT": 12, "CUP": 3}, against="PO-7")
    assert lines_of(shop, "PO-7") == {"POT": (10, 12, 0), "CUP": (0, 3, 0)}
    assert shop.level("POT", "hamburg").projected == 12


def test_counted_delivery_changes_only_the_record(shop):
    arrived_at = shop.moment()
    shop.set_on_hand("POT", 6, location="hamburg", if_on_hand=0)
    receipt = shop.receive({"POT": 6}, against="PO-7", occurred_at=arrived_at)
    assert receipt.already_counted
    level = shop.level("POT", "hamburg")
    assert (level.on_hand, level.incoming) == (6, 4)


def test_goods_do_not_arrive_twice(shop):
    """In ERPNext #19954, an order could be received a second time."""
    shop.receive({"POT": 10}, against="PO-7")
    with pytest.raises(Rejected, match="already be booked"):
        shop.receive({"POT": 10}, against="PO-7")
    with pytest.raises(Rejected, match=r"`against`.*another reference"):
        shop.receive({"POT": 10}, reference="PO-7", location="hamburg", happened=True)
    assert on_hand(shop, "POT") == {"hamburg": 10}


def test_finished_order_takes_further_goods_that_have_happened(shop):
    shop.close_incoming("PO-7")
    shop.receive({"POT": 2}, against="PO-7", happened=True)
    assert lines_of(shop, "PO-7") == {"POT": (10, 2, 0)}
    assert shop.get_incoming("PO-7").state == "closed"


def test_command_that_finishes_an_order_can_bring_more_goods(shop):
    shop.execute([calls.receive({"POT": units}, against="PO-7") for units in (10, 1)])
    assert lines_of(shop, "PO-7") == {"POT": (10, 11, 0)}


@pytest.mark.parametrize(
    ("reason", "outstanding"), [("", 6), ("by courier", 6), ("transfer", 6), ("returned", 10)]
)
def test_plain_delivery_is_matched_unless_its_reason_has_another_meaning(shop, reason, outstanding):
    shop.receive({"POT": 4}, reference="PO-7", location="hamburg", reason=reason)
    level = shop.level("POT", "hamburg")
    assert (level.on_hand, level.incoming) == (4, outstanding)


def test_plain_delivery_of_other_items_is_not_matched(shop):
    shop.receive({"CUP": 4}, reference="PO-7")
    assert lines_of(shop, "PO-7") == {"POT": (10, 0, 10)}


def test_plain_delivery_at_another_location_is_refused(shop):
    with pytest.raises(Rejected, match=r"expected at 'hamburg'.*`against`"):
        shop.receive({"POT": 4}, reference="PO-7")


def test_plain_delivery_takes_a_shipment_out_of_transit(shop):
    send_truck(shop)
    shop.receive([Line("MUG", 12, "hamburg")], reference="truck")
    assert on_hand(shop) == {"main": 8, "hamburg": 12}


def test_discontinued_item_arrives_if_it_was_ordered_or_has_happened(shop):
    for sku in "POT", "CUP":
        shop.put_item(sku, discontinued=True)
    shop.receive({"POT": 1}, against="PO-7")
    with pytest.raises(ItemDiscontinued):
        shop.receive({"CUP": 1}, against="PO-7")
    shop.receive({"CUP": 1}, against="PO-7", happened=True)
    assert lines_of(shop, "PO-7") == {"POT": (10, 1, 9), "CUP": (0, 1, 0)}
