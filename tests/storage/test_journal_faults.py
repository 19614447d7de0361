"""Tests that disk faults, lock conflicts and bad formats stop the journal with a clear error."""

import errno
import os
import shutil
import subprocess
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from storage_kit import SMALL_SEGMENT, FailingFiles, journal, read_back, reopened

from distinv.errors import CorruptLog, StorageError
from distinv.storage.api import Record
from distinv.storage.files import Files
from distinv.storage.journal import Journal
from distinv.testing.conformance.storage_fixtures import IDENTITY, PROMISE, log_of, records_of


def rejects_all_calls(storage: Journal) -> bool:
    with pytest.raises(StorageError):
        storage.commit([PROMISE])
    with pytest.raises(StorageError):
        storage.commit([])
    with pytest.raises(StorageError):
        storage.read(1, 1, 100)
    return True


@pytest.mark.parametrize("operation", ["write", "sync_data"])
def test_failed_commit_is_never_retried(operation: str, tmp_path: Path) -> None:
    files = FailingFiles()
    storage = journal(tmp_path, files)
    storage.recover()
    first = log_of(b"a")
    storage.commit([IDENTITY, *records_of(first)])
    files.failing[operation] = errno.EIO
    with pytest.raises(StorageError, match="a file operation failed"):
        storage.commit([PROMISE])
    files.failing.clear()
    files.calls.clear()
    assert rejects_all_calls(storage)
    assert files.calls == [], "the disk must not be accessed again"
    storage.close()
    found, _ = read_back(tmp_path)
    assert list(found.entries) == first, "acknowledged entries must survive"


def remove(directory: Path) -> None:
    shutil.rmtree(directory)


def move(directory: Path) -> None:
    directory.rename(directory.parent / "elsewhere")


def restore_an_older_copy(directory: Path) -> None:
    shutil.copytree(directory, directory.parent / "copy")
    shutil.rmtree(directory)
    (directory.parent / "copy").rename(directory)


def remove_the_segments(directory: Path) -> None:
    shutil.rmtree(directory / "journal")


def put_a_file_in_its_place(directory: Path) -> None:
    shutil.rmtree(directory)
    directory.write_text("")


@pytest.mark.parametrize(
    "happens",
    [remove, move, restore_an_older_copy, remove_the_segments, put_a_file_in_its_place],
)
@pytest.mark.parametrize("records", [[PROMISE], []])
def test_commit_fails_if_data_directory_was_moved_or_deleted(
    happens: Callable[[Path], None], records: list[Record], tmp_path: Path
) -> None:
    """Writes to an unlinked file succeed, but must not be acknowledged as durable."""
    storage = journal(tmp_path / "node")
    storage.recover()
    storage.commit([IDENTITY])
    happens(tmp_path / "node")
    with pytest.raises(StorageError, match="removed, moved or replaced"):
        storage.commit(records)
    assert rejects_all_calls(storage)
    storage.close()


def test_deleted_lock_file_stops_the_journal(tmp_path: Path) -> None:
    """Without the lock file, a second server could open the same directory."""
    storage = journal(tmp_path)
    storage.recover()
    (tmp_path / "lock").unlink()
    with pytest.raises(StorageError, match="lock: this file was removed"):
        storage.commit([])
    storage.close()


def test_unencodable_record_stops_the_journal(tmp_path: Path) -> None:
    """An out-of-range number is a bug in the caller, and must fail before anything is written."""
    storage = journal(tmp_path)
    storage.recover()
    storage.commit([IDENTITY])
    with pytest.raises(StorageError, match="was interrupted"):
        storage.commit([PROMISE, type(PROMISE)(type(PROMISE.ballot)(-1, 0))])
    assert rejects_all_calls(storage)
    storage.close()
    assert read_back(tmp_path)[0].node == IDENTITY.node


def test_every_commit_is_synced_before_it_returns(tmp_path: Path) -> None:
    files = FailingFiles()
    storage = journal(tmp_path, files)
    storage.recover()
    for entry in log_of(*(b"x" * 1_000 for _ in range(12))):
        files.calls.clear()
        storage.commit(records_of([entry]))
        calls = list(files.calls)
        (synced,) = (what for name, what in calls if name == "sync_data")
        on_segment = [name for name, what in calls if what == synced]
        assert on_segment[-2:] == ["write", "sync_data"]
    storage.close()


