"""File-backed stores: crashes, restarts, checkpoints and invalid files."""

import os
import shutil
import sqlite3
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from random import Random
from threading import Thread
from typing import Any

import msgspec
import pytest
from support.inventory.inventory_kit import BALLOT, VOTERS, Clock, Log

from distinv.api import calls, query_builders
from distinv.config import Limits
from distinv.entry import NO_BALLOT, EntryKind, Position, Voter, VoterSet
from distinv.errors import InsufficientStock, InvalidRequest, StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.schema import OLDEST_READ, TABLES_VERSION
from distinv.store.inventory_store import InventoryStore
from distinv.wire.batch import ClusterSettings
from distinv.wire.versions import NEWEST_PROTOCOL, SCHEMA_VERSION


def busy_log(machine: StateMachine, flush_every: int) -> Log:
    """Apply a variety of commands, flushing after every `flush_every` of them."""
    log = Log(machine)
    session = log.open()
    sent: list[calls.Call[Any] | bytes] = [
        calls.put_item("A", attributes={"x": 1}),
        calls.put_item("B"),
        calls.put_location("back", sellable=False),
        calls.receive({"A": 10, "B": 4}, reference="PO-1"),
        calls.ship({"A": 11}),
        calls.ship({"A": 1}, idempotency_key="k"),
        b"",
        calls.transfer({"A": 3}, "main", "back"),
        calls.ship({"A": 1}, idempotency_key="k"),
        calls.execute([calls.ship({"B": 4}), calls.delete_item("B")]),
        calls.execute([calls.put_item("C"), calls.ship({"C": 1})]),
        calls.set_on_hand("A", 8, if_on_hand=6),
    ]
    for number, call in enumerate(sent, 1):
        log.now_us += 1_000
        log.send(session, number, call, lowest=number - 2)
        if number % flush_every == 0:
            machine.flush()
    return log


