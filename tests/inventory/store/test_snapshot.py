"""Snapshots are made without blocking commands, verified on receipt and installed atomically."""

import os
import shutil
import sqlite3
import stat
from hashlib import blake2b
from itertools import combinations
from pathlib import Path
from threading import Thread
from typing import Any

import msgspec
import pytest
from support.inventory.inventory_kit import BALLOT, VOTERS, Log, outcome

from distinv._util.disk import durable
from distinv.api import calls
from distinv.entry import NO_BALLOT, NO_HASH, Position, SnapshotHead, VoterSet
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database import snapshot as inventory_snapshot
from distinv.inventory.database.snapshot import Snapshot, install_snapshot, verify_snapshot
from distinv.inventory.protocol.outcomes import Accepted
from distinv.wire.versions import SCHEMA_VERSION

SKUS = [f"sku-{number:03}" for number in range(200)]
KEYED = calls.receive({"sku-000": 7}, idempotency_key="k")


def verify_and_install(incoming: Path, store: Path, head: SnapshotHead) -> None:
    """Verify and install a received snapshot, as a server does."""
    verify_snapshot(incoming, head)
    install_snapshot(incoming, store)


def shop(path: str = ":memory:") -> tuple[Log, int]:
    """Return a log with stock, keys and a closed session, and the id of an open session."""
    log = Log(StateMachine(path))
    log.set_voters()
    closed, session = log.open(1), log.open(2)
    log.send(closed, 1, calls.execute([calls.put_item(sku) for sku in SKUS]))
    log.close(closed)
    log.send(session, 1, calls.receive(dict.fromkeys(SKUS, 100), reference="PO-1"))
    log.send(session, 2, KEYED)
    log.send(session, 3, calls.ship({"sku-001": 101}))
    return log, session


def snapshot_of(log: Log, directory: Path) -> Snapshot:
    return log.machine.snapshot_writer(directory / "snapshot.sqlite3")()


def everything(snapshot: Snapshot) -> bytes:
    """Read the whole snapshot in chunks, as a transfer does."""
    chunks = []
    for offset in range(0, snapshot.size_bytes, 5_000):
        chunks.append(snapshot.read(offset, 5_000))
    assert snapshot.read(snapshot.size_bytes, 5_000) == b""
    return b"".join(chunks)


def replayed(log: Log, index: int) -> StateMachine:
    """Return a new machine that has applied the log up to `index`."""
    machine = StateMachine()
    log.replay(machine, index)
    return machine


def install(directory: Path, data: bytes, head: SnapshotHead) -> StateMachine:
    """Install a snapshot in another server's `directory`, and open the store."""
    directory.mkdir(exist_ok=True)
    incoming = directory / "incoming.sqlite3"
    incoming.write_bytes(data)
    store = directory / "store.db"
    verify_and_install(incoming, store, head)
    assert sorted(path.name for path in directory.iterdir()) == ["store.db", "store.db.lock"]
    return StateMachine(str(store))


# --- contents -----------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("store", [":memory:", "file"])
@pytest.mark.parametrize("receiver", [":memory:", "file"])
def test_snapshot_contains_the_whole_state_at_its_position(
    tmp_path: Path, store: str, receiver: str
) -> None:
    log, session = shop(str(tmp_path / "store.db") if store == "file" else store)
    snapshot = snapshot_of(log, tmp_path)
    log.send(session, 4, calls.ship({"sku-002": 5}))
    head, data = snapshot.head, everything(snapshot)
    assert head == SnapshotHead(
        log.entries[-2].position,
        log.now_us,
        1,
        BALLOT,
        VOTERS,
        len(data),
        blake2b(data, digest_size=16).digest(),
    )
    if receiver == "file":
        machine = install(tmp_path / "other", data, head)
    else:
        machine = StateMachine.from_snapshot(data, head)
    assert machine.position == head.position
    assert machine.voters == (1, BALLOT, VOTERS)
    assert machine.state_digest() == replayed(log, head.position.index).state_digest()
    assert machine.problems() == []
    assert log.replay(machine)
    assert machine.state_digest() == log.machine.state_digest()
    assert machine.digest() == log.machine.digest()
    assert machine.problems() == []
    snapshot.close()
    machine.close()
    log.machine.close()