def test_segment_is_complete_and_renamed_before_use(tmp_path: Path) -> None:
    files = FailingFiles()
    storage = journal(tmp_path, files)
    storage.recover()
    for entry in log_of(*(b"x" * 1_000 for _ in range(12))):
        storage.commit(records_of([entry]))
    storage.close()
    steps: dict[object, str] = {}
    latest: object = None
    for name, what in files.calls:
        if name == "write_zeros":
            latest = what
            steps[latest] = name
        elif name in ("sync", "replace", "sync_directory") and latest is not None:
            steps[latest] += f" {name}"
        elif name == "sync_data":
            assert steps[what] == "write_zeros sync replace sync_directory"
    names = [name for name, _ in files.calls]
    assert names.count("sync_data") == 12
    assert names.count("write_zeros") > 4


def test_recovery_syncs_existing_data_before_using_it(tmp_path: Path) -> None:
    """A killed process may have left its last write in the page cache only."""
    storage, _ = reopened(tmp_path)
    storage.commit([IDENTITY, PROMISE])
    storage.close()
    for operation in ("sync", "sync_directory"):
        files = FailingFiles(failing={operation: errno.EIO})
        with pytest.raises(StorageError, match="a file operation failed"):
            journal(tmp_path, files).recover()
    assert read_back(tmp_path)[0].node == IDENTITY.node


# --- a full disk ------------------------------------------------------------------------------


def fill(storage: Journal, number: int) -> tuple[int, str]:
    """Commit up to `number` entries; return how many succeeded and the error message, if any."""
    entries = log_of(*(b"x" * 1_000 for _ in range(number)))
    for done, entry in enumerate(entries):
        try:
            storage.commit(records_of([entry]))
        except StorageError as error:
            return done, str(error)
    return number, ""


def test_full_disk_fails_commit_without_losing_acknowledged_data(tmp_path: Path) -> None:
    files = FailingFiles()
    storage = journal(tmp_path, files)
    storage.recover()
    files.failing["write_zeros"] = errno.ENOSPC
    acknowledged, message = fill(storage, 20)
    assert 0 < acknowledged < 20
    assert "the disk is full" in message
    assert rejects_all_calls(storage)
    storage.close()
    assert sorted(os.listdir(tmp_path / "journal")) == ["0000000001.segment"]
    storage, recovered = reopened(tmp_path)
    assert len(recovered.entries) == acknowledged
    assert not recovered.torn
    rest = log_of(*(b"y" * 1_000 for _ in range(9)), after=recovered.entries[-1].position)
    for entry in rest:
        storage.commit(records_of([entry]))
    storage.close()
    assert list(read_back(tmp_path)[0].entries[acknowledged:]) == rest


class FullOnce(FailingFiles):
    """A disk that is full for one preallocation, and then has space again."""

    def write_zeros(self, descriptor: int, offset: int, end: int) -> None:
        try:
            super().write_zeros(descriptor, offset, end)
        finally:
            self.failing.pop("write_zeros", None)


def test_preallocation_is_retried_after_disk_was_full(tmp_path: Path) -> None:
    """The journal keeps working if space is available by the time the segment is needed."""
    files = FullOnce()
    storage = journal(tmp_path, files)
    storage.recover()
    files.failing["write_zeros"] = errno.ENOSPC
    assert fill(storage, 20) == (20, "")
    assert "write_zeros" not in files.failing
    storage.close()
    assert len(read_back(tmp_path)[0].entries) == 20


def test_failed_sync_during_preallocation_is_not_retried(tmp_path: Path) -> None:
    files = FailingFiles()
    storage = journal(tmp_path, files)
    storage.recover()
    files.failing["sync"] = errno.EIO
    acknowledged, message = fill(storage, 20)
    assert 0 < acknowledged < 20
    assert "a file operation failed" in message
    assert [name for name, _ in files.calls].count("sync") == 2, "one success and one failure"
    assert rejects_all_calls(storage)
    storage.close()


