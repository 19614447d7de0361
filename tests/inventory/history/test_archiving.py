"""The `Archive` command, the gradual removal of rows, and the opening balances."""

from collections.abc import Iterator
from datetime import timedelta
from itertools import pairwise
from pathlib import Path
from typing import Any

import msgspec
import pytest
from attrs import evolve
from support.inventory.inventory_kit import DAY_US, CheckedStore, Log, open_shop, outcome

from distinv import (
    InvalidRequest,
    NotFound,
    Rejected,
    UnknownCount,
    UnknownReservation,
    WatchCompacted,
    calls,
)
from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.calls import Call
from distinv.api.values import receipt_of
from distinv.config import Limits
from distinv.credentials import make_claims
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.ledger.ledger_blocks import LedgerReader
from distinv.inventory.protocol.commands import Archive, Command, LineRow, Ship
from distinv.inventory.protocol.history import fingerprint
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.state.horizon import NEVER
from distinv.runtime.snapshots import MemorySnapshots
from distinv.wire.batch import ClusterSettings
from distinv.wire.shared_limits import encode_limits

SMALL = Limits(ledger_block_rows=3, index_step_rows=1)
WEEK_US = 7 * DAY_US


@pytest.fixture
def store(tmp_path: Path) -> Iterator[CheckedStore]:
    with CheckedStore(str(tmp_path / "store"), SMALL) as opened:
        yield opened


@pytest.fixture
def shop(store: CheckedStore) -> CheckedStore:
    open_shop(store)
    return store


def operation(machine: StateMachine, seq: int, **fields: int) -> Archive:
    record = machine.last_record(seq)
    assert record is not None
    found = Archive(seq, fingerprint(record), machine.horizon.seq, step_lines=2)
    return msgspec.structs.replace(found, **fields)


def send(store: CheckedStore, *operations: Any) -> None:
    run_now(backend_of(store).send(Call(operations, None, receipt_of), None))


def archive_all(store: CheckedStore) -> int:
    """Let a week pass, and archive all commands without removing any rows yet."""
    seq = store.seq
    store.now.now_us += WEEK_US
    send(store, operation(store.machine, seq))
    return seq


def steps(store: CheckedStore) -> Iterator[None]:
    """Yield before and after each step of the removal."""
    yield
    while store.machine.horizon.due_us != NEVER:
        store.now.now_us = store.machine.horizon.due_us
        store.list_locations()
        assert store.machine.problems() == []
        yield


def count(machine: StateMachine, table: str) -> int:
    return int(machine._database.execute(f"SELECT count(*) FROM {table}").fetchone()[0])


def test_archived_things_are_gone_before_their_rows_are(shop: CheckedStore) -> None:
    sale = shop.ship({"A": 1}, reference="order")
    shop.reverse(sale.seq)
    done = shop.fulfill(shop.reserve({"A": 2}, reference="order"))
    stocktake = shop.open_count()
    shop.discard_count(stocktake)
    stock = shop.stock()
    seq = archive_all(shop)
    for _ in steps(shop):
        page = shop.ledger()
        assert (page.items, page.archived_to, shop.stock()) == ((), seq, stock)
        assert not shop.ledger(sku="A", newest_first=True).items
        assert not shop.ledger(reference="order").items
        assert not shop.list_reservations().items
        assert not shop.list_reservations(reference="order").items
        assert not shop.list_counts().items
        for error, call, argument in (
            (UnknownReservation, shop.get_reservation, done.id),
            (UnknownReservation, shop.release, done.id),
            (UnknownCount, shop.get_count, stocktake.id),
            (UnknownCount, shop.apply_count, stocktake.id),
            (NotFound, shop.reverse, sale.seq),
        ):
            with pytest.raises(error, match="archived"):
                call(argument)
    assert [row[0] for row in LedgerReader(shop.machine._database).rows()] == [seq + 1]
    for table in ("reservations", "counts", "reversals"):
        assert count(shop.machine, table) == 0


