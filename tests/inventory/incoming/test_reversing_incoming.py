"""A reversal takes back the change of a record, together with its movement."""

import pytest
from support.inventory.incoming_shop import in_transit, lines_of, on_hand, send_truck

from distinv import Line, QuantityExceeded, Rejected, calls
from distinv.model import TRANSIT


@pytest.fixture
def shop(shop):
    shop.expect({"POT": 10, "CUP": 5}, reference="PO-7")
    return shop


def test_reversed_delivery_reopens_its_order_until_the_reversal_is_reversed(shop):
    delivery = shop.receive({"POT": 10, "CUP": 5}, against="PO-7")
    reversal = shop.reverse(delivery.seq)
    assert lines_of(shop, "PO-7") == {"POT": (10, 0, 10), "CUP": (5, 0, 5)}
    shop.reverse(reversal.seq)
    assert (shop.get_incoming("PO-7").state, on_hand(shop, "POT")) == ("received", {"main": 10})


def test_delivery_is_reversed_in_parts(shop):
    delivery = shop.receive({"POT": 10, "CUP": 5}, against="PO-7")
    shop.reverse(delivery.seq, {"POT": 3})
    assert lines_of(shop, "PO-7") == {"POT": (10, 7, 3), "CUP": (5, 5, 0)}
    shop.reverse(delivery.seq, {"POT": 7})
    assert lines_of(shop, "PO-7") == {"POT": (10, 0, 10), "CUP": (5, 5, 0)}


def test_goods_that_return_to_the_supplier_stay_received(shop):
    delivery = shop.receive({"POT": 10}, against="PO-7")
    shop.reverse(delivery.seq, {"POT": 3}, reason="returned")
    assert (lines_of(shop, "PO-7")["POT"], on_hand(shop, "POT")) == ((10, 10, 0), {"main": 7})


def test_closed_order_stays_closed(shop):
    delivery = shop.receive({"POT": 4}, against="PO-7")
    shop.close_incoming("PO-7")
    shop.reverse(delivery.seq)
    assert lines_of(shop, "PO-7")["POT"] == (10, 0, 0)


def test_reversal_of_a_counted_delivery_changes_only_the_record(shop):
    delivery = shop.receive({"POT": 10}, against="PO-7")
    shop.moment()
    shop.set_on_hand("POT", 0, if_on_hand=10)
    shop.reverse(delivery.seq, reason="correction")
    assert (shop.level("POT").on_hand, shop.level("POT").incoming) == (0, 10)


def test_reversal_of_another_line_of_the_command_leaves_the_record(shop):
    both = shop.execute([calls.receive({"POT": 4}, against="PO-7"), calls.receive({"MUG": 1})])
    shop.reverse(both.seq, {"MUG": 1})
    assert lines_of(shop, "PO-7")["POT"] == (10, 4, 6)


def test_item_that_one_command_moved_twice_is_reversed_only_as_a_whole(shop):
    both = shop.execute(
        [calls.receive({"POT": 4}, against="PO-7"), calls.receive({"POT": 1}, against="none")]
    )
    with pytest.raises(Rejected, match="reversed together"):
        shop.reverse(both.seq, {"POT": 2})
    shop.reverse(both.seq, {"POT": 5})
    assert (lines_of(shop, "PO-7")["POT"], on_hand(shop, "POT")) == ((10, 0, 10), {})


def test_return_of_goods_that_were_sold_on_arrival_leaves_the_record(shop):
    both = shop.execute([calls.receive({"POT": 4}, against="PO-7"), calls.ship({"POT": 1})])
    shop.reverse(both.seq, {"POT": 1}, reason="returned")
    assert (lines_of(shop, "PO-7")["POT"], on_hand(shop, "POT")) == ((10, 4, 6), {"main": 4})


def test_item_that_one_command_moved_twice_can_be_left_out(shop):
    ordered = calls.receive({"POT": 4, "CUP": 2}, against="PO-7")
    both = shop.execute([ordered, calls.receive({"POT": 1}, against="none")])
    shop.reverse(both.seq, {"CUP": 2})
    assert lines_of(shop, "PO-7") == {"POT": (10, 4, 6), "CUP": (5, 0, 5)}


def test_correction_takes_back_a_delivery_together_with_its_sale(shop):
    both = shop.execute([calls.receive({"POT": 4}, against="PO-7"), calls.ship({"POT": 1})])
    shop.reverse(both.seq, reason="correction")
    assert (lines_of(shop, "PO-7")["POT"], on_hand(shop, "POT")) == ((10, 0, 10), {})


def test_dispatch_is_reversed_in_parts(shop):
    seq = send_truck(shop, MUG=12, CUP=2)
    shop.reverse(seq, {"MUG": 2})
    shop.reverse(seq, [Line("MUG", 1, "main")])  # The end in transit follows.
    assert lines_of(shop, "truck") == {"MUG": (9, 0, 9), "CUP": (2, 0, 2)}
    assert on_hand(shop) == {"main": 11, TRANSIT: 9}


@pytest.mark.parametrize("happened", [False, True])
def test_dispatch_of_goods_that_have_arrived_cannot_be_reversed(shop, happened):
    seq = send_truck(shop)
    shop.dispatch({"MUG": 8}, "main", "hamburg", reference="van")
    arrival = shop.receive({"MUG": 5}, against="truck")
    with pytest.raises(QuantityExceeded, match="fewer units in transit"):
        shop.reverse(seq, happened=happened)
    shop.reverse(arrival.seq)
    shop.reverse(seq)
    assert on_hand(shop) == {"main": 12, TRANSIT: 8}


@pytest.mark.parametrize("goods", ["lost", "returned"])
def test_reversed_closing_puts_the_goods_back_in_transit(shop, goods):
    send_truck(shop)
    shop.reverse(shop.close_incoming("truck", goods=goods).seq)
    assert (shop.get_incoming("truck").state, in_transit(shop)) == ("open", 12)


def test_reversal_does_not_change_a_new_record_with_the_same_reference(shop):
    reversal = shop.reverse(send_truck(shop))
    shop.dispatch({"MUG": 1}, "main", "berlin", reference="truck")
    with pytest.raises(Rejected, match="has changed since"):
        shop.reverse(reversal.seq)
