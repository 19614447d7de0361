"""The user's records of the data directories on this machine, in the state folder.

Servers without a key reach only their own machine. These records therefore tell whether a cluster
exists, even while all its servers are stopped.
"""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

import msgspec

from distinv._util.paths import real_path, state_folder
from distinv.errors import StorageError
from distinv.runtime.data_dir.affiliation_file import read_affiliation
from distinv.runtime.data_dir.small_files import read_checked_json, save_checked_json


class _Record(msgspec.Struct, frozen=True):
    """The paths are bytes, because a file name need not be valid text."""

    cluster_name: str
    data_dir: bytes
    mount_point: bytes


def _folder() -> Path:
    return state_folder() / "servers"


def record_server(cluster_name: str, data_dir: Path) -> None:
    """Record that a directory has the data of a cluster, if the state folder is writable."""
    path = Path(real_path(data_dir))
    if _is_temporary(path) and not _is_temporary(_folder()):
        return  # The record of a test would outlast it, and stop its next run.
    mount_point = next(folder for folder in (path, *path.parents) if os.path.ismount(folder))
    record = _Record(cluster_name, os.fsencode(path), os.fsencode(mount_point))
    file = _folder() / sha256(record.data_dir).hexdigest()[:16]
    if read_checked_json(file, _Record) == record:
        return
    with suppress(OSError, StorageError):  # A service may have no home directory.
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        save_checked_json(file, record)


def _is_temporary(path: Path) -> bool:
    return Path(real_path(path)).is_relative_to(real_path(tempfile.gettempdir()))


def describe_existing_data(cluster_name: str) -> str:
    """Return where a cluster has its data and how to use it, or "" if all of it was deleted."""
    folders = []
    for file in sorted(_folder().glob("*")):
        record = read_checked_json(file, _Record)
        if record is None or record.cluster_name != cluster_name:
            continue
        data_dir = os.fsdecode(record.data_dir)
        if _has_data(Path(data_dir)):
            folders.append(data_dir)
        elif not os.path.ismount(record.mount_point):
            return (
                f"the cluster {cluster_name!r} has its data in {data_dir}, but the disk at "
                f"{os.fsdecode(record.mount_point)} is not mounted. Mount it. If that data is "
                f"permanently gone, restore a backup, or delete {file} to begin an empty inventory"
            )
    if not folders:
        return ""
    return (
        f"the cluster {cluster_name!r} has its data in {', '.join(sorted(folders))}, and is not "
        "running. Start it with that data directory (--data), or choose another cluster name. To "
        "begin an empty inventory under this name, first delete that data"
    )


def _has_data(data_dir: Path) -> bool:
    try:
        return read_affiliation(data_dir) is not None
    except StorageError:
        return True  # A damaged or unreadable directory may still have the stock.
