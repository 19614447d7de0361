"""New files with a shop's data are private, and existing or replaced files keep their modes."""

import errno
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from support.file_cluster import FileCluster, running
from support.runtime.stopped_server_kit import START_US, Log

from distinv import InventoryStore, Limits, calls
from distinv._util.long_work.progress import reporting_to
from distinv.inventory.database.snapshot import write_snapshot
from distinv.runtime.data_dir.small_files import save_text
from distinv.runtime.maintenance.backup import back_up, back_up_store
from distinv.runtime.maintenance.download import download_backup
from distinv.runtime.maintenance.ledger_archive import archive_store
from distinv.runtime.maintenance.recovery import recover
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.salvage import salvage
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots
from distinv.sync import Till
from distinv.testing import MemoryCluster


@pytest.fixture(autouse=True)
def _usual_umask() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)


@pytest.fixture
def anyio_backend(virtual_time: Any) -> Any:
    return virtual_time


@pytest.fixture
def store(tmp_path: Path) -> Path:
    with InventoryStore(tmp_path / "stock.db", clock=lambda: START_US) as opened:
        opened.put_item("MUG")
        opened.receive({"MUG": 1})
    return tmp_path / "stock.db"


def mode_of(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def by_method(store: Path) -> Path:
    with InventoryStore(store) as opened:
        opened.backup(store.with_name("copy"))
    return store.with_name("copy")


def by_command(store: Path) -> Path:
    return back_up_store(store, store.with_name("copy")).path


def by_archiving(store: Path) -> Path:
    archive_store(store, 2, store.with_name("copy"))
    return store.with_name("copy")


def by_salvaging(store: Path) -> Path:
    salvage(store, store.with_name("copy"))
    return store.with_name("copy")


def by_restoring(store: Path) -> Path:
    return restore(store, store.with_name("node"), cluster_name="shop").path


def open_to_others(folder: Path) -> list[str]:
    return [path.name for path in folder.rglob("*") if mode_of(path) & 0o077]


def test_new_store_and_its_side_files_are_private(tmp_path: Path) -> None:
    with InventoryStore(tmp_path / "stock.db") as store:
        store.put_item("MUG")
        assert (tmp_path / "stock.db-wal").exists()
        assert open_to_others(tmp_path) == []


def test_existing_store_keeps_its_mode(store: Path) -> None:
    store.chmod(0o640)
    with InventoryStore(store) as opened:
        opened.put_item("CUP")
        assert mode_of(store) == mode_of(store.with_name("stock.db-wal")) == 0o640


def test_store_behind_a_dangling_link_is_private(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to("stock.db")
    InventoryStore(tmp_path / "link").close()
    assert mode_of(tmp_path / "stock.db") == 0o600


def test_new_till_journal_and_its_side_files_are_private(tmp_path: Path) -> None:
    with InventoryStore() as store, Till(store, name="till-1", journal=tmp_path / "till.db"):
        assert (tmp_path / "till.db-wal").exists()
        assert open_to_others(tmp_path) == []


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("exists", [False, True])
async def test_files_of_a_new_server_are_private(tmp_path: Path, exists: bool) -> None:
    node = tmp_path / "node-0"
    if exists:
        node.mkdir()
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)), shop.client() as client:
        await client.put_item("MUG")
        assert (node / f"{STORE_FILE}-wal").exists()
        assert open_to_others(node) == []
    assert mode_of(node) == (0o755 if exists else 0o700)


@pytest.mark.slow
@pytest.mark.parametrize("copy", [by_method, by_command, by_archiving, by_salvaging, by_restoring])
def test_copy_of_a_readable_store_is_private(store: Path, copy: Callable[[Path], Path]) -> None:
    store.chmod(0o644)
    assert mode_of(copy(store)) == 0o600
    assert open_to_others(store.parent) == [store.name]


@pytest.mark.slow
def test_restore_into_a_readable_directory_creates_private_files(store: Path) -> None:
    store.chmod(0o644)
    store.with_name("node").mkdir()
    node = by_restoring(store).parent
    assert (mode_of(node), open_to_others(node)) == (0o755, [])