@pytest.mark.slow
def test_retry_after_snapshot_install_gets_the_recorded_result(tmp_path: Path) -> None:
    log, session = shop(str(tmp_path / "store.db"))
    recorded = [log.machine.result(session, number) for number in (1, 2, 3)]
    closed = log.machine.session_of_nonce(1)
    snapshot = snapshot_of(log, tmp_path)
    log.machine.close()
    log.machine = install(tmp_path / "other", everything(snapshot), snapshot.head)
    seq = log.machine.seq
    for number, result in enumerate(recorded, 1):
        again = log.send(session, number, calls.receive({"sku-000": 1}))
        assert (again.kind, again.result) == ("result", result)
    assert log.send(session, 5, KEYED).kind == "gap"
    assert log.open(2) == session
    assert closed is None
    assert log.machine.session_count == 2
    assert log.machine.seq == seq
    used = outcome(log.send(session, 4, KEYED))
    assert isinstance(used, Accepted)
    assert (used.replayed, used.seq) == (True, 3)
    assert log.machine.problems() == []
    log.machine.close()


@pytest.mark.slow
def test_in_memory_snapshot_works_without_sqlite_serialize(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The SQLite build on RHEL 8 cannot serialize."""
    monkeypatch.setattr(inventory_snapshot, "_CAN_SERIALIZE", False)
    log, _ = shop()
    snapshot = snapshot_of(log, tmp_path)
    machine = StateMachine.from_snapshot(everything(snapshot), snapshot.head)
    assert machine.state_digest() == log.machine.state_digest()


@pytest.mark.slow
def test_commands_continue_while_a_snapshot_is_written(tmp_path: Path) -> None:
    log, session = shop(str(tmp_path / "store.db"))
    made: list[Snapshot] = []

    def make() -> None:
        made.extend(writer() for writer in writers)

    names = [tmp_path / f"snapshot-{number}.sqlite3" for number in range(5)]
    writers = [log.machine.snapshot_writer(name) for name in names]
    at_least = log.machine.position.index
    thread = Thread(target=make)
    thread.start()
    for number in range(4, 300):
        log.send(session, number, calls.receive({"sku-003": 1}), lowest=number)
        if number % 3 == 0:
            log.machine.flush()
    thread.join()
    assert len(made) == 5
    for number, snapshot in enumerate(made):
        index = snapshot.head.position.index
        assert at_least <= index <= log.machine.position.index
        machine = install(tmp_path / f"other-{number}", everything(snapshot), snapshot.head)
        assert machine.state_digest() == replayed(log, index).state_digest()
        log.replay(machine)
        assert machine.state_digest() == log.machine.state_digest()
        assert machine.problems() == []
        machine.close()
    log.machine.close()


@pytest.mark.slow
def test_snapshot_ignores_commits_between_copy_steps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log, session = shop(str(tmp_path / "store.db"))
    writer = log.machine.snapshot_writer(tmp_path / "snapshot.sqlite3")
    index, pauses = log.machine.position.index, 0

    def commit(*progress: int) -> None:
        nonlocal pauses
        pauses += 1
        assert pauses < 1_000, "the copy restarts after every commit"
        log.send(session, 3 + pauses, calls.receive({"sku-003": 1}), lowest=pauses)
        log.machine.flush()

    monkeypatch.setattr(inventory_snapshot, "_STEP_PAGES", 1)
    monkeypatch.setattr(inventory_snapshot, "_pause", commit)
    snapshot = writer()
    assert snapshot.head.position.index == index
    assert pauses == snapshot.size_bytes // 4_096 > 10
    machine = install(tmp_path / "other", everything(snapshot), snapshot.head)
    log.replay(machine)
    assert machine.state_digest() == log.machine.state_digest()
    machine.close()
    log.machine.close()


def test_snapshot_may_include_commands_flushed_after_it_was_requested(tmp_path: Path) -> None:
    log, session = shop(str(tmp_path / "store.db"))
    writer = log.machine.snapshot_writer(tmp_path / "snapshot.sqlite3")
    log.send(session, 4, calls.ship({"sku-002": 5}))
    log.machine.flush()
    log.send(session, 5, calls.ship({"sku-002": 5}))
    assert writer().head.position == log.entries[-2].position
    log.machine.close()


def test_snapshot_requires_known_voters(tmp_path: Path) -> None:
    for path in (":memory:", str(tmp_path / "store.db")):
        log = Log(StateMachine(path))
        log.open()
        with pytest.raises(StorageError, match="does not know the voters"):
            snapshot_of(log, tmp_path)
        log.set_voters()
        assert snapshot_of(log, tmp_path).head.voters == VOTERS
        log.machine.close()


def test_snapshot_file_appears_only_when_complete(tmp_path: Path) -> None:
    log, _ = shop(str(tmp_path / "store.db"))
    (tmp_path / "snapshot.sqlite3.part").write_bytes(b"of a run that was stopped" * 999)
    snapshot = snapshot_of(log, tmp_path)
    assert not (tmp_path / "snapshot.sqlite3.part").exists()
    (tmp_path / "snapshot.sqlite3").unlink()
    assert len(everything(snapshot)) == snapshot.size_bytes
    snapshot.close()
    snapshot.close()
    with pytest.raises(StorageError):
        snapshot.read(0, 1)
    with pytest.raises(StorageError, match="cannot be written"):
        snapshot_of(log, tmp_path / "missing")
    (tmp_path / "snapshot.sqlite3").mkdir()
    with pytest.raises(StorageError, match="cannot be written"):
        snapshot_of(log, tmp_path)
    assert not (tmp_path / "snapshot.sqlite3.part").exists()
    log.open(9)
    late = log.machine.snapshot_writer(tmp_path / "late.sqlite3")
    log.machine.close()
    with pytest.raises(StorageError, match="closed"):
        late()


# --- verification -------------------------------------------------------------------------------


class Target:
    """A receiving server whose existing store must stay unchanged."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.incoming = directory / "incoming.sqlite3"
        self.store = directory / "store.db"
        log, session = shop(str(self.store))
        log.send(session, 4, calls.receive({"sku-009": 9}))
        self.digest = log.machine.state_digest()
        log.machine.close()
        self._bytes = self.store.read_bytes()

    def assert_rejected(self, data: bytes, head: SnapshotHead, why: str = "snapshot") -> None:
        self.incoming.write_bytes(data)
        with pytest.raises(StorageError, match=why):
            verify_and_install(self.incoming, self.store, head)
        assert self.incoming.exists()
        assert self.store.read_bytes() == self._bytes
        with pytest.raises(StorageError, match=why):
            StateMachine.from_snapshot(data, head)

    def check(self) -> None:
        machine = StateMachine(str(self.store))
        assert machine.state_digest() == self.digest
        machine.close()


@pytest.fixture
def target(tmp_path: Path) -> Target:
    return Target(tmp_path / "target")


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> tuple[bytes, SnapshotHead]:
    folder = tmp_path_factory.mktemp("sender")
    log, _ = shop(str(folder / "store.db"))
    snapshot = snapshot_of(log, folder)
    log.machine.close()
    return everything(snapshot), snapshot.head


def flipped(data: bytes, offset: int) -> bytes:
    return data[:offset] + bytes([data[offset] ^ 0x10]) + data[offset + 1 :]


def restated(data: bytes, head: SnapshotHead) -> SnapshotHead:
    """Return a header that matches the bytes, as a sender with a damaged store would."""
    digest = blake2b(data, digest_size=16).digest()
    return msgspec.structs.replace(head, size_bytes=len(data), digest=digest)


@pytest.mark.slow
def test_snapshot_damaged_in_transit_is_rejected(
    target: Target, made: tuple[bytes, SnapshotHead]
) -> None:
    data, head = made
    for offset in range(0, len(data), len(data) // 40):
        target.assert_rejected(flipped(data, offset), head, "hash does not match")
    for size in (0, 1, 100, 4_096, len(data) // 2, len(data) - 1):
        target.assert_rejected(data[:size], head, "bytes, not")
    target.assert_rejected(data + b"\0", head, "bytes, not")
    target.check()


@pytest.mark.slow
@pytest.mark.parametrize(
    "change",
    [
        {"position": Position(6, BALLOT, NO_HASH)},
        {"position": Position(99, BALLOT, NO_HASH)},
        {"time_us": 1},
        {"voters_index": 2},
        {"voters_ballot": NO_BALLOT},
        {"voters": VoterSet("shop", 6, VOTERS.voters)},
        {"digest": bytes(16)},
        {"size_bytes": 0},
    ],
)
def test_snapshot_with_a_mismatched_header_is_rejected(
    target: Target, made: tuple[bytes, SnapshotHead], change: dict[str, Any]
) -> None:
    data, head = made
    target.assert_rejected(data, msgspec.structs.replace(head, **change))
    target.check()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "why"),
    [
        ("UPDATE levels SET on_hand = on_hand + 1 WHERE sku = 'sku-005'", "state digest"),
        ("DELETE FROM levels WHERE sku = 'sku-005'", "state digest"),
        ("UPDATE levels SET on_hand = 'many' WHERE sku = 'sku-005'", "state digest"),
        ("UPDATE items SET name = CAST(x'ff' AS TEXT)", "damaged|state digest"),
        ("UPDATE sessions SET body = x'c1'", "state digest"),
        ("DELETE FROM keys", "state digest"),
        ("INSERT INTO ledger VALUES (99, 1, '', x'90')", "ledger contains seq 99"),
        ("DELETE FROM state", "does not know the voters"),
        ("UPDATE state SET body = x'c1'", "damaged"),
        ("UPDATE state SET body = 'text'", "damaged"),
        ("UPDATE state SET body = 5", "damaged"),
        ("DROP TABLE ledger_references", "tables"),
        ("CREATE TABLE opening (x)", "tables"),
        ("CREATE TRIGGER t AFTER INSERT ON ledger BEGIN DELETE FROM keys; END", "DROP TRIGGER"),
        ("PRAGMA application_id = 1", "not an inventory store"),
        (
            f"PRAGMA user_version = {SCHEMA_VERSION + 1}",
            f"later release.*schema {SCHEMA_VERSION + 1}.*up to {SCHEMA_VERSION}.*upgrade",
        ),
    ],
)
def test_snapshot_of_a_damaged_store_is_rejected(
    tmp_path: Path, target: Target, made: tuple[bytes, SnapshotHead], statement: str, why: str
) -> None:
    path = tmp_path / "damaged.sqlite3"
    path.write_bytes(made[0])
    database = sqlite3.connect(path)
    with database:
        database.execute(statement)
    database.close()
    data = path.read_bytes()
    target.assert_rejected(data, restated(data, made[1]), why)
    target.check()


@pytest.mark.slow
def test_snapshot_with_a_wrong_key_count_is_rejected(
    tmp_path: Path, target: Target, made: tuple[bytes, SnapshotHead]
) -> None:
    path = tmp_path / "damaged.sqlite3"
    path.write_bytes(made[0])
    database = sqlite3.connect(path)
    (body,) = database.execute("SELECT body FROM state").fetchone()
    row = msgspec.msgpack.decode(body)
    row[5] += 1
    with database:
        database.execute("UPDATE state SET body = ?", (msgspec.msgpack.encode(row),))
    database.close()
    data = path.read_bytes()
    target.assert_rejected(data, restated(data, made[1]), "has 1 keys, but its state row says 2")


@pytest.mark.slow
def test_bit_flips_at_the_sender_never_change_the_stock(
    made: tuple[bytes, SnapshotHead],
) -> None:
    data, head = made
    whole = StateMachine.from_snapshot(data, head)
    expected = whole.digest().value
    rejected = 0
    for number, offset in enumerate(range(0, len(data), 499)):
        if number % 8 and not any(data[offset - 64 : offset + 64]):
            continue  # A sample is enough for the unused space in the pages.
        damaged = flipped(data, offset)
        try:
            machine = StateMachine.from_snapshot(damaged, restated(damaged, head))
        except StorageError:
            rejected += 1
        else:
            assert machine.digest().value == expected
    assert rejected > 20


@pytest.mark.slow
def test_snapshot_that_is_not_a_database_is_rejected(
    target: Target, made: tuple[bytes, SnapshotHead]
) -> None:
    for data in (b"", b"SQLite format 3\0", b"This is no database. " * 500, bytes(8_192)):
        target.assert_rejected(data, restated(data, made[1]))
    target.incoming.unlink()
    with pytest.raises(StorageError, match="cannot be read"):
        verify_and_install(target.incoming, target.store, made[1])
    target.check()


# --- installing ---------------------------------------------------------------------------------


@pytest.mark.slow
def test_snapshot_is_not_installed_over_a_store_in_use(
    tmp_path: Path, target: Target, made: tuple[bytes, SnapshotHead]
) -> None:
    target.incoming.write_bytes(made[0])
    machine = StateMachine(str(target.store))
    with pytest.raises(StorageError, match="in use"):
        verify_and_install(target.incoming, target.store, made[1])
    opened = machine._connection.file
    assert opened is not None
    with opened.in_use():  # A worker thread outlives the store.
        machine.close()
        with pytest.raises(StorageError, match="in use"):
            verify_and_install(target.incoming, target.store, made[1])
    target.check()
    verify_and_install(target.incoming, target.store, made[1])
    machine = StateMachine(str(target.store))
    assert machine.position == made[1].position
    machine.close()


class Disk:
    """Records changes to a directory, to enumerate the states that a crash can leave.

    A rename or unlink is durable only after the next directory sync. Until then, any subset of the
    changes may survive, regardless of their order.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.steps: list[tuple[str, ...]] = []
        replace, unlink, sync = os.replace, Path.unlink, durable.sync_descriptor

        def record_replace(source: Path, target: str | Path) -> None:
            replace(source, target)
            self.steps.append(("replace", Path(source).name, Path(target).name))

        def record_unlink(path: Path, missing_ok: bool = False) -> None:
            unlink(path, missing_ok=missing_ok)
            self.steps.append(("unlink", path.name))

        def record_sync(descriptor: int) -> None:
            sync(descriptor)
            if stat.S_ISDIR(os.fstat(descriptor).st_mode):
                self.steps.append(("sync",))

        monkeypatch.setattr(os, "replace", record_replace)
        monkeypatch.setattr(Path, "unlink", record_unlink)
        monkeypatch.setattr(durable, "sync_descriptor", record_sync)

    def crashes(self) -> list[list[tuple[str, ...]]]:
        """Return every subset of the steps that could survive a crash."""
        found: list[list[tuple[str, ...]]] = [[]]
        safe: list[tuple[str, ...]] = []
        open_: list[tuple[str, ...]] = []
        for step in self.steps:
            if step == ("sync",):
                safe, open_ = safe + open_, []
                continue
            open_.append(step)
            for count in range(1, len(open_) + 1):
                found.extend(safe + list(some) for some in combinations(open_, count))
        return [left for number, left in enumerate(found) if left not in found[:number]]


@pytest.mark.slow
def test_crash_during_install_leaves_the_old_or_the_new_store(
    tmp_path: Path, made: tuple[bytes, SnapshotHead]
) -> None:
    log, session = shop(str(tmp_path / "old.db"))
    log.machine.checkpointer()()
    log.send(session, 4, calls.receive(dict.fromkeys(SKUS, 1)))
    log.machine.flush()
    before = tmp_path / "before"
    before.mkdir()
    # The old server was killed before it checkpointed its write-ahead log.
    for beside in ("", "-wal", "-shm"):
        shutil.copy(tmp_path / f"old.db{beside}", before / f"store.db{beside}")
    (before / "incoming.sqlite3").write_bytes(made[0])
    old = log.machine.state_digest()
    new = replayed(log, made[1].position.index).state_digest()
    assert old != new
    log.machine.close()

    rehearsal = tmp_path / "rehearsal"
    shutil.copytree(before, rehearsal)
    with pytest.MonkeyPatch.context() as monkeypatch:
        disk = Disk(monkeypatch)
        verify_and_install(rehearsal / "incoming.sqlite3", rehearsal / "store.db", made[1])
    crashes = disk.crashes()
    ends = []
    for number, left in enumerate(crashes):
        directory = tmp_path / f"crash-{number}"
        shutil.copytree(before, directory)
        for name, *paths in left:
            if name == "replace":
                os.replace(directory / paths[0], directory / paths[1])
            else:
                (directory / paths[0]).unlink(missing_ok=True)
        machine = StateMachine(str(directory / "store.db"))
        ends.append(machine.state_digest())
        assert machine.problems() == []
        assert machine.position.index in (made[1].position.index, log.machine.position.index)
        machine.close()
        assert not (directory / "store.db-install").exists()
    assert ends == [old] + [new] * (len(crashes) - 1)
    # No change (1), the first rename (1), subsets of three unlinks (7), and the final rename (1).
    assert len(crashes) == 10


@pytest.mark.slow
@pytest.mark.parametrize("failing_call", range(1, 9))
def test_install_interrupted_by_a_disk_error_completes_on_open(
    target: Target,
    made: tuple[bytes, SnapshotHead],
    failing_call: int,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    target.incoming.write_bytes(made[0])
    calls_made = 0
    replace, sync = os.replace, os.fsync

    def may_fail() -> None:
        nonlocal calls_made
        calls_made += 1
        if calls_made == failing_call:
            raise OSError(5, "Input/output error")

    def failing_replace(source: Path, to: str | Path) -> None:
        may_fail()
        replace(source, to)

    def failing_sync(descriptor: int) -> None:
        may_fail()
        sync(descriptor)

    with monkeypatch.context() as patched:
        patched.setattr(os, "replace", failing_replace)
        patched.setattr(os, "fsync", failing_sync)
        if failing_call <= 6:
            with pytest.raises(StorageError, match="cannot be installed"):
                verify_and_install(target.incoming, target.store, made[1])
        else:
            verify_and_install(target.incoming, target.store, made[1])
    began = not target.incoming.exists()
    assert began == (failing_call > 2)
    machine = StateMachine(str(target.store))
    if began:
        assert machine.position == made[1].position
    else:
        assert machine.state_digest() == target.digest
    assert machine.problems() == []
    machine.close()


@pytest.mark.slow
def test_snapshot_installs_from_another_directory_into_an_empty_one(
    tmp_path: Path, made: tuple[bytes, SnapshotHead]
) -> None:
    (tmp_path / "in").mkdir()
    (tmp_path / "at").mkdir()
    incoming = tmp_path / "in" / "incoming.sqlite3"
    incoming.write_bytes(made[0])
    verify_and_install(incoming, tmp_path / "at" / "store.db", made[1])
    machine = StateMachine(str(tmp_path / "at" / "store.db"))
    assert (machine.position, machine.problems()) == (made[1].position, [])
    assert not incoming.exists()
    machine.close()
