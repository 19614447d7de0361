"""`resolve(key)` looks up the outcome of a command whose reply was lost."""

from pathlib import Path

import pytest
from attrs import evolve
from support.inventory.inventory_kit import DAY_US, CheckedStore, Clock, Log

from distinv.api import calls, query_builders
from distinv.api.values import Resolution
from distinv.errors import InsufficientStock, OutcomeUnknown, UnknownItem
from distinv.inventory.protocol.commands import session_key
from distinv.inventory.protocol.query_results import KeyStatus
from distinv.model import Receipt
from distinv.store.inventory_store import InventoryStore


def lookup(log: Log, key: str) -> Resolution:
    query = query_builders.resolve(key)
    return query.value(log.machine.query(query.encode()))


@pytest.fixture
def log() -> Log:
    log = Log()
    log.send(log.open(99), 1, calls.put_item("A"))
    return log


def test_resolve_reports_each_status_of_a_session_key(log: Log) -> None:
    session = log.open()
    log.send(session, 1, calls.receive({"A": 1}), lowest=1)
    log.send(session, 2, calls.receive({"A": 1}), lowest=2)
    log.send(session, 3, calls.ship({"A": 9}), lowest=2)
    log.send(session, 4, b"", lowest=2)
    fates = [lookup(log, session_key(session, number)).status for number in range(7)]
    assert fates == [
        KeyStatus.UNKNOWN,
        KeyStatus.DROPPED,
        KeyStatus.DECIDED,
        KeyStatus.DECIDED,
        KeyStatus.DECIDED,
        KeyStatus.UNDECIDED,
        KeyStatus.UNDECIDED,
    ]
    receipt = lookup(log, session_key(session, 2)).conclude()
    assert isinstance(receipt, Receipt)
    assert (receipt.seq, receipt.levels[0].on_hand) == (3, 2)
    assert receipt.idempotency_key == session_key(session, 2)
    rejection = lookup(log, session_key(session, 3)).conclude()
    assert isinstance(rejection, InsufficientStock)
    assert (rejection.seq, rejection.shortages[0].requested) == (4, 9)
    assert lookup(log, session_key(session, 4)).conclude() is None
    for number in (0, 1, 5):
        with pytest.raises(OutcomeUnknown) as caught:
            lookup(log, session_key(session, number)).conclude()
        assert caught.value.idempotency_key == session_key(session, number)


def test_closing_a_session_settles_the_outcome_of_its_pending_commands(log: Log) -> None:
    session = log.open()
    log.send(session, 1, calls.receive({"A": 1}))
    undecided = lookup(log, session_key(session, 2))
    assert (undecided.status, undecided.session) == (KeyStatus.UNDECIDED, session)
    log.close(undecided.session)
    assert lookup(log, session_key(session, 2)).conclude() is None
    assert log.send(session, 2, calls.receive({"A": 1})).kind == "expired"
    assert isinstance(lookup(log, session_key(session, 1)).conclude(), Receipt)
    log.now_us += DAY_US
    log.open(7)
    for number in (1, 2):
        assert lookup(log, session_key(session, number)).status is KeyStatus.UNKNOWN


def test_resolve_finds_a_command_by_its_idempotency_key(shop: CheckedStore) -> None:
    receipt = shop.ship({"A": 1}, idempotency_key="order-7")
    shop.ship({"A": 1})
    assert shop.resolve("order-7") == evolve(receipt, replayed=True)
    assert shop.resolve("order-8") is None
    with pytest.raises(UnknownItem):
        shop.ship({"NOPE": 1}, idempotency_key="order-8")
    assert shop.resolve("order-8") is None
    shop.now.now_us += 7 * DAY_US
    shop.put_item("A")
    assert shop.resolve("order-7") == evolve(receipt, replayed=True)


def test_store_resolves_the_last_command_of_an_earlier_session(tmp_path: Path) -> None:
    clock = Clock()
    with InventoryStore(tmp_path / "store.db", clock=clock) as store:
        store.put_item("A")
        receipt = store.receive({"A": 1})
        assert store.resolve(receipt.idempotency_key or "") == receipt
        with pytest.raises(UnknownItem) as rejected:
            store.ship({"NOPE": 1})
    session, _, _ = (receipt.idempotency_key or "").partition(":")
    with InventoryStore(tmp_path / "store.db", clock=clock) as store:
        found = store.resolve(f"{session}:3")
        assert isinstance(found, UnknownItem)
        assert found.seq == rejected.value.seq
        with pytest.raises(OutcomeUnknown):
            store.resolve(f"{session}:2")
        assert store.resolve(f"{session}:4") is None
        with pytest.raises(OutcomeUnknown):
            store.resolve(session_key(77, 1))


def test_store_opens_a_new_session_after_an_unused_session_key_is_resolved() -> None:
    with InventoryStore() as store:
        store.put_item("A")
        first = store.receive({"A": 1}).idempotency_key or ""
        session, _, number = first.partition(":")
        assert store.resolve(f"{session}:{int(number) + 1}") is None
        second = store.receive({"A": 1}).idempotency_key or ""
        assert not second.startswith(session)


def test_store_reopens_its_session_after_an_idle_day() -> None:
    clock = Clock()
    with InventoryStore(clock=clock) as store:
        store.put_item("A")
        clock.now_us += 2 * DAY_US
        before = store.receive({"A": 1})
        assert before.seq == 2
        clock.now_us -= DAY_US
        assert store.receive({"A": 1}).at == before.at, "time must not go backwards"
