"""A till whose past has changed: restores, new inventories, archives and older journals."""

from __future__ import annotations

import pytest
from support.till_shop import DAY, HOUR

from distinv import NotFound


@pytest.fixture
def till(shop):
    shop.stock(MUG=10, VASE=0)
    return shop.open_till()


def sell(till, number, **lines):
    till.shop.wait(HOUR)
    reference = till.sell(number, lines)
    till.sync()
    till.shop.wait(HOUR)
    return reference


def test_till_books_the_receipts_again_that_a_restore_has_lost(shop, till):
    sale = sell(till, 1, MUG=2)
    backup = shop.back_up()
    sell(till, 2, MUG=3, VASE=1)
    sell(till, 3, MUG=4)
    till.take_back(4, {"MUG": 1}, sale=sale)
    till.sync()
    till.dismiss(3)
    for _ in range(2):
        shop.replace_store(backup)
        for _ in range(20):  # The copy reuses the seqs of the lost receipts.
            shop.store.put_item("LAMP")
        till.sync()
        assert (shop.on_hand(), shop.store.level("VASE").waiting) == (6, 1)


def test_till_recognizes_a_backup_from_before_its_first_start(shop, till):
    backup = shop.back_up()
    shop.stock(LAMP=1)
    sell(till, 1, MUG=2)
    shop.replace_store(backup)
    assert till.sync()
    assert shop.on_hand() == 8


def test_new_inventory_gets_only_new_and_approved_receipts(shop, till):
    sell(till, 1, MUG=2)
    sell(till, 2, MUG=1, VASE=1)
    shop.replace_store()
    shop.stock(MUG=7, VASE=5)
    sell(till, 3, MUG=4)
    assert (till.waiting(), shop.on_hand()) == ({"2": ("person", {"VASE": 1})}, 3)
    till.book_anyway(2)
    assert till.sync()
    assert (shop.on_hand(), shop.on_hand("VASE")) == (3, 4)


@pytest.mark.parametrize("is_used", [False, True])
def test_till_notices_a_restore_after_it_has_met_a_blank_cluster(shop, till, is_used):
    backup = shop.back_up()
    sell(till, 1, MUG=2)
    shop.replace_store()
    if is_used:
        shop.stock(TEST=1)
    till.sync()
    shop.replace_store(backup)
    assert till.sync()
    assert shop.on_hand() == 8


def test_receipts_wait_for_a_person_if_the_till_cannot_recognize_the_history(shop, till):
    backup = shop.back_up()
    shop.stock(LAMP=1)
    shop.archive()
    sell(till, 1, MUG=2)
    shop.replace_store(backup)
    till.sync()
    assert (till.waiting(), shop.on_hand()) == ({"1": ("person", {"MUG": 2})}, 10)


def test_reversed_sale_stays_reversed_with_an_older_journal(shop, till):
    sale = till.sell(1, {"MUG": 2})
    copy = till.restart()
    till.sync()
    shop.store.reverse(next(shop.store.iter_ledger(reference=sale)).seq)
    shop.wait(9 * DAY)
    till.restart(copy)
    assert till.sync()
    assert shop.on_hand() == 10


def test_older_journal_finds_repeated_and_reused_numbers_in_the_ledger(shop, till, caplog):
    copy = till.restart()
    sell(till, 1, MUG=2)
    sell(till, 2, MUG=3)
    shop.wait(9 * DAY)
    till.restart(copy)
    sell(till, 1, MUG=2)
    sell(till, 2, MUG=1)
    assert (till.waiting(), shop.on_hand()) == ({"2": ("person", {"MUG": 1})}, 5)
    assert "entered again over an hour later" in caplog.text


def test_older_journal_does_not_book_an_archived_receipt_again(shop, till):
    till.sell(1, {"MUG": 2})
    copy = till.restart()
    till.sync()
    shop.archive()
    till.restart(copy)
    till.sync()
    assert (till.waiting(), shop.on_hand()) == ({"1": ("person", {"MUG": 2})}, 8)


def test_partly_archived_receipt_continues(shop, till):
    sell(till, 1, MUG=12, NEW=1)
    shop.stock(LAMP=1)
    shop.archive()
    shop.stock(MUG=5, NEW=5)
    till.restart()
    assert till.sync()
    assert (shop.on_hand(), shop.on_hand("NEW")) == (3, 4)


def test_running_till_books_the_receipts_of_an_archived_outage(shop, till):
    till.connection.is_up = False
    sell(till, 1, MUG=2)
    shop.stock(MUG=1)
    shop.archive()
    till.connection.is_up = True
    assert till.sync()
    assert shop.on_hand() == 9


def test_till_prunes_only_receipts_that_were_booked_90_days_ago(shop, till):
    sell(till, 1, MUG=1)
    sell(till, 2, NEW=1)
    shop.wait(2 * DAY)
    sell(till, 3, MUG=1)
    shop.wait(89 * DAY)
    sell(till, 4, MUG=1)
    assert list(till.waiting()) == ["2"]
    till.dismiss(3)
    with pytest.raises(NotFound):
        till.dismiss(1)


@pytest.mark.parametrize("is_lost", [False, True])
def test_journal_that_lacks_receipts_checks_every_number(shop, till, is_lost):
    till.sync()
    copy = b"" if is_lost else till.restart()
    sell(till, 1, MUG=2)
    till.restart(copy)
    till.sync()
    shop.wait(9 * DAY)
    till.restart()
    sell(till, 2, MUG=1)
    sell(till, 1, MUG=2)
    assert (till.waiting(), shop.on_hand()) == ({}, 7)


def test_receipts_wait_for_a_person_if_another_cluster_has_archived_their_time(shop, till):
    backup = shop.back_up()
    sell(till, 1, MUG=2)
    shop.replace_store(backup)
    for _ in range(20):
        shop.store.put_item("LAMP")
    shop.archive()
    shop.cluster_id = 7
    till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 2})}


def test_older_journal_checks_receipts_that_are_repeated_before_it_connects(shop, till):
    copy = till.restart()
    sell(till, 1, MUG=2)
    shop.wait(9 * DAY)
    till.restart(copy)
    till.sell(2, {"MUG": 1})
    till.sell(1, {"MUG": 2})
    assert till.sync()
    assert shop.on_hand() == 7
