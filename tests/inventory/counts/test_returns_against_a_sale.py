"""Returns never bring back more than a sale has shipped."""

from pathlib import Path

import pytest
from support.inventory.inventory_kit import DAY_US, CheckedStore, on_hand

from distinv import (
    AlreadyExists,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidRequest,
    Line,
    QuantityExceeded,
    Shortage,
    calls,
)
from distinv.credentials import make_claims
from distinv.inventory.protocol.commands import Command


@pytest.mark.slow
def test_cancelling_after_a_return_brings_back_only_the_rest(shop: CheckedStore) -> None:
    sale = shop.purchase({"A": 3, "B": 1}, reference="order-1")
    shop.reverse(sale.seq, {"A": 1})
    assert (on_hand(shop), on_hand(shop, "B")) == (8, 4)
    shop.reverse(sale.seq)
    assert (on_hand(shop), on_hand(shop, "B")) == (10, 5)
    assert [entry.delta for entry in shop.ledger(sku="A", reference="order-1")] == [-3, 1, 2]
    for lines in (None, {"A": 1}):
        with pytest.raises(AlreadyExists):
            shop.reverse(sale.seq, lines)


def test_excess_return_is_rejected_as_a_whole(shop: CheckedStore) -> None:
    sale = shop.purchase({"A": 3, "B": 1})
    shop.reverse(sale.seq, {"A": 2})
    with pytest.raises(QuantityExceeded) as rejection:
        shop.reverse(sale.seq, {"A": 2, "B": 1, "C": 1})
    assert rejection.value.shortages == (Shortage("A", "main", 2, 1), Shortage("C", "main", 1, 0))


@pytest.mark.slow
def test_returns_are_remembered_months_later_and_after_a_restart(tmp_path: Path) -> None:
    with CheckedStore(str(tmp_path / "store")) as store:
        store.put_item("A")
        store.put_item("B")
        store.receive({"A": 3, "B": 1})
        sale = store.purchase({"A": 3, "B": 1})
        for _ in range(3):
            store.reverse(sale.seq, {"A": 1})
    with CheckedStore(str(tmp_path / "store")) as store:
        store.now.now_us += 200 * DAY_US
        with pytest.raises(QuantityExceeded):
            store.reverse(sale.seq, {"A": 1})


def test_returns_in_one_command_share_the_allowance(shop: CheckedStore) -> None:
    sale = shop.purchase({"A": 3})
    with pytest.raises(QuantityExceeded):
        shop.execute([calls.reverse(sale.seq, {"A": 2})] * 2)
    with pytest.raises(InsufficientStock):
        shop.execute([calls.reverse(sale.seq, {"A": 3}), calls.ship({"C": 1})])
    shop.execute([calls.reverse(sale.seq, {"A": 1})] * 2)
    shop.reverse(sale.seq)
    assert on_hand(shop) == 10


def test_damaged_goods_go_to_quarantine(shop: CheckedStore) -> None:
    sale = shop.purchase({"A": 3})
    shop.reverse(sale.seq, {"A": 1}, location="quarantine")
    assert (on_hand(shop, "A", "quarantine"), shop.available("A")) == (1, 7)
    shop.reverse(sale.seq)
    assert (on_hand(shop, "A", "quarantine"), shop.available("A")) == (1, 9)


def test_return_without_restocking_only_uses_up_the_allowance(shop: CheckedStore) -> None:
    sale = shop.purchase({"A": 3})
    shop.reverse(sale.seq, {"A": 2}, restock=False)
    assert on_hand(shop) == 7
    shop.reverse(sale.seq)
    assert on_hand(shop) == 8


def test_discontinued_item_can_be_returned(shop: CheckedStore) -> None:
    sale = shop.purchase({"A": 3})
    shop.put_item("A", discontinued=True)
    shop.reverse(sale.seq, {"A": 1})
    assert on_hand(shop) == 8


def test_each_shipment_of_an_order_has_its_own_allowance(shop: CheckedStore) -> None:
    order = shop.reserve({"A": 5}, commit=True)
    first, second = shop.fulfill(order, {"A": 2}).version, shop.fulfill(order, {"A": 1}).version
    with pytest.raises(QuantityExceeded):
        shop.reverse(second, {"A": 2})
    shop.reverse(first, {"A": 2})
    assert (on_hand(shop), shop.get_reservation(order).lines) == (9, (Line("A", 2, "main"),))


def test_split_sale_returns_to_the_locations_that_it_left(shop: CheckedStore) -> None:
    shop.receive({"A": 4}, location="back")
    sale = shop.purchase({"A": 13}, locations=["main", "back"])
    shop.reverse(sale.seq, {"A": 11})
    shop.reverse(sale.seq)
    assert (on_hand(shop), on_hand(shop, "A", "back")) == (10, 4)


def test_retried_return_counts_once(shop: CheckedStore) -> None:
    sale = shop.purchase({"A": 3})
    for _ in range(2):
        shop.reverse(sale.seq, {"A": 1}, idempotency_key="return")
    assert on_hand(shop) == 8
    for other in ({"location": "quarantine"}, {"restock": False}):
        with pytest.raises(IdempotencyKeyReused):
            shop.reverse(sale.seq, {"A": 1}, idempotency_key="return", **other)


def test_only_a_sale_can_be_returned_elsewhere(shop: CheckedStore) -> None:
    delivery = shop.receive({"A": 3})
    with pytest.raises(InvalidRequest, match="not a sale"):
        shop.reverse(delivery.seq, location="quarantine")


@pytest.mark.slow
@pytest.mark.parametrize("lines", [None, {"A": 1}])
def test_right_to_sell_is_enough_only_for_a_sale(
    shop: CheckedStore, lines: dict[str, int] | None
) -> None:
    def denial(seq: int, **limits: list[str]) -> str:
        command = Command(calls.reverse(seq, lines).operations)
        return shop.machine.check_command_access(command, make_claims("till", "sell", **limits))

    sale = shop.purchase({"A": 1}).seq
    assert denial(sale) == denial(shop.fulfill(shop.reserve({"A": 1})).version) == ""
    assert "not at main" in denial(sale, locations=["back"])
    mixed = shop.execute([calls.purchase({"B": 1}), calls.adjust("A", -1)]).seq
    for seq in (mixed, shop.receive({"A": 1}).seq, shop.reverse(sale).seq, shop.seq + 1):
        assert "'count' right" in denial(seq)
