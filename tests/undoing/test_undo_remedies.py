"""A remedy that `undo` names must not spoil a later stock list, count or overwrite."""

import re

import pytest
from support.overwrites import send_overwrite
from support.undoing import run_undo

from distinv import InsufficientStock, InventoryStore
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.sync import Checkout, Till
from distinv.undoing.selection import Selection

RECOUNT = "Count the items afterwards"


@pytest.fixture
def shop():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.put_item("JUG")
        store.receive({"MUG": 20, "JUG": 20})
        yield store


def advice_for(shop, *seqs, is_listing=False):
    outcome = run_undo(shop, Selection(frozenset(seqs)), is_listing=is_listing)
    return " ".join(leftover.reason for leftover in outcome.leftovers)


def follow(shop, advice):
    """Run each `distinv reverse` that the advice names."""
    for seq, options in re.findall(r"`distinv reverse (\d+)([^`]*)`", advice):
        shop.reverse(int(seq), reason="correction", happened="--happened" in options)


def sell_at_till(shop, tmp_path):
    with Till(shop, "front", journal=tmp_path / "till.db") as till:
        till.sell("1", {"MUG": 3})
        assert till.sync()


def sell_at_checkout(shop, tmp_path):
    checkout = Checkout(shop, "web")
    checkout.reserve("7", {"MUG": 3})
    checkout.ship("7", {"MUG": 3})


def import_order(shop, tmp_path):
    (tmp_path / "orders.csv").write_text("reference,sku,quantity\n17,MUG,3\n")
    shop.import_file(tmp_path / "orders.csv", kind="orders")


def last_movement(shop):
    return next(shop.iter_ledger(newest_first=True)).seq


@pytest.mark.parametrize("is_listing", [False, True])
@pytest.mark.parametrize("adjusted_sku", ["MUG", "JUG"])
@pytest.mark.parametrize("is_list_first", [False, True])
def test_undo_recommends_a_count_after_a_write_off_and_a_stock_list(
    shop, is_listing, adjusted_sku, is_list_first
):
    mistake = shop.receive({"MUG": 120, "JUG": 5}).seq
    if is_list_first:
        send_overwrite(shop, "MUG", 31)
    shop.adjust({adjusted_sku: -1}, reason="damaged")
    if not is_list_first:
        send_overwrite(shop, "MUG", 31)
    advice = advice_for(shop, mistake, is_listing=is_listing)
    assert "count these items" in advice
    assert "overwritten the stock of 'MUG' at 'main'" in advice
    assert "distinv reverse" not in advice


def test_recommended_reverse_leaves_a_later_count_as_it_is(shop):
    mistake = shop.receive({"MUG": 120, "JUG": 5}).seq
    shop.adjust({"MUG": -1}, reason="damaged")
    shop.set_on_hand("MUG", 31, force=True, reason="count")
    follow(shop, advice_for(shop, mistake))
    assert shop.available("MUG") == 31
    assert shop.available("JUG") == 20


def test_recommended_reverse_does_not_put_an_unloaded_truck_on_sale_twice(shop):
    shop.put_location("truck", sellable=False)
    shop.put_location("branch")
    mistake = shop.transfer({"MUG": 5}, "main", "truck").seq
    shop.transfer({"MUG": 5}, "truck", "branch")
    shop.adjust({"MUG": -1}, reason="damaged")
    advice = advice_for(shop, mistake)
    with pytest.raises(InsufficientStock):
        follow(shop, advice)
    assert "If that is refused, count" in advice


@pytest.mark.slow
def test_undo_recommends_no_reverse_of_a_till_return_after_a_stock_list(shop, tmp_path):
    sell_at_till(shop, tmp_path)
    mistake = shop.reverse(last_movement(shop), reason="returned").seq
    send_overwrite(shop, "MUG", 31)
    advice = advice_for(shop, mistake)
    follow(shop, advice)
    assert shop.available("MUG") == 31
    assert "count its items" in advice


@pytest.mark.slow
@pytest.mark.parametrize("sell", [sell_at_till, sell_at_checkout, import_order])
def test_owners_remedy_ends_with_a_count_only_after_a_stock_list(shop, tmp_path, sell):
    sell(shop, tmp_path)
    mistake = last_movement(shop)
    send_overwrite(shop, "JUG", 31)
    assert RECOUNT not in advice_for(shop, mistake)

    stock_list = send_overwrite(shop, "MUG", 31).seq
    assert RECOUNT in advice_for(shop, mistake)
    assert run_undo(shop, Selection(frozenset([mistake]))).stock == []

    for is_listing in True, False:
        assert RECOUNT not in advice_for(shop, mistake, stock_list, is_listing=is_listing)


def test_undo_in_a_partition_names_reverse(shop):
    shop.put_item(LAYOUT_SKU)
    with pytest.raises(InvalidRequest, match="distinv reverse"):
        advice_for(shop, 3)
