"""A cashier's decisions on a receipt: voids, dismissals and entries from paper."""

from datetime import timedelta

import pytest
from support.till_shop import DAY, HOUR

from distinv import InvalidRequest, NotFound


@pytest.fixture
def till(shop):
    shop.stock(MUG=10)
    till = shop.open_till()
    till.sync()
    return till


def sell(till, number, **lines):
    reference = till.sell(number, lines)
    till.sync()
    till.shop.wait(HOUR)
    return reference


def test_void_after_a_count_changes_no_stock(shop, till):
    sell(till, 1, MUG=20)
    shop.count("MUG", 8)
    till.void(1)
    assert [(each.is_void, each.lines) for each in till.unbooked()] == [(True, {"MUG": 20})]
    with pytest.raises(InvalidRequest, match="is void"):
        till.sell(1, {"MUG": 20})
    till.sync()
    assert (till.unbooked(), shop.net()) == ([], 8)
    with pytest.raises(NotFound):
        till.void(2)


def test_void_of_an_unsent_receipt_leaves_no_entry(shop, till):
    sale = till.sell(1, {"MUG": 2})
    till.void(1)
    till.restart()
    assert till.unbooked() == []
    assert till.sync()
    assert not shop.store.ledger(reference=sale)


def test_void_survives_a_restore_to_any_point(shop, till):
    backups = [shop.back_up()]
    sell(till, 1, MUG=12, GIFT=1)
    backups.append(shop.back_up())
    till.void(1)
    till.dismiss(1)
    till.sync()
    backups.append(shop.back_up())
    for backup in backups * 2:
        shop.replace_store(backup)
        assert till.sync()
        assert shop.net() == 10


@pytest.mark.parametrize("restarts", [False, True])
def test_void_corrects_a_sale_that_was_still_on_its_way(shop, till, restarts):
    sell(till, 0, MUG=1)
    till.connection.fail_next_command("delayed")
    sell(till, 1, MUG=2)
    till.void(1)
    assert till.sync()
    shop.deliver_delayed()
    assert shop.net() == 7
    if restarts:
        till.restart()
    assert till.sync()
    assert shop.net() == 9


@pytest.mark.parametrize("reversals", [1, 2])
def test_void_allows_for_the_corrections_of_the_office(shop, till, reversals):
    (last,) = shop.store.ledger(reference=sell(till, 1, MUG=2))
    for _ in range(reversals):
        last = shop.store.reverse(last.seq)
    till.void(1)
    assert till.sync()
    assert shop.net() == 10


def test_void_of_a_sale_waits_while_its_return_stands(shop, till):
    till.take_back(2, {"MUG": 1}, sale=sell(till, 1, MUG=3))
    till.sync()
    till.void(1)
    till.sync()
    assert (till.waiting(), shop.net()) == ({"1": ("person", {"MUG": 3})}, 8)
    till.void(2)
    assert till.sync()
    assert shop.net() == 10


def test_void_return_makes_room_for_the_right_one(shop, till):
    sale = sell(till, 1, MUG=3)
    till.take_back(2, {"MUG": 3}, sale=sale)
    till.sync()
    till.void(2)
    till.take_back(3, {"MUG": 1}, sale=sale)
    assert till.sync()
    assert shop.net() == 8


@pytest.mark.slow
@pytest.mark.parametrize("past", ["archive", "archive and older journal", "new inventory"])
def test_void_of_a_sale_that_the_ledger_lacks_waits_for_a_person(shop, till, past):
    till.sell(1, {"MUG": 2})
    copy = till.restart()
    till.sync()
    shop.archive()
    if past == "new inventory":
        shop.replace_store()
        shop.stock(MUG=8)
    if past == "archive and older journal":
        till.restart(copy)
    till.void(1)
    assert not till.sync()
    seq = shop.store.seq
    assert not till.sync()
    assert (till.waiting(), shop.store.seq) == ({"1": ("person", {"MUG": 2})}, seq)
    till.dismiss(1)
    assert till.sync()
    assert shop.net() == 8


@pytest.mark.parametrize("lines", [{"MUG": 10, "GIFT": 1}, {"MUG": 12}], ids=["gift", "short"])
@pytest.mark.parametrize(("decision", "left"), [("book_anyway", 0), ("dismiss", 10)])
def test_kept_part_of_a_dismissed_receipt_waits_after_a_restore(shop, till, lines, decision, left):
    backup = shop.back_up()
    sell(till, 1, **lines)
    for _ in range(2):
        till.dismiss(1)
        assert till.sync()
    shop.replace_store(backup)
    assert not till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 10})}
    getattr(till, decision)(1)
    assert till.sync()
    assert shop.net() == left


@pytest.mark.slow
@pytest.mark.parametrize(("decision", "net"), [("book_anyway", -2), ("dismiss", 10)])
def test_short_sale_waits_if_a_restore_overtakes_its_dismissal(shop, till, decision, net):
    backup = shop.back_up()
    sell(till, 1, MUG=12)
    till.dismiss(1)
    shop.replace_store(backup)
    assert not till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 12})}
    getattr(till, decision)(1)
    assert till.sync()
    assert shop.net() == net


def test_dismissed_line_leaves_the_short_lines_booked(shop, till):
    sell(till, 1, MUG=12, GIFT=1)
    till.dismiss(1)
    assert till.sync()
    assert shop.net() == -2


@pytest.mark.slow
@pytest.mark.parametrize("fault", [None, "applied", "delayed"])
@pytest.mark.parametrize(("delivered", "net"), [(0, -3), (1, -3), (2, -3), (4, -1), (9, 4)])
def test_dismissal_takes_back_only_its_own_short_units(shop, till, delivered, net, fault):
    sell(till, 1, MUG=12)
    sell(till, 2, MUG=3)
    shop.stock(MUG=delivered)
    till.dismiss(1)
    till.connection.fail_next_command(fault)
    till.sync()
    assert till.sync()
    shop.deliver_delayed()
    assert shop.net() == net


def test_receipts_from_paper_have_their_stated_times(shop):
    shop.stock(MUG=10)
    till = shop.open_till(ahead=-5 * HOUR)
    before_count = shop.now
    shop.wait(HOUR)
    shop.count("MUG", 8)
    shop.wait(HOUR)
    sale = till.sell(1, {"MUG": 3}, occurred_at=before_count)
    till.take_back(2, {"MUG": 1}, sale=sale, occurred_at=before_count)
    assert till.unbooked()[0].at == before_count
    assert till.sync()
    assert shop.net() == 8
    for wrong in shop.now + timedelta(hours=1), shop.now.replace(tzinfo=None), "today":
        with pytest.raises(InvalidRequest):
            till.sell(3, {"MUG": 1}, occurred_at=wrong)


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [False, True])
def test_void_return_makes_room_for_one_at_another_till(shop, till, restarts):
    sale = sell(till, 1, MUG=3)
    till.take_back(2, {"MUG": 3}, sale=sale)
    till.sync()
    other = shop.open_till("till-2")
    other.take_back(1, {"MUG": 1}, sale=sale)
    assert not other.sync()
    till.void(2)
    till.sync()
    if restarts:
        other.restart()
    else:
        shop.wait(DAY)
    assert other.sync()
    assert shop.net() == 8


def test_dismissal_of_an_archived_short_sale_waits_for_a_person(shop, till):
    sell(till, 1, MUG=12)
    shop.archive()
    till.dismiss(1)
    assert not till.sync()
    assert till.waiting() == {"1": ("person", {"MUG": 12})}
    till.dismiss(1)
    assert till.sync()
    assert shop.net() == -2
