"""Reservations make units unavailable to others, and expire automatically."""

import asyncio
from contextlib import ExitStack
from typing import Any
from unittest.mock import patch

import pytest
from support.inventory.inventory_kit import START_US, CheckedStore, Log, outcome

from distinv.api import calls
from distinv.config import Limits
from distinv.errors import (
    InsufficientStock,
    InvalidLocation,
    InvalidRequest,
    ItemNotEmpty,
    Rejected,
    ReservationClosed,
    ReservationExpired,
    UnknownReservation,
)
from distinv.inventory.apply.machine import StateMachine
from distinv.model import Line, Reservation, datetime_of
from distinv.store.inventory_store import InventoryStore

SECOND_US = 1_000_000


def counts(store: CheckedStore, sku: str = "A") -> tuple[int, int, int, int]:
    level = store.level(sku)
    return level.on_hand, level.reserved, level.committed, level.available


@pytest.mark.slow
def test_reserve_returns_lines_and_deadline(shop: CheckedStore) -> None:
    reservation = shop.reserve(
        [Line("A", 2), Line("B", 1), Line("A", 1)], ttl=60, reference="cart-1"
    )
    assert reservation == Reservation(
        1,
        "held",
        (Line("A", 3, "main"), Line("B", 1, "main")),
        datetime_of(START_US + 60 * SECOND_US),
        datetime_of(START_US),
        "cart-1",
        "till",
        shop.seq,
    )
    assert shop.get_reservation(1) == reservation
    assert counts(shop) == (10, 3, 0, 7)


def test_reservation_can_be_committed_and_fulfilled(shop: CheckedStore) -> None:
    held = shop.reserve({"A": 3}, reference="order-1")
    committed = shop.commit(held)
    assert (committed.state, committed.expires_at) == ("committed", None)
    assert counts(shop) == (10, 0, 3, 7)
    assert shop.fulfill(committed.id).state == "fulfilled"
    assert counts(shop) == (7, 0, 0, 7)
    (entry,) = shop.ledger(reference="order-1")
    assert (entry.kind, entry.delta, entry.reason) == ("fulfill", -3, "sold")


def test_held_reservation_can_be_fulfilled_directly(shop: CheckedStore) -> None:
    shop.fulfill(shop.reserve({"A": 10}))
    assert counts(shop) == (0, 0, 0, 0)


@pytest.mark.slow
def test_reserved_units_cannot_be_sold_moved_or_adjusted(shop: CheckedStore) -> None:
    shop.commit(shop.reserve({"A": 4}))
    shop.reserve({"A": 4})
    commands: list[Any] = [
        lambda: shop.ship({"A": 3}),
        lambda: shop.reserve({"A": 3}),
        lambda: shop.transfer({"A": 3}, "main", "back"),
        lambda: shop.adjust("A", -3),
        lambda: shop.set_on_hand("A", 7, force=True),
    ]
    for command in commands:
        with pytest.raises(InsufficientStock) as caught:
            command()
        (shortage,) = caught.value.shortages
        assert (shortage.requested, shortage.available) == (3, 2)
    with pytest.raises(ItemNotEmpty):
        shop.delete_item("A")
    shop.ship({"A": 2})


def test_reserve_takes_all_lines_or_none(shop: CheckedStore) -> None:
    with pytest.raises(InsufficientStock) as caught:
        shop.reserve({"A": 11, "B": 5, "C": 1})
    assert [shortage.sku for shortage in caught.value.shortages] == ["A", "C"]
    with pytest.raises(InvalidLocation):
        shop.reserve({"A": 1}, location="quarantine")
    assert shop.list_reservations().items == ()


# --- time ---------------------------------------------------------------------------------------


def test_reservation_expires_exactly_at_its_deadline(shop: CheckedStore) -> None:
    reservation = shop.reserve({"A": 3}, ttl=60)
    shop.now.now_us += 60 * SECOND_US - 1
    assert counts(shop) == (10, 3, 0, 7)
    shop.now.now_us += 1
    assert counts(shop) == (10, 0, 0, 10)
    assert shop.get_reservation(reservation).state == "expired"
    for command in (shop.commit, shop.fulfill, shop.extend):
        with pytest.raises(ReservationExpired) as caught:
            command(reservation)
        assert caught.value.state == "expired"


def test_due_reservation_expires_before_the_next_command(shop: CheckedStore) -> None:
    shop.reserve({"A": 10}, ttl=5)
    shop.now.now_us += 5 * SECOND_US
    assert shop.ship({"A": 10}).levels[0].on_hand == 0


