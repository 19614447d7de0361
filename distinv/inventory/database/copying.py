"""Copy a store, and publish a new file.

A backup, an archive or a salvaged store is built in `staging`, checked with `inspection`,
and given its name by `publish`. A crash therefore never leaves a partial file under that name.
"""

import errno
import os
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from distinv._util import platforms
from distinv._util.disk.scratch import scratch_dir
from distinv._util.long_work.progress import report
from distinv.errors import ConfigError, StorageError, StoreDamaged
from distinv.inventory.database.damage import is_damage
from distinv.inventory.database.file import is_half_replaced, sync_directory, sync_file
from distinv.inventory.database.file_checksum import write_checksum
from distinv.inventory.database.snapshot import copy_store

_TRIES = 3
"""Maximum number of attempts to copy the store.

An attempt fails if the server installs a snapshot during the copy, which is rare.
"""
_READ_ERRORS = (sqlite3.SQLITE_IOERR_READ, sqlite3.SQLITE_IOERR | 33 << 8)
"""SQLite's codes for a failed read. The second is SQLITE_IOERR_CORRUPTFS, which 3.34 added."""
_NO_LINKS = (
    platforms.NO_HARD_LINKS,
    errno.EACCES,
    errno.EMLINK,
    errno.ENOSYS,
    errno.EOPNOTSUPP,
    errno.ENOTSUP,
)
"""Error numbers that mean that hard links are unsupported or forbidden."""


@contextmanager
def staging(path: Path) -> Iterator[Path]:
    """Yield a temporary name for the new file `path`. Raises ConfigError if it cannot be made."""
    check_new(path)
    with scratch_dir(path.absolute().parent) as folder:
        yield folder / "copy"


def check_new(path: Path) -> None:
    """Raise ConfigError if `path` exists, or its directory does not."""
    if os.path.lexists(path):
        raise ConfigError(f"{path} already exists; choose another file name")
    parent = path.absolute().parent
    if not parent.is_dir():
        raise ConfigError(
            f"the directory {path.parent} does not exist; create it, or choose another path"
        )


def copy_in_use(store: Path, path: Path) -> None:
    """Copy a store that may be in use. Retry if its server installs a snapshot meanwhile.

    Without the retry, the copy could be incomplete or lack the data in the write-ahead log.
    """
    for _ in range(_TRIES):
        before = store.stat().st_ino
        try:
            copy_store(store, path)
        except StorageError as error:
            if _is_unchanged(store, before):
                _blame_source(store, error)
                raise
        else:
            if _is_unchanged(store, before):
                return
    raise StorageError(
        f"cannot copy {store}: the server installed a new snapshot during every attempt; try "
        "again in a moment"
    )


def _blame_source(store: Path, error: StorageError) -> None:
    """Raise an error that names `store` if the copy failed in reading rather than in writing."""
    cause = error.__cause__
    if not isinstance(cause, sqlite3.Error):
        return
    if is_damage(cause) or getattr(cause, "sqlite_errorcode", None) in _READ_ERRORS:
        raise StoreDamaged(
            f"{store} cannot be read: {cause}. It is damaged or is not a distinv store; keep the "
            "file, and run `distinv salvage` or restore a backup"
        ) from cause


def _is_unchanged(store: Path, inode: int) -> bool:
    return store.stat().st_ino == inode and not is_half_replaced(store)


def publish(made: Path, path: Path) -> None:
    """Seal and sync a checked copy, and give it its final name without overwriting a file."""
    write_checksum(made)
    report("writing to disk")
    sync_file(made)
    give_name(made, path)


def give_name(made: Path, path: Path) -> None:
    """Durably name a synced file `path`, without overwriting a file. Its old name may remain."""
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
