"""Fatal storage errors. Each message names the file, the problem and the remedy."""

from __future__ import annotations

import errno
from pathlib import Path

from distinv.errors import CorruptLog, StorageError

DISK_FULL = (errno.ENOSPC, errno.EDQUOT)


def corrupt(path: Path, offset: int, what: str) -> CorruptLog:
    """Return the error for corruption at byte `offset` of `path`."""
    return CorruptLog(
        f"{path}, byte {offset}: {what}. The server has stopped, because it must not vote with a "
        "damaged log. Keep the file. If the cluster's other servers are running, move this data "
        "directory away and start with an empty one: the server then joins as a new server and "
        "copies all data. Otherwise, restore the directory from a backup."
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
