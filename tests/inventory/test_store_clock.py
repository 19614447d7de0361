"""An `InventoryStore` whose clock is wrong for a while, or begins at nought."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
from attrs import define

from distinv import InventoryStore, ReservationExpired
from distinv.api import store_clock

MINUTE_US = 60_000_000
DAY_US = 24 * 60 * MINUTE_US
NOON_US = 1_800_000_000 * 1_000_000


@define
class Hands:
    """A clock to turn."""

    at_us: int = NOON_US

    def __call__(self) -> int:
        return self.at_us


@pytest.fixture
def hands() -> Hands:
    return Hands()


@pytest.fixture
def shop(hands: Hands) -> Iterator[InventoryStore]:
    with InventoryStore(clock=hands) as store:
        store.put_item("mug")
        store.receive({"mug": 5})
        yield store


def test_a_reservation_ends_though_the_clock_was_a_day_ahead(
    shop: InventoryStore, hands: Hands
) -> None:
    """It was held until the clock had come so far again."""
    hands.at_us += DAY_US
    shop.receive({"mug": 1})
    hands.at_us -= DAY_US
    held = shop.reserve({"mug": 2}, ttl=600)
    hands.at_us += 9 * MINUTE_US
    assert shop.get_reservation(held).state == "held"
    hands.at_us += 3 * MINUTE_US
    assert shop.get_reservation(held).state == "expired"


def test_a_clock_that_comes_back_from_1970_takes_no_time_along(
    shop: InventoryStore, hands: Hands
) -> None:
    hands.at_us = 0
    shop.receive({"mug": 1})
    hands.at_us = NOON_US
    assert shop.receive({"mug": 1}).at.timestamp() < (NOON_US + DAY_US) / 1e6


def test_the_machines_clock_may_be_wrong_for_seconds(monkeypatch: pytest.MonkeyPatch) -> None:
    with InventoryStore() as store:
        store.put_item("mug")
        store.receive({"mug": 5})
        held = store.reserve({"mug": 2}, ttl=600)
        right = time.time_ns
        monkeypatch.setattr(store_clock.time, "time_ns", lambda: right() + DAY_US * 1_000)
        assert store.receive({"mug": 1}).at.timestamp() < time.time() + 60
        assert store.get_reservation(held).state == "held"


@pytest.mark.parametrize("begins_us", [0, 1])
def test_a_clock_may_begin_at_nought(begins_us: int) -> None:
    """What was reserved at 0 was held for as long again, and could be committed."""
    hands = Hands(begins_us)
    with InventoryStore(clock=hands) as store:
        store.put_item("mug")
        store.receive({"mug": 5})
        held = store.reserve({"mug": 2}, ttl=600)
        late = store.reserve({"mug": 2}, ttl=601)
        hands.at_us += 10 * MINUTE_US
        assert store.get_reservation(held).state == "expired"
        assert store.get_reservation(late).state == "held"
        with pytest.raises(ReservationExpired):
            store.commit(held)
