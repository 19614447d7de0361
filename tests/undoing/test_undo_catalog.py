"""The earlier values that `undo` gives to items, locations and reorder points."""

import pytest
from support.undoing import archive_all, reasons, results, undo

from distinv import calls


def skus(shop):
    return {item.sku for item in shop.iter_items()}


def sellable(shop):
    return {location.name: location.sellable for location in shop.list_locations()}


def test_undo_deletes_a_location_that_a_mistake_has_created(shop):
    assert results(undo(shop, shop.put_location("wset").version)) == ["undone"]
    assert sellable(shop) == {"main": True}


def test_undo_leaves_a_location_that_a_mistake_has_only_ensured(shop):
    shop.put_location("west", sellable=False)
    seq = shop.execute([calls.put_location("west", sellable=None)]).seq
    assert results(undo(shop, seq)) == ["nothing to undo"]
    assert sellable(shop) == {"main": True, "west": False}


def test_undo_makes_the_main_location_sellable_as_it_was_at_first(shop):
    assert results(undo(shop, shop.put_location("main", sellable=False).version)) == ["undone"]
    assert sellable(shop) == {"main": True}


def test_undo_does_not_guess_whether_main_was_sellable_before_the_archive(shop, clock):
    clock.advance(days=8)
    archive_all(shop)
    outcome = undo(shop, shop.put_location("main", sellable=False).version)
    assert "location 'main' stays as it is, because its earlier values" in reasons(outcome)
    assert sellable(shop) == {"main": False}


@pytest.mark.parametrize("earlier", [None, 5])
def test_undo_restores_a_reorder_point_without_touching_the_item(shop, earlier):
    shop.set_reorder_point("MUG", earlier)
    item = shop.get_item("MUG")
    seq = shop.execute([calls.set_reorder_point("MUG", 99)]).seq
    assert results(undo(shop, seq)) == ["undone"]
    assert (shop.get_reorder_point("MUG"), shop.get_item("MUG")) == (earlier, item)


def test_undo_gives_a_deleted_item_its_reorder_point_again(shop):
    shop.put_item("TEA")
    shop.set_reorder_point("TEA", 5)
    assert results(undo(shop, shop.execute([calls.delete_item("TEA")]).seq)) == ["undone"]
    assert shop.get_reorder_point("TEA") == 5


def test_undo_restores_a_reorder_point_that_an_earlier_undo_has_converted(shop):
    shop.put_item("TEA")
    wrong_scale = shop.put_item("TEA", scale=3).version
    shop.set_reorder_point("TEA", 7000)
    undo(shop, wrong_scale)
    undo(shop, shop.execute([calls.set_reorder_point("TEA", 99)]).seq)
    assert shop.get_reorder_point("TEA") == 7


@pytest.mark.parametrize(
    "use",
    [
        lambda shop: shop.receive({"NEW": 1}),
        lambda shop: shop.set_reorder_point("NEW", 1),
        lambda shop: shop.record_count(shop.open_count().id, {"NEW": 1}),
    ],
    ids=["receipt", "reorder point", "stocktake"],
)
def test_undo_keeps_a_mistaken_item_that_a_real_command_has_used(shop, use):
    seq = shop.put_item("NEW").version
    use(shop)
    assert f"is not deleted, because seq {shop.seq} has used it" in reasons(undo(shop, seq))
    assert "NEW" in skus(shop)


def test_undo_names_barcodes_that_a_later_edit_may_have_carried_over(shop):
    seq = shop.put_item("MUG", barcodes=["wrong"]).version
    shop.put_item("MUG", barcodes=["right", "wrong"])
    assert "item 'MUG' has been edited since" in reasons(undo(shop, seq))
    assert set(shop.get_item("MUG").barcodes) == {"right", "wrong"}


def test_undo_of_an_edit_does_not_bring_back_an_item_that_was_deleted_since(shop):
    shop.put_item("TEA", name="tea")
    seq = shop.put_item("TEA", name="wrong").version
    shop.delete_item("TEA")
    assert results(undo(shop, seq)) == ["nothing to undo"]
    assert "TEA" not in skus(shop)


def test_listing_restores_a_unit_although_a_longer_sku_has_stock(shop):
    shop.put_item("MU")
    seq = shop.put_item("MU", unit="kg").version
    assert results(undo(shop, seq, is_listing=True)) == ["undone"]
