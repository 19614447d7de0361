"""Stores that a snapshot has replaced, which stay in the data directory for the operator.

`damaged-1/` holds the first store that a repair replaced, and `damaged-2/` the latest. They
are deleted when their space is needed, because nothing readable in them contradicted the cluster.

`contradicted-<n>/` holds a store with commands that the cluster's history lacks. It may be their
only copy, so the server never deletes it.

`uncompared-<id>/` holds a store that could not be read when it was replaced. It is kept until
`uncompared_stores.py` has decided which of the two it becomes.

The archive of a lost journal (`archive.py`) awaits the same decision. If it is released, it gets a
file `released`, and is deleted when its space is needed or the next such archive is released.

While either cannot be read, its file `failed-reads` counts the attempts across restarts. After
`READS_MAX`, the damage counts as lasting. Such a folder is deleted only as the last way to make
room, or if two newer ones have lasting damage too.

Deleting a folder removes only the server's own files (`own_files.py`).
"""

import os
import shutil
from contextlib import suppress
from itertools import count
from pathlib import Path

from distinv._util.disk.permissions import PRIVATE_DIRECTORY
from distinv.inventory.database.file import sync_directory
from distinv.runtime.data_dir import own_files
from distinv.runtime.data_dir.old_data import archives_of_lost_journals
from distinv.runtime.data_dir.own_files import (
    ARCHIVE,
    CONTRADICTED,
    DAMAGED,
    FAILED_READS,
    RELEASED,
    UNCOMPARED,
)
from distinv.storage.failures import disk_failure

_FIRST_DAMAGED = "damaged-1"
_LATEST_DAMAGED = "damaged-2"
READS_MAX = 7
"""Failed reads after which damage counts as lasting. By default, they span one minute."""
_UNREADABLE_KEPT = 2


def keep_damaged(store: Path) -> None:
    """Move a closed, damaged store out of the way. Raises StorageError."""
    _move(store, _vacate_damaged(store.parent))


def keep_contradicted(store: Path) -> None:
    """Move a closed store to a new folder that is never deleted. Raises StorageError."""
    _move(store, _next_contradicted(store.parent))


def keep_uncompared(store: Path) -> None:
    """Move a closed store to a new folder that awaits its comparison. Raises StorageError."""
    # A name is never used twice, because the comparison remembers its progress by name.
    _move(store, store.with_name(f"uncompared-{os.urandom(4).hex()}"))


def _vacate_damaged(data_dir: Path) -> Path:
    """Return the path for the next damaged store, and delete the store that had it."""
    folder = data_dir / _FIRST_DAMAGED
    if folder.exists():
        folder = data_dir / _LATEST_DAMAGED
    own_files.delete(folder)
    return folder


def _next_contradicted(data_dir: Path) -> Path:
    folders = (data_dir / f"contradicted-{number}" for number in count(1))
    return next(folder for folder in folders if not folder.exists())


def uncompared_stores(data_dir: Path) -> list[Path]:
    """Return the folders that await their comparison, or none if they cannot be listed now."""
    try:
        return [folder for folder in _compared_later(data_dir) if not _is_released(folder)]
    except OSError:
        return []


def _compared_later(data_dir: Path) -> list[Path]:
    return own_files.folders(data_dir, UNCOMPARED) + archives_of_lost_journals(data_dir)


def _is_released(folder: Path) -> bool:
    return (folder / RELEASED).exists()


def note_failed_read(folder: Path) -> bool:
    """Count a failed read as one byte, and return whether the damage lasts. Raises OSError."""
    if not _is_unreadable(folder):
        with (folder / FAILED_READS).open("ab") as file:
            file.write(b"x")
    return _is_unreadable(folder)


def note_successful_read(folder: Path) -> None:
    """Protect a folder from deletion again, until it has been compared. Raises OSError."""
    (folder / FAILED_READS).unlink(missing_ok=True)


