"""What a server held before it began anew: set aside in its data directory, and never deleted.

`dissolved-<cluster id>/` holds all that the server had of a dissolved cluster, its journal with the
last entry included; `outdated-<server id>/` an earlier state that its disk was put back to. A file
`successor` in it names the cluster in which the server goes on. A crash on the way leaves
`dissolving-…/` or `outdating-…/`: then the move is decided, nothing new was begun, and whoever
opens the directory next finishes the move first. Without such a folder nothing was moved.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

from distinv.inventory.database.file import sync_directory, sync_file
from distinv.runtime.keyring_file import KEYRING_FILE
from distinv.server.dissolving import Dissolved, Past
from distinv.storage.failures import disk_failure
from distinv.storage.lock import LOCK_FILE, locked

_BEGUN = re.compile(r"(dissolv|outdat)ing-([0-9a-f]{16})")
_DONE = re.compile(r"(dissolv|outdat)ed-([0-9a-f]{16})(-\d+)?")
_SUCCESSOR = "successor"


def set_aside(data_dir: Path, past: Past) -> None:
    """Put away all that `data_dir` holds but for the cluster keys; it is blank then.

    Nobody may have it open. Raises StorageError.
    """
    if not data_dir.is_dir():
        return
    if isinstance(past, Dissolved):
        folder = data_dir / f"dissolving-{past.cluster_id:016x}"
    else:
        folder = data_dir / f"outdating-{past.node:016x}"
    try:
        with locked(data_dir):
            folder.mkdir(exist_ok=True)
            successor = folder / _SUCCESSOR
            successor.write_text(f"{past.successor:016x}\n", "ascii")
            sync_file(successor)
            sync_directory(folder)
            sync_directory(data_dir)
            _finish(data_dir)
    except OSError as error:
        raise disk_failure(data_dir, error) from error


def is_unfinished(data_dir: Path) -> bool:
    """A crash came while the directory was set aside; `finish` goes on with it."""
    try:
        return any(_BEGUN.fullmatch(name) for name in os.listdir(data_dir))
    except OSError:
        return False  # whoever opens it finds out why


def finish(data_dir: Path) -> None:
    """Go on with what a crash interrupted. Raises StorageError."""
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
            and not _BEGUN.fullmatch(name)
            and not _DONE.fullmatch(name)
        ):
            (data_dir / name).rename(folder / name)
    sync_directory(folder)
    sync_directory(data_dir)


def _free_name(data_dir: Path, name: str) -> Path:
    """A directory that was restored from a copy may come to it once more."""
    path, count = data_dir / name, 1
    while path.exists():
        count += 1
        path = data_dir / f"{name}-{count}"
    return path


def put_back_us(data_dir: Path) -> int:
    """When a state that the disk had been put back to was last set aside; 0: none is here."""
    latest_ns = 0
    try:
        for name in os.listdir(data_dir):
            match = _DONE.fullmatch(name)
            if match is not None and match[1] == "outdat":
                latest_ns = max(latest_ns, (data_dir / name).stat().st_mtime_ns)
    except OSError:
        return 0
    return latest_ns // 1_000


def remembered(data_dir: Path) -> tuple[Dissolved, ...]:
    """The clusters that `data_dir` has belonged to and that are dissolved, oldest first."""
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
    """0 when it was not written any more, or cannot be read."""
    try:
        return int((folder / _SUCCESSOR).read_text("ascii"), 16) & ((1 << 63) - 1)
    except (OSError, ValueError):
        return 0
