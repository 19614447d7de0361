"""Archives of a server's earlier data, which stay in the data directory.

`dissolved-<cluster id>/` holds the server's data from a dissolved cluster, including the complete
journal. `outdated-<server id>/` holds the outdated data that the server found after its disk was
rolled back. Each archive has a file `successor`, which names the cluster that the server joins
next. The server never deletes these archives.

A server whose journal was lost also leaves `outdated-<server id>/`, with a file `journal-problem`.
`kept_stores.py` decides whether the cluster still needs that archive.

A crash during archiving leaves a folder named `dissolving-…/` or `outdating-…/`. The server has
written no new data at that point. The next process that opens the data directory finishes the
archiving. If there is no such folder, no files have been moved.
"""

import errno
from collections.abc import Sequence
from pathlib import Path

from distinv._util.disk.failing_reads import copy_readable
from distinv._util.disk.permissions import PRIVATE_DIRECTORY
from distinv.entry import NodeId
from distinv.inventory.database.file import sync_directory, sync_file
from distinv.runtime.data_dir import own_files
from distinv.runtime.data_dir.own_files import (
    ARCHIVE,
    JOURNAL,
    JOURNAL_PROBLEM,
    NEW_ARCHIVE,
    SUCCESSOR,
    UNFINISHED_ARCHIVE,
)
from distinv.server.peers.dissolving import Dissolved, Outdated, ResetReason
from distinv.storage.failures import disk_failure
from distinv.storage.lock import locked

# --- archiving --------------------------------------------------------------------------------


def set_aside(data_dir: Path, reason: ResetReason, storage_files: Sequence[Path] = ()) -> None:
    """Archive the journal, the store and a storage plugin's files, leaving an uninitialized server.

    The directory must not be in use. Raises StorageError.
    """
    if not data_dir.is_dir():
        return
    try:
        with locked(data_dir):
            _begin(data_dir, reason)
            _finish(data_dir, storage_files)
    except OSError as error:
        raise disk_failure(data_dir, error) from error


def _begin(data_dir: Path, reason: ResetReason) -> None:
    """Create the unfinished archive. It gets its name only when it describes its reason."""
    folder = data_dir / NEW_ARCHIVE
    own_files.delete(folder)  # An earlier attempt may have had another reason.
    folder.mkdir(PRIVATE_DIRECTORY, exist_ok=True)
    _write_marker(folder / SUCCESSOR, f"{reason.successor:016x}")
    # A lost journal and a rolled-back disk both leave `outdated-<server id>/`. Only this file tells
    # them apart.
    if isinstance(reason, Outdated) and reason.journal_problem:
        _write_marker(folder / JOURNAL_PROBLEM, reason.journal_problem)
    sync_directory(folder)
    if isinstance(reason, Dissolved):
        folder.rename(data_dir / f"dissolving-{reason.cluster_id:016x}")
    else:
        folder.rename(data_dir / f"outdating-{reason.node:016x}")
    sync_directory(data_dir)


def _write_marker(path: Path, line: str) -> None:
    path.write_text(f"{line}\n", "utf-8", "replace")
    sync_file(path)


def is_unfinished(data_dir: Path) -> bool:
    """Return whether a crash interrupted archiving, which `finish` can then complete."""
    try:
        return bool(own_files.folders(data_dir, UNFINISHED_ARCHIVE))
    except OSError:
        return False  # Opening the directory will report the error.


def finish(data_dir: Path, storage_files: Sequence[Path] = ()) -> None:
    """Finish an interrupted archiving. Raises StorageError."""
    try:
        with locked(data_dir):
            _finish(data_dir, storage_files)
    except OSError as error:
        raise disk_failure(data_dir, error) from error