@pytest.mark.slow
def test_open_things_keep_working_and_ids_are_not_reused(shop: CheckedStore) -> None:
    shop.set_reorder_point("A", reorder_point=3)
    shop.put_item("C", unit="kg")
    cart = shop.commit(shop.reserve({"A": 2}, reference="cart"))
    stocktake = shop.open_count()
    shop.record_count(stocktake, {"B": 4})
    released = shop.release(shop.reserve({"A": 1}))
    shop.discard_count(shop.open_count())
    seq = shop.seq
    shop.release(released)  # This row stays, and mentions a reservation that goes.
    shop.now.now_us += WEEK_US
    send(shop, operation(shop.machine, seq))
    for _ in steps(shop):
        assert shop.list_reservations(reference="cart").items == (cart,)
    shop.close()
    with CheckedStore(shop.machine.path, SMALL) as again:
        again.now.now_us = shop.now.now_us
        again.fulfill(cart)
        again.apply_count(stocktake)
        assert [(each.sku, each.on_hand_after) for each in again.ledger()] == [("A", 8), ("B", 4)]
        assert (again.reserve({"A": 1}).id, again.open_count().id) == (3, 3)
        archive_all(again)
        list(steps(again))
        assert [each.state for each in again.list_reservations()] == ["expired"]


def test_live_keys_prevent_archiving(shop: CheckedStore) -> None:
    first = shop.ship({"A": 1}, idempotency_key="k")
    shop.now.now_us += WEEK_US - 1
    latest = (first.at - timedelta(seconds=1)).isoformat(timespec="seconds")
    with pytest.raises(Rejected) as raised:
        send(shop, operation(shop.machine, first.seq))
    assert latest in str(raised.value)
    assert shop.ship({"A": 1}, idempotency_key="k").replayed
    shop.now.now_us += 1
    send(shop, operation(shop.machine, first.seq))
    list(steps(shop))
    assert not shop.ship({"A": 1}, idempotency_key="k").replayed


@pytest.mark.slow
@pytest.mark.parametrize("fields", [{"fingerprint": 1}, {"after_seq": 1}, {"seq": 99}])
def test_file_of_another_history_is_rejected(shop: CheckedStore, fields: dict[str, int]) -> None:
    shop.now.now_us += WEEK_US
    with pytest.raises(Rejected, match="does not contain this inventory's history"):
        send(shop, msgspec.structs.replace(operation(shop.machine, shop.seq), **fields))
    assert shop.machine.horizon.seq == 0


@pytest.mark.slow
def test_rejected_command_archives_nothing(shop: CheckedStore) -> None:
    shop.now.now_us += WEEK_US
    with pytest.raises(Rejected):
        send(shop, operation(shop.machine, shop.seq), Ship((LineRow("A", 99),), "main"))
    with pytest.raises(InvalidRequest, match="out of range"):
        send(shop, operation(shop.machine, 1, step_lines=0))
    assert (shop.machine.horizon.seq, shop.machine.due_us) == (0, None)


@pytest.mark.slow
def test_archiving_does_not_hide_earlier_damage(shop: CheckedStore) -> None:
    archive_all(shop)
    shop.machine._database.execute("UPDATE levels SET on_hand = 11 WHERE sku = 'A'")
    while shop.machine.horizon.due_us != NEVER:
        shop.now.now_us = shop.machine.horizon.due_us
        shop.list_locations()
    assert any("replaying the ledger gives" in each for each in shop.machine.problems())


@pytest.mark.slow
def test_readers_before_the_horizon_are_told_and_others_continue(shop: CheckedStore) -> None:
    early_mark, early = shop.machine.ledger_end(), next(shop.watch(after=shop.seq - 1))
    last = shop.ship({"A": 1})
    mark, token = shop.machine.ledger_end(), next(shop.watch(after=last.seq - 1)).token
    archive_all(shop)
    later = shop.ship({"A": 1})
    for _ in steps(shop):
        assert shop.machine.has_history(*early_mark)
        assert shop.machine.has_history(*mark)
        assert not shop.machine.has_history(*mark[:2], mark[2] + 1)
        assert next(shop.watch(after=token)).kind == "archive"
        with pytest.raises(WatchCompacted, match="archived") as raised:
            next(shop.watch(after=early.token))
        for start in ({"after": early.seq}, {"since": last.seq}, {"since": last.at}):
            with pytest.raises(InvalidRequest, match="archived"):
                shop.ledger(**start)
        for start in ({"after": last.seq}, {"after": 0}, {"since": later.at}):
            assert [each.seq for each in shop.ledger(**start)] == [later.seq]
    assert next(shop.watch(after=raised.value.oldest_token)).seq > last.seq


