"""If an open store's file is removed or replaced, no data may be reported as durable."""

import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support.inventory.inventory_kit import Log

from distinv import InventoryStore
from distinv.api import calls
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine


def remove(path: Path) -> None:
    path.unlink()


def replace_with_a_copy(path: Path) -> None:
    shutil.copy(path, path.with_name("copy"))
    path.with_name("copy").rename(path)


@pytest.mark.parametrize("happens", [remove, replace_with_a_copy])
def test_checkpoint_fails_if_the_file_was_removed_or_replaced(
    happens: Callable[[Path], None], tmp_path: Path
) -> None:
    """A server discards the log entries that a checkpoint reports as durable.

    If the checkpoint succeeded on the wrong file, a restart would find those entries in neither the
    log nor the store.
    """
    path = tmp_path / "store.db"
    log = Log(StateMachine(str(path)))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.machine.checkpointer()()
    log.send(session, 2, calls.receive({"A": 1}))
    log.machine.flush()
    happens(path)
    with pytest.raises(StorageError, match=r"removed, moved or replaced"):
        log.machine.checkpointer()()
    log.machine.abandon()


@pytest.mark.parametrize("happens", [remove, replace_with_a_copy])
def test_commands_fail_if_the_file_was_removed_or_replaced(
    happens: Callable[[Path], None], tmp_path: Path
) -> None:
    path = tmp_path / "store.db"
    with InventoryStore(path) as store:
        store.put_item("A")
        happens(path)
        with pytest.raises(StorageError, match="removed, moved or replaced"):
            store.receive({"A": 1})
        with pytest.raises(StorageError, match="removed, moved or replaced"):
            store.receive({"A": 1})


SIDE_FILES = ["-wal", "-shm"]
READ = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).execute('PRAGMA user_version')"
only_on_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux's file locks")


def read_in_another_process(path: Path) -> None:
    subprocess.run([sys.executable, "-c", READ, path], check=True)


def units_after_a_crash(path: Path) -> int:
    """Return the stock that a restart would find if the process died now."""
    crashed = path.parent.with_name("crashed")
    subprocess.run(["cp", "-R", path.parent, crashed], check=True)
    with InventoryStore(crashed / path.name) as store:
        return store.available("A")


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "shop").mkdir()
    return tmp_path / "shop" / "store.db"


@pytest.fixture
def store(path: Path) -> Iterator[InventoryStore]:
    with InventoryStore(path) as store:
        store.put_item("A")
        store.receive({"A": 10})
        yield store


@pytest.mark.slow
@only_on_linux
def test_sales_continue_after_the_application_copies_its_open_store(
    store: InventoryStore, path: Path, tmp_path: Path
) -> None:
    """The copy released SQLite's locks, so the next reader deleted the write-ahead log."""
    shutil.copytree(path.parent, tmp_path / "copy")
    read_in_another_process(path)
    store.ship({"A": 1})
    assert units_after_a_crash(path) == 9


@pytest.mark.slow
@only_on_linux
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_child_that_closes_the_store_leaves_it_guarded(
    store: InventoryStore, path: Path, tmp_path: Path
) -> None:
    child = os.fork()
    if child == 0:
        try:
            store.close()
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    shutil.copy(path, tmp_path / "copy")
    read_in_another_process(path)
    store.ship({"A": 1})
    assert units_after_a_crash(path) == 9


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["store.close()", "del store", "pass"])
def test_program_that_ends_leaves_no_write_ahead_log(ending: str, path: Path) -> None:
    program = "import distinv; store = distinv.InventoryStore('store.db'); store.put_item('A'); "
    subprocess.run([sys.executable, "-c", program + ending], cwd=path.parent, check=True)
    assert {each.name for each in path.parent.iterdir()} == {"store.db", "store.db.lock"}


@pytest.mark.parametrize("suffix", SIDE_FILES)
@pytest.mark.parametrize("happens", [remove, replace_with_a_copy])
def test_lost_side_file_refuses_the_next_sale_and_keeps_the_earlier_ones(
    happens: Callable[[Path], None], suffix: str, store: InventoryStore, path: Path
) -> None:
    happens(Path(f"{path}{suffix}"))
    with pytest.raises(StorageError, match=f"store.db{suffix} was removed, moved or replaced"):
        store.ship({"A": 1})
    assert units_after_a_crash(path) == 10


def run_on_the_store(path: Path, statement: str) -> subprocess.CompletedProcess[str]:
    program = f"import distinv, sys; store = distinv.InventoryStore(sys.argv[1]); {statement}"
    return subprocess.run([sys.executable, "-c", program, path], capture_output=True, text=True)


@pytest.mark.slow
@pytest.mark.parametrize("happens", [remove, replace_with_a_copy])
def test_store_takes_a_lost_lock_again(
    happens: Callable[[Path], None], store: InventoryStore, path: Path
) -> None:
    happens(Path(f"{path}.lock"))
    store.ship({"A": 1})
    assert "is in use" in run_on_the_store(path, "pass").stderr
    assert units_after_a_crash(path) == 9


@pytest.mark.slow
def test_server_takes_a_lost_lock_again_after_a_checkpoint(path: Path) -> None:
    log = Log(StateMachine(str(path)))
    session = log.open()
    log.machine.checkpointer()()
    Path(f"{path}.lock").unlink()
    log.send(session, 1, calls.put_item("A"))
    log.machine.checkpointer()()
    assert "is in use" in run_on_the_store(path, "pass").stderr
    log.machine.close()


