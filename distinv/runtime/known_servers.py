"""The user's records of the data directories on this machine, in the state folder.

The records show that a cluster exists, even while all its servers are stopped. Servers without a
key reach only their own machine, so they need no other evidence before they found a cluster.
"""

import os
import re
import tempfile
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

import msgspec

from distinv._util.disk.paths import real_path, state_folder
from distinv.errors import StorageError
from distinv.runtime.data_dir.affiliation_file import read_affiliation
from distinv.runtime.data_dir.small_files import read_checked_json, save_checked_json
from distinv.runtime.maintenance.ownership import make_private_directory

_RECORD_NAME = re.compile("[0-9a-f]{16}")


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
        make_private_directory(file.parent)
        save_checked_json(file, record)


def _is_temporary(path: Path) -> bool:
    return Path(real_path(path)).is_relative_to(real_path(tempfile.gettempdir()))


def data_directories(cluster_name: str) -> list[Path]:
    """Return the directories that still have a cluster's data, as far as records can be read."""
    try:
        files = _record_files()
    except OSError:
        return []
    folders = []
    for file in files:
        record = read_checked_json(file, _Record)
        if record is None or record.cluster_name != cluster_name:
            continue
        data_dir = Path(os.fsdecode(record.data_dir))
        if _has_data(data_dir):
            folders.append(data_dir)
    return sorted(folders)


def describe_existing_data(cluster_name: str) -> str:
    """Return where a cluster may have data and what to do, or "" if all of it was deleted."""
    message = _describe_directories(cluster_name) or _describe_hidden_data(cluster_name)
    # The bytes of a path may not be UTF-8, which a status message requires.
    return message.encode(errors="backslashreplace").decode()


def _describe_directories(cluster_name: str) -> str:
    folders = data_directories(cluster_name)
    if not folders:
        return ""
    return (
        f"the cluster {cluster_name!r} has its data in {', '.join(map(str, folders))}, and is not "
        "running. Start it with that data directory (--data), or choose another cluster name. To "
        "begin an empty inventory under this name, delete that data and start this server again"
    )


def _describe_hidden_data(cluster_name: str) -> str:
    """Return a message if an unreadable record or a missing disk may hide the cluster's data."""
    try:
        files = _record_files()
    except OSError:
        return _describe_unreadable(cluster_name, _folder())
    for file in files:
        record = read_checked_json(file, _Record)
        if record is None:
            return _describe_unreadable(cluster_name, file)
        if record.cluster_name == cluster_name and not os.path.ismount(record.mount_point):
            return (
                f"the cluster {cluster_name!r} has its data in {os.fsdecode(record.data_dir)}, but "
                f"the disk at {os.fsdecode(record.mount_point)} is not mounted. Mount it. If that "
                f"data is permanently gone, restore a backup, or delete {file} and start this "
                "server again to begin an empty inventory"
            )
    return ""


def _describe_unreadable(cluster_name: str, path: Path) -> str:
    return (
        f"the cluster {cluster_name!r} may have data on this machine, because {path} cannot be "
        "read. If the cluster exists, start it with its data directory (--data). Otherwise make "
        "that path readable for this account or delete it, and start this server again"
    )


def _record_files() -> list[Path]:
    """Return the files of all records. Raises OSError if they cannot be listed."""
    if not os.path.isdir(state_folder()):
        return []  # A service may have no access to any home directory.
    try:
        names = os.listdir(_folder())
    except FileNotFoundError:
        return []
    return [_folder() / name for name in sorted(names) if _RECORD_NAME.fullmatch(name)]


def _has_data(data_dir: Path) -> bool:
    try:
        return read_affiliation(data_dir) is not None
    except StorageError:
        return True  # A damaged or unreadable directory may still have the stock.
