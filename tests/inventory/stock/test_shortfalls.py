"""Movements that have happened, and the shortfalls that they leave."""

from datetime import timedelta

import pytest
from msgspec.structs import replace
from support.dated_shop import DatedShop, hour
from support.overwrites import overwrite_call, send_overwrite

from distinv import (
    CountBelowCommitted,
    InsufficientStock,
    InvalidRequest,
    InventoryStore,
    ItemNotEmpty,
    Limits,
    Line,
    Rejected,
    StaleVersion,
    UnknownItem,
    calls,
)
from distinv.inventory.apply import timeline
from distinv.inventory.protocol import commands


@pytest.fixture
def shop():
    with DatedShop() as store:
        yield store.at(8)
        assert store.machine.problems() == []


def mugs(store):
    level = store.level("MUG")
    return level.on_hand, level.shortfall


def sell(store, quantity, **options):
    return store.purchase({"MUG": quantity}, happened=True, **options)


def test_sale_beyond_the_books_is_booked_whole(shop):
    receipt = sell(shop, 25)
    assert [(level.sku, level.shortfall) for level in receipt.short_levels] == [("MUG", 5)]
    entries = [(entry.kind, entry.delta, entry.on_hand_after) for entry in shop.iter_ledger()]
    assert entries == [("receive", 20, 20), ("shortfall", 5, 25), ("ship", -25, 0)]
    with pytest.raises(InsufficientStock):
        shop.purchase({"MUG": 1})


def test_repeated_key_returns_the_shortfall_with_or_without_the_option(shop):
    first = sell(shop, 25, idempotency_key="sale")
    again = shop.purchase({"MUG": 25}, idempotency_key="sale")
    assert again.replayed
    assert again.levels == first.levels
    assert mugs(shop) == (0, 5)


def test_delivery_pays_off_the_shortfall_before_backorders(shop):
    order = shop.backorder({"MUG": 3})
    sell(shop, 25)
    shop.receive({"MUG": 7})
    assert mugs(shop) == (2, 0)
    with pytest.raises(InsufficientStock):
        shop.commit(order)
    shop.fulfill(order, happened=True)
    assert mugs(shop) == (0, 1)


def test_later_operation_of_a_command_cannot_sell_owed_units(shop):
    sell(shop, 25)
    with pytest.raises(InsufficientStock):
        shop.execute([calls.receive({"MUG": 5}), calls.purchase({"MUG": 1})])
    assert mugs(shop) == (0, 5)


def test_rejected_command_leaves_no_shortfall(shop):
    with pytest.raises(UnknownItem):
        shop.execute([calls.ship({"MUG": 25}, happened=True), calls.ship({"CUP": 1})])
    assert mugs(shop) == (20, 0)
    shop.ship({"MUG": 20})
    shop.delete_item("MUG")


def test_reservation_keeps_its_units_beside_a_shortfall(shop):
    cart = shop.reserve({"MUG": 4})
    sell(shop, 19)
    assert mugs(shop) == (4, 3)
    shop.fulfill(cart)
    assert mugs(shop) == (0, 3)


def test_expiry_pays_off_a_shortfall_under_its_own_seq(shop):
    shop.reserve({"MUG": 4}, ttl=60)
    sale = sell(shop, 19)
    assert mugs(shop.at(9)) == (1, 0)
    *_, payment = shop.iter_ledger(sku="MUG")
    assert (payment.seq, payment.kind, payment.delta) == (sale.seq + 1, "shortfall", -3)
    assert shop.level("MUG", at=sale.seq).shortfall == 3
    with pytest.raises(InvalidRequest):
        shop.reverse(payment.seq)


@pytest.mark.parametrize("reason", ["count", None])
@pytest.mark.parametrize("quantity", [0, 3])
def test_new_figure_ends_a_shortfall_and_its_undo_restores_it(shop, reason, quantity):
    sell(shop, 25)
    receipt = send_overwrite(shop.at(9), "MUG", quantity, reason=reason)
    assert mugs(shop) == (quantity, 0)
    shop.reverse(receipt)
    assert mugs(shop) == (0, 5)


def test_stocktake_expects_the_net_stock_and_keeps_later_short_sales(shop):
    sell(shop, 25)
    stocktake = shop.at(9).open_count()
    (line,) = shop.record_count(stocktake, {"MUG": 2})
    assert (line.expected, line.variance) == (-5, 7)
    sell(shop.at(10), 3)
    shop.apply_count(stocktake)
    assert mugs(shop) == (0, 1)


def test_count_below_committed_units_is_refused_at_a_short_level(shop):
    shop.reserve({"MUG": 4}, commit=True)
    sell(shop, 19)
    stocktake = shop.open_count()
    shop.record_count(stocktake, {"MUG": 1})
    with pytest.raises(CountBelowCommitted):
        shop.apply_count(stocktake)


def test_count_that_needs_a_cover_can_be_found_again(shop):
    sell(shop.at(10), 25)
    shop.set_on_hand("MUG", 18, force=True, reason="count", occurred_at=hour(9))
    assert mugs(shop) == (0, 7)
    later = shop.at(11).set_on_hand("MUG", 6, force=True, reason="count")
    sell(shop.at(12), 1)
    shop.reverse(later)
    assert mugs(shop) == (0, 8)


def test_step_of_a_count_is_its_position_after_the_cover(shop):
    sell(shop.at(10), 25)
    receipt = shop.set_on_hand("MUG", 18, force=True, reason="count", occurred_at=hour(9))
    cover, count = shop.machine._tables.ledger.record(receipt.seq).effects
    assert cover.kind == commands.Kind.SHORTFALL
    assert count.recounts[0].after.step == 2


