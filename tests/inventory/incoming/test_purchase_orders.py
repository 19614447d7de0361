"""Creating, changing and closing purchase orders."""

from datetime import UTC, date, datetime

import pytest
from support.inventory.incoming_shop import lines_of, on_hand, send_truck

from distinv import (
    AlreadyExists,
    InsufficientStock,
    InvalidLocation,
    InvalidRequest,
    ItemDiscontinued,
    Line,
    Rejected,
    UnknownIncoming,
    calls,
)

DUE = date(2027, 2, 1)


def test_ordered_goods_are_incoming_but_not_for_sale(shop):
    shop.expect({"POT": 50}, reference="PO-7", supplier="Clay Works", due=DUE)
    order = shop.get_incoming("PO-7")
    assert (order.state, order.location, order.source) == ("open", "main", None)
    assert (order.supplier, order.due, order.last_delivery) == ("Clay Works", DUE, None)
    level = shop.level("POT")
    assert (level.on_hand, level.incoming, level.in_transit, level.projected) == (0, 50, 0, 50)
    with pytest.raises(InsufficientStock):
        shop.ship({"POT": 1})


def test_incoming_is_the_sum_of_the_open_records(shop):
    shop.expect({"MUG": 5}, reference="PO-1", location="hamburg")
    shop.expect({"MUG": 7}, reference="PO-2", location="hamburg")
    shop.expect({"MUG": 100}, reference="PO-3", location="hamburg")
    send_truck(shop)
    shop.receive({"MUG": 6}, against="PO-1")  # Its surplus does not settle another order.
    shop.close_incoming("PO-3")
    level = shop.level("MUG", "hamburg")
    assert (level.incoming, level.in_transit) == (7 + 12, 12)


def test_expect_refuses_a_used_reference(shop):
    shop.expect({"POT": 5}, reference="PO-7")
    with pytest.raises(AlreadyExists, match="update=True"):
        shop.expect({"POT": 5}, reference="PO-7")
    send_truck(shop)
    with pytest.raises(AlreadyExists, match="new one"):
        shop.expect({"POT": 5}, reference="truck", update=True)


def test_update_keeps_received_units_and_omitted_arguments(shop):
    terms = {"location": "hamburg", "supplier": "Clay Works", "due": DUE}
    shop.expect({"MUG": 10, "CUP": 10, "POT": 10}, reference="PO-7", **terms)
    shop.receive({"MUG": 4, "CUP": 3}, against="PO-7")
    shop.expect({"MUG": 6}, reference="PO-7", update=True)
    assert lines_of(shop, "PO-7") == {"MUG": (6, 4, 2), "CUP": (0, 3, 0)}
    order = shop.get_incoming("PO-7")
    assert {name: getattr(order, name) for name in terms} == terms
    assert shop.level("POT", "hamburg").incoming == 0


def test_update_moves_the_outstanding_units_to_another_location(shop):
    shop.expect({"POT": 10}, reference="PO-7", supplier="Clay Works")
    shop.expect({"POT": 10}, reference="PO-7", location="berlin", supplier="", update=True)
    assert (shop.level("POT").incoming, shop.level("POT", "berlin").incoming) == (0, 10)
    assert shop.get_incoming("PO-7").supplier is None


def test_update_creates_finishes_and_reopens_an_order(shop):
    shop.expect({"POT": 10}, reference="PO-7", update=True)
    shop.receive({"POT": 4}, against="PO-7")
    shop.expect({"POT": 4}, reference="PO-7", update=True)
    assert shop.get_incoming("PO-7").state == "received"
    shop.expect({"POT": 9}, reference="PO-7", update=True)
    shop.close_incoming("PO-7")
    shop.expect({"POT": 9}, reference="PO-7", update=True)
    assert (shop.get_incoming("PO-7").state, shop.level("POT").incoming) == ("open", 5)


def test_closing_an_order_ends_only_its_rest_and_can_be_repeated(shop):
    shop.expect({"POT": 10}, reference="PO-7")
    shop.receive({"POT": 4}, against="PO-7")
    for _ in range(2):
        shop.close_incoming("PO-7")
        assert shop.get_incoming("PO-7").state == "closed"
        assert lines_of(shop, "PO-7") == {"POT": (10, 4, 0)}
        assert (on_hand(shop, "POT"), shop.level("POT").incoming) == ({"main": 4}, 0)


@pytest.mark.parametrize("goods", ["lost", "returned"])
def test_order_has_no_goods_to_lose_or_return(shop, goods):
    shop.expect({"POT": 10}, reference="PO-7")
    with pytest.raises(Rejected, match="without `goods`"):
        shop.close_incoming("PO-7", goods=goods)


