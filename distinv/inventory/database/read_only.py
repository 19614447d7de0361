"""Reading a store's file from outside: its server may run or not, and nothing need be writable.

To read a database that has a write-ahead log, SQLite makes files beside it. Who may not do that, on
a read-only disk or as another user, is told "unable to open database file" of a sound store.
"""

from __future__ import annotations

import os
import shutil
import sqlite3
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TypeAlias, TypeVar

from distinv.errors import StorageError
from distinv.inventory.database.schema import open_reader

T = TypeVar("T")

_TRIES = 3
"""A server that starts or stops changes how its store has to be opened; it does that once."""
_NOT_OPENED = (sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_PERM)
"""What SQLite answers who may not read or write. It says nothing about the content."""
_Seen: TypeAlias = tuple[bool, int, int, int]


def read_store(store: Path, read: Callable[[sqlite3.Connection], T]) -> T:
    """What `read` returns. The transaction that it reads in shows one state of the store.

    `read` is called again when the file was exchanged or changed under it, which can happen only
    as a server starts or stops. Nothing is left beside the store.

    Raises StorageError when the store cannot be opened, sqlite3.Error when it is damaged, OSError.
    """
    for _ in range(_TRIES):
        seen = _look_at(store)
        has_log = seen[0]
        try:
            with _opened(store, has_log) as database:
                value = read(database)
        except (sqlite3.Error, StorageError, OSError):
            if _is_as_it_was(store, seen):
                raise
        else:
            if _is_as_it_was(store, seen):
                return value
    raise StorageError(f"The store {store} changes while it is read: try again in a moment.")


def _look_at(store: Path) -> _Seen:
    """Whether there is a write-ahead log, and which file it is; without one, also which content."""
    has_log, found = Path(f"{store}-wal").exists(), store.stat()
    if has_log:
        return True, found.st_ino, 0, 0
    return False, found.st_ino, found.st_size, found.st_mtime_ns


def _is_as_it_was(store: Path, seen: _Seen) -> bool:
    return store.exists() and _look_at(store) == seen


@contextmanager
def _opened(store: Path, has_log: bool) -> Iterator[sqlite3.Connection]:
    with ExitStack() as stack:
        database = None
        if not has_log or _is_in_use(store):
            database = _open(store, immutable=not has_log)  # without a log nobody writes
        elif sys.platform == "win32" or os.geteuid() in (0, store.stat().st_uid):
            # SQLite creates the -shm file, and as root gives it to the store's owner. Another
            # user's file would lock the server out.
            with suppress(StorageError):
                database = _open(store)
        if database is None:
            folder = Path(stack.enter_context(TemporaryDirectory(prefix="distinv-")))
            for suffix in ("", "-wal"):
                shutil.copyfile(f"{store}{suffix}", folder / f"store{suffix}")
            database = _open(store if _is_in_use(store) else folder / "store")
        stack.callback(database.close)
        yield database


def _is_in_use(store: Path) -> bool:
    """Or was, when its server crashed. Then SQLite has made all files that it wants."""
    return Path(f"{store}-shm").exists()


def _open(store: Path, *, immutable: bool = False) -> sqlite3.Connection:
    """With a read transaction. Raises StorageError when that is refused, sqlite3.Error."""
    database = open_reader(str(store), immutable=immutable)
    try:
        database.execute("BEGIN")
        database.execute("PRAGMA user_version").fetchone()  # only now SQLite opens the log
    except BaseException as error:
        database.close()
        if isinstance(error, sqlite3.Error) and error.sqlite_errorcode & 0xFF in _NOT_OPENED:
            raise StorageError(
                f"The store {store} cannot be opened: {error}. Read it as the user whose server it "
                "is."
            ) from error
        raise
    return database