def test_extend_never_shortens_a_reservation(shop: CheckedStore) -> None:
    reservation = shop.reserve({"A": 1}, ttl=100)
    assert shop.extend(reservation, ttl=1).expires_at == reservation.expires_at
    shop.now.now_us += 99 * SECOND_US
    extended = shop.extend(reservation, ttl=100)
    assert extended.expires_at == datetime_of(shop.now.now_us + 100 * SECOND_US)
    shop.now.now_us += 50 * SECOND_US
    assert shop.get_reservation(reservation).state == "held"


def test_committed_reservation_has_no_deadline(shop: CheckedStore) -> None:
    reservation = shop.commit(shop.reserve({"A": 1}, ttl=1))
    assert shop.extend(reservation).expires_at is None
    shop.now.now_us += 400 * 24 * 3600 * SECOND_US
    assert shop.get_reservation(reservation).state == "committed"


@pytest.mark.slow
def test_reservations_expire_in_order_of_deadline_and_id(shop: CheckedStore) -> None:
    for ttl in (30, 10, 20, 10):
        shop.reserve({"A": 1}, ttl=ttl)
    shop.now.now_us += 30 * SECOND_US
    shop.ship({"A": 10})
    after = shop.seq - 1
    expired = [
        change.subject.id
        for change, _ in zip(shop.watch(after=after), range(4))
        if isinstance(change.subject, Reservation)  # type: ignore[union-attr]
    ]
    assert expired == [2, 4, 3, 1]


def test_reservation_made_before_the_clock_starts_keeps_its_ttl() -> None:
    """A new cluster's first entries have time 0, because no server's clock is trusted yet."""
    log = Log()
    log.now_us = 0
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.send(session, 2, calls.receive({"A": 1}))
    log.send(session, 3, calls.reserve({"A": 1}, ttl=60))
    log.now_us = START_US
    log.send(session, 4, calls.put_item("B"))
    assert log.machine.due_us == START_US + 60 * SECOND_US
    assert log.machine.problems() == []


# --- closing ------------------------------------------------------------------------------------


@pytest.mark.slow
def test_release_is_idempotent(shop: CheckedStore) -> None:
    reservation = shop.reserve({"A": 3}, ttl=1)
    assert shop.release(reservation).state == "released"
    assert shop.release(reservation).state == "released"
    expired = shop.reserve({"A": 3}, ttl=1)
    shop.now.now_us += SECOND_US
    assert shop.release(expired).state == "expired"
    committed = shop.commit(shop.reserve({"A": 3}))
    assert shop.release(committed).state == "released"
    assert counts(shop) == (10, 0, 0, 10)


@pytest.mark.slow
def test_closed_or_unknown_reservation_rejects_commands(shop: CheckedStore) -> None:
    fulfilled = shop.fulfill(shop.reserve({"A": 3}))
    for command in (shop.commit, shop.fulfill, shop.extend, shop.release):
        with pytest.raises(ReservationClosed) as caught:
            command(fulfilled)
        assert caught.value.state == "fulfilled"
    with pytest.raises(UnknownReservation):
        shop.commit(2)
    with pytest.raises(UnknownReservation):
        shop.get_reservation(2)


def test_hold_releases_its_reservation_if_the_block_raises(shop: CheckedStore) -> None:
    def pay() -> None:
        assert counts(shop) == (10, 3, 0, 7)
        raise RuntimeError("the card was declined")

    with pytest.raises(RuntimeError), shop.hold({"A": 3}):
        pay()
    assert shop.get_reservation(1).state == "released"
    with shop.hold({"A": 3}) as reservation:
        shop.fulfill(reservation)
    assert counts(shop) == (7, 0, 0, 7)


def test_hold_outlives_the_event_loop_that_started_it(shop: CheckedStore) -> None:
    with ExitStack() as stack:

        async def begin() -> Reservation:
            return stack.enter_context(shop.hold({"A": 3}))

        reservation = asyncio.run(begin())
        assert shop.get_reservation(reservation).state == "held"


@pytest.mark.parametrize("key", [None, "order"])
def test_hold_uses_overridden_reserve_and_release_methods(
    shop: CheckedStore, key: str | None
) -> None:
    with (
        patch.object(shop, "reserve", wraps=shop.reserve) as reserve,
        patch.object(shop, "release", wraps=shop.release) as release,
        pytest.raises(KeyError),
        shop.hold({"A": 3}, idempotency_key=key),
    ):
        raise KeyError
    assert (reserve.call_count, release.call_count) == (1, 1)


