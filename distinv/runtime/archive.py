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

from __future__ import annotations

import os
import re
from pathlib import Path

from distinv.inventory.database.file import sync_directory, sync_file
from distinv.runtime.keyring_file import KEYRING_FILE
from distinv.server.peers.dissolving import Dissolved, Outdated, ResetReason
from distinv.storage.failures import disk_failure
from distinv.storage.lock import LOCK_FILE, locked

_BEGUN = re.compile(r"(dissolv|outdat)ing-([0-9a-f]{16})")
_DONE = re.compile(r"(dissolv|outdat)ed-([0-9a-f]{16})(-\d+)?")
CONTRADICTED = "contradicted-"
UNCOMPARED = "uncompared-"
"""Prefixes of the stores that `kept_stores.py` must keep. They never move into an archive."""
_SUCCESSOR = "successor"
_JOURNAL_PROBLEM = "journal-problem"


def set_aside(data_dir: Path, reason: ResetReason) -> None:
    """Archive everything in `data_dir` except the cluster keys, leaving it uninitialized.

    The directory must not be in use. Raises StorageError.
    """
    if not data_dir.is_dir():
        return
    if isinstance(reason, Dissolved):
        folder = data_dir / f"dissolving-{reason.cluster_id:016x}"
    else:
        folder = data_dir / f"outdating-{reason.node:016x}"
    try:
        with locked(data_dir):
            folder.mkdir(exist_ok=True)
            successor = folder / _SUCCESSOR
            successor.write_text(f"{reason.successor:016x}\n", "ascii")
            sync_file(successor)
            if isinstance(reason, Outdated) and reason.journal_problem:
                problem = f"{reason.journal_problem}\n"
                (folder / _JOURNAL_PROBLEM).write_text(problem, "utf-8", "replace")
            sync_directory(folder)
            sync_directory(data_dir)
            _finish(data_dir)
    except OSError as error:
        raise disk_failure(data_dir, error) from error


def archives_of_lost_journals(data_dir: Path) -> list[Path]:
    """Return the archives that lost journals have left. Raises OSError."""
    return [marker.parent for marker in sorted(data_dir.glob(f"outdated-*/{_JOURNAL_PROBLEM}"))]


def is_unfinished(data_dir: Path) -> bool:
    """Return whether a crash interrupted archiving, which `finish` can then complete."""
    try:
        return any(_BEGUN.fullmatch(name) for name in os.listdir(data_dir))
    except OSError:
        return False  # Opening the directory will report the error.


def finish(data_dir: Path) -> None:
    """Finish an interrupted archiving. Raises StorageError."""
    try:
        with locked(data_dir):
            _finish(data_dir)
    except OSError as error:
        raise disk_failure(data_dir, error) from error


def _finish(data_dir: Path) -> None:
    for name in sorted(os.listdir(data_dir)):
        begun = _BEGUN.fullmatch(name)
        if begun is not None:
            _move_all(data_dir, data_dir / name)
            (data_dir / name).rename(_free_name(data_dir, f"{begun[1]}ed-{begun[2]}"))
            sync_directory(data_dir)


def _move_all(data_dir: Path, folder: Path) -> None:
    for name in sorted(os.listdir(data_dir)):
        if (
            name not in (LOCK_FILE, KEYRING_FILE)
            and not name.startswith((CONTRADICTED, UNCOMPARED))
            and not _BEGUN.fullmatch(name)
            and not _DONE.fullmatch(name)
        ):
            (data_dir / name).rename(folder / name)
    sync_directory(folder)
    sync_directory(data_dir)


def _free_name(data_dir: Path, name: str) -> Path:
    """Return an unused archive path. After a restore, the same id may be archived a second time."""
    path, count = data_dir / name, 1
    while path.exists():
        count += 1
        path = data_dir / f"{name}-{count}"
    return path


def put_back_us(data_dir: Path) -> int:
    """Return the time when the server last recovered from a disk rollback, or 0 if it never has."""
    latest_ns = 0
    try:
        lost_journals = archives_of_lost_journals(data_dir)
        for name in os.listdir(data_dir):
            match = _DONE.fullmatch(name)
            if match is not None and match[1] == "outdat" and data_dir / name not in lost_journals:
                latest_ns = max(latest_ns, (data_dir / name).stat().st_mtime_ns)
    except OSError:
        return 0
    return latest_ns // 1_000


def remembered(data_dir: Path) -> tuple[Dissolved, ...]:
    """Return the dissolved clusters that `data_dir` belonged to, oldest first."""
    try:
        names = os.listdir(data_dir)
        found = [
            (match, data_dir / match[0])
            for match in map(_DONE.fullmatch, names)
            if match is not None and match[1] == "dissolv"
        ]
        found.sort(key=lambda each: (each[1].stat().st_mtime_ns, each[1].name))
    except OSError:
        return ()
    return tuple([Dissolved(int(match[2], 16), _successor_in(path)) for match, path in found])


def _successor_in(folder: Path) -> int:
    """Read the cluster id from an archive's `successor` file. Return 0 if that fails."""
    try:
        return int((folder / _SUCCESSOR).read_text("ascii"), 16) & ((1 << 63) - 1)
    except (OSError, ValueError):
        return 0
