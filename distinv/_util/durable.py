"""The sync that every promise of durability relies on."""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path

from distinv._util import platforms

if sys.platform != "win32":
    import fcntl

_UNSUPPORTED = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY)
"""The errors with which file systems such as SMB, WebDAV and FUSE reject `F_FULLFSYNC`."""


def sync_descriptor(descriptor: int, *, data_only: bool = False) -> None:
    """Make an open file or directory survive a power failure. Raises OSError.

    With `data_only`, the system may skip metadata that is not needed to read the content.
    """
    if not _flush_drive(descriptor):
        sync = getattr(os, "fdatasync", os.fsync) if data_only else os.fsync
        sync(descriptor)


def sync_path(path: Path, flags: int = 0) -> None:
    """Open a file or directory with these additional flags, and sync it. Raises OSError."""
    if not platforms.CAN_SYNC_DIRECTORIES and path.is_dir():
        return
    descriptor = platforms.open_file(path, platforms.SYNC_ACCESS | flags)
    try:
        sync_descriptor(descriptor)
    finally:
        os.close(descriptor)


def _flush_drive(descriptor: int) -> bool:
    """Sync with `F_FULLFSYNC`, because macOS's `fsync` leaves the data in the drive's cache.

    Return False if the system or the file system lacks this command.
    """
    if sys.platform != "win32" and hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
            return True
        except OSError as error:
            # After a real failure, a second sync could succeed although the data is lost.
            if error.errno not in _UNSUPPORTED:
                raise
    return False
