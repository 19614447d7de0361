"""Backup, restore and recovery with a concurrent server, a full disk or damaged data."""

import errno
import os
import shutil
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from support.file_cluster import FileCluster, running

from distinv.errors import ConfigError, StorageError
from distinv.inventory.database import check, snapshot
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.recovery import inspect, recover
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify
from distinv.storage.api import Recovered
from distinv.storage.files import Files
from distinv.storage.journal import Journal
from distinv.storage.lock import lock_directory

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


@pytest.fixture
async def node(anyio_backend: str, tmp_path: Path) -> Path:
    """The data directory of a server that stopped at seq 2."""
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)), shop.client() as till:
        await till.put_item("a")
        await till.receive({"a": 10})
    return tmp_path / "node-0"


class Stop(BaseException):
    """Simulates the death of the process."""


def at_rename(patch: pytest.MonkeyPatch, name: str, do: Callable[[], None]) -> pytest.MonkeyPatch:
    """Call `do` just before the directory `name` is renamed."""
    rename = Path.rename

    def renamed(self: Path, target: Path) -> Path:
        if self.name == name:
            do()
        return rename(self, target)

    patch.setattr(Path, "rename", renamed)


def stop() -> None:
    raise Stop


def interrupt(node: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a recovery that stops between its two renames."""
    with monkeypatch.context() as during:
        at_rename(during, "whole", stop)
        with pytest.raises(Stop):
            recover(node)


# --- concurrent servers -------------------------------------------------------------------------


@pytest.mark.slow
async def test_server_rechecks_for_a_recovery_after_locking(
    node: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first check passed before the recovery began, so the server would start with no data."""
    recovered, begun = Journal.recover, list[Path]()

    def meanwhile(self: Journal) -> Recovered:
        if self.data_dir == node and not begun:
            begun.append(node)
            with pytest.raises(Stop):
                recover(node)
        return recovered(self)

    with monkeypatch.context() as during:
        at_rename(during, "whole", stop)
        during.setattr(Journal, "recover", meanwhile)
        with pytest.raises(ConfigError, match="was interrupted"):
            await FileCluster(node.parent, expect=1).server(0).__aenter__()
    assert begun
    assert not (node / "store.sqlite3").exists(), "the server must not create a store"
    with pytest.raises(ConfigError, match=r"Stop the server, move .* elsewhere"):
        recover(node)
    node.rename(node.parent / "elsewhere")
    assert recover(node).seq == 2


@pytest.mark.slow
@pytest.mark.parametrize("goes_on", [False, True])
def test_old_directory_stays_locked_until_the_new_one_is_in_place(
    goes_on: bool, node: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a starting server could take the lock and create an empty directory."""
    if goes_on:
        interrupt(node, monkeypatch)
    refused = list[str]()

    def another() -> None:
        with pytest.raises(StorageError, match="is in use") as found:
            lock_directory(node.with_name("node-0.before-recovery"))
        refused.append(str(found.value))

    at_rename(monkeypatch, "whole", another)
    assert recover(node).seq == 2
    assert len(refused) == 1


@pytest.mark.slow
def test_interrupted_recovery_blocks_restore_and_backup(
    node: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    back_up(node, tmp_path / "backup")
    interrupt(node, monkeypatch)
    for rescue in (
        lambda: restore(tmp_path / "backup", node),
        lambda: back_up(node, tmp_path / "another"),
    ):
        with pytest.raises(ConfigError, match="was interrupted"):
            rescue()
    assert recover(node).seq == 2


@pytest.mark.slow
def test_backup_retries_if_the_store_is_replaced(
    node: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, copied = node / "store.sqlite3", list[int]()

    def meanwhile(*arguments: Any) -> None:
        snapshot.copy_store(*arguments)
        copied.append(store.stat().st_ino)
        if len(copied) == 1:
            shutil.copy(store, tmp_path / "new")
            (tmp_path / "new").replace(store)

    monkeypatch.setattr("distinv.inventory.database.copying.copy_store", meanwhile)
    assert back_up(node, tmp_path / "backup").seq == 2
    assert len(copied) == 2
    assert copied[0] != copied[1]


@pytest.mark.slow
async def test_inspect_does_not_modify_the_directory(node: Path, tmp_path: Path) -> None:
    """Even creating the lock file would fail on a read-only disk."""

    def everything() -> dict[Path, tuple[int, bytes]]:
        files = (path for path in tmp_path.rglob("*") if path.is_file())
        return {path: (path.stat().st_mtime_ns, path.read_bytes()) for path in files}

    before = everything()
    assert inspect(node).seq == 2
    assert everything() == before
    (node / "lock").unlink()
    assert inspect(node).seq == 2
    assert not (node / "lock").exists()
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)):
        with pytest.raises(StorageError, match=r"in use by a running server \(pid \d+\)"):
            inspect(node)


# --- OS errors ------------------------------------------------------------------------------------


@pytest.mark.slow
def test_failed_rename_leaves_no_temporary_files(
    node: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A bind mount from the same file system cannot be detected in advance."""

    def busy() -> None:
        raise OSError(errno.EBUSY, "Device or resource busy")

    at_rename(monkeypatch, "node-0", busy)
    with pytest.raises(ConfigError, match=r"mount point.*use a subdirectory"):
        recover(node)
    assert [path.name for path in tmp_path.iterdir()] == ["node-0"]


@pytest.mark.slow
def test_full_disk_error_does_not_advise_restarting_a_server(
    node: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """These commands run no server, so the error must not advise restarting one."""
    back_up(node, tmp_path / "backup")
    before = sorted(tmp_path.iterdir())

    def full(*arguments: Any) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(Files, "write_zeros", full)
    for rescue in (lambda: recover(node), lambda: restore(tmp_path / "backup", tmp_path / "new")):
        with pytest.raises(StorageError, match=r"disk is full.*run the command again") as told:
            rescue()
        assert "server" not in str(told.value)
    assert sorted(tmp_path.iterdir()) == before


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
def test_full_disk_error_names_the_copy_destination(
    node: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error must not blame the source file."""

    def open_on_a_full_disk(path: Path, mode: str = "r", **options: Any) -> Any:
        return open("/dev/full" if mode == "wb" else path, mode, **options)

    monkeypatch.setattr(Path, "open", open_on_a_full_disk)
    with pytest.raises(StorageError, match=r"scratch-\w+/copy/.*: the disk is full \(No space"):
        recover(node)
    assert [path.name for path in tmp_path.iterdir()] == ["node-0"]


@pytest.mark.slow
def test_backup_on_a_full_disk_fails_and_is_removed(
    node: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect = sqlite3.connect

    def small(path: Any, **options: Any) -> sqlite3.Connection:
        database = connect(path, **options)
        if "mode=ro" not in str(path):
            database.execute("PRAGMA max_page_count = 1")
        return database

    monkeypatch.setattr(snapshot.sqlite3, "connect", small)
    with pytest.raises(StorageError, match=r"backup: the disk is full.*run the command again"):
        back_up(node, tmp_path / "backup")
    assert [path.name for path in tmp_path.iterdir()] == ["node-0"]


@pytest.mark.slow
def test_backup_fails_cleanly_if_linking_it_fails(
    node: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refused(*arguments: Any) -> None:
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "link", refused)
    with pytest.raises(StorageError, match="Input/output error"):
        back_up(node, tmp_path / "backup")
    assert [path.name for path in tmp_path.iterdir()] == ["node-0"]


# --- ownership and permissions --------------------------------------------------------------------


@pytest.mark.slow
def test_recovery_never_widens_permissions(node: Path) -> None:
    """The journal keeps its own mode, even if the store's mode is more permissive."""
    node.chmod(0o750)
    (node / "store.sqlite3").chmod(0o640)
    (node / "journal").chmod(0o700)
    recover(node)
    modes = {path.name: path.stat().st_mode & 0o777 for path in (node, *node.rglob("*"))}
    assert modes["node-0"] == 0o750
    assert modes["journal"] == 0o700
    assert modes["store.sqlite3"] == 0o640
    assert modes["0000000001.segment"] == 0o600
    assert modes["lock"] == 0o600


@pytest.mark.slow
def test_restore_keeps_owner_and_mode_of_an_empty_directory(node: Path, tmp_path: Path) -> None:
    back_up(node, tmp_path / "backup")
    target = tmp_path / "new"
    target.mkdir(0o700)
    owner = 65_534 if os.geteuid() == 0 else os.geteuid()
    os.chown(target, owner, -1)
    restore(tmp_path / "backup", target)
    assert target.stat().st_mode & 0o777 == 0o700
    assert {path.stat().st_uid for path in (target, *target.rglob("*"))} == {owner}


# --- damage ---------------------------------------------------------------------------------------


@pytest.mark.slow
def test_backup_fails_on_an_inconsistent_ledger(node: Path, tmp_path: Path) -> None:
    """Otherwise the damage would be found only by a restore, perhaps months later."""
    with closing(sqlite3.connect(node / "store.sqlite3")) as database:
        database.execute("DELETE FROM ledger WHERE seq = 2")
        database.commit()
    with pytest.raises(StorageError, match="is damaged and cannot be backed up"):
        back_up(node, tmp_path / "backup")
    assert [path.name for path in tmp_path.iterdir()] == ["node-0"]


@pytest.mark.slow
def test_restore_stops_at_the_first_problem(
    node: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A list of all problems could be as long as the history, and fill the memory."""

    def problems(*arguments: Any) -> Iterator[str]:
        yield "the first problem"
        raise Stop

    monkeypatch.setattr(check, "_level_problems", problems)
    with pytest.raises(StorageError, match="is damaged: the first problem"):
        restore(node / "store.sqlite3", tmp_path / "new")


@pytest.mark.slow
def test_damaged_store_error_names_the_original_path(node: Path, tmp_path: Path) -> None:
    """The temporary copy no longer exists when the user reads the error."""
    with closing(sqlite3.connect(node / "store.sqlite3")) as database:
        database.execute("DELETE FROM ledger WHERE seq = 2")
        database.commit()
    with pytest.raises(StorageError, match=f"{node}/store.sqlite3 is damaged"):
        recover(node)
    assert [path.name for path in tmp_path.iterdir()] == ["node-0"]


@pytest.mark.slow
def test_store_of_a_later_release_is_not_reported_as_damaged(node: Path, tmp_path: Path) -> None:
    """The advice for a damaged store is to empty the directory."""
    with closing(sqlite3.connect(node / "store.sqlite3")) as database:
        database.execute("PRAGMA user_version = 99")
    for command in (lambda: verify(node), lambda: back_up(node, tmp_path / "backup")):
        with pytest.raises(StorageError, match=r"later release.*upgrade distinv on this machine$"):
            command()


def empty(node: Path) -> None:
    for path in (node / "journal").iterdir():
        path.unlink()


def spoil(node: Path) -> None:
    path = node / "journal" / "0000000001.segment"
    data = bytearray(path.read_bytes())
    end = -(-len(data.rstrip(b"\0")) // 512) * 512
    data[end : end + 512] = b"X" * 512  # This may have been a write that the store lacks.
    path.write_bytes(data)


@pytest.mark.slow
@pytest.mark.parametrize("damage", [empty, spoil])
def test_damaged_journal_error_suggests_backup_and_restore(
    damage: Callable[[Path], None], node: Path, tmp_path: Path
) -> None:
    damage(node)
    for rescue in (inspect, recover):
        with pytest.raises(StorageError, match=r"distinv backup.*distinv restore.* will be lost"):
            rescue(node)
    assert [path.name for path in tmp_path.iterdir()] == ["node-0"]
    back_up(node, tmp_path / "backup")
    assert restore(tmp_path / "backup", tmp_path / "node-9").seq == 2
