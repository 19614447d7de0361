"""Stores that a snapshot has replaced, which stay in the data directory for the operator.

`damaged-1/` holds the first store that a repair replaced, and `damaged-2/` the latest. They
are deleted when their space is needed, because nothing readable in them contradicted the cluster.

`contradicted-<n>/` holds a store with commands that the cluster's history lacks. It may be their
only copy, so the server never deletes it.

The archive of a lost journal (`archive.py`) can become either. It is kept until its store has been
compared with the cluster's history. If that contains it, the archive gets a file `confirmed`, and
is deleted when its space is needed or the next such archive is confirmed.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from itertools import count
from pathlib import Path

from distinv.inventory.database.file import sync_directory
from distinv.runtime.archive import CONTRADICTED, archives_of_lost_journals
from distinv.storage.failures import disk_failure

_FIRST_DAMAGED = "damaged-1"
_LATEST_DAMAGED = "damaged-2"
_CONFIRMED = "confirmed"


def keep_damaged(store: Path) -> None:
    """Move a closed, damaged store out of the way. Raises StorageError."""
    folder = store.with_name(_FIRST_DAMAGED)
    if folder.exists():
        folder = store.with_name(_LATEST_DAMAGED)
    shutil.rmtree(folder, ignore_errors=True)
    _move(store, folder)


def keep_contradicted(store: Path) -> None:
    """Move a closed store to a new folder that is never deleted. Raises StorageError."""
    _move(store, _next_contradicted(store.parent))


def _next_contradicted(data_dir: Path) -> Path:
    folders = (data_dir / f"{CONTRADICTED}{number}" for number in count(1))
    return next(folder for folder in folders if not folder.exists())


def unconfirmed_archives(data_dir: Path) -> list[Path]:
    """Return the archives of lost journals that await their comparison. Raises OSError."""
    archives = archives_of_lost_journals(data_dir)
    return [archive for archive in archives if not (archive / _CONFIRMED).exists()]


def _confirmed_archives(data_dir: Path) -> list[Path]:
    archives = archives_of_lost_journals(data_dir)
    return [archive for archive in archives if (archive / _CONFIRMED).exists()]


def confirm_archive(archive: Path) -> None:
    """Record that the cluster has all that is readable in an archive. Raises OSError."""
    for earlier in _confirmed_archives(archive.parent):
        shutil.rmtree(earlier, ignore_errors=True)
    (archive / _CONFIRMED).touch()


def keep_contradicted_archive(archive: Path) -> None:
    """Turn an archive into a folder that is never deleted. Raises OSError."""
    archive.rename(_next_contradicted(archive.parent))
    sync_directory(archive.parent)


def contradicted_stores(data_dir: Path) -> list[Path]:
    """Return the folders that `keep_contradicted` has created and the operator has not removed."""
    try:
        return sorted(data_dir.glob(f"{CONTRADICTED}*"))
    except OSError:
        return []


def _move(store: Path, folder: Path) -> None:
    try:
        folder.mkdir()
        for name in (store.name, f"{store.name}-wal"):
            with suppress(FileNotFoundError):
                store.with_name(name).rename(folder / name)
        sync_directory(folder)
        sync_directory(store.parent)
    except OSError as error:
        raise disk_failure(store.parent, error) from error


def make_room(data_dir: Path, needed_bytes: int) -> str:
    """Free `needed_bytes` by deleting damaged stores. Return the shortfall in words, or "".

    Nothing is deleted unless that frees enough.
    """
    try:
        free_bytes = shutil.disk_usage(data_dir).free
        if free_bytes >= needed_bytes:
            return ""
        folders = [data_dir / _LATEST_DAMAGED, data_dir / _FIRST_DAMAGED]
        folders += _confirmed_archives(data_dir)
        if free_bytes + sum(map(_size_of, folders)) >= needed_bytes:
            for folder in folders:
                shutil.rmtree(folder, ignore_errors=True)
                free_bytes = shutil.disk_usage(data_dir).free
                if free_bytes >= needed_bytes:
                    return ""
    except OSError:
        return ""  # If the disk is faulty, the write that follows reports that.
    return (
        f"({needed_bytes / 1e6:,.0f} MB needed, {free_bytes / 1e6:,.0f} MB free); free some space "
        f"in {data_dir}"
    )


def _size_of(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())
