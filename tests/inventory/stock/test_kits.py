"""Kits have no stock, and their lines move their parts."""

import pytest
from support.checked_store import CheckedStore

from distinv.errors import InsufficientStock


@pytest.fixture
def shop(store: CheckedStore) -> CheckedStore:
    store.put_item("CAN")
    store.put_item("CASE", components={"CAN": 24})
    return store


def test_kit_lines_move_the_parts(shop: CheckedStore) -> None:
    shop.receive({"CASE": 2, "CAN": 3})
    assert shop.get_item("CASE").components == {"CAN": 24}
    assert (shop.available("CAN"), shop.available("CASE")) == (51, 2)
    assert shop.level("CASE").on_hand == 0


def test_kit_and_its_part_cannot_take_the_same_units(shop: CheckedStore) -> None:
    shop.receive({"CASE": 1})
    with pytest.raises(InsufficientStock):
        shop.ship({"CASE": 1, "CAN": 1})
    assert shop.available("CAN") == 24
