"""Backup and restore.

After the loss of a majority, both restoring a backup and recovering from one server (`recovery.py`)
create a *new* cluster, with a new id, a single voter and the old inventory. Surviving servers of
the old cluster never mix with it (both sides log an error if they meet), and new servers join it as
usual. Nothing is modified in place: the result is built under a temporary name and renamed at the
end.
"""

from __future__ import annotations

import errno
import os
from datetime import datetime
from pathlib import Path

from attrs import evolve

from distinv._util.progress import report
from distinv._util.scratch import scratch_dir
from distinv.errors import ConfigError, StorageError
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.file import is_half_replaced, sync_directory, sync_file
from distinv.inventory.database.file_checksum import write_checksum
from distinv.inventory.database.snapshot import copy_store
from distinv.runtime.maintenance.backlog import read_backlog
from distinv.runtime.maintenance.ownership import give
from distinv.runtime.maintenance.recovery import check_not_interrupted
from distinv.runtime.maintenance.restore import (
    BackupInfo,
    check_file,
    create_data_dir,
    keep_owner,
    not_mounted,
    read_with,
    reporting_os_errors,
    resolved,
    store_in,
    summarize,
)
from distinv.runtime.snapshots import STORE_FILE
from distinv.storage.files import Files

_TRIES = 3
"""Maximum number of attempts to copy the store.

An attempt fails if the server installs a snapshot during the copy, which is rare.
"""
_NO_LINKS = (errno.EPERM, errno.EACCES, errno.EMLINK, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP)
"""Error numbers that mean that hard links are unsupported or forbidden."""


def back_up(data_dir: Path, path: Path) -> BackupInfo:
    """Copy a server's store to the file `path`. The server may be running.

    The backup contains everything that the server had applied at the time of the call, and nothing
    uncommitted. If acknowledged commands may be missing, the result's `warning` says why. The
    backup is checked before it gets its final name.

    Raises:
        ConfigError: `path` exists, or `data_dir` contains no store.
        StorageError: The store is empty or damaged, or the copy failed.
    """
    with reporting_os_errors(path):
        check_not_interrupted(data_dir)
        store = store_in(data_dir)
        parent = check_target(path)
        if parent.resolve().is_relative_to(resolved(data_dir)):
            raise ConfigError(
                f"{path} is inside the server's data directory; choose a path outside it"
            )
        backlog = read_backlog(data_dir)
        if not backlog.entries and read_with(store, read_state).voters is None:
            raise StorageError(f"{store} is still empty; try again in a moment")
        with scratch_dir(parent) as folder:
            copy = folder / "backup"
            _copy(store, copy)
            try:
                backlog.apply_to(copy)
            finally:  # If applying failed, the likely cause is damage, so report that.
                check_file(copy, store, "cannot be backed up")
            info = summarize(copy)
            write_checksum(copy)
            report("writing to disk")
            sync_file(copy)
            publish(copy, path)
    return evolve(info, path=path, warning=backlog.warning)


def check_target(path: Path) -> Path:
    """Return the directory for the new file `path`. Raises ConfigError if it cannot be created."""
    if os.path.lexists(path):
        raise ConfigError(f"{path} already exists; choose another file name")
    parent = path.absolute().parent
    if not parent.is_dir():
        raise ConfigError(
            f"the directory {path.parent} does not exist; create it, or choose another path"
        )
    return parent


def _copy(store: Path, path: Path) -> None:
    """Copy the store. Retry if the server installs a snapshot during the copy.

    Without the retry, the copy could be incomplete or lack the data in the write-ahead log.
    """
    for _ in range(_TRIES):
        before = store.stat().st_ino
        try:
            copy_store(store, path)
        except StorageError:
            if _is_unchanged(store, before):
                raise
        else:
            if _is_unchanged(store, before):
                return
    raise StorageError(
        f"cannot copy {store}: the server installed a new snapshot during every attempt; try "
        "again in a moment"
    )


def _is_unchanged(store: Path, inode: int) -> bool:
    return store.stat().st_ino == inode and not is_half_replaced(store)


def publish(made: Path, path: Path) -> None:
    """Give the backup its final name, without overwriting a file created in the meantime."""
    try:
        os.link(made, path)
    except FileExistsError:
        raise ConfigError(f"{path} already exists; choose another file name") from None
    except OSError as error:
        if error.errno not in _NO_LINKS:
            raise
        if os.path.lexists(path):
            raise ConfigError(f"{path} already exists; choose another file name") from None
        made.rename(path)
    sync_directory(path.absolute().parent)


def restore(
    path: Path,
    data_dir: Path,
    *,
    cluster_name: str | None = None,
    keep_numbers: bool = False,
    until: int | datetime | None = None,
) -> BackupInfo:
    """Restore a backup into `data_dir`, as the first server of a new cluster.

    When run as root, this gives the files to the owner of `data_dir` or of its parent.

    Args:
        path: A backup, or the file of an `InventoryStore`.
        data_dir: The directory to create. If it exists, it must be empty.
        cluster_name: Name of the new cluster. Required for the file of an `InventoryStore`.
        keep_numbers: Continue seqs and ids without a gap, which is safe only if nothing happened
            after the backup. By default, numbers that may have been issued since are skipped.
        until: Restore the state just before this seq or timezone-aware time. The command with
            this seq, or any command at this time, is dropped along with all later ones.

    Raises:
        ConfigError: The backup does not exist, `data_dir` is not empty, or `until` lies outside
            the backup's history.
        StorageError: The backup is damaged.
    """
    with reporting_os_errors(data_dir):
        if not path.is_file():
            raise ConfigError(f"the backup {path} does not exist")
        data_dir = not_mounted(resolved(data_dir))
        check_not_interrupted(data_dir)
        taken = f"{data_dir} already exists and is not empty; choose another directory"
        if data_dir.exists() and (not data_dir.is_dir() or any(data_dir.iterdir())):
            raise ConfigError(taken)
        if missing := [parent for parent in data_dir.parents if not parent.exists()]:
            Files().make_directory(data_dir.parent)
            give(missing[-1], like=missing[-1].parent)
        with scratch_dir(data_dir.parent) as folder:
            info = create_data_dir(
                path,
                folder / "made",
                data_dir.name,
                cluster_name,
                keep_numbers=keep_numbers,
                until=until,
            )
            if data_dir.exists():
                keep_owner(data_dir, folder / "made")
            give(folder / "made", like=data_dir.parent)
            try:
                (folder / "made").rename(data_dir)  # This also replaces an empty directory.
            except OSError:
                if data_dir.exists() and any(data_dir.iterdir()):
                    raise ConfigError(taken) from None
                raise
            sync_directory(data_dir.parent)
    return evolve(info, path=data_dir / STORE_FILE)
