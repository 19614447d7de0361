"""An intact store can be read without write access, and is never reported as damaged."""

import os
import shutil
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import mkdtemp

import pytest
from support.inventory.inventory_kit import Log

from distinv.api import calls
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.read_only import read_store
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.verification import verify

NOBODY = 65534
SEQ = 2


@pytest.fixture
def folder() -> Iterator[Path]:
    """A temporary directory that, unlike `tmp_path`, other users can access."""
    folder = Path(mkdtemp(prefix="distinv-test-"))
    folder.chmod(0o755)
    yield folder
    shutil.rmtree(folder)


def running_store(folder: Path) -> Log:
    folder.mkdir()
    log = Log(StateMachine(str(folder / "store.sqlite3")))
    log.set_voters()
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.send(session, 2, calls.receive({"A": 3}))
    log.machine.flush()
    return log


@contextmanager
def read_only(folder: Path, mode: int = 0o444) -> Iterator[None]:
    """Make a directory read-only. Root ignores permissions, so switch to another user."""
    for path in folder.iterdir():
        path.chmod(mode)
    folder.chmod(0o555)
    user = os.geteuid()
    if user == 0:
        os.seteuid(NOBODY)
    try:
        yield
    finally:
        os.seteuid(user)
        folder.chmod(0o755)


@pytest.mark.slow
@pytest.mark.parametrize("beside", [(), ("-wal",), ("-wal", "-shm")], ids="+".join)
def test_verify_and_backup_work_in_a_read_only_directory(
    folder: Path, beside: tuple[str, ...]
) -> None:
    """SQLite needs extra files to read a store. Failing to create them does not mean damage."""
    log = running_store(folder / "made")
    if not beside:
        log.machine.close()
    node = folder / "node"
    node.mkdir()
    for suffix in ("", *beside):
        shutil.copy(folder / "made" / f"store.sqlite3{suffix}", node)
    names = sorted(path.name for path in node.iterdir())
    folder.chmod(0o777)
    with read_only(node):
        found = verify(node)
        assert (found.problems, found.seq) == ((), SEQ)
        assert back_up(node, folder / "backup").seq == SEQ
    assert sorted(path.name for path in node.iterdir()) == names
    log.machine.close()


def test_another_user_can_read_the_store_of_a_running_server(folder: Path) -> None:
    log = running_store(folder / "node")
    with read_only(folder / "node"):
        assert verify(folder / "node").seq == SEQ
    log.machine.close()


@pytest.mark.parametrize("running", [True, False])
def test_unreadable_store_is_not_reported_as_damaged(folder: Path, running: bool) -> None:
    log = running_store(folder / "node")
    if not running:
        log.machine.close()
    with read_only(folder / "node", 0o000), pytest.raises(StorageError, match="cannot be"):
        verify(folder / "node")
    log.machine.close()


def test_read_store_retries_if_a_server_starts_writing(tmp_path: Path) -> None:
    """Without a write-ahead log, the reader takes no locks and the file can change under it."""
    log = running_store(tmp_path / "node")
    log.machine.close()
    path = tmp_path / "node" / "store.sqlite3"
    seen: list[int] = []

    def read(database: sqlite3.Connection) -> int:
        seen.append(read_state(database).seq)
        if len(seen) == 1:
            log.machine = StateMachine(str(path))
            log.send(log.open(2), 1, calls.receive({"A": 1}))
            log.machine.flush()
        return seen[-1]

    assert read_store(path, read) == SEQ + 1
    assert seen == [SEQ, SEQ + 1]
    log.machine.close()


def test_read_store_raises_if_file_keeps_being_replaced(tmp_path: Path) -> None:
    path, other = tmp_path / "store.sqlite3", tmp_path / "other"
    with closing(sqlite3.connect(path)) as database:
        database.execute("CREATE TABLE anything (id)")

    def exchange(database: sqlite3.Connection) -> None:
        shutil.copy(path, other)
        other.replace(path)

    with pytest.raises(StorageError, match="try again in a moment"):
        read_store(path, exchange)
