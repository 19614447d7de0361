"""A till's receipts with kits. A case has 24 cans, and a gift set has a mug and 2 cans."""

from contextlib import suppress

import pytest
from support.till_shop import DAY, HOUR, MINUTE, Killed

from distinv import NotFound, QuantityExceeded, Till, calls, new_key
from distinv.credentials import make_claims
from distinv.inventory.protocol.rules import LIMITS
from distinv.testing import MemoryCluster
from distinv.wire.keyring import make_credential

CASE = {"CASE": 1}
MIXED = {"CASE": 2, "GIFT": 1, "CAN": 3}
"""These are 53 cans and a mug."""


@pytest.fixture
def till(shop):
    """A till that is online and has booked a receipt. The shop has 100 cans and 10 mugs."""
    shop.stock(CAN=100, MUG=11)
    shop.store.put_item("CASE", components={"CAN": 24})
    shop.store.put_item("GIFT", components={"CAN": 2, "MUG": 1})
    till = shop.open_till()
    till.sell(0, {"MUG": 1})
    assert till.sync()
    shop.wait(HOUR // 2)
    return till


def stock(shop):
    return shop.net("CAN"), shop.net("MUG")


def sync_with_fault(till, fault):
    till.connection.fail_next_command(fault)
    with suppress(Killed):
        till.sync()


def test_kits_are_sold_returned_and_voided_offline(shop, till):
    till.connection.is_up = False
    sale = till.sell(1, MIXED)
    till.take_back(2, {"GIFT": 1, "CAN": 1}, sale=sale)
    till.take_back(3, CASE)
    till.sell(4, CASE)
    till.void(4)
    assert not till.sync()
    assert till.waiting()["1"] == ("servers", MIXED)
    till.restart()
    till.connection.is_up = True
    assert till.sync()
    assert stock(shop) == (100 - 53 + 3 + 24, 10)


@pytest.mark.parametrize("fault", ["killed", "applied", "applied and killed", "delayed"])
@pytest.mark.parametrize("units", [24, 30])
def test_kit_is_booked_once_with_the_quantities_of_the_last_attempt(shop, till, fault, units):
    till.sell(1, MIXED)
    sync_with_fault(till, fault)
    shop.store.put_item("CASE", components={"CAN": units}, reason="correction")
    till.restart()
    assert till.sync()
    shop.deliver_delayed()
    assert stock(shop) == (95 - 2 * units, 9)


def test_lowering_a_quantity_between_attempts_changes_no_booking(shop, till):
    till.sell(1, CASE)
    sync_with_fault(till, "applied")
    shop.store.put_item("CASE", components={"CAN": 12}, reason="correction")
    assert till.sync()
    assert stock(shop) == (76, 10)


@pytest.mark.parametrize("units", [12, 24, 30])
def test_void_puts_back_the_parts_that_were_booked(shop, till, units):
    till.sell(1, MIXED)
    assert till.sync()
    shop.store.put_item("CASE", components={"CAN": units}, reason="correction")
    till.void(1)
    assert till.sync()
    assert stock(shop) == (100, 10)


def test_void_corrects_a_kit_that_arrives_late(shop, till):
    till.sell(1, CASE)
    sync_with_fault(till, "delayed")
    till.void(1)
    assert till.sync()
    shop.deliver_delayed()
    assert stock(shop) == (76, 10)
    assert till.sync()
    assert stock(shop) == (100, 10)


def test_return_of_a_kit_is_limited_to_the_parts_of_its_sale(shop, till):
    sale = till.sell(1, {"GIFT": 2})
    till.take_back(2, {"MUG": 1}, sale=sale)
    assert till.sync()
    till.take_back(3, {"GIFT": 2}, sale=sale)
    assert not till.sync()
    assert till.waiting() == {"3": ("sale", {"MUG": 1})}
    assert stock(shop) == (100, 10)


def test_office_and_till_together_take_back_no_more_than_was_sold(shop, till):
    sale = till.sell(1, {"CASE": 2})
    with pytest.raises(NotFound):  # The till has not sent the sale.
        shop.store.take_back(sale, CASE)
    assert till.sync()
    shop.store.take_back(sale, CASE)
    till.take_back(2, {"CASE": 2}, sale=sale)
    assert not till.sync()
    assert till.waiting() == {"2": ("sale", {"CAN": 24})}
    with pytest.raises(QuantityExceeded):
        shop.store.take_back(sale)
    assert stock(shop) == (100, 10)


def test_waiting_return_follows_a_change_of_its_kit(shop, till):
    sale = till.sell(1, {"CAN": 12})
    till.take_back(2, CASE, sale=sale)
    assert not till.sync()
    assert till.waiting() == {"2": ("sale", {"CAN": 12})}
    shop.store.put_item("CASE", components={"CAN": 12}, reason="correction")
    assert till.sync()
    assert stock(shop) == (100, 10)


def test_unknown_item_is_booked_when_it_is_created_as_a_kit(shop, till):
    till.sell(1, {"TRAY": 1, "GIFT": 1})
    assert not till.sync()
    assert till.waiting() == {"1": ("catalog", {"TRAY": 1})}
    assert stock(shop) == (98, 9)
    shop.store.put_item("TRAY", components={"CAN": 6})
    assert till.sync()
    assert stock(shop) == (92, 9)


def test_short_kit_warns_of_its_part_and_can_be_dismissed(shop, till, caplog):
    till.sell(1, {"CASE": 5, "CAN": 30})
    assert till.sync()
    assert caplog.text.count("leaves 'CAN' short by 50") == 1
    till.dismiss(1)
    assert till.sync()
    assert stock(shop) == (0, 10)


def test_count_of_one_part_absorbs_only_that_part(shop, till):
    till.sell(1, {"GIFT": 1})
    shop.wait(MINUTE)
    shop.count("CAN", 98)
    assert till.sync()
    assert stock(shop) == (98, 9)


def test_kit_with_too_many_units_holds_up_no_other_receipt(shop, till):
    till.sell(1, {"CASE": LIMITS.quantity_max})
    till.sell(2, CASE)
    assert not till.sync()
    assert [each.waits_for for each in till.unbooked()] == ["person"]
    assert stock(shop) == (76, 10)


def test_receipt_without_a_kit_takes_one_request(till):
    before = till.connection.requests
    till.sell(1, {"CAN": 24, "MUG": 1})
    assert till.sync()
    assert till.connection.requests == before + 1


# --- changes of the catalog, the journal and the inventory --------------------------------------


def test_sale_from_before_its_item_became_a_kit_is_not_booked_again(shop, till):
    shop.stock(TRAY=2)
    till.sell(1, {"TRAY": 2, "GIFT": 1})
    sync_with_fault(till, "applied")
    shop.store.put_item("TRAY", components={"CAN": 6})
    assert till.sync()
    assert stock(shop) == (98, 9)


def test_sale_from_before_its_item_became_a_kit_can_be_returned_but_not_voided(shop, till):
    shop.stock(TRAY=2)
    sale = till.sell(1, {"TRAY": 1})
    till.sell(2, {"TRAY": 1})
    assert till.sync()
    shop.store.put_item("TRAY", components={"CAN": 6})
    till.void(2)
    till.take_back(3, {"TRAY": 1}, sale=sale)
    assert not till.sync()
    assert till.waiting() == {"2": ("person", {"TRAY": 1})}
    till.dismiss(2)
    assert till.sync()
    assert stock(shop) == (106, 10)


def test_only_the_unbooked_units_of_a_new_kit_are_replaced(shop, till):
    shop.stock(TRAY=2)
    till.take_back(2, {"TRAY": 3}, sale=till.sell(1, {"TRAY": 2}))
    assert not till.sync()
    shop.store.ship({"TRAY": 2})
    shop.store.put_item("TRAY", components={"CAN": 6})
    assert not till.sync()
    assert till.waiting() == {"2": ("sale", {"CAN": 6})}


def test_receipt_whose_kit_has_been_deleted_since_is_not_booked_again(shop, till):
    till.sell(1, CASE)
    sync_with_fault(till, "applied")
    shop.store.delete_item("CASE")
    shop.stock(CASE=5)
    assert not till.sync()
    assert "former kit" in till.unbooked()[0].reason
    assert (shop.net("CAN"), shop.net("CASE")) == (76, 5)
    till.book_anyway(1)
    assert till.sync()
    assert (shop.net("CAN"), shop.net("CASE")) == (76, 4)


def test_older_journal_does_not_book_a_kit_again(shop, till):
    copy = till.restart()
    sold_at = shop.now
    till.sell(1, MIXED)
    assert till.sync()
    shop.wait(9 * DAY)
    till.restart(copy)
    till.sell(1, MIXED, occurred_at=sold_at)
    assert till.sync()
    assert stock(shop) == (47, 9)


def test_kit_that_may_be_archived_is_not_booked_again(shop, till):
    till.sell(1, CASE)
    sync_with_fault(till, "applied")
    shop.archive()
    assert not till.sync()
    assert till.waiting() == {"1": ("person", {"CAN": 24})}
    assert stock(shop) == (76, 10)


def test_restore_books_a_lost_kit_as_the_backup_defines_it(shop, till):
    till.sell(1, {"GIFT": 1})
    assert till.sync()
    backup = shop.back_up()
    shop.store.put_item("CASE", components={"CAN": 30}, reason="correction")
    shop.store.put_item("TRAY", components={"CAN": 6})
    till.sell(2, CASE)
    till.sell(3, {"TRAY": 1})
    assert till.sync()
    shop.replace_store(backup)
    assert not till.sync()
    assert till.waiting() == {"3": ("catalog", {"TRAY": 1})}
    assert stock(shop) == (74, 9)


def test_kept_part_of_a_dismissed_receipt_is_booked_once_although_it_is_now_a_kit(shop, till):
    shop.stock(TRAY=0)
    backup = shop.back_up()
    till.sell(1, {"TRAY": 1, "BAG": 1})
    till.sync()
    till.dismiss(1)
    assert till.sync()
    shop.replace_store(backup)
    shop.store.put_item("TRAY", components={"CAN": 6})
    assert not till.sync()
    till.book_anyway(1)
    assert till.sync()
    assert stock(shop) == (94, 10)


def test_new_inventory_without_the_kit_does_not_get_its_sale_again(shop, till):
    till.sell(1, CASE)
    assert till.sync()
    shop.replace_store()
    shop.stock(CAN=76, CASE=0)
    assert till.sync()
    assert (shop.net("CAN"), shop.net("CASE")) == (76, 0)


@pytest.mark.slow
@pytest.mark.anyio
async def test_credential_of_one_shop_suffices_for_kits(tmp_path):
    key = new_key()
    credential = make_credential(key, make_claims("till-7", "till", locations=["york"]))
    options = {"journal": tmp_path / "till.db", "location": "york", "background": False}
    async with (
        MemoryCluster(1, key=key) as cluster,
        cluster.client("office") as office,
        cluster.client("till-7", key=credential) as inventory,
        Till(inventory, "till-7", **options) as till,
    ):
        await office.execute([calls.put_location("york", sellable=True), calls.put_item("CAN")])
        await office.put_item("CASE", components={"CAN": 24})
        await office.receive({"CASE": 5}, location="york")
        sale = await till.sell(1, {"CASE": 2})
        await till.take_back(2, CASE, sale=sale)
        await till.sell(3, CASE)
        assert await till.sync()
        await till.void(3)
        assert await till.sync()
        assert (await office.level("CAN", "york")).on_hand == 96
