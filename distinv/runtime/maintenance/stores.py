"""Find, read and check the file of a store. All maintenance tools share these steps."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

from attrs import frozen

from distinv._util.progress import report
from distinv.entry import Position
from distinv.errors import ConfigError, StorageError, StoreDamaged
from distinv.inventory.database.check import problems
from distinv.inventory.database.contents import Database, StoreState, read_state
from distinv.inventory.database.file import is_half_replaced
from distinv.inventory.database.read_only import read_store
from distinv.inventory.database.schema import NewerSchema, check_copy
from distinv.inventory.state.digest import stock_digest
from distinv.runtime.archive import is_unfinished
from distinv.runtime.maintenance.rewind import Dropped
from distinv.runtime.snapshots import STORE_FILE
from distinv.storage.failures import DISK_FULL

T = TypeVar("T")
DAMAGE_ADVICE = (
    "A server with peers repairs itself. Otherwise keep the files, and run `distinv salvage` or "
    "restore a backup"
)


@frozen
class BackupInfo:
    """Summary of a backup or of a restored store."""

    cluster_name: str
    seq: int
    """Seq of the last command."""
    time_us: int
    """Log time of the last entry, in microseconds since 1970."""
    position: Position
    """Position of the last log entry."""
    digest: str
    """The inventory digest at `seq`."""
    path: Path
    warning: str = ""
    """Reason why a backup may lack acknowledged commands."""
    dropped: Dropped | None = None
    """The history that a restore with `until` has left out."""


def store_in(data_dir: Path) -> Path:
    """Return the path of the store. Raises ConfigError if it is missing or incomplete."""
    store = data_dir / STORE_FILE
    if is_unfinished(data_dir):
        raise ConfigError(
            f"the server crashed while archiving old data in {data_dir}; start the server once "
            "to finish archiving"
        )
    if is_half_replaced(store):
        raise ConfigError(
            f"a snapshot installation in {store} was interrupted by a crash; start the server "
            "once to finish it"
        )
    if not store.is_file():
        raise ConfigError(
            f"{data_dir} is not a server's data directory: it contains no {STORE_FILE}"
        )
    return store


def outvoted_problem(store: Path) -> str | None:
    """Describe a store that its peers contradicted. Such a store may pass every other check."""
    if store.name == STORE_FILE and (mark := store.with_name("outvoted")).exists():
        return f"a majority of the servers contradicted the store, as {mark} records"
    return None


def check_not_outvoted(store: Path) -> None:
    if problem := outvoted_problem(store):
        raise StoreDamaged(f"{store} cannot be used: {problem}. Use another server or a backup")


def _os_error(data_dir: Path, error: OSError) -> StorageError:
    # For a copy, `filename2` is the destination.
    where = error.filename2 or error.filename or data_dir
    reason = error.strerror or str(error)
    if error.errno in DISK_FULL:
        return _disk_full_error(where, reason)
    return StorageError(
        f"{where}: file system error ({reason}). No data is lost; fix the problem and run the "
        "command again"
    )


def _disk_full_error(where: object, reason: str) -> StorageError:
    return StorageError(
        f"{where}: the disk is full ({reason}). No data is lost; free some space and run the "
        "command again"
    )


@contextmanager
def reporting_os_errors(data_dir: Path) -> Iterator[None]:
    """Convert OS errors into one-line messages that suit a CLI command rather than a server."""
    try:
        yield
    except OSError as error:
        raise _os_error(data_dir, error) from error
    except StorageError as error:
        cause = error.__cause__
        # BlockingIOError means that the directory is locked.
        if isinstance(cause, OSError) and not isinstance(cause, BlockingIOError):
            raise _os_error(data_dir, cause) from error
        if getattr(cause, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL:
            raise _disk_full_error(data_dir, str(cause)) from error
        raise


def check_file(path: Path, origin: Path, outcome: str) -> None:
    """Run every check on `path`, which is `origin` or a copy of it. Raises StorageError."""

    def check(database: Database) -> str | None:
        report("checking the file")
        try:
            check_copy(database, str(origin))
        except NewerSchema:
            raise
        except (StorageError, sqlite3.Error, UnicodeDecodeError) as error:
            return str(error)
        return first_problem(database)

    if (problem := outvoted_problem(origin) or read_with(path, check)) is not None:
        raise StoreDamaged(f"{origin} is damaged and {outcome} ({problem}). {DAMAGE_ADVICE}")


def first_problem(database: Database) -> str | None:
    """Describe the first inconsistency in a store that has passed `check_copy`, if there is one."""
    try:
        return next(problems(database), None)
    except (StorageError, sqlite3.Error, UnicodeDecodeError) as error:
        return str(error)


def state_of(store: Path) -> StoreState:
    def read(database: Database) -> StoreState:
        report("checking the file")
        check_copy(database, str(store))
        return read_state(database)

    return read_with(store, read)


def summarize(store: Path) -> BackupInfo:
    state, digest = read_with(
        store, lambda database: (read_state(database), stock_digest(database))
    )
    name = state.voters.cluster_name if state.voters is not None else ""
    return BackupInfo(name, state.seq, state.time_us, state.position, digest, store)


def read_with(store: Path, read: Callable[[Database], T]) -> T:
    """Call `read` with a connection to the store. Raises StorageError."""
    try:
        return read_store(store, read)
    except (OSError, sqlite3.Error, UnicodeDecodeError) as error:
        raise StorageError(
            f"{store} cannot be read: {error}. It is damaged or is not a distinv store"
        ) from error
