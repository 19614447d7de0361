"""A snapshot is checked by its checksums, and the receiver's own disk cannot make it damaged."""

import errno
import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from itertools import count, repeat
from pathlib import Path
from typing import Any

import pytest

from distinv.errors import StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database import snapshot
from distinv.inventory.database.contents import read_state, write_state
from distinv.inventory.database.scrub import drop_checksums
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify
from distinv.runtime.snapshots import STORE_FILE
from distinv.wire.versions import NEWEST_PROTOCOL
from fuzz.fuzzer.targets.snapshots import forged, head_of, opened, sample_store

MALFORMED = "database disk image is malformed"


def verify_received(data: bytes, directory: Path) -> None:
    incoming = directory / "incoming.sqlite3"
    incoming.write_bytes(data)
    snapshot.verify_snapshot(incoming, head_of(data))


def changed(data: bytes, statement: str) -> bytes:
    with closing(opened(data)) as database:
        assert database.execute(statement).rowcount > 0
        return database.serialize()


def contradicting_its_history(protocol: int) -> bytes:
    """Return a store with valid checksums, in which only a replay finds a difference."""
    statement = "UPDATE levels SET chain = chain + 1"
    return forged(sample_store(protocol), lambda database: database.execute(statement) and None)


@pytest.mark.slow
def test_snapshot_with_checksums_is_not_replayed(tmp_path: Path) -> None:
    data = contradicting_its_history(NEWEST_PROTOCOL)
    verify_received(data, tmp_path)
    with closing(StateMachine.from_snapshot(data, head_of(data))) as machine:
        assert "replaying the ledger" in machine.problems()[0]


@pytest.mark.slow
def test_verify_backup_and_restore_replay_a_store_with_checksums(tmp_path: Path) -> None:
    store = tmp_path / "server" / STORE_FILE
    store.parent.mkdir()
    store.write_bytes(contradicting_its_history(NEWEST_PROTOCOL))
    assert "replaying the ledger" in verify(store).problems[0]
    with pytest.raises(StorageError, match="replaying the ledger"):
        back_up(store.parent, tmp_path / "backup")
    with pytest.raises(StorageError, match="replaying the ledger"):
        restore(store, tmp_path / "restored", cluster_name="shop")


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [1, 2, 3])
def test_snapshot_without_checksums_is_replayed(tmp_path: Path, protocol: int) -> None:
    with pytest.raises(StoreDamaged, match="replaying the ledger"):
        verify_received(contradicting_its_history(protocol), tmp_path)


@pytest.mark.slow
def test_snapshot_that_is_still_getting_checksums_is_replayed(tmp_path: Path) -> None:
    with closing(opened(contradicting_its_history(NEWEST_PROTOCOL))) as database:
        drop_checksums(database)
        write_state(database, read_state(database))
        data = database.serialize()
    with pytest.raises(StoreDamaged, match="replaying the ledger"):
        verify_received(data, tmp_path)


@pytest.mark.slow
def test_snapshot_with_a_changed_or_missing_row_in_any_table_is_damaged(tmp_path: Path) -> None:
    data = sample_store(NEWEST_PROTOCOL)
    with closing(opened(data)) as database:
        names = [table.name for table in database.tables() if table.last_key()]
    assert {"levels", "ledger", "reservations", "expiries"} <= set(names)
    for name in names:
        for statement in (f"UPDATE {name} SET checksum = checksum + 1", f"DELETE FROM {name}"):
            with pytest.raises(StoreDamaged, match=name):
                verify_received(changed(data, statement), tmp_path)


def test_snapshot_with_a_deeply_nested_session_is_damaged(tmp_path: Path) -> None:
    """Regression: the check raised RecursionError."""
    data = sample_store(NEWEST_PROTOCOL)
    with closing(opened(data)) as database:
        (session,) = database.execute("SELECT body FROM sessions").fetchone()
    body = bytes([session[0] + 1]) + session[1:] + b"\x91" * 100_000
    update = "UPDATE sessions SET body = ?"
    data = forged(data, lambda database: database.execute(update, (body,)) and None)
    with pytest.raises(StoreDamaged, match="cannot be read"):
        verify_received(data, tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "change"),
    [
        ("distinv_incoming", "body = 7"),
        ("distinv_incoming", "body = x'c1' WHERE state > 1"),
        ("distinv_incoming", "state = 9"),
        ("distinv_incoming", "reference = reference || 'x'"),
        ("distinv_reorder_rules", "body = 7"),
        ("distinv_reorder_rules", "body = x'c1'"),
        ("distinv_reorder_rules", "location = location || 'x'"),
    ],
)
def test_snapshot_with_invalid_incoming_goods_or_reorder_rules_is_damaged(
    tmp_path: Path, table: str, change: str
) -> None:
    def forge(database: sqlite3.Connection) -> None:
        assert database.execute(f"UPDATE {table} SET {change}").rowcount > 0

    with pytest.raises(StoreDamaged):
        verify_received(forged(sample_store(NEWEST_PROTOCOL), forge), tmp_path)


# --- the receiver's disk ------------------------------------------------------------------------


def fail_checks(monkeypatch: pytest.MonkeyPatch, errors: Iterator[Exception]) -> None:
    """Make SQLite raise the next of these errors in each check of a file."""
    check_copy = snapshot.check_copy

    def failing(*arguments: Any) -> None:
        for error in errors:
            raise error
        check_copy(*arguments)

    monkeypatch.setattr(snapshot, "check_copy", failing)


def assert_unreadable_but_not_damaged(directory: Path) -> None:
    with pytest.raises(StorageError, match="cannot be read") as raised:
        verify_received(sample_store(NEWEST_PROTOCOL), directory)
    assert not isinstance(raised.value, StoreDamaged)


def test_snapshot_passes_after_one_read_error_that_looks_like_corruption(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    errors = iter([sqlite3.DatabaseError(MALFORMED)])
    fail_checks(monkeypatch, errors)
    verify_received(sample_store(NEWEST_PROTOCOL), tmp_path)
    assert not list(errors)


def test_sqlite_io_error_is_not_damage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    error = sqlite3.OperationalError("disk I/O error")
    error.sqlite_errorcode = sqlite3.SQLITE_IOERR_READ
    fail_checks(monkeypatch, repeat(error))
    assert_unreadable_but_not_damaged(tmp_path)


def test_corruption_that_moves_between_checks_is_not_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail_checks(monkeypatch, (StoreDamaged(f"unable to get page {page}") for page in count()))
    assert_unreadable_but_not_damaged(tmp_path)


def test_sector_that_fails_after_the_hash_check_is_not_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unreadable(*_: Any) -> bytes:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    def errors() -> Iterator[Exception]:
        monkeypatch.setattr(os, "pread", unreadable)
        yield from repeat(sqlite3.DatabaseError(MALFORMED))

    fail_checks(monkeypatch, errors())
    assert_unreadable_but_not_damaged(tmp_path)
