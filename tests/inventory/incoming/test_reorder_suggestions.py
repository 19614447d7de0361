"""Reorder points, and the quantities that `list_reorders` suggests."""

import pytest
from support.inventory.incoming_shop import send_truck

from distinv import InsufficientStock, InvalidQuantity, Rejected, UnknownLocation, calls


def reorder(shop, location=None):
    (only,) = shop.list_reorders(location=location).items
    return only


@pytest.mark.parametrize("location", [None, "main"])
@pytest.mark.parametrize(
    ("point", "terms", "suggested"),
    [
        (19, {"up_to": 50}, 0),
        (20, {}, 1),
        (25, {}, 6),
        (20, {"up_to": 50}, 30),
        (20, {"up_to": 50, "multiple": 12}, 36),
        (20, {"up_to": 44, "multiple": 12}, 24),
    ],
)
def test_suggestion_for_20_mugs(shop, location, point, terms, suggested):
    shop.set_reorder_point("MUG", point, location=location, **terms)
    assert reorder(shop, location).suggested == suggested


def test_suggestion_neither_ignores_open_orders_nor_grows(shop):
    """These were the bugs InvenTree #4904 and Odoo #31490."""
    shop.set_reorder_point("POT", 5, up_to=20, multiple=6)
    assert [reorder(shop).suggested for _ in range(2)] == [24, 24]
    shop.expect({"POT": 24}, reference="PO-7")
    assert (reorder(shop).incoming, reorder(shop).suggested) == (24, 0)
    shop.receive({"POT": 2}, against="PO-7")
    assert reorder(shop).suggested == 0
    shop.close_incoming("PO-7")
    assert reorder(shop).suggested == 18


def test_whole_item_adds_its_sellable_levels_and_its_other_orders(shop):
    shop.set_reorder_point("MUG", 5)
    send_truck(shop)
    assert reorder(shop).projected == 20
    shop.transfer({"MUG": 1}, "main", "damaged")
    shop.dispatch({"MUG": 2}, "main", "damaged", reference="van")
    shop.expect({"MUG": 100}, reference="PO-7", location="damaged")
    assert (reorder(shop).projected, reorder(shop).incoming) == (117, 112)


@pytest.mark.parametrize("location", [None, "main"])
def test_omitted_terms_stay_until_the_point_is_removed(shop, location):
    shop.set_reorder_point("POT", 5, location=location, up_to=20, multiple=6)
    shop.set_reorder_point("POT", 7, location=location)
    found = reorder(shop, location)
    assert (found.reorder_point, found.up_to, found.multiple) == (7, 20, 6)
    shop.set_reorder_point("POT", None, location=location)
    assert not shop.list_reorders(location=location).items
    shop.set_reorder_point("POT", 5, location=location)
    assert (reorder(shop, location).up_to, reorder(shop, location).multiple) == (None, 1)


def test_point_of_a_location_is_not_that_of_the_item(shop):
    shop.set_reorder_point("MUG", 5, location="hamburg")
    assert reorder(shop, "hamburg").suggested == 6
    assert shop.get_reorder_point("MUG") is None
    assert not shop.list_reorders().items


def test_rejected_command_sets_no_point(shop):
    point = calls.set_reorder_point("POT", 5, location="main")
    with pytest.raises(InsufficientStock):
        shop.execute([point, calls.ship({"POT": 1})])
    assert not shop.list_reorders(location="main").items


def test_invalid_points_are_refused(shop):
    shop.put_item("BOX", components={"POT": 6})
    with pytest.raises(Rejected, match="kit"):
        shop.set_reorder_point("BOX", 5, location="main")
    with pytest.raises(Rejected, match="kit"):
        shop.set_reorder_point("BOX", 5, multiple=2)
    with pytest.raises(InvalidQuantity, match="up_to"):
        shop.set_reorder_point("POT", 5, up_to=4)
    with pytest.raises(UnknownLocation):
        shop.list_reorders(location="paris")


def test_discontinued_item_is_not_suggested_because_it_cannot_be_ordered(shop):
    shop.set_reorder_point("MUG", 25)
    shop.put_item("MUG", discontinued=True)
    assert (reorder(shop).projected, reorder(shop).suggested) == (20, 0)


def test_discontinued_items_are_found_throughout_a_long_page(shop):
    skus = [f"SKU-{number:03}" for number in range(150)]
    discontinued = skus[::7]
    shop.execute([calls.put_item(sku, discontinued=sku in discontinued) for sku in skus])
    shop.execute([calls.set_reorder_point(sku, 5) for sku in skus])
    rows = shop.list_reorders("SKU", limit=len(skus)).items
    assert [row.sku for row in rows] == skus
    assert [row.sku for row in rows if not row.suggested] == discontinued
