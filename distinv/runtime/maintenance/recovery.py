"""Recover a cluster from one server after a majority of the servers is permanently lost.

The new data directory is built next to the old one, and two renames then swap them. The swap is not
atomic, so the new directory is first synced and moved to a folder that outlives this process.
An interrupted swap can be resumed, and the server does not start until it is finished.
"""

import errno
import os
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from enum import Enum, auto
from pathlib import Path

from attrs import evolve

from distinv._util import platforms
from distinv._util.disk.failing_reads import copy_file
from distinv._util.disk.scratch import scratch_dir
from distinv._util.long_work.progress import tracked
from distinv.config import Limits
from distinv.entry import Position
from distinv.errors import ConfigError, CorruptLog, StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.file import sync_directory
from distinv.runtime.data_dir.applied_file import applied_index
from distinv.runtime.data_dir.keyring_file import KEYRING_FILE
from distinv.runtime.data_dir.own_files import BACKUPS_DISK, JOURNAL, foreign_paths
from distinv.runtime.data_dir.storage_file import describe_plugin
from distinv.runtime.maintenance.copies import copy_at_rest
from distinv.runtime.maintenance.new_cluster import create_data_dir, not_mounted, resolved
from distinv.runtime.maintenance.ownership import give, inherit_owner, keep_owner
from distinv.runtime.maintenance.replay_failure import reporting_crashes
from distinv.runtime.maintenance.stores import (
    BackupInfo,
    check_not_outvoted,
    outvoted_problem,
    reporting_os_errors,
    store_in,
    summarize,
)
from distinv.runtime.migrations.older_data_dirs import learn_voters_at_rest
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots
from distinv.storage.lock import LOCK_FILE, locked, locked_for_reading
from distinv.storage.tail import Tail, read_tail

_WHOLE = "whole"
"""Name of the rebuilt data directory in the folder, which it enters fully written and synced."""


class _Stage(Enum):
    """Progress of an earlier recovery."""

    NONE = auto()
    EXCHANGING = auto()
    """The old directory has been moved away, but the new directory is not in its place yet."""
    EXCHANGED = auto()
    """The swap is done, and only cleanup remains."""


def _old_dir(data_dir: Path) -> Path:
    return data_dir.with_name(data_dir.name + ".before-recovery")


def _folder(data_dir: Path) -> Path:
    """Return the folder in which the new data directory waits for the swap."""
    return data_dir.with_name(f".{data_dir.name}.recovering")


def _stage(data_dir: Path) -> _Stage:
    """Infer from the directories that exist how far an earlier recovery got."""
    folder = _folder(data_dir)
    # The old directory appears with the first rename, and the folder is removed last. Both
    # therefore exist only from the start of the swap to the end of the cleanup.
    if not _old_dir(data_dir).is_dir() or not folder.is_dir():
        return _Stage.NONE
    if (folder / _WHOLE).is_dir():
        return _Stage.EXCHANGING
    if data_dir.is_dir() and not any(folder.iterdir()):
        # The second rename has moved the new directory out of the folder.
        return _Stage.EXCHANGED
    return _Stage.NONE


def check_not_interrupted(data_dir: Path) -> None:
    """Raise ConfigError if a recovery is unfinished.

    The data directory is not in place yet, so a server that started now would have no data.
    """
    data_dir = resolved(data_dir)
    try:
        stage = _stage(data_dir)
    except OSError:
        return  # Opening the directory will report the error.
    if stage is _Stage.EXCHANGING:
        raise ConfigError(
            f"a recovery of {data_dir} was interrupted or is still running; run `distinv recover "
            f"--data {data_dir}` again to finish it, then start the server"
        )


def recover(data_dir: Path) -> BackupInfo:
    """Make a stopped server the first server of a new cluster, keeping all of its data.

    Even entries that may be uncommitted are kept, because the old leader may have acknowledged them
    to clients. Entries that never reached this server are lost. The old directory is kept as
    `….before-recovery`. Calling this again resumes an interrupted recovery. Raises StorageError or
    ConfigError.
    """
    platforms.require_posix("recovery")  # Windows cannot rename a directory while it is locked.
    with reporting_os_errors(data_dir):
        data_dir = not_mounted(resolved(data_dir))
        old_dir = _old_dir(data_dir)
        folder = _folder(data_dir)
        stage = _stage(data_dir)
        if stage is _Stage.NONE:
            if old_dir.exists():
                raise ConfigError(
                    f"{old_dir} already exists, so {data_dir} has been recovered before. To "
                    f"recover it again, move {old_dir} elsewhere first"
                )
            check_not_outvoted(store_in(data_dir))
            # Hold the lock to the end, to keep out a server that has already passed its startup
            # check.
            with locked(data_dir):
                inherit_owner(data_dir)  # The lock file may have just been created.
                _prepare(data_dir, folder)
                _move_old_dir(data_dir)
                _put_in_place(data_dir)
        elif stage is _Stage.EXCHANGING:
            with locked(old_dir):
                _put_in_place(data_dir)
        _return_foreign_files(data_dir)
        folder.rmdir()
    return summarize(data_dir / STORE_FILE)


