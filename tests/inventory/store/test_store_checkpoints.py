"""The main file of an idle `InventoryStore` has every command, without its write-ahead log."""

import os
import shutil
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from queue import SimpleQueue
from threading import Event

import pytest

from distinv import InventoryStore
from distinv.store import checkpoints
from distinv.store.checkpoints import DelayedCheckpoints
from distinv.store.local_machine import LocalMachine


@pytest.fixture
def threads(monkeypatch):
    """The functions of the checkpoints' threads, which each test runs itself without any delay."""
    functions = []

    class Threads:
        @staticmethod
        def start_new_thread(function, arguments):
            functions.append(partial(function, *arguments))

    monkeypatch.setattr(checkpoints, "_thread", Threads)
    monkeypatch.setattr(checkpoints, "DELAY_S", 0)
    monkeypatch.setattr(checkpoints, "_RETRY_S", 0)
    return functions


@pytest.fixture
def path(tmp_path):
    return tmp_path / "stock.sqlite3"


def seq_of_copy(path):
    with InventoryStore(shutil.copy(path, path.with_name("copy.sqlite3"))) as copy:
        assert copy.machine.problems() == []
        return copy.seq


def during_checkpoint(monkeypatch, run, action):
    """Start `action` in another thread within a checkpoint. Return the order of their ends."""
    ends, started = [], Event()
    checkpoint = LocalMachine.checkpoint

    def act():
        started.set()
        action()
        ends.append("action")

    def interrupted_checkpoint(machine):
        futures.append(pool.submit(act))
        started.wait()
        is_done = checkpoint(machine)
        ends.append("checkpoint")
        return is_done

    futures = []
    monkeypatch.setattr(LocalMachine, "checkpoint", interrupted_checkpoint)
    with ThreadPoolExecutor() as pool:
        run()
    futures[0].result()
    return ends


def test_copy_of_an_idle_store_has_every_command(path, monkeypatch):
    seqs = SimpleQueue()
    checkpoint = LocalMachine.checkpoint

    def reported_checkpoint(machine):
        is_done = checkpoint(machine)
        seqs.put((machine.path, machine.seq))
        return is_done

    monkeypatch.setattr(LocalMachine, "checkpoint", reported_checkpoint)
    monkeypatch.setattr(checkpoints, "DELAY_S", 0.001)
    with InventoryStore(path) as store:
        for sku in "MUG", "JUG":
            store.put_item(sku)
            while seqs.get(timeout=60) != (str(path), store.seq):
                pass
            assert seq_of_copy(path) == store.seq


def test_commands_share_one_checkpoint_and_reads_need_none(path, threads):
    with InventoryStore(path) as store, InventoryStore() as in_memory:
        for sku in "MUG", "JUG", "CUP":
            store.put_item(sku)
            in_memory.put_item(sku)
        threads.pop()()
        store.available("MUG")
        assert threads == []


def test_checkpoint_is_retried_until_a_reader_ends(path, threads, monkeypatch):
    results = []
    checkpoint = LocalMachine.checkpoint

    def checkpoint_and_end_reader(machine):
        results.append(checkpoint(machine))
        reader.rollback()
        return results[-1]

    monkeypatch.setattr(LocalMachine, "checkpoint", checkpoint_and_end_reader)
    with InventoryStore(path) as store, closing(sqlite3.connect(path)) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM sqlite_master").fetchall()
        store.put_item("MUG")
        threads.pop()()
        assert results == [False, True]
        assert seq_of_copy(path) == 1


def test_commits_from_before_a_crash_are_checkpointed_without_a_command(path, threads):
    crashed = path.with_name("crashed.sqlite3")
    with InventoryStore(path) as store:
        store.put_item("MUG")
        for suffix in "", "-wal":
            shutil.copy(f"{path}{suffix}", f"{crashed}{suffix}")
    with InventoryStore(crashed):
        threads.pop()()
        assert seq_of_copy(crashed) == 1


def test_transaction_of_an_interrupted_command_does_not_block_the_checkpoint(path, threads):
    with InventoryStore(path) as store:
        store.put_item("MUG")
        with pytest.MonkeyPatch.context() as patch, pytest.raises(SystemExit):  # noqa: PT012
            patch.setattr(store.machine._connection, "commit", sys.exit)
            store.put_item("JUG")
        threads.pop()()
        assert seq_of_copy(path) == store.seq == 1


def test_failed_checkpoint_is_logged_and_leaves_the_store_usable(path, threads, caplog):
    with InventoryStore(path) as store:
        database = store.machine._connection.database
        database.set_authorizer(lambda *arguments: sqlite3.SQLITE_DENY)
        threads.pop()()
        database.set_authorizer(None)
        assert "only in its -wal file" in caplog.text
        store.put_item("MUG")
        threads.pop()()
        assert seq_of_copy(path) == 1


def test_thread_of_a_closed_or_dropped_store_ends(path, threads):
    InventoryStore(path).close()
    InventoryStore(path).put_item("MUG")
    for run in threads:
        run()
    assert not path.with_name("stock.sqlite3-wal").exists()


def test_checkpoint_waits_for_a_running_call(path, threads):
    with InventoryStore(path) as store, ThreadPoolExecutor() as pool:
        delayed: DelayedCheckpoints = store._backend._checkpoints
        with store._backend._lock:
            assert not pool.submit(delayed._attempt).result()
        assert pool.submit(delayed._attempt).result()


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_fork_waits_for_a_checkpoint(path, threads, monkeypatch):
    def fork():
        if (child := os.fork()) == 0:
            os._exit(store._backend._is_running)
        assert os.waitpid(child, 0)[1] == 0

    with InventoryStore(path) as store:
        assert during_checkpoint(monkeypatch, threads.pop(), fork) == ["checkpoint", "action"]


def test_exit_waits_for_a_checkpoint_and_allows_no_other(path, threads, monkeypatch):
    monkeypatch.setattr(checkpoints, "_is_exiting", False)
    with InventoryStore(path) as store:
        ends = during_checkpoint(monkeypatch, threads.pop(), checkpoints._end_checkpoints)
        store.put_item("MUG")
        assert not threads
        assert ends == ["checkpoint", "action"]


def test_store_dropped_during_a_checkpoint_can_be_opened(path, threads, monkeypatch):
    stores = [InventoryStore(path)]

    def reopen():
        stores.clear()
        InventoryStore(path).close()

    assert during_checkpoint(monkeypatch, threads.pop(), reopen) == ["checkpoint", "action"]


@pytest.mark.slow
def test_program_that_exits_with_a_pending_checkpoint_leaves_a_complete_file(path):
    program = (
        "import sys, distinv, distinv.store.checkpoints as checkpoints\n"
        "checkpoints.DELAY_S = 3600\n"
        "store = distinv.InventoryStore(sys.argv[1])\n"
        "store.put_item('MUG')\n"
    )
    subprocess.run([sys.executable, "-c", program, path], check=True, timeout=120)
    assert seq_of_copy(path) == 1
