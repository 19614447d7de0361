"""File locking that ensures that only one server uses a data directory."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from distinv._util.disk.descriptors import Descriptor
from distinv.errors import StorageError

LOCK_FILE = "lock"


def lock_directory(directory: Path) -> Descriptor:
    """Lock `directory` until the returned descriptor is closed or this process exits.

    Raises StorageError if another process holds the lock or the file system does not support locks,
    and OSError for other failures.
    """
    path = directory / LOCK_FILE
    descriptor = Descriptor(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        _lock(directory, descriptor, shared=False)
        descriptor.record_holder()
    except BaseException:
        descriptor.close()
        raise
    return descriptor


def _lock(directory: Path, descriptor: Descriptor, *, shared: bool) -> None:
    """Take the lock without blocking, or raise StorageError."""
    try:
        descriptor.lock(shared=shared)
    except BlockingIOError as error:
        raise StorageError(
            f"{directory} is in use by a running server {descriptor.describe_holder()}. Stop it "
            "first, or give this server its own data directory."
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
        descriptor.close()


@contextmanager
def locked_for_reading(directory: Path) -> Iterator[None]:
    """Hold a shared lock for reading. Writes nothing, so it works on a read-only disk."""
    try:
        descriptor = Descriptor(directory / LOCK_FILE, os.O_RDONLY)
    except FileNotFoundError:  # No server has ever run here.
        yield
        return
    try:
        _lock(directory, descriptor, shared=True)
        yield
    finally:
        descriptor.close()
