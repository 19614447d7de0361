"""The modes of files that hold a shop's data.

A new file or directory is private from its creation, whatever the umask. An existing one keeps its
mode, and a file that replaces another takes over that mode.
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from distinv._util import platforms

PRIVATE = 0o600
"""The mode of a file that only its owner can use."""
PRIVATE_DIRECTORY = 0o700
_NO_MODES = (errno.EPERM, errno.EACCES, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP)
"""The errors of `chmod` on a file system such as FAT, where the mount decides who can read."""


def create_private(path: Path | str) -> None:
    """Create an empty, private file unless `path` exists. Raises OSError.

    An existing file is not opened, because closing it would release SQLite's locks on it.
    """
    with suppress(FileExistsError):
        os.close(platforms.open_file(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, PRIVATE))


def prepare_database(path: str) -> None:
    """Create a missing database, because SQLite would let every user read it.

    SQLite gives the `-wal`, `-shm` and `-journal` files the mode of the database.
    """
    with suppress(OSError):  # SQLite then fails too, and the caller reports that error.
        create_private(path)


def keep_mode(new: Path, old: os.stat_result) -> None:
    """Give a private file the mode and group of the file that it will replace. Raises OSError."""
    mode = stat.S_IMODE(old.st_mode)
    if platforms.HAS_FILE_MODES and new.stat().st_gid != old.st_gid:
        try:
            os.chown(new, -1, old.st_gid)
        except OSError:
            mode &= ~stat.S_IRWXG  # One group must not get the rights of another.
    with unless_without_modes():
        new.chmod(mode)


@contextmanager
def unless_without_modes() -> Iterator[None]:
    """Leave the block if the file system cannot change modes."""
    try:
        yield
    except OSError as error:
        if error.errno not in _NO_MODES:
            raise
