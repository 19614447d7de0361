"""Tests of the storage thread: ordering, group commit, failure and shutdown.

Commits block until the test releases them, so no test has to sleep.
"""

import queue
import threading
from collections.abc import Sequence
from pathlib import Path

import pytest
from storage_kit import journal, read_back

from distinv.entry import Entry
from distinv.errors import StorageError
from distinv.runtime import storage_thread
from distinv.runtime.storage_thread import StorageThread
from distinv.storage.api import Record, Recovered
from distinv.storage.memory import MemoryStorage
from distinv.testing.conformance.storage_fixtures import PROMISE, log_of, records_of


class GatedStorage:
    """A storage whose commits signal that they have begun, then wait for an error or None.

    Empty commits, which are only health checks, return immediately.
    """

    gone = False

    def __init__(self) -> None:
        self.begun: queue.Queue[list[Record]] = queue.Queue()
        self.outcomes: queue.Queue[Exception | None] = queue.Queue()
        self.memory = MemoryStorage()
        self.memory.recover()

    def recover(self) -> Recovered:
        return self.memory.recover()

    def commit(self, records: Sequence[Record]) -> None:
        if self.gone:
            raise StorageError("the disk was taken out")
        if not records:
            return
        self.begun.put(list(records))
        if (error := self.outcomes.get(timeout=10)) is not None:
            raise error
        self.memory.commit(records)

    def read(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        raise AssertionError("the thread must not read")

    def close(self) -> None:
        raise AssertionError("the thread must not close the storage")


class Results:
    """Collects the results that the storage thread reports."""

    def __init__(self) -> None:
        self.queue: queue.Queue[int | StorageError] = queue.Queue()

    def __call__(self, result: int | StorageError) -> None:
        self.queue.put(result)

    def next(self) -> int | StorageError:
        return self.queue.get(timeout=10)

    def rest(self) -> list[int | StorageError]:
        return [self.queue.get() for _ in range(self.queue.qsize())]


@pytest.fixture
def gated() -> GatedStorage:
    return GatedStorage()


@pytest.fixture
def results() -> Results:
    return Results()


def test_queued_writes_are_committed_together(gated: GatedStorage, results: Results) -> None:
    first, second, third, fourth = records_of(log_of(b"a", b"b", b"c", b"d"))
    thread = StorageThread(gated, results)
    thread.submit(1, [first])
    assert gated.begun.get(timeout=10) == [first]
    thread.submit(2, [second, PROMISE])
    thread.submit(3, [])
    thread.submit(7, [third])
    gated.outcomes.put(None)
    assert results.next() == 1
    assert gated.begun.get(timeout=10) == [second, PROMISE, third]
    thread.submit(8, [fourth])
    gated.outcomes.put(None)
    assert results.next() == 7
    assert gated.begun.get(timeout=10) == [fourth]
    gated.outcomes.put(None)
    assert results.next() == 8
    thread.close()
    assert results.rest() == []
    assert len(gated.memory.read(1, 4, 1_000)) == 4


def test_empty_write_is_acknowledged(gated: GatedStorage, results: Results) -> None:
    thread = StorageThread(gated, results)
    thread.submit(5, [])
    assert results.next() == 5
    thread.close()
    assert gated.begun.empty()


def test_idle_thread_checks_storage_health(
    gated: GatedStorage, results: Results, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(storage_thread, "_POLL_INTERVAL_S", 0.001)
    thread = StorageThread(gated, results)
    gated.gone = True
    assert "taken out" in str(results.next())
    thread.close()


def test_close_checks_storage_health(gated: GatedStorage, results: Results) -> None:
    thread = StorageThread(gated, results)
    gated.gone = True
    thread.close()
    assert "taken out" in str(results.next())


def test_close_commits_queued_writes(gated: GatedStorage, results: Results) -> None:
    first, second = records_of(log_of(b"a", b"b"))
    thread = StorageThread(gated, results)
    thread.submit(1, [first])
    gated.begun.get(timeout=10)
    thread.submit(2, [second])
    closing = threading.Thread(target=thread.close)
    closing.start()
    gated.outcomes.put(None)
    gated.outcomes.put(None)
    closing.join()
    assert results.rest() == [1, 2]
    thread.submit(3, [PROMISE])
    thread.close()
    assert results.rest() == []
    assert len(gated.memory.read(1, 2, 1_000)) == 2


@pytest.mark.parametrize("error", [StorageError("the disk failed"), RuntimeError("a bug")])
def test_thread_reports_nothing_after_a_failure(
    gated: GatedStorage, results: Results, error: Exception
) -> None:
    thread = StorageThread(gated, results)
    thread.submit(1, [PROMISE])
    gated.begun.get(timeout=10)
    thread.submit(2, [PROMISE])
    gated.outcomes.put(error)
    result = results.next()
    assert isinstance(result, StorageError)
    assert str(error) in str(result)
    thread.submit(3, [PROMISE])
    thread.close()
    assert results.rest() == []
    assert gated.begun.empty(), "queued writes must not be attempted"


def test_storage_thread_works_with_real_journal(tmp_path: Path, results: Results) -> None:
    storage = journal(tmp_path)
    storage.recover()
    entries = log_of(*(b"x" * number for number in range(200)))
    thread = StorageThread(storage, results)
    for entry in entries:
        thread.submit(entry.index, records_of([entry]))
    thread.close()
    storage.close()
    tickets = [result for result in results.rest() if isinstance(result, int)]
    assert tickets == sorted(set(tickets))
    assert tickets[-1] == 200
    assert list(read_back(tmp_path)[0].entries) == entries


class TimedDisk:
    """A storage with a virtual clock, which each commit advances by `sync_s`."""

    def __init__(self, monkeypatch):
        self.now, self.sync_s, self.error, self.writes = 0.0, 0.001, None, 0
        monkeypatch.setattr(storage_thread, "monotonic", lambda: self.now)
        self.results = Results()
        self.thread = StorageThread(self, self.results, inline_s=0.005)

    def commit(self, records):
        self.now += self.sync_s if records else 0
        if self.error:
            raise self.error

    def is_inline(self):
        """Complete one write, and return whether it ran on the caller's thread."""
        self.writes += 1
        if self.thread.submit(self.writes, [PROMISE]):
            return True
        assert self.results.next() == self.writes
        with self.thread._committing:
            return False


@pytest.fixture
def disk(monkeypatch):
    disk = TimedDisk(monkeypatch)
    assert [disk.is_inline() for _ in range(3)] == [False, True, True]
    yield disk
    disk.thread.close()


@pytest.mark.parametrize(("stall_s", "remembered_s"), [(0.2, 80), (60, 600)])
def test_stall_blocks_the_caller_once_and_is_remembered(disk, stall_s, remembered_s):
    disk.sync_s = stall_s
    assert [disk.is_inline() for _ in range(3)] == [True, False, False]
    disk.sync_s = 0.001
    assert not any(disk.is_inline() for _ in range(100))
    disk.now += remembered_s
    assert disk.is_inline()


def test_steadily_slow_disk_is_left_to_the_thread(disk):
    disk.sync_s = 0.02
    assert sum(disk.is_inline() for _ in range(20)) == 1


def test_failed_inline_commit_is_reported_once_and_ends_all_writes(disk):
    disk.error = StorageError("the disk is full")
    assert not disk.thread.submit(4, [PROMISE])
    assert not disk.thread.submit(5, [PROMISE])
    disk.thread.close()
    assert disk.results.rest() == [disk.error]


def test_inline_commit_never_overtakes_a_queued_one(gated, results):
    thread = StorageThread(gated, results, inline_s=60)
    with thread._committing:
        assert not thread.submit(1, [PROMISE])
        thread._average_s = 0
    assert not thread.submit(2, [PROMISE])
    for _ in range(2):
        gated.outcomes.put(None)
    thread.close()
    assert results.rest() in ([1, 2], [2])