def delete_surplus_unreadable(data_dir: Path) -> None:
    """Delete all but the latest stores with lasting damage. Raises OSError."""
    for folder in _unreadable_stores(data_dir)[:-_UNREADABLE_KEPT]:
        own_files.delete(folder)


def _unreadable_stores(data_dir: Path) -> list[Path]:
    """Return the folders with lasting damage, oldest first."""
    folders = filter(_is_unreadable, uncompared_stores(data_dir))
    return sorted(folders, key=lambda folder: (folder / FAILED_READS).stat().st_mtime_ns)


def _is_unreadable(folder: Path) -> bool:
    counter = folder / FAILED_READS
    return counter.exists() and counter.stat().st_size >= READS_MAX


def _released_stores(data_dir: Path) -> list[Path]:
    return list(filter(_is_released, _compared_later(data_dir)))


def release(folder: Path) -> None:
    """Allow one of the `uncompared_stores` to be deleted. Raises OSError."""
    data_dir = folder.parent
    # A replaced store becomes one of the two damaged ones. The archive of a lost journal, or a
    # folder with the operator's files, keeps its name and is only marked as released.
    if UNCOMPARED.fullmatch(folder.name) and not own_files.has_foreign_files(folder):
        damaged = _vacate_damaged(data_dir)
        if not damaged.exists():  # The operator's files can keep that name in use.
            folder.rename(damaged)
            return
    for earlier in _released_stores(data_dir):
        own_files.delete(earlier)
    (folder / RELEASED).touch()


def mark_contradicted(folder: Path) -> None:
    """Turn one of the `uncompared_stores` into a folder that is never deleted. Raises OSError."""
    folder.rename(_next_contradicted(folder.parent))
    sync_directory(folder.parent)


def contradicted_stores(data_dir: Path) -> list[Path]:
    """Return the folders that `keep_contradicted` has created and the operator has not removed."""
    try:
        return own_files.folders(data_dir, CONTRADICTED)
    except OSError:
        return []


def _move(store: Path, folder: Path) -> None:
    """Move a store with its write-ahead log, which may hold its latest commands."""
    wal = store.with_name(f"{store.name}-wal")
    try:
        folder.mkdir(PRIVATE_DIRECTORY, exist_ok=True)
        # The log is linked first, because SQLite would delete one that a crash had left behind.
        with suppress(OSError):  # There may be no log, or the disk may not support hard links.
            os.link(wal, folder / wal.name)
        sync_directory(folder)
        for file in (store, wal):
            with suppress(FileNotFoundError, FileExistsError):  # Windows does not replace the link.
                file.rename(folder / file.name)
        wal.unlink(missing_ok=True)  # Renaming a file onto its own link leaves both names.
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
        folders = _deletable_folders(data_dir)
        if free_bytes + sum(map(_size_of, folders)) >= needed_bytes:
            for folder in folders:
                own_files.delete(folder)
                free_bytes = shutil.disk_usage(data_dir).free
                if free_bytes >= needed_bytes:
                    return ""
    except OSError:
        return ""  # If the disk is faulty, the write that follows reports that.
    return (
        f"({needed_bytes / 1e6:,.0f} MB needed, {free_bytes / 1e6:,.0f} MB free); free some space "
        f"in {data_dir}"
    )


def _deletable_folders(data_dir: Path) -> list[Path]:
    """Return the folders that may make room, the least valuable first."""
    folders = []
    for archive in own_files.folders(data_dir, ARCHIVE):
        folders += own_files.folders(archive, DAMAGED)  # Release 0.5 archived these too.
    folders += [data_dir / _LATEST_DAMAGED, data_dir / _FIRST_DAMAGED]
    folders += _released_stores(data_dir)
    folders += _unreadable_stores(data_dir)
    return folders


def _size_of(folder: Path) -> int:
    return sum(path.lstat().st_size for path in own_files.deletable_files(folder))