def _move_old_dir(data_dir: Path) -> None:
    """Do the first rename of the swap. If that fails, remove the prepared directory."""
    old_dir = _old_dir(data_dir)
    try:
        data_dir.rename(old_dir)
    except OSError as error:
        if not old_dir.exists():
            shutil.rmtree(_folder(data_dir), ignore_errors=True)
        if error.errno == errno.EBUSY:  # This happens with a bind mount.
            raise ConfigError(
                f"{data_dir} cannot be renamed ({error.strerror}), probably because it is a "
                "mount point; use a subdirectory as the data directory, and copy any existing "
                "server files there first"
            ) from error
        raise
    sync_directory(data_dir.parent)


def _put_in_place(data_dir: Path) -> None:
    """Do the second rename of the swap, which makes the new directory the data directory."""
    _remove_stray_dir(data_dir)
    (_folder(data_dir) / _WHOLE).rename(data_dir)
    sync_directory(data_dir.parent)


def _return_foreign_files(data_dir: Path) -> None:
    """Move the operator's files, such as a key file, back from the old directory."""
    for path in foreign_paths(_old_dir(data_dir)):
        target = data_dir / path.name
        if not os.path.lexists(target):
            with suppress(OSError):  # A mount point, for example, stays in the old directory.
                path.rename(target)
    sync_directory(data_dir)


def _remove_stray_dir(data_dir: Path) -> None:
    """Remove a stray `data_dir` that was created during the recovery.

    The directory may contain only a lock file. Any other file means that a server was started there
    too early, and raises ConfigError.
    """
    if not data_dir.exists():
        return
    if {path.name for path in data_dir.iterdir()} <= {LOCK_FILE}:
        with locked(data_dir):
            (data_dir / LOCK_FILE).unlink()
            data_dir.rmdir()
        return
    raise ConfigError(
        f"a server was started on {data_dir} before the recovery had finished, so that server "
        f"has none of the old data. Stop the server, move {data_dir} elsewhere, and run the "
        f"command again. Do not touch {_folder(data_dir)}, which holds the recovered data"
    )


def inspect(data_dir: Path) -> BackupInfo:
    """Summarize a stopped server's data. Raises StorageError or ConfigError.

    In the result, `seq` is the store's last seq and `position` is the end of the log.
    """
    with reporting_os_errors(data_dir):
        data_dir = resolved(data_dir)
        # Between the two renames, the recovered data is still in the folder.
        if _stage(data_dir) is _Stage.EXCHANGING:
            return summarize(_folder(data_dir) / _WHOLE / STORE_FILE)
        check_not_outvoted(data_dir / STORE_FILE)
        seen = summarize(store_in(data_dir))
        with locked_for_reading(data_dir):
            tail = _tail_after(data_dir, seen.position)
    end = tail.entries[-1].position if tail.entries else seen.position
    return evolve(seen, cluster_name=tail.cluster_name or seen.cluster_name, position=end)


