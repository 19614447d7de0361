"""A command with an explicit idempotency key takes effect at most once."""

import sqlite3
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from attrs import evolve
from support.inventory.inventory_kit import DAY_US, START_US, CheckedStore, Log, outcome

from distinv.api import calls
from distinv.config import Limits
from distinv.errors import IdempotencyKeyReused, InsufficientStock, TooManyKeys
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.schema import MEMORY, open_database
from distinv.inventory.protocol.outcomes import Accepted, TextRejection
from distinv.inventory.state.key_filter import KeyFilter
from distinv.model import Line


def test_same_key_returns_the_original_receipt(shop: CheckedStore) -> None:
    first = shop.ship({"A": 2, "B": 1}, idempotency_key="order-1")
    shop.ship({"A": 3})
    again = shop.ship(
        [Line("B", 1, "main"), Line("A", 1), Line("A", 1)], idempotency_key="order-1", note="retry"
    )
    assert again == evolve(first, replayed=True)
    assert not first.replayed
    assert shop.level("A").on_hand == 5


def test_replayed_put_item_returns_the_original_result(store: CheckedStore) -> None:
    first = store.put_item("A", name="one", idempotency_key="k")
    store.put_item("A", name="two")
    assert store.put_item("A", name="one", idempotency_key="k") == first
    assert store.get_item("A").name == "two"
    location = store.put_location("back", idempotency_key="l")
    assert store.put_location("back", idempotency_key="l") == location


def test_key_reuse_with_a_different_payload_is_rejected(shop: CheckedStore) -> None:
    first = shop.ship({"A": 2}, idempotency_key="k")
    with pytest.raises(IdempotencyKeyReused) as caught:
        shop.ship({"A": 3}, idempotency_key="k")
    assert caught.value.original_seq == first.seq
    assert caught.value.seq == first.seq + 1
    with pytest.raises(IdempotencyKeyReused):
        shop.purchase({"A": 2}, idempotency_key="k")


def test_rejected_command_can_be_retried_with_its_key(shop: CheckedStore) -> None:
    for _ in range(2):
        with pytest.raises(InsufficientStock):
            shop.ship({"C": 1}, idempotency_key="k")
    shop.receive({"C": 1})
    receipt = shop.ship({"C": 1}, idempotency_key="k")
    assert not receipt.replayed
    assert shop.ship({"C": 1}, idempotency_key="k").replayed


@pytest.mark.slow
def test_batch_of_mixed_operations_is_applied_only_once_per_key(shop: CheckedStore) -> None:
    ops = [
        calls.put_item("D"),
        calls.receive({"D": 4}),
        calls.ship({"D": 1}),
        calls.set_on_hand("A", 10, if_on_hand=10),
        calls.delete_item("C"),
    ]
    first = shop.execute(ops, idempotency_key="k")
    shop.receive({"D": 10})
    assert shop.execute(ops, idempotency_key="k") == evolve(first, replayed=True)


@pytest.mark.slow
def test_keys_are_limited_and_never_evicted_early() -> None:
    with CheckedStore(limits=Limits(keys_max=2)) as store:
        store.put_item("A")
        store.receive({"A": 1}, idempotency_key="1")
        store.receive({"A": 1}, idempotency_key="2")
        with pytest.raises(TooManyKeys):
            store.receive({"A": 1}, idempotency_key="3")
        store.receive({"A": 1})
        assert store.receive({"A": 1}, idempotency_key="1").replayed
        store.now.now_us += 7 * DAY_US - 1
        with pytest.raises(TooManyKeys):
            store.receive({"A": 1}, idempotency_key="3")
        assert store.receive({"A": 1}, idempotency_key="2").replayed


@pytest.mark.slow
def test_keys_are_kept_for_seven_days_of_log_time() -> None:
    with CheckedStore(limits=Limits(keys_max=2)) as store:
        store.put_item("A")
        store.receive({"A": 1}, idempotency_key="1")
        store.now.now_us += 1
        store.receive({"A": 1}, idempotency_key="2")
        store.now.now_us += 7 * DAY_US - 1
        assert not store.receive({"A": 2}, idempotency_key="1").replayed
        assert store.receive({"A": 1}, idempotency_key="2").replayed
        store.now.now_us += 7 * DAY_US
        store.receive({"A": 5}, idempotency_key="2")
        assert store.level("A").on_hand == 9


def test_overdue_idempotency_keys_are_removed_in_batches() -> None:
    limits = Limits(keys_forgotten=3)
    log = Log(limits=limits)
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    for number in range(10):
        log.send(session, 2 + number, calls.receive({"A": 1}, idempotency_key=f"{number}"))
    log.now_us += 8 * DAY_US
    session = log.open(2)
    # This key is overdue, so it counts as expired although it has not been removed yet.
    result = outcome(log.send(session, 1, calls.receive({"A": 7}, idempotency_key="9")))
    assert isinstance(result, Accepted)
    assert not result.replayed
    for number in range(2, 6):
        log.send(session, number, calls.receive({"A": 1}))
    assert log.machine.problems() == []
    (count,) = log.machine._database.execute("SELECT count(*) FROM keys").fetchone()
    assert count == 1


