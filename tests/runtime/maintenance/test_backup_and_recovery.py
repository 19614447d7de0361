"""Backups, restores and recovery from a single server."""

import errno
import os
import shutil
import sqlite3
import threading
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import anyio
import anyio.to_thread
import pytest
from support.file_cluster import FileCluster, running
from support.polling import DEADLINE_S, eventually
from support.sweeps import sweep
from support.virtual_time import real_time

from distinv.errors import ConfigError, StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.recovery import inspect, recover
from distinv.runtime.maintenance.restore import restore

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


async def sold_some(shop: FileCluster) -> str:
    """Run a few commands on three servers, and return the inventory digest."""
    async with running(shop.server(0), shop.server(1), shop.server(2)), shop.client() as till:
        await till.put_item("a")
        await till.receive({"a": 10}, idempotency_key="delivery-1")
        await till.ship({"a": 3})
        return (await till.digest()).value


@pytest.mark.slow
async def test_backup_is_restored_as_a_new_cluster_that_others_join(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path)
    digest = await sold_some(shop)
    saved = back_up(tmp_path / "node-1", tmp_path / "backup.sqlite3")
    assert (saved.cluster_name, saved.digest) == ("shop", digest)
    new = FileCluster(tmp_path / "new", expect=1)
    found = restore(tmp_path / "backup.sqlite3", tmp_path / "new" / "node-0")
    assert (found.digest, found.position, found.seq) == (saved.digest, saved.position, saved.seq)
    async with running(new.server(0), new.server(1)) as servers, new.client() as till:
        assert (await till.digest()).value == digest
        again = await till.receive({"a": 10}, idempotency_key="delivery-1")
        assert again.replayed
        await till.ship({"a": 7})
        with anyio.fail_after(DEADLINE_S):
            await eventually(
                lambda: servers[1].status().state_digest == servers[0].status().state_digest
            )
    async with running(new.server(0)), new.client() as till:
        assert await till.available("a") == 0


@pytest.mark.slow
@real_time
async def test_backup_works_while_the_server_runs(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)), shop.client() as till:
        await till.put_item("a")
        await till.receive({"a": 1})
        saved = await anyio.to_thread.run_sync(back_up, tmp_path / "node-0", tmp_path / "backup")
        assert saved.digest == (await till.digest()).value


@pytest.mark.slow
async def test_recovery_from_one_server_keeps_all_its_data(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path)
    digest = await sold_some(shop)
    old = shop.server(2)
    async with old:
        before = old.node_id
    found = recover(tmp_path / "node-2")
    assert found.digest == digest
    assert (tmp_path / "node-2.before-recovery" / "journal").is_dir()
    async with running(shop.server(2)) as (server,), shop.client() as till:
        assert server.node_id != before
        await till.ship({"a": 7})
    with pytest.raises(ConfigError, match=r"before-recovery already exists"):
        recover(tmp_path / "node-2")


async def make_lagging_store(shop: FileCluster, node: Path) -> str:
    """Leave a server whose store lags its journal, and return the digest of the full log."""
    async with running(shop.server(0)), shop.client() as till:
        await till.put_item("a")
    early = node.with_name("early")
    shutil.copytree(node, early)
    async with running(shop.server(0)), shop.client() as till:
        await till.receive({"a": 10})
        await till.ship({"a": 3})
        digest = (await till.digest()).value
    shutil.copyfile(early / "store.sqlite3", node / "store.sqlite3")
    shutil.rmtree(early)
    return digest


@pytest.mark.slow
async def test_recover_keeps_entries_that_are_only_in_the_journal(tmp_path: Path) -> None:
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    digest = await make_lagging_store(shop, node)
    seen = inspect(node)
    assert (seen.seq, seen.cluster_name) == (1, "shop")
    found = recover(node)
    assert (found.seq, found.digest) == (3, digest)
    assert found.position == seen.position, "recover must match what inspect reported"


