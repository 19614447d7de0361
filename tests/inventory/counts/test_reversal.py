"""`reverse` undoes the stock movements of an earlier command, at most once."""

import pytest
from support.inventory.inventory_kit import CheckedStore

from distinv.api import calls
from distinv.errors import AlreadyExists, InsufficientStock, InvalidRequest, NotFound


@pytest.mark.slow
def test_reverse_undoes_every_kind_of_movement(shop: CheckedStore) -> None:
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


def test_fulfilled_reservation_can_be_reversed(shop: CheckedStore) -> None:
    shop.reverse(shop.fulfill(shop.reserve({"A": 3})).version)
    assert shop.available("A") == 10


def test_command_is_reversed_only_once_but_a_reversal_is_reversible(shop: CheckedStore) -> None:
    sold = shop.ship({"A": 4})
    undone = shop.reverse(sold.seq)
    with pytest.raises(AlreadyExists, match=f"was reversed at seq {undone.seq}"):
        shop.reverse(sold.seq)
    shop.reverse(undone.seq)
    assert shop.available("A") == 6


def test_reverse_is_rejected_if_the_stock_is_gone(shop: CheckedStore) -> None:
    received = shop.receive({"C": 5})
    shop.ship({"C": 3})
    with pytest.raises(InsufficientStock) as caught:
        shop.reverse(received.seq)
    (shortage,) = caught.value.shortages
    assert (shortage.requested, shortage.available) == (5, 2)
    shop.receive({"C": 3})
    shop.reverse(received.seq)


def test_rejected_batch_rolls_back_its_reversal(shop: CheckedStore) -> None:
    sold = shop.ship({"A": 4})
    with pytest.raises(InsufficientStock):
        shop.execute([calls.reverse(sold.seq), calls.ship({"C": 1})])
    shop.reverse(sold.seq)


def test_reverse_requires_a_command_that_moved_stock(shop: CheckedStore) -> None:
    with pytest.raises(InsufficientStock) as rejected:
        shop.ship({"C": 1})
    assert rejected.value.seq is not None
    for seq in (rejected.value.seq, shop.seq + 2, 10**9):
        with pytest.raises(NotFound, match="No command was accepted"):
            shop.reverse(seq)
    with pytest.raises(InvalidRequest, match="moved no stock"):
        shop.reverse(1)
    with pytest.raises(InvalidRequest):
        shop.reverse(0)