def test_exact_time_holds_within_five_minutes_also_after_an_undone_count(shop):
    shop.count_mugs(15)
    second = shop.set_on_hand("MUG", 9, force=True, reason="count")
    receipt = sell(shop, 5, occurred_at=hour(8) - timedelta(seconds=1))
    assert receipt.already_counted
    shop.reverse(second)
    assert mugs(shop) == (15, 0)


def test_defaults_of_execute_and_late_apply_combine_with_happened(shop):
    shop.count_mugs(2)
    sale = calls.purchase({"MUG": 5}, happened=True)
    assert shop.execute([sale], occurred_at=hour(7.99)).already_counted
    shop.execute([sale], occurred_at=hour(7), late="apply")
    assert mugs(shop) == (0, 3)


def test_correction_of_sold_goods_needs_the_option(shop):
    delivery = shop.receive({"MUG": 10})
    shop.purchase({"MUG": 24})
    with pytest.raises(InsufficientStock):
        shop.reverse(delivery)
    shop.reverse(delivery, happened=True)
    assert mugs(shop) == (0, 4)


def test_discontinued_items_and_unsellable_locations_are_booked(shop):
    shop.put_item("MUG", discontinued=True)
    shop.put_location("main", sellable=False)
    sell(shop, 25)
    shop.receive({"MUG": 1}, happened=True)
    assert mugs(shop) == (0, 4)


def test_sale_that_has_happened_ignores_safety_stock_and_never_chooses_a_location(shop):
    shop.put_location("york")
    with pytest.raises(InvalidRequest, match="cannot choose"):
        sell(shop, 1, locations=["york", "main"])
    (level,) = sell(shop, 2, locations=["york"], keep=5).levels
    assert (level.location, level.shortfall) == ("york", 2)


def test_shortfall_blocks_deletion_and_a_change_of_unit(shop):
    shop.put_location("york")
    shop.put_item("CUP")
    shop.purchase({"CUP": 1}, location="york", happened=True)
    for call in (
        calls.delete_item("CUP"),
        calls.delete_location("york"),
        calls.put_item("CUP", scale=3),
    ):
        with pytest.raises(ItemNotEmpty, match="not in the books"):
            shop.execute([call])


def test_stale_version_shows_the_shortfall(shop):
    (level,) = sell(shop, 21).levels
    sell(shop, 1)
    with pytest.raises(StaleVersion) as raised:
        shop.set_on_hand("MUG", 3, if_version=level.version)
    assert raised.value.current.shortfall == 2


@pytest.mark.parametrize("value", ["no", 1, None])
def test_happened_must_be_a_bool(value):
    with pytest.raises(InvalidRequest, match="happened must be a bool"):
        calls.purchase({"MUG": 1}, happened=value)


def test_only_a_movement_can_have_happened():
    about = commands.Metadata(occurred=commands.Happened(None))
    (overwrite,) = overwrite_call("MUG", 1).operations
    command = commands.Command((replace(overwrite, about=about),))
    with pytest.raises(InvalidRequest, match="Only a movement"):
        commands.decode_command_untrusted(commands.encode_command(command))


def test_van_and_breakage_are_booked_before_their_delivery(shop):
    shop.put_location("york")
    shop.transfer({"MUG": 24}, "main", "york", happened=True)
    shop.adjust("MUG", -1, reason="damaged", happened=True)
    assert mugs(shop) == (0, 5)
    assert shop.available("MUG") == 24
    shop.receive({"MUG": 10})
    assert mugs(shop) == (5, 0)


def test_truck_that_is_received_twice_creates_no_stock(shop):
    shop.put_location("truck", sellable=False)
    shop.put_location("york")
    shop.transfer({"MUG": 24}, "main", "truck", happened=True)
    shop.transfer({"MUG": 24}, "truck", "york", happened=True)
    with pytest.raises(InsufficientStock):
        shop.transfer({"MUG": 24}, "truck", "york", happened=True)
    assert shop.available("MUG") == 24


def test_order_whose_units_a_van_took_can_follow_them(shop):
    shop.put_location("york")
    order = shop.reserve({"MUG": 5}, commit=True)
    shop.transfer({"MUG": 20}, "main", "york", happened=True)
    assert mugs(shop) == (5, 5)
    shop.amend(order, [Line("MUG", 5, "york")])
    assert mugs(shop) == (0, 0)
    assert shop.available("MUG") == 15


def sales_that_a_late_count_can_pass(stock):
    with DatedShop() as store:
        send_overwrite(store, "MUG", stock)
        stocktake = store.at(10).open_count()
        for sales in range(100):
            try:
                store.record_count(stocktake, {"MUG": 1}, occurred_at=hour(9))
            except Rejected:
                return sales
            sell(store, 1)
    pytest.fail("the history budget was never spent")


@pytest.mark.slow
def test_short_sales_cost_a_late_count_no_more_history_than_others(monkeypatch):
    monkeypatch.setattr(timeline, "BUDGET", 300)
    assert sales_that_a_late_count_can_pass(0) == sales_that_a_late_count_can_pass(100) > 10


@pytest.mark.slow
def test_largest_sale_and_delivery_fit_although_every_line_is_short():
    limits = Limits()
    location = "x" * limits.sku_chars
    skus = [f"{number:0{limits.sku_chars}}" for number in range(limits.lines_per_command)]
    with InventoryStore() as store:
        store.put_location(location)
        store.execute([calls.put_item(sku) for sku in skus])
        store.purchase(dict.fromkeys(skus, 3), location=location, happened=True)
        store.execute([calls.receive(dict.fromkeys(skus, 1), location=location)])
        assert store.level(skus[-1], location).shortfall == 2
