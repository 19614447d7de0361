"""Create a new cluster from a store, with a new id, a single voter and the store's inventory."""

from __future__ import annotations

import os
import sqlite3
import stat
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import datetime
from pathlib import Path
from typing import TypeVar

from attrs import evolve, frozen

from distinv._util.durable import sync_descriptor
from distinv._util.entropy import random_id
from distinv._util.progress import report
from distinv.config import Limits, text_name
from distinv.entry import ClusterId, NodeId, Position, Voter, VoterSet
from distinv.errors import ConfigError, StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.check import problems
from distinv.inventory.database.contents import Database, StoreState, read_state
from distinv.inventory.database.file import is_half_replaced, sync_directory, sync_file
from distinv.inventory.database.read_only import read_store
from distinv.inventory.database.schema import NewerSchema, check_copy
from distinv.inventory.database.snapshot import write_snapshot
from distinv.inventory.state.digest import stock_digest
from distinv.runtime.archive import is_unfinished
from distinv.runtime.maintenance.rewind import Dropped, check_until, rewind
from distinv.runtime.snapshots import STORE_FILE
from distinv.storage.api import BaseRecord, IdentityRecord, PromiseRecord, Record, StorageContext
from distinv.storage.failures import DISK_FULL
from distinv.storage.journal import journal_storage

T = TypeVar("T")

_COPY_BYTES = 1 << 20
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


def resolved(data_dir: Path) -> Path:
    """Resolve `data_dir` to an absolute path. Raises ConfigError for the root directory or a
    symlink loop.
    """
    try:
        data_dir = data_dir.resolve()
    except RuntimeError:
        raise ConfigError(f"{data_dir} is a symbolic link loop") from None
    if not data_dir.name:
        raise ConfigError(f"{data_dir} cannot be a data directory; use a subdirectory")
    return data_dir


def not_mounted(data_dir: Path) -> Path:
    """Return `data_dir`, or raise ConfigError if it is a mount point."""
    if os.path.ismount(data_dir):
        raise ConfigError(
            f"{data_dir} is a mount point and cannot be replaced; use a subdirectory, and first "
            "copy any existing server files into it"
        )
    return data_dir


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


def create_data_dir(
    store: Path,
    data_dir: Path,
    server_name: str,
    cluster_name: str | None = None,
    *,
    keep_numbers: bool = False,
    until: int | datetime | None = None,
) -> BackupInfo:
    """Create a data directory that contains a copy of `store` and a matching journal.

    The contents are synced to disk, but the parent directory is not.
    """
    name, node = name_for(store, cluster_name), random_id()
    voters = VoterSet(name, ClusterId(random_id()), (Voter(node, server_name),))
    data_dir.mkdir(parents=True)
    target = data_dir / STORE_FILE
    info = copy_for_cluster(store, target, voters, keep_numbers=keep_numbers, until=until)
    with closing(journal_storage(StorageContext(data_dir))) as storage:
        storage.recover()
        storage.commit(first_records(node, voters, info.position, info.time_us))
    sync_directory(data_dir)
    return info


def first_records(node: NodeId, voters: VoterSet, position: Position, time_us: int) -> list[Record]:
    """Return the initial journal records for the first server of a restored cluster."""
    return [
        IdentityRecord(node, voters.cluster_name),
        PromiseRecord(position.ballot),
        BaseRecord(position, time_us, position.index, position.ballot, voters),
    ]


def name_for(store: Path, cluster_name: str | None) -> str:
    """Return the name for a cluster restored from `store`. Raises StorageError or ConfigError."""
    check_not_outvoted(store)
    state = state_of(store)
    if not state.position.index:
        raise StorageError(f"{store} is empty, so there is nothing to restore")
    if cluster_name is not None:
        return text_name("the cluster name", cluster_name, Limits())
    if state.voters is None:
        raise ConfigError(
            f"{store} does not belong to a cluster; specify a cluster name with --cluster"
        )
    return state.voters.cluster_name


def copy_for_cluster(
    store: Path,
    target: Path,
    voters: VoterSet,
    *,
    keep_numbers: bool = False,
    until: int | datetime | None = None,
) -> BackupInfo:
    """Copy and check a store, and assign it to a new cluster. See `backup.restore`."""
    if until is not None:
        if keep_numbers:
            raise ConfigError(
                "--until cannot be combined with --keep-numbers, because the seqs and ids of the "
                "dropped commands would be issued again"
            )
        check_until(read_with(store, read_state), until)
    _copy_store(store, target)
    problem = read_with(target, first_problem)
    if problem is not None:
        raise StoreDamaged(f"{store} is damaged: {problem}")
    dropped = None if until is None else rewind(target, until)
    if dropped is not None and (problem := read_with(target, first_problem)) is not None:
        raise StorageError(f"{store} cannot be restored to that point: {problem}")
    report("creating the cluster")
    with closing(StateMachine(str(target))) as machine:
        if dropped is not None or (machine.voters is not None and not keep_numbers):
            machine.skip_numbers(time.time_ns() // 1_000)
        machine.begin_cluster(voters)
    return evolve(summarize(target), dropped=dropped)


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


def _copy_store(store: Path, target: Path) -> None:
    if Path(f"{store}-wal").exists():
        with closing(write_snapshot(str(store), target)):
            return
    with store.open("rb") as source, target.open("wb") as copy:
        size = os.fstat(source.fileno()).st_size
        while chunk := source.read(_COPY_BYTES):
            copy.write(chunk)
            report("copying the store", source.tell(), size)
    report("writing to disk")
    sync_file(target)


def keep_owner(old: Path, made: Path) -> None:
    """Copy the owner and permissions of the directory `old` to the directory `made`.

    Otherwise, running the command as root would create files that the server cannot open. Each new
    file gets at most the permissions of its old version and of the old store file.
    """
    owner, store = old.stat(), old / STORE_FILE
    of_files = store.stat().st_mode if store.exists() else 0o777
    for path in (made, *sorted(made.rglob("*"))):
        like, former = owner.st_mode if path.is_dir() else of_files, old / path.relative_to(made)
        mode = (former if former.exists() else path).stat().st_mode & like
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            if os.geteuid() == 0:
                os.fchown(descriptor, owner.st_uid, owner.st_gid)
            os.fchmod(descriptor, stat.S_IMODE(mode))
            sync_descriptor(descriptor)
        finally:
            os.close(descriptor)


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