@pytest.mark.slow
def test_snapshot_with_removed_rows_continues_an_older_store() -> None:
    """On a shared log, a snapshot that does not continue the store means that history was lost."""
    log, older, snapshots = Log(), StateMachine(), MemorySnapshots(Limits())
    log.set_voters()
    log.append(ClusterSettings(3, encode_limits(Limits(), 3)))
    log.send(log.open(), 1, calls.put_item("A"))
    log.replay(older)
    log.now_us += WEEK_US
    log.send(log.open(2), 1, Call((operation(log.machine, 1),), None, receipt_of))
    log.now_us += DAY_US
    log.append()
    snapshot = log.machine.snapshot_writer(Path())()
    snapshots.begin(snapshot.head)
    snapshots.write(0, snapshot.read(0, snapshot.size_bytes))
    snapshots.verify(snapshot.head)
    assert log.machine.last_record(1) is None
    assert snapshots.history_at(older.seq).ends_with(older.last_record(older.seq))


def test_servers_agree_whatever_their_blocks_and_restarts(tmp_path: Path) -> None:
    """The history begins under protocol 1, so the old table of references is emptied too."""
    log = Log(limits=SMALL)
    session = log.open()
    commands: list[Any] = [calls.put_item("A"), calls.receive({"A": 999})]
    for number in range(1, 301):
        commands += [calls.reserve({"A": 1}, reference=f"r{number}"), calls.fulfill(number)]
    for number, command in enumerate(commands, 1):
        if number == 50:
            log.append(ClusterSettings(3, encode_limits(SMALL, 3)))
        log.send(session, number, command, number)
        log.machine.flush()
    assert count(log.machine, "reference_index") > 0 < count(log.machine, "ledger_references")
    log.now_us += WEEK_US
    archive = Call((operation(log.machine, log.machine.seq, step_lines=200),), None, receipt_of)
    assert isinstance(outcome(log.send(log.open(2), 1, archive)), Accepted)
    path = str(tmp_path / "other")
    while (due_us := log.machine.due_us) is not None:
        other = StateMachine(path)
        log.replay(other)
        assert other.state_digest() == log.machine.state_digest()
        other.flush()
        log.now_us = due_us
        log.append()
        log.replay(other)
        other.abandon()  # The last step is lost, and is applied again.
    assert log.machine.problems() == []
    assert count(log.machine, "reference_index") == 0 == count(log.machine, "ledger_references")
    prepared = query_builders.ledger(reference="r7")
    assert not prepared.value(log.machine.query(prepared.encode())).items


def test_credential_limited_to_locations_cannot_archive(shop: CheckedStore) -> None:
    command = Command((operation(shop.machine, 1),))
    assert shop.machine.check_command_access(command, make_claims("boss", "operate")) == ""
    limited = make_claims("shop", "operate", locations=["main"])
    assert "history of all locations" in shop.machine.check_command_access(command, limited)


@pytest.mark.slow
def test_reservations_are_found_by_reference_without_a_scan() -> None:
    """This holds during the removal, and however many reservations were open at the horizon."""
    with CheckedStore(":memory:", Limits(page_scan_rows=16)) as store:
        store.put_item("A")
        store.receive({"A": 99})
        for number in range(20):
            store.commit(store.reserve({"A": 1}, reference=f"other-{number}"))
        released = store.release(store.reserve({"A": 1}, reference="cart"))
        older = store.commit(store.reserve({"A": 1}, reference="cart"))
        seq = store.seq
        store.release(released, reference="cart")
        store.now.now_us += WEEK_US
        send(store, operation(store.machine, seq, step_lines=20))
        newer = store.commit(store.reserve({"A": 1}, reference="cart"))
        for _ in steps(store):
            assert store.list_reservations(reference="cart").items == (older, newer)


