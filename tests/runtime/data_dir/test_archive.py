"""Archiving a dissolved cluster's data moves all of it and nothing else, even after a crash."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import anyio
import pytest
from support.file_cluster import FileCluster, running
from support.polling import DEADLINE_S, eventually

from distinv.errors import ConfigError, StorageError
from distinv.runtime.data_dir import old_data as module
from distinv.runtime.data_dir.affiliation_file import save_affiliation
from distinv.runtime.data_dir.old_data import finish, is_unfinished, remembered, set_aside
from distinv.runtime.maintenance.recovery import inspect, recover
from distinv.server.peers.affiliation import Affiliation
from distinv.server.peers.dissolving import Dissolved
from distinv.storage.lock import lock_directory

GONE = Dissolved(0xABC, 0xDEF)
FOLDER = f"dissolved-{0xABC:016x}"
SEGMENT = "journal/0000000001.segment"
HELD = {SEGMENT: "one", "journal/0000000002.segment": "two", "store.sqlite3": "stock"}
FOREIGN = {"dissolved-notes": "mine", "journal/README": "mine too"}


class PowerCut(BaseException):
    pass


def directory(path: Path) -> Path:
    path.mkdir()
    (path / "lock").touch()
    (path / "journal").mkdir()
    for name, content in (HELD | FOREIGN).items():
        (path / name).write_text(content)
    return path


def content(folder: Path) -> dict[str, str]:
    """Return the contents of the files in `folder` and its journal, except the server's markers."""
    files = [each for each in (*folder.iterdir(), *folder.glob("journal/*")) if each.is_file()]
    return {
        each.relative_to(folder).as_posix(): each.read_text()
        for each in files
        if each.name not in ("lock", "successor")
    }


def is_done(data_dir: Path) -> bool:
    folders = sorted(each.name for each in data_dir.iterdir() if each.is_dir())
    is_archived = folders == [FOLDER, "journal"] and content(data_dir / FOLDER) == HELD
    return is_archived and content(data_dir) == FOREIGN