@pytest.mark.parametrize("older", [False, True])
def test_verify_passes_after_the_key_retention_period_is_increased(
    tmp_path: Path, older: bool
) -> None:
    path = str(tmp_path / "store.db")
    log = Log(StateMachine(path, Limits(keys_kept_us=DAY_US)))  # Protocol 1 uses the key table.
    with closing(log.machine):
        log.send(log.open(), 1, calls.put_item("A"))
        for number in (1, 2, 3):
            log.now_us += DAY_US * (number == 2)
            call = calls.receive({"A": 1}, idempotency_key=str(number))
            log.send(log.open(1 + number), 1, call)
    if older:  # Rewrite the file as a release without `keys_forgotten_to` would have written it.
        with closing(sqlite3.connect(path)) as file, file:
            (body,) = file.execute("SELECT body FROM state").fetchone()
            *fields, forgotten_to = msgspec.msgpack.decode(body)[:14]
            assert forgotten_to == 2
            file.execute("UPDATE state SET body = ?", (msgspec.msgpack.encode(fields),))
    with closing(StateMachine(path, Limits(keys_kept_us=9 * DAY_US))) as machine:
        assert machine.problems() == []
        machine._database.execute("DELETE FROM keys WHERE key = '3'")
        assert "key '3' of seq 4 is missing from the key table" in machine.problems()


def test_key_is_recognized_in_another_session_after_a_flush() -> None:
    log = Log()
    one, two = log.open(1), log.open(2)
    log.send(one, 1, calls.put_item("A"))
    first = outcome(log.send(one, 2, calls.receive({"A": 1}, idempotency_key="k")))
    assert isinstance(first, Accepted)
    log.machine.flush()
    again = outcome(log.send(two, 1, calls.receive({"A": 1}, idempotency_key="k")))
    assert isinstance(again, Accepted)
    assert (again.seq, again.time_us, again.levels) == (first.seq, first.time_us, first.levels)
    assert again.replayed
    other = outcome(log.send(two, 2, calls.receive({"A": 2}, idempotency_key="k")))
    assert isinstance(other, TextRejection)
    assert other.seq == log.machine.seq == 3


def test_retry_gives_same_result_if_key_was_used_before_the_clock_started() -> None:
    """Starting the log's clock changes the time of a key, but not of its ledger row.

    The session must store the same time whether or not a client is waiting for the result.
    """
    log, unasked = Log(), StateMachine()
    log.now_us = 0
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.send(session, 2, calls.receive({"A": 1}, idempotency_key="k"))
    log.now_us = START_US
    again = outcome(log.send(session, 3, calls.receive({"A": 1}, idempotency_key="k")))
    assert isinstance(again, Accepted)
    assert again.replayed
    log.replay(unasked, build_results=False)
    assert unasked.state_digest() == log.machine.state_digest()
    assert unasked.result(session, 3) == log.machine.result(session, 3)


@pytest.fixture
def key_table():
    with closing(open_database(MEMORY, durable=False)) as database:
        yield database


def store_keys(key_table: sqlite3.Connection, first: int, last: int) -> list[str]:
    stored = [(f"stored-{number}", number) for number in range(first, last + 1)]
    key_table.executemany("INSERT INTO keys VALUES (?, ?, 0, x'')", stored)
    return [key for key, _ in stored]


def excluded_of_a_thousand(known: KeyFilter) -> int:
    return sum(known.excludes(f"new-{number}") for number in range(1_000))


@pytest.mark.slow
def test_key_filter_excludes_most_unused_keys(key_table: sqlite3.Connection) -> None:
    stored = store_keys(key_table, 1, 5_000)
    known = KeyFilter(key_table, len(stored))
    known.add("used")
    assert not known.excludes("new"), "the filter has not loaded the table yet"
    for _ in range(3):
        known.read_more(len(stored))
    assert not any(known.excludes(key) for key in [*stored, "used"])
    assert excluded_of_a_thousand(known) > 950


def test_empty_key_filter_is_ready_immediately(key_table: sqlite3.Connection) -> None:
    assert KeyFilter(key_table, 0).excludes("new")


@pytest.mark.slow
def test_key_filter_keeps_up_with_many_new_keys(key_table: sqlite3.Connection) -> None:
    """Loading must finish however many keys are added while it is in progress."""
    stored = store_keys(key_table, 1, 5_000)
    known = KeyFilter(key_table, len(stored))
    for first in range(5_001, 20_000, 5_000):
        new = store_keys(key_table, first, first + 4_999)
        stored += new
        for key in new:
            known.add(key)
        known.read_more(len(stored))
    assert excluded_of_a_thousand(known) > 950
    assert not any(map(known.excludes, stored))


@pytest.mark.slow
def test_full_key_filter_is_used_until_its_replacement_is_loaded(
    key_table: sqlite3.Connection,
) -> None:
    stored = store_keys(key_table, 1, 5_000)
    known = KeyFilter(key_table, 0)
    for _ in range(3):
        known.read_more(5_000)
    for number in range(600_000):
        known.add(f"forgotten-{number}")
    full = excluded_of_a_thousand(known)
    known.read_more(5_000)  # This starts the replacement filter.
    known.add("used")
    for _ in range(2):
        known.read_more(5_000)
        assert excluded_of_a_thousand(known) == full
    known.read_more(5_000)
    assert 500 < full < 900
    assert excluded_of_a_thousand(known) > 950
    assert not any(map(known.excludes, [*stored, "used"]))
