"""No copy of a store may be more readable than the store."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from support.runtime.stopped_server_kit import START_US, Log

from distinv import InventoryStore, Limits, calls
from distinv._util.progress import reporting_to
from distinv.inventory.database.snapshot import install_snapshot, write_snapshot
from distinv.runtime.maintenance.backup import back_up, back_up_store
from distinv.runtime.maintenance.download import download_backup
from distinv.runtime.maintenance.ledger_archive import archive_store
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.salvage import salvage
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots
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


@pytest.mark.slow
@pytest.mark.parametrize("mode", [0o600, 0o640, 0o644], ids=oct)
@pytest.mark.parametrize("copy", [by_method, by_command, by_archiving, by_salvaging, by_restoring])
def test_copy_is_as_readable_as_the_store(
    store: Path, copy: Callable[[Path], Path], mode: int
) -> None:
    store.chmod(mode)
    assert mode_of(copy(store)) == mode


def test_private_backup_is_restored_to_a_private_directory(store: Path) -> None:
    store.chmod(0o600)
    assert mode_of(by_restoring(store).parent) == 0o700


def test_umask_still_applies_to_a_backup(store: Path) -> None:
    os.umask(0o077)
    assert mode_of(by_method(store)) == 0o600


def test_backup_of_a_store_in_memory_is_an_ordinary_file(tmp_path: Path) -> None:
    with InventoryStore() as store:
        store.backup(tmp_path / "copy")
    assert mode_of(tmp_path / "copy") == 0o644


def test_read_only_backup_is_restored_to_a_writable_store(store: Path) -> None:
    store.chmod(0o400)
    assert mode_of(by_restoring(store)) == 0o600


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can choose any group")
def test_backup_does_not_give_the_rights_of_one_group_to_another(store: Path) -> None:
    os.chown(store, -1, os.getegid() + 1)
    store.chmod(0o640)
    assert mode_of(by_command(store)) == 0o600


@pytest.mark.slow
def test_private_store_can_be_backed_up_to_a_disk_without_modes(
    store: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store.chmod(0o600)
    monkeypatch.setattr(Path, "chmod", Mock(side_effect=OSError(errno.EPERM, "Not permitted")))
    assert by_method(store).exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("directory_mode", "store_mode", "expected"),
    [(0o755, 0o644, 0o644), (0o711, 0o644, 0o644), (0o755, 0o600, 0o600), (0o700, 0o644, 0o600)],
    ids=oct,
)
def test_backup_of_a_server_respects_its_directory_and_its_store(
    tmp_path: Path, directory_mode: int, store_mode: int, expected: int
) -> None:
    node = Log(calls.put_item("MUG")).directory(tmp_path / "node", stored=2, applied=3)
    node.chmod(directory_mode)
    (node / STORE_FILE).chmod(store_mode)
    assert mode_of(back_up(node, tmp_path / "copy").path) == expected


@pytest.mark.slow
@pytest.mark.anyio
async def test_downloaded_backup_follows_the_umask(tmp_path: Path) -> None:
    async with MemoryCluster() as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await download_backup(client, tmp_path / "copy")
    assert mode_of(tmp_path / "copy") == 0o644


@pytest.mark.slow
def test_snapshot_is_private_while_it_is_written(tmp_path: Path) -> None:
    store = Log(calls.put_item("MUG")).store(tmp_path / STORE_FILE)
    store.chmod(0o600)
    modes: set[int] = set()
    with reporting_to(lambda *_: modes.add(mode_of(tmp_path / "snapshot.part"))):
        write_snapshot(str(store), tmp_path / "snapshot").close()
    assert modes == {0o600}


@pytest.mark.slow
def test_incoming_snapshot_is_as_private_as_the_store(tmp_path: Path) -> None:
    store = Log(calls.put_item("MUG")).store(tmp_path / STORE_FILE)
    store.chmod(0o600)
    with closing(write_snapshot(str(store), tmp_path / "snapshot")) as snapshot:
        FileSnapshots(tmp_path, Limits()).begin(snapshot.head)
    assert mode_of(tmp_path / "incoming.sqlite3") == 0o600


def test_installed_snapshot_keeps_a_private_store_private(tmp_path: Path) -> None:
    store = Log(calls.put_item("MUG")).store(tmp_path / STORE_FILE)
    store.chmod(0o600)
    incoming = tmp_path / "incoming"
    with closing(write_snapshot(str(store), tmp_path / "snapshot")) as snapshot:
        incoming.write_bytes(snapshot.read(0, snapshot.size_bytes))
    install_snapshot(incoming, store)
    assert mode_of(store) == 0o600