def cut_power_after(steps: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Raise `PowerCut` after `steps` calls of the functions that modify or sync the disk."""
    left = [steps]

    def failing(call: Callable[..., Any]) -> Callable[..., Any]:
        def counted(*arguments: Any, **named: Any) -> Any:
            if not left[0]:
                raise PowerCut
            left[0] -= 1
            return call(*arguments, **named)

        return counted

    for name in ("mkdir", "rename", "replace", "write_text"):
        monkeypatch.setattr(Path, name, failing(getattr(Path, name)))
    for name in ("sync_file", "sync_directory"):
        monkeypatch.setattr(module, name, failing(getattr(module, name)))


def test_archiving_moves_all_files(tmp_path: Path) -> None:
    data_dir = directory(tmp_path / "node")
    set_aside(data_dir, GONE)
    assert is_done(data_dir)
    assert remembered(data_dir) == (GONE,)
    assert not is_unfinished(data_dir)
    finish(data_dir)
    assert is_done(data_dir)


@pytest.mark.slow
@pytest.mark.parametrize("again", [False, True])
def test_archiving_survives_a_crash_at_any_step(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, again: bool
) -> None:
    """Either nothing has moved, or the next process to open the directory finishes the move."""
    crashes = finished = 0
    for steps in range(100):
        data_dir = directory(tmp_path / f"node-{steps}")
        with monkeypatch.context() as patch:
            cut_power_after(steps, patch)
            try:
                set_aside(data_dir, GONE)
                break
            except PowerCut:
                crashes += 1
        if not is_unfinished(data_dir):
            assert content(data_dir) == HELD | FOREIGN or is_done(data_dir)
            continue
        if again:
            with monkeypatch.context() as patch:
                cut_power_after(2, patch)
                with pytest.raises(PowerCut):
                    finish(data_dir)
        finish(data_dir)
        finished += 1
        assert is_done(data_dir)
        assert remembered(data_dir) == (GONE,)
    assert crashes > len(HELD)
    assert finished >= len(HELD)


def test_same_cluster_can_be_archived_twice(tmp_path: Path) -> None:
    """This happens if the directory was restored from a copy."""
    data_dir = directory(tmp_path / "node")
    set_aside(data_dir, GONE)
    for name, text in HELD.items():
        (data_dir / name).write_text(text + " again")
    set_aside(data_dir, Dissolved(0xABC, 5))
    assert content(data_dir) == FOREIGN
    assert content(data_dir / FOLDER) == HELD
    assert content(data_dir / f"{FOLDER}-2")[SEGMENT] == "one again"
    assert remembered(data_dir) == (GONE, Dissolved(0xABC, 5))


def test_dissolved_clusters_are_listed_oldest_first(tmp_path: Path) -> None:
    data_dir = tmp_path / "node"
    data_dir.mkdir()
    for cluster_id in (9, 3, 7):
        set_aside(data_dir, Dissolved(cluster_id, 1))
        successor = data_dir / f"dissolved-{cluster_id:016x}" / "successor"
        os.utime(successor, (cluster_id, 100 - cluster_id))
    assert [each.cluster_id for each in remembered(data_dir)] == [9, 7, 3]
    assert remembered(tmp_path / "nowhere") == ()


def test_archive_with_an_unreadable_successor_file_is_still_listed(tmp_path: Path) -> None:
    data_dir = directory(tmp_path / "node")
    set_aside(data_dir, GONE)
    (data_dir / FOLDER / "successor").write_text("who knows")
    assert remembered(data_dir) == (Dissolved(0xABC, 0),)


def test_archiving_a_missing_directory_does_nothing(tmp_path: Path) -> None:
    set_aside(tmp_path / "nowhere", GONE)
    assert not is_unfinished(tmp_path / "nowhere")
    assert not (tmp_path / "nowhere").exists()


def test_directory_in_use_is_not_archived(tmp_path: Path) -> None:
    data_dir = directory(tmp_path / "node")
    lock = lock_directory(data_dir)
    try:
        with pytest.raises(StorageError, match="in use by a running server"):
            set_aside(data_dir, GONE)
        assert content(data_dir) == HELD | FOREIGN
        (data_dir / f"dissolving-{5:016x}").mkdir()
        with pytest.raises(StorageError, match="in use by a running server"):
            finish(data_dir)
    finally:
        lock.close()


def test_disk_error_during_archiving_raises_storage_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*arguments: Any) -> None:
        raise OSError(28, "No space left on device")

    data_dir = directory(tmp_path / "node")
    monkeypatch.setattr(module, "sync_directory", refuse)
    with pytest.raises(StorageError, match="the disk is full"):
        set_aside(data_dir, GONE)
    (data_dir / f"dissolving-{5:016x}").mkdir()
    with pytest.raises(StorageError, match="the disk is full"):
        finish(data_dir)


# --- startup with an archive ------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.anyio
async def test_startup_finishes_interrupted_archiving(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)) as (server,):
        old = server.status().cluster_id
    async with running(shop.server(1)) as (server,):
        gone = Dissolved(old, server.status().cluster_id)
    data_dir = tmp_path / "node-0"
    save_affiliation(data_dir, Affiliation(gone.successor))
    with monkeypatch.context() as patch:
        cut_power_after(8, patch)
        with pytest.raises(PowerCut):
            set_aside(data_dir, gone)
    assert is_unfinished(data_dir)
    with pytest.raises(ConfigError, match="start the server once"):
        inspect(data_dir)
    with pytest.raises(ConfigError, match="start the server once"):
        recover(data_dir)
    with caplog.at_level("INFO", "distinv"):
        async with running(shop.server(0), shop.server(1)) as (server, _), shop.client() as client:
            with anyio.fail_after(DEADLINE_S):
                await client.put_item("MUG")
            await eventually(lambda: server.status().seq == 1)
            assert server.status().cluster_id == gone.successor
            assert server._engine.peers.dissolving.remembered == (gone,)
    assert any("finished archiving the previous data" in line for line in caplog.messages)
    kept = data_dir / f"dissolved-{old:016x}"
    assert (kept / "store.sqlite3").exists()
    assert inspect(data_dir).seq == 1


@pytest.mark.slow
@pytest.mark.anyio
async def test_recovery_moves_archives_but_not_foreign_files(
    tmp_path: Path,
) -> None:
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)), shop.client() as inventory:
        await inventory.put_item("MUG")
    data_dir = tmp_path / "node-0"
    folder = data_dir / FOLDER
    folder.mkdir()
    (folder / "journal-1").write_text("of another cluster")
    (data_dir / "shop.key").write_text("mine")
    assert inspect(data_dir).seq == 1
    recover(data_dir)
    assert (data_dir / "shop.key").read_text() == "mine"
    assert inspect(data_dir).seq == 1
    before = data_dir.with_name("node-0.before-recovery")
    assert (before / FOLDER / "journal-1").read_text() == "of another cluster"
