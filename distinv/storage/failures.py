"""Storage errors. Each message names the file and the problem, and a fatal one the remedy."""

import errno
from pathlib import Path

from distinv.errors import CorruptLog, StorageError
from distinv.storage.files import Unreadable
from distinv.storage.format import FORMAT_VERSION

DISK_FULL = (errno.ENOSPC, errno.EDQUOT)


def corrupt(path: Path, offset: int, what: str) -> CorruptLog:
    """Return the error for corruption at byte `offset` of `path`."""
    return CorruptLog(f"{path}, byte {offset}: {what}.")


def read_failure(path: Path, error: OSError) -> StorageError:
    """Return the error for a failed read of the journal. An unreadable sector is corruption."""
    if isinstance(error, Unreadable):
        return CorruptLog(f"{path}: a part of the file cannot be read ({error.strerror}).")
    return disk_failure(path, error)


def unknown_format(path: Path, version: int) -> StorageError:
    return StorageError(
        f"{path} has format {version}, but this release supports only 1 to {FORMAT_VERSION}. Use "
        "the version of distinv that wrote it, or move the data directory away and start with an "
        "empty one to join as a new server."
    )


def file_moved(path: Path) -> StorageError:
    """Return the error for an open file that is no longer at `path`."""
    return StorageError(
        f"{path}: this file was removed, moved or replaced, or its volume unmounted, while the "
        "server was running. The server has stopped, because further writes would be lost. Put "
        "the data directory back or mount the volume, then restart. If the directory is lost, "
        "start with an empty one: the server then joins as a new server and copies all data "
        "from the others. If there are no others, restore a backup."
    )


def disk_failure(path: Path, error: OSError) -> StorageError:
    """Return the error for a failed system call on `path`."""
    reason = error.strerror or str(error)
    if error.errno in DISK_FULL:
        return StorageError(
            f"{path}: the disk is full ({reason}). The server has stopped, and no acknowledged "
            "write was lost. Free some space, then restart it."
        )
    return StorageError(
        f"{path}: a file operation failed ({reason}). The server has stopped. Acknowledged "
        "writes remain valid, but later ones may be incomplete. Check the disk and the "
        "permissions, then restart the server; it verifies all data at startup."
    )
