"""Commands run as root leave a data directory usable for the server's own user."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from support.file_cluster import FileCluster, running

from distinv import InventoryStore
from distinv.errors import ConfigError
from distinv.runtime import known_servers
from distinv.runtime.maintenance import recovery
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.ownership import inherit_owner
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify

pytestmark = [pytest.mark.anyio, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

SERVICE, OTHER = 61_234, 61_235


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


@pytest.fixture
def state() -> Iterator[Path]:
    """A directory like a `StateDirectory`, with a `backup` file next to it.

    `tmp_path` is not used, because other users cannot access it.
    """
    with TemporaryDirectory(prefix="distinv-test-") as name:
        folder = Path(name)
        folder.chmod(0o755)
        with InventoryStore(folder / "backup") as store:
            store.put_item("MUG")
        (folder / "state").mkdir()
        os.chown(folder / "state", SERVICE, SERVICE)
        yield folder / "state"


@pytest.fixture
def node(state: Path) -> Path:
    restore(state.parent / "backup", state / "node-0", cluster_name="shop")
    return state / "node-0"


def owners(folder: Path) -> set[tuple[int, int]]:
    return {(path.lstat().st_uid, path.lstat().st_gid) for path in folder.rglob("*")}


@contextmanager
def as_user(user: int) -> Iterator[None]:
    os.seteuid(user)
    try:
        yield
    finally:
        os.seteuid(0)


@pytest.mark.slow
@pytest.mark.parametrize("target", ["new", "new/deeper/node", "made-by-root"])
def test_restore_gives_the_files_to_the_owner_of_the_parent(state: Path, target: str) -> None:
    if target == "made-by-root":
        (state / target).mkdir()
    restore(state.parent / "backup", state / target, cluster_name="shop")
    assert owners(state) == {(SERVICE, SERVICE)}


def test_files_restored_into_a_shared_directory_stay_owned_by_root(state: Path) -> None:
    state.chmod(0o1777)
    restore(state.parent / "backup", state / "node", cluster_name="shop")
    assert owners(state) == {(0, 0)}


@pytest.mark.slow
def test_recovery_leaves_no_root_owned_lock(state: Path, node: Path) -> None:
    (node / "lock").unlink()
    recovery.copy_everything(node, state.parent / "copy")
    assert owners(state) == {(SERVICE, SERVICE)}
    (node / "lock").unlink()
    recovery.recover(node)
    assert owners(state) == {(SERVICE, SERVICE)}


@pytest.mark.slow
def test_service_user_detects_an_interrupted_recovery_started_by_root(
    node: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(data_dir: Path) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(recovery, "_put_in_place", interrupt)
    with pytest.raises(KeyboardInterrupt):
        recovery.recover(node)
    with as_user(SERVICE), pytest.raises(ConfigError, match="was interrupted"):
        recovery.check_not_interrupted(node)


@pytest.mark.slow
async def test_server_started_as_root_leaves_no_root_owned_files(state: Path, node: Path) -> None:
    async with running(FileCluster(state, expect=1).server(0)):
        assert owners(state) == {(SERVICE, SERVICE)}
        (node / "keyring").touch()
    assert owners(state) == {(SERVICE, SERVICE)}


@pytest.mark.slow
@pytest.mark.parametrize("reader", [0, OTHER])
def test_reading_a_store_leaves_no_files_owned_by_the_reader(
    state: Path, node: Path, reader: int
) -> None:
    """SQLite creates a store's missing -shm file if it has permission."""
    with InventoryStore(state.parent / "backup") as store:
        store.put_item("CUP")
        for suffix in ("", "-wal"):
            shutil.copyfile(state.parent / f"backup{suffix}", node / f"store.sqlite3{suffix}")
    os.chown(node / "store.sqlite3-wal", SERVICE, SERVICE)
    node.chmod(0o777)
    for path in node.rglob("*"):  # The owner lets the other user read.
        path.chmod(0o755 if path.is_dir() else 0o644)
    with as_user(reader):
        assert verify(node).seq == 2
    assert owners(state) == {(SERVICE, SERVICE)}


@pytest.mark.slow
def test_backup_as_root_creates_no_root_owned_files(state: Path, node: Path) -> None:
    (node / "store.sqlite3-wal").touch()
    os.chown(node / "store.sqlite3-wal", SERVICE, SERVICE)
    assert back_up(node, state.parent / "second").seq == 1
    assert owners(state) == {(SERVICE, SERVICE)}


def test_unrelated_files_and_link_targets_stay_owned_by_root(state: Path, node: Path) -> None:
    outside = state.parent / "outside"
    outside.mkdir()
    kept = [node / "shop.key", outside / "linked", outside / "pointed-at", outside]
    for path in kept:
        path.touch()
    (node / "journal" / "linked").hardlink_to(outside / "linked")
    (node / "journal" / "pointer").symlink_to(outside)
    (node / "keyring").symlink_to(outside)
    inherit_owner(node)
    assert {path.stat().st_uid for path in kept} == {0}


def test_record_of_root_belongs_to_the_owner_of_the_state_folder(state, node, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(state / ".local" / "state"))
    known_servers.record_server("shop", node)
    assert owners(state) == {(SERVICE, SERVICE)}
    with as_user(SERVICE):
        assert known_servers.data_directories("shop") == [node]
