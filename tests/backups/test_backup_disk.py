"""A server remembers that its backups were on another disk. Each `BackupDisk` is a new start."""

import os
from pathlib import Path

import pytest
from support.runtime.stopped_server_kit import Log

from distinv.backups.disk import BackupDisk, DiskMissing
from distinv.runtime.data_dir import own_files
from distinv.runtime.maintenance.recovery import recover

DATA = Path("data")
FOLDER = Path("usb/backups")
MARKER = DATA / "backups-disk"


@pytest.fixture(autouse=True)
def _folders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    DATA.mkdir()
    FOLDER.parent.mkdir()


def start(folder=FOLDER, *, is_mounted):
    disk = BackupDisk(DATA, Path(folder))
    disk.check(is_on_data_disk=not is_mounted)
    return disk


@pytest.mark.parametrize("spelling", ["usb/backups", "data/../usb/backups/", "link", "{}/link"])
def test_missing_disk_is_noticed_under_any_path_to_the_folder(spelling, tmp_path):
    Path("link").symlink_to(FOLDER)
    start(is_mounted=True)
    with pytest.raises(DiskMissing, match=r"on purpose, delete .*backups-disk"):
        start(spelling.format(tmp_path), is_mounted=False)


def test_missing_disk_is_noticed_if_a_link_vanishes_with_it():
    FOLDER.symlink_to("this-year")
    start(is_mounted=True)
    FOLDER.unlink()
    with pytest.raises(DiskMissing):
        start(is_mounted=False)


@pytest.mark.parametrize("name", ["Büro 1\n", os.fsdecode(b"caf\xe9")])
def test_missing_disk_is_noticed_for_any_folder_name(name):
    start(name, is_mounted=True)
    with pytest.raises(DiskMissing):
        start(name, is_mounted=False)


def test_missing_disk_is_noticed_if_the_data_has_a_disk_of_its_own(tmp_path, monkeypatch):
    with monkeypatch.context() as mounted:
        mounted.setattr(os.path, "ismount", lambda path: path == tmp_path / "usb")
        start(is_mounted=True)
    with pytest.raises(DiskMissing):
        BackupDisk(DATA, FOLDER).check(is_on_data_disk=False)


def test_other_folder_is_accepted_and_the_earlier_disk_is_remembered():
    start(is_mounted=True)
    start("local", is_mounted=False)
    start("nas", is_mounted=True)
    with pytest.raises(DiskMissing):
        start(is_mounted=False)


def test_damaged_marker_is_ignored_and_replaced():
    MARKER.write_bytes(b"\xff")
    start(is_mounted=False)
    start(is_mounted=True)
    with pytest.raises(DiskMissing):
        start(is_mounted=False)


def test_unusable_marker_prevents_no_backup_and_the_running_server_remembers(caplog):
    MARKER.mkdir()
    disk = start(is_mounted=True)
    disk.check(is_on_data_disk=False)
    assert caplog.text.count("may go unnoticed") == 1
    with pytest.raises(DiskMissing, match="restart the server"):
        disk.check(is_on_data_disk=True)
    start(is_mounted=False)


def test_marker_belongs_to_the_server_and_stays_when_it_starts_over():
    start(is_mounted=True)
    assert MARKER.exists()
    assert own_files.foreign_paths(DATA) == own_files.data_files(DATA) == []


@pytest.mark.slow
def test_recovered_server_remembers_the_disk():
    Log().directory(DATA)
    start(is_mounted=True)
    recover(DATA)
    with pytest.raises(DiskMissing):
        start(is_mounted=False)
