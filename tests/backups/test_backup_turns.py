"""Servers that share a machine or a folder take their backups one after another."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from threading import Event

import pytest
from support.polling import DEADLINE_S

from distinv._util import platforms
from distinv._util.disk.paths import state_folder
from distinv.backups import job
from distinv.backups.folder import BackupFolder


@pytest.mark.parametrize("shared", ["machine", "folder"])
def test_second_job_starts_when_the_first_has_ended(tmp_path, monkeypatch, shared):
    folders = [tmp_path, tmp_path]
    if shared == "machine":
        state_folder().mkdir(parents=True)
        folders[1] = tmp_path / "other"
        folders[1].mkdir()
    first, second = (
        job.Job(tmp_path, BackupFolder(path, "shop", 1, 2), datetime.now(UTC)) for path in folders
    )
    has_tried = Event()
    lock_file = platforms.lock_file
    ended = []

    def lock_and_report(descriptor):
        with suppress(BlockingIOError):
            return lock_file(descriptor)
        has_tried.set()
        raise BlockingIOError

    def back_up(request):
        if request is first:
            pool.submit(job.run, second)
            assert has_tried.wait(DEADLINE_S)
        ended.append("first" if request is first else "second")
        has_tried.set()

    monkeypatch.setattr(platforms, "lock_file", lock_and_report)
    monkeypatch.setattr(job, "_back_up", back_up)
    with ThreadPoolExecutor() as pool:
        job.run(first)
    assert ended == ["first", "second"]


def test_backup_that_hangs_does_not_stop_the_others(tmp_path, monkeypatch):
    request = job.Job(tmp_path, BackupFolder(tmp_path, "shop", 1, 2), datetime.now(UTC))
    monkeypatch.setattr(job, "_back_up", lambda _: job.Outcome(file_name="new"))
    with ExitStack() as held:
        job._wait_for_lock(tmp_path / ".distinv-lock", held)
        monkeypatch.setattr(job, "_WAIT_MAX_S", 0.01)
        assert job.run(request).file_name == "new"