@pytest.mark.slow
def test_new_parents_of_a_data_directory_follow_the_umask(store: Path) -> None:
    node = store.parent / "lib" / "node"
    restore(store, node, cluster_name="shop")
    assert (mode_of(node.parent), mode_of(node)) == (0o755, 0o700)


def test_backup_of_a_store_in_memory_is_private(tmp_path: Path) -> None:
    with InventoryStore() as store:
        store.backup(tmp_path / "copy")
    assert mode_of(tmp_path / "copy") == 0o600


def test_read_only_backup_is_restored_to_a_writable_store(store: Path) -> None:
    store.chmod(0o400)
    assert mode_of(by_restoring(store)) == 0o600


@pytest.mark.slow
def test_disk_without_modes_can_hold_every_kind_of_file(
    store: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refuse = Mock(side_effect=OSError(errno.EPERM, "Not permitted"))
    monkeypatch.setattr(Path, "chmod", refuse)
    monkeypatch.setattr(os, "fchmod", refuse)
    store.with_name("node").mkdir()
    node = by_restoring(by_method(store)).parent
    recover(node)
    for text in ("old", "new"):
        save_text(node / "never-vote", text)
    assert (node / "never-vote").read_text() == "new"


@pytest.mark.slow
def test_backup_of_a_readable_server_is_private(tmp_path: Path) -> None:
    node = Log(calls.put_item("MUG")).directory(tmp_path / "node", stored=2, applied=3)
    node.chmod(0o755)
    (node / STORE_FILE).chmod(0o644)
    assert mode_of(back_up(node, tmp_path / "copy").path) == 0o600


@pytest.mark.slow
@pytest.mark.anyio
async def test_downloaded_backup_is_private(tmp_path: Path) -> None:
    async with MemoryCluster() as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await download_backup(client, tmp_path / "copy")
    assert mode_of(tmp_path / "copy") == 0o600


@pytest.mark.slow
def test_snapshot_is_private_while_it_is_written(tmp_path: Path) -> None:
    store = Log(calls.put_item("MUG")).store(tmp_path / STORE_FILE)
    store.chmod(0o600)
    modes: set[int] = set()
    with reporting_to(lambda *_: modes.add(mode_of(tmp_path / "snapshot.part"))):
        write_snapshot(str(store), tmp_path / "snapshot").close()
    assert modes == {0o600}


@pytest.mark.slow
def test_incoming_snapshot_is_private(tmp_path: Path) -> None:
    store = Log(calls.put_item("MUG")).store(tmp_path / STORE_FILE)
    store.chmod(0o644)
    with closing(write_snapshot(str(store), tmp_path / "snapshot")) as snapshot:
        FileSnapshots(tmp_path, Limits()).begin(snapshot.head)
    assert mode_of(tmp_path / "incoming.sqlite3") == 0o600


@pytest.mark.slow
@pytest.mark.parametrize("is_repair", [False, True])
@pytest.mark.parametrize("mode", [0o600, 0o640], ids=oct)
def test_installed_snapshot_keeps_the_mode_of_the_store(
    tmp_path: Path, mode: int, is_repair: bool
) -> None:
    store = Log(calls.put_item("MUG")).store(tmp_path / STORE_FILE)
    store.chmod(mode)
    snapshots = FileSnapshots(tmp_path, Limits())
    with closing(write_snapshot(str(store), tmp_path / "snapshot")) as snapshot:
        if is_repair:
            snapshots.set_aside()
        snapshots.begin(snapshot.head)
        snapshots.write(0, snapshot.read(0, snapshot.size_bytes))
    snapshots.install(snapshot.head).close()
    assert mode_of(store) == mode
    assert set(open_to_others(tmp_path)) <= {STORE_FILE}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can choose any group")
@pytest.mark.parametrize("may_change_group", [True, False])
def test_replaced_file_is_readable_by_no_other_group(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, may_change_group: bool
) -> None:
    path, group = tmp_path / "file", os.getegid() + 1
    save_text(path, "old")
    os.chown(path, -1, group)
    path.chmod(0o640)
    if not may_change_group:
        monkeypatch.setattr(os, "chown", Mock(side_effect=PermissionError))
    save_text(path, "new")
    expected = (0o640, group) if may_change_group else (0o600, os.getegid())
    assert (mode_of(path), path.stat().st_gid) == expected