@pytest.mark.slow
async def test_store_without_voters_is_recovered_from_the_journal(tmp_path: Path) -> None:
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    async with running(shop.server(0)), shop.client() as till:
        await till.put_item("a")
    for file in node.glob("store.sqlite3*"):
        file.unlink()
    StateMachine(str(node / "store.sqlite3")).close()
    assert (inspect(node).cluster_name, inspect(node).seq) == ("shop", 0)
    assert recover(node).seq == 1


@pytest.mark.slow
async def test_recover_rejects_a_store_that_differs_from_the_journal(tmp_path: Path) -> None:
    """Both are in term 1, but the store comes from a cluster with a different history."""
    one, other = FileCluster(tmp_path / "one", expect=1), FileCluster(tmp_path / "b", expect=1)
    await make_lagging_store(one, tmp_path / "one" / "node-0")
    async with running(other.server(0)), other.client() as till:
        await till.put_item("b")
    node = tmp_path / "one" / "node-0"
    shutil.copyfile(tmp_path / "b" / "node-0" / "store.sqlite3", node / "store.sqlite3")
    before = {path: path.read_bytes() for path in node.rglob("*") if path.is_file()}
    with pytest.raises(StorageError, match="differ at log entry"):
        recover(node)
    assert {path: path.read_bytes() for path in node.rglob("*") if path.is_file()} == before
    assert not (tmp_path / "one" / "node-0.before-recovery").exists()


class Stop(BaseException):
    """Simulates the death of the process."""


class Switch:
    """Raises `error` in place of the n-th directory operation, to simulate a crash or OS error."""

    def __init__(self, patch: pytest.MonkeyPatch, error: BaseException) -> None:
        self.left = 0
        for name in ("rename", "replace", "mkdir", "rmdir", "fsync"):
            patch.setattr(os, name, self._counted(getattr(os, name), error))

    def _counted(self, call: Callable[..., Any], error: BaseException) -> Callable[..., Any]:
        def counted(*arguments: Any, **options: Any) -> Any:
            if threading.current_thread() is threading.main_thread():
                self.left -= 1
                if self.left == 0:
                    raise error
            return call(*arguments, **options)

        return counted


async def assert_server_does_not_start(shop: FileCluster, node: Path) -> None:
    """Assert that a server does not start between the two renames, when it would have no data."""
    with pytest.raises(ConfigError, match=r"was interrupted.*`distinv recover --data .*` again"):
        await shop.server(0).__aenter__()
    assert not node.exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    "error",
    sweep([Stop(), OSError(errno.EIO, "Input/output error")], default=1),
    ids=["crash", "refusal"],
)
async def test_recovery_resumes_after_interruption_at_any_step(
    error: BaseException, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This includes a crash between the two renames, which leaves two directories."""
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    digest = await make_lagging_store(shop, node)
    kept, aside = tmp_path / "kept", tmp_path / "node-0.before-recovery"
    shutil.copytree(node, kept)
    switch, steps, between = Switch(monkeypatch, error), 0, 0
    while True:
        steps += 1
        switch.left = steps
        try:
            recover(node)
        except Stop, StorageError:
            switch.left = 0
            if not node.exists():
                between += 1
                await assert_server_does_not_start(shop, node)
            old = aside if aside.exists() else node
            assert (old / "store.sqlite3").read_bytes() == (kept / "store.sqlite3").read_bytes()
            assert inspect(node).cluster_name == "shop"
            found = recover(node)
            assert (found.seq, found.digest) == (3, digest)
            assert aside.is_dir()
            assert not (tmp_path / ".node-0.recovering").exists()
        else:
            fewer, switch.left = switch.left > 0, 0
            assert inspect(node).digest == digest
            if fewer:
                break
        for left in (node, aside, tmp_path / ".node-0.recovering"):
            shutil.rmtree(left, ignore_errors=True)
        shutil.copytree(kept, node)
    assert between, "no run stopped between the two renames"


async def interrupted(tmp_path: Path, patch: pytest.MonkeyPatch) -> tuple[FileCluster, Path]:
    """Run a recovery of `node-0` that stops between its two renames."""
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)
    with patch.context() as during:
        rename = Path.rename

        def stopping(self: Path, target: Path) -> Path:
            if self.name == "whole":
                raise Stop
            return rename(self, target)

        during.setattr(Path, "rename", stopping)
        with pytest.raises(Stop):
            recover(node)
    assert not node.exists()
    return shop, node


@pytest.mark.slow
async def test_recovery_does_not_replace_a_directory_created_meanwhile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An older release or a process supervisor could have created that directory."""
    shop, node = await interrupted(tmp_path, monkeypatch)
    (node / "journal").mkdir(parents=True)
    for _ in range(2):
        with pytest.raises(ConfigError, match=r"Stop the server, move .* elsewhere"):
            recover(node)
    with pytest.raises(ConfigError, match="was interrupted"):
        await shop.server(0).__aenter__()
    node.rename(tmp_path / "elsewhere")
    assert recover(node).seq == 3


@pytest.mark.slow
async def test_recovery_replaces_a_directory_with_only_a_lock_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, node = await interrupted(tmp_path, monkeypatch)
    node.mkdir()
    (node / "lock").touch()
    assert recover(node).seq == 3


@pytest.mark.slow
async def test_recovery_preserves_owner_and_permissions(tmp_path: Path) -> None:
    """`sudo distinv recover` must not leave a root-owned, world-readable directory."""
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)
    owner = 65_534 if os.geteuid() == 0 else os.geteuid()
    if owner != os.geteuid():
        os.chown(node, owner, -1)
    node.chmod(0o700)
    (node / "store.sqlite3").chmod(0o600)
    recover(node)
    for path in (node, *node.rglob("*")):
        wanted = 0o700 if path.is_dir() else 0o600
        assert (path.stat().st_uid, path.stat().st_mode & 0o777) == (owner, wanted), path


