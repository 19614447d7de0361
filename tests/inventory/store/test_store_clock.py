"""An `InventoryStore` whose clock is temporarily wrong, or starts at zero."""

import time
from collections.abc import Iterator

import pytest
from attrs import define

from distinv import ConfigError, InventoryStore, Limits, ReservationExpired
from distinv.store import clock as store_clock

MINUTE_US = 60_000_000
DAY_US = 24 * 60 * MINUTE_US
NOON_US = 1_800_000_000 * 1_000_000


@define
class ManualClock:
    """A clock that the test sets manually."""

    at_us: int = NOON_US

    def __call__(self) -> int:
        return self.at_us


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def shop(clock: ManualClock) -> Iterator[InventoryStore]:
    with InventoryStore(clock=clock) as store:
        store.put_item("mug")
        store.receive({"mug": 5})
        yield store


def test_reservation_expires_on_time_after_a_fast_clock_is_corrected(
    shop: InventoryStore, clock: ManualClock
) -> None:
    """The reservation must not stay held until the clock catches up with its wrong value."""
    clock.at_us += DAY_US
    shop.receive({"mug": 1})
    clock.at_us -= DAY_US
    held = shop.reserve({"mug": 2}, ttl=600)
    clock.at_us += 9 * MINUTE_US
    assert shop.get_reservation(held).state == "held"
    clock.at_us += 3 * MINUTE_US
    assert shop.get_reservation(held).state == "expired"


def test_clock_returning_from_1970_does_not_advance_store_time(
    shop: InventoryStore, clock: ManualClock
) -> None:
    clock.at_us = 0
    shop.receive({"mug": 1})
    clock.at_us = NOON_US
    assert shop.receive({"mug": 1}).at.timestamp() < (NOON_US + DAY_US) / 1e6


def test_brief_system_clock_jump_is_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    with InventoryStore() as store:
        store.put_item("mug")
        store.receive({"mug": 5})
        held = store.reserve({"mug": 2}, ttl=600)
        right = time.time_ns
        monkeypatch.setattr(store_clock.time, "time_ns", lambda: right() + DAY_US * 1_000)
        assert store.receive({"mug": 1}).at.timestamp() < time.time() + 60
        assert store.get_reservation(held).state == "held"


@pytest.mark.parametrize("begins_us", [0, 1])
def test_store_clock_can_start_at_zero(begins_us: int) -> None:
    """A reservation made at time 0 must not get its TTL a second time when the clock advances."""
    clock = ManualClock(begins_us)
    with InventoryStore(clock=clock) as store:
        store.put_item("mug")
        store.receive({"mug": 5})
        held = store.reserve({"mug": 2}, ttl=600)
        late = store.reserve({"mug": 2}, ttl=601)
        clock.at_us += 10 * MINUTE_US
        assert store.get_reservation(held).state == "expired"
        assert store.get_reservation(late).state == "held"
        with pytest.raises(ReservationExpired):
            store.commit(held)


def test_store_does_not_hang_if_no_reservation_may_expire():
    times = iter(range(10**15, 2 * 10**15, 10**7))
    with InventoryStore(clock=lambda: next(times), limits=Limits(reservations_expired=0)) as store:
        store.put_item("MUG")
        store.receive({"MUG": 1})
        store.reserve({"MUG": 1}, ttl=1)
        assert store.available("MUG") == 0


def test_store_whose_sessions_expire_at_once_says_so():
    times = iter(range(10**15, 2 * 10**15, 10))
    store = InventoryStore(clock=lambda: next(times), limits=Limits(session_kept_us=1))
    with store, pytest.raises(ConfigError, match="session_kept_us"):
        store.put_item("MUG")


def test_store_warns_of_a_limit_that_cannot_be_raised(caplog):
    InventoryStore(limits=Limits(note_chars=5_000)).close()
    assert "note_chars cannot be raised" in caplog.text
