"""Limits on the work that one command can cause, and the state after a rollback.

Each test covers a bug that could stop every server of a cluster or make one server diverge.
"""

import pytest
from support.inventory.inventory_kit import VOTERS, CheckedStore, Log

from distinv.api import calls
from distinv.config import Limits
from distinv.errors import (
    InsufficientStock,
    InvalidQuantity,
    ReservationExpired,
    StaleVersion,
    TooManyLines,
)
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.snapshot import SnapshotBytes
from distinv.model import Line
from distinv.store.inventory_store import InventoryStore


def test_rollback_restores_a_deleted_and_recreated_location(
    store: CheckedStore,
) -> None:
    store.put_item("A")
    store.put_location("back")
    store.receive({"A": 10}, location="back")
    with pytest.raises(InsufficientStock):
        store.execute(
            [
                calls.transfer({"A": 10}, "back", "main"),
                calls.delete_location("back"),
                calls.put_location("back"),
                calls.ship({"A": 1}, location="back"),
            ]
        )
    store.machine.flush()
    assert store.level("A", "back").on_hand == 10
    assert store.machine.problems() == []


def test_rollback_restores_a_recreated_item_with_its_reorder_point(shop: CheckedStore) -> None:
    shop.set_reorder_point("A", reorder_point=0)
    with pytest.raises(InsufficientStock):
        shop.execute(
            [
                calls.ship({"A": 10}),
                calls.delete_item("A"),
                calls.put_item("A"),
                calls.ship({"A": 1}),
            ]
        )
    shop.ship({"A": 1})
    assert shop.list_low_stock().items == ()


def test_sum_of_counted_lines_cannot_overflow(shop: CheckedStore) -> None:
    count = shop.open_count()
    with pytest.raises(InvalidQuantity):
        shop.record_count(count, [Line("A", 2**63 - 1), Line("A", 1)])


@pytest.mark.slow
def test_small_command_that_affects_too_many_lines_is_rejected() -> None:
    """A small command can refer many times to a reservation with thousands of lines."""
    with CheckedStore(limits=Limits(lines_per_command=20)) as store:
        skus = [f"sku-{number:02}" for number in range(20)]
        store.execute([calls.put_item(sku) for sku in skus])
        store.receive(dict.fromkeys(skus, 1))
        held = store.reserve(dict.fromkeys(skus, 1))
        with pytest.raises(TooManyLines, match="Split it into several commands"):
            store.execute([calls.extend(held)] * 10)
        assert store.get_reservation(held) == held
        store.execute([calls.extend(held), calls.put_location("back")])


def test_stocktake_releases_a_bounded_number_of_reservations() -> None:
    """Releasing the maximum number of reservations would block every server for over a second."""
    with InventoryStore(limits=Limits(lines_per_command=2)) as store:
        store.put_item("A")
        store.receive({"A": 9})
        reservations = [store.reserve({"A": 1}) for _ in range(9)]
        count = store.open_count()
        store.record_count(count, {"A": 0})
        with pytest.raises(TooManyLines, match=r"reservation lines \(9\)"):
            store.apply_count(count, on_shortage="release_held")
        store.release(reservations[0])
        assert len(store.apply_count(count, on_shortage="release_held").reservations) == 8


@pytest.mark.slow
def test_command_with_oversized_effects_is_rejected() -> None:
    with CheckedStore(limits=Limits(effects_bytes=15_000)) as store:
        location, skus = "x" * 100, [f"sku-{number:03}" for number in range(150)]
        store.put_location(location)
        for first in range(0, 150, 50):
            store.execute([calls.put_item(sku) for sku in skus[first : first + 50]])
        with pytest.raises(TooManyLines):
            store.receive(dict.fromkeys(skus, 1), location=location)
        assert store.level(skus[0], location).on_hand == 0
        store.receive(dict.fromkeys(skus[:100], 1), location=location)


def test_overdue_reservations_expire_in_batches() -> None:
    """After an outage, all may be due at once. Those still waiting must already count as
    expired.
    """
    log = Log(limits=Limits(reservations_expired=4))
    session = log.open()
    commands = [calls.put_item("A"), calls.receive({"A": 10})]
    commands += [calls.reserve({"A": 1}, ttl=1)] * 5
    for number, command in enumerate(commands, 1):
        log.send(session, number, command)
    log.now_us += 1_000_000
    log.append()
    assert log.machine.due_us is not None
    late = log.send(session, 8, calls.commit(5))
    with pytest.raises(ReservationExpired):
        calls.commit(5).value(late.result)
    while log.machine.due_us is not None:
        log.append()
    assert log.machine.problems() == []


@pytest.mark.slow
def test_largest_reorder_point_survives_a_snapshot() -> None:
    log = Log()
    log.set_voters()
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.send(session, 2, calls.set_reorder_point("A", reorder_point=2**63 - 1))
    snapshot = log.machine.snapshot_writer(None)()  # type: ignore[arg-type]
    assert isinstance(snapshot, SnapshotBytes)
    data = snapshot.read(0, snapshot.size_bytes)
    other = StateMachine.from_snapshot(data, snapshot.head)
    assert other.state_digest() == log.machine.state_digest()
    assert snapshot.head.voters == VOTERS


@pytest.mark.slow
def test_apply_count_rejects_lines_counted_in_another_scale(shop: CheckedStore) -> None:
    count = shop.open_count()
    shop.record_count(count, {"C": 5})
    shop.put_item("C", unit="kg", scale=3)
    with pytest.raises(StaleVersion, match="has changed since it was counted"):
        shop.apply_count(count)
    shop.record_count(count, {"C": 5_000})
    assert shop.apply_count(count).levels[0].on_hand == 5_000