@pytest.mark.slow
async def test_recovery_ignores_unrelated_files(tmp_path: Path) -> None:
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)
    os.mkfifo(node / "pipe")
    (node / "nowhere").symlink_to("gone")
    assert recover(node).seq == 3
    assert (node / "pipe").is_fifo()
    assert (node / "nowhere").is_symlink()


@pytest.mark.slow
async def test_mount_point_is_rejected_before_anything_is_copied(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)
    back_up(node, tmp_path / "backup")
    before = sorted(tmp_path.iterdir())
    monkeypatch.setattr(os.path, "ismount", lambda path: True)
    for rescue in (lambda: recover(node), lambda: restore(tmp_path / "backup", tmp_path / "new")):
        with pytest.raises(ConfigError, match=r"is a mount point.*use a subdirectory"):
            rescue()
    assert sorted(tmp_path.iterdir()) == before


@pytest.mark.slow
async def test_missing_journal_error_suggests_backup_and_restore(tmp_path: Path) -> None:
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)
    shutil.rmtree(node / "journal")
    for rescue in (inspect, recover):
        with pytest.raises(StorageError, match=r"no journal.*distinv backup.*distinv restore"):
            rescue(node)
    back_up(node, tmp_path / "backup")
    assert restore(tmp_path / "backup", tmp_path / "node-9").seq == 1


@pytest.mark.slow
async def test_backup_never_overwrites_an_existing_path(tmp_path: Path) -> None:
    """This includes an unrelated FILE.part and a dangling symbolic link."""
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)
    (tmp_path / "backup.part").write_text("precious")
    (tmp_path / "link").symlink_to("nowhere")
    assert back_up(node, tmp_path / "backup").path == tmp_path / "backup"
    with pytest.raises(ConfigError, match="link already exists"):
        back_up(node, tmp_path / "link")
    with pytest.raises(ConfigError, match="inside the server's data directory"):
        back_up(node, node / "snapshot-monday.sqlite3")
    assert (tmp_path / "backup.part").read_text() == "precious"
    assert {path.name for path in tmp_path.iterdir()} == {"node-0", "backup", "backup.part", "link"}


