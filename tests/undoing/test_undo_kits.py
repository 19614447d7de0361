"""`distinv undo` takes back changes of components."""

import pytest
from support.undoing import reasons, results, undo

from distinv import calls


def kits(shop):
    return {item.sku: item.components for item in shop.iter_items() if item.components}


@pytest.mark.parametrize("mistake", [{"MUG": 12}, {"JUG": 6}, {}])
def test_undo_restores_the_components(shop, mistake):
    shop.put_item("CASE", components={"MUG": 6})
    seq = shop.put_item("CASE", components=mistake).version
    assert results(undo(shop, seq)) == ["undone"]
    assert kits(shop) == {"CASE": {"MUG": 6}}
    assert results(undo(shop, seq)) == ["nothing to undo"]


def test_undo_turns_a_kit_back_into_an_item_with_decimals_and_stock(shop):
    shop.put_item("TEA", scale=3)
    shop.set_reorder_point("TEA", 5)
    shop.receive({"TEA": 7})
    mistakes = [
        shop.adjust({"TEA": -7}).seq,
        shop.set_reorder_point("TEA", None).seq,
        shop.put_item("TEA", components={"MUG": 1}, scale=0).version,
    ]
    undo(shop, *mistakes[1:])
    assert (kits(shop), shop.get_item("TEA").scale, shop.get_reorder_point("TEA")) == ({}, 3, 5)


@pytest.mark.parametrize(("kit", "part"), [("A", "Z"), ("Z", "A")])
def test_undo_deletes_a_kit_before_its_parts_and_creates_it_after_them(shop, kit, part):
    creation = [calls.put_item(part), calls.put_item(kit, components={part: 2})]
    assert results(undo(shop, shop.execute([*creation, calls.receive({kit: 1})]).seq)) == ["undone"]
    assert [item.sku for item in shop.iter_items()] == ["JUG", "MUG"]
    shop.execute(creation)
    deletion = shop.execute([calls.delete_item(kit), calls.delete_item(part)])
    assert results(undo(shop, deletion.seq)) == ["undone"]
    assert kits(shop) == {kit: {part: 2}}


def test_undo_keeps_an_item_that_has_become_a_part(shop):
    seq = shop.put_item("LID").version
    shop.put_item("SET", components={"LID": 1})
    assert "has used it since" in reasons(undo(shop, seq, is_listing=True))


def test_undo_corrects_a_kit_whose_parts_have_moved_since(shop):
    shop.put_item("CASE", components={"MUG": 6})
    seq = shop.put_item("CASE", components={"JUG": 6}).version
    shop.ship({"CASE": 1})
    assert results(undo(shop, seq)) == ["undone"]
    assert kits(shop) == {"CASE": {"MUG": 6}}


def test_undo_takes_back_a_return_that_was_unpacked(shop):
    shop.ship({"JUG": 20}, reference="1001")
    shop.put_item("JUG", components={"MUG": 2})
    seq = shop.take_back("1001", {"JUG": 1}).seq
    assert results(undo(shop, seq)) == ["undone"]
    assert shop.available("MUG") == 20
    shop.take_back("1001")
    assert shop.available("MUG") == 60
