"""A till whose past has changed: restores, new inventories, archives and older journals."""

from datetime import timedelta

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


@pytest.mark.slow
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
        assert (shop.on_hand(), shop.store.level("VASE").shortfall) == (6, 1)


@pytest.mark.slow
def test_till_recognizes_a_backup_from_before_its_first_start(shop, till):
    backup = shop.back_up()
    shop.stock(LAMP=1)
    sell(till, 1, MUG=2)
    shop.replace_store(backup)
    assert till.sync()
    assert shop.on_hand() == 8


def test_new_inventory_gets_only_new_and_approved_receipts(shop, till):
    sell(till, 1, MUG=2)
    sell(till, 2, MUG=1, NEW=1)
    shop.replace_store()
    shop.stock(MUG=7, NEW=5)
    sell(till, 3, MUG=4)
    assert (till.waiting(), shop.on_hand()) == ({"2": ("person", {"NEW": 1})}, 3)
    till.book_anyway(2)
    assert till.sync()
    assert (shop.on_hand(), shop.on_hand("NEW")) == (3, 4)


@pytest.mark.slow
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


@pytest.mark.slow
def test_receipts_wait_for_a_person_if_the_till_cannot_recognize_the_history(shop, till):
    backup = shop.back_up()
    shop.stock(LAMP=1)
    shop.archive()
    sell(till, 1, MUG=2)
    shop.replace_store(backup)
    till.sync()
    assert (till.waiting(), shop.on_hand()) == ({"1": ("person", {"MUG": 2})}, 10)


@pytest.mark.slow
def test_reversed_sale_stays_reversed_with_an_older_journal(shop, till):
    sale = till.sell(1, {"MUG": 2})
    copy = till.restart()
    till.sync()
    shop.store.reverse(next(shop.store.iter_ledger(reference=sale)).seq)
    shop.wait(9 * DAY)
    till.restart(copy)
    assert till.sync()
    assert shop.on_hand() == 10


@pytest.mark.slow
def test_older_journal_finds_repeated_and_reused_numbers_in_the_ledger(shop, till):
    copy = till.restart()
    sell(till, 1, MUG=2)
    sell(till, 2, MUG=3)
    shop.wait(9 * DAY)
    till.restart(copy)
    sell(till, 1, MUG=2)
    sell(till, 2, MUG=1)
    assert till.waiting() == {"1": ("person", {"MUG": 2}), "2": ("person", {"MUG": 1})}
    assert shop.on_hand() == 5


@pytest.mark.parametrize("decision", ["dismiss", "void"])
@pytest.mark.parametrize(("method", "mugs"), [("sell", 8), ("take_back", 12)])
def test_equal_receipt_of_another_day_waits_for_a_person(shop, till, method, mugs, decision):
    copy = till.restart()
    getattr(till, method)(1, {"MUG": 2})
    till.sync()
    shop.wait(3 * DAY)
    till.restart(copy)
    getattr(till, method)(1, {"MUG": 2})
    assert not till.sync()
    till.restart()
    assert not till.sync()
    (receipt,) = till.unbooked()
    assert (receipt.waits_for, receipt.lines) == ("person", {"MUG": 2})
    assert "over an hour" in receipt.reason
    getattr(till, decision)(1)
    assert till.sync()
    assert shop.on_hand() == mugs


def test_receipt_that_is_entered_again_with_its_time_is_a_retry(shop, till):
    copy = till.restart()
    till.sell(1, {"MUG": 2})
    (receipt,) = till.unbooked()
    till.sync()
    shop.wait(3 * DAY)
    till.restart(copy)
    till.sell(1, {"MUG": 2}, occurred_at=receipt.at + timedelta(minutes=59))
    assert till.sync()
    assert shop.on_hand() == 8


def test_older_journal_does_not_book_an_archived_receipt_again(shop, till):
    till.sell(1, {"MUG": 2})
    copy = till.restart()
    till.sync()
    shop.archive()
    till.restart(copy)
    till.sync()
    assert (till.waiting(), shop.on_hand()) == ({"1": ("person", {"MUG": 2})}, 8)


@pytest.mark.slow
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


@pytest.mark.slow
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
    assert (till.waiting(), shop.on_hand()) == ({"1": ("person", {"MUG": 2})}, 7)


@pytest.mark.slow
@pytest.mark.parametrize("cluster_id", [0, 7], ids=["store", "cluster"])
@pytest.mark.parametrize("commands", [1, 20])
def test_receipts_wait_for_a_person_if_a_restored_inventory_has_archived_their_time(
    shop, till, cluster_id, commands
):
    backup = shop.back_up()
    sell(till, 1, MUG=2)
    shop.replace_store(backup)
    for _ in range(commands + 1):  # The till has also measured the time.
        shop.store.put_item("LAMP")
    shop.archive()
    shop.cluster_id = cluster_id
    till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 2})}


