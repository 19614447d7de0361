"""The syncs and the replacement of files that every promise of durability relies on."""

import errno
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from enum import Enum, auto
from pathlib import Path

from distinv._util import platforms

if sys.platform != "win32":
    import fcntl

_UNSUPPORTED = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY)
"""The errors with which file systems such as SMB, WebDAV and FUSE reject `F_FULLFSYNC`."""


class FileDurability(Enum):
    """The state of a replaced file after a power failure."""

    FULL = auto()
    """The file has its new content."""
    WHERE_POSSIBLE = auto()
    """The old file may return if the directory cannot be synced, as on some network drives."""
    NONE = auto()
    """The file may have any content. This suits files that do not outlive their process."""


def replace_file(
    new: Path,
    path: Path,
    durability: FileDurability = FileDurability.FULL,
    *,
    is_synced: bool = False,
) -> None:
    """Rename `new` to `path`, so that readers see the old file or the whole new one.

    Pass `is_synced` if the content of `new` is already durable. Raises OSError.
    """
    if durability is FileDurability.NONE:
        platforms.replace(new, path)
        return
    if not is_synced:
        with new.open("r+b") as file:
            sync_descriptor(file.fileno())
    platforms.replace(new, path)
    try:
        sync_path(path.parent)
        if new.parent != path.parent:
            sync_path(new.parent)
    except OSError:
        if durability is FileDurability.FULL:
            raise


@contextmanager
def replacement(
    path: Path, durability: FileDurability = FileDurability.FULL, *, name: str = ""
) -> Iterator[Path]:
    """Yield a free path next to `path`, and pass it to `replace_file` unless the block raises.

    By default, its name is unique, so that concurrent writers cannot mix their data. A sole writer
    can give a `name`, so that crashes leave at most one such file. Raises OSError.
    """
    new = path.parent / (name or f".distinv-{os.urandom(8).hex()}.part")
    new.unlink(missing_ok=True)
    try:
        yield new
        replace_file(new, path, durability)
    except BaseException:
        with suppress(OSError):
            new.unlink()
        raise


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