@pytest.mark.slow
def test_sales_continue_if_a_process_only_read_the_unlocked_store(
    store: InventoryStore, path: Path
) -> None:
    Path(f"{path}.lock").unlink()
    assert run_on_the_store(path, "print(store.available('A'))").stdout == "10\n"
    store.ship({"A": 1})
    assert units_after_a_crash(path) == 9


@pytest.mark.slow
def test_units_that_a_process_sold_from_the_unlocked_store_are_not_sold_again(
    store: InventoryStore, path: Path
) -> None:
    Path(f"{path}.lock").unlink()
    run_on_the_store(path, "store.ship({'A': 10})").check_returncode()
    with pytest.raises(StorageError, match="another process was able to change the store"):
        store.ship({"A": 1})
    assert units_after_a_crash(path) == 0


@pytest.mark.slow
def test_sale_is_refused_while_another_store_holds_the_new_lock(
    store: InventoryStore, path: Path
) -> None:
    Path(f"{path}.lock").unlink()
    with InventoryStore(path) as other:
        with pytest.raises(StorageError, match="another process may be using the store"):
            store.ship({"A": 1})
        assert other.available("A") == 10


def test_outdated_write_ahead_log_is_not_left_next_to_the_store(
    store: InventoryStore, path: Path, tmp_path: Path
) -> None:
    outdated = shutil.copy(f"{path}-wal", tmp_path / "outdated")
    store.ship({"A": 1})
    os.replace(outdated, f"{path}-wal")
    with pytest.raises(StorageError, match="removed, moved or replaced"):
        store.ship({"A": 1})
    assert units_after_a_crash(path) == 9


@pytest.mark.parametrize("suffix", ["", *SIDE_FILES])
@pytest.mark.parametrize("step", ["flush", "checkpoint", "snapshot"])
def test_server_relies_on_no_file_that_was_removed(step: str, suffix: str, path: Path) -> None:
    log = Log(StateMachine(str(path)))
    log.set_voters()
    steps = {
        "checkpoint": log.machine.checkpointer(),
        "snapshot": log.machine.snapshot_writer(path.with_name("snapshot")),
        "flush": log.machine.flush,
    }
    log.open()
    Path(f"{path}{suffix}").unlink()
    with pytest.raises(StorageError, match="removed, moved or replaced"):
        steps[step]()
    log.machine.abandon()


def test_store_works_through_a_link_and_after_a_change_of_directory(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("link").symlink_to(path)
    with InventoryStore("link") as store:
        monkeypatch.chdir(path.parent)
        store.put_item("A")
        Path(f"{path}-wal").unlink()
        with pytest.raises(StorageError, match="-wal was removed"):
            store.receive({"A": 1})


@pytest.mark.slow
@pytest.mark.parametrize("first", ["link", "store.db"])
@pytest.mark.parametrize("second", ["link", "other-link", "store.db"])
def test_store_cannot_be_opened_twice_through_a_link(first: str, second: str, path: Path) -> None:
    path.with_name("link").symlink_to(path)
    path.with_name("other-link").symlink_to(path)
    with InventoryStore(path.with_name(first)), pytest.raises(StorageError, match="is in use"):
        InventoryStore(path.with_name(second))
    InventoryStore(path.with_name(second)).close()


def test_store_with_a_relative_path_follows_its_renamed_directory(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(path.parent)
    with InventoryStore(path.name) as store:
        store.put_item("A")
        renamed = path.parent.rename(tmp_path / "renamed")
        store.receive({"A": 1})
        assert units_after_a_crash(renamed / path.name) == 1
        (renamed / f"{path.name}.lock").unlink()
        assert store.backup(tmp_path / "backup.db").seq == 2


def test_store_behind_a_relative_link_follows_its_renamed_directory(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(path.parent)
    Path("link").symlink_to(path.name)
    with InventoryStore("link") as store:
        store.put_item("A")
        renamed = path.parent.rename(tmp_path / "renamed")
        store.receive({"A": 1})
        assert units_after_a_crash(renamed / path.name) == 1


def test_store_keeps_its_lock_when_only_the_directory_of_its_link_moves(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in "app", "retired":
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "app")
    Path("link").symlink_to(path)
    with InventoryStore("link") as store:
        store.put_item("A")
        (tmp_path / "app").rename(tmp_path / "retired" / "app")
        store.receive({"A": 1})
        assert units_after_a_crash(path) == 1


def test_renamed_store_removes_its_own_foreign_log_and_not_its_successors(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(path.parent)
    with InventoryStore(path.name) as store:
        store.put_item("A")
        renamed = path.parent.rename(tmp_path / "renamed")
        path.parent.mkdir()
        Path(f"{path}-wal").touch()
        replace_with_a_copy(renamed / f"{path.name}-wal")
        with pytest.raises(StorageError, match="removed, moved or replaced"):
            store.receive({"A": 1})
        assert Path(f"{path}-wal").exists()
        assert not (renamed / f"{path.name}-wal").exists()


def test_checkpoint_reports_a_failing_disk_as_a_storage_error(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*arguments: object) -> None:
        raise OSError("Input/output error")

    machine = StateMachine(str(path))
    checkpoint = machine.checkpointer()
    with monkeypatch.context() as patch:
        patch.setattr(os.path, "samestat", fail)
        with pytest.raises(StorageError, match="cannot be synced"):
            checkpoint()
    machine.abandon()
