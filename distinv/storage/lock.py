"""File locking that ensures that only one server uses a data directory."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from distinv._util.platforms import require_posix
from distinv.errors import StorageError

if sys.platform != "win32":
    import fcntl

LOCK_FILE = "lock"


def lock_directory(directory: Path) -> int:
    """Lock `directory` until the returned descriptor is closed or this process exits.

    Raises StorageError if another process holds the lock or the file system does not support locks,
    and OSError for other failures.
    """
    require_posix()
    path = directory / LOCK_FILE
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        _lock(directory, descriptor, fcntl.LOCK_EX)
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, b"%d\n" % os.getpid(), 0)
    except BaseException:
        os.close(descriptor)
        raise
    return descriptor


def _lock(directory: Path, descriptor: int, kind: int) -> None:
    """Take the lock without blocking, or raise StorageError."""
    try:
        fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
    except BlockingIOError as error:
        holder = os.pread(descriptor, 32, 0).decode("ascii", "replace").strip() or "unknown"
        raise StorageError(
            f"{directory} is in use by a running server (pid {holder}). Stop it first, or give "
            "this server its own data directory."
        ) from error
    except OSError as error:
        raise StorageError(
            f"{directory} cannot be locked: {error}. Keep a server's data on a local disk; "
            "network file systems often do not support locks."
        ) from error


@contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Hold the directory's lock for the duration of the block; see `lock_directory`."""
    descriptor = lock_directory(directory)
    try:
        yield
    finally:
        os.close(descriptor)


@contextmanager
def locked_for_reading(directory: Path) -> Iterator[None]:
    """Hold a shared lock for reading. Writes nothing, so it works on a read-only disk."""
    require_posix()
    try:
        descriptor = os.open(directory / LOCK_FILE, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:  # No server has ever run here.
        yield
        return
    try:
        _lock(directory, descriptor, fcntl.LOCK_SH)
        yield
    finally:
        os.close(descriptor)
