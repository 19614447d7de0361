"""A server remembers that its backups were on another disk. Each `BackupDisk` is a new start."""

import os
from pathlib import Path

import pytest
from support.runtime.stopped_server_kit import Log

from distinv.backups.disk import MARKER, BackupDisk, DiskMissing
from distinv.runtime.data_dir import own_files
from distinv.runtime.data_dir.small_files import save_checked_json
from distinv.runtime.maintenance.recovery import recover

DATA = Path("data")
FOLDER = Path("usb/backups")
LIST = DATA / "backups-disk"


@pytest.fixture(autouse=True)
def _folders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    DATA.mkdir()
    FOLDER.parent.mkdir()


def start(folder=FOLDER, *, is_mounted):
    """Start with the folder's disk, or with the empty mount point on the data's disk."""
    folder = Path(folder)
    disk = BackupDisk(DATA, folder)
    if is_mounted:
        folder.resolve().mkdir(exist_ok=True)
        (folder / MARKER).touch()
    else:
        (folder / MARKER).unlink(missing_ok=True)
    disk.check(is_on_data_disk=not is_mounted)
    if is_mounted:
        disk.mark()
    return disk


@pytest.mark.parametrize("spelling", ["usb/backups", "data/../usb/backups/", "link", "{}/link"])
def test_missing_disk_is_noticed_under_any_path_to_the_folder(spelling, tmp_path):
    Path("link").symlink_to(FOLDER)
    start(is_mounted=True)
    with pytest.raises(DiskMissing, match=r"on purpose, create the empty file .*\.distinv-backups"):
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


def test_missing_disk_is_noticed_behind_a_bind_mount(monkeypatch):
    """The empty folder is still a mount point, and the data has a disk of its own."""
    monkeypatch.setattr(os.path, "ismount", lambda path: True)
    FOLDER.mkdir()
    BackupDisk(DATA, FOLDER).mark()
    BackupDisk(DATA, FOLDER).check(is_on_data_disk=False)
    FOLDER.rename("unplugged")
    FOLDER.mkdir()
    with pytest.raises(DiskMissing):
        BackupDisk(DATA, FOLDER).check(is_on_data_disk=False)


def test_folder_of_release_1_1_is_recognized_by_its_backups_until_it_is_marked(tmp_path):
    save_checked_json(LIST, {str(FOLDER.resolve()): str(tmp_path / "usb")})
    FOLDER.mkdir()
    disk = BackupDisk(DATA, FOLDER)
    with pytest.raises(DiskMissing):
        disk.check(is_on_data_disk=False)
    (FOLDER / "shop.backup").touch()
    with pytest.raises(DiskMissing):
        disk.check(is_on_data_disk=True)
    disk.check(is_on_data_disk=False)
    disk.mark()
    (FOLDER / MARKER).unlink()
    with pytest.raises(DiskMissing):
        disk.check(is_on_data_disk=False)


def test_other_folder_is_accepted_and_the_earlier_disk_is_remembered():
    start(is_mounted=True)
    start("local", is_mounted=False)
    start("nas", is_mounted=True)
    with pytest.raises(DiskMissing):
        start(is_mounted=False)


def test_damaged_list_is_ignored_and_replaced():
    LIST.write_bytes(b"\xff")
    start(is_mounted=False)
    start(is_mounted=True)
    with pytest.raises(DiskMissing):
        start(is_mounted=False)


def test_unusable_list_prevents_no_backup_and_the_running_server_remembers(caplog):
    LIST.mkdir()
    disk = start(is_mounted=True)
    disk.mark()
    assert caplog.text.count("may go unnoticed") == 1
    (FOLDER / MARKER).unlink()
    with pytest.raises(DiskMissing):
        disk.check(is_on_data_disk=True)
    start(is_mounted=False)


def test_list_belongs_to_the_server_and_stays_when_it_starts_over():
    start(is_mounted=True)
    assert LIST.exists()
    assert own_files.foreign_paths(DATA) == own_files.data_files(DATA) == []


@pytest.mark.slow
def test_recovered_server_remembers_the_disk():
    Log().directory(DATA)
    start(is_mounted=True)
    recover(DATA)
    with pytest.raises(DiskMissing):
        start(is_mounted=False)
