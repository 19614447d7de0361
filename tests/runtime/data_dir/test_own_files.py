"""A server moves and deletes only what it has created, also in the archives of release 0.5."""

import errno
import os
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from distinv._util.disk import failing_reads
from distinv.config import Limits
from distinv.runtime.data_dir import kept_stores, old_data
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots
from distinv.server.peers.dissolving import Outdated

LOST = Outdated(7, 99, "Damage.")
OLD = f"outdated-{5:016x}"
SEGMENT = "journal/0000000001.segment"
FOREIGN = (
    "shop.key",
    "lost+found/#12",
    "store.sqlite3.bak",
    "snapshot-20261231.sqlite3",
    "snapshot-1.sqlite3-copy",
    "journal/README",
    "uncompared-notes/store.sqlite3",
    "contradicted-1.tar",
    f"{OLD}.copy/journal-problem",
    f"{OLD}.copy/released",
    f"{OLD}.copy/store.sqlite3",
)


def create(folder: Path, *names: str) -> None:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(name.ljust(100))


def files_in(folder: Path) -> set[str]:
    return {each.relative_to(folder).as_posix() for each in folder.rglob("*") if each.is_file()}


@pytest.fixture
def free_all(monkeypatch):
    """A function that makes the server delete everything that it may."""
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=0))
    return lambda data_dir: kept_stores.make_room(data_dir, 1)


def test_foreign_files_survive_a_rejoin_and_the_deletion_of_its_archive(tmp_path, free_all):
    create(tmp_path, SEGMENT, STORE_FILE, "applied", *FOREIGN)
    FileSnapshots(tmp_path, Limits())
    old_data.set_aside(tmp_path, LOST)
    (folder,) = kept_stores.uncompared_stores(tmp_path)
    assert files_in(folder) == {SEGMENT, STORE_FILE, "applied", "successor", "journal-problem"}
    kept_stores.release(folder)
    free_all(tmp_path)
    assert files_in(tmp_path) == {"lock", *FOREIGN}
    assert not folder.exists()
    assert kept_stores.contradicted_stores(tmp_path) == []


def test_damaged_stores_stay_outside_an_archive(tmp_path):
    create(tmp_path, STORE_FILE, f"damaged-1/{STORE_FILE}")
    old_data.set_aside(tmp_path, LOST)
    assert (tmp_path / "damaged-1" / STORE_FILE).exists()


def test_only_the_servers_files_are_deleted_from_an_old_archive(tmp_path, free_all):
    markers = "successor", "journal-problem", "released"
    create(tmp_path / OLD, SEGMENT, STORE_FILE, f"damaged-1/{STORE_FILE}", *markers, *FOREIGN)
    free_all(tmp_path)
    assert files_in(tmp_path / OLD) == {*markers, *FOREIGN}
    assert kept_stores.uncompared_stores(tmp_path) == []
    assert old_data.put_back_us(tmp_path) == 0


@pytest.mark.parametrize("markers", [("successor",), ("successor", "journal-problem")])
def test_damaged_stores_in_an_old_archive_make_room(tmp_path, free_all, markers):
    create(tmp_path / OLD, STORE_FILE, f"damaged-1/{STORE_FILE}", *markers)
    free_all(tmp_path)
    assert files_in(tmp_path / OLD) == {STORE_FILE, *markers}


def test_foreign_files_do_not_count_as_room(tmp_path, free_all):
    create(tmp_path, f"damaged-1/{STORE_FILE}", "damaged-1/salvaged")
    assert kept_stores.make_room(tmp_path, 150)
    assert (tmp_path / "damaged-1" / STORE_FILE).exists()


def test_foreign_files_stay_in_the_folders_of_replaced_stores(tmp_path, free_all):
    notes = {"damaged-1/notes", "damaged-2/notes", "uncompared-0000000a/notes"}
    create(tmp_path, STORE_FILE, f"uncompared-0000000a/{STORE_FILE}", *notes)
    kept_stores.keep_damaged(tmp_path / STORE_FILE)
    assert (tmp_path / "damaged-2" / STORE_FILE).exists()
    kept_stores.release(tmp_path / "uncompared-0000000a")
    assert kept_stores.uncompared_stores(tmp_path) == []
    free_all(tmp_path)
    assert files_in(tmp_path) == {*notes, "uncompared-0000000a/released"}


def test_nothing_is_deleted_through_a_link(tmp_path, free_all):
    create(tmp_path, f"elsewhere/{STORE_FILE}", f"elsewhere/{SEGMENT}")
    data_dir = tmp_path / "node"
    create(data_dir / OLD, STORE_FILE, "journal-problem", "released")
    (data_dir / "damaged-1").symlink_to(tmp_path / "elsewhere")
    (data_dir / OLD / "journal").symlink_to(tmp_path / "elsewhere/journal")
    free_all(data_dir)
    assert not (data_dir / OLD / STORE_FILE).exists()
    assert files_in(tmp_path / "elsewhere") == {STORE_FILE, SEGMENT}


def test_journal_on_another_disk_is_archived_despite_a_bad_sector(tmp_path, monkeypatch):
    def read_bad_sector(path):
        yield failing_reads.Chunk(offset=0, size_bytes=100, data=None)

    def replace_within_a_disk(source, target):
        if source.parent.is_symlink():
            raise OSError(errno.EXDEV, "Invalid cross-device link")
        os.replace(source, target)

    create(tmp_path, f"disk/{SEGMENT}", f"node/{STORE_FILE}")
    (tmp_path / "node/journal").symlink_to(tmp_path / "disk/journal")
    monkeypatch.setattr(Path, "replace", replace_within_a_disk)
    monkeypatch.setattr(failing_reads, "read_chunks", read_bad_sector)
    old_data.set_aside(tmp_path / "node", LOST)
    assert (tmp_path / "node/journal").is_symlink()
    assert files_in(tmp_path / "disk") == set()
    assert (tmp_path / f"node/outdated-{7:016x}" / SEGMENT).read_bytes() == bytes(100)