def test_older_journal_checks_receipts_that_are_repeated_before_it_connects(shop, till):
    copy = till.restart()
    sell(till, 1, MUG=2)
    shop.wait(9 * DAY)
    till.restart(copy)
    till.sell(2, {"MUG": 1})
    till.sell(1, {"MUG": 2})
    till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 2})}
    assert shop.on_hand() == 7


@pytest.mark.slow
@pytest.mark.parametrize("cluster_id", [0, 7], ids=["store", "cluster"])
def test_archive_is_not_taken_for_a_restore(shop, till, cluster_id):
    shop.cluster_id = cluster_id
    shop.replace_store(shop.back_up())  # The store is now a file.
    sell(till, 1, MUG=2)
    shop.replace_store(shop.store.machine.path)
    shop.stock(MUG=1, LAMP=1)
    shop.archive()
    till.restart()
    assert till.sync()
    assert shop.on_hand() == 9


def test_lost_journal_finds_a_repeated_short_sale(shop, till):
    sell(till, 1, VASE=3)
    shop.wait(9 * DAY)
    till.restart(b"")
    sell(till, 2, MUG=1)
    shop.stock(VASE=10)
    sell(till, 1, VASE=3)
    assert (shop.on_hand("VASE"), shop.store.available("VASE")) == (7, 7)


@pytest.mark.slow
@pytest.mark.parametrize("is_archived", [False, True])
def test_journal_from_before_the_first_contact_does_not_book_in_a_newer_inventory(
    shop, till, is_archived
):
    till.sell(1, {"MUG": 3})
    copy = till.restart()
    till.sync()
    shop.wait(HOUR)
    shop.replace_store()
    shop.stock(LAMP=1)
    if is_archived:
        shop.archive()
    shop.stock(MUG=7)
    till.restart(copy)
    sell(till, 2, MUG=1)
    assert (till.waiting(), shop.on_hand()) == ({"1": ("person", {"MUG": 3})}, 6)
    till.book_anyway(1)
    assert till.sync()
    assert shop.on_hand() == 3


def trade_elsewhere(shop):
    for _ in range(30):
        shop.store.receive({"VASE": 1})


@pytest.mark.slow
@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize("syncs", [1, 20])
def test_repeated_receipt_is_found_deep_in_the_ledger(shop, till, monkeypatch, is_lost, syncs):
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 2)
    till.sync()
    copy = b"" if is_lost else till.restart()
    trade_elsewhere(shop)
    sell(till, 1, MUG=2)
    trade_elsewhere(shop)
    shop.wait(9 * DAY)
    till.restart(copy)
    for _ in range(syncs):
        till.sync()
    till.restart()
    sell(till, 2, MUG=1)
    sell(till, 1, MUG=2)
    assert (till.waiting(), shop.on_hand()) == ({"1": ("person", {"MUG": 2})}, 7)


@pytest.mark.slow
def test_older_journal_finds_a_repeated_receipt_in_a_new_inventory(shop, till):
    sell(till, 1, MUG=1)
    copy = till.restart()
    shop.replace_store()
    shop.stock(MUG=9)
    sell(till, 2, MUG=2)
    shop.wait(9 * DAY)
    till.restart(copy)
    sell(till, 3, MUG=1)
    sell(till, 2, MUG=2)
    assert (till.waiting(), shop.on_hand()) == ({"2": ("person", {"MUG": 2})}, 6)


@pytest.mark.slow
def test_new_till_needs_one_request_once_it_has_searched_90_days(shop, till, monkeypatch):
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 2)
    for _ in range(3):
        shop.wait(91 * DAY)
        trade_elsewhere(shop)
    for number in range(8):
        before = till.connection.requests
        till.sell(number, {"MUG": 1})
        assert till.sync()
    assert till.connection.requests == before + 1


@pytest.mark.slow
@pytest.mark.parametrize("sells", [False, True])
def test_sync_notices_a_restore_under_a_running_till(shop, till, monkeypatch, sells):
    backup = shop.back_up()
    till.sell(1, {"MUG": 3})
    assert till.sync()
    monkeypatch.setattr(till, "restart", lambda: None)
    shop.replace_store(backup)
    if sells:
        till.sell(2, {"VASE": 1})
        assert not till.sync()
    assert till.sync()
    assert (shop.net(), shop.net("VASE")) == (7, -sells)
    till.connection.is_up = False
    assert not till.sync()


@pytest.mark.slow
def test_receipt_from_paper_waits_for_a_person_if_its_time_is_archived(shop, till):
    sold_at = shop.now
    sell(till, 1, MUG=2)
    shop.archive()
    till.restart(b"")
    sell(till, 2, MUG=1)
    till.sell(1, {"MUG": 2}, occurred_at=sold_at)
    till.sync()
    assert (till.waiting(), shop.net()) == ({"1": ("person", {"MUG": 2})}, 7)