def test_packs_are_ordered_received_and_sent_as_their_parts(shop):
    """In InvenTree #4062, an order of packs arrived as that number of pieces."""
    shop.put_item("BOX", components={"POT": 6})
    shop.expect({"BOX": 3, "POT": 1}, reference="PO-7")
    shop.receive({"BOX": 1}, against="PO-7")
    shop.receive({"BOX": 1}, reference="PO-7")
    assert lines_of(shop, "PO-7") == {"POT": (19, 12, 7)}
    send_truck(shop, BOX=1)
    assert lines_of(shop, "truck") == {"POT": (6, 0, 6)}
    shop.backorder({"BOX": 2}, at_most="incoming")
    assert shop.level("POT").projected == 1


def test_order_of_a_discontinued_item_can_shrink_but_not_grow(shop):
    shop.expect({"POT": 10}, reference="PO-7")
    shop.put_item("POT", discontinued=True)
    shop.expect({"POT": 8}, reference="PO-7", update=True)
    with pytest.raises(ItemDiscontinued):
        shop.expect({"POT": 9}, reference="PO-7", update=True)
    with pytest.raises(ItemDiscontinued):
        shop.expect({"POT": 1}, reference="PO-8")


def test_rejected_command_leaves_no_record(shop):
    order = calls.expect({"POT": 5}, reference="PO-7")
    truck = calls.dispatch({"MUG": 5}, "main", "hamburg", reference="truck")
    with pytest.raises(InsufficientStock):
        shop.execute([order, truck, calls.ship({"POT": 1})])
    assert not shop.list_incoming(None).items


def test_unknown_record_is_reported(shop):
    with pytest.raises(UnknownIncoming):
        shop.get_incoming("PO-7")
    with pytest.raises(UnknownIncoming):
        shop.close_incoming("PO-7")
    with pytest.raises(UnknownIncoming):
        shop.receive({"POT": 1}, against="PO-7")


def test_execute_gives_its_reference_to_a_new_record(shop):
    shop.execute([calls.put_item("LID"), calls.expect({"LID": 5})], reference="PO-7")
    own = calls.expect({"POT": 1}, reference="PO-8")
    shop.execute([calls.dispatch({"MUG": 2}, "main", "berlin"), own], reference="truck")
    assert lines_of(shop, "PO-7") == {"LID": (5, 0, 5)}
    assert lines_of(shop, "PO-8") == {"POT": (1, 0, 1)}
    assert lines_of(shop, "truck") == {"MUG": (2, 0, 2)}


def test_record_without_any_reference_is_not_sent(shop):
    seq = shop.seq
    with pytest.raises(InvalidRequest, match="needs a reference"):
        shop.execute([calls.expect({"POT": 1})])
    with pytest.raises(InvalidRequest, match="needs a reference"):
        shop.expect({"POT": 1})
    with pytest.raises(InvalidRequest, match="needs a reference"):
        shop.dispatch({"MUG": 1}, "main", "berlin")
    assert shop.seq == seq


def test_invalid_arguments_are_refused(shop):
    with pytest.raises(InvalidRequest, match="needs a reference"):
        shop.expect({"POT": 1})
    with pytest.raises(InvalidRequest, match="without a time"):
        shop.expect({"POT": 1}, reference="PO-7", due=datetime(2027, 2, 1, tzinfo=UTC))
    with pytest.raises(InvalidLocation, match="one order for each"):
        shop.expect([Line("POT", 1, "berlin")], reference="PO-7")
    with pytest.raises(InvalidRequest, match="'lost' or 'returned'"):
        shop.close_incoming("PO-7", goods="stolen")
    with pytest.raises(InvalidRequest, match="open, received or closed"):
        shop.list_incoming("late")


@pytest.mark.parametrize("change", [{"unit": "kg"}, {"scale": 3}])
def test_received_units_are_not_read_in_a_new_unit(shop, change):
    shop.expect({"POT": 5, "MUG": 2}, reference="PO-7")
    shop.receive({"POT": 5}, against="PO-7")
    shop.ship({"POT": 5})
    shop.put_item("POT", **change)
    shop.receive({"MUG": 2}, against="PO-7")
    with pytest.raises(Rejected, match="unit or scale of 'POT'"):
        shop.expect({"POT": 8, "MUG": 2}, reference="PO-7", update=True)
    with pytest.raises(Rejected, match="unit or scale of 'POT'"):
        shop.receive({"POT": 1}, against="PO-7", happened=True)
    shop.expect({"MUG": 3}, reference="PO-7", update=True)
    assert (shop.level("POT").incoming, shop.level("MUG").incoming) == (0, 1)


def test_order_takes_a_new_unit_for_an_item_that_has_not_arrived(shop):
    shop.expect({"POT": 5}, reference="PO-7")
    shop.reverse(shop.receive({"POT": 1}, against="PO-7"))
    shop.close_incoming("PO-7")
    shop.put_item("POT", unit="kg", scale=3)
    shop.expect({"POT": 5_000}, reference="PO-7", update=True)
    shop.receive({"POT": 2_000}, against="PO-7")
    shop.expect({"POT": 6_000}, reference="PO-7", update=True)
    assert shop.level("POT").incoming == 4_000
