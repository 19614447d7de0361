"""Backups, and beginning anew with one.

Either way back from the loss of a majority (from a backup, or from one server: `recovery.py`)
begins a *new* cluster, with an id of its own and one voter, which goes on where the stock was: what
is left of the old one never mixes with it (both raise an alarm when they meet), and new servers
join it as they join any other. Nothing is changed in place: all is made beside, and gets its name
at the end.
"""

from __future__ import annotations

import errno
import os
import shutil
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from attrs import evolve

from distinv.errors import ConfigError, StorageError
from distinv.inventory.database.check import every_problem
from distinv.inventory.database.file import is_half_exchanged, sync_directory, sync_file
from distinv.inventory.database.schema import check_copy, read_state
from distinv.inventory.database.snapshot import copy_store
from distinv.inventory.protocol.rules import LIMITS
from distinv.runtime.backlog import read_backlog
from distinv.runtime.founding import (
    Rescued,
    described,
    found,
    keep_owner,
    not_mounted,
    read_with,
    resolved,
    store_in,
    telling,
)
from distinv.runtime.ownership import give
from distinv.runtime.recovery import check_not_interrupted
from distinv.runtime.snapshots import STORE_FILE
from distinv.storage.files import Files

_TRIES = 3
"""A server takes minutes from one snapshot to the next."""
_NO_LINKS = (errno.EPERM, errno.EACCES, errno.EMLINK, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP)
"""What file systems without links answer, and systems that forbid them."""


def back_up(data_dir: Path, path: Path) -> Rescued:
    """Copy a server's store to the file `path`, whether or not the server runs.

    The copy holds everything that the server has applied when this is called, and nothing
    uncommitted; if it may lack confirmed commands, `warning` says why. It is checked before it gets
    its name. Raises StorageError, and ConfigError when `path` exists or there is no store.
    """
    with telling(path):
        check_not_interrupted(data_dir)
        store = store_in(data_dir)
        if os.path.lexists(path):
            raise ConfigError(f"{path} exists already: name another file")
        parent = path.absolute().parent
        if not parent.is_dir():
            raise ConfigError(f"there is no directory {path.parent}: make it, or name another file")
        if parent.resolve().is_relative_to(resolved(data_dir)):
            raise ConfigError(f"{path} is in the server's own directory: name a file elsewhere")
        backlog = read_backlog(data_dir)
        if not backlog.entries and read_with(store, read_state).voters is None:
            raise StorageError(f"{store} is empty as yet: try again in a moment")
        with _beside(path) as folder:
            copy = folder / "backup"
            _copy(store, copy)
            try:
                backlog.apply_to(copy)
            finally:  # if that failed, damage is the likely reason
                read_with(copy, lambda database: _believe(database, store))
            sync_file(copy)
            told = described(copy)
            _publish(copy, path)
            sync_directory(parent)
    return evolve(told, path=path, warning=backlog.warning)


def _copy(store: Path, path: Path) -> None:
    """A server may put a snapshot in the place of its store meanwhile. What was read then may be
    the old file without its log, or half of it."""
    for _ in range(_TRIES):
        before = store.stat().st_ino
        try:
            copy_store(store, path)
        except StorageError:
            if _is_still(store, before):
                raise
        else:
            if _is_still(store, before):
                return
    raise StorageError(f"{store} is exchanged again and again: try again in a moment")


def _is_still(store: Path, inode: int) -> bool:
    return store.stat().st_ino == inode and not is_half_exchanged(store)


def _believe(database: sqlite3.Connection, store: Path) -> None:
    """Raises StorageError when it could not be restored."""
    try:
        check_copy(database, str(store))
        problem = next(every_problem(database, read_state(database), LIMITS), None)
    except (StorageError, sqlite3.Error, UnicodeDecodeError) as error:
        problem = str(error)
    if problem is not None:
        raise StorageError(
            f"{store} is damaged, and so would be its backup ({problem}): back up another server, "
            "and give this one an empty directory: it fetches everything anew"
        )


def _publish(made: Path, path: Path) -> None:
    """Give it its name, which nobody may have taken meanwhile."""
    try:
        os.link(made, path)
    except FileExistsError:
        raise ConfigError(f"{path} exists already: name another file") from None
    except OSError as error:
        if error.errno not in _NO_LINKS:
            raise
        if os.path.lexists(path):
            raise ConfigError(f"{path} exists already: name another file") from None
        made.rename(path)


@contextmanager
def _beside(path: Path) -> Iterator[Path]:
    """A folder of one's own beside `path`, for as long as the work takes."""
    folder = Path(tempfile.mkdtemp(prefix=f".{path.name[:100]}.", dir=path.absolute().parent))
    try:
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def restore(
    path: Path, data_dir: Path, *, cluster_name: str | None = None, keep_numbers: bool = False
) -> Rescued:
    """Make `data_dir` the first server of a new cluster with what the backup holds.

    `path` may be the file of an `InventoryStore`, which needs a `cluster_name`.
    New seqs and ids skip those that may have been issued after the backup; `keep_numbers`
    continues without a gap, which is safe only if nothing happened after it.
    Run as root, it gives the files to the owner of `data_dir`, or else of the directory above.
    Raises StorageError for a backup that is damaged, ConfigError when `data_dir` exists.
    """
    with telling(data_dir):
        if not path.is_file():
            raise ConfigError(f"there is no backup {path}")
        data_dir = not_mounted(resolved(data_dir))
        check_not_interrupted(data_dir)
        taken = f"{data_dir} exists already and is not empty: name another directory"
        if data_dir.exists() and (not data_dir.is_dir() or any(data_dir.iterdir())):
            raise ConfigError(taken)
        if missing := [parent for parent in data_dir.parents if not parent.exists()]:
            Files().make_directory(data_dir.parent)
            give(missing[-1], like=missing[-1].parent)
        with _beside(data_dir) as folder:
            told = found(
                path, folder / "made", data_dir.name, cluster_name, keep_numbers=keep_numbers
            )
            if data_dir.exists():
                keep_owner(data_dir, folder / "made")
            give(folder / "made", like=data_dir.parent)
            try:
                (folder / "made").rename(data_dir)  # in the place of one that is empty, too
            except OSError:
                if data_dir.exists() and any(data_dir.iterdir()):
                    raise ConfigError(taken) from None
                raise
            sync_directory(data_dir.parent)
    return evolve(told, path=data_dir / STORE_FILE)