def test_rejected_batch_rolls_back_its_reservation_changes(shop: CheckedStore) -> None:
    committed = shop.reserve({"B": 1})
    with pytest.raises(InsufficientStock) as caught:
        shop.execute(
            [
                calls.reserve({"A": 3}),
                calls.commit(committed),
                calls.release(committed),
                calls.ship({"C": 1}),
            ]
        )
    assert caught.value.operation == 3
    assert shop.get_reservation(committed) == committed
    receipt = shop.execute([calls.reserve({"A": 3}), calls.commit(committed)])
    assert [(each.id, each.state) for each in receipt.reservations] == [
        (2, "held"),
        (1, "committed"),
    ]


def test_same_key_returns_the_original_reservation(shop: CheckedStore) -> None:
    first = shop.reserve({"A": 3}, idempotency_key="cart-7")
    assert shop.reserve({"A": 3}, idempotency_key="cart-7") == first
    assert counts(shop) == (10, 3, 0, 7)


# --- lists and limits ---------------------------------------------------------------------------


def test_list_reservations_filters_by_state_sku_and_reference(shop: CheckedStore) -> None:
    one = shop.reserve({"A": 1}, reference="x")
    two = shop.commit(shop.reserve({"B": 1}, reference="y"))
    three = shop.release(shop.reserve({"A": 1, "B": 1}, reference="x"))
    assert shop.list_reservations().items == (one, two, three)
    assert shop.list_reservations(newest_first=True, limit=2).items == (three, two)
    assert shop.list_reservations("held").items == (one,)
    assert shop.list_reservations("released").items == (three,)
    assert shop.list_reservations(sku="B").items == (two, three)
    assert shop.list_reservations(reference="x").items == (one, three)
    page = shop.list_reservations(limit=2)
    assert shop.list_reservations(after=page.next).items == (three,)
    with pytest.raises(InvalidRequest, match="held, committed"):
        shop.list_reservations("open")  # type: ignore[arg-type]


@pytest.mark.slow
def test_number_of_open_reservation_lines_is_limited() -> None:
    with CheckedStore(limits=Limits(reservations_max=2)) as store:
        store.put_item("A")
        store.receive({"A": 10})
        first = store.reserve({"A": 1})
        store.reserve({"A": 1})
        with pytest.raises(Rejected, match="2 lines of reservations are open"):
            store.reserve({"A": 1})
        store.fulfill(first)
        assert store.reserve({"A": 1}).id == 3


@pytest.mark.parametrize("ttl", [0, -1, float("nan"), float("inf"), True, "60", 400 * 24 * 3600])
def test_invalid_ttl_is_rejected(shop: CheckedStore, ttl: Any) -> None:
    with pytest.raises(InvalidRequest):
        calls.reserve({"A": 1}, ttl=ttl)


def test_reservations_survive_a_crash(tmp_path: Any) -> None:
    log = Log(StateMachine(str(tmp_path / "store.db")))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.send(session, 2, calls.receive({"A": 9}))
    for number in range(3, 6):
        log.send(session, number, calls.reserve({"A": 1}, ttl=60 * (6 - number)))
    log.machine.flush()
    log.send(session, 6, calls.release(2))
    log.machine.abandon()  # Simulate a crash.
    again = StateMachine(str(tmp_path / "store.db"))
    assert again.due_us == START_US + 60 * SECOND_US
    log.replay(again)
    log.machine = again
    log.now_us += 60 * SECOND_US
    result = outcome(log.send(session, 7, calls.ship({"A": 8})))
    assert getattr(result, "code", None) is None, "one of three is still held"
    assert again.problems() == []
    again.close()


def test_idle_store_expires_reservations_on_read() -> None:
    now = [START_US]
    with InventoryStore(clock=lambda: now[0]) as store:
        store.put_item("A")
        store.receive({"A": 1})
        store.reserve({"A": 1}, ttl=1)
        seq = store.seq
        now[0] += SECOND_US
        assert (store.available("A"), store.seq) == (1, seq)


@pytest.mark.parametrize("commit", [False, True])
def test_transfer_cannot_take_reserved_units(store: CheckedStore, commit: bool) -> None:
    store.put_item("BAG")
    store.put_location("van")
    store.receive({"BAG": 3})
    store.reserve({"BAG": 2}, commit=commit)
    with pytest.raises(InsufficientStock):
        store.transfer({"BAG": 2}, source="main", destination="van")
    assert store.level("BAG").on_hand == 3
