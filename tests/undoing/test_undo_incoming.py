"""`distinv undo` takes back the movements of incoming goods, and names what it leaves."""

import pytest
from support.undoing import reasons, results, undo

from distinv import TRANSIT


@pytest.fixture
def dispatch(shop):
    shop.put_location("york")
    return shop.dispatch({"MUG": 12}, "main", "york", reference="truck").seq


@pytest.mark.parametrize("is_listing", [True, False])
def test_first_dispatch_is_undone_without_deleting_the_transit_location(shop, dispatch, is_listing):
    outcome = undo(shop, dispatch, is_listing=is_listing)
    assert (results(outcome), outcome.fields) == (["undone"], [])
    assert {row.location: row.after for row in outcome.stock} == {"main": 20, TRANSIT: 0}


def test_dispatch_that_has_arrived_needs_its_arrival_and_its_loss(shop, dispatch):
    arrival = shop.receive({"MUG": 11}, against="truck").seq
    loss = shop.close_incoming("truck", goods="lost").seq
    assert "select the arrival or the closing of that shipment" in reasons(undo(shop, dispatch))
    assert results(undo(shop, dispatch, arrival, loss)) == ["undone"] * 3
    assert (shop.level("MUG").on_hand, shop.level("MUG", "york").projected) == (20, 0)


def test_loss_of_another_shipment_does_not_keep_a_dispatch(shop, dispatch):
    shop.dispatch({"MUG": 1}, "main", "york", reference="van")
    shop.close_incoming("van", goods="lost")
    assert results(undo(shop, dispatch)) == ["undone"]


def test_order_and_its_closing_are_left_but_its_delivery_is_undone(shop):
    seqs = [
        shop.expect({"MUG": 50}, reference="PO-7").seq,
        shop.receive({"MUG": 30}, against="PO-7").seq,
        shop.close_incoming("PO-7").seq,
    ]
    outcome = undo(shop, *seqs)
    assert results(outcome) == ["left", "undone", "left"]
    ordered, closed = [leftover.reason for leftover in outcome.leftovers]
    assert "'PO-7'" in ordered
    assert "`distinv incoming close`" in ordered
    assert closed.endswith("`distinv expect --update`")
    assert shop.get_incoming("PO-7").lines[0].received == 0


def test_reorder_rules_are_left(shop):
    shop.set_reorder_point("MUG", 2)
    outcome = undo(shop, shop.set_reorder_point("MUG", 5, location="main").seq)
    assert results(outcome) == ["left"]
    assert "item 'MUG' does not get back its earlier reorder point at 'main'" in reasons(outcome)
    outcome = undo(shop, shop.set_reorder_point("MUG", 5, up_to=30).seq)
    assert (results(outcome), shop.get_reorder_point("MUG")) == (["partly undone"], 2)
    assert "--up-to and --multiple" in reasons(outcome)