@pytest.mark.slow
@pytest.mark.parametrize("ahead", [1, 2, 500])
@pytest.mark.parametrize("flush_every", [1, 2, 3, 5, 7, 100])
def test_unflushed_entries_are_reapplied_after_a_crash(
    tmp_path: Path, flush_every: int, ahead: int
) -> None:
    """Ledger rows written ahead of the flush are also rolled back and reapplied."""
    path = str(tmp_path / "store.db")
    log = busy_log(StateMachine(path, Limits(store_ahead_rows=ahead)), flush_every)
    before = log.machine.state_digest(), log.machine.digest(), log.machine.position
    log.machine.abandon()
    with pytest.raises(StorageError):
        log.machine.flush()

    reopened = StateMachine(path)
    durable = reopened.position.index
    assert durable == (0 if flush_every == 100 else 1 + 12 // flush_every * flush_every)
    assert reopened.position == (
        log.entries[durable - 1].position if durable else StateMachine().position
    )
    assert reopened.problems() == []
    results = log.replay(reopened)
    assert (reopened.state_digest(), reopened.digest(), reopened.position) == before
    assert reopened.problems() == []

    fresh = StateMachine()
    everything = log.replay(fresh)
    assert everything[len(everything) - len(results) :] == results
    assert fresh.state_digest() == before[0]
    reopened.close()


def test_close_flushes_and_may_be_called_twice(tmp_path: Path) -> None:
    path = str(tmp_path / "store.db")
    log = busy_log(StateMachine(path), 100)
    digest = log.machine.state_digest()
    log.machine.close()
    log.machine.close()
    for use in (log.machine.flush, log.machine.state_digest, log.machine.digest):
        with pytest.raises(StorageError):
            use()
    reopened = StateMachine(path)
    assert reopened.state_digest() == digest
    assert reopened.position == log.entries[-1].position
    assert reopened.position.ballot == BALLOT
    assert reopened.time_us == log.now_us
    assert reopened.last_number(log.entries[0].index << 12) == 12
    reopened.close()


def test_standalone_store_keeps_acknowledged_commands_after_a_crash(tmp_path: Path) -> None:
    path = tmp_path / "store.db"
    clock = Clock()
    store = InventoryStore(path, clock=clock)
    store.put_item("A")
    receipt = store.receive({"A": 3}, idempotency_key="k")
    with pytest.raises(InsufficientStock):
        store.ship({"A": 4})
    store.machine.abandon()
    with InventoryStore(path, clock=clock) as store:
        assert store.seq == 3
        assert store.level("A").on_hand == 3
        assert store.receive({"A": 3}, idempotency_key="k").seq == receipt.seq
        assert store.machine.position.ballot == NO_BALLOT
        assert store.machine.problems() == []


@pytest.mark.slow
def test_store_file_can_be_opened_only_once_at_a_time(tmp_path: Path) -> None:
    path = tmp_path / "store.db"
    with InventoryStore(path), pytest.raises(StorageError, match="in use"):
        InventoryStore(path)
    InventoryStore(path).close()


def in_a_fork(check: Callable[[], None]) -> bool:
    """Return whether `check` succeeds in a forked process."""
    process = os.fork()
    if not process:
        code = 1
        try:
            check()
            code = 0
        finally:
            os._exit(code)
    return os.waitstatus_to_exitcode(os.waitpid(process, 0)[1]) == 0


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_process_cannot_use_its_parents_store(tmp_path: Path) -> None:
    """Otherwise both processes could sell the last unit, each from its own cache."""
    path = tmp_path / "store.db"
    store = InventoryStore(path)
    store.put_item("A")
    store.receive({"A": 1})

    def use() -> None:
        with store:
            for attempt in (lambda: store.ship({"A": 1}), lambda: store.level("A")):
                with pytest.raises(StorageError, match="forked"):
                    attempt()
        with pytest.raises(StorageError, match="in use"):
            InventoryStore(path)

    assert in_a_fork(use)
    assert store.ship({"A": 1}).seq == 3
    assert store.machine.problems() == []
    store.close()


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_process_gets_its_own_copy_of_an_in_memory_store() -> None:
    store = InventoryStore()
    store.put_item("A")

    def use() -> None:
        assert store.receive({"A": 1}).seq == 2

    assert in_a_fork(use)
    assert store.receive({"A": 1}).levels[0].on_hand == 1


@pytest.mark.parametrize("name", [5, "x\ud800", "x" * 256])
def test_invalid_store_name_is_rejected(tmp_path: Path, name: Any) -> None:
    path = tmp_path / "store.db"
    with pytest.raises(InvalidRequest, match="name must be text"):
        InventoryStore(path, name=name)
    assert not path.exists()


def test_unusable_store_files_raise_storage_error(tmp_path: Path) -> None:
    with pytest.raises(StorageError):
        InventoryStore(tmp_path / "missing" / "store.db")
    with pytest.raises(StorageError):
        InventoryStore(tmp_path)
    text = tmp_path / "text.db"
    text.write_text("This is no database, but it is long enough to be looked at." * 20)
    with pytest.raises(StorageError, match="opened"):
        InventoryStore(text)
    other = tmp_path / "other.db"
    database = sqlite3.connect(other)
    database.execute("CREATE TABLE x (y)")
    database.close()
    with pytest.raises(StorageError, match="not an inventory store"):
        InventoryStore(other)


@pytest.mark.parametrize(
    ("version", "way"),
    [
        (SCHEMA_VERSION + 1, "later release.*upgrade distinv on this machine"),
        (OLDEST_READ - 1, "older version.*open it with that version"),
    ],
)
def test_unsupported_schema_version_error_explains_the_fix(
    tmp_path: Path, version: int, way: str
) -> None:
    path = tmp_path / "store.db"
    InventoryStore(path).close()
    database = sqlite3.connect(path)
    database.execute(f"PRAGMA user_version = {version}")
    database.close()
    for _ in range(2):
        with pytest.raises(StorageError, match=way):
            InventoryStore(path)


def test_store_is_unusable_after_a_failure(tmp_path: Path) -> None:
    store = InventoryStore(tmp_path / "store.db")
    store.put_item("A")
    store.machine._database.execute("DROP TABLE ledger")
    with pytest.raises(StorageError, match="failed"):
        store.receive({"A": 1})
    with pytest.raises(StorageError):
        store.level("A")
    with pytest.raises(StorageError):
        store.machine.flush()
    store.close()


def test_digest_reader_runs_in_a_thread_while_commands_continue(tmp_path: Path) -> None:
    log = busy_log(StateMachine(str(tmp_path / "store.db")), 100)
    expected = log.machine.digest()
    read = log.machine.digest_reader()
    session = log.open(2)
    log.send(session, 1, calls.receive({"A": 5}))
    found = []
    thread = Thread(target=lambda: found.append(read()))
    thread.start()
    thread.join()
    assert found == [expected]
    assert log.machine.digest() != expected
    log.machine.close()


# --- voters -------------------------------------------------------------------------------------


@pytest.mark.slow
def test_voters_are_stored_with_the_position(tmp_path: Path) -> None:
    path = str(tmp_path / "store.db")
    log = Log(StateMachine(path))
    assert log.machine.voters is None
    log.set_voters()
    session = log.open()
    assert log.machine.voters == (1, BALLOT, VOTERS)
    log.machine.flush()
    larger = VoterSet("shop", 5, (*VOTERS.voters, Voter(10, "d"), Voter(11, "e")))
    log.set_voters(larger)
    log.send(session, 1, calls.put_item("A"))
    assert log.machine.voters == (3, BALLOT, larger)
    log.machine.abandon()

    reopened = StateMachine(path)
    assert (reopened.position.index, reopened.voters) == (2, (1, BALLOT, VOTERS))
    log.replay(reopened)
    assert reopened.voters == (3, BALLOT, larger)
    reopened.close()
    reopened = StateMachine(path)
    assert reopened.voters == (3, BALLOT, larger)
    reopened.close()


@pytest.mark.parametrize(
    "payload", [b"", b"\xc1", b"anything", b"\x93\xa1\xff\x01\x90", b"\x91" * 9_999]
)
def test_unreadable_voter_entry_is_ignored(payload: bytes) -> None:
    log = Log()
    log.set_voters()
    log.append_payload(payload, EntryKind.VOTERS)
    assert log.machine.voters == (1, BALLOT, VOTERS)
    assert log.machine.position == log.entries[-1].position


def make_older(path: Path) -> None:
    """Downgrade the file to schema version 1, without voters or the tables of version 3."""
    database = sqlite3.connect(path)
    for table in ("expiries", "reservations", "counts", "thresholds", "reversals"):
        database.execute(f"DROP TABLE {table}")
    (body,) = database.execute("SELECT body FROM state").fetchone()
    row = msgspec.msgpack.encode(msgspec.msgpack.decode(body)[:7])
    with database:
        database.execute("UPDATE state SET body = ?", (row,))
    database.execute("PRAGMA user_version = 1")
    database.close()


def test_upgrade_from_schema_version_1_lets_the_store_record_its_voters(tmp_path: Path) -> None:
    path = tmp_path / "store.db"
    log = Log(StateMachine(str(path)))
    log.set_voters()
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    first = log.send(session, 2, calls.receive({"A": 5}))
    before = log.machine.state_digest(), log.machine.digest(), log.machine.position
    log.machine.close()
    make_older(path)

    log.machine = StateMachine(str(path))
    machine = log.machine
    assert (machine.state_digest(), machine.digest(), machine.position) == before
    assert machine.voters is None
    assert machine.result(session, 2) == first.result
    machine.learn_voters(1, BALLOT, VOTERS)
    machine.close()
    log.machine = StateMachine(str(path))
    assert log.machine.voters == (1, BALLOT, VOTERS)
    log.send(session, 3, calls.receive({"A": 5}))
    fresh = StateMachine()
    log.replay(fresh)
    assert log.machine.state_digest() == fresh.state_digest()
    assert log.machine.problems() == []
    log.machine.close()
    database = sqlite3.connect(path)
    assert database.execute("PRAGMA user_version").fetchone() == (TABLES_VERSION,)
    database.close()


def test_damaged_state_row_raises_storage_error(tmp_path: Path) -> None:
    path = tmp_path / "store.db"
    log = busy_log(StateMachine(str(path)), 1)
    log.machine.close()
    database = sqlite3.connect(path)
    with database:
        database.execute("UPDATE state SET body = x'93010203'")
    database.close()
    with pytest.raises(StorageError, match="damaged"):
        StateMachine(str(path))


# --- durability ---------------------------------------------------------------------------------


def position_in_file(path: Path, copies: Path, *, log: bool = False) -> int:
    """Check a copy of the file, with or without its write-ahead log, and return its index."""
    copy = copies / "copy.db"
    shutil.copy(path, copy)
    if log:
        shutil.copy(f"{path}-wal", f"{copy}-wal")
    machine = StateMachine(str(copy))
    assert machine.problems() == []
    index = machine.position.index
    machine.close()
    return index


def test_checkpoint_copies_everything_into_the_database_file(tmp_path: Path) -> None:
    path = tmp_path / "store.db"
    log = busy_log(StateMachine(str(path)), 5)
    assert position_in_file(path, tmp_path) == 0
    checkpoint = log.machine.checkpointer()
    assert checkpoint() == log.machine.position
    assert position_in_file(path, tmp_path) == log.machine.position.index
    assert log.machine.checkpointer()() == log.machine.position
    log.machine.close()


@pytest.mark.slow
def test_concurrent_checkpoints_keep_the_write_ahead_log_short(tmp_path: Path) -> None:
    """Checkpoints run in a thread, because an automatic one blocks the loop for 100 ms.

    The log is then reset only if the machine does not always keep a transaction open.
    """
    path = tmp_path / "store.db"
    log = Log(StateMachine(str(path), Limits(store_checkpoint_rows=100)))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    due, longest = 0, 0
    for number in range(2, 1_000):
        log.send(session, number, calls.receive({"A": 1}), lowest=number)
        if number % 5 == 0:
            log.machine.flush()
        if log.machine.checkpoint_due:
            due += 1
            checkpoint = log.machine.checkpointer()
            assert not log.machine.checkpoint_due
            # Apply a duplicate while the checkpoint is pending.
            log.send(session, number, calls.receive({"A": 1}))
            assert checkpoint() == log.entries[-2].position
        longest = max(longest, Path(f"{path}-wal").stat().st_size)
    assert 10 < due < 60
    # About 30 pages are needed. Without checkpoints, the log grows to 7 MB.
    assert longest < 1_000_000
    assert log.machine.problems() == []
    log.machine.close()
    assert not StateMachine().checkpoint_due


def test_reads_leave_no_transaction_open(tmp_path: Path) -> None:
    """An open transaction would prevent a reset of the write-ahead log until the next flush."""
    path = str(tmp_path / "store.db")
    log = busy_log(StateMachine(path), 5)
    log.machine.close()
    log.machine = StateMachine(path)  # Reopen with empty caches.
    for command in (calls.ship({"A": 1}), calls.ship({"C": 1}), calls.put_item("A", name="new")):
        log.send(log.open(), 1, command)
        assert not log.machine._database.in_transaction
    log.machine.query(query_builders.get_item("C").encode())
    assert not log.machine._database.in_transaction
    assert log.machine.problems() == [], (
        "a row that was loaded and rewritten counts once in the digest"
    )
    log.machine.close()


@pytest.mark.parametrize(
    "call",
    [
        calls.put_item("B"),
        calls.put_location("back"),
        calls.receive({"A": 1}),
        calls.set_reorder_point("A", reorder_point=5),
        calls.reserve({"A": 1}),
        calls.open_count(),
        calls.reverse(2),
        calls.receive({"A": 1}, idempotency_key="k"),
    ],
)
def test_flush_writes_changes_even_if_no_ledger_row_is_pending(
    call: calls.Call[object],
) -> None:
    """A change such as a new stocktake must be flushed even if no ledger row is pending."""
    log = Log(StateMachine(limits=Limits(store_ahead_rows=1)))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.send(session, 2, calls.receive({"A": 9}))
    log.machine.flush()
    log.send(session, 3, call)
    log.machine.flush()
    assert log.machine.problems() == []


def test_rows_are_not_written_early_while_a_checkpoint_runs(tmp_path: Path) -> None:
    """If a transaction is open when the checkpoint ends, the write-ahead log is never reset."""
    path = tmp_path / "store.db"
    log = Log(StateMachine(str(path), Limits(store_ahead_rows=1)))
    session, number, sizes = log.open(), 0, []
    for _ in range(8):
        copy = log.machine.checkpointer()
        for _ in range(5):
            number += 1
            log.send(session, number, calls.put_item(f"S{number}"))
        copy()
        log.send(session, number := number + 1, calls.put_item(f"S{number}"))
        assert log.machine._database.in_transaction
        log.machine.flush()
        sizes.append(path.with_name("store.db-wal").stat().st_size)
    assert max(sizes) == max(sizes[:3])
    log.machine.close()


@pytest.mark.parametrize("ahead", [1, 3, 500])
def test_flush_threshold_counts_rows_rather_than_commands(tmp_path: Path, ahead: int) -> None:
    """A level counts once however often it changes. Each command and each key adds a row."""
    limits = Limits(store_flush_rows=20, store_ahead_rows=ahead)
    log = Log(StateMachine(str(tmp_path / "store.db"), limits))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.send(session, 2, calls.put_item("B"))
    log.machine.flush()
    for number in range(3, 19):
        log.send(session, number, calls.receive({"A": 1, "B": 1}))
        assert not log.machine.flush_due  # 16 commands, 2 levels, and their location
    log.send(session, 19, calls.receive({"A": 1}, idempotency_key="k"))
    assert log.machine.flush_due
    log.machine.flush()
    assert not log.machine.flush_due
    log.machine.close()


def test_flush_threshold_counts_16_compressed_ledger_rows_as_one() -> None:
    log = Log(limits=Limits(store_flush_rows=20, store_ahead_rows=8, ledger_block_rows=4))
    log.append(ClusterSettings(NEWEST_PROTOCOL))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.machine.flush()
    while not log.machine.flush_due:
        log.send(session, log.machine.seq + 1, calls.receive({"A": 1}))
    assert 160 < log.machine.seq < 320


@pytest.mark.parametrize(("sold", "unwritten"), [("ABCD", 0), ("ABAB", 2)])
def test_levels_are_written_ahead_unless_they_change_repeatedly(sold: str, unwritten: int) -> None:
    log = Log(limits=Limits(store_flush_rows=3, store_ahead_rows=4))
    session = log.open()
    log.send(session, 1, calls.execute([calls.put_item(sku) for sku in "ABCD"]))
    log.send(session, 2, calls.receive(dict.fromkeys("ABCD", 9)))
    log.machine.flush()
    for number, sku in enumerate(sold, 3):
        log.send(session, number, calls.ship({sku: 1}))
    assert log.machine._tables.unwritten == unwritten
    assert log.machine.problems() == []


def test_flush_threshold_counts_items_and_reservations(tmp_path: Path) -> None:
    """If each command counted as one row, thousands of items could pile up for a single flush."""
    log = Log(StateMachine(str(tmp_path / "store.db"), Limits(store_flush_rows=20)))
    session = log.open()
    log.send(session, 1, calls.execute([calls.put_item(f"S{each}") for each in range(25)]))
    assert log.machine.flush_due
    log.machine.flush()
    log.send(session, 2, calls.receive({"S1": 99}))
    log.machine.flush()
    for number in range(3, 13):
        assert not log.machine.flush_due
        log.send(session, number, calls.reserve({"S1": 1}, ttl=60))
    assert log.machine.flush_due  # 10 commands, 10 reservations, a level
    log.machine.close()


def test_key_expiry_is_committed_together_with_the_log_position(tmp_path: Path) -> None:
    """Keys expire in their entry's transaction, so a crash before the flush restores them."""
    path = str(tmp_path / "store.db")
    limits = Limits(keys_kept_us=1_000_000)
    log = Log(StateMachine(path, limits))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.send(session, 2, calls.receive({"A": 9}, idempotency_key="k"))
    log.machine.flush()
    before = log.machine.state_digest(), log.machine.position
    log.now_us += 2_000_000
    log.send(session, 3, calls.receive({"A": 1}, idempotency_key="k"))
    after = log.machine.state_digest()
    log.machine.abandon()
    reopened = StateMachine(path, limits)
    assert (reopened.state_digest(), reopened.position) == before
    assert reopened.problems() == []
    log.replay(reopened)
    assert reopened.state_digest() == after
    reopened.close()


def test_checkpoint_position_excludes_later_commands(tmp_path: Path) -> None:
    path = tmp_path / "store.db"
    log = busy_log(StateMachine(str(path)), 5)
    checkpoint, position = log.machine.checkpointer(), log.machine.position
    later = log.machine.checkpointer
    log.open(2)
    second = later()
    log.open(3)
    assert second() == log.entries[-2].position
    assert checkpoint() == log.entries[-2].position  # The durable position never decreases.
    assert position.index < position_in_file(path, tmp_path) < log.machine.position.index
    log.machine.close()


@pytest.mark.slow
def test_checkpoint_reports_an_older_position_while_a_reader_lags(tmp_path: Path) -> None:
    path = tmp_path / "store.db"
    log = busy_log(StateMachine(str(path)), 5)
    first = log.machine.checkpointer()()
    session = log.open(2)
    log.machine.flush()
    reader = sqlite3.connect(path, isolation_level=None)
    reader.execute("BEGIN")
    reader.execute("SELECT * FROM state").fetchall()
    log.send(session, 1, calls.receive({"A": 5}))
    assert log.machine.checkpointer()() == first
    assert position_in_file(path, tmp_path, log=True) == log.machine.position.index
    reader.close()
    assert log.machine.checkpointer()() == log.machine.position
    assert position_in_file(path, tmp_path) == log.machine.position.index
    log.machine.close()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_checkpoint_position_is_never_ahead_of_the_file(tmp_path: Path, seed: int) -> None:
    path = tmp_path / "store.db"
    random = Random(seed)
    log = Log(StateMachine(str(path)))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    readers: list[sqlite3.Connection] = []
    waiting: list[Callable[[], Position]] = []
    indexes = [0, 0]
    for number in range(2, 80):
        log.send(session, number, calls.receive({"A": number}), lowest=number)
        step = random.randrange(6)
        if step == 0:
            waiting.append(log.machine.checkpointer())
        elif step == 1:
            log.machine.flush()
        elif step == 2:
            readers.append(sqlite3.connect(path, isolation_level=None))
            readers[-1].execute("BEGIN")
            readers[-1].execute("SELECT * FROM state").fetchall()
        elif step == 3 and readers:
            readers.pop(random.randrange(len(readers))).close()
        elif step == 4 and waiting:
            indexes.append(waiting.pop(random.randrange(len(waiting)))().index)
            assert indexes[-1] >= indexes[-2]
            assert position_in_file(path, tmp_path, log=True) >= indexes[-1]
            # After a partial checkpoint, the file is valid only together with its log.
            if indexes[-1] > indexes[-2]:
                assert position_in_file(path, tmp_path) >= indexes[-1]
    assert indexes[-1] > 0
    for reader in readers:
        reader.close()
    log.machine.close()


def test_in_memory_checkpoint_returns_the_applied_position() -> None:
    log = busy_log(StateMachine(), 5)
    assert log.machine.checkpointer()() == log.machine.position


def test_store_stays_unusable_after_a_failed_sync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = busy_log(StateMachine(str(tmp_path / "store.db")), 5)
    one, two = log.machine.checkpointer(), log.machine.checkpointer()

    def fail(descriptor: int) -> None:
        raise OSError(5, "Input/output error")

    with monkeypatch.context() as patched:
        patched.setattr("distinv.inventory.database.file.os.fsync", fail)
        with pytest.raises(StorageError, match="cannot be synced"):
            one()
    with pytest.raises(StorageError, match="earlier sync failure"):
        two()
    with pytest.raises(StorageError, match="cannot be synced"):
        # Another task may notice the failure first, so it must also get the original cause.
        log.open(2)
    log.machine.close()


def test_first_failure_is_raised_by_all_later_calls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A checkpoint fails in its thread just before the same cause makes a flush fail."""
    log = busy_log(StateMachine(str(tmp_path / "store.db")), 5)
    checkpoint = log.machine.checkpointer()

    def fail(*arguments: object) -> None:
        with pytest.raises(StorageError, match="cannot be synced"):
            checkpoint()
        raise sqlite3.OperationalError("disk I/O error")

    def full(descriptor: int) -> None:
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr("distinv.inventory.database.file.os.fsync", full)
        patched.setattr(StateMachine, "_write", fail)
        log.open(2)
        with pytest.raises(StorageError, match="disk I/O error"):
            log.machine.flush()
    for _ in range(3):
        with pytest.raises(StorageError, match="No space left") as failure:
            log.machine.flush()
        assert len(failure.traceback) < 6, "the traceback must not grow with each call"
    log.machine.close()


def test_worker_functions_raise_after_the_store_is_closed(tmp_path: Path) -> None:
    log = busy_log(StateMachine(str(tmp_path / "store.db")), 5)
    checkpoint, digest = log.machine.checkpointer(), log.machine.digest_reader()
    log.machine.close()
    for call in (checkpoint, digest):
        with pytest.raises(StorageError, match="closed"):
            call()


@pytest.mark.slow
def test_file_lock_is_released_when_the_last_thread_finishes(tmp_path: Path) -> None:
    path = str(tmp_path / "store.db")
    log = busy_log(StateMachine(path), 5)
    file = log.machine._connection.file
    assert file is not None
    with file.in_use():
        log.machine.close()
        with pytest.raises(StorageError, match="in use"):
            StateMachine(path)
    StateMachine(path).close()


@pytest.mark.slow
def test_store_serializes_calls_from_several_threads() -> None:
    with InventoryStore() as store:
        store.put_item("A")
        threads = [
            Thread(target=lambda: [store.receive({"A": 1}) for _ in range(20)]) for _ in range(4)
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert store.level("A").on_hand == 80
        assert store.machine.problems() == []


def test_private_copy_can_be_collected_in_another_thread(tmp_path: Path) -> None:
    machine = StateMachine(str(tmp_path / "copy"), is_private=True)
    machine.close()
    with ThreadPoolExecutor(1) as thread:
        thread.submit(machine.abandon).result()  # The garbage collector closes it again.
    with closing(StateMachine(str(tmp_path / "copy"))) as reopened:
        assert reopened.seq == 0
