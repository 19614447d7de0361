"""A backup of an open store is complete. A copy of its file was an empty store."""

import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from distinv import InventoryStore
from distinv.cli.main import main
from distinv.errors import ConfigError, StorageError, StoreDamaged
from distinv.inventory.database import copying, snapshot
from distinv.inventory.database.file_checksum import verify_checksum
from distinv.runtime.maintenance.restore import restore


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "stock.db"


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    return tmp_path / "backup"


@pytest.fixture
def store(path: Path) -> Iterator[InventoryStore]:
    with InventoryStore(path) as store:
        store.put_item("MUG")
        store.receive({"MUG": 10})
        yield store


def units_in(backup: Path) -> int:
    assert verify_checksum(backup)
    with InventoryStore(backup) as store:
        return store.available("MUG")


@pytest.mark.slow
@pytest.mark.parametrize("in_memory", [False, True])
def test_backup_has_every_command_and_can_be_restored(
    in_memory: bool, path: Path, backup: Path, tmp_path: Path
) -> None:
    with InventoryStore(":memory:" if in_memory else path) as store:
        assert store.backup(tmp_path / "empty").seq == 0
        store.put_item("MUG")
        store.receive({"MUG": 10})
        digest = store.backup(backup)
        assert digest == store.digest()
        store.ship({"MUG": 1})
    assert restore(backup, tmp_path / "node", cluster_name="shop").digest == digest.value
    assert units_in(backup) == 10


def test_backup_lets_other_threads_sell(
    store: InventoryStore, backup: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def copy_and_sell(source: Path, target: Path) -> None:
        snapshot.copy_store(source, target)
        pool.submit(store.ship, {"MUG": 1}).result(timeout=60)

    monkeypatch.setattr(copying, "copy_store", copy_and_sell)
    with ThreadPoolExecutor(1) as pool:
        store.backup(backup)
    assert (units_in(backup), store.available("MUG")) == (10, 9)


def test_backup_never_overwrites_a_file(store: InventoryStore, path: Path) -> None:
    with pytest.raises(ConfigError, match="already exists"):
        store.backup(path)
    assert store.ship({"MUG": 1}).levels[0].on_hand == 9


def test_backup_of_a_damaged_store_fails(store: InventoryStore, path: Path, backup: Path) -> None:
    with closing(sqlite3.connect(path)) as database, database:
        database.execute("UPDATE levels SET on_hand = 99")
    with pytest.raises(StoreDamaged, match=r"stock\.db is damaged and cannot be backed up"):
        store.backup(backup)
    assert not backup.exists()


def test_backup_names_the_store_if_the_disk_cannot_read_it(
    store: InventoryStore, path: Path, backup: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unreadable(*arguments: object) -> None:
        error = sqlite3.OperationalError("disk I/O error")
        error.sqlite_errorcode = 8458  # SQLite returns this code if a read fails with EIO.
        raise error

    monkeypatch.setattr(snapshot, "read_store", unreadable)
    with pytest.raises(StorageError, match=f"^{path} cannot be read.*distinv salvage"):
        store.backup(backup)


def test_backup_fails_without_the_write_ahead_log(
    store: InventoryStore, path: Path, backup: Path
) -> None:
    Path(f"{path}-wal").unlink()
    with pytest.raises(StorageError, match="-wal was removed"):
        store.backup(backup)
    assert not backup.exists()


def test_backup_of_a_closed_store_fails(store: InventoryStore, backup: Path) -> None:
    store.close()
    with pytest.raises(StorageError, match="is closed"):
        store.backup(backup)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["stock.db", "link"])
def test_backup_command_copies_a_store_that_another_process_has_open(
    name: str, store: InventoryStore, path: Path, backup: Path
) -> None:
    path.with_name("link").symlink_to(path)
    command = [sys.executable, "-m", "distinv", "backup", backup, "--store", path.with_name(name)]
    assert subprocess.check_output(command, text=True).startswith("backed up the store up to seq 2")
    store.ship({"MUG": 1})
    assert units_in(backup) == 10


@pytest.mark.slow
def test_backup_command_names_an_unsuitable_source(
    store: InventoryStore, path: Path, backup: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    of_server = restore(path, path.with_name("node"), cluster_name="shop").path
    text = path.with_name("notes.txt")
    text.write_text("no database" * 100)
    for source, problem in [
        (of_server, "belongs to a server"),
        (of_server.parent, "is a directory"),
        (path.with_name("missing"), "does not exist"),
        (text, "cannot be read"),
    ]:
        assert main(["backup", str(backup), "--store", str(source)]) != 0
        assert f"{source} {problem}" in capsys.readouterr().err
    assert not backup.exists()
