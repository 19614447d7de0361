"""Reversals: the opposite movement of an earlier command, once."""

from __future__ import annotations

import pytest
from inventory_kit import CheckedStore

from distinv.api import calls
from distinv.errors import AlreadyExists, InsufficientStock, InvalidRequest, NotFound


def test_everything_that_moved_moves_back(shop: CheckedStore) -> None:
    before = shop.digest().value
    moves = [
        shop.receive({"A": 3, "C": 1}),
        shop.ship({"A": 4}),
        shop.adjust({"A": -2, "B": 2}),
        shop.set_on_hand("B", 1, force=True),
        shop.transfer({"A": 5}, "main", "back"),
        shop.execute([calls.ship({"A": 1}), calls.receive({"A": 4, "B": 1})]),
    ]
    for receipt in reversed(moves):
        shop.reverse(receipt.seq)
    assert shop.digest().value == before
    (line, *_) = shop.ledger(newest_first=True)
    assert (line.kind, line.reason) == ("reverse", "correction")


def test_a_reservation_that_went_out_can_come_back(shop: CheckedStore) -> None:
    shop.reverse(shop.fulfill(shop.reserve({"A": 3})).version)
    assert shop.available("A") == 10


def test_once_only_but_a_reversal_can_be_reversed(shop: CheckedStore) -> None:
    sold = shop.ship({"A": 4})
    undone = shop.reverse(sold.seq)
    with pytest.raises(AlreadyExists, match=f"was reversed at seq {undone.seq}"):
        shop.reverse(sold.seq)
    shop.reverse(undone.seq)
    assert shop.available("A") == 6


def test_what_is_gone_cannot_be_taken_back(shop: CheckedStore) -> None:
    received = shop.receive({"C": 5})
    shop.ship({"C": 3})
    with pytest.raises(InsufficientStock) as caught:
        shop.reverse(received.seq)
    (shortage,) = caught.value.shortages
    assert (shortage.requested, shortage.available) == (5, 2)
    shop.receive({"C": 3})
    shop.reverse(received.seq)


def test_a_refused_command_of_several_does_not_count_as_reversed(shop: CheckedStore) -> None:
    sold = shop.ship({"A": 4})
    with pytest.raises(InsufficientStock):
        shop.execute([calls.reverse(sold.seq), calls.ship({"C": 1})])
    shop.reverse(sold.seq)


def test_there_must_be_a_movement(shop: CheckedStore) -> None:
    with pytest.raises(InsufficientStock) as refused:
        shop.ship({"C": 1})
    assert refused.value.seq is not None
    for seq in (refused.value.seq, shop.seq + 2, 10**9):
        with pytest.raises(NotFound, match="No command was accepted"):
            shop.reverse(seq)
    with pytest.raises(InvalidRequest, match="moved no stock"):
        shop.reverse(1)
    with pytest.raises(InvalidRequest):
        shop.reverse(0)
