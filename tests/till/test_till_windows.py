"""Schedules that interrupt a window of receipts, or in which its receipts depend on each other."""

from contextlib import suppress
from itertools import count

import pytest
from support.till_shop import Killed

from distinv import InventoryStore
from distinv.api.backend import WINDOW


@pytest.fixture
def till(shop):
    shop.stock(MUG=100, VASE=100)
    till = shop.open_till()
    till.sell("first", {"VASE": 1})
    assert till.sync()
    return till


def sell_mugs(till, receipts):
    for number in range(receipts):
        till.sell(number, {"MUG": 1})


def before_command(till, position, event):
    commands = count()
    till.connection.fault = lambda is_command: (
        event() if is_command and next(commands) == position else None
    )


def booked_numbers(shop):
    entries = shop.store.iter_ledger(sku="MUG")
    return [entry.reference.rpartition(":")[2] for entry in entries if entry.reference]


@pytest.mark.parametrize(
    "fault", ["applied", "delayed", "applied and killed", "delayed and killed"]
)
def test_interrupted_window_books_nothing_twice_after_its_keys_expire(shop, till, fault):
    sell_mugs(till, 6)
    before_command(till, 2, lambda: fault)
    with suppress(Killed):
        till.sync()
    if fault.endswith("killed"):
        till.restart()
    shop.deliver_delayed()
    shop.archive(1)
    assert till.sync()
    assert sorted(booked_numbers(shop)) == list("012345")


def test_void_corrects_a_sent_receipt_and_drops_an_unsent_one(shop, till):
    sell_mugs(till, WINDOW + 2)
    before_command(till, 1, lambda: till.void(0) or till.void(WINDOW))
    assert till.sync()
    assert list(map(int, booked_numbers(shop))) == [*range(WINDOW), WINDOW + 1, 0]
    assert shop.on_hand() == 100 - WINDOW


def test_rest_of_a_window_does_not_hide_a_restore(shop, till):
    backup = shop.back_up()

    def restore():
        shop.store.close()
        shop.store = InventoryStore(backup, clock=lambda: shop.now_us)

    sell_mugs(till, 8)
    before_command(till, 2, restore)
    assert not till.sync()
    assert till.sync()
    assert sorted(booked_numbers(shop)) == list("01234567")


def test_returned_goods_are_sold_again_in_one_window_without_a_shortfall(shop, till, caplog):
    till.take_back(2, {"MUG": 1}, sale=till.sell(1, {"MUG": 100}))
    till.sell(3, {"MUG": 1})
    assert till.sync()
    assert booked_numbers(shop) == list("123")
    assert not caplog.records


@pytest.mark.parametrize("is_archived", [False, True])
def test_returns_in_one_window_take_back_exactly_their_sale(shop, till, is_archived):
    sale = till.sell(1, {"MUG": 3})
    till.sync()
    if is_archived:
        shop.archive()
    for number in (2, 3, 4):
        till.take_back(number, {"MUG": 2}, sale=sale)
    assert not till.sync()
    assert shop.on_hand() == 100
    assert till.waiting() == {"3": ("sale", {"MUG": 1}), "4": ("sale", {"MUG": 2})}


def test_window_that_never_left_needs_no_person_after_an_archive(shop, till):
    sell_mugs(till, 4)
    before_command(till, 0, lambda: setattr(till.connection, "is_up", False))
    assert not till.sync()
    shop.store.receive({"MUG": 4})
    shop.archive()
    till.connection.is_up = True
    assert till.sync()
    assert shop.on_hand() == 100


def test_backlog_of_a_restarted_till_costs_two_requests_per_receipt(till):
    sell_mugs(till, 20)
    till.restart()
    till.connection.requests = 0
    assert till.sync()
    assert till.connection.requests <= 2 * 20 + 15
