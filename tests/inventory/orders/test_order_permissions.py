"""Rights and locations that a credential needs for returns, order changes and sourcing."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pytest

from distinv import InventoryStore, Line, QuantityExceeded, calls
from distinv.credentials import RIGHTS, make_claims
from distinv.inventory.protocol.commands import decode_command_untrusted

ONE = {"MUG": 1}
ORDER = COUNT = 1


@pytest.fixture
def shop() -> Iterator[InventoryStore]:
    """A store with mugs at `main`, north and south, and an order and a stocktake at north."""
    with InventoryStore() as store:
        store.put_item("MUG")
        for name in ("main", "north", "south"):
            store.put_location(name, sellable=True)
            store.receive({"MUG": 20}, location=name)
        store.reserve({"MUG": 3}, location="north")
        store.open_count(location="north")
        yield store


def denial(shop: InventoryStore, call: calls.Call[Any], rights: Any, *locations: str) -> str:
    claims = make_claims("till", rights, locations=locations)
    return shop.machine.check_command_access(decode_command_untrusted(call.encode()), claims)


def reversals(seq: int) -> list[calls.Call[Any]]:
    return [calls.reverse(seq), calls.reverse(seq, ONE), calls.reverse(seq, restock=False)]


def test_sell_is_enough_to_reverse_a_sale(shop: InventoryStore) -> None:
    shop.set_on_hand("MUG", 20, force=True, reason="count")
    for sale in [
        calls.purchase(ONE),
        calls.ship(ONE, locations=["north", "south"]),
        calls.fulfill(ORDER, ONE),
        calls.execute([calls.fulfill(ORDER), calls.ship(ONE), calls.reserve(ONE)]),
        calls.purchase(ONE, occurred_at=datetime(2020, 1, 1, tzinfo=UTC)),
    ]:
        for call in reversals(shop.execute([sale]).seq):
            assert denial(shop, call, "sell") == denial(shop, call, "count") == ""
            assert denial(shop, call, ["read", "receive", "catalogue", "operate"])


def test_sell_is_not_enough_to_reverse_anything_else(shop: InventoryStore) -> None:
    sale = shop.purchase(ONE).seq
    others = [
        calls.receive(ONE),
        calls.adjust({"MUG": -1}),
        calls.set_on_hand("MUG", 9, force=True),
        calls.transfer(ONE, "main", "north"),
        calls.execute([calls.record_count(COUNT, {"MUG": 9}), calls.apply_count(COUNT)]),
        calls.reverse(sale, reason="correction"),
        calls.reserve(ONE),
    ]
    for seq in [*[shop.execute([each]).seq for each in others], shop.seq + 1]:
        for call in reversals(seq):
            assert "needs the 'count' right" in denial(shop, call, "sell")
    assert denial(shop, calls.execute([calls.reverse(sale), calls.adjust(ONE)]), "sell")


def test_sell_is_enough_for_only_the_shipped_units_of_a_mixed_command(shop):
    mixed = shop.execute([calls.ship(ONE), calls.adjust({"MUG": -1})]).seq
    assert "needs the 'count' right" in denial(shop, calls.reverse(mixed), "sell")
    assert denial(shop, calls.reverse(mixed, ONE), "sell") == ""
    with pytest.raises(QuantityExceeded):
        shop.reverse(mixed, {"MUG": 2})


@pytest.mark.parametrize(
    ("right", "call"),
    [
        ("sell", calls.ship(ONE, locations=["north"])),
        ("sell", calls.reserve(ONE, location="north", keep=1, commit=True)),
        ("sell", calls.backorder(ONE, location="north")),
        ("sell", calls.amend(ORDER, ONE)),
        ("sell", calls.fulfill(ORDER, ONE)),
        ("sell", calls.release(ORDER, ONE)),
        ("count", calls.record_count(COUNT, ONE, add=True)),
        ("count", calls.remove_from_count(COUNT, ["MUG"])),
    ],
)
def test_command_needs_its_right_and_its_location(
    shop: InventoryStore, right: str, call: calls.Call[Any]
) -> None:
    assert denial(shop, call, right, "north") == ""
    assert "not at north" in denial(shop, call, right, "south")
    assert f"needs the {right!r} right" in denial(shop, call, sorted(RIGHTS.keys() - {right}))


@pytest.mark.parametrize(
    "call",
    [
        calls.purchase(ONE, locations=["north", "south"]),
        calls.reserve(ONE, locations=["north", "south"], split=False),
        calls.reserve([Line("MUG", 1), Line("MUG", 1, "south")], locations=["north"]),
        calls.amend(ORDER, ONE, location="south"),
        calls.amend(ORDER, [Line("MUG", 3), Line("MUG", 1, "south")]),
    ],
)
def test_every_named_location_must_be_allowed(shop: InventoryStore, call: calls.Call[Any]) -> None:
    assert "not at south" in denial(shop, call, "sell", "north")
    assert denial(shop, call, "sell", "north", "south") == ""


def test_order_cannot_be_moved_away_from_a_foreign_location(shop: InventoryStore) -> None:
    move = calls.amend(ORDER, ONE, location="south")
    assert "not at north" in denial(shop, move, "sell", "south")


def test_sale_of_another_shop_can_be_returned_only_to_the_own_location(
    shop: InventoryStore,
) -> None:
    sale = shop.purchase(ONE, location="north").seq
    assert denial(shop, calls.reverse(sale, ONE, location="south"), "sell", "south") == ""
    assert "not at south" in denial(shop, calls.reverse(sale, location="south"), "sell", "north")
    for call in reversals(sale):
        assert "not at north" in denial(shop, call, "sell", "south")
        assert denial(shop, call, "sell", "north") == ""