def test_step_counts_the_work_of_adding_to_a_large_stocktake(store: CheckedStore) -> None:
    skus = [f"S{number}" for number in range(160)]
    send(store, *[calls.put_item(sku).operations[0] for sku in skus[:80]])
    send(store, *[calls.put_item(sku).operations[0] for sku in skus[80:]])
    stocktake = store.open_count()
    store.record_count(stocktake, dict.fromkeys(skus, 1))
    archive_all(store)
    list(steps(store))
    for sku in skus[:10]:
        store.record_count(stocktake, {sku: 2})
    store.now.now_us += WEEK_US
    send(store, operation(store.machine, store.seq, step_lines=30))
    removed = [store.machine.horizon.removed[0] for _ in steps(store)]
    assert max(after - before for before, after in pairwise(removed)) <= 4


def archive_in(log: Log, seq: int, **fields: int) -> Any:
    call = Call((operation(log.machine, seq, **fields),), None, receipt_of)
    return outcome(log.send(log.open(len(log.entries)), 1, call))


def test_key_from_before_the_first_timestamp_prevents_archiving() -> None:
    log = Log()
    log.now_us = 0
    log.append(ClusterSettings(3, encode_limits(Limits(), 3)))
    log.send(log.open(), 1, Call(calls.put_item("A").operations, "k", receipt_of))
    log.now_us = 2 * WEEK_US
    assert not isinstance(archive_in(log, 1), Accepted)
    log.now_us += WEEK_US
    assert isinstance(archive_in(log, 1), Accepted)


def test_longer_retention_does_not_revive_a_stored_key_of_an_archived_command() -> None:
    limits = Limits(keys_max=100, keys_forgotten=1)
    log = Log(limits=limits)
    log.append(ClusterSettings(3, encode_limits(limits, 3)))
    commands = [Call(calls.put_item("A").operations, f"k{n}", receipt_of) for n in range(9)]
    session = log.open()
    for number, command in enumerate(commands, 1):
        log.send(session, number, command)
    log.now_us += WEEK_US
    assert isinstance(archive_in(log, 9), Accepted)
    log.append(ClusterSettings(3, encode_limits(evolve(limits, keys_kept_us=2 * WEEK_US), 3)))
    again = outcome(log.send(log.open(99), 1, commands[-1]))
    assert isinstance(again, Accepted)
    assert (again.replayed, log.machine.problems()) == (False, [])


@pytest.mark.slow
def test_reference_index_loses_only_the_archived_entries() -> None:
    log = Log(limits=SMALL)
    log.append(ClusterSettings(3, encode_limits(SMALL, 3)))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    for number in range(2, 600):
        log.send(session, number, calls.receive({"A": 1}, reference=f"r{number}"), number)
        log.machine.flush()
    older = "reference_index WHERE last <= 300"
    assert count(log.machine, older) > 0
    log.now_us += WEEK_US
    assert isinstance(archive_in(log, 300, step_lines=10_000), Accepted)
    while (due_us := log.machine.due_us) is not None:
        log.now_us = due_us
        log.append()
    assert (count(log.machine, older), log.machine.problems()) == (0, [])


def test_archive_cannot_end_at_an_expiry(store: CheckedStore) -> None:
    store.put_item("BAG")
    store.receive({"BAG": 1})
    store.reserve({"BAG": 1}, ttl=60)
    sale = store.ship({"BAG": 1}, happened=True)
    store.now.now_us += WEEK_US
    assert store.put_item("BOX").version == sale.seq + 2  # The expiry has paid off the shortfall.
    store.now.now_us += WEEK_US
    with pytest.raises(Rejected):
        send(store, operation(store.machine, sale.seq + 1))
    assert store.machine.horizon.seq == 0