def _finish(data_dir: Path, storage_files: Sequence[Path]) -> None:
    for folder in own_files.folders(data_dir, UNFINISHED_ARCHIVE):
        for path in storage_files:
            if path.exists():
                path.rename(folder / path.name)
        for path in own_files.data_files(data_dir):
            _move(path, folder / path.relative_to(data_dir))
        for directory in (folder / JOURNAL, folder, data_dir / JOURNAL, data_dir):
            if directory.is_dir():
                sync_directory(directory)
        folder.rename(_free_name(data_dir, folder.name.replace("ing-", "ed-")))
        sync_directory(data_dir)


def _move(source: Path, target: Path) -> None:
    """Move a file, even if the operator has put the journal on another disk."""
    target.parent.mkdir(PRIVATE_DIRECTORY, exist_ok=True)
    try:
        source.replace(target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        target.touch(source.stat().st_mode & 0o777)
        copy_readable(source, target)  # A bad sector may be the reason for the archive.
        sync_file(target)
        sync_directory(target.parent)
        sync_directory(target.parent.parent)
        source.unlink()


def _free_name(data_dir: Path, name: str) -> Path:
    """Return an unused archive path. After a restore, the same id may be archived a second time."""
    path, count = data_dir / name, 1
    while path.exists():
        count += 1
        path = data_dir / f"{name}-{count}"
    return path


# --- reading archives -------------------------------------------------------------------------


def archives_of_lost_journals(data_dir: Path) -> list[Path]:
    """Return the archives that lost journals have left. Raises OSError."""
    return list(filter(_has_lost_journal, own_files.folders(data_dir, ARCHIVE)))


def _has_lost_journal(archive: Path) -> bool:
    return (archive / JOURNAL_PROBLEM).exists()


def lost_journal_us(data_dir: Path) -> int:
    """Return the time when the server last archived a lost journal, or 0 if it has no archive."""
    try:
        markers = [archive / JOURNAL_PROBLEM for archive in archives_of_lost_journals(data_dir)]
        return max(map(_modified_us, markers), default=0)
    except OSError:
        return 0


def put_back_us(data_dir: Path) -> int:
    """Return the time when the server last recovered from a disk rollback, or 0 if it never has."""
    latest_us = 0
    try:
        for archive in own_files.folders(data_dir, ARCHIVE):
            is_rollback = isinstance(_reason_of(archive), Outdated)
            # A crash can leave an empty folder of a lost journal that was being deleted.
            if is_rollback and not _has_lost_journal(archive) and any(archive.iterdir()):
                latest_us = max(latest_us, _created_us(archive))
    except OSError:
        return 0
    return latest_us


def reset_reasons(data_dir: Path) -> list[ResetReason]:
    """Return the reason for each archive, oldest first."""
    try:
        archives = sorted(own_files.folders(data_dir, ARCHIVE), key=_created_us)
    except OSError:
        return []
    return [_reason_of(archive) for archive in archives]


def remembered(data_dir: Path) -> tuple[Dissolved, ...]:
    """Return the dissolved clusters that `data_dir` belonged to, oldest first."""
    return tuple([reason for reason in reset_reasons(data_dir) if isinstance(reason, Dissolved)])


def _reason_of(archive: Path) -> ResetReason:
    name = ARCHIVE.fullmatch(archive.name)
    assert name is not None
    number = int(name["id"], 16)
    if name["kind"] == "dissolv":
        return Dissolved(number, _successor_in(archive))
    return Outdated(NodeId(number), _successor_in(archive))


def _successor_in(folder: Path) -> int:
    """Read the cluster id from an archive's `successor` file. Return 0 if that fails."""
    try:
        return int((folder / SUCCESSOR).read_text("ascii"), 16) & ((1 << 63) - 1)
    except OSError, ValueError:
        return 0


def _created_us(archive: Path) -> int:
    """Return the time of an archive. The folder's own time changes when a file in it is deleted."""
    successor = archive / SUCCESSOR
    return _modified_us(successor if successor.exists() else archive)


def _modified_us(path: Path) -> int:
    return path.stat().st_mtime_ns // 1_000