@pytest.mark.slow
async def test_backup_keeps_a_file_created_while_it_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)

    def no_links(source: Path, target: Path) -> None:
        target.write_text("somebody else's")
        raise OSError(errno.EPERM, "Operation not permitted")

    with monkeypatch.context() as during:
        during.setattr(os, "link", no_links)
        with pytest.raises(ConfigError, match="backup already exists"):
            back_up(node, tmp_path / "backup")
        during.setattr(os, "link", lambda source, target: no_links(source, tmp_path / "other"))
        back_up(node, tmp_path / "second")
    assert (tmp_path / "backup").read_text() == "somebody else's"
    assert restore(tmp_path / "second", tmp_path / "node-9").seq == 3


@pytest.mark.slow
async def test_backup_of_a_damaged_store_fails(tmp_path: Path) -> None:
    """A backup that cannot be restored must not be reported as successful."""
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)
    store = node / "store.sqlite3"
    with closing(sqlite3.connect(store)) as database:
        (page,) = database.execute(
            "SELECT rootpage FROM sqlite_master WHERE name = 'items'"
        ).fetchone()
    start = (page - 1) * 4096
    data = bytearray(store.read_bytes())
    data[start + 8 : start + 40] = b"\xff" * 32
    store.write_bytes(data)
    with pytest.raises(StorageError, match="is damaged and cannot be backed up"):
        back_up(node, tmp_path / "backup")
    assert [path.name for path in tmp_path.iterdir()] == ["node-0"]


@pytest.mark.slow
async def test_recover_and_restore_keep_sibling_directories(tmp_path: Path) -> None:
    """An operator's own copies must not be mistaken for temporary directories."""
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)
    back_up(node, tmp_path / "backup")
    own = [tmp_path / f"node-{end}" for end in ("0.copy", "0.recovered", "9.unfinished")]
    for directory in own:
        directory.mkdir()
        (directory / "mine").write_text("keep")
    recover(node)
    restore(tmp_path / "backup", tmp_path / "node-9")
    assert [(directory / "mine").read_text() for directory in own] == ["keep"] * 3
    assert not list(tmp_path.glob(".node*")), "no temporary directory may remain"


@pytest.mark.slow
async def test_half_installed_snapshot_blocks_backup_and_recovery(tmp_path: Path) -> None:
    shop, node = FileCluster(tmp_path, expect=1), tmp_path / "node-0"
    await make_lagging_store(shop, node)
    (node / "store.sqlite3").rename(node / "store.sqlite3-install")
    (node / "store.sqlite3").write_bytes(b"torn")
    for rescue in (lambda: back_up(node, tmp_path / "b"), lambda: recover(node)):
        with pytest.raises(ConfigError, match="start the server once to finish it"):
            rescue()
    async with running(shop.server(0)):
        pass
    assert recover(node).seq == 3


@pytest.mark.slow
async def test_backup_and_restore_reject_invalid_sources_and_targets(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)):
        pass
    node, backup = tmp_path / "node-0", tmp_path / "backup"
    back_up(node, backup)
    with pytest.raises(ConfigError, match="backup already exists"):
        back_up(node, backup)
    with pytest.raises(ConfigError, match="not a server's data directory"):
        back_up(tmp_path, tmp_path / "another")
    with pytest.raises(ConfigError, match="not empty"):
        restore(backup, node)
    with pytest.raises(ConfigError, match="nowhere does not exist"):
        restore(tmp_path / "nowhere", tmp_path / "node-9")
    with pytest.raises(ConfigError, match="not a server's data directory"):
        recover(tmp_path / "node-9")
    backup.write_bytes(backup.read_bytes()[: 20 << 10])
    with pytest.raises(StorageError):
        restore(backup, tmp_path / "node-9")
    assert not (tmp_path / "node-9").exists()


async def test_running_server_cannot_be_recovered(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)):
        with pytest.raises(StorageError, match="in use"):
            recover(tmp_path / "node-0")
