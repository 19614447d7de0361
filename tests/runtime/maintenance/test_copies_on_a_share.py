"""Every copy can be written to a share that refuses write locks, as Linux's SMB client does."""

import fcntl
import os
import sqlite3
import struct
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import unquote

import pytest
from support.runtime.stopped_server_kit import START_US, Log, names_in, tamper

from distinv import InventoryStore, calls
from distinv._util import platforms
from distinv.errors import StorageError
from distinv.inventory.database import snapshot
from distinv.runtime.maintenance.backup import back_up, back_up_store
from distinv.runtime.maintenance.ledger_archive import archive_store, read_ledger
from distinv.runtime.maintenance.salvage import salvage
from distinv.runtime.maintenance.stores import summarize
from distinv.runtime.maintenance.verification import verify
from distinv.runtime.snapshots import STORE_FILE

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not hasattr(fcntl, "F_OFD_SETLK"), reason="needs the locks of Linux"),
]

_SHARE = "share ?#%41&ü"
"""These characters have a meaning in a URI."""


@pytest.fixture
def share(tmp_path, monkeypatch):
    """Return a folder in which each database gets a foreign read lock before SQLite opens it."""
    folder = tmp_path / _SHARE
    folder.mkdir()
    connect, touch = sqlite3.connect, Path.touch

    def refuse_write_locks(path):
        if Path(path).is_relative_to(folder):
            descriptor = os.open(path, os.O_RDWR | os.O_CREAT)
            locks.callback(os.close, descriptor)
            whole_file = struct.pack("hhqqi", fcntl.F_RDLCK, os.SEEK_SET, 0, 0, 0)
            # This kind of lock also conflicts with the locks of its own process.
            fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, whole_file)

    def connect_on_share(name, **options):
        if options.get("uri"):
            refuse_write_locks(unquote(name.removeprefix("file:").partition("?")[0]))
        else:
            refuse_write_locks(name)
        return connect(name, timeout=0, **options)

    def touch_on_share(path, *arguments):  # `VACUUM INTO` opens its file without `connect`.
        touch(path, *arguments)
        refuse_write_locks(path)

    monkeypatch.setattr(sqlite3, "connect", connect_on_share)
    monkeypatch.setattr(Path, "touch", touch_on_share)
    with ExitStack() as locks:
        yield folder


@pytest.fixture
def store(tmp_path):
    with InventoryStore(tmp_path / "stock.db", clock=lambda: START_US) as opened:
        opened.put_item("MUG")
        opened.receive({"MUG": 5})
    return tmp_path / "stock.db"


def killed_server(tmp_path):
    """Return a data directory whose last command, at seq 3, is only in the journal."""
    log = Log(calls.put_item("MUG"), calls.receive({"MUG": 5}), calls.ship({"MUG": 1}))
    return log.directory(tmp_path / "node", stored=4, applied=5)


def check(share, *, seq):
    assert verify(share / "copy").problems == ()
    assert summarize(share / "copy").seq == seq
    assert names_in(share) == ["copy"]


def test_store_is_backed_up_to_a_share(store, share):
    back_up_store(store, share / "copy")
    check(share, seq=2)


def test_compacted_store_is_backed_up_to_a_share(store, share, monkeypatch):
    monkeypatch.setattr(snapshot, "_is_worth_compacting", lambda _: True)
    back_up_store(store, share / "copy")
    check(share, seq=2)


def test_store_in_memory_is_backed_up_to_a_share(share):
    with InventoryStore() as opened:
        opened.put_item("MUG")
        opened.backup(share / "copy")
    check(share, seq=1)


def test_backup_applies_the_journal_on_a_share(tmp_path, share):
    back_up(killed_server(tmp_path), share / "copy")
    check(share, seq=3)


def test_history_is_archived_to_a_share(store, share):
    archive_store(store, 2, share / "copy")
    check(share, seq=2)
    assert list(read_ledger(share / "copy", 0)) == []  # The receipt was not archived.


def test_store_is_salvaged_to_a_share(store, share):
    tamper(store, "DELETE FROM ledger")
    salvaged = salvage(store, share / "copy")
    assert salvaged.lost
    check(share, seq=salvaged.seq)


@pytest.mark.parametrize("has_whole_journal", [True, False])
def test_data_directory_is_salvaged_to_a_share(tmp_path, share, has_whole_journal):
    log = Log(calls.put_item("MUG"), calls.receive({"MUG": 5}), calls.ship({"MUG": 1}))
    compacted = 0 if has_whole_journal else 3
    node = log.directory(tmp_path / "node", stored=4, applied=5, compacted=compacted)
    tamper(node / STORE_FILE, "DELETE FROM levels")
    salvage(node, share / "copy")
    check(share, seq=3)


def test_live_store_keeps_its_locks(share):
    with pytest.raises(StorageError, match="locked"):
        InventoryStore(share / "stock.db")


def test_copy_needs_no_unix_vfs_on_windows(store, tmp_path, monkeypatch):
    connect = sqlite3.connect

    def connect_on_windows(name, **options):
        assert "vfs=" not in str(name)
        return connect(name, **options)

    monkeypatch.setattr(platforms, "HAS_UNIX_SQLITE", False)
    monkeypatch.setattr(sqlite3, "connect", connect_on_windows)
    assert archive_store(store, 2, tmp_path / _SHARE).seq == 1