@pytest.fixture
def tiny_disk(tmp_path: Path) -> Iterator[Path]:
    """Mount a 96 kB file system."""
    if os.geteuid() != 0:
        pytest.skip("mounting a file system requires root")
    path = tmp_path / "disk"
    path.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", "size=96k", "tmpfs", str(path)]
    if subprocess.run(command, check=False, capture_output=True).returncode:
        pytest.skip("this machine does not allow mounting a file system")
    yield path
    subprocess.run(["umount", str(path)], check=True)


@pytest.mark.slow
def test_journal_recovers_from_a_real_full_disk(tiny_disk: Path) -> None:
    segment_bytes = 4 * SMALL_SEGMENT
    storage = journal(tiny_disk, Files(), segment_bytes)
    storage.recover()
    acknowledged, message = fill(storage, 500)
    assert 20 < acknowledged < 500
    assert "the disk is full" in message
    assert rejects_all_calls(storage)
    storage.close()
    storage = journal(tiny_disk, Files(), segment_bytes)
    assert len(storage.recover().entries) == acknowledged, "a full disk must stay readable"
    storage.close()
    subprocess.run(["mount", "-o", "remount,size=4m", str(tiny_disk)], check=True)
    storage = journal(tiny_disk, Files(), segment_bytes)
    entries = storage.recover().entries
    more = log_of(*(b"y" * 1_000 for _ in range(50)), after=entries[-1].position)
    for entry in more:
        storage.commit(records_of([entry]))
    storage.close()
    assert len(read_back(tiny_disk)[0].entries) == acknowledged + 50


# --- opening a data directory -----------------------------------------------------------------


def test_second_server_cannot_open_locked_directory(tmp_path: Path) -> None:
    storage = journal(tmp_path)
    storage.recover()
    storage.commit([IDENTITY])
    second = journal(tmp_path)
    with pytest.raises(StorageError, match=rf"in use by a running server \(pid {os.getpid()}\)"):
        second.recover()
    second.close()
    storage.commit([PROMISE])
    storage.close()
    assert second.recover().node == IDENTITY.node
    second.close()


def test_lock_is_released_when_recovery_fails(tmp_path: Path) -> None:
    storage = journal(tmp_path)
    storage.recover()
    storage.close()
    segment = tmp_path / "journal" / "0000000001.segment"
    head = segment.read_bytes()
    segment.write_bytes(b"?" + head[1:])
    damaged = journal(tmp_path)
    with pytest.raises(CorruptLog):
        damaged.recover()
    segment.write_bytes(head)
    reopened(tmp_path)[0].close()


def test_unsupported_format_is_not_reported_as_corruption(tmp_path: Path) -> None:
    storage = journal(tmp_path)
    storage.recover()
    storage.commit([IDENTITY])
    storage.close()
    segment = tmp_path / "journal" / "0000000001.segment"
    data = segment.read_bytes()
    head = data[:8] + (3).to_bytes(4, "big")
    segment.write_bytes(head + zlib.crc32(head).to_bytes(4, "big") + data[16:])
    with pytest.raises(
        StorageError, match="has format 3, but this release supports only 1 to 2"
    ) as caught:
        reopened(tmp_path)
    assert not isinstance(caught.value, CorruptLog)


def test_recover_fails_if_directory_cannot_be_created(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("in the way")
    with pytest.raises(StorageError, match="file"):
        reopened(tmp_path / "file" / "data")
    with pytest.raises(StorageError, match="file"):
        reopened(tmp_path / "file")


def test_missing_directories_are_created(tmp_path: Path) -> None:
    path = tmp_path / "a" / "b"
    storage, _ = reopened(path)
    storage.commit([IDENTITY])
    storage.close()
    assert read_back(path)[0][0] == IDENTITY.node


def test_recovery_removes_unfinished_segment(tmp_path: Path) -> None:
    storage, _ = reopened(tmp_path)
    storage.commit([IDENTITY])
    storage.close()
    unfinished = tmp_path / "journal" / "next.unfinished"
    unfinished.write_bytes(b"\0" * 100)
    assert read_back(tmp_path)[0].node == IDENTITY.node
    assert not unfinished.exists()
