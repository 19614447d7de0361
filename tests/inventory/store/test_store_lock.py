"""A store's lock ends with the store, stays out of forked children, and names its holder."""

import gc
import os
import subprocess
import sys
from pathlib import Path
from textwrap import dedent

import pytest

from distinv import InsufficientStock, InventoryStore, StorageError, UnknownItem

_PRELUDE = """
import os, sys
from pathlib import Path
from distinv import InventoryStore

def fork(work):
    '''Fork a waiting child. The returned function lets it work and exit like any program.'''
    waiting, wake = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(wake)
        os.read(waiting, 1)
        work()
        sys.exit()
    def finish():
        os.write(wake, b"x")
        assert os.waitpid(child, 0)[1] == 0
    return finish

store = InventoryStore("store.db")
store.put_item("A")
store.receive({"A": 10})
"""


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "store.db"


def run_with_forks(path: Path, program: str) -> str:
    if sys.platform != "linux":
        pytest.skip("needs fork, and the guard of the write-ahead log")
    # These programs fork on purpose while the store's thread runs, which Python warns about.
    command = [sys.executable, "-W", "ignore:This process", "-c", _PRELUDE + dedent(program)]
    ran = subprocess.run(command, cwd=path.parent, capture_output=True, text=True, timeout=120)
    assert (ran.returncode, ran.stderr) == (0, "")
    return ran.stdout


def test_dropped_store_is_closed_without_a_collection(path: Path) -> None:
    gc.disable()
    try:
        store = InventoryStore(path)
        store.put_item("A")
        with pytest.raises(UnknownItem):
            store.available("B")
        with pytest.raises(InsufficientStock):
            store.ship({"A": 1})
        del store
        assert not Path(f"{path}-wal").exists()
    finally:
        gc.enable()
    assert InventoryStore(path).seq == 2


@pytest.mark.slow
def test_dropped_store_in_a_cycle_does_not_lock_out_its_successor(path: Path) -> None:
    cycle: list[object] = [InventoryStore(path)]
    cycle.append(cycle)
    del cycle
    InventoryStore(path).close()


def test_iterator_keeps_a_dropped_store_open(path: Path) -> None:
    InventoryStore(path).put_item("A")
    items = InventoryStore(path).iter_items()
    assert [item.sku for item in items] == ["A"]


def test_failed_store_can_be_opened_again_without_close(path: Path) -> None:
    store = InventoryStore(path)
    store.put_item("A")
    store.machine._database.execute("PRAGMA query_only = ON")
    with pytest.raises(StorageError):
        store.receive({"A": 1})
    with InventoryStore(path) as reopened:
        assert reopened.available("A") == 0


@pytest.mark.slow
def test_lock_error_names_this_process(path: Path) -> None:
    expected = rf"\(pid {os.getpid()}\), in this process.*close\(\).*notebook"
    with InventoryStore(path), pytest.raises(StorageError, match=expected):
        InventoryStore(path)


@pytest.mark.slow
def test_lock_error_names_the_parent_and_reloaders(path: Path) -> None:
    program = """
    def work():
        store.close()
        try:
            InventoryStore("store.db")
        except Exception as error:
            assert f"(pid {os.getppid()}), in the parent of this process" in str(error)
            print(error)
    fork(work)()
    """
    assert "reloader" in run_with_forks(path, program)


@pytest.mark.skipif(sys.platform == "win32", reason="needs symbolic links")
def test_pid_is_not_written_through_a_link(path: Path) -> None:
    other = path.with_name("other")
    other.write_text("precious")
    Path(f"{path}.lock").symlink_to(other)
    InventoryStore(path).close()
    assert other.read_text() == "precious"


@pytest.mark.slow
@pytest.mark.parametrize("work", ["None", "InventoryStore('store.db').close()"])
def test_forked_child_neither_locks_nor_loses_the_sales_of_a_later_store(
    path: Path, work: str
) -> None:
    program = f"""
    fork(lambda: {work})
    store.close()
    store = InventoryStore("store.db")
    store.ship({{"A": 1}})
    store.machine._connection.file.close()  # The child must not wake before the lock is free.
    os._exit(0)
    """
    run_with_forks(path, program)
    assert InventoryStore(path).available("A") == 9


@pytest.mark.slow
def test_forked_child_can_take_over_the_store_that_its_parent_has_closed(path: Path) -> None:
    program = """
    def work():
        own = InventoryStore("store.db")
        own.ship({"A": 1})
        assert Path("store.db-shm").exists(), "other readers would not see the locks"
        os._exit(0)
    finish = fork(work)
    store.close()
    finish()
    """
    run_with_forks(path, program)
    assert InventoryStore(path).available("A") == 9


@pytest.mark.slow
def test_forked_child_leaves_the_directory_lock_to_its_parent(path: Path) -> None:
    program = """
    from distinv.storage.lock import lock_directory
    lock = lock_directory(Path())
    fork(lock.close)()
    try:
        lock_directory(Path())
    except Exception as error:
        print(error)
    finish = fork(lambda: None)
    lock.close()
    lock = lock_directory(Path())
    finish()

    def check_no_copy():  # A copy would keep the lock of a killed parent.
        files = [os.path.realpath(link) for link in Path("/proc/self/fd").iterdir()]
        assert not any(file.endswith("lock") for file in files)
    fork(check_no_copy)()
    """
    assert "this process" in run_with_forks(path, program)


@pytest.mark.slow
def test_daemon_can_reopen_a_store_after_closing_all_descriptors(path: Path) -> None:
    program = """
    def daemon():
        store.close()
        os.closerange(3, 256)
        with open("log", "w"), InventoryStore("store.db") as reopened:
            reopened.ship({"A": 1})
            print(reopened.available("A"))
    finish = fork(daemon)
    store.close()
    finish()
    """
    assert run_with_forks(path, program) == "9\n"


def test_leftover_cursor_does_not_keep_the_transaction_of_a_closed_store(path: Path) -> None:
    store = InventoryStore(path)
    store.machine._database.execute("BEGIN IMMEDIATE")
    cursor = store.machine._database.execute("SELECT * FROM sqlite_master")
    store.machine.abandon()
    with InventoryStore(path) as reopened:
        reopened.put_item("A")
    del cursor