def _tail_after(data_dir: Path, position: Position) -> Tail:
    """Read the entries that follow the store's position, without modifying the journal.

    Raises StorageError if any of them may be lost. Damage to earlier entries does not matter.
    """
    if plugin := describe_plugin(data_dir):
        raise StorageError(
            f"{data_dir} keeps its log in {plugin}, which this command cannot read. "
            f"{_advice(data_dir)}"
        )
    if not (data_dir / JOURNAL).is_dir():
        raise StorageError(f"{data_dir} has a store but no journal. {_advice(data_dir)}")
    tail = read_tail(data_dir / JOURNAL, position)
    if isinstance(tail.error, OSError):
        raise tail.error
    # After a crash during the installation of a snapshot, the journal is older than the store.
    installed = FileSnapshots(data_dir, Limits()).installed()
    is_installed = installed is not None and installed.position == position
    if tail.differs and is_installed:
        return tail
    if tail.differs:
        raise StorageError(
            f"{data_dir}: the store and the journal differ at log entry {position.index}, so they "
            f"belong to different servers. {_advice(data_dir)}"
        )
    if isinstance(tail.error, CorruptLog):
        raise CorruptLog(
            f"{tail.error}, so entries after {position.index + len(tail.entries)} may be lost. "
            f"Recover from another server if you can. {_advice(data_dir)}"
        )
    if tail.error is not None:
        raise tail.error
    if position.index and tail.node is None and not tail.end:
        raise StorageError(f"{data_dir} has a store, but its journal is empty. {_advice(data_dir)}")
    if tail.end < position.index and not is_installed:
        raise StorageError(
            f"{data_dir}: the store is at log entry {position.index}, but the journal ends at "
            f"{tail.end}, so part of the journal is missing. {_advice(data_dir)}"
        )
    last_index = position.index + len(tail.entries)
    applied = applied_index(data_dir)
    # A journal can lose its last write without a trace. Only the `applied` file then shows it.
    if last_index < applied:
        raise CorruptLog(
            f"{data_dir}: the server has applied log entry {applied}, but the journal ends at "
            f"{last_index}. Recover from another server if you can. {_advice(data_dir)}"
        )
    return tail


def _advice(data_dir: Path) -> str:
    return (
        f"As a last resort, save the store with `distinv backup FILE --data {data_dir}` and "
        "restore it into another directory with `distinv restore FILE --data ANOTHER`. The "
        "latest commands, which were only in the log, will be lost"
    )


# --- the new directory --------------------------------------------------------------------------


def _prepare(data_dir: Path, folder: Path) -> None:
    """Build the complete new data directory in `folder`, and sync it."""
    if problem := outvoted_problem(data_dir / STORE_FILE):
        raise StorageError(f"{problem}; recover from another server's directory")
    if folder.exists():
        # The folder is left over from an interrupted attempt. The old directory is still in place.
        shutil.rmtree(folder)
    with scratch_dir(data_dir.parent) as scratch:
        copy = scratch / "copy"
        staged = scratch / "staged"
        made = staged / _WHOLE
        staged.mkdir(0o700)
        with _naming_original(data_dir, copy):
            _copy_with_journal(data_dir, copy / STORE_FILE)
            create_data_dir(copy / STORE_FILE, made, data_dir.name)
        shutil.rmtree(copy)
        # Without the keyring, the server would accept a dropped key again.
        if (data_dir / KEYRING_FILE).exists():
            copy_file(data_dir / KEYRING_FILE, made / KEYRING_FILE)
        with suppress(OSError):  # Only a server with backups on another disk has this file.
            copy_file(data_dir / BACKUPS_DISK, made / BACKUPS_DISK)
        keep_owner(data_dir, made)
        # The server's user must be able to detect an interrupted recovery.
        give(staged, like=data_dir)
        sync_directory(staged)
        staged.rename(folder)
    sync_directory(folder.parent)


def copy_everything(data_dir: Path, folder: Path) -> Path:
    """Create a store in `folder` with a stopped server's entire log applied."""
    with reporting_os_errors(data_dir):
        check_not_outvoted(store_in(data_dir))
        with locked(data_dir), _naming_original(data_dir, folder):
            inherit_owner(data_dir)
            _copy_with_journal(data_dir, folder / STORE_FILE)
    return folder / STORE_FILE


def _copy_with_journal(data_dir: Path, copy: Path) -> None:
    """Copy the store of a locked data directory to `copy`, and apply the rest of the journal."""
    copy.parent.mkdir(exist_ok=True)
    copy_at_rest(data_dir / STORE_FILE, copy)
    with reporting_crashes(), closing(StateMachine(str(copy))) as machine:
        entries = _tail_after(data_dir, machine.position).entries
        if machine.position.index and machine.voters is None:
            learn_voters_at_rest(machine, data_dir)
        for entry in tracked("applying the journal", entries, lambda: len(entries)):
            machine.apply(entry)


@contextmanager
def _naming_original(data_dir: Path, folder: Path) -> Iterator[None]:
    """Name the original directory in errors, because the user does not know about the copy."""
    try:
        yield
    except StorageError as error:
        message = str(error).replace(str(folder), str(data_dir))
        raise type(error)(message) from error.__cause__
